"""Records where and how each run of an agent has ended, because a deploy may give a past one another outcome.

A run has an ending or "continue" at each of its points: before its first request, and after each response. The requests
of a graph may come in any order, so its points are the numbers of its requests that answer no tool call.
"""

import collections
import dataclasses
import functools
import itertools
from collections.abc import Sequence
from datetime import date
from decimal import Decimal
from enum import Enum
from uuid import UUID

from .. import _failures, _refusals
from .._execution import required
from ._agent_runs import AgentRun, current_agent, enclosing_origin, is_own_failure, owner
from ._aliases import parts_of
from ._decisions import OpenCall, Outcome, decisions
from ._replay import count, digest, is_undone, local
from ._subjects import subject_of

_MEANINGS = {"continue": "make another request", "answer": "return an answer", "failure": "fail", "retry": "start over"}
_OF_START = "run:"
_SCALARS = (str, int, float, Decimal, UUID, date, Enum)
_SUMMARY_DEPTH = 4
_SUMMARY_PARTS = 20


@dataclasses.dataclass(eq=False)
class _Response:
    id: str
    asker: str
    #: The agent's run, unless its requests may be independent, as those of a node are.
    run: AgentRun | None
    calls: Sequence[OpenCall]


@dataclasses.dataclass
class _Start:
    name: str
    key: str
    is_graph: bool
    requests: int = 0

    @property
    def point(self) -> str | None:
        return f"{self.key}:{self.requests}" if self.is_graph or not self.requests else None


def summary(value: object, depth: int = 0) -> object:
    """Stands for an input by its single values. A conversation counts by its last message."""
    if isinstance(value, _SCALARS):
        return ascii(value)
    if (parts := parts_of(value) if depth < _SUMMARY_DEPTH else None) is None:
        return None
    if isinstance(value, list) and all(isinstance(each, _SCALARS) for each in value):
        return sorted(map(ascii, value))
    if isinstance(value, list | tuple):
        return summary(value[-1], depth + 1) if value else None
    if "content" in parts:
        return summary(parts["content"], depth + 1)
    named = itertools.islice((each for each in parts.items() if isinstance(each[0], str)), _SUMMARY_PARTS)
    return {ascii(name): summary(item, depth + 1) for name, item in named}


def _ending(problem: BaseException | None) -> str:
    return "answer" if problem is None else "failure"


class Endings:
    """Those of one execution."""

    def __init__(self) -> None:
        #: The responses that no request has followed, by the owner of their calls.
        self._last = collections.defaultdict[AgentRun, list[_Response]](list)
        self._starts: dict[AgentRun, _Start] = {}

    def begin(self, name: str, input: object, context: object, *, is_graph: bool = False) -> None:
        """Starts the current run. The graph around a nested one counts its requests."""
        if (run := current_agent()) is not None and (run is owner() or not is_graph):
            key = digest([name, summary(input), subject_of(context), enclosing_origin()])
            self._starts[run] = _Start(name, f"{_OF_START}{key}:{count(_OF_START + key)}", is_graph)
            run.check_ending = functools.partial(self._end, run)

    async def before_request(self, asker: str, *, answers_calls: bool) -> None:
        """Follows `Decisions.move_on`."""
        run, innermost = owner(), current_agent()
        last = self._last.get(run, []) if run is not None else []
        # After an approval, a framework may continue in another inner run.
        followed = [
            each
            for each in last
            if (each.run, each.asker) == (innermost, asker) or any(call.is_answered for call in each.calls)
        ]
        last[:] = [each for each in last if each not in followed]
        points = [(each.asker, f"last:{each.id}") for each in followed]
        for each in dict.fromkeys((innermost, run)):
            start = each and self._starts.get(each)
            if start and start.point and (not answers_calls if start.is_graph else each is innermost):
                points.append((start.name, start.point))
                start.requests += 1
        for name, point in points:
            await self._check(name, point, "continue")

    def after_response(self, id: str, asker: str, calls: Sequence[OpenCall], *, is_in_loop: bool) -> None:
        """`is_in_loop` says that the next request of its run would follow from it."""
        if (run := owner()) is not None and (innermost := current_agent()) is not None and (is_in_loop or calls):
            self._last[run].append(_Response(id, asker, innermost if is_in_loop else None, calls))
            run.check_ending = functools.partial(self._end, run)
            if is_in_loop and innermost is not run:
                innermost.check_ending = functools.partial(self._end, innermost, outer=run)

    async def _end(self, run: AgentRun, problem: BaseException | None, outer: AgentRun | None = None) -> None:
        """The code around a nested agent uses its outcome before the `outer` run ends."""
        start, ended = self._starts.pop(run, None), self._last.pop(run, [])
        if last := outer and self._last.get(outer):
            ended = [each for each in last if each.run is run and (problem is not None or not each.calls)]
            last[:] = [each for each in last if each not in ended]
        if problem is not None and not is_own_failure(problem):
            return
        # A call that has not started has its own record, and may only wait for an approval.
        points = [(each.asker, f"last:{each.id}") for each in ended if all(call.is_started for call in each.calls)]
        for name, point in points + ([(start.name, start.point)] if start and start.point else []):
            await self._check(name, point, _ending(problem), problem)

    async def after_failure(self, node: str, input: object, problem: BaseException | None) -> None:
        """Follows a failed attempt of a graph's node. `problem` is None if another attempt follows."""
        # A bug or refused I/O can pause the run, and the fixed node may fail and be retried.
        if problem is None or (is_own_failure(problem) and not (_failures.bug(problem) or _refusals.behind(problem))):
            point = f"{_OF_START}node:{digest([node, summary(input), enclosing_origin()])}"
            await self._check(node, point, "retry" if problem is None else "failure", problem)

    async def _check(self, name: str, point: str, wanted: str, problem: BaseException | None = None) -> None:
        execution = required("an agent")
        own = dataclasses.astuple(decisions().outcome(problem))
        while True:
            recorded, *members = await decisions().fixed(point, [wanted, *own])
            if recorded == wanted:
                return
            outcome = Outcome(*members)
            # A retry can put another run with the same input before this one.
            may_be_others = point.startswith(_OF_START) and is_undone(outcome.time, outcome.retries)
            if not may_be_others and await decisions().is_binding(outcome):
                break
        execution.doubt(
            f"a past run of '{name or 'a model'}' would {_MEANINGS[wanted]} where its history has it "
            f"{_MEANINGS[recorded]}, so its outcome may differ from the one that the workflow has used; "
            "a validator, a guardrail, an output type, a limit, a retry policy or a graph's routing has changed"
        )


def endings() -> Endings:
    """Returns those of the running execution."""
    return local("endings", Endings)
