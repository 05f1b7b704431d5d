"""Runs a function of an agent as a step, above all a tool."""

import asyncio
import contextlib
import dataclasses
import functools
import json
import weakref
from collections.abc import Awaitable, Callable
from contextvars import ContextVar
from typing import Any, NoReturn, Protocol

from pydantic_core import to_json

from .. import _attempts, _error_classes, _failures
from .._encoding import warn
from .._execution import required
from .._nested_keys import NestedCall, nested_call, noting_call
from .._shield import shield
from .._steps import Retry, Step, step
from ..errors import (
    FlotillaError,
    InvalidInput,
    OutcomeUnknown,
    RunCancelled,
    StepFailed,
    StepTimedOut,
    Unencodable,
    WrongState,
)
from ._agent_runs import UNRECORDED, interrupted, noting, origin, owner, proceed, run_tool, unrepeated
from ._approvals import withdrawable
from ._captures import watching_captures
from ._context import Changes
from ._context_copies import ContextCopy, lost
from ._context_locks import (
    access,
    await_writers,
    behind_writers,
    edits_state,
    leave_places,
    lock_holders,
    lock_of,
    takes_turns,
)
from ._decisions import decisions, loss_of, lost_argument, starting_call
from ._equal_requests import check_captures
from ._errors import CallFailed, original, restore, without_inputs
from ._events import (
    Event,
    ToolCall,
    ToolResult,
    events,
    has_large_number,
    is_muted,
    muting,
    recordable,
    well_formed,
    without_iterators,
)
from ._left_threads import watching_tasks, watching_threads
from ._outlines import outline
from ._overtaken import Turn
from ._repeated_keys import Repeats, direct_call, own_part
from ._replay import digest, local, retried_failures, settled, warn_of_run
from ._retries import retry_after
from ._start_order import in_line
from ._tool_threads import thread_slot
from ._withdrawals import emit_in_step

Body = Callable[[], Awaitable[Any]]
#: Returns what readers see of a tool's result and whether it is an error, or None if the call has not ended.
Show = Callable[[Any], tuple[object, bool] | None]

_SHOWN_MAX = 2_000
#: Those of the delegates in a tool's step, which their framework may turn into text.
_refusals: ContextVar[list[FlotillaError]] = ContextVar("flotilla.refusals")
#: Whether a guardrail will check the running tool's result, which it sees only after the step.
is_guarded = ContextVar("flotilla.is_guarded", default=False)


class Usage(Protocol):
    """What the delegates of a tool have used. It counts even if the tool fails."""

    def dump(self) -> object:
        """In the step: returns the JSON of all attempts in this process, or None."""

    def add(self, recorded: Any) -> None:
        """Adds that to the run's usage."""


@dataclasses.dataclass(frozen=True)
class Options:
    """How a call runs."""

    retry: Retry | None = None
    at_most_once: bool = False
    inline: bool = False
    #: Whether the run's stream shows a tool's arguments and result.
    stream: bool = True

    def __post_init__(self) -> None:
        if self.retry is not None and not isinstance(self.retry, Retry):
            raise TypeError(f"retry must be a flotilla.Retry, not {self.retry!r}")
        if self.inline and (self.retry or self.at_most_once):
            raise InvalidInput("an inline tool is not a step; give retry and at_most_once to the steps that it calls")

    def around(self, function: object) -> "Options":
        """Adds the options of a tool's function if that is a step, which is a plain call inside another step."""
        if self.inline or not isinstance(function, Step):
            return self
        if function._is_transactional:
            raise InvalidInput(f"SQL step {function.name} cannot be a tool; call it from an inline tool")
        retry, at_most_once = self.retry or function._retry, self.at_most_once or function._at_most_once
        return dataclasses.replace(self, retry=retry, at_most_once=at_most_once)


def check_no_options(name: str, *options: object) -> None:
    """Precedes the return of a tool that is wrapped already. Another wrapper would hide its options."""
    if any(each not in (Options(), False, None) for each in options):
        raise InvalidInput(f"tool '{name}' is wrapped already; pass all options to one wrapper")


def refuse(message: str) -> NoReturn:
    """Pauses the run until its code is fixed, even if a framework catches the error."""
    execution = required("an agent")
    execution.pause_if_refused(refusal := execution.refusal(message))
    raise refusal


def refuse_in_step(what: str, remedy: str = "run its agent in the workflow, or in a tool with inline=True") -> None:
    """In a step: refuses what only a workflow can guarantee."""
    if (attempt := _attempts.current.get()) is not None and not attempt.is_answered:
        raise ending_step(WrongState(f"{what} inside a step; {remedy}"))


def ending_step(problem: FlotillaError) -> FlotillaError:
    """Returns an error that the running step raises at its end, even if a framework or a hook catches it."""
    _refusals.get([]).append(problem)
    return problem


