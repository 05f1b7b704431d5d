"""Parts of a workflow function that the engine runs: compensation and maps."""

import asyncio
import contextvars
from collections.abc import Awaitable, Callable, Iterable, Mapping, Set
from dataclasses import dataclass
from types import TracebackType
from typing import Any, Generic, Literal, ParamSpec, Self, TypeVar

from . import _cleanup, _failures
from . import _frames as frames
from ._calls import Call
from ._continuation import is_shielded
from ._decoding import parse
from ._encoding import encode, options
from ._execution import Execution, outcome_of, required, running
from ._loop import Branch, Scope, is_abort
from ._records import patched
from ._steps import AnyStep, Step
from .errors import InvalidInput, RunCancelled, Unencodable, WrongState

P = ParamSpec("P")
T = TypeVar("T")
R = TypeVar("R")

# Histories from before this patch left a saga normally, although its tasks were cancelled during `asyncio.wait`.
_MISSED_PATCH = "flotilla.compensate-after-wait"
# Histories from before this patch counted a wrapped cancellation as the failure of a map's branch.
_WRAPPED_PATCH = "flotilla.cancel-map-when-wrapped"
# Histories from before this patch gave `CompensationFailed` no changed or wrapped error as its `cause`.
_CAUSE_PATCH = "flotilla.saga-cause"
_UNDO_OUTSIDE = "undo works only in workflow code inside its compensating block"


class Compensation:
    """Collects undo steps. Create it with `async with flotilla.compensating()`."""

    # An adapter sets these for a framework whose exceptions also steer its own code.
    _note_undo: Callable[[Scope], None] | None = None
    _is_failure: Callable[[Scope, BaseException], bool] | None = None

    def __init__(self) -> None:
        self._scope: Scope | None = None
        self._undos: list[int] = []

    async def __aenter__(self) -> Self:
        if self._scope is not None:
            raise WrongState("a compensating block cannot be entered twice")
        self._execution = required("compensating")
        call = self._execution.call(frames.COMPENSATING)
        # A cancellation is for the calls inside the block.
        call.is_cancellable = False
        call.enter = lambda _: call.resolve(frames.VALUE, 0, b"", b"")
        await call.reply()
        self._missed_before = call.branch.missed_cancellation
        self._depth = _cleanup.depth()
        self._joins = bool(call.enter_flags & frames.JOINS)
        self._scope = call.branch.scope = Scope(call.number, call.branch.scope, "saga")
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, problem: BaseException | None, traceback: TracebackType | None
    ) -> None:
        execution, scope = self._execution, self._scope
        if execution.is_over or scope is None or scope.outer is None:
            return
        if problem is not None and self._is_failure is not None and not self._is_failure(scope, problem):
            problem = None
        branch = execution.branch()
        missed = branch.missed_cancellation if self._missed_before is None else None
        if problem is None and missed is not None and not branch.owed and await patched(_MISSED_PATCH):
            branch.has_heard = True
            await self.__aexit__(type(missed), missed, missed.__traceback__)
            raise missed
        if branch.scope is scope:
            branch.scope = scope.outer
        execution.pause_if_refused(problem)
        if problem is not None:
            scope.kind = "failing saga"
        has_handlers = execution.handlers is not None and execution.handlers.release(scope)
        has_tasks = problem is not None and (self._joins or has_handlers) and bool(_tasks_in(scope, execution))
        has_new_cause = problem is not None and _failures.has_revised_cause(problem)
        execution.pause_if_bug(problem, is_thrown_next=not has_tasks and not has_new_cause)
        if has_tasks:
            await _end_tasks_in(scope, execution, branch, problem is not None and is_abort(problem, branch))
        is_revised = not (has_new_cause and self._undos) or await execution.is_patched(_CAUSE_PATCH)
        call = execution.calls[scope.number] = Call(execution, scope.number, branch)
        call.is_cancellable = False
        execution.leave(scope, problem, is_revised)
        _failures.mark_reported(problem)
        try:
            await call.reply()
        finally:
            # This method is no cleanup of the user's, which is still to come.
            branch.owed_depth = self._depth
            for number in self._undos:
                execution.invocations.pop(number, None)

    def undo(self, step: AnyStep[P], /, *args: P.args, **kwargs: P.kwargs) -> None:
        """Registers a step that runs if the block raises.

        Without a retry policy or `at_most_once`, it is retried until it succeeds. In a handler that outlasts its
        successful block, this does nothing.
        """
        if not isinstance(step, Step):
            raise TypeError(f"undo takes a step and its arguments, as in undo(refund, order), not {step!r}")
        if self._scope is None or running() is not self._execution:
            raise WrongState(_UNDO_OUTSIDE)
        execution, saga = self._execution, self._scope
        task = None if execution.handlers is None else asyncio.current_task(execution)
        handler = task.scope.handler() if isinstance(task, Branch) else None
        if not saga.is_open:
            if saga.kind == "saga" and saga.contains(handler):
                return
            raise WrongState(_UNDO_OUTSIDE)
        if handler is not None and not handler.contains(saga) and not saga.contains(handler):
            raise WrongState("the saga would not wait for this handler; register the handler inside its block")
        kept = step._kept(args, kwargs)
        number = execution.last_number = execution.last_number + 1
        step._check_arguments(execution, *kept)
        description = step._describer.describe(*kept)
        execution.post(
            frames.UNDO, number, self._scope.number, name=step.name, options=step._options, payload=description
        )
        step._bind(execution, number, *kept)
        self._undos.append(number)
        saga.has_undos = True
        if self._note_undo is not None:
            self._note_undo(saga)


