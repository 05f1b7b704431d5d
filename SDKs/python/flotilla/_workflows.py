"""Workflow definitions, and the identity and options of runs."""

import contextlib
import copy
import functools
import inspect
from collections.abc import Callable, Coroutine, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import (
    TYPE_CHECKING,
    Any,
    Concatenate,
    Generic,
    Literal,
    Never,
    NoReturn,
    ParamSpec,
    Protocol,
    TypeVar,
    cast,
    get_args,
    overload,
)

from . import _attempts, _defaults, _field_sets, _headers
from . import _frames as frames
from ._annotations import Annotation
from ._argument_defaults import ArgumentDefaults
from ._arguments import Arguments, needs_copies
from ._codec import Codec
from ._continuation import Continuation
from ._decoding import Decoder, convert, parse
from ._differences import warn_if_unstable
from ._encoding import Duration, duration, encode, options, present, warn
from ._execution import Execution, required, running
from ._logging import logging_execution
from ._saved_values import UNDECLARED
from ._sent_values import encode_in_run
from ._signatures import signature_of
from ._wrappers import warn_if_wrapped
from .errors import InvalidInput, UndecodableInput, WrongState

In = TypeVar("In")
Out = TypeVar("Out")
In_contra = TypeVar("In_contra", contravariant=True)
Out_co = TypeVar("Out_co", covariant=True)
Function_co = TypeVar("Function_co", covariant=True)
P = ParamSpec("P")

# Histories from before this patch ignored the input of a function that has only keyword parameters.
_KEYWORDS_PATCH = "flotilla.keyword-arguments"
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


def input_parameter(function: Callable[..., Any], skipping: int = 0) -> str | None:
    """Returns the name of the parameter that takes a function's input, if it has one."""
    parameters = list(signature_of(function).parameters.values())[skipping:]
    inputs = [each for each in parameters[:1] if each.kind in (each.POSITIONAL_ONLY, each.POSITIONAL_OR_KEYWORD)]
    for extra in parameters[len(inputs) :]:
        if extra.default is extra.empty and extra.kind not in (extra.VAR_POSITIONAL, extra.VAR_KEYWORD):
            raise TypeError(f"{function!r} can take only one input; put its parameters into a dataclass")
    return inputs[0].name if inputs else None


