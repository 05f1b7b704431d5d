"""Records what an agent does with each response and tool call, because a deploy may treat those in another way.

Each call has a sequence of decisions. The first execution fixes each before it takes effect.
"""

import asyncio
import collections
import dataclasses
import functools
from collections.abc import Collection
from contextvars import ContextVar
from typing import Any

from .. import _failures
from .._decoding import parse
from .._encoding import encode
from .._execution import required
from ._agent_runs import AgentRun, current_agent, enclosing_origin, origin, own_place, owner
from ._events import ToolCall
from ._replay import count, digest, local, retried_failures

_MEANINGS = {
    "ask": "a request for approval",
    "step": "a start as a step",
    "inline": "an inline start",
    "invalid": "invalid arguments",
    "answered": "an answer to the model instead of a start",
    "passed": "another request or approval before any start",
    "ended": "the agent's end before any start",
    "failed": "the agent's failure before any start",
}
_STARTS = ("step", "inline", "invalid")

#: Set for an agent that makes other steps if it asks, so that a replay cannot ask in its place.
needs_same_approvals = ContextVar("flotilla.needs_same_approvals", default=False)


@dataclasses.dataclass(eq=False)
class _Open:
    """A call of the model whose result no request has held yet."""

    call: ToolCall
    key: str
    owner: AgentRun | None
    decisions: list[str] = dataclasses.field(default_factory=list)
    is_orphan: bool = False
    has_siblings: bool = False
    has_failed: bool = False
    is_answered: bool = False

    @property
    def is_started(self) -> bool:
        return bool(self.decisions) and self.decisions[-1] in _STARTS


@dataclasses.dataclass(eq=False)
class _Response:
    id: str
    asker: str
    #: The agent's run, unless its requests may be independent, as those of a node are.
    run: AgentRun | None
    calls: list[_Open]


