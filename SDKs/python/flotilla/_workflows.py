"""Workflow definitions, and the identity and options of runs."""

import contextlib
import copy
import functools
import inspect
from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from typing import Any, Generic, Literal, NoReturn, Protocol, TypeVar, get_args, overload

from . import _attempts, _defaults, _field_sets
from . import _frames as frames
from ._annotations import Annotation
from ._codec import Codec
from ._continuation import Continuation
from ._decoding import convert, parse
from ._differences import warn_if_unstable
from ._encoding import Duration, duration, members_of, options, present, warn
from ._execution import Execution, required, running
from ._logging import logging_execution
from ._saved_values import UNDECLARED
from ._sent_values import encode_in_run
from ._wrappers import warn_if_wrapped
from .errors import InvalidInput, UndecodableInput, WrongState

In = TypeVar("In")
Out = TypeVar("Out")


def input_parameter(function: Callable[..., Any], skipping: int = 0) -> str | None:
    """Returns the name of the parameter that takes a function's input, if it has one."""
    parameters = list(inspect.signature(function).parameters.values())[skipping:]
    inputs = [each for each in parameters[:1] if each.kind in (each.POSITIONAL_ONLY, each.POSITIONAL_OR_KEYWORD)]
    for extra in parameters[len(inputs) :]:
        if extra.default is extra.empty and extra.kind not in (extra.VAR_POSITIONAL, extra.VAR_KEYWORD):
            raise TypeError(f"{function!r} can take only one input; put its parameters into a dataclass")
    return inputs[0].name if inputs else None


def _needs_copies(default: object, function: Callable[..., Any]) -> bool:
    """Whether a default is data that only its parameter names. Code may compare a named one with `is`."""
    with contextlib.suppress(Exception):
        if isinstance(default, list | dict | set) or members_of(default) is not None:
            inner = inspect.unwrap(function)
            named = list(inner.__globals__.values())
            for cell in inner.__closure__ or ():
                with contextlib.suppress(ValueError):
                    named.append(cell.cell_contents)
            return all(each is not default for each in named) and copy.deepcopy(default) == default
    return False


class Input:
    """Decodes the input of a workflow, a query handler or a method into its arguments."""

    def __init__(self, function: Callable[..., Any], skipping: int = 0) -> None:
        name = input_parameter(function, skipping)
        self.annotation = Annotation(function, name)
        self._is_taken = name is not None
        default = inspect.Parameter.empty if name is None else inspect.signature(function).parameters[name].default
        self._has_default = default is not inspect.Parameter.empty
        self._may_hide_none = self._has_default and default is not None
        self.default = default
        self._copied = (default,) if _needs_copies(default, function) else ()

    def records_default(self) -> bool:
        """Whether the parameter has a default that another process may evaluate to another value."""
        return self._has_default and self.annotation.lenient.hint not in (None, type(None))

    def arguments(self, value: Any, owner: str) -> tuple[Any, ...]:
        """Returns no argument or one. Raises `UndecodableInput`."""
        if not self._is_taken or (value is None and self._has_default):
            if self._may_hide_none and type(None) in get_args(self.annotation.lenient.hint):
                self._may_hide_none = False
                warn(f"{owner} takes its default for the input None; to pass None, put the input into a dataclass")
            return copy.deepcopy(self._copied) if self._copied else ()
        try:
            return (convert(self.annotation.decode, value),)
        except ValueError as error:
            raise UndecodableInput(f"the input of {owner} does not decode: {error}") from None


class Workflow(Generic[In, Out]):
    """A workflow function with its name and version. Calling it runs the function as part of the caller."""

    def __init__(
        self,
        function: Callable[..., Coroutine[Any, Any, Out]],
        name: str | None,
        version: int,
        strict: bool = False,
        pinned: bool = False,
    ) -> None:
        if not inspect.iscoroutinefunction(inspect.unwrap(function)) and not inspect.iscoroutinefunction(function):
            raise TypeError(f"a workflow must be an async def function, not {function!r}")
        functools.update_wrapper(self, function, updated=())
        #: The undecorated function.
        self.function = function
        #: The name in histories and in the HTTP API.
        self.name: str = function.__name__ if name is None else name
        #: A run stays with the version that it started with.
        self.version = version
        #: Whether a likely bug or an unguarded new call pauses a run.
        self.strict = strict
        #: Whether a run stays on the build of the worker that started it.
        self.pinned = pinned
        self._input = Input(function)
        self._output = Annotation(function, "return")
        self._input.annotation.warn()
        self._output.warn()

    @overload
    def __call__(self: "Workflow[None, Out]") -> Coroutine[Any, Any, Out]: ...
    @overload
    def __call__(self, input: In, /) -> Coroutine[Any, Any, Out]: ...
    def __call__(self, *arguments: Any) -> Coroutine[Any, Any, Out]:
        warn_if_wrapped(self)
        return self.function(*arguments)

    def __repr__(self) -> str:
        return f"<workflow {self.name} version {self.version}>"

    async def _run(self, sent: bytes) -> Out:
        given = parse(payload := _field_sets.unlisted(sent))
        arguments = self._input.arguments(given, self.name)
        execution = required("a workflow")
        execution.workflow = self
        if arguments and given is not None and arguments[0] is not given:
            execution.compare("input", "", payload, arguments[0])
            arguments = (_field_sets.restored(await self._fixed(execution, arguments[0], given, payload), sent),)
        elif given is None and self._input.records_default():
            value = await self._fixed(execution, default := self._input.default, given, payload)
            # Code may compare an unchanged default with `is`.
            arguments = arguments if _defaults.is_same(default, value) else (value,)
        # The frame lives as long as the execution.
        del given
        return await self.function(*arguments)

    async def _fixed(self, execution: Execution, value: object, given: Any, payload: bytes) -> Any:
        """Returns the input as the first execution completed it."""
        decode = self._input.annotation.decode
        if (own := _defaults.record(decode, value, given, payload)) is None:
            warn_if_unstable(decode, value, lambda: _defaults.decoded(decode, payload))
            return value
        record = await execution.call(frames.FIX_INPUT, payload=own).reply()
        try:
            value = _defaults.settled(decode, own, record, payload, value)
        except (ValueError, RecursionError) as error:
            await execution.mismatch("the input with its defaults", error)
        if record != own and (lost := _defaults.lost_field(record, value)):
            execution.suspect(f"the input has lost the field '{lost}', whose default was recorded")
        return value


