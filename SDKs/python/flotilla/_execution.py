"""One execution of a workflow function: its turns, calls and scopes."""

import asyncio
import functools
import sys
import weakref
from collections.abc import Awaitable, Callable, Coroutine
from contextvars import Context
from typing import TYPE_CHECKING, Any, NoReturn

from . import (
    _agent_frameworks,
    _cleanup,
    _defaults,
    _error_classes,
    _failures,
    _field_sets,
    _passed_cancellations,
    _refusals,
    _renames,
    _tracebacks,
    _unadapted_graphs,
)
from . import _frames as frames
from ._calls import Call, Timer
from ._cleanup_grace import Grace, can_wait
from ._continuation import Continuation
from ._decoding import Decoder, convert, parse
from ._differences import warn_if_unstable
from ._encoding import duration, encode, options, warn
from ._loop import Branch, Scope, WorkflowLoop, log
from .errors import FlotillaError, RunCancelled, TimedOut, WorkflowCodeError, WrongState

if TYPE_CHECKING:
    from ._attempts import Invocation
    from ._handlers import Handlers
    from ._host import Host
    from ._outlasting_steps import OutlastingSteps
    from ._workflows import RunInfo, Workflow

# `asyncio.sleep` is recognized by the callback that it passes to `call_later`.
_WAKE_SLEEPER = vars(asyncio.futures)["_set_result_unless_cancelled"]
_IF_STRICT = options(ifStrict=True)
_IN_BRANCH = options(inBranch=True)
_EFFECTS = frozenset(
    {frames.STEP, frames.CHILD, frames.CALL_OBJECT, frames.TASK, frames.GRAPH, frames.SIGNAL, frames.SLEEP}
)
_REPEATABLE = frozenset({frames.SLEEP, frames.RECEIVE, frames.RECEIVE_UPDATE, frames.CONDITION, frames.CANCEL_CHILD})
_BLOCKED_WAITS_MAX = 100
_HELD = options(held=True)
_HANDLING = options(handling=True)
# Histories from before this patch left a blocked task of a cancelled run to its timeout.
_INTERRUPTION_PATCH = "flotilla.cancel-before-timeout"
# The test kit does not compare these payloads. It shows the arguments of steps itself, and drawn defaults differ.
_UNCOMPARED = (frames.STEP, frames.UNDO, frames.FIX_INPUT)


