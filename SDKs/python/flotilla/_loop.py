"""The deterministic event loop that runs one execution of a workflow function."""

import asyncio
import contextlib
import ctypes
import gc
import logging
import sys
import types
import weakref
from collections import deque
from collections.abc import AsyncGenerator, Callable, Coroutine, Generator
from contextvars import Context
from typing import Any, Literal, NoReturn, cast

from . import _agent_frameworks, _refusals, _tracebacks
from ._failures import is_interrupt
from .errors import RunCancelled, WorkflowCodeError

log = logging.getLogger("flotilla")

# A turn with more rounds of callbacks is taken for a busy loop, which would block the whole application.
_ROUNDS_MAX = 500_000
_UNWINDINGS_MAX = 100
_STOPPED_PATCH = "flotilla.await-stopped-task"

#: The modules for which `run_in_executor` runs its function at once, as workflow code. Adapters add to it.
inline_executor_callers: set[str] = set()

ScopeKind = Literal["plain", "saga", "failing saga", "handler", "shield", "item"]


class Scope:
    """A part of the workflow function that the engine knows by number."""

    __slots__ = ("has_failed_sibling", "has_undos", "is_abandoned", "is_open", "kind", "number", "outer")

    def __init__(self, number: int, outer: "Scope | None", kind: ScopeKind = "plain") -> None:
        self.kind = kind
        self.number = number
        self.outer = outer
        self.is_open = True
        #: Whether the engine has cancelled it.
        self.is_abandoned = False
        #: Whether the failure of another item has ended its map.
        self.has_failed_sibling = False
        #: Whether it is a saga with undo steps.
        self.has_undos = False

    def nearest(self) -> "Scope":
        """Returns this scope, or the nearest open one around it."""
        scope = self
        while not scope.is_open and scope.outer is not None:
            scope = scope.outer
        return scope

    def saga(self) -> "Scope":
        """Returns the nearest open saga, or else the root."""
        scope = self
        while scope.outer is not None and not (scope.is_open and scope.kind in ("saga", "failing saga")):
            scope = scope.outer
        return scope

    def handler(self) -> "Scope":
        """Returns the handler that this is part of, or else the root."""
        scope = self
        while scope.outer is not None and scope.kind != "handler":
            scope = scope.outer
        return scope

    def item(self) -> "Scope":
        """Returns the item of a map that this is part of, or else the root."""
        scope = self
        while scope.outer is not None and scope.kind != "item":
            scope = scope.outer
        return scope

    def is_shielded(self) -> bool:
        """Whether this is an open shield, or inside one."""
        scope = self
        while scope.outer is not None and not (scope.is_open and scope.kind == "shield"):
            scope = scope.outer
        return scope.kind == "shield"

    def reaches(self, inner: "Scope") -> bool:
        """Whether the cancellation of this scope applies to another."""
        while inner is not self and inner.outer is not None and not (inner.is_open and inner.kind == "shield"):
            inner = inner.outer
        return inner is self

    def contains(self, inner: "Scope | None") -> bool:
        """Whether a scope is this one, or inside it."""
        while inner is not None and inner is not self:
            inner = inner.outer
        return inner is self


class OrderedFuture(asyncio.Future[Any]):
    """A future that hashes by creation order, so that sets of futures have the same order in every replay."""

    number = 0

    def __hash__(self) -> int:
        return self.number


# `gather` creates its future without asking the loop, so its class is the only place to number it.
_Gathering: Any = vars(asyncio.tasks)["_GatheringFuture"]
_init_gathering = _Gathering.__init__


class _OrderedGathering(_Gathering):  # type: ignore[misc]
    number = 0

    def __hash__(self) -> int:
        return self.number

    def set_exception(self, problem: Any) -> None:
        self.get_loop().note_siblings(problem, self._children)
        super().set_exception(problem)


def _order_gathering(future: Any, *arguments: Any, **keywords: Any) -> None:
    _init_gathering(future, *arguments, **keywords)
    if isinstance(loop := future.get_loop(), WorkflowLoop):
        future.__class__ = _OrderedGathering
        future.number = loop.gathers = loop.gathers + 1


