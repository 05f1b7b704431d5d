"""Runs the handlers of signals and updates, each message in a task of its own."""

import asyncio
import contextvars
import functools
import inspect
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from . import _failures, _field_sets, _headers, _interceptors
from . import _frames as frames
from ._arguments import Arguments
from ._calls import Call
from ._cleanup_waits import finish_in_cleanup
from ._codec import Codec
from ._continuation import is_shielded
from ._decoding import Decoder, convert, parse
from ._encoding import encode, options
from ._execution import Execution, outcome_of, required
from ._loop import Branch, Scope, log
from ._sent_values import encode_in_run
from ._transcript_versions import handled_message
from .errors import DuplicateStep, RunCancelled, WrongState


@dataclass
class Handler:
    """The functions that one kind of message goes to. Both take its decoded value."""

    name: str
    decode: Decoder
    type: str | None
    function: Callable[[Any], Any]
    #: None for a signal.
    output: Codec | None = None
    validator: Callable[[Any], object] | None = None
    #: Set if its messages are objects of arguments by name.
    arguments: Arguments | None = None
    #: Its wait has got the run's cancellation.
    has_heard: bool = False
    context: contextvars.Context = field(default_factory=contextvars.copy_context)
    #: The saga that it belongs to, or the root.
    owner: Scope = field(init=False)

    @property
    def label(self) -> str:
        return f"{'signal' if self.output is None else 'update'} '{self.name}'"

    def context_of(self, facts: bytes) -> contextvars.Context:
        """Returns the context variables for one message."""
        context = self.context.copy()
        context.run(_headers.of_message.set, parse(facts).get("headers") if facts else None)
        context.run(is_shielded.set, False)
        context.run(handled_message.set, object())
        return context

    def validate(self, value: object, given: Any) -> None:
        """Raises for an unknown argument, or the validator's error."""
        if self.arguments and (unknown := self.arguments.unknown(given)):
            raise TypeError(f"{self.label} has no parameter {unknown[0]!r}")
        verdict = self.validator(value) if self.validator else None
        if inspect.iscoroutine(verdict):
            verdict.close()
            raise TypeError(f"the validator of {self.label} cannot be async or call a step")
        if verdict is False:
            raise ValueError(f"the validator of {self.label} has returned False")


