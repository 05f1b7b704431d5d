"""A node with one version of many programs, and the clients that keep it busy.

Usage: python -m deploys.node VERSION (work | settle | unblock) SEED...

With "work", it starts runs until it is killed. With "settle", it exits when each run has finished or is paused.
With "unblock", it settles only the runs that are stuck at a moved timeout.
"""

import asyncio
import contextlib
import itertools
import os
import random
import sys
import time
from typing import Any

import flotilla

from . import workflows
from .audit import is_stuck_at_moved_block
from .ledger import MISUSED_RECORD
from .programs import Program
from .workflows import ledger

RUNS_AT_ONCE = 3
# Runs that were in a step at two kills in a row start in halves, 10 s apart. Only a run that hangs waits this long.
PATIENCE = 120


async def send_signals(run: flotilla.Run[Any], program: Program) -> None:
    """Sends one more than the run receives. Each process repeats them all, and the node drops the duplicates."""
    for number in range(1, program.signals + 2):
        await asyncio.sleep(random.uniform(0, 0.3))
        try:
            await run.signal(workflows.go, number, sender="client", number=number)
        except (flotilla.WrongState, flotilla.AlreadyCompleted):
            return
        ledger.write("signalled", run.id, number=number)


async def start_runs(node: flotilla.Node, program: Program) -> None:
    while True:
        await asyncio.sleep(random.uniform(0, 0.4))
        run = await node.start(f"seed{program.seed}", (1, []), id=f"{program.seed}-{random.getrandbits(32):x}")
        await send_signals(run, program)
        with contextlib.suppress(flotilla.RunFailed, flotilla.RunCancelled):
            await run.result()


async def send_mail(node: flotilla.Node, program: Program) -> None:
    id, options = f"{program.seed}-mailbox", flotilla.StartOptions(reuse_id="always")
    for number in itertools.count():
        await asyncio.sleep(random.uniform(0, 0.5))
        message = f"{os.getpid()}.{number}"
        await node.start(program.mailbox, [], id=id, signal=(workflows.item, message), options=options)
        ledger.write("sent", id, message=message)


async def resume(run: flotilla.Run[Any], program: Program) -> None:
    if (description := await run.describe())["status"] == "paused":
        ledger.write("paused", run.id, reason=description["reason"])
        await run.resume()
    await send_signals(run, program)


async def settle(run: flotilla.Run[Any], program: Program, deadline: float) -> None:
    """Waits until a run has finished or is paused, and reports its state."""
    while (state := await run.describe())["status"] not in ("completed", "failed", "cancelled", "paused"):
        if time.monotonic() > deadline:
            break
        await asyncio.sleep(0.2)
    if state["status"] == "paused":
        ledger.write("paused", run.id, reason=state["reason"])
        # A renamed step runs again, and leaves the old record unclaimed under either version.
        is_renamed = program.edit == "rename" and not program.is_strict and "continues as new" in state["reason"]
        if (MISUSED_RECORD in state["reason"] or is_renamed) and time.monotonic() < deadline:
            await run.resume(accept=True)
            return await settle(run, program, deadline)
    ledger.write("settled", run.id, state=state)


async def main(version: int, task: str, programs: dict[str, Program]) -> None:
    definitions = [workflows.define(program, version) for program in programs.values()]
    definitions += [workflows.child, workflows.batch, workflows.collector]
    async with flotilla.Node(definitions, data="data", exclusive=True, log_level="error") as node:
        listed = [each async for each in node.list_runs() if each["type"] in programs and each["status"] != "continued"]
        if task == "unblock":
            paused = (each for each in listed if each["status"] == "paused")
            listed = [run for run in paused if is_stuck_at_moved_block(programs[run["type"]], ledger.pauses(run["id"]))]
        async with asyncio.TaskGroup() as group:
            for each in listed:
                if each["status"] not in ("completed", "failed", "cancelled"):
                    group.create_task(resume(node.get_run(each["id"]), programs[each["type"]]))
            for program in programs.values() if task == "work" else ():
                group.create_task(send_mail(node, program))
                for _ in range(RUNS_AT_ONCE):
                    group.create_task(start_runs(node, program))
        deadline = time.monotonic() + PATIENCE
        ended = {each["run"] for each in ledger.read() if each["event"] == "settled" and "output" in each["state"]}
        unsettled = [each for each in listed if each["id"] not in ended]
        await asyncio.gather(*(settle(node.get_run(run["id"]), programs[run["type"]], deadline) for run in unsettled))
        while ledger.unhandled() and time.monotonic() < deadline:
            # On a busy machine, three kills in a row can find a mailbox at the same step.
            async for each in node.list_runs(status="paused"):
                if each["id"].endswith("mailbox") and "died while it was executing" in each["reason"]:
                    await node.get_run(each["id"]).resume()
            await asyncio.sleep(0.1)


if __name__ == "__main__":
    ledger.open()
    asyncio.run(main(int(sys.argv[1]), sys.argv[2], {f"seed{seed}": Program(int(seed)) for seed in sys.argv[3:]}))