def _failure_of_group(caller: types.FrameType | None, branch: "Branch") -> BaseException | None:
    """Returns the exception for which a `TaskGroup` interrupts a task or its body, if `caller` is doing that.

    A group has no hook for this, and the exception of its body comes out only after the tasks have ended.
    """
    if caller is None or caller.f_globals is not vars(asyncio.taskgroups):
        return None
    if caller.f_code.co_name == "_abort":
        caller = caller.f_back
    elif getattr(caller.f_locals.get("self"), "_exiting", False):
        # The body has ended, so this only wakes its task.
        return None
    elif branch.scope.nearest().outer is None and getattr(branch, "_fut_waiter", 0) is caller.f_locals.get("task"):
        # The body awaits the failed task, and has nothing to undo.
        return None
    return caller.f_locals.get("exc") if caller else None


def is_abort(problem: BaseException, owner: object) -> bool:
    """Whether the exception that ends the group or the saga of a task is an error, or passes one on."""
    return isinstance(problem, Exception) or (isinstance(owner, Branch) and owner.is_aborted)


def _is_interrupting_body(group: object) -> bool:
    """Whether this is a `TaskGroup` that has cancelled its tasks, and whose body is still running."""
    return getattr(group, "_aborting", False) and not getattr(group, "_exiting", False)


def _refuse_task(coro: Any, **_: object) -> NoReturn:
    """Replaces `create_task` of a group that the run's cancellation has ended, whose `RuntimeError` fails a run."""
    coro.close()
    raise RunCancelled("the workflow was cancelled; clean up and rethrow this error")


def _is_run_cancelled(problem: object) -> bool:
    if isinstance(problem, BaseExceptionGroup):
        return problem.subgroup(RunCancelled) is not None
    return isinstance(problem, RunCancelled)


def _repeats_cancellation(caller: types.FrameType | None) -> bool:
    """Whether a `TaskGroup` cancels its parent again while it raises the run's cancellation, as from Python 3.13 on."""
    if caller is None or caller.f_code.co_qualname not in ("TaskGroup._aexit", "TaskGroup.__aexit__"):
        return False
    return any(map(_is_run_cancelled, getattr(caller.f_locals["self"], "_errors", ())))


class _StoppedError(RunCancelled, asyncio.CancelledError):
    """Both the run's cancellation and its caller have ended a task, so the handlers of either apply."""


