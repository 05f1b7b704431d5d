"""Notices that a node does not repeat its calls from the start, as when it pops finished work from a list.

A direct call of a tool has no ID, so a later equal call would then get the result of a finished one, and be lost.
"""

import dataclasses
from typing import NoReturn

from .._encoding import warn
from ..errors import WrongState
from ._agent_runs import noting
from ._replay import count


@dataclasses.dataclass(frozen=True)
class Position:
    """Where a branch of a node has called a tool."""

    tool: str
    #: Orders all calls.
    number: int
    #: Stands for the names of the branch's earlier tools.
    path: int
    #: How many interrupts it and its parents had passed.
    interrupts: int


@dataclasses.dataclass
class Progress:
    """That of one branch, in one run of its node."""

    path: int = 0
    has_new_call: bool = False
    #: The latest of the failed calls that it has made again.
    redone: int = -1

    def advance(self, tool: str, interrupts: int) -> Position:
        position = Position(tool, count("tool positions"), self.path, interrupts)
        self.path = hash((self.path, tool))
        return position

    def note_new(self, own: Position, failed: Position | None) -> Position:
        """Returns the position of a call that runs. It keeps the number of the failed one that it repeats."""
        self.has_new_call = True
        if failed is None:
            return own
        self.redone = max(self.redone, failed.number)
        return dataclasses.replace(own, number=failed.number)

    def check(self, own: Position, finished: Position, is_alone: bool) -> None:
        """Refuses the result of a finished call if the branch is past that. Parallel ones may swap their work."""
        # The success of a repeated call leads to other calls than its failure did.
        is_moved = self.has_new_call and self.redone < 0 and own.path != finished.path
        if own.interrupts > finished.interrupts or (is_alone and (is_moved or self.redone > finished.number)):
            refuse_equal(own.tool)


def warn_of_undone(calls: list[tuple[Position, bool, bool]]) -> None:
    """Precedes a retry. It gets the direct calls, and whether each has failed and whether it repeats."""
    failure = max((place.number for place, has_failed, _ in calls if has_failed), default=-1)
    later = {place.tool for place, _, _ in calls if place.number > failure}
    for place, has_failed, repeats in calls:
        if place.number < failure and not (has_failed or repeats) and later - {place.tool}:
            warn(
                f"the retry of a node keeps the result of tool '{place.tool}', although the node has called "
                f"{sorted(later)} after a failure; if that has undone its effect, retry in a loop inside the node"
            )


def warn_of_mixed(kept: str, repeated: str) -> None:
    warn(
        f"the retry of a node keeps the result of tool '{kept}', and may call tool '{repeated}' again; "
        "if that repeats an effect, set at_most_once=True, or retry in a loop inside the node"
    )


def warn_of_resumed(tool: str, is_kept: bool) -> None:
    """Follows an interrupt after the direct call of an ordinary tool. Nothing tells a read from an effect."""
    if is_kept:
        warn(
            f"a node resumes with the earlier result of tool '{tool}', because it has also made a call that must not "
            "repeat; if that result may be out of date, call the tool again after the interrupt"
        )
    else:
        warn(
            f"a node resumes, and may call tool '{tool}' again; if that repeats an effect, "
            "make the call in a @task or an earlier node, or set at_most_once=True"
        )


def refuse_equal(tool: str) -> NoReturn:
    with noting():
        raise WrongState(
            f"a node runs again in another order, so what equals a finished call may be another call of tool '{tool}'; "
            "let the node repeat its work from the start, or give each call an argument of its own, such as an ID"
        )