class Input:
    """Decodes the input of a workflow, a query handler or a method into its arguments."""

    def __init__(self, function: Callable[..., Any], skipping: int = 0) -> None:
        name = input_parameter(function, skipping)
        self.annotation = Annotation(function, name)
        self.name = name
        default = inspect.Parameter.empty if name is None else signature_of(function).parameters[name].default
        self._has_default = default is not inspect.Parameter.empty
        self.hides_none = self._may_hide_none = self._has_default and default is not None
        self.default = default
        self._copied = (default,) if needs_copies(default, function) else ()

    def records_default(self) -> bool:
        """Whether the parameter has a default that another process may evaluate to another value."""
        return self._has_default and self.annotation.lenient.hint not in (None, type(None))

    def takes(self, value: Any) -> bool:
        """Whether parsed JSON decodes as the input."""
        if self.name is None:
            return False
        try:
            convert(self.annotation.decode, value)
        except ValueError:
            return False
        return True

    def arguments(self, value: Any, owner: str) -> tuple[Any, ...]:
        """Returns no argument or one. Raises `UndecodableInput`."""
        if self.name is None or (value is None and self._has_default):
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
        self._arguments = Arguments(function, self.name)
        self._bound: dict[str, Any] | None = None
        #: None if the function needs more than one input, so that it is always stored by name.
        self._input: Input | None = None
        with contextlib.suppress(TypeError):
            self._input = Input(function)
        if self._input is not None and self._input.name is not None:
            self._arguments.annotations[self._input.name] = self._input.annotation
        self._further = self._arguments.annotations.keys() - {self._input.name if self._input else None}
        further = {name: each for name, each in self._arguments.annotations.items() if name in self._further}
        self._further_defaults = ArgumentDefaults(function, further) if self._input and further else None
        self._output = Annotation(function, "return")
        for annotation in [self._input.annotation] if self._input else self._arguments.annotations.values():
            annotation.warn()
        self._output.warn()

    def bind(self, /, *args: Any, **kwargs: Any) -> "Workflow[None, Out]":
        """Returns this workflow with its arguments, for a start, a child, a schedule or `continue_as_new`."""
        if self._bound is not None:
            raise TypeError(f"the arguments of {self.name} are bound already")
        bound: Workflow[Any, Out] = copy.copy(self)
        bound._bound = self._arguments.bind(*args, **kwargs)
        bound.function = functools.partial(self.function, *args, **kwargs)
        return bound

    @overload
    def __call__(self: "Workflow[None, Out]", /) -> Coroutine[Any, Any, Out]: ...
    @overload
    def __call__(self, input: In, /) -> Coroutine[Any, Any, Out]: ...
    def __call__(self, /, *arguments: Any, **keywords: Any) -> Coroutine[Any, Any, Out]:
        warn_if_wrapped(self)
        return self.function(*arguments, **keywords)

    def __repr__(self) -> str:
        return f"<workflow {self.name} version {self.version}>"

    def _sent(self, input: object) -> tuple[Codec, object]:
        """Returns what a start stores, and its type."""
        if self._input is not None and self._bound is None:
            return self._bare(self._input, input)
        named = self._arguments.sent(self._bound, input)
        if self._input is None:
            return self._arguments.codec, named
        if self._further.isdisjoint(named):
            value = next(iter(named.values()), None)
            if not named or value is not None or not self._input.hides_none:
                return self._bare(self._input, value)
            if not self._further or self._input.takes(named):
                raise TypeError(f"{self.name} would take its default for None; make {self._input.name!r} keyword-only")
        if self._input.takes(self._arguments.codec.plain(named, is_internal=True)):
            raise TypeError(f"{self._ambiguity()}, so it cannot be given {min(self._further & named.keys())!r}")
        return self._arguments.codec, named

    def _bare(self, input: Input, value: object) -> tuple[Codec, object]:
        """A program may pass on JSON that it has not checked, which must not set the further parameters."""
        codec = input.annotation.lenient
        if input.name is None:
            # The function ignores its input, but would take such an object for its keyword arguments.
            plain = parse(encode(value)) if self._further and value is not None else None
            return codec, None if isinstance(plain, dict) and not self._further.isdisjoint(plain) else value
        has_further = self._further and isinstance(value, Mapping) and not self._further.isdisjoint(value)
        if has_further and not input.takes(parse(encode(value))):
            raise TypeError(f"the input of {self.name} does not decode; pass several arguments through .bind(...)")
        return codec, value

    def _ambiguity(self) -> str:
        return (
            f"unless all its parameters are keyword-only, {self.name} takes an object of arguments for its first one, "
            "whose annotation allows that"
        )

    async def _is_by_name(self, execution: Execution, input: Input, given: Any) -> bool:
        """Whether a function that also takes a bare input has got an object of arguments."""
        if type(given) is not dict or given.keys().isdisjoint(self._arguments.annotations):
            return False
        if input.name is None:
            return await execution.is_patched(_KEYWORDS_PATCH)
        if not input.takes(given):
            # Another member suggests a bare input whose class has changed.
            return input.name in given or given.keys() <= self._further
        if input.name in given and not self._further.isdisjoint(given):
            warn(self._ambiguity())
        return False

    async def _decode_by_name(self, execution: Execution, sent: bytes, payload: bytes) -> object:
        # The decoder comes first, because it may make the parser keep digits.
        decode, given = self._arguments.decode, parse(payload)
        try:
            value = convert(decode, given)
        except ValueError as error:
            raise UndecodableInput(f"the arguments of {self.name} do not decode: {error}") from None
        if (unknown := self._arguments.unknown(given)) and self._arguments.takes_any_keyword:
            warn(f"workflow {self.name} has no parameter {unknown[0]!r}, and ignores that member of its input")
        elif unknown:
            # Released functions without an input have ignored any object.
            report = execution.doubt if self._input is None or self._input.name else execution.suspect
            report(f"the function has no parameter {unknown[0]!r}, which the run was started with")
        execution.compare("input", "", payload, value)
        return _field_sets.restored(await self._fixed(execution, decode, value, given, payload), sent)

    async def _run(self, sent: bytes) -> Out:
        execution = required("a workflow")
        try:
            return await self._call(execution, sent)
        except Exception as problem:
            await execution.announce_failure(problem)
            raise

    async def _call(self, execution: Execution, sent: bytes) -> Out:
        given = parse(payload := _field_sets.unlisted(sent))
        execution.workflow = self
        if self._input is None or (self._further and await self._is_by_name(execution, self._input, given)):
            del given
            output: Out = await self._arguments.call(
                self.function, await self._decode_by_name(execution, sent, payload)
            )
            return output
        arguments, decode = self._input.arguments(given, self.name), self._input.annotation.decode
        if arguments and given is not None and arguments[0] is not given:
            execution.compare("input", "", payload, arguments[0])
            arguments = (
                _field_sets.restored(await self._fixed(execution, decode, arguments[0], given, payload), sent),
            )
        elif given is None and self._input.records_default():
            value = await self._fixed(execution, decode, default := self._input.default, given, payload)
            # Code may compare an unchanged default with `is`.
            arguments = arguments if _defaults.is_same(default, value) else (value,)
        # The frame lives as long as the execution.
        del given
        if self._further_defaults is not None:
            arguments, keywords = await self._further_defaults.complete(execution, arguments)
            return await self.function(*arguments, **keywords)
        return await self.function(*arguments)

    async def _fixed(self, execution: Execution, decode: Decoder, value: object, given: Any, payload: bytes) -> Any:
        """Returns the input as the first execution completed it."""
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


