"""Shows the memory of one node's process while it records many steps, and then finishes many runs."""

import contextlib
import re
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from fleet import ENDLESS, Node, fleet_of
from processes import BenchmarkError

SAMPLES = 10
WORKFLOWS = 64
CALLERS = 16


def show(node: Node, steps: int, runs: int) -> None:
    status = dict(re.findall(r"^(\w+):\s+(\d+)", Path(f"/proc/{node.pid}/status").read_text(), re.MULTILINE))
    resident, anonymous = int(status["VmRSS"]) / 1024, int(status["RssAnon"]) / 1024
    print(f"| {steps:,} | {runs:,} | {resident:.0f} | {anonymous:.0f} | {status['Threads']} |", flush=True)


def finish_runs(node: Node, numbers: range) -> None:
    with contextlib.closing(Node(node.port, node.pid)) as caller:
        for number in numbers:
            caller.start(f"short-{number}", 1)
            result = caller.call(f"/v1/workflows/short-{number}/result?wait=60s")
            if result["status"] != "completed":
                raise BenchmarkError(f"a run has not completed: {result}")


def measure(program: Sequence[str], steps: int, runs: int, kept: int, folder: Path) -> None:
    print("| steps | finished runs | resident, MiB | anonymous, MiB | threads |\n| ---: | ---: | ---: | ---: | ---: |")
    with fleet_of(program, 1, folder, [f"--keep-finished={kept}"]) as fleet:
        node = fleet.leader
        show(node, 0, 0)
        owners = {f"long-{number}": node.start(f"long-{number}", ENDLESS) for number in range(WORKFLOWS)}
        for sample in range(1, SAMPLES + 1):
            while (recorded := node.recorded_steps()[0]) < steps * sample // SAMPLES:
                fleet.expect_undisturbed(owners)
                time.sleep(0.5)
            show(node, recorded, 0)
        for name in owners:
            node.terminate(name)
        with ThreadPoolExecutor(CALLERS) as callers:
            for sample in range(SAMPLES):
                first, end = runs * sample // SAMPLES, runs * (sample + 1) // SAMPLES
                shares = [range(first + caller, end, CALLERS) for caller in range(CALLERS)]
                list(callers.map(finish_runs, [node] * CALLERS, shares))
                # The node closes a connection that has been idle.
                node.close()
                show(node, node.recorded_steps()[0], end)