class Execution(WorkflowLoop):
    """One pass of a workflow function from its start."""

    info: "RunInfo"
    workflow: "Workflow[Any, Any]"
    #: The options of `BEGIN`.
    facts: dict[str, Any]
    handlers: "Handlers | None" = None
    #: A handler's failure has cancelled the function's scope, in which only shielded calls still run.
    is_abandoned = False
    turn_flags = 0
    #: What the adapters of agent frameworks keep for this execution.
    agent_state: dict[object, Any] | None = None
    #: Lets those adapters record that the run fails.
    before_failure: Callable[[Exception], Awaitable[None]] | None = None
    #: Tells the tasks of their tools, which the function's end does not interrupt.
    outlasts_function: Callable[[object], bool] | None = None
    #: The steps of those tools.
    outlasting_steps: "OutlastingSteps | None" = None
    #: Whether one retry by an operator may redo several failures.
    redoes_siblings = True
    #: Takes the place of `Step._record`, because a graph may run its node again.
    guard_step: Callable[[Any, "Execution", Any, Any], Coroutine[Any, Any, Any]] | None = None
    #: Gets each step with its arguments and its recorded result, which may have IDs that differ in a replay.
    revise_result: Callable[[Any, tuple[Any, ...], dict[str, Any], bytes], Awaitable[bytes]] | None = None
    #: Gets the error of the function, or None, when its outcome goes to the engine.
    observe_end: Callable[[BaseException | None], None] | None = None
    _grace: Grace | None = None

    def __init__(self, host: "Host", number: int) -> None:
        super().__init__()
        self.host = host
        self.number = number
        #: The events of the next turn: kind, flags, call, scope, name, options and payload.
        self.events: list[tuple[int, int, int, int, bytes, bytes, bytes]] = []
        self.calls: dict[int, Call | Timer] = {}
        #: What the open steps and the registered undo steps run.
        self.invocations: dict[int, Invocation] = {}
        self.queries: dict[str, Callable[[bytes], bytes]] = {}
        #: The predicates of open conditions. Each returns the value to record, or None.
        self.conditions: dict[int, Callable[[], bytes | None]] = {}
        #: The test kit's list of calls and their arguments.
        self.trace: list[str] | None = None
        #: Shows the test kit the name of each step that is called, and the objects that it gets.
        self.observe_arguments: Callable[[str, list[object]], None] | None = None
        #: Watches the coroutine of this turn's latest call of a step, until a step starts.
        self.newest_step: object = None
        self.last_number = 0
        self.last_expired = 0
        #: How many values of each kind were decoded, less one.
        self._decoded: dict[str, int] = {}
        self.timer_name = "timeout"
        self.is_cancelled = False
        #: The test kit replays a failed run. Version 0.2.0 failed runs for a refusal or a wrapped cancellation.
        self.has_failed = False
        #: The failure of that run.
        self.recorded_failure: dict[str, Any] | None = None
        #: No node of version 0.2.0 can continue the run, and the engine answers a new patch at once.
        self.is_upgraded = True
        #: Whether it answers each recorded patch at once. The callers of the others let their siblings run.
        self.patches: dict[str, bool] | None = None
        #: Set once the engine has accepted `continue_as_new`.
        self.continuation: Continuation | None = None
        #: In a replay, the latest error of the function's own that has ended a task or a block.
        self._own_error: Exception | None = None
        self._scopes: dict[int, Branch] = {}
        self._start: Callable[[], Coroutine[Any, Any, Any]] | None = None
        self._main: Branch | None = None
        self._leftovers: set[Branch] | None = None
        #: The tasks that have failed or were cancelled before `end`, and the exceptions of those that it unwinds.
        self._raisers: list[weakref.ref[Branch]] = []
        #: By failed call, `Branch.unseen` of the tasks whose outcomes its exception has hidden.
        self._siblings: dict[int, list[list[int]]] = {}
        self._last_errors: list[BaseException] = []
        self._interruption: Call | None = None
        #: By the number of a task, the latest exception that has told it of the run's cancellation.
        self._cancellations: dict[int, BaseException] = {}
        self._is_silent = False
        #: The tasks that delay a cancellation which is passed back to them, and those that have got one.
        self.delays: dict[Branch, _passed_cancellations.Delay] = {}
        self.delayed_tasks: list[Branch] = []
        #: What the application was handling when this turn began, and what a signal has raised since.
        self._outer_error: BaseException | None = None
        self._interrupt: BaseException | None = None
        #: The index of this turn's first `CANCEL` frame in the host's output.
        self._first_cancel: int | None = None
        #: The message of the first refusal at each place, or None once that is reported.
        self._refused: dict[str, str | None] = {}
        self._idle = frames.pack(frames.IDLE, execution=number)

    # Turns

    def begin(self, info: "RunInfo", start: Callable[[], Coroutine[Any, Any, Any]]) -> None:
        """Prepares the first turn."""
        self.info, self._start = info, start

    def turn(self, flags: int, payload: bytes) -> None:
        """Handles the events, and runs the function until all its tasks wait."""
        self.nanoseconds = int.from_bytes(payload, "little", signed=True)
        self.is_replaying, self.turn_flags = bool(flags & frames.REPLAYING), flags
        self.is_in_turn, self._first_cancel = True, None
        self._outer_error = sys.exception()
        self.run(self._turn)
        self.is_in_turn, self._outer_error, self.newest_step = False, None, None
        if self._interrupt is not None:
            # This drops the turn's frames, so the run continues as after a crash.
            raise self._interrupt
        if self._refused:
            self._log_refusals()
        if self.is_held and (
            self._ready or self.conditions or self.cleaning or self.delayed_tasks or (self._grace and self._grace.held)
        ):
            self.host.output.append(frames.pack(frames.IDLE, execution=self.number, options=_HELD))
        else:
            self.host.output.append(self._idle)

    def _turn(self) -> None:
        if self._start is not None:
            self._main = self.create_task(self._start(), context=self.host.context.copy())
            self._start = None
        events, self.events = self.events, []
        held, self.is_held = len(self._ready) if self.is_held else 0, False
        for kind, flags, number, owner, name, facts, payload in events:
            if kind <= frames.RETHROW:
                if flags & frames.HEARD:
                    self.has_heard = True
                if (call := self.calls.pop(number, None)) is not None:
                    if not (kind == frames.FAILURE and self._grace and self._grace.repeat_wait(call, payload)):
                        call.resolve(kind, flags, name, payload)
                elif self.handlers is not None:
                    self.handlers.resolve(number, kind, payload)
            elif kind == frames.ENTER:
                if isinstance(call := self.calls.get(owner), Call) and call.enter is not None:
                    call.enter_flags = flags
                    call.enter(number)
                elif self.handlers is not None and number in self.handlers.waits:
                    self._scopes[number] = self.handlers.enter(number, facts, payload)
            elif kind == frames.ABANDON:
                if (branch := self._scopes.get(number)) and (item := branch.item) and (caller := branch.caller):
                    self._abandon(branch, item, caller.is_aborted if caller.owed else item.has_failed_sibling)
                elif branch:
                    branch.cancel()
                elif number == 0 and self.handlers is not None and self._main is not None:
                    self.is_abandoned = True
                    self._abandon(self._main, self.root, True)
            elif kind == frames.CHECK and flags & frames.VALIDATE:
                self.post(frames.CHECKED, number, payload=self.answer(flags, name.decode(), facts, payload))
            elif kind == frames.CHECK:
                self._check(number, payload)
        # The task that has held the loop continues first.
        self._ready.rotate(-held)
        is_idle = self.drain()
        while is_idle and self.has_heard and not self.is_held and self._cancel_blocked_task():
            is_idle = self.drain()
        if is_idle and self.is_abandoned:
            is_idle = self._cancel_blocked_cleanup()
        if not is_idle:
            self.pause("the workflow function is in a busy loop; wait with flotilla.condition or a sleep instead")
        if self.conditions and not self.is_held:
            for number, look in list(self.conditions.items()):
                if (value := look()) is not None:
                    self.post(frames.FOUND, number, payload=value)
                    del self.conditions[number]

    def note_generator(self, generator: Any) -> None:
        if generator.ag_code.co_qualname == "Pregel.astream":
            _unadapted_graphs.check(self, generator.ag_frame)

    def _abandon(self, branch: Branch, scope: Scope, is_aborted: bool) -> None:
        """Cancels the task of a scope. `is_aborted` says that the reason is an error elsewhere."""
        scope.is_abandoned, branch.is_aborted = True, is_aborted
        if self.outlasting_steps is not None:
            self.outlasting_steps.abandon(scope, is_aborted)
        branch.cancel()

    def _cancel_blocked_task(self) -> bool:
        """Gives the run's cancellation to a task that waits for a queue, a lock or an event, if nothing can wake it."""
        stuck = self._waits_for_handlers()
        if self._is_silent or any(call.may_wake_task and call.number not in stuck for call in self.calls.values()):
            return False
        # Youngest first, because older tasks usually wait for younger ones.
        for branch in reversed(self.branches.values()):
            if (future := branch.plain_wait) is not None and not self.grace().needs_timeout_of(branch):
                if not self._may_interrupt(branch):
                    break
                branch.has_heard = True
                error = RunCancelled("the workflow was cancelled; clean up and rethrow this error")
                future.set_exception(error)
                self.note_cancellation(branch, error)
                return True
        return False

    def _waits_for_handlers(self) -> set[int]:
        """Returns the calls of cleanup that waits for a running handler, and those of the shields around it."""
        numbers: set[int] = set()
        if self.handlers is not None and self.handlers.is_busy:
            for call in self.calls.values():
                if isinstance(call, Call) and call.awaits_handlers and (call.branch.has_heard or call.branch.caller):
                    scope = call.branch.scope
                    numbers |= {call.number, scope.number}
                    while scope.outer is not None:
                        if (scope := scope.outer).kind == "shield":
                            numbers.add(scope.number)
        return numbers

    def _cancel_blocked_cleanup(self) -> bool:
        """Cancels the tasks that nothing can wake after a handler's failure. Returns false for a busy loop."""
        for _ in range(_BLOCKED_WAITS_MAX * len(self.branches) + 1):
            if self._is_silent or self.is_held or (self.handlers is not None and self.handlers.waits):
                return True
            stuck = self._waits_for_handlers()
            if not all(call.number in stuck or self._waits_only_for_tasks(call) for call in self.calls.values()):
                return True
            blocked = [branch for branch in reversed(self.branches.values()) if branch.is_blocked]
            if not blocked:
                return True
            # Cleanup comes last, because another task may hold the lock that it waits for.
            ordinary = next((branch for branch in blocked if not _is_cleanup(branch)), None)
            if ordinary is None and not self.is_replaying:
                log.warning(
                    "the cleanup of workflow %s (%s) is cancelled: nothing can wake it after a handler's failure",
                    self.info.workflow,
                    self.info.id,
                )
            (ordinary or blocked[0]).cancel()
            if not self.drain():
                break
        return False

    def _waits_only_for_tasks(self, call: Call | Timer) -> bool:
        """Whether a call is a running shield, or a map whose items are being cancelled."""
        return call.number in self._scopes or (
            isinstance(call, Call)
            and any(each.caller is call.branch and each.cancelling() for each in self._scopes.values())
        )

    def _may_interrupt(self, branch: Branch) -> bool:
        """Asks for a patch if a timeout or a map is open. Its reply starts another turn."""
        if all(isinstance(call, Call) and call.done() for call in self.calls.values()):
            return True
        if self._interruption is None:
            number = self.last_number = self.last_number + 1
            self._interruption = self.calls[number] = Call(self, number, branch)
            self.post(frames.PATCHED, number, name=_INTERRUPTION_PATCH)
        return self._interruption.payload == b"true"

    def awaits_cancellation(self) -> bool:
        return not self.is_over and any(isinstance(call, Call) and call.branch.owed for call in self.calls.values())

    def answer(self, flags: int, name: str, facts: bytes, payload: bytes) -> bytes:
        """Runs a query handler or a validator."""
        if flags & frames.VALIDATE and self.handlers is not None:
            return self.handlers.verdict(name, facts, payload)
        return self.queries[name](payload)

    def _check(self, number: int, payload: bytes) -> None:
        problem, call = "", self.calls.get(number)
        receiver = call if isinstance(call, Call) else self.handlers.waits.get(number) if self.handlers else None
        if isinstance(call, Call) and call.look is not None:
            if call.look() is None:
                problem, self.conditions[number] = "it is false again", call.look
        elif receiver is not None and receiver.decode is not None:
            try:
                convert(receiver.decode, parse(_field_sets.unlisted(payload)))
            except (ValueError, RecursionError) as error:
                problem = str(error) or "it does not decode"
        self.post(frames.CHECKED, number, payload=problem.encode(errors="replace"))

    def end(self) -> None:
        """Unwinds the function, because the run has finished, was evicted or has moved."""
        self.is_over = self.is_replaying = self._is_silent = True
        self.is_in_turn = self.is_held = False
        if self.branches or self._generators or self._released_generators:
            self.run(self.unwind)
        # These form cycles, and the collector should not be needed to free a run's values.
        for raiser in self._raisers:
            self._last_errors += _tracebacks.errors_of(raiser())
        if self.handlers is not None and self.handlers.failure is not None:
            self._last_errors.append(self.handlers.failure)
        _tracebacks.clear_locals(self._last_errors)
        self._last_errors, self.cleaning, self._leftovers = [], [], None
        for table in (self.calls, self.invocations, self.queries, self.conditions, self._scopes, self._cancellations):
            table.clear()
        self._main = self._start = self.continuation = self._own_error = self._interruption = None
        self.handlers = self.observe_end = self.agent_state = self.before_failure = self._grace = None
        self.outlasting_steps = self.guard_step = None

    # Calls

    def post(
        self,
        kind: int,
        number: int = 0,
        scope: int = 0,
        flags: int = 0,
        name: str = "",
        options: bytes = b"",
        payload: bytes = b"",
    ) -> None:
        """Sends a frame of this turn."""
        if self.is_in_turn and not self._is_silent:
            if (problem := sys.exception()) is not None:
                self._note_interrupt(problem)
            if kind == frames.CANCEL and self._first_cancel is None:
                self._first_cancel = len(self.host.output)
            self.host.output.append(frames.pack(kind, number, scope, self.number, flags, name, options, payload))
            if self.trace is not None and kind != frames.CHECKED and kind != frames.THROW:
                if kind == frames.FIX_INPUT and payload == b"null":
                    # Only a replay looks for an agent's later records.
                    return
                if kind in (frames.CHILD, frames.SIGNAL):
                    # The engine does not compare headers either, which may hold the ID of a span.
                    options = encode({key: item for key, item in parse(options).items() if key != "headers"})
                shown = options if kind in _UNCOMPARED else options + payload
                self.trace.append(f"{frames.name_of(kind)} {name} {shown.decode()}".strip())

    def _note_interrupt(self, problem: BaseException) -> None:
        """Keeps an exception that is meant for the process from failing the run, or from starting its cleanup."""
        if problem is not self._outer_error and (
            isinstance(problem, KeyboardInterrupt) or _failures.is_from_signal_handler(problem)
        ):
            self._interrupt = problem

    def branch(self) -> Branch:
        """Returns the task that is making a call."""
        branch = asyncio.current_task(self)
        if not isinstance(branch, Branch):
            if branch is not None:
                raise WorkflowCodeError(
                    "a task from asyncio.Task or eager_task_factory cannot make workflow calls; use asyncio.create_task"
                )
            raise WorkflowCodeError("a query handler, a predicate or a callback cannot make workflow calls")
        if self.has_heard:
            self.note_handling(branch)
        if branch.is_spared and self.owe_if_cleaned(branch):
            branch.is_spared = False
        if (problem := sys.exception()) is None:
            branch.unwinding = 0
        elif not isinstance(problem, asyncio.CancelledError):
            call = _failures.origin(problem, 0)[0]
            if call and not _cleanup.is_running():
                branch.handled = call
            branch.unwinding = 0 if call == branch.handled else call
        return branch

    def call(self, kind: int, name: str = "", options: bytes = b"", payload: bytes = b"") -> Call:
        """Makes a call for the current task, which must await its `reply()` at once."""
        branch = self.branch()
        branch.raise_owed()
        if branch.has_heard and self._is_agent_going_on(branch):
            branch.has_heard = False
        number = self.last_number + 1
        if self.is_replaying and kind in _EFFECTS:
            self._note_handler(branch, number)
        elif sys.exception() is not None and kind in _EFFECTS:
            self.pause_if_bug(_cleanup.reraised_error())
        flags = branch.has_heard | (frames.IN_HANDLER if self.is_in_handler(branch) else 0)
        self.post(kind, number, branch.scope.nearest().number, flags, name, options, payload)
        self.last_number = number
        call = self.calls[number] = Call(self, number, branch)
        call.label = name
        if kind in _REPEATABLE:
            call.request = kind, options, self.nanoseconds
        if frames.BRANCH <= kind <= frames.HANDLE:
            call.cause = self.cause_of_calls(branch)
        elif kind == frames.PATCHED and self.patches is not None and not self._is_silent:
            # Adding or removing a patch must not change the order in which tasks run.
            self.is_held = self.patches.get(name, self.is_upgraded)
        return call

    def _is_agent_going_on(self, branch: Branch) -> bool:
        """Agent frameworks turn a cancellation into text for the model. Their next call is no cleanup."""
        if branch.cleaner is not None or branch.cleans_for is not None or branch.scope.is_shielded():
            return False
        if (problem := sys.exception()) is not None and _failures.wrapped_cancellation(problem):
            return False
        if not _agent_frameworks.is_calling(WorkflowLoop.run.__code__) or _cleanup.is_running():
            return False
        own = self._cancellations.get(branch.hearer)
        return any(map(_agent_frameworks.has_got, self._cancellations.values() if own is None else [own]))

    def note_cancellation(self, branch: Branch, error: BaseException) -> None:
        """Keeps the run's cancellation, whose traceback will show where it was caught."""
        branch.hearer, self._cancellations[branch.number] = branch.number, error

    def call_later(self, delay: float, callback: Any, *args: Any, context: Context | None = None) -> Timer:  # type: ignore[override]
        branch = asyncio.current_task(self)
        if not isinstance(branch, Branch):
            branch = None
        is_sleep = callback is _WAKE_SLEEPER
        if is_sleep and branch is not None:
            self.branch().raise_owed()
        length = options(duration=duration(delay))
        timer = Timer(self.time() + min(delay, 1e12), callback, args, self, context)
        timer.execution, timer.branch, timer.sleeper = self, branch, args[0] if is_sleep else None
        timer.is_of_user, timer.can_wait = True, not is_sleep and branch is not None and can_wait(callback, branch)
        timer.number = self.last_number = self.last_number + 1
        scope, flags = (branch.scope.nearest().number, branch.has_heard) if branch else (0, False)
        kind, name = (frames.SLEEP, "sleep") if is_sleep else (frames.TIMER, self.timer_name)
        if self.is_replaying and branch is not None:
            self._note_handler(branch, timer.number)
        self.post(kind, timer.number, scope, flags, name, length)
        self.calls[timer.number] = timer
        return timer

    def call_at(self, when: float, callback: Any, *args: Any, context: Context | None = None) -> Timer:  # type: ignore[override]
        return self.call_later(when - self.time(), callback, *args, context=context)

    def _timer_handle_cancelled(self, handle: Timer) -> None:
        if self.calls.pop(handle.number, None) is not None:
            self.post(frames.CANCEL, handle.number)

    def pause(self, reason: str) -> None:
        """Pauses the run until its code is fixed."""
        self.post(frames.MISMATCH, payload=reason.encode(errors="replace"))
        self._is_silent = True

    async def pause_and_wait(self, reason: str) -> None:
        """Pauses the run, and keeps the calling task from continuing."""
        self.pause(reason)
        await self.create_future()

    def pause_if_strict(self, suspicion: str) -> None:
        """Reports a likely bug. The engine decides whether the run is strict."""
        if self.has_failed or not self.is_in_turn or self._is_silent:
            return
        # Not through `post`: the test kit must not compare this frame, which a lenient run ignores.
        text = suspicion.encode(errors="replace")
        frame = frames.pack(frames.MISMATCH, 0, 0, self.number, 0, "", _IF_STRICT, text)
        if self._first_cancel is None:
            self.host.output.append(frame)
        else:
            # The error may have cancelled calls on its way out, as in a `finally` block.
            self.host.output.insert(self._first_cancel, frame)
            self._first_cancel += 1

    def compare(self, subject: str, name: str, payload: bytes, value: object) -> None:
        """Has the engine look for members of a recorded value that its decoded copy lacks."""
        if self.is_in_turn and not self._is_silent and (both := _renames.comparison(payload, value)):
            # Not through `post`: the test kit must not compare a frame that only a replay sends.
            self.host.output.append(
                frames.pack(frames.MISMATCH, 0, 0, self.number, 0, name, options(compare=subject), both)
            )

    def doubt(self, reason: str, *, is_of_path: bool = False) -> None:
        """Pauses the run, unless an operator has accepted this reason, or has forked the run.

        If the code leaves the path of the history, a fork that keeps later steps pauses too.
        """
        if self.is_in_turn and not self._is_silent:
            own = options(acceptable=True, ofPath=is_of_path or None)
            frame = frames.pack(frames.MISMATCH, 0, 0, self.number, 0, "", own, reason.encode())
            self.host.output.append(frame)

    def suspect(self, change: str) -> None:
        """Reports a class that seems to have changed, and pauses a strict run."""
        warn(f"in workflow {self.info.workflow}, {change}")
        self.pause_if_strict(change)

    def handles_cancellation(self) -> bool:
        return _cleanup.handles_cancellation()

    def is_in_handler(self, branch: Branch) -> bool:
        if (problem := sys.exception()) is None or problem is self._outer_error:
            return branch.is_of_handler
        is_cancellation = isinstance(problem, asyncio.CancelledError)
        return branch.is_of_handler or is_cancellation or _failures.origin(problem, last_expired=1)[0] != 0

    def is_in_cleanup(self) -> bool:
        return _cleanup.is_running()

    async def is_patched(self, change: str) -> bool:
        return await self.ask(frames.PATCHED, change) == b"true"

    def waits_in_cleanup(self, branch: Branch) -> bool:
        # The end of a task group alone does not count, because it may wait for tasks that need this cancellation.
        if not branch.is_in_call and not branch.helpers:
            return False
        return _cleanup.is_waiting(branch) or _cleanup.is_waiting(branch.cleans_for)

    def grace(self) -> Grace:
        self._grace = self._grace or Grace(self)
        return self._grace

    def hold_cancellations(self, tasks: list[Branch]) -> set[Branch]:
        return self.grace().hold_cancellations(tasks)

    def release_interruptions(self) -> None:
        if self.delayed_tasks:
            _passed_cancellations.end_delays(self)
        while self._grace is not None and self._grace.held and not self._ready and not self.is_over:
            if not self._grace.release():
                break

    def cause_of_calls(self, branch: Branch) -> Exception | None:
        if not self.is_replaying or self._is_silent:
            return None
        canceller = self._own_error if isinstance(sys.exception(), asyncio.CancelledError) else None
        for problem in (_cleanup.handled_error(), branch.cause, canceller):
            if problem is not None:
                return problem
        return None

    def _note_handler(self, branch: Branch, number: int) -> None:
        """Tells the engine if a call is made because of an error in a replay."""
        if self.is_in_turn and (problem := self.cause_of_calls(branch)) is not None:
            # Not through `post`: the test kit must not compare a frame that only a replay sends.
            error = _failures.describe(problem, _failures.stack(problem))
            self.host.output.append(frames.pack(frames.MISMATCH, number, 0, self.number, 0, "", _HANDLING, error))

    def pause_if_bug(self, problem: BaseException | None, is_thrown_next: bool = False) -> None:
        """Pauses a strict run, once, if an exception is a likely bug.

        With `is_thrown_next`, the `THROW` frame does that if it can, because it carries the stack. Call this before the
        exception cancels other tasks.
        """
        if self.is_replaying and isinstance(problem, Exception) and _cleanup.is_own(problem):
            self._own_error = problem
        if is_thrown_next and self.continuation is None and self._first_cancel is None:
            return
        if (bug := _failures.bug(problem)) is not None:
            self.pause_if_strict(f"the function has thrown {_failures.summary(bug)}")
            _failures.mark_reported(problem)

    async def mismatch(self, what: str, error: Exception) -> NoReturn:
        """Pauses the run because a recorded value does not decode, and waits for the execution to end."""
        await self.pause_and_wait(f"{what} does not decode: {error}")
        raise asyncio.CancelledError

    async def decode(
        self, decode: Decoder, payload: bytes, what: str, has_defaults: bool = True, marked: bytes | None = None
    ) -> Any:
        """Returns a recorded value or error. All of them pass through here, so that each mismatch pauses the run."""
        try:
            given = parse(payload)
            value = convert(decode, given)
            if value is given or not has_defaults or type(given) not in (dict, list):
                return value
            occurrence = self._decoded[what] = self._decoded.get(what, -1) + 1
            if marked is not None:
                value, has_defaults = _defaults.keep_unset(decode, value, marked)
            if has_defaults and (own := _defaults.record(decode, value, given, payload)):
                return _defaults.settled(decode, own, await self._fix_defaults(what, occurrence, own), payload, value)
            warn_if_unstable(decode, value, lambda: _defaults.decoded(decode, payload, marked))
            return value
        except (ValueError, RecursionError) as error:
            await self.mismatch(what, error)

    async def _fix_defaults(self, what: str, occurrence: int, completed: bytes) -> bytes:
        """Returns a value with the defaults that its first decoding drew. No cancellation may drop the value."""
        return await self.ask(frames.FIX_INPUT, what, options(occurrence=occurrence), completed)

    async def ask(self, kind: int, name: str, options: bytes = b"", payload: bytes = b"") -> bytes:
        """Makes a call of the SDK's own, which leaves a task's cancellation to the next call."""
        call = self.call_before_owed(kind, name, options, payload)
        call.is_cancellable = False
        return await call.reply()

    def call_before_owed(self, kind: int, name: str = "", options: bytes = b"", payload: bytes = b"") -> Call:
        """Like `call`, but it does not raise a cancellation that an earlier call has delayed."""
        branch = self.branch()
        owed, branch.owed = branch.owed, 0
        call = self.call(kind, name, options, payload)
        branch.owed = owed
        return call

    # Refusals

    def note_refusal(self, place: str, message: str) -> None:
        if not self.is_over and place not in self._refused:
            self._refused[place] = message
            # At once, because code that catches the refusal may start a step in this turn.
            self.pause_if_strict(f"I/O was refused at {place}: {message}")
            if not self.is_in_turn:
                self._log_refusals()

    def _log_refusals(self) -> None:
        for place, message in list(self._refused.items()):
            if message is not None:
                self._refused[place] = None
                log.warning("workflow %s (%s) was refused at %s: %s", self.info.workflow, self.info.id, place, message)

    def pause_if_refused(self, problem: BaseException | None) -> None:
        """Pauses the run if an exception comes from refused I/O, which is a bug that must not undo anything."""
        if problem is not None and not self.has_failed and (refusal := _refusals.behind(problem)):
            place, message = refusal
            self._refused[place] = None
            self.pause(f"at {place}: {message}")

    def group_failed(self, problem: BaseException) -> None:
        if not self.is_over:
            self.pause_if_refused(problem)
            self.pause_if_bug(problem)

    # Scopes

    def start_scope(
        self, number: int, call: Call, coroutine: Coroutine[Any, Any, Any], context: Context, has_heard: bool
    ) -> Branch:
        """Runs the code of a scope in a task of its own, and reports its end."""
        branch = self._scopes[number] = self.create_task(coroutine, context=context)
        branch.cause, branch.path = call.cause, call.branch.path
        # A shield has the number of its call, and a map's items have the following ones.
        branch.scope = Scope(number, call.branch.scope, "shield" if number == call.number else "item")
        branch.item = None if number == call.number else branch.scope
        branch.has_heard, branch.caller = has_heard, call.branch
        branch.add_done_callback(functools.partial(self._scope_ended, branch.scope))
        return branch

    def _scope_ended(self, scope: Scope, branch: Branch) -> None:
        self._scopes.pop(scope.number, None)
        branch.caller = None
        self.leave(scope, outcome_of(branch))

    def leave(self, scope: Scope, problem: BaseException | None, is_revised: bool = True) -> None:
        """Ends a scope. Without `is_revised`, its error lacks changes and wrapped causes, as in version 0.2.0."""
        scope.is_open = False
        if problem is None:
            self.post(frames.EXIT, scope.number)
            return
        bug = None if self.has_failed else _failures.bug(problem)
        siblings = self._unhandled(problem) if scope is self.root else b""
        problem = _failures.decisive(problem)
        cause, is_unchanged = _failures.origin(problem, self.last_expired)
        needs_stack = (self.is_replaying or bug is not None) and not self._is_silent
        stack = _failures.stack(bug or problem) if needs_stack else None
        if _failures.is_expiry(problem):
            problem = TimedOut("a timeout has expired")
        if scope is self.root and self.recorded_failure is not None:
            is_revised = _failures.is_recorded_as(problem, self.recorded_failure)
        flags = frames.UNCHANGED if is_unchanged and not (is_revised and _failures.needs_new_record(problem)) else 0
        has_value = is_revised or _error_classes.is_registered_itself(problem)
        payload = _failures.describe(problem, stack, bug is not None, has_value)
        self.post(frames.THROW, scope.number, cause, flags, options=siblings, payload=payload)

    def note_siblings(self, problem: BaseException, tasks: list[Any]) -> None:
        if call := _failures.origin(problem, 0)[0]:
            self._siblings.setdefault(call, []).extend(task.unseen for task in tasks if isinstance(task, Branch))

    def _unhandled(self, problem: BaseException) -> bytes:
        """Returns the options that make a retry redo the failures that the function's exception has hidden."""
        if pending := _failures.origins(problem):
            pending += _failures.hidden(problem)
        calls = set()
        while pending:
            calls.add(call := pending.pop())
            pending += [each for unseen in self._siblings.pop(call, ()) for each in unseen]
        return options(siblings=",".join(map(str, sorted(calls)))) if len(calls) > 1 and self.redoes_siblings else b""

    def branch_ended(self, branch: Branch) -> None:
        super().branch_ended(branch)
        if self.is_over:
            self._last_errors += _tracebacks.errors_of(branch)
            return
        if branch.cancelled() or branch._exception is not None:
            self._raisers.append(weakref.ref(branch))
            if branch.cancelled() and branch.unwinding:
                branch.unseen.append(branch.unwinding)
            elif branch._exception is not None and not branch.is_in_failed_group:
                # A TaskGroup raises its failures itself, and `except*` may handle some.
                branch.unseen += _failures.origins(branch._exception) + _failures.hidden(branch._exception)
            if branch.cancelled() and self.agent_state is not None:
                branch.unseen += [call for each in _tracebacks.errors_of(branch) for call in _failures.hidden(each)]
        if branch._exception is not None:
            _failures.make_printable(branch._exception)
            self._note_interrupt(branch._exception)
        # Pauses come before other tasks are cancelled, because those would compensate.
        if branch is self._main:
            self.pause_if_refused(problem := outcome_of(branch))
            self.pause_if_bug(problem, is_thrown_next=not self.branches)
            if self.handlers is not None and self.branches:
                self.handlers.close()
        else:
            # After `exception()`, asyncio would not log an error that nothing retrieves.
            self.pause_if_bug(branch._exception)
            self.note_error(branch._exception)
            if self.handlers is not None and (scope := self.handlers.branch_ended(branch)):
                del self._scopes[scope]
            if self.continuation is not None and branch in self.continuation.callers and self._main is not None:
                self.continuation.ends_main = True
                self.cancel_leftovers([self._main])
        if branch.passed_by and not self._is_silent:
            _passed_cancellations.pass_back(self, branch)
        if branch is self._main or self._leftovers is not None:
            self._finish(branch)

    def note_error(self, problem: BaseException | None) -> None:
        """Reports the own error of a task or a predicate, so that the engine can tell one that a deploy has added."""
        if problem is None or not self.is_in_turn or self._is_silent:
            return
        if not (_failures.origin(problem, self.last_expired)[0] or _failures.is_request(problem)):
            text = _failures.summary(problem).encode(errors="replace")
            self.host.output.append(frames.pack(frames.MISMATCH, 0, 0, self.number, 0, "", _IN_BRANCH, text))

    def _finish(self, ended: Branch) -> None:
        """After the function has returned, cancels its other tasks and lets them compensate."""
        if self._leftovers:
            self._leftovers.discard(ended)
        if not self._leftovers:
            leftovers = [branch for branch in self.branches.values() if branch.caller is None]
            self._leftovers = set(leftovers)
            self.cancel_leftovers([each for each in leftovers if not self.spares(each)])
        if not self.branches and self._main is not None and not self._is_silent and self._interrupt is None:
            problem = self._report(self._main)
            self._is_silent = True
            if self.observe_end is not None:
                self.observe_end((self.handlers.failure if self.handlers else None) or problem)

    async def announce_failure(self, problem: Exception) -> None:
        """Precedes an error of the function or of a signal's handler, which fails the run."""
        if self.before_failure is not None and not self.is_over:
            await self.before_failure(problem)

    def spares(self, task: object) -> bool:
        """Whether the function has ended or continues as new, and waits for a task without cancelling it."""
        has_ended = self._leftovers is not None or (self.continuation is not None and self.continuation.ends_main)
        return has_ended and self.outlasts_function is not None and self.outlasts_function(task)

    def cancel_leftovers(self, tasks: list[Branch]) -> None:
        def needs_cancellation(task: Branch) -> bool:
            return self.continuation is None or not self.continuation.is_unwinding(task)

        # After the run's cancellation, the loop decides for all tasks when it is idle.
        spared = self.grace().spared(list(filter(needs_cancellation, tasks))) if tasks and not self.has_heard else ()
        for task in filter(needs_cancellation, tasks):
            if task in spared:
                self.cleaning.append((task, None))
            else:
                task.cancel_after_cleanup()

    def _report(self, main: Branch) -> BaseException | None:
        """Ends the function's scope, and returns its error."""
        problem = outcome_of(main)
        if self.continuation is not None:
            if isinstance(problem, Exception) and not self.is_replaying:
                log.error(
                    "the cleanup of workflow %s (%s) has failed", self.info.workflow, self.info.id, exc_info=problem
                )
            self.post(frames.EXIT, payload=encode(None))
            return None
        if problem is None:
            problem = main.missed_cancellation
        if problem is None:
            try:
                self.post(frames.EXIT, payload=self.workflow._output.lenient.encode(main.result()))
                return None
            except FlotillaError as error:
                problem = error
        # A cancelled child raises `RunCancelled` too.
        if self.has_heard and not self.has_failed:
            problem = _failures.wrapped_cancellation(problem) or problem
        if not self.is_replaying and not isinstance(_failures.decisive(problem), RunCancelled | asyncio.CancelledError):
            log.error("workflow %s (%s) has failed", self.info.workflow, self.info.id, exc_info=problem)
            self.host.remember_failure(self.info.id, problem)
        self.leave(self.root, problem)
        return problem


def _is_cleanup(branch: Branch) -> bool:
    return branch.scope.is_shielded() or _cleanup.is_waiting(branch) or _cleanup.is_waiting(branch.cleans_for)


def outcome_of(branch: Branch) -> BaseException | None:
    """Returns what a finished task has raised. A `KeyboardInterrupt` never gets here, because it closes the node."""
    return asyncio.CancelledError() if branch.cancelled() else branch.exception()


def running() -> Execution | None:
    """Returns the execution whose code is running, if any."""
    loop = asyncio._get_running_loop()
    return loop if type(loop) is Execution else None


def in_workflow() -> bool:
    """Whether workflow code is running. That is false inside a step."""
    return running() is not None


def required(what: str) -> Execution:
    """Returns the execution whose code is running, or raises `WrongState`."""
    execution = running()
    if execution is None:
        raise WrongState(f"{what} works only in a workflow function, not inside a step or outside a run")
    return execution