def _tasks_in(scope: Scope, execution: Execution) -> list[Branch]:
    own = execution.branch()
    return [
        task
        for task in execution.branches.values()
        if scope.contains(task.scope) and task.caller is None and task is not own
    ]


async def _end_tasks_in(scope: Scope, execution: Execution, branch: Branch, aborts: bool) -> None:
    """Cancels the tasks of a failed block, and waits for them. A running step may still register its undo step."""
    while tasks := _tasks_in(scope, execution):
        # Like a call of the engine, this delays a cancellation of the waiting task.
        ended = Call(execution, 0, branch)
        ended.is_cancellable = False
        left = set(tasks)

        def note_end(task: Branch, left: set[Branch] = left, ended: Call = ended) -> None:
            left.discard(task)
            if not left:
                ended.resolve(frames.VALUE, 0, b"", b"")

        for task in tasks:
            task.add_done_callback(note_end)
            task.is_aborted = aborts
        outlasts = execution.outlasts_function if aborts else None
        execution.cancel_leftovers([each for each in tasks if not (outlasts and outlasts(each))])
        await ended


def compensating() -> Compensation:
    """Returns a block for `async with`. If it raises or is cancelled, its undo steps run in reverse order.

    Before that, the tasks and handlers that the block has started are cancelled, and their running steps finish.
    A handler's registration ends with the block, even if that succeeds.
    """
    return Compensation()


@dataclass(frozen=True)
class MapResults(Generic[R]):
    """The outcomes of a map's branches, by the index of their item. Branches that did not finish are in neither."""

    successes: dict[int, R]
    failures: dict[int, BaseException]
    end: Literal["completed", "enoughSucceeded", "tooManyFailed"]

    @property
    def values(self) -> list[R]:
        """The results of the successful branches, in the order of their items."""
        return list(self.successes.values())

    def get(self) -> list[R]:
        """Returns `values`, or raises the first failure if too many branches have failed."""
        if self.end == "tooManyFailed":
            raise next(iter(self.failures.values()), InvalidInput("'until' asks for more successes than branches"))
        return self.values


def _in_order(items: Iterable[Any]) -> list[Any]:
    listed = sorted(items, key=encode)
    try:
        return sorted(listed)
    except TypeError:
        return listed


