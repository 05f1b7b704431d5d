"""Signals, updates, queries, awakeables and conditions."""

import contextvars
import copy
import functools
import inspect
from collections.abc import Awaitable, Callable, Mapping
from typing import TYPE_CHECKING, Any, Generic, ParamSpec, Self, TypeVar, cast, overload

from . import _field_sets, _headers
from . import _frames as frames
from ._annotations import Annotation
from ._arguments import Arguments
from ._calls import Call
from ._codec import ANY, Codec
from ._continuation import is_shielded
from ._decoding import convert, name_of, parse, unchanged
from ._encoding import Duration, duration, options, warn
from ._execution import Execution, required
from ._handlers import Handler, register
from ._interceptors import outgoing
from ._records import pause_if_ambiguous
from ._sent_values import encode_in_run
from ._signatures import signature_of
from ._typing import JSON, Reply, TypeForm, Value
from ._workflows import input_parameter
from .errors import TimedOut, UndecodableInput, WrongState

P = ParamSpec("P")
R = TypeVar("R")


def _caller(function: Callable[..., Any], arguments: Arguments | None = None) -> Callable[[Any], Any]:
    """Returns a function that passes the value of a message to a handler."""
    if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
        raise TypeError(f"a handler cannot be a generator, as {function!r} is")
    if arguments is not None:
        return functools.partial(arguments.call, function, order=arguments.check(function))
    try:
        return function if input_parameter(function) is not None or _is_variadic(function) else lambda _: function()
    except ValueError:
        # A built-in function may have no signature.
        return function


def _is_variadic(function: Callable[..., Any]) -> bool:
    return any(each.kind is each.VAR_POSITIONAL for each in signature_of(function).parameters.values())


class _Request:
    """An update or a query, which has either one input or the parameters of a function."""

    name: str
    _codec: Codec
    _output: Codec
    _arguments: Arguments | None = None
    _bound: dict[str, Any] | None = None

    def _declare(self, function: Callable[..., Any]) -> Arguments:
        self._arguments = Arguments(function, self.name)
        self._codec, self._output = self._arguments.codec, Annotation(function, "return", is_called=False).codec
        return self._arguments

    def bind(self, /, *args: Any, **kwargs: Any) -> Any:
        """Returns this message with its arguments, for a client to send."""
        if self._arguments is None:
            raise TypeError(f"'{self.name}' takes one input; create it with {type(self).__name__}.declare for several")
        bound = copy.copy(self)
        bound._bound = self._arguments.bind(*args, **kwargs)
        return bound

    def _sent(self, input: object) -> Any:
        return self._codec.plain(self._arguments.sent(self._bound, input) if self._arguments else input, True)


class _Message:
    """The name and the type of something that a run receives."""

    def __init__(self, name: str, type: object) -> None:
        self.name = name
        # A run drops a signal that does not decode, and its sender would not learn of that.
        self._codec = Codec(type, f"the value of '{name}'", must_decode=isinstance(self, Signal), is_input=True)
        self._decode = self._codec.decode
        self._type = None if self._decode is unchanged else name_of(type)

    def _wait(
        self, execution: Execution, kind: int, name: str, timeout: Duration | None, of: int | None = None
    ) -> Call:
        call = execution.call(kind, name, options(of=of, timeout=duration(timeout), type=self._type))
        call.decode = self._decode
        return call

    async def _value(self, call: Call, what: str) -> Any:
        try:
            payload = await call.reply()
        except WrongState:
            continuation = call.execution.continuation
            if continuation and not continuation.is_unwinding(call.branch) and not is_shielded.get():
                # This task is about to be cancelled. Its failure would make a task group interrupt the cleanup.
                raise call.branch.take_cancellation() from None
            raise
        if not payload:
            raise TimedOut(f"{what} '{self.name}' did not arrive in time")
        return await call.execution.decode(self._decode, payload, f"{what} '{self.name}'")


class Signal(_Message, Generic[Value]):
    """A durable one-way message to a run. In a workflow, `async for` receives one after another."""

    def __init__(self, name: str, type: TypeForm[Value] = JSON) -> None:
        super().__init__(name, type)

    async def receive(self, *, timeout: Duration | None = None) -> Value:
        """Waits for the next signal. Raises `TimedOut`. Values of other types are rejected."""
        value: Value = await self._value(self._wait(required("receive"), frames.RECEIVE, self.name, timeout), "signal")
        return value

    @overload
    async def send(self, workflow_id: str, value: Value, *, headers: Mapping[str, str] | None = None) -> None: ...
    @overload
    async def send(self: "Signal[None]", workflow_id: str, *, headers: Mapping[str, str] | None = None) -> None: ...
    async def send(self, workflow_id: str, value: object = None, *, headers: Mapping[str, str] | None = None) -> None:
        """In a workflow: sends this signal to another run, exactly once."""
        payload = await encode_in_run(self._codec, value, is_internal=True)
        execution = required("send")
        with outgoing(execution.host.interceptors, "signal", self.name, workflow_id, headers, execution) as call:
            members = options(id=workflow_id, headers=_headers.inherited(call.headers if call else headers))
            await execution.call(frames.SIGNAL, self.name, members, payload).reply()

    @overload
    def handle(self, handler: Callable[[Value], R], /) -> Callable[[Value], R]: ...
    @overload
    def handle(self, handler: Callable[[], R], /) -> Callable[[], R]: ...
    def handle(self, handler: Callable[..., R], /) -> Callable[..., R]:
        """In a workflow: runs a function for each signal, until the run or its saga ends. Its error fails the run."""
        register(Handler(self.name, self._decode, self._type, _caller(handler)))
        return handler

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Value:
        return await self.receive()


