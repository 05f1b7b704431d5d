"""Checks a ledger against docs/guarantees.md, "Changes to the code"."""

import itertools
import re
from collections import Counter, defaultdict
from collections.abc import Iterator
from typing import Any

from .ledger import MISUSED_RECORD, Event
from .programs import Line, Program, walk

CLOCK_ERROR = 0.002
#: A moved block times out at its added step under one version, and comes too late for its timer under the other.
TIMED_OUT = re.compile(r"cancel(s|led) step \S+, which (it|this code) has added")
TOO_LATE = re.compile(r"the recorded sleep timeout#\d+ came earlier in the run")


class Violation(Exception):
    """A run has broken a guarantee."""


def is_stuck_at_moved_block(program: Program, reasons: list[str]) -> bool:
    """Whether a run's last two pauses show that a moved timeout has expired. Each version may then pause the run."""
    if program.edit != "reorder" or program.is_strict:
        return False
    is_moved = any(old.kind == "race" and old.id != new.id for old, new in zip(*program.versions, strict=True))
    latest = [reason for reason, _ in itertools.groupby(reasons)][-2:]
    return is_moved and all(any(map(pause.search, latest)) for pause in (TIMED_OUT, TOO_LATE))


class Round:
    """The effects of a run between two calls of `continue_as_new`. Each `on_` method takes one kind of event."""

    def __init__(self, program: Program, tally: Counter[str]) -> None:
        self.program = program
        self.tally = tally
        #: The versions that have executed it, in order.
        self.versions: list[int] = []
        #: For each version and name, the longest sequence of calls that an execution has made.
        self.orders: dict[tuple[int, str], list[int]] = defaultdict(list)
        self.calls: dict[str, list[int]] = defaultdict(list)
        #: The number of calls of each name before the latest execution's `patched` call.
        self.before_patch: Counter[str] | None = None
        self.called_at: dict[int, float] = {}
        #: The latest idempotency key of each line that has had its effect, and the version that began it.
        self.keys: dict[int, str] = {}
        self.begun_under: dict[int, int] = {}
        self.undo_keys: dict[int, str] = {}
        #: The steps and children whose own results the function has seen, in any execution and in the latest.
        self.recorded: set[int] = set()
        self.reached: set[int] = set()
        #: The lines that have acted on another line's result, and that line.
        self.borrowed: dict[int, int] = {}
        #: The calls of the latest execution that have not returned.
        self.open: set[int] = set()
        self.winners: dict[int, object] = {}
        self.is_error_early = False

    @property
    def lines(self) -> dict[int, Line]:
        return self.program.lines[self.versions[-1]]

    def line(self, id: int) -> Line:
        return self.lines.get(id) or self.program.lines[1 - self.versions[-1]][id]

    def violate(self, text: str, limit: str | None = None) -> None:
        """Raises, unless a documented limit of the default mode explains the violation."""
        if not limit or self.program.is_strict:
            raise Violation(f"{text}, under the versions {self.versions}")
        self.tally[f"exempt: {limit}"] += 1

    # The limits of the default mode

    def has_moved(self, name: str) -> bool:
        """Whether the edit or the order of a set has put different calls of a name at one position."""
        if self.program.edit == "nothing" and all(line.kind != "set" for line in self.lines.values()):
            return False
        return any(old != new for old, new in zip(self.orders[0, name], self.orders[1, name], strict=False))

    def renamed(self, id: int) -> str | None:
        names = {lines[id].name for lines in self.program.lines if id in lines}
        return "a renamed step runs again" if len(names) > 1 and len(self.versions) > 1 else None

    def moved_in_doubt(self, id: int) -> str | None:
        is_exempt = id not in self.recorded and self.has_moved("mail") and "/mail" in self.keys[id]
        return "a step in doubt has no fingerprint" if is_exempt else None

    def taken_by_position(self, id: int, owner: int) -> str | None:
        # A marker proves that the record belongs to the other side of the patch.
        is_marked = self.program.edit == "add patch" and self.program.sides == [owner, id]
        has_record = id in self.recorded and not self.renamed(id)
        is_exempt = not has_record and not is_marked and self.has_moved(self.line(id).name)
        return "a call without a record looks like a changed argument" if is_exempt else None

    def shifted(self, line: Line) -> str | None:
        has_sleep = any(inner.kind == "sleep" for inner in walk([line]))
        return "sleeps go by position" if has_sleep and self.has_moved("sleep") else None

    def unseen_side(self) -> str | None:
        new, old = self.program.sides
        if self.program.edit == "remove patch" and self.begun_under[new] == 1:
            return "a restored patch adds its old side"
        return "a patch does not see a step in doubt" if old not in self.recorded and self.versions[-1] == 1 else None

    # Events

    def on_execution(self, version: int) -> None:
        if self.versions[-1:] != [version]:
            self.versions.append(version)
        self.reached.clear()
        self.calls.clear()
        self.before_patch = None
        self.open.clear()

    def on_call(self, line: int, time: float) -> None:
        self.called_at.setdefault(line, time)
        self.open.add(line)
        key = self.versions[-1], self.line(line).name
        calls = self.calls[key[1]]
        if self.line(line).kind == "patch":
            self.before_patch = Counter({name: len(each) for name, each in self.calls.items()})
        # The engine gives the side of a patch the place of the `patched` call.
        is_side = line in self.program.sides and self.before_patch is not None
        calls.insert(self.before_patch[key[1]] if is_side else len(calls), line)
        self.orders[key] = max(self.calls[key[1]].copy(), self.orders[key], key=len)

    def on_result(self, line: int, value: object) -> None:
        self.open.discard(line)
        if self.line(line).kind == "race":
            self.open.discard(self.line(line).blocks[0][0].id)
        if value == line:
            self.recorded.add(line)
            self.reached.add(line)

    def on_step(self, line: int, key: str) -> None:
        if self.undo_keys:
            self.violate(f"line {line} ran after an undo step")
        self.on_child(line, key)

    def on_child(self, line: int, key: str) -> None:
        if line in self.recorded:
            self.violate(f"line {line} ran again although it was recorded", self.renamed(line))
        if self.keys.get(line, key) != key:
            self.violate(f"line {line} got another idempotency key", self.renamed(line) or self.moved_in_doubt(line))
        for other in (other for other, used in self.keys.items() if used == key and other != line):
            self.violate(f"line {line} got the idempotency key of line {other}", self.moved_in_doubt(other))
        is_new = line not in self.keys
        self.tally["steps in doubt"] += not is_new
        self.keys[line] = key
        self.begun_under.setdefault(line, self.versions[-1])
        if is_new and line in self.program.sides and all(side in self.keys for side in self.program.sides):
            self.violate("both sides of the patch ran", self.unseen_side())

    def on_act(self, results: list[tuple[int, Any]]) -> None:
        for id, value in results:
            line = self.line(id)
            if line.kind in ("step", "child") and value != id and self.borrowed.get(id) != value:
                self.violate(f"line {id} took the record of line {value}", self.taken_by_position(id, value))
                self.borrowed[id] = value
            elif line.kind == "sleep" and value < self.called_at[id] + line.seconds - CLOCK_ERROR:
                self.violate(f"line {id} woke early", self.shifted(line))
            elif line.kind in ("race", "wait", "as_completed") and self.winners.setdefault(id, value) != value:
                old, new = (lines.get(id) for lines in self.program.lines)
                is_edited = old != new and len(self.versions) > 1
                if not is_edited and not any(inner.id in self.borrowed for inner in walk([line])):
                    self.violate(f"line {id} had the outcome {self.winners[id]}, and then {value}", self.shifted(line))

    def on_error(self) -> None:
        self.is_error_early = not self.recorded <= self.reached

    def on_undo(self, line: int, key: str) -> None:
        if self.is_error_early:
            self.violate(f"line {line} was undone for an error before the last record")
        if self.undo_keys.setdefault(line, key) != key:
            self.violate(f"line {line} was undone twice")

    def on_paused(self, reason: str) -> None:
        self.tally["pauses"] += 1
        if self.program.is_strict and "NameError" in reason and self.versions[-1] == 1:
            return
        if MISUSED_RECORD in reason:
            has_moved = self.has_moved("mail") or self.has_moved("child")
            self.violate(f"it paused: {reason}", "a misused record needs an operator" if has_moved else None)
        elif self.program.is_strict and self.has_moved("mail") and self.program.edit == "nothing":
            self.tally["exempt: strict mode pauses an interrupted loop over a set"] += 1
        elif len(self.versions) == 1 or self.program.edit == "nothing":
            self.violate(f"unchanged code paused: {reason}")

    def on_completed(self) -> None:
        if self.open:
            self.violate(f"it completed without the lines {self.open}")
        if self.undo_keys:
            self.violate("it completed after an undo step")
        for id, owner in self.borrowed.items():
            if {id, owner} <= set(self.calls[self.line(id).name]) and id not in self.keys:
                self.violate(f"line {id} was skipped, although line {owner} is still there to claim its record")