def _tolerance(count: int, tolerates: int | None, until: int | None) -> int:
    """Returns the number of failures that the engine lets a map survive."""
    if until is None:
        return tolerates or 0
    return max(0, min(count - until, count if tolerates is None else tolerates))


async def _hidden_cancellation(execution: Execution, problem: Exception) -> RunCancelled | None:
    """Returns the run's cancellation, if the engine would take a branch's wrapper of it for a failure."""
    if not execution.has_heard or execution.is_over or isinstance(_failures.decisive(problem), RunCancelled):
        return None
    if execution.has_failed or execution.branch().cancelling() or is_shielded.get():
        return None
    cancellation = _failures.wrapped_cancellation(problem)
    return cancellation if cancellation is not None and await patched(_WRAPPED_PATCH) else None


async def map(
    function: Callable[[T], Awaitable[R]],
    items: Iterable[T],
    *,
    name: str = "map",
    key: Callable[[T], object] | None = None,
    concurrency: int | None = None,
    tolerates: int | None = None,
    until: int | None = None,
) -> MapResults[R]:
    """Runs a function for each item in concurrent branches, whose steps have names of their own.

    The other branches are cancelled after more than `tolerates` failures, or after `until` successes. A branch is
    identified by its index, or by `key(item)`. The elements of a set and the keys of a dict are their own keys, and
    are taken in sorted order.
    """
    execution, context = required("map"), contextvars.copy_context()
    is_unordered = isinstance(items, Set | Mapping)
    listed = _in_order(items) if is_unordered else list(items)
    keys = [key(item) for item in listed] if key else listed if is_unordered else None
    try:
        payload = encode(listed) if keys is None else b""
    except Unencodable:
        # Such items cannot be compared in a replay.
        payload = b""
    count = len(listed) if keys is None else None
    settings = options(count=count, keys=keys, concurrency=concurrency, tolerates=tolerates, until=until)
    call = execution.call(frames.MAP, name, settings, payload)
    execution.last_number += len(listed)
    branches: dict[int, Branch] = {}
    # A task that referred to `branches` would form a cycle.
    scopes: list[Scope] = []
    has_heard = call.branch.has_heard
    problems: list[Exception] = []
    wrappers: list[Exception] = []
    unfinished = len(listed)

    async def run(item: T) -> R:
        nonlocal unfinished
        try:
            return await function(item)
        except Exception as problem:
            if (cancellation := await _hidden_cancellation(execution, problem)) is not None:
                wrappers.append(problem)
                raise cancellation from None
            problems.append(problem)
            # The engine cancels the other branches as soon as it learns of this failure.
            if len(problems) == _tolerance(len(listed), tolerates, until) + 1 and unfinished > 1 and concurrency != 1:
                for each in problems:
                    execution.pause_if_refused(each)
                for scope in scopes:
                    scope.has_failed_sibling = True
            raise
        finally:
            unfinished -= 1

    def enter(number: int) -> None:
        index = number - call.number - 1
        branches[index] = execution.start_scope(number, call, run(listed[index]), context.copy(), has_heard)
        scopes.append(branches[index].scope)

    call.enter = enter
    try:
        outcome = parse(await call.reply())
    except RunCancelled:
        if wrappers:
            # Code around the map may catch its own class.
            raise wrappers[0] from wrappers[0].__cause__
        raise
    finally:
        # Their tracebacks refer to these lists.
        problems.clear()
        wrappers.clear()
    results = list(enumerate(outcome["results"]))
    first = next((outcome_of(branches[index]) for index, result in results if result is False), None)
    if outcome["end"] == "tooManyFailed" and first is not None:
        execution.note_siblings(first, [branches.get(index) for index, result in results if result is None])
    return MapResults(
        {index: branches[index].result() for index, result in results if result},
        {
            index: error
            for index, result in results
            if result is False and (error := outcome_of(branches[index])) is not None
        },
        outcome["end"],
    )
