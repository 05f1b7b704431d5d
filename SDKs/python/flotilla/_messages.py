"""Signals, updates, queries, awakeables and conditions."""

import contextvars
import inspect
from collections.abc import Callable
from typing import Any, Generic, Self, overload

from . import _field_sets
from . import _frames as frames
from ._calls import Call
from ._codec import ANY, Codec
from ._continuation import is_shielded
from ._decoding import convert, name_of, parse, unchanged
from ._encoding import Duration, duration, options
from ._execution import Execution, required
from ._records import pause_if_ambiguous
from ._sent_values import encode_in_run
from ._typing import JSON, Reply, TypeForm, Value
from ._workflows import input_parameter
from .errors import TimedOut, UndecodableInput, WrongState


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

    async def send(self, workflow_id: str, value: Value) -> None:
        """In a workflow: sends this signal to another run, exactly once."""
        payload = await encode_in_run(self._codec, value, is_internal=True)
        await required("send").call(frames.SIGNAL, self.name, options(id=workflow_id), payload).reply()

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


class Update(_Message, Generic[Value, Reply]):
    """A durable message that the workflow answers. In a workflow, `async for` receives one after another."""

    def __init__(self, name: str, input: TypeForm[Value] = JSON, output: TypeForm[Reply] = JSON) -> None:
        super().__init__(name, input)
        self._output = Codec(output, f"the reply to update '{name}'")

    async def receive(self) -> UpdateRequest[Value, Reply]:
        """Waits for the next update. Inputs of other types are rejected."""
        call = self._wait(required("receive"), frames.RECEIVE_UPDATE, self.name, None)
        value = await self._value(call, "update")
        return UpdateRequest(call.name.decode(), value, call.number, self._output)

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> UpdateRequest[Value, Reply]:
        return await self.receive()


class Query(Generic[Value, Reply]):
    """A read-only request that a workflow's code answers, even after the run has finished."""

    def __init__(self, name: str, input: TypeForm[Value] = JSON, output: TypeForm[Reply] = JSON) -> None:
        self.name = name
        self._codec = Codec(input, f"the input of query '{name}'", is_input=True)
        self._output = Codec(output, f"the answer to query '{name}'")

    def answer(self, handler: Callable[[Value], Reply] | Callable[[], Reply]) -> None:
        """In a workflow: answers this query from now on. The handler must be short and must change nothing."""
        execution = required("answer")
        if inspect.iscoroutinefunction(handler):
            raise TypeError(f"the handler of query '{self.name}' cannot be async, because it must not wait")
        function: Callable[..., Reply] = handler
        takes_input, context = input_parameter(handler) is not None, contextvars.copy_context()

        def respond(payload: bytes) -> bytes:
            try:
                arguments = [convert(self._codec.decode, parse(payload))] if takes_input else []
            except ValueError as error:
                raise UndecodableInput(f"the input of query '{self.name}' does not decode: {error}") from None
            return self._output.encode(context.copy().run(function, *arguments))

        execution.post(frames.ANSWERS, name=self.name)
        execution.queries[self.name] = respond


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