def check_outcomes() -> None:
    """In a step: precedes an at-most-once call, which must not follow one with an unknown outcome."""
    for each in _refusals.get([]):
        if isinstance(each, OutcomeUnknown):
            raise each


def is_in_agent_step() -> bool:
    """Whether this is the step of a tool or a model."""
    return _refusals.get(None) is not None and _attempts.current.get() is not None


def check_plain_call(name: str, options: Options) -> None:
    """Precedes a tool's call outside a workflow."""
    if options.at_most_once and (attempt := _attempts.current.get()) and not attempt.invocation.at_most_once:
        refuse_in_step(f"at-most-once tool '{name}' could repeat")
    if options.at_most_once:
        check_outcomes()


def _guard_key() -> None:
    """In a step: refuses its key to a second nested call of one name with other arguments. A receiver would drop it."""
    readers: dict[str, NestedCall] = {}
    # Those of the first readers' arguments at their end. They show a change of one that the caller reuses.
    outlines: dict[str, str] = {}

    def check() -> None:
        if (call := nested_call.get()) is None:
            return
        if (first := readers.setdefault(call.name, call)) is call:
            call.on_end = lambda: outlines.update({call.name: outline(call.arguments)})
        elif first.differs_from(call) or outlines.get(call.name) not in (None, outline(first.arguments)):
            refuse_in_step(
                f"calls of '{call.name}' with different arguments would share one idempotency key",
                "give the tool around them inline=True, or read the key in that tool and derive one for each call",
            )

    if (attempt := _attempts.current.get()) is not None and attempt.check_key is None:
        attempt.check_key = check


def as_plain_call(name: str, arguments: object) -> contextlib.AbstractContextManager[None]:
    """Encloses a tool's call outside a workflow."""
    _guard_key()
    return noting_call(name, arguments)


def _refuse_nested(name: str) -> None:
    refuse_in_step(f"at-most-once step '{name}' could repeat", "give its tool at_most_once=True or inline=True")


async def _unless_refused(body: Body) -> Any:
    if (attempt := _attempts.current.get()) is not None and not attempt.invocation.at_most_once:
        attempt.check_nested = _refuse_nested
    _guard_key()
    _refusals.set(refusals := list[FlotillaError]())
    try:
        return await body()
    finally:
        if refusals:
            raise refusals[0]


@step
async def _call(body: Body, identity: object) -> Any:
    """Only `identity` enters the fingerprint. Whole requests hold times and IDs that differ in a replay."""
    return await body()


def is_own_step(step: Step[..., Any]) -> bool:
    """Whether a step is that of `record` or of a tool."""
    return step.function is _call.function


def seeing_originals(retry: Retry) -> Retry:
    """Returns a policy that judges the errors behind `CallFailed`."""
    return dataclasses.replace(
        retry,
        never=UNRECORDED,
        retry_if=lambda problem: retry._allows(original(problem)),
        retry_after=lambda problem: (retry.retry_after or retry_after)(original(problem)),
    )


async def record(
    name: str, body: Body, options: Options, identity: object = None, context: object = None, response: str = ""
) -> Any:
    """Runs a function that returns JSON as a step. It raises the function's own error, and keeps its `context`.

    `response` identifies the answer that has led to the step. A record that goes by position must have the same.
    """
    with noting():
        return await _record(name, body, options, identity, Changes(context), response)


def _check_other_arguments(tool: str, options: Options) -> None:
    """Outside strict mode, a call with other arguments takes the record at its position."""
    taken = f"a direct call of tool '{tool}' has other arguments than the recorded one whose outcome it gets"
    verdict = "that suits an edit or a random value, but repeats and skips work if a loop has another order"
    if options.at_most_once:
        required("a tool").doubt(f"{taken}; {verdict}")
    else:
        warn(f"{taken}; {verdict}; strict mode would pause the run")


