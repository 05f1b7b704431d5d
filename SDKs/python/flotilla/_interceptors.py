"""The hook around client calls, workflows, handlers and steps."""

import asyncio
import functools
import inspect
from collections.abc import Awaitable, Callable, Mapping, MutableMapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import FrozenInstanceError, dataclass
from typing import Any, Literal, TypeVar, cast

from . import _headers
from ._encoding import warn
from ._execution import Execution

T = TypeVar("T")

Kind = Literal["start", "signal", "update", "query", "child", "workflow", "handler", "step"]


@dataclass(slots=True)
class InterceptedCall:
    """What an interceptor runs around."""

    kind: Kind
    #: The name of the workflow, the message or the step.
    name: str
    #: The run that the call goes to, or belongs to. A generated ID is None until the start has returned.
    workflow_id: str | None
    #: Read-only unless the call is outgoing. A query sends none.
    headers: MutableMapping[str, str]
    #: The `traceparent` of a start or a workflow.
    traceparent: str | None = None
    #: Set before the block ends if the call has no outcome here, because its run has left this process's memory.
    is_suspended: bool = False

    @property
    def is_outgoing(self) -> bool:
        """Whether the call is a request, and not the code that serves one."""
        return self.kind not in ("workflow", "handler", "step")


#: A function that returns a context manager, which is entered around a call.
Interceptor = Callable[[InterceptedCall], AbstractContextManager[object]]

_UNINTERCEPTED = nullcontext()


class _Chain:
    """Enters interceptors in their order. Unlike `ExitStack`, it lets none of them suppress an exception."""

    def __init__(self, interceptors: Sequence[Interceptor], call: InterceptedCall, execution: Execution | None) -> None:
        self._interceptors = interceptors
        self._call = call
        self._execution = execution
        self._entered: list[AbstractContextManager[object]] = []

    def __enter__(self) -> InterceptedCall:
        try:
            for interceptor in self._interceptors:
                manager = interceptor(self._call)
                if not isinstance(manager, AbstractContextManager):
                    raise TypeError(f"the interceptor {interceptor!r} must return a context manager, not {manager!r}")
                manager.__enter__()
                self._entered.append(manager)
        except BaseException as problem:
            self._leave(problem)
            raise
        return self._call

    def __exit__(self, kind: object, problem: BaseException | None, traceback: object) -> None:
        self._leave(self._outcome(problem))

    def _outcome(self, problem: BaseException | None) -> BaseException | None:
        """Returns the error that interceptors see. The SDK also uses cancellations to unwind code."""
        execution, is_cancelled = self._execution, isinstance(problem, asyncio.CancelledError)
        if execution is None:
            return problem
        if execution.is_over and (is_cancelled or self._call.kind != "step"):
            self._call.is_suspended = True
            return None
        if self._call.kind == "workflow":
            if execution.continuation is not None and is_cancelled:
                return None
            if execution.handlers is not None and execution.handlers.failure is not None:
                return execution.handlers.failure
        return problem

    def _leave(self, problem: BaseException | None) -> None:
        while self._entered:
            manager = self._entered.pop()
            try:
                if problem is None:
                    manager.__exit__(None, None, None)
                elif manager.__exit__(type(problem), problem, problem.__traceback__):
                    warn(f"an interceptor cannot suppress the error of {self._call.kind} '{self._call.name}'")
            except BaseException as replacement:
                # `contextlib` sets the traceback of the exception that it passes on, which a frozen one refuses.
                if problem is None or not isinstance(replacement, FrozenInstanceError):
                    self._leave(replacement)
                    raise


def checked(interceptor: Interceptor) -> Interceptor:
    """Refuses what cannot be an interceptor, before it fails a run."""
    if callable(interceptor) and not inspect.isgeneratorfunction(interceptor):
        inner = inspect.unwrap(interceptor)
        if not inspect.iscoroutinefunction(inner) and not inspect.isasyncgenfunction(inner):
            return interceptor
    raise TypeError(f"{interceptor!r} is not an interceptor; decorate a plain def with @contextlib.contextmanager")


def outgoing(
    interceptors: Sequence[Interceptor],
    kind: Kind,
    name: str,
    workflow_id: str | None,
    headers: Mapping[str, str] | None = None,
    execution: Execution | None = None,
    traceparent: str | None = None,
) -> AbstractContextManager[InterceptedCall | None]:
    """Returns the block around a request. It gives None if there are no interceptors."""
    if not interceptors:
        return _UNINTERCEPTED
    return _Chain(interceptors, InterceptedCall(kind, name, workflow_id, dict(headers or {}), traceparent), execution)


def _incoming(execution: Execution, kind: Kind, name: str) -> _Chain:
    headers = cast(MutableMapping[str, str], _headers.current(execution))
    traceparent = execution.facts.get("traceparent") if kind == "workflow" else None
    call = InterceptedCall(kind, name, execution.info.id, headers, traceparent)
    return _Chain(execution.host.interceptors, call, execution)


async def around(execution: Execution, kind: Kind, name: str, function: Callable[[], Awaitable[T]]) -> T:
    """Awaits a workflow function, a handler or a step inside the interceptors."""
    with _incoming(execution, kind, name):
        return await function()


def around_step(execution: Execution, name: str, function: Callable[[], Any], is_async: bool) -> Callable[[], Any]:
    """Returns the function of one attempt with the interceptors, which run on its thread."""
    if is_async:
        return functools.partial(around, execution, "step", name, function)
    return functools.partial(_call, execution, name, function)


def _call(execution: Execution, name: str, function: Callable[[], Any]) -> Any:
    chain = _incoming(execution, "step", name)
    chain.__enter__()
    try:
        result = function()
    except BaseException as problem:
        chain.__exit__(None, problem, None)
        raise
    if inspect.isawaitable(result):
        # A lambda or a decorator has hidden an async function, which continues in the same context.
        return _finish(chain, result)
    chain.__exit__(None, None, None)
    return result


async def _finish(chain: _Chain, rest: Awaitable[T]) -> T:
    try:
        result = await rest
    except BaseException as problem:
        chain.__exit__(None, problem, None)
        raise
    chain.__exit__(None, None, None)
    return result
