"""Approvals of tool calls. Each is an awakeable, whose token a checkpoint keeps under a plain ID."""

import asyncio
import contextlib
from collections.abc import Coroutine, Iterator
from contextvars import ContextVar
from typing import Any, overload

from .._blocking import BlockingRun
from .._decoding import parse
from .._encoding import Duration, encode, seconds
from .._execution import required, running
from .._messages import Awakeable, awakeable
from .._records import checkpoint, now, uuid
from .._runs import Run
from .._session import path
from .._shield import shield
from ..errors import AlreadyCompleted, NotFound, Rejected, RunCancelled, TimedOut, UndecodableResult
from ._agent_runs import enclosing_origin, noting, origin, proceed
from ._context_locks import Access, access, edits_state, state_objects
from ._decisions import decisions
from ._events import ApprovalAnswer, ApprovalRequest, Event, ToolCall, events, recordable
from ._replay import count, digest
from ._withdrawals import announcing_withdrawal, emit_in_step, run_in_step

DENIED = "The tool call was denied."
_LATE = "The tool call was not approved in time."


class Requests:
    """The open approvals and held locks of code that a framework may drop and leave running."""

    def __init__(self) -> None:
        self.tasks: list[asyncio.Task[Any]] = []
        self.is_withdrawn = False

    def withdraw(self) -> None:
        """Cancels the tasks that have one, and those that will."""
        self.is_withdrawn = True
        for task in dict.fromkeys(self.tasks):
            task.cancel()


#: Those of the enclosing nodes.
enclosing_requests: ContextVar[tuple[Requests, ...]] = ContextVar("flotilla.requests", default=())


async def approval(
    name: str, arguments: object = None, *, call_id: str = "", timeout: Duration | None = None
) -> ApprovalAnswer:
    """In a workflow: emits an `ApprovalRequest`, and waits for its answer. A timeout denies it."""
    required(f"the approval of '{name}'")
    proceed()
    with noting():
        await decisions().move_on()
        origin.set(enclosing_origin() + (call_id := str(call_id or "")))
        if not (outcome := await _ask(name, arguments, call_id, timeout)):
            await record_answer(outcome.id)
        return outcome


async def record_answer(question: str) -> None:
    """Follows an answer that may be a refusal. The engine starts no new step while a replay lacks this record."""
    await now(f"flotilla.answer:{question}")


async def approve(call: ToolCall, timeout: Duration | None, context: object = None) -> ApprovalAnswer:
    """Asks about a tool call, unless an earlier execution has started it without asking."""
    answer = await _decided(call, "ask", None if timeout is None else seconds(timeout), context)
    return ApprovalAnswer("", True, "") if answer is None else answer


async def denial(
    call: ToolCall, start: str, context: object = None, use: Access = None, edits: bool = False
) -> ApprovalAnswer | None:
    """Precedes each start of a tool. If an earlier execution has asked instead, that answer holds."""
    while answer := await _decided(call, start, {"access": use} if edits else use, context):
        pass
    return answer


async def _decided(call: ToolCall, wanted: str, detail: Any, context: object) -> ApprovalAnswer | None:
    proceed()
    with noting():
        decision, detail = await decisions().decide(call, wanted, detail, context)
        if decision == "ask":
            return await _ask(call.name, call.arguments, call.call_id, detail)
        # A deploy may edit a tool's body, and past calls must keep their order.
        state_objects.set(())
        edits_state.set(edits := decision == "step" and isinstance(detail, dict))
        access.set(detail["access"] if edits else detail if decision == "step" else None)
        return None


@contextlib.contextmanager
def withdrawable() -> Iterator[None]:
    """Cancels the block if an enclosing node ends without it."""
    holders, task = enclosing_requests.get(), required("an approval").branch()
    if any(each.is_withdrawn for each in holders):
        raise asyncio.CancelledError
    for each in holders:
        each.tasks.append(task)
    try:
        yield
    finally:
        for each in holders:
            each.tasks.remove(task)


async def _ask(name: str, arguments: object, call_id: str, timeout: Duration | None) -> ApprovalAnswer:
    with withdrawable():
        return await _request(name, arguments, call_id, timeout)


async def _check_place(name: str, arguments: str) -> None:
    """Pauses the run if a new request takes the place of a recorded one. The recorded ones may change their order."""
    execution, own_place = required("an approval"), count(f"approval:{name}")
    moment = execution.time()
    recorded, time = await decisions().fixed(f"approval:{name}", [arguments, moment])
    if await decisions().fixed(f"approval:{name}:{arguments}", own_place) != own_place or recorded == arguments:
        return
    # A call that an operator's retry has redone may lead to a new request, which comes later.
    if moment <= time:
        execution.doubt(
            f"approval '{name}' has other arguments than its recorded request, so the answer to that one would not "
            "count; look for a deploy, a clock, a random value or a loop over a set"
        )