async def _record(
    name: str,
    body: Body,
    options: Options,
    identity: object,
    changes: Changes,
    response: str,
    usage: Usage | None = None,
    arguments: str = "",
    may_overlap: bool = False,
) -> Any:
    """`arguments` has the digest of those of a tool that workflow code calls itself.

    `may_overlap` says that other calls with the context do not wait for this one.
    """
    latest: Callable[[], dict[str, Any]] = lost
    execution = required("an agent")

    async def large_changes() -> dict[str, Any]:
        return latest()

    async def check_origin(recorded: str | None, recorded_arguments: str | None) -> None:
        if arguments and recorded_arguments and recorded_arguments != arguments:
            _check_other_arguments(name.removeprefix("tool:"), options)
        if response and recorded and recorded != response:
            await execution.pause_and_wait(
                f"step '{name}' would get an outcome that was recorded for another response of a model, "
                "so the run can continue only in a fork from an earlier step"
            )

    async def attempt() -> dict[str, Any]:
        def warn_of_loss(event: str) -> None:
            with contextlib.suppress(Unencodable):
                # After a crash, the next owner repeats the attempt.
                if not execution.is_over and (changed := recorded()):
                    loss = f"has lost its changes to {sorted(changed)} of its context"
                    warn_of_run(execution.info.id, f"step '{name}' {event}, and {loss}")

        nonlocal latest
        latest = recorded = (own := ContextCopy(changes)).changes
        try:
            with watching_tasks(name, own.outline):
                result = well_formed(await _unless_refused(body))
        except asyncio.CancelledError:
            warn_of_loss("was interrupted")
            raise
        except Exception as problem:
            if isinstance(problem, (*UNRECORDED, RunCancelled)):
                warn_of_loss("has ended its agent")
                raise
            changed, used = recorded(), usage and usage.dump()
            if not changed and (isinstance(problem, FlotillaError) or _error_classes.is_registered(problem)):
                if used:
                    warn(f"step '{name}' has raised {type(problem).__name__}, and has lost the usage of its delegates")
                raise
            raise CallFailed(problem, changed, response, used, arguments, own_part()) from without_inputs(problem)
        # A model or a tool may return any number, and the engine refuses some.
        outcome = {"json": json.dumps(result)} if has_large_number(result) else {"result": result}
        outcome |= {key: item for key, item in {"response": response, "arguments": arguments}.items() if item}
        outcome |= {"usage": used} if (used := usage and usage.dump()) else {}
        if (changed := recorded()) and may_overlap:
            warn(
                f"step '{name}' has changed {sorted(changed)} of its context, although its source does not show that; "
                "parallel calls do not see that change, unless the context has an asyncio.Lock"
            )
        return outcome | ({"changes": changed} if changed else {})

    retry = seeing_originals(options.retry) if options.retry else None
    try:
        outcome = await _call.options(name=name, retry=retry, at_most_once=options.at_most_once)(attempt, identity)
    except (StepFailed, CallFailed) as failure:
        cause = failure.cause if isinstance(failure, StepFailed) else failure
        if isinstance(cause, CallFailed) and cause.raised is not None:
            await check_origin(cause.response, cause.arguments)
            if (changed := cause.changes) is None:
                changed = await _call.options(name=f"context:{name}")(large_changes, identity)
            changes.apply(changed)
            if usage and cause.usage:
                usage.add(cause.usage)
            cause = restore(cause.raised)
            # A step's `TypeError` is no bug of workflow code.
            _failures.mark_reported(cause)
        elif options.at_most_once and isinstance(cause, StepTimedOut):
            cause = interrupted(name.removeprefix("tool:"))
        elif cause is None or (isinstance(cause, FlotillaError | CallFailed) and not isinstance(cause, UNRECORDED)):
            raise
        raise cause from failure
    await check_origin(outcome.get("response"), outcome.get("arguments"))
    changes.apply(outcome.get("changes", {}))
    if usage and "usage" in outcome:
        usage.add(outcome["usage"])
    return json.loads(outcome["json"]) if "json" in outcome else outcome["result"]


def _text(value: object) -> str:
    if isinstance(value := well_formed(without_iterators(value)), str):
        return value
    return to_json(value, bytes_mode="base64", fallback=lambda each: type(each).__name__).decode()


def _check_arguments(tool: str) -> None:
    """In a step that began before a deploy, and runs again."""
    if (argument := lost_argument.get()) is not None:
        if argument.is_replaced:
            raise WrongState(f"{loss_of(argument, tool)}; roll back and retry the run, or fork it from that request")
        warn(f"{loss_of(argument, tool)}, and the call runs without it")


