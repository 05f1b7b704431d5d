"""Measures durable steps in Swift, C, Python, Go and Java, beside DBOS and Temporal's development server."""

import argparse
import dataclasses
import json
import os
import signal
import statistics
import subprocess
import sys
import tempfile
from pathlib import Path

import memory
import speed
import workers
from processes import BenchmarkError
from speed import BUILT, HERE, Timing

LABELS = {
    "swift": "Swift",
    "c": "C",
    "python": "Python",
    "go": "Go",
    "java": "Java",
    "dbos": "DBOS, PostgreSQL with a quorum",
    "temporal": "Temporal's development server, one process on SQLite",
    "workers": "Python workers beside stock nodes",
    "embedded": "Python, embedded",
}
CONTESTANTS = {
    "speed": ["swift", "c", "python", "go", "java", "dbos", "temporal"],
    "memory": ["swift", "c", "python", "go", "java"],
    "workers": ["workers", "embedded", "dbos"],
}

Rounds = dict[str, list[dict[str, float]]]


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        "measure", description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter
    )
    parser.add_argument("mode", nargs="?", choices=CONTESTANTS, default="speed", help="what to measure")
    parser.add_argument("--only", nargs="+", choices=LABELS, help="without it: all of the mode, or Python for memory")
    parser.add_argument("--rounds", type=int, default=5, help="turns of each contestant")
    parser.add_argument("--seconds", type=float, help="length of a measurement; without it: 1.5, or 4 for workers")
    parser.add_argument("--warmup", type=float, default=1.5, help="seconds of load before it; six times that for Java")
    parser.add_argument("--steps", type=int, default=1_000_000, help="for memory: steps of long runs")
    parser.add_argument("--runs", type=int, default=100_000, help="for memory: runs of one step")
    parser.add_argument("--keep", type=int, default=100_000, help="for memory: finished runs that the node retains")
    parser.add_argument("--concurrent", type=int, default=10_000, help="for workers: steps at once on one worker")
    parser.add_argument("--hold", type=float, default=12, help="for workers: seconds for which all of those run")
    parser.add_argument("--swift", default=".build/release/flotilla", help="the Swift executable")
    parser.add_argument("--library", default=".build/library", help="the result of scripts/library")
    parser.add_argument("--out", help="the file for each round's figures; without it: .build/languages/MODE.json")
    options = parser.parse_args()
    contestants = CONTESTANTS[options.mode]
    options.only = list(dict.fromkeys(options.only or (["python"] if options.mode == "memory" else contestants)))
    options.out = options.out or BUILT / f"{options.mode}.json"
    if options.seconds is None:
        options.seconds = 4 if options.mode == "workers" else 1.5
    counts = [options.rounds, options.steps, options.runs, options.keep, options.concurrent]
    if min(*counts, options.seconds, options.warmup, options.hold) <= 0:
        parser.error("counts and times must be positive")
    if set(options.only) - set(contestants):
        parser.error(f"the contestants for {options.mode} are: {', '.join(contestants)}")
    if "swift" in options.only and not Path(options.swift).is_file():
        parser.error(f"there is no {options.swift}; build it with: scripts/build-release flotilla")
    if set(options.only) - {"swift", "dbos", "temporal"} and not Path(options.library, "libflotilla.so").is_file():
        parser.error(f"there is no library in {options.library}; build it with: scripts/library")
    return options


def program(name: str, options: argparse.Namespace) -> list[str]:
    return [options.swift] if name == "swift" else [f"{BUILT}/{name}/host"]


def turn(name: str, options: argparse.Namespace, folder: Path) -> dict[str, float]:
    timing = Timing(options.warmup, options.seconds)
    if name == "workers":
        crowd = workers.Crowd(options.concurrent, options.hold)
        return workers.on_workers(f"{options.library}/flotilla", timing, crowd, folder)
    if name == "embedded":
        return workers.embedded(timing, folder)
    if name == "dbos":
        return workers.dbos(timing, folder) if options.mode == "workers" else speed.dbos(timing, folder)
    if name == "temporal":
        return speed.temporal(timing, folder)
    if name == "java":
        timing = dataclasses.replace(timing, warmup=6 * timing.warmup)
    return speed.flotilla(program(name, options), timing, folder)


