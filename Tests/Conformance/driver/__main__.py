"""Runs the suite, and prints a line for each language and fleet."""

import argparse
import shutil
import signal
import sys
import tempfile
import time
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path

from . import coverage, fleets, history, modes, programs
from .api import Failure
from .scenarios import SCENARIOS, Scenario
from .stage import Stage

TARGETS = (*programs.LANGUAGES, "python-fleet", "mixed-fleet", "coverage")


@dataclass
class Report:
    """What one mode of one language has shown."""

    runs: int = 0
    problems: list[str] = field(default_factory=list)
    histories: dict[str, list[str]] = field(default_factory=dict)


class Suite:
    """One invocation. The folders of whatever fails are kept."""

    def __init__(self, scenarios: list[Scenario], checks_service: bool, chosen_modes: list[str], jobs: int) -> None:
        programs.OUTPUT.mkdir(parents=True, exist_ok=True)
        self.folder = Path(tempfile.mkdtemp(prefix="run-", dir=programs.OUTPUT))
        self.scenarios = scenarios
        self.checks_service = checks_service
        self.modes = chosen_modes
        self.jobs = jobs
        #: They are printed last, because CI shows only the end of a log.
        self.failures: list[str] = []
        self.program = cache(programs.build)
        self._reference_reports = cache(self._run_reference)

    def _run(self, language: str, mode: str, scenarios: list[Scenario], is_reference: bool = False) -> Report:
        began, report = time.monotonic(), Report()
        name = f"{'reference' if is_reference else language}-{mode}"
        stage = Stage(self.folder / name)
        plays = []
        try:
            plays = modes.run_mode(mode, stage, self.program(language), self.program("swift"), scenarios)
            if self.checks_service and mode in ("straight", "socket") and not is_reference:
                report.runs += 1
                modes.check_service(stage)
            stage.stop()
        except Failure as failure:
            report.problems.append(f"{mode}: {failure}")
        finally:
            stage.close()
        if programs.is_closing.is_set():
            return report
        for play in plays:
            report.runs += 1
            report.histories[play.scenario.name] = play.history
            try:
                if play.problem:
                    raise Failure(play.problem)
                play.check_effects()
                if not is_reference:
                    history.compare(self.reference()[play.scenario.name], play.history)
            except Failure as failure:
                report.problems.append(f"{mode}, {play.run.id}: {failure}")
        if report.problems:
            report.problems.append(f"{mode}: the log, the ledger and the data are in {stage.folder}")
        else:
            shutil.rmtree(stage.folder)
        verdict = "FAILED" if report.problems else "ok"
        print(f"  {name}: {report.runs} runs, {time.monotonic() - began:.0f} s, {verdict}", file=sys.stderr)
        return report

    def _run_reference(self) -> list[Report]:
        restarting = [scenario for scenario in self.scenarios if scenario.needs_restart]
        reports = [self._run("swift", "straight", self.scenarios, is_reference=True)]
        if restarting and {"from-swift", "to-swift"} & set(self.modes):
            reports.append(self._run("swift", "from-swift", restarting, is_reference=True))
        return reports

    def reference(self) -> dict[str, list[str]]:
        """Returns Swift's history for each scenario. Swift runs only once, even if it fails."""
        reports = self._reference_reports()
        if problems := [problem for report in reports for problem in report.problems]:
            raise Failure("the Swift reference failed\n" + "\n".join(problems))
        return {name: lines for report in reports for name, lines in report.histories.items()}

    def language(self, language: str) -> str:
        """Runs every mode of a language."""
        self.program(language)
        self.reference()
        chosen = [mode for mode in self.modes if modes.applies(mode, language)]
        pool = ThreadPoolExecutor(self.jobs)
        futures: list[Future[Report]] = [pool.submit(self._run, language, mode, self.scenarios) for mode in chosen]
        try:
            reports = [future.result() for future in futures]
        finally:
            pool.shutdown(wait=False, cancel_futures=True)
        if problems := [problem for report in reports for problem in report.problems]:
            raise Failure("\n" + "\n".join(problems))
        return f"{sum(report.runs for report in reports)} runs ({', '.join(chosen)})"

    def fleet(self, name: str) -> str:
        """Runs a fleet scenario."""
        is_mixed = name == "mixed-fleet"
        languages = programs.LANGUAGES if is_mixed else ("python",) * 3
        fleet = fleets.Fleet(self.folder / name, [self.program(language) for language in languages])
        try:
            summary = fleets.process_orders(fleet, [0, 1, 2, 3] if is_mixed else [0, 1])
            if is_mixed:
                summary += "; " + fleets.start_children(fleet) + "; " + fleets.send_values(fleet)
        except Failure as failure:
            raise Failure(f"{failure}\nthe log, the ledger and the data are in {fleet.folder}") from None
        finally:
            fleet.close()
        shutil.rmtree(fleet.folder)
        return summary

    def check(self, target: str) -> bool:
        """Runs a target, prints its line, and returns whether it has passed."""
        began = time.monotonic()
        try:
            if target == "coverage":
                summary = coverage.check()
            else:
                summary = self.language(target) if target in programs.LANGUAGES else self.fleet(target)
        except Failure as failure:
            print(f"{target:<13} FAILED", flush=True)
            self.failures.append(f"\n{target}: " + str(failure).replace("\n", "\n    "))
            return False
        print(f"{target:<13} ok {time.monotonic() - began:3.0f} s  {summary}", flush=True)
        return True


def main() -> int:
    """Returns the exit status."""
    parser = argparse.ArgumentParser(
        prog="scripts/conformance",
        description="Runs the conformance suite; see Tests/Conformance/README.md. With --lint alone, lints its driver.",
    )
    parser.add_argument("targets", nargs="*", metavar="TARGET", help=f"{', '.join(TARGETS)} (default: all)")
    parser.add_argument("--mode", action="append", choices=modes.MODES, help="only this mode; repeatable")
    parser.add_argument("--only", action="append", metavar="TEXT", help="only scenarios whose name contains TEXT")
    parser.add_argument(
        "--jobs", type=int, default=3, choices=range(1, len(modes.MODES) + 1), metavar="N", help="concurrent modes (3)"
    )
    arguments = parser.parse_args()
    if unknown := [target for target in arguments.targets if target not in TARGETS]:
        parser.error(f"unknown target '{unknown[0]}'; choose from {', '.join(TARGETS)}")

    def is_chosen(name: str) -> bool:
        return any(text in name for text in arguments.only or [""])

    scenarios = [scenario for scenario in SCENARIOS if is_chosen(scenario.name)]
    if not scenarios and not is_chosen("service"):
        parser.error("--only matches none of: service, " + ", ".join(scenario.name for scenario in SCENARIOS))

    signal.signal(signal.SIGTERM, signal.default_int_handler)
    suite = Suite(scenarios, is_chosen("service"), list(dict.fromkeys(arguments.mode or modes.MODES)), arguments.jobs)
    try:
        results = [suite.check(target) for target in dict.fromkeys(arguments.targets or TARGETS)]
    except KeyboardInterrupt:
        programs.close_all()
        shutil.rmtree(suite.folder, ignore_errors=True)
        return 130
    finally:
        programs.close_all()
        for failure in suite.failures:
            print(failure)
    if not any(suite.folder.iterdir()):
        suite.folder.rmdir()
    return 0 if all(results) else 1


sys.exit(main())