async def call_tool(
    call: ToolCall,
    body: Body,
    options: Options,
    show: Show | None,
    context: object = None,
    waits: tuple[type[Exception], ...] = (),
    has_stable_id: bool = True,
    closure: object = None,
    hidden: object = None,
    direct: str = "",
    is_blocking: bool = False,
    usage: Usage | None = None,
    on_turn: Callable[[], object] = lambda: None,
) -> Any:
    """Runs a tool between its two events, unless `show` is None. The exceptions in `waits` suspend it.

    `closure` is the function of a tool that workflow code has declared.
    `hidden` has the arguments that readers do not see. `is_blocking` stands for a plain `def`.
    `direct` has the digest of the arguments if no model has made the call.
    `on_turn` precedes its step, once the earlier calls have made their changes.
    """
    identity = (
        (origin.get(), has_stable_id and call.call_id),
        digest([call.arguments, hidden] if hidden else call.arguments),
    )
    if not (shows_data := options.stream and not is_guarded.get() and not is_muted.get()):
        call = dataclasses.replace(call, arguments=None)
    elif len(arguments := _text(call.arguments)) > _SHOWN_MAX:
        call = dataclasses.replace(call, arguments=arguments[:_SHOWN_MAX])
    else:
        call = dataclasses.replace(call, arguments=recordable(call.arguments))

    hides_delegates = options.inline and not shows_data
    # The tool's own task has no owner.
    agent, execution = owner(), required("a tool")

    async def announced(await_earlier: Body | None = None) -> Any:
        if show:
            await events.emit(call)
        if await_earlier is not None:
            await await_earlier()
        if is_blocking and not options.inline and (attempt := _attempts.current.get()) is not None:
            # A cancellation then waits for the result, although a framework runs the thread.
            attempt.is_blocking = True
        with watching_captures(call.name, closure, None if options.inline else context), muting(hides_delegates):
            if options.inline:
                leave_places()
            result = await body()
        if show and (shown := show(result)):
            text = _text(shown[0])[:_SHOWN_MAX] if shows_data else ""
            # The tool has had its effect, so an interruption of its step must not drop the result.
            with contextlib.nullcontext() if options.inline else contextlib.suppress(asyncio.CancelledError):
                await events.emit(ToolResult(call.call_id, call.name, text, shown[1]))
        return result

    async def attempt(repeats: Repeats, await_earlier: Body) -> Any:
        _check_arguments(call.name)
        repeats.inherit_key()
        may_write = context is not None and access.get() not in (None, "reads")
        if is_blocking:
            # Later tools must not wait for a free thread.
            await await_earlier()
        async with thread_slot() if is_blocking else contextlib.nullcontext():
            with watching_threads(call.name) if may_write else contextlib.nullcontext():
                try:
                    return await announced(await_earlier)
                except asyncio.CancelledError:
                    if options.at_most_once and not execution.is_over:
                        doubt = "was interrupted, and may have done a part of its work"
                        warn_of_run(execution.info.id, f"at-most-once tool '{call.name}' {doubt}")
                    raise

    async def as_step(turn: Turn | None) -> Any:
        changes, repeats = Changes(context), Repeats("tool", call.name, identity[1], agent, direct_call.get())
        try:
            with noting(), repeats.noting_failure():
                await repeats.find_key()
                name, overlaps = f"tool:{call.name}", not takes_turns(context)
                with in_line(agent) as await_earlier:
                    tool = functools.partial(attempt, repeats, await_earlier)
                    return await _record(name, tool, options, identity, changes, origin.get(), usage, direct, overlaps)
        except Exception:
            if turn is not None and not required("a tool").is_over:
                await turn.note_failure(changes)
            raise

    async def at_most_once(turn: Turn | None) -> Any:
        by_call, made = local("succeeded calls", weakref.WeakKeyDictionary[Any, set[object]]), starting_call.get()
        succeeded = set[object]() if made is None else by_call.setdefault(made, set())
        if (own := (call.name, identity[1], agent)) in succeeded:
            raise WrongState(
                f"at-most-once tool '{call.name}' has succeeded, and its agent starts the same call again; "
                "give the code that fails after the call a retry of its own"
            )
        with unrepeated(call.name, identity[1]):
            result = await as_step(turn)
        if show and (shown := show(result)) and not shown[1]:
            succeeded.add(own)
        return result

    async def run() -> Any:
        start = required("a tool").time()
        try:
            lock = lock_of(context, None if options.inline else (call.name, identity[1]))
            has_to_wait = await await_writers(context) or (lock is not None and lock.locked())
            turn = Turn(lock, call.name, digest(identity), context) if lock and not options.inline else None
            async with lock or contextlib.nullcontext():
                if (turn and await turn.give_way()) or has_to_wait or edits_state.get():
                    # After its turn, the previous call merges its edits, and its hooks may change the context.
                    await settled()
                    proceed()
                if options.inline and lock is not None:
                    lock_holders.set((*lock_holders.get(), lock))
                    with withdrawable():
                        return await announced()
                if options.inline:
                    async with behind_writers(context):
                        proceed()
                        return await announced()
                on_turn()
                await check_captures(call.name, digest(identity), closure)
                return await (at_most_once if options.at_most_once else as_step)(turn)
        except Exception as problem:
            decisions().note_failure()
            if show and not any(isinstance(link, (RunCancelled, *waits)) for link in _error_classes.causes(problem)):
                failure = ToolResult(call.call_id, call.name, type(problem).__name__, True)
                # The engine has retracted the events of a step's failed attempts.
                shown: list[Event] = [failure] if options.inline else [call, failure]
                # A call that an operator's retry redoes may fail again.
                id = digest([identity, sum(start <= each < required("a tool").time() for each in retried_failures())])
                await shield(emit_in_step(f"tool_error:{id}", *shown))
            raise

    return await run_tool(call.name, identity[1], run, options.inline)
