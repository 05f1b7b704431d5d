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
from processes import BenchmarkError
from speed import BUILT, COLUMNS, HERE, Timing

LABELS = {
    "swift": "Swift",
    "c": "C",
    "python": "Python",
    "go": "Go",
    "java": "Java",
    "dbos": "DBOS, PostgreSQL with a quorum",
    "temporal": "Temporal's development server, one process on SQLite",
}

Rounds = dict[str, list[dict[str, float]]]


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        "measure", description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter
    )
    parser.add_argument("mode", nargs="?", choices=["speed", "memory"], default="speed", help="what to measure")
    parser.add_argument("--only", nargs="+", choices=LABELS, help="without it: all for speed, and Python for memory")
    parser.add_argument("--rounds", type=int, default=5, help="turns of each contestant")
    parser.add_argument("--seconds", type=float, default=1.5, help="length of a measurement")
    parser.add_argument("--warmup", type=float, default=1.5, help="seconds of load before it; six times that for Java")
    parser.add_argument("--steps", type=int, default=1_000_000, help="for memory: steps of long runs")
    parser.add_argument("--runs", type=int, default=100_000, help="for memory: runs of one step")
    parser.add_argument("--keep", type=int, default=100_000, help="for memory: finished runs that the node retains")
    parser.add_argument("--swift", default=".build/release/flotilla", help="the Swift executable")
    parser.add_argument("--library", default=".build/library", help="the result of scripts/library")
    parser.add_argument("--out", default=".build/languages/speed.json", help="the file for the figures of each round")
    options = parser.parse_args()
    options.only = list(dict.fromkeys(options.only or (LABELS if options.mode == "speed" else ["python"])))
    if min(options.rounds, options.seconds, options.warmup, options.steps, options.runs, options.keep) <= 0:
        parser.error("counts and times must be positive")
    if options.mode == "memory" and {"dbos", "temporal"} & set(options.only):
        parser.error("memory is only measured for Flotilla")
    if "swift" in options.only and not Path(options.swift).is_file():
        parser.error(f"there is no {options.swift}; build it with: scripts/build-release flotilla")
    if {"c", "python", "go", "java"} & set(options.only) and not Path(options.library, "libflotilla.so").is_file():
        parser.error(f"there is no library in {options.library}; build it with: scripts/library")
    return options


def program(name: str, options: argparse.Namespace) -> list[str]:
    return [options.swift] if name == "swift" else [f"{BUILT}/{name}/host"]


def turn(name: str, options: argparse.Namespace, folder: Path) -> dict[str, float]:
    timing = Timing(options.warmup, options.seconds)
    if name == "dbos":
        return speed.dbos(timing, folder)
    if name == "temporal":
        return speed.temporal(timing, folder)
    if name == "java":
        timing = dataclasses.replace(timing, warmup=6 * timing.warmup)
    return speed.flotilla(program(name, options), timing, folder)


def number(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.1f}" if value >= 10 else f"{value:.2f}"


def show(title: str, rounds: Rounds) -> None:
    print(f"\n{title}\n\n| | {' | '.join(COLUMNS)} |\n| --- |{' ---: |' * len(COLUMNS)}")
    for name, turns in rounds.items():
        cells = []
        for column in COLUMNS:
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


def measure_speed(options: argparse.Namespace) -> None:
    rounds: Rounds = {name: [] for name in options.only}
    for index in range(options.rounds):
        # Back and forth, so that drift favors nobody.
        for name in options.only[:: -1 if index % 2 else 1]:
            with tempfile.TemporaryDirectory(prefix="flotilla-languages-") as folder:
                figures = turn(name, options, Path(folder))
            # So that the next contestant does not pay for this one's writes.
            os.sync()
            rounds[name].append(figures)
            summary = "; ".join(f"{column}: {number(figures[column])}" for column in COLUMNS if column in figures)
            print(f"round {index + 1}/{options.rounds}, {name}: {summary}", file=sys.stderr)
            Path(options.out).write_text(json.dumps(rounds, indent=1) + "\n")
    show(f"Median (minimum–maximum) of {options.rounds} rounds, on {os.cpu_count()} cores", rounds)
    for base in "swift", "dbos":
        if base in rounds and len(rounds) > 1:
            show(f"Divided by the same round's figure of: {LABELS[base]}", ratios(rounds, base))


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
    if options.mode == "speed":
        measure_speed(options)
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
