"""Measures one turn of Python workers beside stock nodes, or of what they are compared with."""

import contextlib
import os
import re
import signal
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from fleet import Fleet, fleet_of
from processes import BenchmarkError, free_ports, running, wait_for
from speed import HERE, Timing, peer_samples

STEPS, WORKFLOWS = "steps/s", "one-step workflows/s"
TAKEOVER, CONCURRENT, REPEATED = "continues after a kill, s", "concurrent steps", "repeated steps"
COLUMNS = [STEPS, WORKFLOWS, TAKEOVER, CONCURRENT, REPEATED]

CALLERS = 16
STEPS_OF_A_RUN = {STEPS: 200, WORKFLOWS: 1}
PATIENCE = 120

_PYTHON = os.environ.get("FLOTILLA_PYTHON")
_INTERPRETER = [_PYTHON] if _PYTHON else ["env", f"PYTHONPATH={HERE.parents[1]}/SDKs/python", sys.executable]
PROGRAM = [*_INTERPRETER, str(HERE / "workers_program.py")]


@dataclass(frozen=True)
class Crowd:
    """How many steps one worker holds at once, and for how many seconds."""

    steps: int
    seconds: float


@dataclass(frozen=True)
class Worker:
    pid: int
    log: Path

    def held(self) -> list[tuple[int, float]]:
        """Returns the run's number and the time, for each attempt of a held step."""
        return [(int(run), float(at)) for run, at in re.findall(r"holding (\d+) ([\d.]+)\n", self.log.read_text())]

    def held_runs(self) -> int:
        return len(dict(self.held()))


@contextlib.contextmanager
def worker_of(fleet: Fleet, log: Path, concurrency: int = 100) -> Iterator[Worker]:
    with running([*PROGRAM, "worker", fleet.addresses, str(concurrency)], log) as process:
        wait_for("the worker to open", lambda: "worker is open" in log.read_text())
        wait_for("its workflows on all nodes", lambda: all(map(fleet.is_everywhere, ["empty_steps", "held_step"])))
        yield Worker(process.pid, log)


def run_client(fleet: Fleet, folder: Path, role: str, *arguments: float) -> str:
    log = folder / f"{role}.log"
    with running([*PROGRAM, role, fleet.addresses, *map(str, arguments)], log) as process:
        if process.wait() != 0:
            raise BenchmarkError("the client has failed")
    return log.read_text()


def rates(fleet: Fleet, timing: Timing, folder: Path) -> dict[str, float]:
    figures = {}
    for column, steps in STEPS_OF_A_RUN.items():
        output = run_client(fleet, folder, "callers", CALLERS, steps, timing.warmup, timing.seconds)
        figures[column] = float(re.findall(r"^rate (\S+)$", output, re.MULTILINE)[0])
    return figures


def takeover(fleet: Fleet, pair: list[Worker], folder: Path) -> float:
    """Returns the seconds from the kill of a worker until its step begins on the other one."""
    run_client(fleet, folder, "starts", 1)
    victim = wait_for("the step to begin", lambda: next((worker for worker in pair if worker.held()), None))
    (survivor,) = set(pair) - {victim}
    killed = time.monotonic()
    os.kill(victim.pid, signal.SIGKILL)
    return wait_for("the run to continue", survivor.held)[0][1] - killed


def crowded(stock: str, crowd: Crowd, folder: Path) -> dict[str, float]:
    folder.mkdir()
    with (
        fleet_of([stock], 3, folder, workflow=None) as fleet,
        worker_of(fleet, folder / "worker.log", crowd.steps) as worker,
    ):
        run_client(fleet, folder, "starts", crowd.steps)
        # Falling short is a figure too.
        with contextlib.suppress(BenchmarkError):
            wait_for("all steps to begin", lambda: worker.held_runs() == crowd.steps, PATIENCE)
        time.sleep(crowd.seconds)
        concurrent = worker.held_runs()
        os.kill(worker.pid, signal.SIGUSR1)
        completed = "/v1/workflow-count?status=completed&type=held_step"
        wait_for("all runs to complete", lambda: fleet.leader.call(completed)["count"] == crowd.steps, PATIENCE)
        return {CONCURRENT: concurrent, REPEATED: len(worker.held()) - crowd.steps}


def on_workers(stock: str, timing: Timing, crowd: Crowd, folder: Path) -> dict[str, float]:
    with (
        fleet_of([stock], 3, folder, workflow=None) as fleet,
        worker_of(fleet, folder / "worker-1.log") as first,
        worker_of(fleet, folder / "worker-2.log") as second,
    ):
        figures = rates(fleet, timing, folder) | {TAKEOVER: takeover(fleet, [first, second], folder)}
    return figures | crowded(stock, crowd, folder / "crowd")


def embedded(timing: Timing, folder: Path) -> dict[str, float]:
    with fleet_of(PROGRAM, 3, folder, workflow="empty_steps") as fleet:
        return rates(fleet, timing, folder)


def dbos(timing: Timing, folder: Path) -> dict[str, float]:
    words = [folder, timing.warmup, timing.seconds, *free_ports(3), CALLERS, f"{CALLERS}:workflows"]
    samples = zip([STEPS, WORKFLOWS], peer_samples([HERE / "dbos-turn", *words], folder), strict=True)
    return {column: sample["operations"] / sample["seconds"] for column, sample in samples}
