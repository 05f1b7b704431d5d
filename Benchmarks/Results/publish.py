"""Writes the chart, the README's headline and the tables of the benchmarks' pages, from the reports in this folder.

A page asks for a table with a comment, such as `<!-- report jobs: created/s; delivered/s -->`, and `<!-- end -->`.
"""

import argparse
import html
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
PAGES = [HERE.parents[1] / "README.md", HERE.parent / "README.md", HERE.parent / "Languages/README.md"]
LABELS = {
    "flotilla-client": "Flotilla",
    "flotilla-client-tls": "with TLS",
    "dbos": "DBOS",
    "postgresql": "PostgreSQL",
    "etcd": "etcd",
    "libraft": "libraft",
}
STEPS = "steps/s, 64 at a time"
OURS, THEIRS = "#1f6fb2", "#9aa3ad"
Samples = list[float]
Rows = dict[str, dict[str, Samples]]


def label(name: str) -> str:
    return LABELS.get(name, name.capitalize())


def number(value: float) -> str:
    return f"{value:,.0f}" if abs(value) >= 100 else f"{value:.{3 if abs(value) >= 1 else 2}g}"


def cell(samples: Samples) -> str:
    if not samples:
        return ""
    least, most = number(min(samples)), number(max(samples))
    return number(statistics.median(samples)) + (f" ({least}–{most})" if least != most else "")


def table(rows: Rows) -> str:
    columns = list(dict.fromkeys(name for row in rows.values() for name in row))
    lines = [["", *columns], ["---"] + ["---:"] * len(columns)]
    lines += ([title, *(cell(row.get(name, [])) for name in columns)] for title, row in rows.items())
    return "\n" + "".join(f"| {' | '.join(line)} |\n" for line in lines)


def divide(own: Samples, other: Samples) -> Samples:
    """Divides within each round, because the machine drifts between rounds."""
    return [one / another for one, another in zip(own, other, strict=True)]


def name_of(report: dict[str, Any]) -> str:
    """Tells apart the reports of one scenario that have the same figures."""
    is_slow = "microseconds added to each fsync" in report["parameters"]
    has_tls = any(each["contestant"].endswith("-tls") for each in report["measures"])
    has_shards = any("shard" in each["setting"] for each in report["measures"])
    return f"{'slow-' * is_slow}{'tls-' * has_tls}{'sharded-' * has_shards}{report['scenario']}"


def figures(report: str, names: Iterable[str]) -> Rows:
    """Has a row for each figure and setting, and a column for each contestant. A name can include its setting."""
    reports = json.loads((HERE / "report.json").read_text())
    measures = [measure for each in reports if name_of(each) == report for measure in each["measures"]]
    rows: Rows = {}
    for name in names:
        found = [each for each in measures if name in (each["name"], f"{each['name']}, {each['setting']}")]
        if not found:
            raise ValueError(f"the report '{report}' has no figure '{name}'")
        for each in found:
            title = ", ".join(filter(None, [each["name"].replace("processor", "CPU"), each["setting"]]))
            rows.setdefault(title, {})[label(each["contestant"])] = each["samples"]
    return rows


def with_ratios(rows: Rows) -> Rows:
    for row in rows.values():
        for peer in [name for name in row if name != "Flotilla"]:
            row[f"Ratio to {peer}"] = divide(row["Flotilla"], row[peer])
    return rows


def rounds(mode: str, figure: str) -> dict[str, Samples]:
    turns = json.loads((HERE / f"{mode}.json").read_text())
    found = {name: [each[figure] for each in own] for name, own in turns.items() if figure in own[0]}
    if not found:
        raise ValueError(f"the rounds of '{mode}' have no figure '{figure}'")
    return found


def ratios(mode: str, base: str, figure: str) -> dict[str, Samples]:
    found = rounds(mode, figure)
    return {label(name): divide(own, found[base]) for name, own in found.items() if name != base}


def goals() -> str:
    """Returns what `flotilla-bench goals` has put at the top of the report's page."""
    return html.unescape((HERE / "report.html").read_text().partition("<pre>")[2].partition("</pre>")[0])


def headline() -> str:
    steps = with_ratios(figures("steps", [STEPS]))[STEPS]
    rate, postgresql = statistics.median(steps["Flotilla"]), statistics.median(steps["Ratio to PostgreSQL"])
    # DBOS is slower with 64 workflows than with 16.
    dbos = statistics.median(ratios("speed", "dbos", "steps/s, 16")["Python"])
    return (
        f"{rate:,.0f} steps per second from 64 Swift workflows, {postgresql:.1f} times the bare inserts of a "
        f"replicated PostgreSQL. With 16 workflows, Python reaches {dbos:.0f} times the rate of DBOS. "
        f"Flotilla meets {goals().splitlines()[-1].partition(' goals')[0]} of its own performance goals."
    )


def block(request: str) -> str:
    head, _, rest = request.partition(": ")
    names = rest.split("; ")
    match head.split():
        case ["report", report]:
            return table(figures(report, names))
        case ["compare", report]:
            return table(with_ratios(figures(report, names)))
        case ["ratios", mode, base, *shown]:
            columns = {name: ratios(mode, base, name) for name in names}
            return table({row: {name: columns[name].get(row, []) for name in names} for row in map(label, shown)})
        case ["rounds", mode, contestant]:
            return table({name: {label(contestant): rounds(mode, name)[contestant]} for name in names})
        case ["goals"]:
            return f"\n```text\n{goals()}```\n"
        case ["headline"]:
            return headline()
        case ["memory"]:
            lines = [line for line in (HERE / "memory.txt").read_text().splitlines(True) if line.startswith("|")]
            return "\n" + "".join(lines[:2] + lines[2::5])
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


def draw_chart() -> None:
    names = {"Flotilla": "Flotilla, Swift", "PostgreSQL": "PostgreSQL, bare inserts", "DBOS": "DBOS, Python"}
    steps, sdks = figures("steps", [STEPS])[STEPS], ratios("speed", "swift", "steps/s, 64")
    figure = Figure(figsize=(9, 2.5), layout="constrained")
    left, right = figure.add_subplot(121), figure.add_subplot(122)
    draw_bars(left, "Durable steps per second", {names[name]: samples for name, samples in steps.items()})
    draw_bars(right, "Share of Swift's rate", {name: sdks[name] for name in ("C", "Python", "Go", "Java")})
    figure.supxlabel("64 concurrent workflows on three replicas; median and range of the rounds", fontsize=9)
    with matplotlib.rc_context({"svg.fonttype": "none", "svg.hashsalt": "flotilla"}):
        figure.savefig(HERE / "steps.svg", metadata={"Date": None, "Creator": None})


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true", help="write nothing, and exit with 1 if a page is out of date")
    is_check = parser.parse_args().check
    marked = re.compile(r"<!-- (?!end )([^\n]*?) -->.*?<!-- end -->", re.DOTALL)
    try:
        for page in PAGES:
            old = page.read_text()
            new = marked.sub(lambda each: f"<!-- {each[1]} -->{block(each[1])}<!-- end -->", old)
            if not is_check:
                page.write_text(new)
            elif new != old:
                raise ValueError(f"{page} differs from the reports; run this command without --check")
        if not is_check:
            draw_chart()
    except (OSError, ValueError) as error:
        parser.exit(1, f"publish: {error}\n")


if __name__ == "__main__":
    main()
