"""Records what an agent does with each response and tool call, because a deploy may treat those in another way.

Each call has a sequence of decisions. The first execution fixes each before it takes effect.
"""

import asyncio
import collections
import dataclasses
import functools
import math
from collections.abc import Collection
from contextvars import ContextVar
from typing import Any

from .. import _failures
from .._decoding import parse
from .._encoding import encode
from .._execution import required
from ._agent_runs import STARTED_AT, AgentRun, current_agent, enclosing_origin, origin, own_place, owner
from ._events import ToolCall
from ._lost_members import Unknown
from ._replay import count, digest, is_undone, local, retried_failures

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
_FAILED_AT = "_flotilla_failed_at"

#: Set for an agent that makes other steps if it asks, so that a replay cannot ask in its place.
needs_same_approvals = ContextVar("flotilla.needs_same_approvals", default=False)
#: Stands for the call of a model that this task starts, also if middleware starts it again.
starting_call: ContextVar[object] = ContextVar("flotilla.starting_call", default=None)
#: That of the starting call, unless an operator has had to accept it.
lost_argument: ContextVar[Unknown | None] = ContextVar("flotilla.lost_argument", default=None)


@dataclasses.dataclass(eq=False)
class OpenCall:
    """A call of the model whose result no request has held yet."""

    call: ToolCall
    key: str
    owner: AgentRun | None
    decisions: list[str] = dataclasses.field(default_factory=list)
    is_orphan: bool = False
    has_siblings: bool = False
    response_id: str = ""
    has_failed: bool = False
    is_answered: bool = False
    #: An argument that its tool had when the model made the call, and has lost since.
    lost: Unknown | None = None

    @property
    def is_started(self) -> bool:
        return bool(self.decisions) and self.decisions[-1] in _STARTS

    def join(self, run: AgentRun | None) -> None:
        """Notes that a run means this call by its ID."""
        if run is not None:
            run.calls.setdefault(self.call.call_id, set()).add(self)

    def belongs_to(self, run: AgentRun | None) -> bool:
        """Whether a run's result with this ID answers this call. A run may continue the conversation of another."""
        is_meant = run is None or self in run.calls.get(self.call.call_id, (self,))
        return self.owner is run or (self.is_orphan and is_meant)


@dataclasses.dataclass
class Outcome:
    """The circumstances in which an agent has ended or continued."""

    time: float
    #: How many retries the run had had.
    retries: int
    #: Whether a failed call has caused it. An operator's retry may redo that, and the agent then continues later.
    is_of_call: bool
    #: Whether a replay has first had it, as that of a faulty deploy does.
    is_of_replay: bool


