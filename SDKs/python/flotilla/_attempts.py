"""The attempts of steps, and what a running step can ask of them."""

import asyncio
import concurrent.futures
import contextlib
import decimal
import functools
import weakref
from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine, Generator
from contextvars import Context, ContextVar
from typing import TYPE_CHECKING, Any, NamedTuple, TypeVar, overload

from . import _django, _failures, _field_sets, _flask, _interceptors, _renames, _sqlalchemy, _subtasks
from . import _frames as frames
from ._calls import Call
from ._codec import Codec
from ._decoding import DecodingError, convert, decoder, parse
from ._defaults import mark_unset
from ._encoding import duration, encode, options
from ._execution import Execution, running
from ._loop import log
from ._saved_values import UNDECLARED, doubt_about
from ._work import Work
from .errors import ContextEnded, FlotillaError, Unencodable, WrongState

if TYPE_CHECKING:
    from ._steps import Retry

T = TypeVar("T")

# A cancelled async step waits this long for its threads. A program may cancel it because they hang.
_THREAD_SECONDS = 10.0
#: Reset the context variables of frameworks that a step must not share with its workflow.
preparations: list[Callable[[], None]] = []
_POLL_SECONDS = 0.02


class Invocation(NamedTuple):
    """A step's function with the arguments and the context variables of one call."""

    name: str
    function: Callable[[], Any]
    is_async: bool
    retry: "Retry | None"
    context: Context
    #: Nothing reads the result of an undo step.
    result: Codec | None
    at_most_once: bool
    is_transactional: bool = False
    #: Runs in place of `function` if the step has a summary.
    summarized: Callable[[], Any] | None = None


