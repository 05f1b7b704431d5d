"""Measures one turn of each contestant. Each returns its figures by the names of the report's columns."""

import json
import socket
import time
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from fleet import ENDLESS, fleet_of
from processes import BenchmarkError, free_ports, running, wait_for

LATENCY, FOLLOWER_LATENCY = "latency, ms", "on a follower, ms"
THROUGHPUT = {16: "steps/s, 16", 64: "steps/s, 64"}
COLUMNS = [LATENCY, FOLLOWER_LATENCY, *THROUGHPUT.values()]

HERE = Path(__file__).parent
BUILT = Path(".build/languages").resolve()


@dataclass(frozen=True)
class Timing:
    """The seconds of load before the first measurement, and of each measurement."""

    warmup: float
    seconds: float

    @property
    def settling(self) -> float:
        """The pause after the load has changed."""
        return self.seconds / 5


def flotilla(program: Sequence[str], timing: Timing, folder: Path) -> dict[str, float]:
    figures = {}
    with fleet_of(program, 3, folder) as fleet:
        # The heaviest load comes first, because it warms a JVM up soonest.
        owners = {f"run-{number}": fleet.leader.start(f"run-{number}", ENDLESS) for number in range(max(THROUGHPUT))}
        time.sleep(timing.warmup)
        for count in *sorted(THROUGHPUT, reverse=True), 0:
            while len(owners) > count:
                # The nodes' shares stay even.
                busiest = max(sorted(set(owners.values())), key=list(owners.values()).count)
                name = next(name for name, owner in owners.items() if owner == busiest)
                fleet.leader.terminate(name)
                del owners[name]
            time.sleep(timing.settling)
            if count > 0:
                figures[THROUGHPUT[count]] = fleet.throughput(owners, timing.seconds)
        figures[LATENCY] = fleet.latency(True, timing.settling, timing.seconds / 2)
        figures[FOLLOWER_LATENCY] = fleet.latency(False, timing.settling, timing.seconds / 2)
    return figures


def peer_samples(command: Sequence[object], folder: Path) -> list[dict[str, float]]:
    """Runs a program that writes one line of JSON for each measurement."""
    log = folder / "load.log"
    with running([str(word) for word in command], log) as process:
        if process.wait() != 0:
            raise BenchmarkError("the load program has failed")
    samples = [json.loads(line) for line in log.read_text().splitlines() if line.startswith('{"operations"')]
    if any(sample["operations"] == 0 for sample in samples):
        raise BenchmarkError("no step has ended within a measurement; try more --seconds")
    return samples


def run_peer(command: Sequence[object], folder: Path) -> dict[str, float]:
    """Runs a program that writes one line of JSON for each of 1, 16 and 64 workflows."""
    alone, *loaded = peer_samples(command, folder)
    rates = [sample["operations"] / sample["seconds"] for sample in loaded]
    return {LATENCY: alone["p50"] / 1000, **dict(zip(THROUGHPUT.values(), rates, strict=True))}


def dbos(timing: Timing, folder: Path) -> dict[str, float]:
    words = [folder, timing.warmup, timing.seconds, *free_ports(3), 1, *THROUGHPUT]
    return run_peer([HERE / "dbos-turn", *words], folder)


def temporal(timing: Timing, folder: Path) -> dict[str, float]:
    (port,) = free_ports(1)
    server = [f"{BUILT}/temporal/bin/temporal", "server", "start-dev", "--headless", "--ip=127.0.0.1", f"--port={port}"]
    with running([*server, f"--db-filename={folder}/temporal.db"], folder / "temporal.log"):
        wait_for("Temporal's server", lambda: socket.create_connection(("127.0.0.1", port))).close()
        # A longer window, because one step of 64 workflows takes about a second.
        words = [HERE / "temporal_load.py", port, timing.warmup / 3, 2 * timing.seconds, 1, *THROUGHPUT]
        return run_peer([BUILT / "peers/bin/python", *words], folder)