def check_run(program: Program, events: list[Event], tally: Counter[str]) -> None:
    rounds: dict[int, Round] = defaultdict(lambda: Round(program, tally))
    signals, state = 0, None
    for event in events:
        facts = {name: value for name, value in event.items() if name not in ("event", "run", "round")}
        if event["event"] == "signalled":
            signals = max(signals, event["number"])
        elif event["event"] == "settled":
            state = event["state"]
        else:
            getattr(rounds[event.get("round") or max(rounds)], f"on_{event['event']}")(**facts)
    last = rounds[max(rounds)]
    tally["runs"] += 1
    tally["runs that met both versions"] += any(len(each.versions) > 1 for each in rounds.values())
    if state["status"] == "completed":
        for each in rounds.values():
            each.on_completed()
        if state["output"] != list(range(1, program.signals + 1)):
            last.violate(f"it received the signals {state['output']}")
        if signals > program.signals and "without receiving 1 of" not in str(state.get("warnings")):
            last.violate("it lost a signal unreported")
    elif state["status"] == "failed" and program.edit == "add bug":
        if kept := {id for id in last.recorded if last.line(id).kind == "step"} - last.undo_keys.keys():
            last.violate(f"it failed without undoing the lines {kept}")
    else:
        last.violate(f"in the end it is {state['status']}: {state.get('reason') or state.get('failure')}")


def check_mailbox(events: list[Event], tally: Counter[str]) -> None:
    keys = defaultdict(set)
    for event in events:
        keys[event["message"]].update([event["key"]] if event["event"] == "handled" else [])
    tally["signals-with-start"] += len(keys)
    for message, used in keys.items():
        if len(used) != 1:
            raise Violation(f"signal {message} was handled {len(used)} times")


def violations(events: list[Event], tally: Counter[str]) -> Iterator[str]:
    """Describes the first violation of each run, and counts in `tally` what the runs have covered."""
    runs = defaultdict(list)
    for event in events:
        runs[event["run"]].append(event)
    for run, own in runs.items():
        program = Program(int(run.partition("-")[0]))
        try:
            if run.endswith("mailbox"):
                check_mailbox(own, tally)
            else:
                check_run(program, own, tally)
        except Violation as violation:
            yield f"seed {program.seed}, run {run}: {violation}\n  {program}"