class Branch(asyncio.Task[Any]):
    """A task of a workflow function. It hashes by creation order, because asyncio keeps tasks in sets."""

    number = 0
    scope: Scope
    #: The numbers of its outermost ancestors, and its own if it has few.
    path: tuple[int, ...] = ()
    #: The position of this task among its parent's tasks, followed by those of its nearest ancestors.
    places: tuple[int, ...] = ()
    children = 0
    #: The task has been told that the run is cancelled, so its calls are cleanup.
    has_heard = False
    #: The number of the task that has got the exception for that: this one or an ancestor.
    hearer = 0
    #: Only the cleanup that a `_StoppedError` passes has heard. A caller may drop that error as a `CancelledError`.
    has_heard_in_passing = False
    #: The value of `cancelling()` at a cancellation that a call has delayed, or 0.
    owed = 0
    #: The number of cleanup blocks around the call that has delayed it.
    owed_depth = 0
    #: The tasks that were cancelled while they awaited this one, with their `cancelling()` after the first time.
    passed_by: dict["Branch", int] | None = None
    is_in_call = False
    #: The task that has started this one while it handled the run's cancellation.
    cleaner: "Branch | None" = None
    #: In a replay, the error whose handler has started this task.
    cause: Exception | None = None
    #: The handler of a call's failure or of a cancellation has started this task, directly or not.
    is_of_handler = False
    #: The task whose cleanup code has started this one, directly or not.
    cleans_for: "Branch | None" = None
    #: How many tasks have this one as their `cleans_for`.
    helpers = 0
    was_cancelled = False
    #: A second cancellation waits for the cleanup of this task, or of one that it awaits.
    is_spared = False
    #: That cancellation has become owed, which `cancelling()` does not count.
    has_left_cleanup = False
    #: The task that has tried to cancel this one after the run's cancellation had ended it.
    _late_canceller: "Branch | None" = None
    #: The task that has passed this one to `asyncio.wait`, while it waits.
    _silent_watcher: "Branch | None" = None
    _missed: BaseException | None = None
    #: The run's cancellation, if this task has got it as a `_StoppedError`.
    _stopped_by: BaseException | None = None
    #: The task whose call has this one as a scope. The engine then decides when to cancel it.
    caller: "Branch | None" = None
    _reason: tuple[object, ...] = ()
    #: The failed call that this task cleans up after, and the last one that it has handled.
    unwinding = handled = 0
    is_in_failed_group = False
    #: The item of its caller's map that it runs.
    item: Scope | None = None
    #: Whether its latest cancellation has come from a group, a saga, a map or a handler, for the error of other code.
    is_aborted = False
    #: The same for the cancellation before that one, if it still applies.
    _was_aborted = False
    #: The `TaskGroup` whose cancellation of its body, this task, has been delayed.
    failed_group: object = None

    def __init__(self, coroutine: Any, loop: "WorkflowLoop", name: str | None, context: Context | None) -> None:
        self._watchers: list[tuple[object, Branch]] = []
        #: The failed calls that have ended this task, until code reads its outcome.
        self.unseen: list[int] = []
        super().__init__(coroutine, loop=loop, name=name, context=context)

    def __hash__(self) -> int:
        # The number is set after asyncio's weak set of all tasks has cached a hash. In that set, the first tasks of
        # all executions would collide.
        return self.number or id(self) >> 4

    def cancel(self, msg: Any = None) -> bool:
        loop = cast(WorkflowLoop, self.get_loop())
        if loop.has_heard and _repeats_cancellation(sys._getframe().f_back):
            # That would cancel the first step of the handler around the group.
            return True
        if self.unwinding and not loop.waits_in_cleanup(self):
            self.unwinding = 0
        problem = None if self.done() else _failure_of_group(sys._getframe().f_back, self)
        self._was_aborted = self.is_aborted and self.cancelling() > 0
        self._note_source(sys._getframe().f_back, problem)
        if problem is not None:
            loop.group_failed(problem)
            self.is_in_failed_group = True
            loop.note_siblings(problem, [self])
            if _is_run_cancelled(problem):
                caller = sys._getframe(1)
                caller.f_locals["self"].create_task = _refuse_task
                return self.cancel_after_cleanup(None if caller.f_code.co_name == "_abort" else caller.f_locals["self"])
        if self.is_spared and sys._getframe(1).f_code.co_qualname == "TaskGroup._abort":
            # The cancellation that waits stands for that of the group.
            return True
        self.was_cancelled = self.was_cancelled or not self.done()
        was_told = self.has_heard or self._stopped_by is not None
        if self.done() and not self.was_cancelled and was_told and _is_run_cancelled(self._exception):
            # The run's cancellation has ended it first, and its canceller is likely to drop that exception.
            self.was_cancelled = True
            if isinstance(canceller := asyncio.current_task(self.get_loop()), Branch):
                canceller._missed, self._late_canceller = self._exception, canceller
        self._reason = () if msg is None else (msg,)
        outer, loop.spreads_abort = loop.spreads_abort, self.is_aborted
        try:
            self._note_passing()
            return super().cancel(msg)
        finally:
            loop.spreads_abort = outer

    def _note_passing(self) -> None:
        awaited = getattr(self, "_fut_waiter", None)
        if isinstance(awaited, Branch) and not awaited.done():
            awaited.passed_by = awaited.passed_by or {}
            awaited.passed_by.setdefault(self, self.cancelling() + 1)

    def _note_source(self, caller: types.FrameType | None, problem: BaseException | None) -> None:
        """Sets `is_aborted`. `problem` is the one for which a group cancels the task."""
        loop = cast(WorkflowLoop, self.get_loop())
        if problem is not None:
            self.is_aborted = is_abort(problem, asyncio.current_task(loop))
        elif loop.spreads_abort is not None:
            self.is_aborted = loop.spreads_abort
        elif caller is not None and caller.f_code.co_qualname == "TaskGroup._abort" and asyncio.current_task(loop):
            # The group passes on the cancellation of the task that waits for it.
            self.is_aborted = getattr(asyncio.current_task(loop), "is_aborted", False)
        elif caller is None or str(caller.f_globals.get("__name__")).startswith(("flotilla._", "asyncio.taskgroups")):
            # This delivers a cancellation that has been delayed, or only wakes the task.
            return
        else:
            # On Python 3.11, `wait_for` passes its own cancellation on.
            handled = sys.exception() if caller.f_code.co_name == "_cancel_and_wait" else None
            is_passed = isinstance(handled, asyncio.CancelledError)
            self.is_aborted = is_passed and getattr(asyncio.current_task(loop), "is_aborted", False)
        for task, interruption in () if self.is_aborted else loop.aborted_waits:
            if not interruption.done() and self in task.waiters():
                interruption.set_result(None)

    def waiters(self) -> list["Branch"]:
        """Returns this task, and those that wait for it directly or not."""
        waiting = [self]
        for each in waiting:
            watchers = [watcher for _, watcher in each._watchers] + ([each.caller or each] if each.item else [])
            waiting += [watcher for watcher in watchers if watcher not in waiting]
        return waiting

    def cancel_after_cleanup(self, group: object = None) -> bool:
        """Cancels the task because another has ended. All tasks get the run's cancellation, and each may clean up.

        If a `TaskGroup` is given, the cancellation is only for its body.
        """
        loop = cast(WorkflowLoop, self.get_loop())
        if self.done() or not (loop.has_heard or self._is_cleaning_up()):
            return self.cancel()
        if group is not None and not _is_interrupting_body(self.failed_group):
            self.failed_group = group
        # The run's cancellation may still be on its way to a handler, so the loop decides when it is idle.
        loop.cleaning.append((self, group))
        return True

    def _is_cleaning_up(self) -> bool:
        """Whether this suspended task handles the run's cancellation, or works for a task that does."""
        if self.cleaner is not None and not self.cleaner.done() and self.cleaner._is_cleaning_up():
            return True
        if (loop := cast(WorkflowLoop, self.get_loop())).has_heard and loop.waits_in_cleanup(self):
            return True
        waiting = self.get_coro() if self.has_heard else None
        while isinstance(waiting, types.CoroutineType):
            # Only the collector shows the exception that a suspended coroutine handles, as the last of its references.
            if _is_run_cancelled(gc.get_referents(waiting)[-1]):
                return True
            waiting = waiting.cr_await
        return False

    @property
    def missed_cancellation(self) -> BaseException | None:
        """The run's cancellation, if it has ended a task whose exception this one has not seen."""
        return None if self.has_heard else self._missed

    @property
    def is_blocked(self) -> bool:
        """Whether the task waits for a plain future, as in a queue, a lock or an event."""
        future = getattr(self, "_fut_waiter", None)
        return isinstance(future, OrderedFuture) and not future.done()

    @property
    def plain_wait(self) -> OrderedFuture | None:
        """The plain future that the task waits for, unless the task has got the run's cancellation."""
        return getattr(self, "_fut_waiter", None) if not self.has_heard and self.is_blocked else None

    def uncancel(self) -> int:
        if self.is_spared and self.cancelling() == 1:
            # The cancellation that waits takes over, so the task does not continue after its own timeout.
            return 1
        remaining = super().uncancel()
        if self._was_aborted and sys._getframe(1).f_code.co_qualname == "Timeout.__aexit__":
            # The timeout covers nothing outside its block.
            self.is_aborted = True
        if remaining < self.owed:
            self.owed = 0
        return remaining

    def deliver_owed(self) -> None:
        """Repeats a cancellation that was delayed because a call returned its outcome anyway."""
        if self.owed and not self.done():
            self.owed = 0
            super().uncancel()
            self._note_passing()
            super().cancel(*self._reason)

    def raise_owed(self) -> None:
        """Raises such a cancellation, before the task makes another call."""
        if self.owed:
            raise self.take_cancellation()

    def take_cancellation(self) -> asyncio.CancelledError:
        """Returns the error for a cancellation. It has the message of `cancel`, by which anyio knows its own."""
        self.owed = 0
        return asyncio.CancelledError(*self._reason)

    # `gather`, `wait` and `TaskGroup` all wait through callbacks. So these show which task waits for this one.

    def add_done_callback(self, fn: Callable[[Any], object], /, *, context: Context | None = None) -> None:
        # `asyncio.wait` raises nothing, so its caller hears of a cancellation only if it asks for the outcome.
        if isinstance(watcher := asyncio.current_task(self.get_loop()), Branch):
            if _is_of_wait(fn):
                self._silent_watcher = watcher
            else:
                self._watchers.append((fn, watcher))
            if self.done():
                self.pass_on_hearing()
        if context is None:
            super().add_done_callback(fn)
        else:
            super().add_done_callback(fn, context=context)

    def remove_done_callback(self, fn: Callable[[Any], object], /) -> int:
        if _is_of_wait(fn):
            self._silent_watcher = None
        self._watchers = [entry for entry in self._watchers if entry[0] != fn]
        return super().remove_done_callback(fn)

    def __await__(self) -> Generator[Any, None, Any]:
        self._tell_reader()
        if self._late_canceller is not None and self._late_canceller is asyncio.current_task(self.get_loop()):
            self._late_canceller._stopped_by = self._exception
            return self._end_as_cancelled().__await__()
        return super().__await__()

    async def _end_as_cancelled(self) -> Any:
        """The canceller expects `CancelledError`, and another error would skip the rest of its cleanup."""
        if await cast(WorkflowLoop, self.get_loop()).is_patched(_STOPPED_PATCH):
            raise _StoppedError(str(self._exception))
        return self.result()

    def fail_if_stopped(self) -> None:
        """Turns this cancelled task into a failed one if a `_StoppedError` has ended it, or a group would ignore it.

        A wrapper around the coroutine could do that too, but would slow down every task.
        """
        # After nest_asyncio, the base class is written in Python and keeps its state in attributes.
        errors = [*_tracebacks.errors_of(self), getattr(self, "_cancelled_exc", None)]
        if (stopped := next((each for each in errors if isinstance(each, _StoppedError)), None)) is None:
            return
        # This task's own canceller expects `CancelledError` too.
        problem = stopped if self.cancelling() else RunCancelled(str(stopped)).with_traceback(stopped.__traceback__)
        self._stopped_by = problem
        # A task refuses `set_exception`, and a future accepts it only while it is pending.
        future: Any = super(Branch.__mro__[1], self)
        getattr(self, "__dict__", {}).pop("_state", None)
        future.__init__(loop=self.get_loop())
        future.set_exception(problem)

    def result(self) -> Any:
        self._tell_reader()
        return super().result()

    def exception(self) -> BaseException | None:
        self._tell_reader()
        return super().exception()

    def _tell_reader(self) -> None:
        if self.unseen and asyncio.current_task(self.get_loop()) is not None:
            self.unseen.clear()
        has_news = self.has_heard or self._missed is not None
        if has_news and self.done() and isinstance(reader := asyncio.current_task(self.get_loop()), Branch):
            self._watchers.append((None, reader))
            self.pass_on_hearing()

    def pass_on_hearing(self) -> None:
        """Lets the tasks that waited for this finished one know what it has heard."""
        watchers, self._watchers = self._watchers, []
        silent, self._silent_watcher = self._silent_watcher, None
        if self.was_cancelled:
            return
        if self._stopped_by is not None and self.cancelled():
            self.has_heard, self._missed = False, self._stopped_by
        missed = self.missed_cancellation
        for _, watcher in watchers:
            watcher._missed = watcher._missed or missed
            # The body of a TaskGroup may be busy with a call. It then hears only of a failure.
            if self.has_heard and (not watcher.is_in_call or self._exception is not None):
                watcher.has_heard = True
        if silent is not None:
            was_ended = self.has_heard and _is_run_cancelled(self._exception)
            silent._missed = self._exception if was_ended else silent._missed or missed