class Decisions:
    """The decisions of one execution."""

    def __init__(self) -> None:
        self._open: list[OpenCall] = []
        #: The recorded starts that have answered an approval which a deploy has added.
        self._granted = collections.defaultdict[str, list[Any]](list)
        # A replay would get parallel replies in one turn, and the first execution in several.
        self._lock = asyncio.Lock()
        self.latest_response = ""
        self._latest_time, self._unhandled = -math.inf, set[float]()
        required("an agent").before_failure = self._before_failure

    def expect(self, calls: Collection[ToolCall], response_id: str) -> list[OpenCall]:
        """Takes the calls of a response."""
        run, self.latest_response = owner(), response_id
        entries = [OpenCall(call, digest([response_id, call]), run, has_siblings=len(calls) > 1) for call in calls]
        self._open += entries
        for each in entries:
            each.response_id = response_id
            each.join(run)
        if (innermost := current_agent()) is not None:
            innermost.response_id = response_id
        if run is not None:
            run.check_calls = functools.partial(self._end, run)
        return entries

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
            default=OpenCall(call, key, run),
        )
        if entry.is_orphan:
            entry.join(run)
        starting_call.set(entry)
        origin.set(enclosing_origin() + own_place.get() if entry.key == key else entry.key)
        recorded = await self._fix(entry, wanted, detail)
        may_differ = not needs_same_approvals.get() and (context is None or not entry.has_siblings)
        if may_differ and wanted == "ask" and recorded[0] in _STARTS:
            self._granted[entry.key].append(recorded)
        elif recorded[0] != wanted and not (may_differ and recorded[0] == "ask"):
            remedy = "roll back and resume the run, or fork it from the model request that made the call"
            rule = "; an approval cannot change for parallel calls with a context, or with a session"
            reason = _difference(call, recorded[0], wanted) + (rule if "ask" in (recorded[0], wanted) else "")
            await required("a tool").pause_and_wait(f"{reason}; {remedy}")
        # A step that had started before the loss has its result, unless it was interrupted or is redone.
        lost_argument.set(None if recorded[2] else entry.lost)
        if entry.lost and (recorded[0] == "inline" or (recorded[0] == "step" and recorded[2])):
            required("a tool").doubt(f"{loss_of(entry.lost, call.name)}, so the call may fail or run without it")
        return recorded[:2]

    def expects(self, call: ToolCall) -> bool:
        """Whether a model has made a call."""
        return any(each.call.call_id == call.call_id for each in self._open)

    def key_of(self, call_id: str) -> str | None:
        """Returns that of the running agent's latest open call with an ID."""
        run = owner()
        own = (each for each in reversed(self._open) if each.call.call_id == call_id and each.belongs_to(run))
        return next((each.key for each in own), None)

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
            if each.call.call_id in answered and each.belongs_to(run):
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

    async def settle_siblings(self, waiting: Collection[object]) -> None:
        """Precedes approvals. A guardrail has answered each sibling of the `waiting` IDs that has not begun."""
        own = [each for each in self._open if each.owner is owner()]
        responses = {each.response_id for each in own if each.call.call_id in waiting}
        for each in (each for each in own if each.response_id in responses and each.call.call_id not in waiting):
            if not each.decisions:
                await self._leave(each, "answered")

    async def _end(self, run: AgentRun, problem: BaseException | None) -> None:
        # A strict run pauses for a bug, and its fix must be free to start the calls.
        if _failures.bug(problem) is not None:
            return
        for each in [each for each in self._open if each.owner is run]:
            each.is_orphan = True
            if not each.is_started:
                outcome = dataclasses.astuple(self.outcome(problem))
                await self._leave(each, "ended" if problem is None else "failed", outcome)

    def outcome(self, problem: BaseException | None) -> Outcome:
        """Precedes a record of how an agent ends or continues."""
        execution = required("an agent")
        self._latest_time = time = execution.time()
        if problem is not None:
            # The task of an outer run decides whether the workflow handles the error.
            self._unhandled -= (times := vars(problem).setdefault(_FAILED_AT, set()))
            times.add(time)
            execution.branch().add_done_callback(self._note_end)
        is_of_call = problem is not None and bool(_failures.origins(problem))
        return Outcome(time, len(retried_failures()), is_of_call, execution.is_replaying)

    def _note_end(self, task: Any) -> None:
        if not task.cancelled() and task._exception is not None:
            self._unhandled |= _failure_times(task._exception)

    async def is_binding(self, recorded: Outcome) -> bool:
        """Whether the workflow may have used an outcome that this execution does not have."""
        undone, is_later = is_undone(recorded.time, recorded.retries), required("an agent").time() > recorded.time
        is_redone = (undone or is_later) if recorded.is_of_call else (undone and is_later)
        return not (recorded.is_of_replay or is_redone or await self._next(f"failed:{recorded.time}", False, 0))

    async def _before_failure(self, problem: Exception) -> None:
        """Marks the outcomes that have led to the run's failure, because a fix and a retry may change them."""
        execution = required("an agent")
        # Parallel agents may have failed for the same reason.
        first = min(vars(link).get(STARTED_AT, math.inf) for link in _failures.chain(problem))
        times = _failure_times(problem) | {each for each in self._unhandled if each >= first}
        times |= {self._latest_time} & {execution.time()}
        # A failure in the middle of a history is a deploy's.
        for each in () if execution.is_replaying else sorted(times):
            await self._next(f"failed:{each}", True, 0)

    async def _leave(self, entry: OpenCall, wanted: str, detail: object = None) -> None:
        if (recorded := (await self._fix(entry, wanted, detail))[0]) != wanted:
            required("an agent").doubt(_difference(entry.call, recorded, wanted))

    async def _fix(self, entry: OpenCall, wanted: str, detail: object = None) -> list[Any]:
        execution, key, place = required("an agent"), entry.key, len(entry.decisions)
        entry.decisions.append(wanted)
        entry.has_failed = False
        async with self._lock:
            recorded: list[Any] = self._granted[key].pop(0) if wanted != "ask" and self._granted.get(key) else []
            while not recorded:
                recorded = await self._next(key, [wanted, detail, entry.lost is not None, execution.is_replaying])
                if recorded[3] and recorded[0] not in (wanted, "ask", "step", "inline"):
                    # A faulty deploy has left the call in the middle of its history, and is rolled back.
                    recorded = []
                elif recorded[0] == "failed" != wanted:
                    if await self.is_binding(Outcome(*recorded[1])):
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

    async def await_records(self) -> bool:
        """Waits for those that other tasks are writing. Returns whether there were any."""
        if not self._lock.locked():
            return False
        async with self._lock:
            return True

    async def _next(self, key: str, own: object, use: int | None = None) -> Any:
        use = count(f"call:{key}") if use is None else use
        # A fork drops the records with this prefix that follow its step.
        return parse(await required("an agent")._fix_defaults(f"call:{key}", use, encode(own)))


def _failure_times(problem: BaseException) -> set[float]:
    """Returns when an error and those behind it have ended agents."""
    return {time for link in _failures.chain(problem) for time in vars(link).get(_FAILED_AT, ())}


def loss_of(argument: Unknown, tool: str) -> str:
    """Describes an argument that a deploy has added, renamed or removed."""
    if argument.is_missing:
        return f"tool '{tool}' now requires the argument {argument.path!r}, which a call that a model has made lacks"
    return f"tool '{tool}' no longer names the argument {argument.path!r} of a call that a model has made"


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