if TYPE_CHECKING:

    class _Signed(Workflow[In, Out], Generic[In, Function_co, Out]):
        """Shows type checkers the parameters of a workflow. Covariance gives a list of workflows a type."""

        def bind(
            self: "_Signed[Any, Callable[P, Any], Any]", /, *args: P.args, **kwargs: P.kwargs
        ) -> Workflow[None, Out]: ...
        def __call__(  # type: ignore[override]
            self: "_Signed[Any, Callable[P, Any], Any]", /, *args: P.args, **kwargs: P.kwargs
        ) -> Coroutine[Any, Any, Out]: ...


class _WithInput(Protocol[In_contra, P, Out_co]):
    @overload
    def __call__(self, input: In_contra, /) -> Coroutine[Any, Any, Out_co]: ...
    @overload
    def __call__(self, input: In_contra, /, *args: P.args, **kwargs: P.kwargs) -> Coroutine[Any, Any, Out_co]: ...


class _WithoutInput(Protocol[P, Out_co]):
    @overload
    def __call__(self) -> Coroutine[Any, Any, Out_co]: ...
    @overload
    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> Coroutine[Any, Any, Out_co]: ...


class _Decorator(Protocol):
    @overload
    def __call__(
        self, function: _WithInput[In, P, Out], /
    ) -> "_Signed[In, Callable[Concatenate[In, P], object], Out]": ...
    @overload
    def __call__(self, function: _WithoutInput[P, Out], /) -> "_Signed[None, Callable[P, object], Out]": ...
    @overload
    def __call__(
        self, function: Callable[P, Coroutine[Any, Any, Out]], /
    ) -> "_Signed[Never, Callable[P, object], Out]": ...


@overload
def workflow(
    function: _WithInput[In, P, Out],
    /,
    *,
    name: str | None = None,
    version: int = 1,
    strict: bool = False,
    pinned: bool = False,
) -> "_Signed[In, Callable[Concatenate[In, P], object], Out]": ...
@overload
def workflow(
    function: _WithoutInput[P, Out],
    /,
    *,
    name: str | None = None,
    version: int = 1,
    strict: bool = False,
    pinned: bool = False,
) -> "_Signed[None, Callable[P, object], Out]": ...
@overload
def workflow(
    function: Callable[P, Coroutine[Any, Any, Out]],
    /,
    *,
    name: str | None = None,
    version: int = 1,
    strict: bool = False,
    pinned: bool = False,
) -> "_Signed[Never, Callable[P, object], Out]": ...
@overload
def workflow(
    *, name: str | None = None, version: int = 1, strict: bool = False, pinned: bool = False
) -> _Decorator: ...
def workflow(
    function: Any = None, /, *, name: str | None = None, version: int = 1, strict: bool = False, pinned: bool = False
) -> Any:
    """Declares a workflow: an async function that is replayed after a failure. `bind` gives it several arguments.

    With `strict`, a run pauses for a call that is new before the end of its history, for a refusal of I/O that the code
    catches, and for errors that are nearly always bugs, such as `NameError`.

    With `pinned`, a run stays on the `build` of the worker that started it, so a deploy cannot change it.
    """
    if function is None:
        return lambda function: Workflow(function, name, version, strict, pinned)
    return Workflow(function, name, version, strict, pinned)