def _is_of_wait(callback: object) -> bool:
    return getattr(callback, "__name__", "") == "_on_completion"


_WRAP_FUTURE = asyncio.wrap_future.__code__


def _refuse(what: str) -> Callable[..., NoReturn]:
    def refuse(loop: "WorkflowLoop", /, *arguments: object, **keywords: object) -> NoReturn:
        raise loop.refusal(f"workflow code cannot use {what}, because that is not replayed; move it into a step")

    return refuse


def _is_for_as_completed() -> bool:
    frame: types.FrameType | None = sys._getframe(2)
    while frame and frame.f_globals.get("__name__") == "asyncio.tasks":
        if frame.f_code.co_qualname.startswith(("as_completed", "_AsCompletedIterator.__init__")):
            return True
        frame = frame.f_back
    return False


class WorkflowLoop(asyncio.AbstractEventLoop):
    """Runs callbacks first in, first out, and only during turns. It has no I/O and no clock of its own."""

    #: Gets the parent of each new task, and that task.
    observe_task: Callable[[Branch, Branch], None] | None = None
    #: While a cancellation spreads from a task to those that it awaits: its `is_aborted`.
    spreads_abort: bool | None = None
    #: Aborted tasks that finish some work, with the futures that tell them of a timeout or a cancellation around them.
    #: A failed group passes neither on.
    aborted_waits: tuple[tuple[Branch, asyncio.Future[None]], ...] = ()

    def __init__(self) -> None:
        self.root = Scope(0, None)
        #: The loop that was running before this one.
        self.program_loop: asyncio.AbstractEventLoop | None = None
        self.branches: dict[int, Branch] = {}
        #: Whether a reply has told any task that the run is cancelled.
        self.has_heard = False
        #: The tasks that are to be cancelled when their cleanup has ended.
        self.cleaning: list[tuple[Branch, object]] = []
        self.is_in_turn = False
        #: A task waits for a reply that must come before any other code runs.
        self.is_held = False
        self.is_over = False
        self.is_replaying = False
        self.nanoseconds = 0
        #: Counted apart from other futures, whose numbers decide the order of sets in recorded histories.
        self.gathers = 0
        self._ready: deque[asyncio.Handle] = deque()
        self._created = 0
        self._generators: list[AsyncGenerator[Any, Any]] = []
        self._generators_max = 64
        self._released_generators: weakref.WeakKeyDictionary[AsyncGenerator[Any, Any], None] | None = None

    def time(self) -> float:
        return self.nanoseconds / 1e9

    def get_debug(self) -> bool:
        return False

    def is_running(self) -> bool:
        return True

    def is_closed(self) -> bool:
        return False

    def get_task_factory(self) -> None:
        return None

    def refusal(self, message: str) -> WorkflowCodeError:
        """Returns the error for I/O that the running code has attempted."""
        place = _refusals.place_of_call(WorkflowLoop.run.__code__)
        self.note_refusal(place, message)
        return _refusals.create(message, place)

    def note_refusal(self, place: str, message: str) -> None:
        """Receives each refusal before it is raised."""

    def group_failed(self, problem: BaseException) -> None:
        """Receives the exception for which a `TaskGroup` is about to cancel a task."""

    def note_handling(self, branch: Branch) -> None:
        """A running task that handles the run's cancellation has heard of it, whichever way it came."""
        if self.has_heard and _is_run_cancelled(sys.exception()):
            if branch.has_heard_in_passing or not branch.has_heard:
                branch.has_heard_in_passing = isinstance(sys.exception(), _StoppedError) and self.is_in_cleanup()
            branch.has_heard = True
        elif branch.has_heard_in_passing and sys.exception() is None:
            branch.has_heard = branch.has_heard_in_passing = False
        elif _is_interrupting_body(branch.failed_group) and sys.exception() is None:
            # Only its group has heard, so its next call is no cleanup.
            is_cleanup = branch.cleaner is not None or branch.cleans_for is not None or self.is_in_cleanup()
            branch.has_heard = branch.has_heard and is_cleanup

    def is_in_cleanup(self) -> bool:
        """Whether the running task is in cleanup code."""
        return False

    def handles_cancellation(self) -> bool:
        """Whether the running task is in the handler of a cancellation."""
        return False

    def owe_if_cleaned(self, branch: Branch) -> bool:
        """Makes the cancellation of the running, spared task owed. Returns false if the task is still in cleanup."""
        if self.handles_cancellation() or self.is_in_cleanup():
            return False
        if branch.cleans_for is not None and self.waits_in_cleanup(branch.cleans_for):
            return False
        branch.owed, branch.owed_depth = max(1, branch.cancelling()), 0
        branch.has_left_cleanup = branch.was_cancelled = True
        return True

    def note_siblings(self, problem: BaseException, tasks: list[Any]) -> None:
        """Receives the tasks whose outcomes an exception hides."""

    async def is_patched(self, change: str) -> bool:
        """Whether the run follows a change of the SDK's own."""
        return True

    def waits_in_cleanup(self, branch: Branch) -> bool:
        """Whether a suspended task is in cleanup code, or works for such code."""
        return False

    def is_in_handler(self, branch: Branch) -> bool:
        """Whether the current task runs for the handler of a call's failure or of a cancellation."""
        return False

    def cause_of_calls(self, branch: Branch) -> Exception | None:
        """In a replay, returns the error of the function's own that the running task cleans up after."""
        return None

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        problem = context.get("exception")
        if not isinstance(problem, asyncio.CancelledError | RunCancelled):
            log.error("in a workflow: %s", context["message"], exc_info=problem)

    def call_soon(self, callback: Any, *args: Any, context: Context | None = None) -> asyncio.Handle:  # type: ignore[override]
        handle = asyncio.Handle(callback, args, self, context)
        # Even if it is refused below, or the task behind it could never end.
        self._ready.append(handle)
        if not self.is_in_turn and not self.is_over:
            raise WorkflowCodeError(
                "a workflow can only be woken by its own code; do not share events, locks, queues or futures with "
                "steps or other runs, and send a signal instead"
            )
        return handle

    def call_soon_threadsafe(self, callback: Any, *args: Any, context: Context | None = None) -> asyncio.Handle:  # type: ignore[override]
        if asyncio._get_running_loop() is not self:
            _refuse("threads")(self)
        return self.call_soon(callback, *args, context=context)

    def run_in_executor(self, executor: Any, func: Any, *args: Any) -> asyncio.Future[Any]:  # type: ignore[override]
        if (caller := sys._getframe(1).f_globals.get("__name__")) not in inline_executor_callers:
            if _agent_frameworks.lacks_langgraph_adapter(caller):
                remedy = _agent_frameworks.LANGGRAPH_REMEDY
                raise self.refusal(f"LangChain would call a plain function on a thread; {remedy}")
            _refuse("threads")(self)
        # A plain `def` step returns a coroutine here.
        if isinstance(result := func(*args), Coroutine):
            return self.create_task(result)
        future = self.create_future()
        future.set_result(result)
        return future

    def create_future(self) -> asyncio.Future[Any]:
        # The other thread's callback would swallow its refusal, and the run would wait forever.
        if (caller := sys._getframe(1)).f_code is _WRAP_FUTURE and not caller.f_locals["future"].done():
            _refuse("threads")(self)
        future = OrderedFuture(loop=self)
        future.number = self._created = self._created + 1
        return future

    def create_task(self, coro: Any, *, name: str | None = None, context: Context | None = None, **_: Any) -> Branch:
        if _is_for_as_completed():
            coro.close()
            raise WorkflowCodeError(
                "asyncio.as_completed starts coroutines in a random order; pass it tasks from asyncio.create_task"
            )
        parent = asyncio.current_task(self)
        # The default name counts the tasks of the whole process.
        branch = Branch(coro, self, f"Task-{self._created + 1}" if name is None else name, context)
        branch.number = self._created = self._created + 1
        branch.scope = self.root
        if isinstance(parent, Branch):
            self.note_handling(parent)
            branch.scope, branch.has_heard = parent.scope, parent.has_heard
            branch.hearer = parent.hearer
            branch.path = (*parent.path, branch.number)[:8]
            branch.places, parent.children = (parent.children, *parent.places)[:8], parent.children + 1
            if self.observe_task is not None:
                self.observe_task(parent, branch)
            branch.cleaner = parent if _is_run_cancelled(sys.exception()) else parent.cleaner
            branch.cause, branch.is_of_handler = self.cause_of_calls(parent), self.is_in_handler(parent)
            branch.cleans_for = parent.cleans_for or (parent if self.is_in_cleanup() else None)
            if branch.cleans_for is not None:
                branch.cleans_for.helpers += 1
            if parent.is_spared and self.owe_if_cleaned(parent):
                branch.cancel()
                self.call_soon(parent.deliver_owed)
        self.branches[branch.number] = branch
        # Not `asyncio.Task`, which nest_asyncio replaces.
        super(Branch, branch).add_done_callback(self.branch_ended)
        return branch

    def branch_ended(self, branch: Branch) -> None:
        """Runs before any other callback of a finished task."""
        del self.branches[branch.number]
        if branch.cleans_for is not None:
            branch.cleans_for.helpers -= 1
        if self.has_heard and branch.cancelled():
            branch.fail_if_stopped()
        branch.pass_on_hearing()
        if self.is_replaying and not branch.cancelled():
            # If nothing retrieves its exception, the first execution has already logged that.
            branch.exception()

    def run(self, function: Callable[[], None]) -> None:
        """Calls a function with this loop as the running one."""
        outer, hooks = asyncio._get_running_loop(), sys.get_asyncgen_hooks()
        self.program_loop = outer.program_loop if isinstance(outer, WorkflowLoop) else outer
        asyncio._set_running_loop(self)
        sys.set_asyncgen_hooks(self._keep_generator, self._finalize_generator)
        try:
            function()
        finally:
            sys.set_asyncgen_hooks(*hooks)
            asyncio._set_running_loop(outer)

    def _keep_generator(self, generator: AsyncGenerator[Any, Any]) -> None:
        self.note_generator(generator)
        # The collector would finalize it at a different point in each replay.
        if len(self._generators) >= self._generators_max:
            self._generators = [each for each in self._generators if getattr(each, "ag_frame", None)]
            self._generators_max = 64 + 2 * len(self._generators)
        self._generators.append(generator)

    def note_generator(self, generator: Any) -> None:
        """Receives each async generator before its start."""

    def release_generators(self, is_released: Callable[[Any], bool]) -> None:
        """Closes these generators when their last reference goes, as asyncio does."""
        if released := {each: None for each in self._generators if is_released(each)}:
            self._released_generators = self._released_generators or weakref.WeakKeyDictionary()
            self._released_generators.update(released)
            self._generators = [each for each in self._generators if each not in released]

    def _finalize_generator(self, generator: AsyncGenerator[Any, Any]) -> None:
        # A collection runs outside the loop, and at a different point in each replay.
        if asyncio._get_running_loop() is self:
            self.create_task(_close_generators([generator]))
        else:
            self._generators.append(generator)

    def awaits_cancellation(self) -> bool:
        """Whether a cancelled task needs another turn to end. anyio spins until it has, so this turn must not wait."""
        return False

    def hold_cancellations(self, tasks: list[Branch]) -> set[Branch]:
        """Returns those of the tasks that get a grace period, and are cancelled after it."""
        return set()

    def release_interruptions(self) -> None:
        """Delivers the cancellations and timeouts that need not wait for cleanup any longer."""

    def cleaning_tasks(self) -> set[Branch]:
        """Returns the tasks that clean up after the run's cancellation, and those that wait for them."""
        # A cancellation would spread from a task to those that it waits for.
        spared = {branch for branch in self.branches.values() if not branch.done() and branch._is_cleaning_up()}
        left = list(spared)
        while left:
            branch = left.pop()
            for callback, watcher in (*branch._watchers, (None, branch.caller or branch)):
                if watcher not in spared and not _is_interrupting_body(getattr(callback, "__self__", None)):
                    spared.add(watcher)
                    left.append(watcher)
        return spared

    def _cancel_cleaned_tasks(self) -> None:
        waiting, self.cleaning = self.cleaning, []
        spared = self.cleaning_tasks()
        held = self.hold_cancellations([branch for branch, group in waiting if group is None and branch not in spared])
        for branch, group in waiting:
            if group is not None and not _is_interrupting_body(group):
                continue
            if branch in spared:
                self.cleaning.append((branch, group))
            elif branch not in held:
                branch.cancel()

    def drain(self) -> bool:
        """Runs callbacks until every task waits or the loop is held. Returns false if that does not happen."""
        ready = self._ready
        for rounds in range(_ROUNDS_MAX):
            if not ready and self.cleaning:
                self._cancel_cleaned_tasks()
            if not ready:
                self.release_interruptions()
            if not ready or (rounds % 1_000 == 999 and self.awaits_cancellation()):
                return True
            for _ in range(len(ready)):
                handle = ready.popleft()
                if not handle._cancelled:
                    try:
                        handle._run()
                    except SystemExit as problem:
                        # Its task has failed with it, which must not end the node.
                        if is_interrupt(problem):
                            raise
                    if self.is_held:
                        return True
        return False

    def unwind(self) -> None:
        """Ends all tasks and generators now. Their calls have no effect any more."""
        self._generators += self._released_generators or ()
        self._released_generators = None
        for _ in range(_UNWINDINGS_MAX):
            if not self.branches:
                if not self._generators:
                    break
                self.create_task(_close_generators(self._generators))
                self._generators = []
            else:
                for branch in list(self.branches.values()):
                    branch.cancel()
            if not self.drain():
                break
        if self.branches:
            log.warning("a workflow's task keeps catching CancelledError, so its memory cannot be freed")
            # If its tasks were collected, their `finally` blocks could run inside another workflow, or block the exit.
            ctypes.pythonapi.Py_IncRef(ctypes.py_object(self))
        self._ready.clear()


_REFUSED = {
    "subprocesses": "subprocess_exec subprocess_shell",
    "signal handlers": "add_signal_handler remove_signal_handler",
    "file descriptors": "add_reader add_writer connect_read_pipe connect_write_pipe",
    "the network": "getaddrinfo getnameinfo create_connection create_server create_datagram_endpoint start_tls "
    "create_unix_connection create_unix_server sock_connect sock_accept sock_recv sock_recv_into sock_sendall",
    "the event loop's controls": "run_forever run_until_complete stop close set_task_factory",
}
for _what, _methods in _REFUSED.items():
    for _method in _methods.split():
        setattr(WorkflowLoop, _method, _refuse(_what))
_Gathering.__init__ = _order_gathering


async def _close_generators(generators: list[AsyncGenerator[Any, Any]]) -> None:
    for generator in generators:
        with contextlib.suppress(Exception, asyncio.CancelledError):
            await generator.aclose()