class Decisions:
    """The decisions of one execution."""

    def __init__(self) -> None:
        self._open: list[_Open] = []
        #: The recorded starts that have answered an approval which a deploy has added.
        self._granted = collections.defaultdict[str, list[Any]](list)
        # A replay would get parallel replies in one turn, and the first execution in several.
        self._lock = asyncio.Lock()
        self.latest_response = ""
        #: The responses that no request has followed, by the owner of their calls.
        self._last = collections.defaultdict[AgentRun, list[_Response]](list)

    def expect(self, calls: Collection[ToolCall], response_id: str, asker: str, *, is_in_loop: bool) -> None:
        """Takes the calls of a response. `is_in_loop` says that the next request of its run would follow from it."""
        run, self.latest_response = owner(), response_id
        entries = [_Open(call, digest([response_id, call]), run, has_siblings=len(calls) > 1) for call in calls]
        self._open += entries
        if (innermost := current_agent()) is not None:
            innermost.response_id = response_id
        if run is not None and innermost is not None:
            run.on_end = functools.partial(self._end, run)
            if is_in_loop or entries:
                self._last[run].append(_Response(response_id, asker, innermost if is_in_loop else None, entries))
            if is_in_loop and innermost is not run:
                innermost.on_end = functools.partial(self._end_inner, run, innermost)

    async def decide(self, call: ToolCall, wanted: str, detail: object, context: object) -> list[Any]:
        """Returns the decision to follow, and its detail. A replay may differ only in whether it asks.

        The detail is an approval's timeout, or how a step uses its context.
        A framework that runs approved calls after their siblings passes their `context`, since the order matters then.
        """
        # Workflow code may make a call of its own, and draw its ID at random.
        key, run = digest([call.name, call.arguments]), owner()
        # Middleware may edit a call, and some providers reuse IDs.
        entry = min(
            (each for each in self._open if each.call.call_id == call.call_id),
            key=lambda each: (each.call != call, each.owner is not run, len(each.decisions)),
            default=_Open(call, key, run),
        )
        origin.set(enclosing_origin() + own_place.get() if entry.key == key else entry.key)
        recorded = await self._fix(entry, wanted, detail)
        may_differ = not needs_same_approvals.get() and (context is None or not entry.has_siblings)
        if may_differ and wanted == "ask" and recorded[0] in _STARTS:
            self._granted[entry.key].append(recorded)
        elif recorded[0] != wanted and not (may_differ and recorded[0] == "ask"):
            remedy = "roll back and resume the run, or fork it from the model request that made the call"
            await required("a tool").pause_and_wait(f"{_difference(call, recorded[0], wanted)}; {remedy}")
        return recorded

    def expects(self, call: ToolCall) -> bool:
        """Whether a model has made a call."""
        return any(each.call.call_id == call.call_id for each in self._open)

    def note_failure(self) -> None:
        """Follows a failed step of the running task's call."""
        for each in self._open:
            each.has_failed |= each.key == origin.get()

    async def move_on(self, answered: Collection[object] = ()) -> list[str]:
        """Precedes a wait, or a model request that holds the results of the `answered` IDs.

        Returns the keys of the calls that are answered for the first time.
        """
        run, due, keys = owner(), [], []
        for each in list(self._open):
            if each.call.call_id in answered and (each.owner is run or each.is_orphan):
                self._open.remove(each)
                keys.append(each.key)
                each.is_answered = True
                # A step's result shows whether it asks for approval. An inline tool has no such record.
                # Middleware that a deploy adds may retry a failed step.
                if each.decisions[-1:] != ["step"] or each.has_failed:
                    due.append((each, "answered"))
            elif each.owner is run and not each.decisions:
                due.append((each, "passed"))
        for each, decision in due:
            await self._leave(each, decision, required("an agent").time() if each.has_failed else None)
        return sorted(keys)

    async def ask_again(self, asker: str) -> None:
        """Follows `move_on` for a model request, which shows that an earlier response was not the last."""
        last = self._last.get(run, []) if (run := owner()) is not None else []
        # After an approval, a framework may continue in another inner run.
        followed = [
            each
            for each in last
            if (each.run, each.asker) == (current_agent(), asker) or any(call.is_answered for call in each.calls)
        ]
        last[:] = [each for each in last if each not in followed]
        for each in followed:
            await self._judge(each, is_last=False)

    async def _judge(self, response: _Response, *, is_last: bool) -> None:
        execution = required("an agent")
        was_last, time = await self.fixed(f"last:{response.id}", [is_last, execution.time()])
        # A call that an operator's retry has redone may lead to another request.
        if was_last != is_last and not (retried_failures() and execution.time() > time):
            execution.doubt(
                f"'{response.asker or 'a model'}' would {'end at' if is_last else 'continue after'} a past response, "
                "unlike in its history, so its final answer may differ from the one that the run has used; "
                "a validator, an output type or a rule for stopping has changed"
            )

    async def _end_inner(self, outer: AgentRun, run: AgentRun, problem: BaseException | None) -> None:
        """The code around a nested agent uses its answer before the outer run ends."""
        last = self._last.get(outer, [])
        answers = [each for each in last if each.run is run and not each.calls]
        last[:] = [each for each in last if each not in answers]
        for each in answers if problem is None else ():
            await self._judge(each, is_last=True)

    async def _end(self, run: AgentRun, problem: BaseException | None) -> None:
        last = self._last.pop(run, [])
        # A strict run pauses for a bug, and its fix must be free to start the calls.
        if _failures.bug(problem) is None:
            # An operator's retry may redo a failed call, and the agent then continues at a later time.
            time = required("an agent").time() if problem and _failures.origins(problem) else None
            for each in [each for each in self._open if each.owner is run]:
                each.is_orphan = True
                if not each.is_started:
                    await self._leave(each, "ended" if problem is None else "failed", time)
        for response in last if problem is None else ():
            # A call that has not started has its own record, and may only wait for an approval.
            if all(call.is_started for call in response.calls):
                await self._judge(response, is_last=True)

    async def _leave(self, entry: _Open, wanted: str, time: float | None = None) -> None:
        if (recorded := (await self._fix(entry, wanted, time))[0]) != wanted:
            required("an agent").doubt(_difference(entry.call, recorded, wanted))

    async def _fix(self, entry: _Open, wanted: str, detail: object = None) -> list[Any]:
        execution, key, place = required("an agent"), entry.key, len(entry.decisions)
        entry.decisions.append(wanted)
        entry.has_failed = False
        async with self._lock:
            recorded: list[Any] = self._granted[key].pop(0) if wanted != "ask" and self._granted.get(key) else []
            while not recorded:
                recorded = await self._next(key, [wanted, detail])
                if recorded[0] == "failed" != wanted:
                    if recorded[1] is None or execution.time() <= recorded[1]:
                        execution.doubt(_difference(entry.call, "failed", wanted))
                    recorded = []
                elif recorded[0] == "answered" != wanted and _may_be_redone(recorded[1]):
                    recorded = []
        entry.decisions[place] = recorded[0]
        execution.branch().raise_owed()
        return recorded

    async def fixed(self, key: str, own: object, use: int | None = None) -> Any:
        """Returns the JSON that the first execution had at this use of a key, or at the given one."""
        async with self._lock:
            recorded = await self._next(key, own, use)
        required("an agent").branch().raise_owed()
        return recorded

    async def _next(self, key: str, own: object, use: int | None = None) -> Any:
        use = count(f"call:{key}") if use is None else use
        # A fork drops the records with this prefix that follow its step.
        return parse(await required("an agent")._fix_defaults(f"call:{key}", use, encode(own)))


def _may_be_redone(failed_at: float | None) -> bool:
    """Whether an operator's retry has undone a failure up to that time, and the function has got past it."""
    is_past = failed_at is not None and required("an agent").time() > failed_at
    return is_past and any(each <= (failed_at or 0) for each in retried_failures())


def _difference(call: ToolCall, recorded: str, wanted: str) -> str:
    return (
        f"for a call of tool '{call.name}', the history has {_MEANINGS[recorded]}, and this code has "
        f"{_MEANINGS[wanted]}: the tool, its schema, its options, middleware or a guardrail has changed, "
        "or a validator reads the clock"
    )


def decisions() -> Decisions:
    """Returns those of the running execution."""
    return local("decisions", Decisions)
