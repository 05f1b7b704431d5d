"""Writes the chart, and the tables of the benchmarks' pages, from a folder that `measure` has filled.

A page asks for a table with a comment, such as `<!-- report jobs: created/s; delivered/s -->`, and `<!-- end -->`.
"""

import argparse
import json
import re
import statistics
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import matplotlib
from matplotlib.axes import Axes
from matplotlib.figure import Figure

HERE = Path(__file__).parent
PAGES = [HERE.parent / "README.md", HERE.parent / "Languages/README.md"]
LABELS = {
    "flotilla-client": "Flotilla",
    "flotilla-client-tls": "with TLS",
    "dbos": "DBOS",
    "postgresql": "PostgreSQL",
    "temporal": "Temporal's development server",
    "etcd": "etcd",
    "libraft": "libraft",
}
OURS, THEIRS = "#1f6fb2", "#9aa3ad"
Samples = list[float]


def label(name: str) -> str:
    return LABELS.get(name, name.capitalize())


def number(value: float) -> str:
    return f"{value:,.0f}" if abs(value) >= 100 else f"{value:.{3 if abs(value) >= 1 else 2}g}"


def cell(samples: Samples) -> str:
    if not samples:
        return ""
    least, most = number(min(samples)), number(max(samples))
    return number(statistics.median(samples)) + (f" ({least}–{most})" if least != most else "")


def table(columns: Iterable[str], rows: dict[str, list[Samples]]) -> str:
    head = ["", *columns]
    lines = [head, ["---"] + ["---:"] * (len(head) - 1), *([name, *map(cell, row)] for name, row in rows.items())]
    return "".join(f"| {' | '.join(line)} |\n" for line in lines)


def measures(folder: Path, report: str, name: str) -> list[dict[str, Any]]:
    every = json.loads((folder / f"reports/{report}.json").read_text())["measures"]
    if not (found := [each for each in every if each["name"] == name]):
        raise ValueError(f"the report '{report}' has no figure '{name}'")
    return found


def report_table(folder: Path, report: str, names: list[str]) -> str:
    """Has a row for each figure and setting, and a column for each contestant."""
    rows: dict[str, dict[str, Samples]] = {}
    for name in names:
        for each in measures(folder, report, name):
            title = f"{name}: {each['setting']}" if each["setting"] else name
            rows.setdefault(title.replace("processor", "CPU"), {})[each["contestant"]] = each["samples"]
    columns = dict.fromkeys(name for row in rows.values() for name in row)
    return table(map(label, columns), {title: [row.get(name, []) for name in columns] for title, row in rows.items()})


def ratios(folder: Path, mode: str, base: str, figure: str) -> dict[str, Samples]:
    """Divides within each round, because the machine drifts between rounds."""
    rounds = json.loads((folder / f"{mode}.json").read_text())
    return {
        name: [own[figure] / other[figure] for own, other in zip(turns, rounds[base], strict=True) if figure in own]
        for name, turns in rounds.items()
        if name != base
    }


def block(folder: Path, request: str) -> str:
    head, _, rest = request.partition(": ")
    names = rest.split("; ")
    match head.split():
        case ["report", report]:
            return report_table(folder, report, names)
        case ["ratios", mode, base]:
            columns = [ratios(folder, mode, base, name) for name in names]
            return table(names, {label(name): [each[name] for each in columns] for name in columns[0]})
        case ["rounds", mode, contestant]:
            turns = json.loads((folder / f"{mode}.json").read_text())[contestant]
            return table([label(contestant)], {name: [[each[name] for each in turns]] for name in names})
        case ["goals"]:
            return f"```text\n{(folder / 'goals.txt').read_text().strip()}\n```\n"
        case ["memory"]:
            lines = [line for line in (folder / "memory.md").read_text().splitlines(True) if line.startswith("|")]
            return "".join(lines[:2] + lines[2::5])
    raise ValueError(f"a page asks for an unknown table: {request}")


def draw_bars(axes: Axes, title: str, bars: dict[str, Samples]) -> None:
    for name, samples in bars.items():
        median, is_ours = statistics.median(samples), not name.startswith(("DBOS", "PostgreSQL"))
        spread = [[median - min(samples)], [max(samples) - median]]
        drawn = axes.barh(name, median, xerr=spread, color=OURS if is_ours else THEIRS, error_kw={"linewidth": 1})
        axes.bar_label(drawn, [number(median)], padding=4)
    axes.set_title(title, loc="left", fontsize=11)
    axes.invert_yaxis()
    axes.margins(x=0.18)
    axes.spines[["top", "right"]].set_visible(False)


def draw_chart(folder: Path) -> None:
    names = {"flotilla": "Flotilla, Swift", "postgresql": "PostgreSQL, bare inserts", "dbos": "DBOS, Python"}
    steps = [each for each in measures(folder, "steps", "steps/s") if each["setting"] == "64 at a time"]
    sdks = ratios(folder, "speed", "swift", "steps/s, 64")
    figure = Figure(figsize=(9, 2.5), layout="constrained")
    left, right = figure.add_subplot(121), figure.add_subplot(122)
    draw_bars(left, "Durable steps per second", {names[each["contestant"]]: each["samples"] for each in steps})
    draw_bars(right, "Share of Swift's rate", {label(name): sdks[name] for name in ("c", "python", "go", "java")})
    figure.supxlabel("64 concurrent workflows on three replicas; median and range of the rounds", fontsize=9)
    with matplotlib.rc_context({"svg.fonttype": "none", "svg.hashsalt": "flotilla"}):
        figure.savefig(HERE / "steps.svg", metadata={"Date": None, "Creator": None})


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path)
    folder = parser.parse_args().folder
    marked = re.compile(r"<!-- (?!end )([^\n]*) -->\n.*?<!-- end -->", re.DOTALL)
    try:
        for page in PAGES:
            text = page.read_text()
            page.write_text(marked.sub(lambda each: f"<!-- {each[1]} -->\n{block(folder, each[1])}<!-- end -->", text))
        draw_chart(folder)
    except (OSError, ValueError) as error:
        parser.exit(1, f"publish: {error}\n")


if __name__ == "__main__":
    main()