class UpdateRequest(Generic[Value, Reply]):
    """An update that the workflow has received. Its sender waits for `reply` or `reject`."""

    def __init__(self, id: str, input: Value, call: int, output: Codec = ANY) -> None:
        self.id = id
        self._output = output
        self.input = input
        self._options = options(of=call)

    async def reply(self, output: Reply) -> None:
        """Answers the sender. Only the first answer counts."""
        payload = await encode_in_run(self._output, output)
        await required("reply").call(frames.REPLY, "", self._options, payload).reply()

    async def reject(self, reason: str) -> None:
        """Makes the sender's call raise `Rejected`."""
        await required("reject").call(frames.REJECT, "", self._options, reason.encode(errors="replace")).reply()


class Update(_Message, _Request, Generic[Value, Reply]):
    """A durable message that the workflow answers. In a workflow, `async for` receives one after another."""

    def __init__(self, name: str, input: TypeForm[Value] = JSON, output: TypeForm[Reply] = JSON) -> None:
        super().__init__(name, input)
        self._output = Codec(output, f"the reply to update '{name}'")

    @staticmethod
    def declare(function: Callable[P, R], /, *, name: str | None = None) -> "_SignedUpdate[P, R]":
        """Returns an update with the name, the parameters and the result of a function, which is never called."""
        update: Any = Update(function.__name__ if name is None else name)
        update._decode, update._type = update._declare(function).decode, f"the arguments of {update.name}"
        return cast("_SignedUpdate[P, R]", update)

    @overload
    def handle(
        self,
        handler: "_Answerer[Value, Reply]",
        /,
        *,
        validator: Callable[[Value], object] | Callable[[], object] | None = None,
    ) -> Callable[..., Any]: ...
    @overload
    def handle(
        self, /, *, validator: Callable[[Value], object] | Callable[[], object] | None = None
    ) -> "Callable[[_Answerer[Value, Reply]], Callable[..., Any]]": ...
    def handle(self, handler: Any = None, /, *, validator: Any = None) -> Any:
        """In a workflow: runs a function for each update. Its result is the reply, and its error rejects the update.

        `validator` rejects an update before it is recorded, by raising or by returning False. It must change nothing.
        """
        if handler is None:
            return functools.partial(self.handle, validator=validator)
        if inspect.iscoroutinefunction(validator):
            raise TypeError(f"the validator of update '{self.name}' cannot be async, because it must not wait")
        validate = None if validator is None else _caller(validator, self._arguments)
        function = _caller(handler, self._arguments)
        register(Handler(self.name, self._decode, self._type, function, self._output, validate, self._arguments))
        return handler

    async def receive(self) -> UpdateRequest[Value, Reply]:
        """Waits for the next update. Inputs of other types are rejected."""
        call = self._wait(required("receive"), frames.RECEIVE_UPDATE, self.name, None)
        value = await self._value(call, "update")
        if self._arguments and (unknown := self._arguments.unknown(parse(_field_sets.unlisted(call.payload)))):
            # Only a handler has a validator, which tells a new update from one that earlier code has accepted.
            warn(f"update '{self.name}' has no parameter {unknown[0]!r}, and ignores that argument")
        return UpdateRequest(call.name.decode(), value, call.number, self._output)

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> UpdateRequest[Value, Reply]:
        return await self.receive()


class Query(_Request, Generic[Value, Reply]):
    """A read-only request that a workflow's code answers, even after the run has finished."""

    def __init__(self, name: str, input: TypeForm[Value] = JSON, output: TypeForm[Reply] = JSON) -> None:
        self.name = name
        self._codec = Codec(input, f"the input of query '{name}'", is_input=True)
        self._decode = self._codec.decode
        self._output = Codec(output, f"the answer to query '{name}'")

    @staticmethod
    def declare(function: Callable[P, R], /, *, name: str | None = None) -> "_SignedQuery[P, R]":
        """Returns a query with the name, the parameters and the result of a function, which is never called."""
        query: Any = Query(function.__name__ if name is None else name)
        query._decode = query._declare(function).decode
        return cast("_SignedQuery[P, R]", query)

    def answer(self, handler: Callable[[Value], Reply] | Callable[[], Reply]) -> None:
        """In a workflow: answers this query from now on. The handler must be short and must change nothing."""
        execution = required("answer")
        if inspect.iscoroutinefunction(handler):
            raise TypeError(f"the handler of query '{self.name}' cannot be async, because it must not wait")
        function: Callable[..., Reply] = _caller(handler, self._arguments) if self._arguments else handler
        takes_input, context = input_parameter(function) is not None, contextvars.copy_context()

        def respond(payload: bytes) -> bytes:
            try:
                arguments = [convert(self._decode, parse(payload))] if takes_input else []
            except ValueError as error:
                raise UndecodableInput(f"the input of query '{self.name}' does not decode: {error}") from None
            return self._output.encode(context.copy().run(function, *arguments))

        execution.post(frames.ANSWERS, name=self.name)
        execution.queries[self.name] = respond