def number(value: float) -> str:
    if isinstance(value, int):
        return f"{value:,}"
    return f"{value:,.0f}" if value >= 100 else f"{value:.1f}" if value >= 10 else f"{value:.2f}"


def show(title: str, rounds: Rounds, columns: list[str]) -> None:
    columns = [column for column in columns if any(column in turns[0] for turns in rounds.values())]
    print(f"\n{title}\n\n| | {' | '.join(columns)} |\n| --- |{' ---: |' * len(columns)}")
    for name, turns in rounds.items():
        cells = []
        for column in columns:
            values = sorted(figures[column] for figures in turns if column in figures)
            spread = f" ({number(values[0])}–{number(values[-1])})" if len(values) > 1 else ""
            cells.append(number(statistics.median(values)) + spread if values else "")
        print(f"| {LABELS[name]} | {' | '.join(cells)} |")


def ratios(rounds: Rounds, base: str) -> Rounds:
    """Divides within each round, because the machine drifts between rounds."""
    return {
        name: [
            {column: own[column] / other[column] for column in own.keys() & other.keys()}
            for own, other in zip(turns, rounds[base], strict=True)
        ]
        for name, turns in rounds.items()
        if name != base
    }


def measure_in_turns(options: argparse.Namespace) -> None:
    columns = workers.COLUMNS if options.mode == "workers" else speed.COLUMNS
    rounds: Rounds = {name: [] for name in options.only}
    for index in range(options.rounds):
        # Back and forth, so that drift favors nobody.
        for name in options.only[:: -1 if index % 2 else 1]:
            with tempfile.TemporaryDirectory(prefix="flotilla-languages-") as folder:
                figures = turn(name, options, Path(folder))
            # So that the next contestant does not pay for this one's writes.
            os.sync()
            rounds[name].append(figures)
            summary = "; ".join(f"{column}: {number(figures[column])}" for column in columns if column in figures)
            print(f"round {index + 1}/{options.rounds}, {name}: {summary}", file=sys.stderr)
            Path(options.out).write_text(json.dumps(rounds, indent=1) + "\n")
    show(f"Median (minimum–maximum) of {options.rounds} rounds, on {os.cpu_count()} cores", rounds, columns)
    for base in "swift", "embedded", "dbos":
        if base in rounds and len(rounds) > 1:
            show(f"Divided by the same round's figure of: {LABELS[base]}", ratios(rounds, base), columns)


def main() -> None:
    options = parse()
    library = Path(options.library).resolve()
    # The Swift executable would take these as its settings, and the other programs as test modes.
    for variable in [name for name in os.environ if name.startswith("FLOTILLA_") and name != "FLOTILLA_PYTHON"]:
        del os.environ[variable]
    os.environ["FLOTILLA_LIBRARY"] = str(library / "libflotilla.so")
    # The conformance program otherwise limits the JIT compiler, to start sooner.
    os.environ["FLOTILLA_JAVA_OPTIONS"] = ""
    subprocess.run([HERE / "setup", library, *options.only], check=True, stdout=sys.stderr)
    if options.mode != "memory":
        measure_in_turns(options)
        return
    for name in options.only:
        print(f"\n{LABELS[name]}\n")
        with tempfile.TemporaryDirectory(prefix="flotilla-languages-") as folder:
            memory.measure(program(name, options), options.steps, options.runs, options.keep, Path(folder))


if __name__ == "__main__":
    # The nodes run without end, so every way out must pass the code that kills them.
    for ending in signal.SIGTERM, signal.SIGHUP:
        signal.signal(ending, signal.default_int_handler)
    try:
        main()
    except (BenchmarkError, OSError, subprocess.CalledProcessError) as error:
        sys.exit("\n".join([f"measure: {error}", *getattr(error, "__notes__", [])]))
    except KeyboardInterrupt:
        sys.exit(130)