class Attempt(Work):
    """One run of a step's function."""

    is_attempt = True
    nested_calls: "NestedCalls | None" = None
    #: The step has learned that its host is closing, so it may raise anything to be run again.
    saw_closing = False
    #: The result that a transaction has committed, with its payload and flags.
    committed: tuple[object, bytes, int] | None = None
    #: It is called on the loop, so it must not block.
    on_abort: Callable[[], None] | None = None
    #: It is called on the loop when the library gets the answer.
    on_answer: Callable[[], object] | None = None
    _restarts = 0
    _is_beating = False
    _next_beat: bytes | None = None
    _held_answer: bytes | None = None
    _beat_refusal: bytes | None = None
    #: The calls in executors that the cancellation of an async step could not stop. None if the answer need not wait.
    unstopped: list[concurrent.futures.Future[Any]] | None = None
    #: Set by an async step that only wraps a thread. A cancellation then waits for its result, as for a `def` step.
    is_blocking = False
    #: Set by an agent's step. It gets the name of each at-most-once step that becomes a plain call inside it.
    check_nested: Callable[[str], None] | None = None
    #: Precedes each read of the idempotency key.
    check_key: Callable[[], None] | None = None
    #: The calls in executors that the step itself has failed to cancel, if it watches them.
    left_threads: list[concurrent.futures.Future[Any]] | None = None
    _threads_deadline = 0.0

    def __init__(
        self, execution: Execution, number: int, call: int, flags: int, key: bytes, facts: bytes, progress: bytes
    ) -> None:
        super().__init__(execution.host, number)
        self.execution = execution
        self.call = call
        self.invocation = execution.invocations[call]
        self.flags = flags
        self.may_be_duplicate = bool(flags & frames.MAY_BE_DUPLICATE)
        #: A transaction may have committed, and its table has not answered yet.
        self.is_in_doubt = self.may_be_duplicate and self.invocation.is_transactional
        self.key = key
        self.facts = facts
        self.progress = progress

    def begin(self) -> None:
        """Starts the function with the context variables of its caller."""
        context = self.invocation.context.copy()
        context.run(current.set, self)
        if self.invocation.context:
            # Its settings are mutable, and a replay would lack what the step changes.
            context.run(lambda: decimal.setcontext(decimal.getcontext().copy()))
            for prepare in preparations:
                context.run(prepare)
        function, is_async = self.invocation.summarized or self.invocation.function, self.invocation.is_async
        if self.host.interceptors:
            function = _interceptors.around_step(self.execution, self.invocation.name, function, is_async)
        if self.invocation.context and not is_async:
            function = _django.with_locals(function)
        if self.invocation.context:
            function = _flask.managed(function, is_async, context)
        function = _sqlalchemy.managed(function, is_async, self.invocation.name)
        self.start(_django.managed(function, is_async), is_async, context, self.execution.number)

    def decline(self, has_started: bool = False) -> bool:
        # The library drops a failure during a shutdown, unless the step has run at most once or was cancelled.
        if not self.host.is_stopping or self.is_aborted or (has_started and self.invocation.at_most_once):
            return False
        payload = _failures.describe(RuntimeError("the process closed before the step could finish"))
        flags = 0 if has_started else frames.UNSTARTED
        self.answer(frames.pack(frames.FAILED, self.number, flags=flags, payload=payload))
        return True

    def succeed(self, result: object) -> None:
        if self.refusal_at_exit is not None and not self.invocation.at_most_once and not self.is_aborted:
            return self.raised(self.refusal_at_exit)
        if not self.nested_calls or (name := self.nested_calls.dropped()) is None:
            return super().succeed(result)
        remedy = "await it, or make it a plain def and call its `.function`"
        return self.fail(WrongState(f"step {name} was called without await and has not run; {remedy}"), True)

    def encode(self, result: object) -> tuple[bytes, int]:
        if self.committed is not None and self.committed[0] is result:
            return self.committed[1:]
        if (codec := self.invocation.result) is None:
            return encode(result), 0
        try:
            payload, is_exact = codec.check(result, is_internal=True)
        except Unencodable:
            # A step that returns a coroutine or a generator has not done its work.
            if not codec.discards or isinstance(result, Awaitable | Generator | AsyncGenerator | map | filter):
                raise
            return encode(None), 0
        # Version 0.2.0 would pass the list to the model. Without it, the workflow records the defaults.
        payload = mark_unset(result, payload, codec.has_models and self.execution.is_upgraded)
        if codec.has_patches:
            payload = _field_sets.listed(result, payload, self.execution.is_upgraded)
        return payload, 0 if is_exact or b"{" not in payload else frames.INEXACT

    def fail(self, problem: BaseException, is_permanent: bool = False) -> None:
        if self.committed is not None and not self.is_answered:
            # An interceptor cannot take back a commit.
            name, run = self.invocation.name, self.execution.info.id
            log.error("step %s (%s) has committed, so it succeeds despite a later error", name, run, exc_info=problem)
            return super().succeed(self.committed[0])
        if self._needs_table():
            return self._restart_later(problem)
        if not self.is_answered and not isinstance(problem, asyncio.CancelledError):
            name, retry, number = self.invocation.name, self.invocation.retry, parse(self.facts)["attempt"]
            log.warning("attempt %d of step %s (%s) has failed", number, name, self.execution.info.id, exc_info=problem)
            if isinstance(call := self.execution.calls.get(self.call), Call):
                call.traceback = _failures.trace(problem)
            # The shutdown may have caused an error that the policy does not expect.
            is_closing = self.saw_closing or self.host.is_stopping
            retry = None if is_closing and not self.invocation.at_most_once else retry
            try:
                is_permanent = is_permanent or not (retry is None or retry._allows(_failures.decisive(problem)))
            except Exception:
                log.exception("retry_if of step %s has failed, so the step is not retried", name)
                is_permanent = True
            if not is_permanent:
                self._choose_delay(_failures.decisive(problem))
        return super().fail(problem, is_permanent)

    def _needs_table(self) -> bool:
        """Whether a failure could be recorded for a step that has committed."""
        is_open = self.is_in_doubt and not self.is_answered and self.host.failure is None
        return is_open and self.host.has_execution(self.execution.number)

    def _restart_later(self, problem: BaseException) -> None:
        """Repeats the interceptors too, because they may choose the database."""

        def restart() -> None:
            if not self._needs_table():
                return self.fail(problem)
            if self._is_queued:
                self.set_queued(False)
            self._has_started = self._is_interrupted = False
            return self.host.exit_hold.admit(self)

        if not self.decline(has_started=True):
            if self._restarts % 60 == 0:
                log.warning("step %s may have committed, and cannot ask its table", self.key.decode(), exc_info=problem)
            self._restarts += 1
            self.host.loop.call_later(0.002 * 2 ** min(self._restarts, 9), restart)

    def recall(self) -> None:
        # The library does not know of a doubt that this attempt's own commit has left.
        if not self._restarts:
            super().recall()

    def _choose_delay(self, problem: BaseException) -> None:
        if (retry := self.invocation.retry) is not None and retry.retry_after is not None:
            try:
                self.failure_options = options(retryAfter=duration(retry.retry_after(problem)))
            except Exception:
                log.exception("retry_after of step %s has failed, so the usual backoff applies", self.invocation.name)

    def abort(self, may_abandon: bool) -> None:
        # The flag precedes the look at the doubt, which the attempt's thread may end at any time.
        was_aborted, self.is_aborted = self.is_aborted, True
        if self._task is None and self._needs_table():
            return
        if self._task is not None and not was_aborted:
            _watch_cancellations()
            self.unstopped, self._threads_deadline = [], self.host.loop.time() + _THREAD_SECONDS
        if may_abandon:
            self._threads_deadline = 0.0
        if may_abandon or not self.is_blocking:
            super().abort(may_abandon)
        if not was_aborted and (on_abort := self.on_abort):
            on_abort()

    def watch_threads(self) -> list[concurrent.futures.Future[Any]]:
        """Returns `left_threads`, which grows from now on."""
        _watch_cancellations()
        self.left_threads = []
        return self.left_threads

    def _answer_after_threads(self, frame: bytes) -> None:
        """An undo must not overtake the effect of a thread."""
        if not all(future.done() for future in self.unstopped or ()):
            if self.host.loop.time() < self._threads_deadline:
                self.host.loop.call_later(_POLL_SECONDS, self._answer_after_threads, frame)
                return
            log.warning(
                "step %s (%s) has left a thread running, whose effect may follow an undo or a retry; "
                "give the call on that thread a timeout of its own",
                self.invocation.name,
                self.execution.info.id,
            )
        self.unstopped = None
        self.answer(frame)

    def answer(self, frame: bytes) -> None:
        if self.unstopped is not None and self.host.failure is None:
            if self._held_answer is None:
                self._held_answer = frame
                # asyncio passes a cancellation on to the executor in the loop's next turn.
                self.host.loop.call_soon(self._answer_after_threads, frame)
        elif self._is_beating:
            # The next attempt must see the last progress, so the answer waits for it.
            self._held_answer = self._held_answer or frame
        else:
            super().answer(frame)
            if self.on_answer is not None:
                self.on_answer()

    def warn_if_running(self) -> None:
        """An async step is awaited after its timeout, because a result that it still returns counts."""
        if not self.is_answered:
            name, run = self.invocation.name, self.execution.info.id
            log.warning("step %s (%s) has timed out and is still running; give its cleanup a timeout", name, run)

    def read(self, hint: object, payload: bytes, kind: str, name: str = "") -> Any:
        """Decodes progress or a checkpoint. If the step fails with the error, the engine pauses the run."""
        try:
            value = convert(decoder(hint), parse(payload))
            if doubt := doubt_about(value, hint):
                raise DecodingError(doubt)
        except DecodingError as error:
            self._report_mismatch(name, b"", str(error).encode(errors="replace"))
            raise
        if both := _renames.comparison(payload, value):
            self._report_mismatch(name, options(compare=kind), both)
        return value

    def _report_mismatch(self, name: str, how: bytes, payload: bytes) -> None:
        frame = frames.pack(frames.MISMATCH, 0, self.number, 0, 0, name, how, payload)
        self.on_loop(functools.partial(self.host.send, frame))

    def heartbeat(self, progress: bytes) -> None:
        """Sends a heartbeat, from any thread."""
        if self.is_aborted:
            # A step that finishes its work anyway is still alive.
            with contextlib.suppress(FlotillaError, RuntimeError):
                self.on_loop(functools.partial(self._beat, b""))
            raise asyncio.CancelledError
        if self.is_answered:
            raise ContextEnded("the attempt has already ended")
        if refusal := self._beat_refusal:
            self._beat_refusal = None
            raise _failures.from_payload(refusal)
        self.on_loop(functools.partial(self._beat, progress))

    def _beat(self, progress: bytes) -> None:
        if self._is_beating:
            self._next_beat = progress or self._next_beat or b""
        elif not self.is_answered and self.host.failure is None:
            self.host.submit(self._beat_ended, frames.HEARTBEAT, payload=progress, scope=self.number)
            self._is_beating = True

    def _beat_ended(self, kind: int, payload: bytes) -> None:
        self._is_beating = False
        if kind == frames.REFUSAL:
            self._beat_refusal = payload
        progress, self._next_beat = self._next_beat, None
        if progress is not None:
            self._beat(progress)
        if self._held_answer is not None:
            self.answer(self._held_answer)