if TYPE_CHECKING:
    _Answerer = Callable[[Value], Reply | Awaitable[Reply]] | Callable[[], Reply | Awaitable[Reply]]

    class _SignedUpdate(Update[Any, R], Generic[P, R]):
        """Shows type checkers the parameters of an update."""

        def bind(self, /, *args: P.args, **kwargs: P.kwargs) -> Update[None, R]: ...

        @overload  # type: ignore[override]
        def handle(
            self, handler: Callable[P, R | Awaitable[R]], /, *, validator: Callable[P, object] | None = None
        ) -> Callable[P, Any]: ...
        @overload
        def handle(
            self, /, *, validator: Callable[P, object] | None = None
        ) -> Callable[[Callable[P, R | Awaitable[R]]], Callable[P, Any]]: ...
        def handle(self, handler: Any = None, /, *, validator: Any = None) -> Any: ...

    class _SignedQuery(Query[None, R], Generic[P, R]):
        """Shows type checkers the parameters of a query."""

        def bind(self, /, *args: P.args, **kwargs: P.kwargs) -> Query[None, R]: ...
        def answer(self, handler: Callable[P, R]) -> None: ...  # type: ignore[override]


class Awakeable(_Message, Generic[Value]):
    """A value that something outside the run supplies, with `Client.resolve` or over HTTP."""

    #: All that is needed to complete the awakeable. Treat it as a secret.
    token: str
    _call: int

    async def result(self, *, timeout: Duration | None = None) -> Value:
        """Waits for the value. Raises `Rejected` or `TimedOut`. After this `timeout`, you can wait again."""
        value: Value = await self._value(
            self._wait(required("result"), frames.AWAIT, "", timeout, self._call), "awakeable"
        )
        await pause_if_ambiguous(value, self._codec.hint, f"awakeable '{self.name}'")
        return value


async def awakeable(
    name: str,
    type: TypeForm[Value] = JSON,
    *,
    timeout: Duration | None = None,
    heartbeat_timeout: Duration | None = None,
) -> Awakeable[Value]:
    """Creates an awakeable. It expires after `timeout`, or after `heartbeat_timeout` without a heartbeat."""
    created: Awakeable[Value] = Awakeable(name, type)
    limits = options(timeout=duration(timeout), heartbeatTimeout=duration(heartbeat_timeout))
    call = required("awakeable").call(frames.AWAKEABLE, name, limits)
    created.token, created._call = parse(await call.reply()), call.number
    return created


@overload
async def condition(
    predicate: Callable[[], Value | None],
    *,
    returns: TypeForm[Value],
    name: str = "condition",
    timeout: Duration | None = None,
) -> Value: ...
@overload
async def condition(
    predicate: Callable[[], object], *, name: str = "condition", timeout: Duration | None = None
) -> None: ...
async def condition(
    predicate: Callable[[], object], *, returns: object = None, name: str = "condition", timeout: Duration | None = None
) -> Any:
    """Waits until a predicate over the workflow's variables is true. Raises `TimedOut`.

    With `returns`, it waits for a value other than None instead, and records and returns that value.
    """
    execution, codec = required("condition"), Codec(returns, f"the value of condition '{name}'")
    if inspect.iscoroutinefunction(predicate):
        raise TypeError("the predicate of a condition cannot be async")
    context = contextvars.copy_context()
    call = execution.call(frames.CONDITION, name, options(timeout=duration(timeout), recheck=True))
    failures: list[BaseException] = []
    is_exact = True

    def look() -> bytes | None:
        nonlocal is_exact
        try:
            value = None if failures else context.run(predicate)
            if returns is None:
                return b"true" if value else None
            if value is None:
                return None
            encoded, is_exact = codec.check(value, is_internal=True)
            if codec.has_patches:
                _field_sets.warn_of_unset(value, encoded)
            return encoded
        except Exception as problem:
            failures.append(problem)
            execution.note_error(problem)
            call.withdraw()
            return None

    execution.conditions[call.number] = call.look = look
    try:
        payload = await call.reply()
    except BaseException:
        if failures and not execution.is_over:
            raise failures[0] from None
        raise
    finally:
        execution.conditions.pop(call.number, None)
        # It refers to the call.
        call.look = None
    if not payload:
        raise TimedOut(f"condition '{name}' did not hold in time")
    found = await execution.decode(codec.decode, payload, f"condition '{name}'")
    if is_exact:
        execution.compare("condition", name, payload, found)
    return found