async def _outcome(id: str, decision: Awakeable[bool]) -> ApprovalAnswer:
    try:
        approved = await decision.result()
    except Rejected as error:
        return ApprovalAnswer(id, False, error.failure.message if error.failure else DENIED)
    except UndecodableResult:
        return ApprovalAnswer(id, False, "The tool call was not approved, because the answer was not a boolean.")
    except TimedOut:
        return ApprovalAnswer(id, False, _LATE)
    return ApprovalAnswer(id, approved, "" if approved else DENIED)


async def _request(name: str, arguments: object, call_id: str, timeout: Duration | None) -> ApprovalAnswer:
    shown = recordable(arguments)
    # The encoding sorts sets.
    own = digest([origin.get(), parse(encode(shown))])
    await _check_place(name, own)
    run_id = required("an approval").info.run_id
    while True:
        # Some providers reuse the IDs of calls, and a late answer must not approve another call.
        id = (await uuid(f"approval:{name}:{own}")).hex
        asker = run_id if timeout is None else await decisions().fixed(f"asker:{id}", run_id, 0)
        decision = await awakeable(f"approval:{name}:{id}", bool, timeout=timeout)
        request = ApprovalRequest(id, call_id, name, shown, decision.token)
        if (outcome := await _answer_to(request, decision, is_inherited=asker != run_id)) is not None:
            return outcome
        own = id


async def _answer_to(
    request: ApprovalRequest, decision: Awakeable[bool], *, is_inherited: bool
) -> ApprovalAnswer | None:
    """Returns None if the request must be made again.

    It may have been approved between its withdrawal and an operator's retry. A fork may have inherited its deadline.
    """

    async def emit(event: Event) -> None:
        await shield(emit_in_step(f"{event.type}:{id}", event))

    async def announce() -> None:
        # A fork starts with what steps have written, so it can be answered before its replay.
        await checkpoint(f"approval:{id}", request.token)
        await events.emit(request)

    id, outcome, is_renewed = request.id, None, False
    await shield(run_in_step(f"{request.type}:{id}", announce))
    try:
        async with announcing_withdrawal(request) as wait:
            given = await _outcome(id, decision)
            outcome = None if given.approved and wait.is_lapsed else given
        # A timeout before the fork's step has its record.
        if given == ApprovalAnswer(id, False, _LATE) and await decisions().fixed(f"inherited:{id}", is_inherited, 0):
            outcome = ApprovalAnswer(id, False, "The request has expired in a fork, and is made again.")
            is_renewed = True
    except asyncio.CancelledError:
        if outcome is not None and (execution := running()) and not execution.is_over:
            await emit(outcome)
        raise
    except RunCancelled:
        if (execution := running()) and not execution.is_over:
            # An operator's retry can undo the cancellation of a task, but not that of the run.
            await checkpoint(f"approval:{id}", "")
        raise
    if outcome is not None:
        await emit(outcome)
    return None if is_renewed else outcome


@overload
def answer(run: Run[Any], id: str, approved: bool, reason: str = "") -> Coroutine[Any, Any, None]: ...
@overload
def answer(run: BlockingRun[Any], id: str, approved: bool, reason: str = "") -> None: ...
def answer(run: Run[Any] | BlockingRun[Any], id: str, approved: bool, reason: str = "") -> object:
    """Answers an `ApprovalRequest`. The model gets the `reason` of a denial. Await it unless the run is blocking.

    Raises `NotFound` for an unknown ID, and `AlreadyCompleted` after another answer, the timeout or the run's
    cancellation. An approval of a request that the agent has withdrawn has no effect.
    """
    if not isinstance(approved, bool):
        raise TypeError(f"approved must be True or False, not {approved!r}")
    body = {"reject": reason} if reason and not approved else {"value": approved}
    if isinstance(run, BlockingRun):
        return run._thread.run(_complete, run.aio, id, body)
    return _complete(run, id, body)


async def _complete(run: Run[Any], id: str, body: object) -> None:
    if not (tokens := await run.checkpoints(f"approval:{id}", str)):
        raise NotFound(f"the current execution of workflow '{run.id}' has not asked for approval '{id}'")
    if not tokens[-1]:
        raise AlreadyCompleted(f"the request for approval '{id}' was withdrawn")
    await run._session.request("POST", path("awakeables", tokens[-1]), body)
