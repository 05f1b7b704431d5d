"""Runs workflows of empty activities on a Temporal server, and writes a line of JSON for each number of workflows.

temporal_load.py PORT WARMUP SECONDS WORKFLOWS...
"""

import asyncio
import itertools
import json
import statistics
import sys
import time
from collections import defaultdict
from datetime import timedelta

from temporalio import activity, workflow
from temporalio.client import Client
from temporalio.worker import UnsandboxedWorkflowRunner, Worker

# When each workflow's activities ran. An activity only starts once the one before it has been recorded.
moments: defaultdict[str, list[float]] = defaultdict(list)


@activity.defn
async def step(name: str) -> None:
    moments[name].append(time.monotonic())


@workflow.defn
class Steps:
    @workflow.run
    async def run(self, name: str) -> None:
        while True:
            await workflow.execute_activity(step, name, start_to_close_timeout=timedelta(minutes=1))


async def measure(client: Client, count: int, warmup: float, seconds: float) -> None:
    names = [f"steps-{count}-{number}" for number in range(count)]
    runs = await asyncio.gather(*(client.start_workflow(Steps.run, name, id=name, task_queue="load") for name in names))
    # The window opens when every workflow is under way.
    while not all(moments[name] for name in names):
        await asyncio.sleep(0.05)
    start = time.monotonic() + warmup
    await asyncio.sleep(warmup + seconds)
    pairs = [pair for name in names for pair in itertools.pairwise(moments[name])]
    latencies = [(later - earlier) * 1e6 for earlier, later in pairs if start <= later < start + seconds]
    median = statistics.median(latencies) if latencies else 0
    print(json.dumps({"operations": len(latencies), "seconds": seconds, "p50": median}), flush=True)
    await asyncio.gather(*(run.terminate() for run in runs))


async def main(port: str, warmup: str, seconds: str, *counts: str) -> None:
    client = await Client.connect(f"127.0.0.1:{port}")
    # Without the sandbox, which would only slow it down.
    runner = UnsandboxedWorkflowRunner()
    async with Worker(client, task_queue="load", workflows=[Steps], activities=[step], workflow_runner=runner):
        for count in counts:
            await asyncio.wait_for(measure(client, int(count), float(warmup), float(seconds)), 120 + float(seconds))


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