class _WithFacts:
    """Keeps a run's facts out of `vars`, copies and pickles."""

    __slots__ = ("_facts",)

    def __getstate__(self) -> dict[str, Any]:
        return vars(self)


@dataclass(frozen=True)
class RunInfo(_WithFacts):
    """The identity of a run."""

    #: The workflow ID.
    id: str
    run_id: str
    workflow: str
    version: int
    #: Increases with each `continue_as_new`.
    execution: int

    # The facts are not fields, because recorded calls may have a `RunInfo` in their arguments.
    def _fact(self, name: str) -> Any:
        if (facts := getattr(self, "_facts", None)) is None:
            raise WrongState("only the RunInfo of current_run() has the facts of its run")
        return facts.get(name)

    @property
    def parent_id(self) -> str | None:
        """The workflow ID of the run that has started this one as its child."""
        return cast(str | None, self._fact("parentId"))

    @property
    def started_at(self) -> datetime:
        """When the start of this execution was recorded, before any delay or queue."""
        return _EPOCH + timedelta(microseconds=self._fact("startedAt") // 1000)

    @property
    def scheduled_at(self) -> datetime | None:
        """When the run was due, if a schedule has started it."""
        due = self._fact("scheduledAt")
        return None if due is None else _EPOCH + timedelta(microseconds=due // 1000)

    @property
    def started_by(self) -> str | None:
        """The authenticated caller that has started or forked the run."""
        return cast(str | None, self._fact("startedBy"))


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


def input_of(target: Workflow[Any, Any] | str, version: int | None, input: object) -> tuple[Codec, object]:
    """Returns the type of a workflow's input if this process knows it, and the input or the bound arguments."""
    if isinstance(target, str) or (version not in (None, target.version) and target._bound is None):
        return UNDECLARED, input
    return target._sent(input)


def _current_execution(what: str) -> Execution:
    attempt = _attempts.current.get()
    execution = running() or (attempt.execution if attempt else logging_execution.get())
    if execution is None:
        raise WrongState(f"{what} works only in a workflow function and its steps")
    return execution


def current_run() -> RunInfo:
    """Returns the run that this workflow code or step belongs to."""
    return _current_execution("current_run()").info


def headers() -> Mapping[str, str]:
    """Returns the headers of the run's start. In a handler and its steps, those of the message take precedence."""
    return _headers.current(_current_execution("headers()"))


def should_continue_as_new() -> bool:
    """Whether the history is long enough to slow a replay. Every replay sees it change at the same point."""
    return bool(required("should_continue_as_new").turn_flags & frames.LONG_HISTORY)


async def continue_as_new(input: object = None, *, version: int | None = None) -> NoReturn:
    """Starts the workflow function again with an empty history, and a new input or the result of its `bind`.

    It raises `CancelledError`, so that the caller cleans up. The other tasks then end as they do at a return.
    """
    execution = required("continue_as_new")
    target = execution.workflow
    if isinstance(input, Workflow):
        if input.name != target.name:
            raise InvalidInput(f"{target.name} cannot continue as {input.name}; start that as a child")
        target, version, input = input, identify(input, version)[1], None
    payload = await encode_in_run(*input_of(target, version, input), is_internal=True)
    call = execution.call(frames.CONTINUE_AS_NEW, "", options(version=version, unwinds=True), payload)
    # The engine may already be recording it.
    call.is_cancellable = False
    await call.reply()
    execution.continuation = execution.continuation or Continuation(execution.branches.values())
    execution.continuation.callers.add(call.branch)
    raise call.branch.take_cancellation()
