"""Measures the time from a worker's SIGKILL until another worker has begun its task, on three nodes."""

from __future__ import annotations

import os
import signal
import statistics
import time

from fleet import EXECUTABLE, Fleet, until

# The child outlives its worker, and must not keep the worker's connections open.
_PYTHON_TASK = """
@worker.task("{name}")
def _():
    if os.path.exists("{name}"):
        print(time.time(), file=open("{name}", "a"), flush=True)
        return
    if os.fork():
        print(time.time(), file=open("{name}", "a"), flush=True)
    time.sleep(600)
"""
_PROGRAM_TASK = '{name}=test -e {name} || pause=600; date +%s.%N >> {name}; sleep "${{pause:-0}}"'


def measure(fleet: Fleet, kind: str, number: int) -> float:
    """Kills one worker of the kind "python" or "program", and returns the seconds until its task has moved."""
    name = f"{kind}{number}"

    def start(node: int) -> int:
        address = fleet.addresses[node % len(fleet.addresses)]
        if kind == "python":
            return fleet.python_worker(_PYTHON_TASK.format(name=name), address).pid
        return fleet.start(EXECUTABLE, "worker", "run", "--join", address, _PROGRAM_TASK.format(name=name)).pid

    first = start(number)
    run = fleet.submit({name: {"attempts": 1}})
    until(lambda: fleet.lines(name))
    start(number + 1)
    until(lambda: sum(worker["tasks"] == [name] for worker in fleet.get("/v1/workers")["workers"]) == 2)
    killed_at = time.time()
    os.kill(first, signal.SIGKILL)
    moved_at = float(until(lambda: fleet.lines(name)[1:])[0])
    if not fleet.result(run).startswith("{"):
        raise AssertionError(fleet.result(run))
    return moved_at - killed_at


def main() -> None:
    with Fleet(nodes=3) as fleet:
        for kind in "python", "program":
            times = [measure(fleet, kind, number) for number in range(10)]
            print(f"{kind}: median {statistics.median(times):.2f} s, maximum {max(times):.2f} s, {len(times)} kills")


if __name__ == "__main__":
    main()