class Handlers:
    """The handlers of one execution. Their waits belong to no task, so they outlast the code that registers them."""

    def __init__(self, execution: Execution) -> None:
        self._execution = execution
        self._by_label: dict[str, Handler] = {}
        #: The calls that have no message yet.
        self.waits: dict[int, Handler] = {}
        self._running: dict[Branch, tuple[Scope, Handler]] = {}
        self._is_closed = False
        #: The error of a signal's handler, which fails the run.
        self.failure: BaseException | None = None

    @property
    def is_busy(self) -> bool:
        return bool(self._running)

    def add(self, handler: Handler) -> None:
        if handler.label in self._by_label:
            raise DuplicateStep(f"{handler.label} has a handler already")
        if handler.owner.kind != "failing saga":
            self._wait(handler)
            self._by_label[handler.label] = handler

    def release(self, saga: Scope) -> bool:
        """Removes the handlers of a saga that ends. Returns whether it had any, or one is running inside it."""
        for number, handler in list(self.waits.items()):
            if handler.owner is saga:
                self._execution.post(frames.CANCEL, number)
                del self.waits[number]
        owned = [handler for handler in self._by_label.values() if handler.owner is saga]
        for handler in owned:
            del self._by_label[handler.label]
        return bool(owned) or any(saga.contains(scope) for scope, _ in self._running.values())

    def _wait(self, handler: Handler) -> None:
        if self._is_closed:
            return
        number = self._execution.last_number = self._execution.last_number + 1
        validates = handler.validator is not None or handler.arguments is not None
        how = options(update=handler.output is not None, type=handler.type, validates=validates)
        self._execution.post(frames.HANDLE, number, handler.owner.number, handler.has_heard, handler.name, how)
        self.waits[number] = handler

    def resolve(self, number: int, kind: int, payload: bytes) -> None:
        """Takes a reply. A cancelled run still handles messages during its cleanup."""
        handler = self.waits.pop(number, None)
        if handler is not None and kind == frames.FAILURE and parse(payload)["code"] == RunCancelled.code:
            handler.has_heard = True
            self._wait(handler)

    def enter(self, number: int, facts: bytes, payload: bytes) -> Branch:
        """Starts the task for a message."""
        handler, execution = self.waits.pop(number), self._execution
        self._wait(handler)
        branch = execution.create_task(self._run(handler, payload), context=handler.context_of(facts))
        branch.scope = Scope(number, handler.owner, "handler")
        self._running[branch] = branch.scope, handler
        if self._is_closed:
            branch.cancel()
        return branch

    async def _run(self, handler: Handler, payload: bytes) -> bytes:
        execution = self._execution
        if handler.arguments and payload == b"null":
            # Only an object gets its defaults recorded.
            payload = b"{}"
        # The engine delivers no other message while it records the defaults of this one.
        value = await execution.decode(handler.decode, payload, handler.label)
        call = functools.partial(_result, handler, value)
        try:
            if execution.host.interceptors:
                return await _interceptors.around(execution, "handler", handler.name, call)
            return await call()
        except Exception as problem:
            if handler.output is None:
                await execution.announce_failure(problem)
            raise

    def branch_ended(self, branch: Branch) -> int | None:
        """Reports the outcome of a task, and returns the number of its scope, if it has run a handler."""
        if branch not in self._running:
            return None
        (scope, handler), execution = self._running.pop(branch), self._execution
        if (problem := outcome_of(branch)) is None:
            scope.is_open = False
            execution.post(frames.EXIT, scope.number, payload=branch.result())
            return scope.number
        execution.pause_if_refused(problem)
        if execution.has_heard:
            problem = _failures.wrapped_cancellation(problem) or problem
        interruptions = (asyncio.CancelledError, RunCancelled) if execution.has_heard else asyncio.CancelledError
        if not isinstance(_failures.decisive(problem), interruptions):
            self._note_failure(handler, problem)
        execution.leave(scope, problem)
        return scope.number

    def _note_failure(self, handler: Handler, problem: BaseException) -> None:
        execution = self._execution
        if handler.output is None and self.failure is None:
            self.failure = problem
            execution.host.remember_failure(execution.info.id, problem)
        if not execution.is_replaying:
            report = log.error if handler.output is None else log.info
            report("the handler of %s (%s) has failed", handler.label, execution.info.id, exc_info=problem)

    def verdict(self, name: str, facts: bytes, payload: bytes) -> bytes:
        """Returns the error of an update's validator, or null."""
        handler, execution = self._by_label.get(f"update '{name}'"), self._execution
        if handler is None:
            # Its saga has ended since the query was sent.
            return encode(None)
        try:
            value = convert(handler.decode, given := parse(_field_sets.unlisted(payload)))
        except (ValueError, RecursionError):
            # The check of its type rejects it.
            return encode(None)
        # A replay skips the validator, so it must neither wake a task nor send a frame.
        was_in_turn, execution.is_in_turn = execution.is_in_turn, False
        try:
            handler.context_of(facts).run(handler.validate, value, given)
        except BaseException as problem:
            if _failures.is_interrupt(problem):
                raise
            return _failures.describe(problem)
        finally:
            execution.is_in_turn = was_in_turn
        return encode(None)

    def close(self) -> None:
        """Takes no further messages, because the function has ended."""
        self._is_closed = True
        for number in self.waits:
            self._execution.post(frames.CANCEL, number)


async def _result(handler: Handler, value: object) -> bytes:
    result = handler.function(value)
    if inspect.isawaitable(result):
        result = await result
    return b"" if handler.output is None else await encode_in_run(handler.output, result)


def register(handler: Handler) -> None:
    """Gives the current run's messages of one name to a handler."""
    execution = required("handle")
    # This refuses a query handler, a validator or a predicate.
    handler.owner = execution.branch().scope.saga()
    if handler.output is None and handler.owner.is_shielded():
        raise WrongState(
            f"the handler of {handler.label} could not fail a saga inside a shield; use receive or an update"
        )
    if execution.handlers is None:
        execution.handlers = Handlers(execution)
    execution.handlers.add(handler)


async def wait_for_handlers(*, stop: bool = False) -> None:
    """Waits until no handler is running.

    With `stop`, this execution starts no further handler. After `continue_as_new`, the next one gets their messages.
    After a return, those are lost.
    """
    execution = required("wait_for_handlers")

    def make() -> Call:
        call = execution.call(frames.AWAIT_HANDLERS, "", options(stop=stop))
        call.awaits_handlers = True
        return call

    await finish_in_cleanup(execution, make)
