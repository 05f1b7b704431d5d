"""Steps and their retry policies."""

import asyncio
import contextvars
import functools
import inspect
import sys
import types
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Concatenate, Generic, ParamSpec, Protocol, Self, TypeVar, overload

from . import _agent_frameworks, _cleanup, _defaults, _django, _dropped_calls, _field_sets, _refusals
from . import _frames as frames
from ._annotations import Annotation
from ._attempts import Invocation, NestedCalls, current
from ._captures import cells_of
from ._codec import Codec
from ._continuation import is_shielded
from ._encoding import Duration, duration, encode, options, present
from ._execution import Execution, running
from ._fingerprints import Describer
from ._loop import Branch
from ._nested_keys import noted
from ._records import patched, sleep
from ._shield import shield
from ._signatures import signature_of
from ._step_hazards import Hazards
from ._summaries import summarized
from ._unions import mix_up
from ._wrappers import warn_if_wrapped
from .errors import FlotillaError, InvalidInput, RunCancelled

P = ParamSpec("P")
Q = ParamSpec("Q")
R = TypeVar("R")
T = TypeVar("T")

# Histories from before these patches lack the cleanup steps that a cancellation has hit.
_CLEANUP_PATCH = "flotilla.cleanup-after-cancellation"
_OWED_PATCH = "flotilla.cleanup-after-timeout"
_SHAPES_MAX = 64
_ANYIO_THREADS = "anyio._backends._asyncio"


@dataclass(frozen=True)
class Retry:
    """The number of attempts, the backoff and the timeouts of a step. Attempts are counted across failovers."""

    #: The maximum number of attempts, including the first. None retries forever.
    attempts: int | None
    #: The backoff before the second attempt. The default is 0.1 s.
    delay: Duration | None = None
    #: The growth of the backoff. The default is 2.
    factor: float | None = None
    #: The longest backoff. The default is 60 s.
    max_delay: Duration | None = None
    #: The largest fraction by which a backoff is randomly shortened. The default is 0.2.
    jitter: float | None = None
    attempt_timeout: Duration | None = None
    #: The longest time between two calls of `StepContext.heartbeat`.
    heartbeat_timeout: Duration | None = None
    #: The time limit for all attempts together.
    total_timeout: Duration | None = None
    #: Whether cancelling the run also cancels a running attempt.
    cancel_with_run: bool = False
    #: Exceptions of these classes are not retried.
    never: tuple[type[BaseException], ...] = ()
    #: Returns whether an exception may be retried.
    retry_if: Callable[[BaseException], bool] | None = None
    #: Returns the delay that an exception asks for, or None for the backoff. `max_delay` and `jitter` do not apply.
    retry_after: Callable[[BaseException], Duration | None] | None = None

    def __post_init__(self) -> None:
        if self.attempts is not None and self.attempts < 1:
            raise InvalidInput(f"attempts must be at least 1, or None for no limit, not {self.attempts}")

    def _allows(self, problem: BaseException) -> bool:
        return not isinstance(problem, self.never) and (self.retry_if is None or self.retry_if(problem))

    def _json(self) -> dict[str, Any]:
        return {"attempts": self.attempts} | present(
            delay=duration(self.delay),
            factor=self.factor,
            maxDelay=duration(self.max_delay),
            jitter=self.jitter,
            attemptTimeout=duration(self.attempt_timeout),
            heartbeatTimeout=duration(self.heartbeat_timeout),
            totalTimeout=duration(self.total_timeout),
            cancelWithRun=self.cancel_with_run or None,
        )


class _TakesSelf(Protocol):
    def __call__(_, /, self: Any, *args: Any, **kwargs: Any) -> Any: ...


class _TakesCls(Protocol):
    def __call__(_, /, cls: Any, *args: Any, **kwargs: Any) -> Any: ...