current: ContextVar[Attempt | None] = ContextVar("flotilla.attempt", default=None)


@functools.cache
def _watch_cancellations() -> None:
    """Notes each call that an executor cannot cancel, because asyncio reports it as cancelled anyway."""
    original = concurrent.futures.Future.cancel

    @functools.wraps(original)
    def cancel(self: concurrent.futures.Future[Any]) -> bool:
        is_cancelled = original(self)
        if not is_cancelled and (attempt := current.get()):
            for watched in attempt.unstopped, attempt.left_threads:
                if watched is not None:
                    watched.append(self)
        return is_cancelled

    concurrent.futures.Future.cancel = cancel  # type: ignore[method-assign]


class NestedCalls(dict[object, tuple[str, Coroutine[Any, Any, Any]]]):
    """The names and coroutines of the steps that plain functions have called, until they start."""

    def dropped(self) -> str | None:
        """Releases the calls, and returns the name of one that was not cancelled and that nothing else holds."""
        waiting = [(name, weakref.ref(call)) for name, call in [*self.values()] if getattr(call, "cr_frame", None)]
        self.clear()
        return next((name for name, call in waiting if call() is None), None)


class StepContext:
    """The current attempt of a step. Get it with `current_step`."""

    def __init__(self, attempt: Attempt) -> None:
        self._attempt = attempt
        facts = parse(attempt.facts)
        self._key = attempt.key.decode()
        #: The number of this attempt, from 1.
        self.attempt: int = facts["attempt"]
        #: Increases whenever the run gets a new owner.
        self.fencing_token: int = facts["fencingToken"]
        #: The W3C trace context, if the run was started with one.
        self.traceparent: str | None = facts.get("traceparent")
        #: Whether an earlier owner may have run this step without recording its result.
        self.may_be_duplicate: bool = attempt.may_be_duplicate

    @property
    def idempotency_key(self) -> str:
        """The same for every attempt of this step. Send it with requests, so that receivers can drop duplicates."""
        if self._attempt.check_key is not None:
            self._attempt.check_key()
        return self._key

    @idempotency_key.setter
    def idempotency_key(self, key: str) -> None:
        self._key = key

    @property
    def is_cancelled(self) -> bool:
        """Whether the run or this attempt was cancelled. The step may return early, and its result is recorded."""
        attempt = self._attempt
        return attempt.is_aborted or attempt.execution.is_cancelled or bool(attempt.flags & frames.RUN_CANCELLED)

    @property
    def is_closing(self) -> bool:
        """Whether the node or worker is closing. The step has the grace period left, and runs again if it raises."""
        self._attempt.saw_closing = self._attempt.host.is_stopping or self._attempt.host.exit_hold.is_active
        return self._attempt.saw_closing

    def heartbeat(self, progress: object = None) -> None:
        """Reports that the step is alive, and saves its progress for the next attempt. It does not wait.

        Raises `CancelledError` if the attempt was cancelled, which is how a plain `def` step is interrupted.
        """
        self._attempt.heartbeat(b"" if progress is None else UNDECLARED.encode(progress))

    @overload
    def last_progress(self, type: type[T]) -> T | None: ...
    @overload
    def last_progress(self, type: object = Any) -> Any: ...
    def last_progress(self, type: object = Any) -> Any:
        """Returns the progress that an earlier attempt has saved, or None."""
        return self._attempt.read(type, self._attempt.progress, "progress") if self._attempt.progress else None

    async def store(self, data: bytes) -> dict[str, Any]:
        """Puts bytes into the node's payload store, and returns a small reference to them."""
        reference: dict[str, Any] = parse(await self._attempt.request(frames.STORE, payload=bytes(data)))
        return reference

    async def load(self, reference: dict[str, Any]) -> bytes:
        """Returns the bytes behind a reference from `store`."""
        return await self._attempt.request(frames.LOAD, payload=encode(reference))

    def run(self, coroutine: Coroutine[Any, Any, T]) -> T:
        """In a plain `def` step: runs a coroutine such as `emit(...)` on the node's loop, and waits for it."""
        try:
            if asyncio._get_running_loop() is not None:
                raise WrongState("run() is for plain def steps; use await here")
            self._attempt.host.check_open()
        except Exception:
            coroutine.close()
            raise

        async def contained() -> T:
            _subtasks.contain(self._attempt.host)
            return await asyncio.create_task(coroutine)

        return asyncio.run_coroutine_threadsafe(contained(), self._attempt.host.loop).result()


def current_step() -> StepContext:
    """Returns the attempt that is running. Raises `WrongState` outside the steps of a run."""
    attempt = current.get()
    if attempt is None or running():
        raise WrongState("current_step() works only inside a step that a workflow has called")
    return StepContext(attempt)
