"""Warns of what a node's direct calls of ordinary tools may do when they repeat.

They repeat with their node, as in LangGraph. Such a call has no ID, so nothing tells a repeat from a new call, or a
read whose result has aged from an effect.
"""

import contextlib
import dataclasses
from collections.abc import Iterator

from .._encoding import warn
from ._langgraph_order import Position, next_number


@dataclasses.dataclass
class _Call:
    tool: str
    identity: str
    number: int
    has_failed: bool = False


class OrdinaryCalls:
    """Those of one node."""

    def __init__(self) -> None:
        self._of_run: list[_Call] = []
        self._before_interrupt = set[str]()

    @contextlib.contextmanager
    def noting(self, tool: str, identity: str) -> Iterator[None]:
        """Encloses a call."""
        if identity in self._before_interrupt:
            warn(
                f"a node runs again after an interrupt, and calls tool '{tool}' again with the same arguments; "
                "if that repeats an effect, make the call in a @task or an earlier node, or set at_most_once=True"
            )
        self._of_run.append(call := _Call(tool, identity, next_number()))
        try:
            yield
        except BaseException:
            call.has_failed = True
            raise

    def note_run(self, is_retry: bool, remembered: list[tuple[Position, bool]]) -> None:
        """Precedes a run of the node. It gets the other direct calls, and whether each has failed."""
        calls, self._of_run = self._of_run, []
        if not is_retry:
            self._before_interrupt.update(each.identity for each in calls if not each.has_failed)
            return
        kept = [_Call(place.tool, "", place.number, has_failed) for place, has_failed in remembered]
        failure = max((each.number for each in calls + kept if each.has_failed), default=-1)
        later = {each.tool for each in calls + kept if each.number > failure}
        for each in kept:
            if each.number < failure and not each.has_failed and later - {each.tool}:
                warn(
                    f"the retry of a node keeps the result of tool '{each.tool}', although the node has called "
                    f"{sorted(later)} after a failure; if that has undone its effect, retry in a loop inside the node"
                )