class Step(Generic[P, R]):
    """A function whose outcome is recorded when a workflow awaits it.

    Anywhere else it is a plain call. Async code always awaits it. Synchronous code gets the result of a `def` step.
    """

    _is_transactional = False
    _summary: Callable[..., str] | None = None
    # With `__code__`, these make `inspect` take a step for a function.
    __defaults__ = __kwdefaults__ = None

    def __init__(self, function: Callable[..., Any], name: str | None, retry: Retry | None, at_most_once: bool) -> None:
        #: `staticmethod` or `classmethod`, if that decorator is below the step's.
        self._method_kind: type | None = None
        if isinstance(function, staticmethod | classmethod):
            self._method_kind, function = type(function), function.__func__
        if not callable(function):
            raise TypeError(f"a step must be a function, not {function!r}; pass a name as name=")
        inner = function.func if isinstance(function, functools.partial) else function
        if inspect.isasyncgenfunction(inner) or inspect.isgeneratorfunction(inner):
            raise TypeError(f"a step cannot be a generator, as {function!r} is; use flotilla.emit to stream values")
        functools.update_wrapper(self, inner, updated=())
        #: The undecorated function.
        self.function = function
        #: The name in the history.
        self.name: str = getattr(inner, "__name__", type(inner).__name__) if name is None else name
        self._is_async = inspect.iscoroutinefunction(function)
        self._result = Annotation(inner, "return")
        self._result.warn()
        # Other code captures settings, which may differ between processes.
        self._describer = Describer(function, cells_of(inner, Execution.run.__code__) if running() else {})
        #: The shapes of the calls that fit the function. Copies of this step share the set.
        self._shapes: set[tuple[object, ...]] = set()
        self._hazards = Hazards()
        self._configure(None, retry, at_most_once)

    def _configure(self, key: object, retry: Retry | None, at_most_once: bool, **further: object) -> None:
        if retry is not None and not isinstance(retry, Retry):
            raise TypeError(f"retry must be a flotilla.Retry, not {retry!r}")
        self._key, self._retry, self._at_most_once = key, retry, at_most_once
        self._options = options(
            key=key, retry=retry._json() if retry else None, atMostOnce=at_most_once or None, **further
        )

    def _copy(self) -> Self:
        copy = object.__new__(type(self))
        vars(copy).update(vars(self))
        return copy

    def options(
        self,
        *,
        name: str | None = None,
        key: object = None,
        retry: Retry | None = None,
        at_most_once: bool | None = None,
        summary: Callable[..., str] | None = None,
    ) -> Self:
        """Returns this step with other options. A `key` identifies a call by a value instead of its position."""
        copy = self._copy()
        copy.name = self.name if name is None else name
        if summary is not None:
            if not callable(summary) or inspect.iscoroutinefunction(summary):
                raise TypeError(f"summary must be a plain function of the step's arguments, not {summary!r}")
            copy._summary = summary
        copy._configure(
            self._key if key is None else key,
            retry or self._retry,
            self._at_most_once if at_most_once is None else at_most_once,
        )
        return copy

    # A type checker does not tell a descriptor the kind of its method, so the first parameter decides.
    @overload
    def __get__(self: _TakesCls, instance: object, owner: type | None = None, /) -> "_BoundStep[P, R]": ...
    @overload
    def __get__(self, instance: None, owner: type, /) -> Self: ...
    @overload
    def __get__(self: _TakesSelf, instance: object, owner: type | None = None, /) -> "_BoundStep[P, R]": ...
    @overload
    def __get__(
        self: Callable[Concatenate[T, Q], Any], instance: T, owner: type | None = None, /
    ) -> "_BoundStep[P, R]": ...
    @overload
    def __get__(self, instance: object, owner: type | None = None, /) -> Self: ...
    def __get__(self, instance: object, owner: type | None = None, /) -> Any:
        if self._method_kind is classmethod:
            instance = owner or type(instance)
        if instance is None or self._method_kind is staticmethod:
            return self
        bound = self._copy()
        bound.function = vars(bound)["__wrapped__"] = types.MethodType(self.function, instance)
        if self._summary is not None:
            bound._summary = functools.partial(self._summary, instance)
        bound._describer = self._describer.bound_to(instance)
        return bound

    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> Coroutine[Any, Any, R]:
        loop = asyncio._get_running_loop()
        if type(loop) is Execution:
            if self._hazards.calls_left > 0:
                warn_if_wrapped(self)
            if loop.guard_step is not None:
                recorded = loop.guard_step(self, loop, args, kwargs)
            else:
                recorded = self._record(loop, args, kwargs)
            # Python's warning of a call that is never awaited shows this name.
            recorded.__qualname__ = self.name  # type: ignore[attr-defined]
            loop.newest_step = _dropped_calls.watch(recorded, self.name, sys._getframe(1))
            return recorded
        if self._at_most_once and (outer := current.get()) is not None and outer.check_nested is not None:
            outer.check_nested(self.name)
        if (outer := current.get()) is not None and outer.check_key is not None:
            function, self = noted(self.name, self.function, self._is_async), self._copy()
            self.function = function
        caller = sys._getframe(1).f_globals.get("__name__")
        if caller in _django.CALLERS and not _can_await(sys._getframe(1)):
            function = sys.modules["asgiref.sync"].async_to_sync(self.function) if self._is_async else self.function
            return function(*args, **kwargs)  # type: ignore[no-any-return]
        if self._is_async and loop is None and caller == _ANYIO_THREADS:
            # Starlette takes a step for a plain function, and would drop the coroutine.
            run = sys.modules["anyio"].from_thread.run
            return run(functools.partial(self.function, *args, **kwargs))  # type: ignore[no-any-return]
        if caller == "asyncio.events" and loop is not None and not self._is_async and not asyncio.current_task():
            # Nothing awaits a callback of the loop.
            return self.function(*args, **kwargs)  # type: ignore[no-any-return]
        # A plain function cannot await, and may not know that it runs on an event loop.
        attempt = current.get() if self._is_async or loop is not None else None
        if attempt is None or attempt.is_answered or _can_await(sys._getframe(1)):
            if loop is not None and not self._is_async and not self._expects_result(sys._getframe(1)):
                return _dropped_calls.logged(self._call_nested(args, kwargs, None), self.name)
            return _dropped_calls.logged(self.function(*args, **kwargs), self.name)
        calls = attempt.nested_calls = attempt.nested_calls or NestedCalls()
        key = object()
        call = self._call_nested(args, kwargs, lambda: calls.pop(key, None))
        calls[key] = (self.name, call)
        return call

    def _expects_result(self, caller: types.FrameType) -> bool:
        name = getattr(self, "__name__", self.name)
        return not _can_await(caller) and _dropped_calls.expects_result(caller.f_code, caller.f_lasti, name)

    @property
    def __code__(self) -> types.CodeType:
        """Tells agent frameworks to await an async step. Decorators must not learn that, as `_wrappers` explains."""
        if self._is_async and _agent_frameworks.asks_if_async(sys._getframe(1)):
            return Step._record.__code__
        raise AttributeError("__code__")

    def __repr__(self) -> str:
        return f"<step {self.name}>"

    def __reduce__(self) -> str | tuple[Any, ...]:
        name: str = getattr(self, "__qualname__", "")
        return name if getattr(sys.modules.get(self.__module__), name, None) is self else super().__reduce__()

    async def _call_nested(
        self, args: tuple[Any, ...], kwargs: dict[str, Any], on_start: Callable[[], object] | None
    ) -> R:
        if on_start is not None:
            on_start()
        call = functools.partial(self.function, *args, **kwargs)
        result = call() if self._is_async else await asyncio.to_thread(call)
        value: R = await result if inspect.isawaitable(result) else result
        return value

    def _kept(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> tuple[Any, Any]:
        """Returns the arguments as the attempts of a call share them."""
        return args, kwargs

    def _check_arguments(self, execution: Execution, args: tuple[Any, ...], kwargs: dict[str, Any]) -> None:
        """Pauses a strict run for arguments that do not fit, which would count as the step's own `TypeError`."""
        shape = (type(self.function), len(args), *kwargs)
        if shape in self._shapes:
            return
        if problem := _misfit(self.function, args, kwargs):
            place = _refusals.place_of_call(Execution.run.__code__)
            execution.pause_if_strict(f"the arguments of step '{self.name}' do not fit: {problem}\nat {place}")
        elif len(self._shapes) < _SHAPES_MAX:
            self._shapes.add(shape)

    def _bind(
        self,
        execution: Execution,
        number: int,
        args: tuple[Any, ...],
        kwargs: dict[str, Any],
        result: Codec | None = None,
    ) -> None:
        """Keeps the arguments of a call for its attempts."""
        # An undo step has no result, and is retried by default.
        if self._retry is not None or result is None:
            self._hazards.check_repeatable(self.name, args, kwargs)
        function = functools.partial(self.function, *args, **kwargs)
        context = contextvars.copy_context()
        execution.invocations[number] = Invocation(
            self.name,
            function,
            self._is_async,
            self._retry,
            context,
            result,
            self._at_most_once,
            self._is_transactional,
            None
            if self._summary is None
            else summarized(self.name, function, self._is_async, self._summary, args, kwargs),
        )
        if execution.trace is not None and not execution.is_over:
            shown = [_show(each) for each in args] + [f"{name}={_show(each)}" for name, each in kwargs.items()]
            execution.trace.append(f"{self.name}({', '.join(shown)})")
            if execution.observe_arguments is not None:
                execution.observe_arguments(
                    self.name, [getattr(self.function, "__self__", None), *args, *kwargs.values()]
                )

    async def _record(self, execution: Execution, args: tuple[Any, ...], kwargs: dict[str, Any]) -> R:
        if running() is not execution:
            raise InvalidInput(f"step {self.name} was called by a workflow, but awaited outside it")
        execution.newest_step = None
        if execution.is_abandoned and not is_shielded.get() and _is_in_cleanup(execution.branch()):
            return await shield(self._record(execution, args, kwargs))
        if (branch := execution.branch()).owed and _cleanup.depth() > branch.owed_depth:
            return await self._record_before_owed(execution, args, kwargs)
        codec = self._result.codec_of_call(self.function, args)
        if self._is_transactional:
            args, kwargs = self._kept(args, kwargs)
        self._check_arguments(execution, args, kwargs)
        description = self._describer.describe(args, kwargs)
        outlasting = execution.outlasting_steps
        if outlasting is None or (self._retry and self._retry.cancel_with_run) or not outlasting.applies():
            call = execution.call(frames.STEP, self.name, self._options, description)
        else:
            call = execution.call(frames.STEP, self.name, outlasting.marked(self._options), description)
            outlasting.calls[call] = None
        if is_checked := self._hazards.calls_left > 0:
            identity = (execution.number, branch.scope.number, self.name, self._options, description)
            self._hazards.check_object(self.name, identity, self.function)
        had_heard = branch.has_heard
        self._bind(execution, call.number, args, kwargs, codec)
        try:
            payload = await call.reply()
        except RunCancelled as error:
            was_skipped = call.flags & frames.HEARD and not had_heard and not error.has_already_run
            if not was_skipped or branch.owed or not await self._is_cleanup(branch):
                raise
        else:
            if is_checked:
                self._hazards.check_arguments(self.name, description, self._describer.describe(args, kwargs))
            if execution.revise_result is not None:
                payload = await execution.revise_result(self, args, kwargs, payload)
            what = f"the result of step '{self.name}'"
            sent, marked = payload, _field_sets.unlisted(payload)
            payload = _defaults.unmarked(marked)
            result: R = await execution.decode(
                codec.decode, payload, what, marked=None if marked is payload else marked
            )
            if call.flags & frames.COMPARE:
                if problem := mix_up(codec, result, payload):
                    execution.doubt(f"{what} may have changed: {problem}")
                execution.compare("step", self.name, payload, result)
            return result if sent is marked else _field_sets.restored(result, sent)
        finally:
            execution.invocations.pop(call.number, None)
            if outlasting is not None:
                outlasting.calls.pop(call, None)
        try:
            return await self._record(execution, args, kwargs)
        finally:
            # The task's own code has not seen the cancellation, so its next call gets it.
            branch.has_heard = False

    async def _record_before_owed(self, execution: Execution, args: tuple[Any, ...], kwargs: dict[str, Any]) -> R:
        """Runs a cleanup step although its task was cancelled during the call before the cleanup."""
        branch = execution.branch()
        owed, branch.owed = branch.owed, 0
        if not await patched(_OWED_PATCH):
            raise branch.take_cancellation()
        try:
            return await self._record(execution, args, kwargs)
        except asyncio.CancelledError:
            owed = 0
            raise
        finally:
            branch.owed = branch.owed or owed
            execution.call_soon(branch.deliver_owed)

    async def _is_cleanup(self, branch: Branch) -> bool:
        """Whether the current call has to run although it was the first to get the run's cancellation."""
        if self._retry is not None and self._retry.cancel_with_run:
            return False
        return _is_in_cleanup(branch) and await patched(_CLEANUP_PATCH)


# LangGraph takes a node's input schema from these annotations if there are any, and otherwise from the function's.
Step.__call__.__annotations__ = {}

if TYPE_CHECKING:

    class _BoundStep(Step[..., R], Generic[P, R]):
        """Drops the first parameter at the call. In `__get__`, mypy would lose the variables of a generic method."""

        def __call__(
            self: "_BoundStep[Concatenate[Any, Q], R]", *args: Q.args, **kwargs: Q.kwargs
        ) -> Coroutine[Any, Any, R]: ...


class AnyStep(Protocol[P]):
    """A step or a bound one, by the parameters of its call."""

    function: Callable[..., Any]
    _at_most_once: bool

    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> Any: ...


def _is_in_cleanup(branch: Branch) -> bool:
    return _cleanup.is_running() or _cleanup.is_waiting(branch.cleans_for)


def _can_await(frame: types.FrameType) -> bool:
    """Whether a frame is async code. A comprehension counts as the code that runs it."""
    while frame.f_code.co_name.endswith(("comp>", "<genexpr>")) and frame.f_back is not None:
        frame = frame.f_back
    return bool(frame.f_code.co_flags & (inspect.CO_COROUTINE | inspect.CO_ASYNC_GENERATOR))


def _misfit(function: Callable[..., Any], args: tuple[Any, ...], kwargs: dict[str, Any]) -> str | None:
    """Returns why a function cannot take these arguments, if its signature shows that."""
    try:
        # A decorator may supply arguments of the function that it wraps.
        signature = signature_of(function, follow_wrapped=False)
    except Exception:
        return None
    try:
        signature.bind(*args, **kwargs)
    except TypeError as error:
        return str(error)
    return None


def _show(argument: object) -> str:
    try:
        return encode(argument).decode()
    except FlotillaError:
        return f"<{type(argument).__name__}>"


class _Decorator(Protocol):
    @overload
    def __call__(self, function: Callable[P, Coroutine[Any, Any, R]], /) -> Step[P, R]: ...
    @overload
    def __call__(self, function: Callable[P, R], /) -> Step[P, R]: ...


@overload
def step(
    function: Callable[P, Coroutine[Any, Any, R]],
    /,
    *,
    name: str | None = None,
    retry: Retry | None = None,
    at_most_once: bool = False,
    summary: Callable[..., str] | None = None,
) -> Step[P, R]: ...
@overload
def step(
    function: Callable[P, R],
    /,
    *,
    name: str | None = None,
    retry: Retry | None = None,
    at_most_once: bool = False,
    summary: Callable[..., str] | None = None,
) -> Step[P, R]: ...
@overload
def step(
    *,
    name: str | None = None,
    retry: Retry | None = None,
    at_most_once: bool = False,
    summary: Callable[..., str] | None = None,
) -> _Decorator: ...
def step(
    function: Any = None,
    /,
    *,
    name: str | None = None,
    retry: Retry | None = None,
    at_most_once: bool = False,
    summary: Callable[..., str] | None = None,
) -> Any:
    """Declares a step. An `async def` step runs on the application's loop, and a plain `def` step on a thread.

    A step runs again if its node is lost before the outcome is recorded. With `at_most_once`, it raises
    `OutcomeUnknown` instead. The result passes through JSON, and the return annotation decodes it.
    `summary` takes the step's arguments, and returns a line for the dashboard.
    """
    if function is None:
        return lambda function: step(function, name=name, retry=retry, at_most_once=at_most_once, summary=summary)
    declared: Step[..., Any] = Step(function, name, retry, at_most_once)
    return declared if summary is None else declared.options(summary=summary)


async def poll(
    probe: Callable[[], Awaitable[R]],
    *,
    every: Duration,
    until: Callable[[R], object] = bool,
    attempts: int | None = None,
    name: str | None = None,
) -> R | None:
    """Awaits a step repeatedly until its result satisfies `until`. Returns None after `attempts` other results.

    `name` is that of the sleep between the attempts. It defaults to the name of the step.
    """
    if attempts is not None and attempts < 1:
        raise InvalidInput(f"attempts must be at least 1, not {attempts}")
    made = 0
    while not until(result := await probe()):
        made += 1
        if made == attempts:
            return None
        await sleep(every, name=name or (probe.name if isinstance(probe, Step) else "poll"))
    return result