class _Decorator(Protocol):
    @overload
    def __call__(self, function: Callable[[In], Coroutine[Any, Any, Out]], /) -> Workflow[In, Out]: ...
    @overload
    def __call__(self, function: Callable[[], Coroutine[Any, Any, Out]], /) -> Workflow[None, Out]: ...


@overload
def workflow(
    function: Callable[[In], Coroutine[Any, Any, Out]],
    /,
    *,
    name: str | None = None,
    version: int = 1,
    strict: bool = False,
    pinned: bool = False,
) -> Workflow[In, Out]: ...
@overload
def workflow(
    function: Callable[[], Coroutine[Any, Any, Out]],
    /,
    *,
    name: str | None = None,
    version: int = 1,
    strict: bool = False,
    pinned: bool = False,
) -> Workflow[None, Out]: ...
@overload
def workflow(
    *, name: str | None = None, version: int = 1, strict: bool = False, pinned: bool = False
) -> _Decorator: ...
def workflow(
    function: Any = None, /, *, name: str | None = None, version: int = 1, strict: bool = False, pinned: bool = False
) -> Any:
    """Declares a workflow: an async function with at most one input, which is replayed after a failure.

    With `strict`, a run pauses for a call that is new before the end of its history, for a refusal of I/O that the code
    catches, and for errors that are nearly always bugs, such as `NameError`.

    With `pinned`, a run stays on the `build` of the worker that started it, so a deploy cannot change it.
    """
    if function is None:
        return lambda function: Workflow(function, name, version, strict, pinned)
    return Workflow(function, name, version, strict, pinned)


@dataclass(frozen=True)
class RunInfo:
    """The identity of a run."""

    #: The workflow ID.
    id: str
    run_id: str
    workflow: str
    version: int
    #: Increases with each `continue_as_new`.
    execution: int


@dataclass(frozen=True, kw_only=True)
class StartOptions:
    """When a run may start, and how long it may take."""

    #: The workflow queue that limits concurrency and rate.
    queue: str | None = None
    #: The key for the queue's `per_key` limit.
    key: str | None = None
    priority: int | None = None
    delay: Duration | None = None
    #: A delay that also cancels the previous debounced run of this key, unless that has started.
    debounce: Duration | None = None
    #: The longest time for which later debounced starts can extend the delay.
    debounce_max: Duration | None = None
    #: Cancels the run after so long.
    timeout: Duration | None = None
    #: How long the run may clean up after its timeout.
    grace_period: Duration | None = None
    #: Whether the ID of a finished run may be used again.
    reuse_id: Literal["never", "ifUnsuccessful", "always"] | None = None

    def _json(self) -> dict[str, Any]:
        return present(
            queue=self.queue,
            key=self.key,
            priority=self.priority,
            delay=duration(self.delay),
            debounce=duration(self.debounce),
            debounceMax=duration(self.debounce_max),
            timeout=duration(self.timeout),
            gracePeriod=duration(self.grace_period),
            reuseId=self.reuse_id,
        )


def identify(target: Workflow[Any, Any] | str, version: int | None) -> tuple[str, int | None]:
    """Returns the name and version of a workflow that is given by its definition or its name."""
    if isinstance(target, Workflow):
        return target.name, target.version if version is None else version
    if not isinstance(target, str):
        raise InvalidInput(f"{target!r} is not a workflow; decorate it with @flotilla.workflow")
    return target, version


def input_codec(target: Workflow[Any, Any] | str, version: int | None) -> Codec:
    """Returns the type of a workflow's input, if this process knows it."""
    return (
        UNDECLARED
        if isinstance(target, str) or version not in (None, target.version)
        else target._input.annotation.lenient
    )


def current_run() -> RunInfo:
    """Returns the run that this workflow code or step belongs to."""
    attempt = _attempts.current.get()
    execution = running() or (attempt.execution if attempt else logging_execution.get())
    if execution is None:
        raise WrongState("current_run() works only in a workflow function and its steps")
    return execution.info


async def continue_as_new(input: object = None, *, version: int | None = None) -> NoReturn:
    """Starts the workflow function again with a new input and an empty history.

    It raises `CancelledError`, so that the caller cleans up. The other tasks then end as they do at a return.
    """
    execution = required("continue_as_new")
    payload = await encode_in_run(input_codec(execution.workflow, version), input, is_internal=True)
    call = execution.call(frames.CONTINUE_AS_NEW, "", options(version=version, unwinds=True), payload)
    # The engine may already be recording it.
    call.is_cancellable = False
    await call.reply()
    execution.continuation = execution.continuation or Continuation(execution.branches.values())
    execution.continuation.callers.add(call.branch)
    raise call.branch.take_cancellation()
