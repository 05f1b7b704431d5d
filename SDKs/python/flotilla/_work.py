"""Work that the library hands to the application: attempts of steps, and instances of services."""

import asyncio
import contextlib
import inspect
from collections.abc import Callable
from contextvars import Context
from typing import TYPE_CHECKING, Any

from . import _failures
from . import _frames as frames
from ._encoding import encode
from .errors import ContextEnded, FlotillaError

if TYPE_CHECKING:
    from ._host import Host

# `asyncio.run` cancels all tasks when it ends. Within this time, such a cancellation is not recorded as a failure.
_SHUTDOWN_SECONDS = 1.0


class Work:
    """Runs a function on the application's loop or on a thread, and answers the library exactly once."""

    def __init__(self, host: "Host", number: int) -> None:
        self.host = host
        self.number = number
        self.is_aborted = False
        self.is_answered = False
        #: It starts even if it is aborted first, because only its result can show an earlier effect to compensate.
        self.may_be_duplicate = False
        self._task: asyncio.Task[None] | None = None
        self._has_started = False
        self._is_interrupted = False

    def start(self, function: Callable[[], Any], is_async: bool, context: Context) -> None:
        """Starts the function."""
        self.host.works[self.number] = self
        if is_async:
            self._start_task(function, context)
            return
        try:
            self.host.threads.submit(lambda: self._run_on_thread(function, context))
        except RuntimeError as problem:
            self.fail(problem)

    def _start_task(self, function: Callable[[], Any], context: Context) -> None:
        self._task = self.host.loop.create_task(self._run(function), context=context)
        self.host.has_new_tasks = True

    async def _run(self, function: Callable[[], Any]) -> None:
        self._has_started = True
        try:
            if self.is_aborted and self._task is not None:
                if not self.may_be_duplicate:
                    raise asyncio.CancelledError
                self._task.cancel()
            result = await function()
        except asyncio.CancelledError as problem:
            if self.is_aborted:
                self.fail(problem)
            else:
                self._cancelled_by_others(problem)
        except BaseException as problem:
            if isinstance(problem, GeneratorExit) or _failures.is_interrupt(problem):
                self._is_interrupted = True
                raise
            self.fail(problem)
        else:
            self.succeed(result)
        finally:
            self._task = None

    def _cancelled_by_others(self, problem: BaseException) -> None:
        failure = RuntimeError("something other than Flotilla cancelled the function, or a future that it awaited")
        failure.__cause__ = problem
        if self._task is None or not self._task.cancelling():
            self.fail(failure)
            return
        self._is_interrupted = True
        self.host.loop.call_later(_SHUTDOWN_SECONDS, lambda: None if self.host.is_stopping else self.fail(failure))

    def _run_on_thread(self, function: Callable[[], Any], context: Context) -> None:
        result, failure = None, None
        try:
            if self.is_aborted and not self.may_be_duplicate:
                raise asyncio.CancelledError
            result = context.run(function)
        except BaseException as problem:
            failure = problem
        # The loop may have closed meanwhile.
        with contextlib.suppress(RuntimeError):
            self.host.loop.call_soon_threadsafe(self._thread_ended, result, failure, context)

    def _thread_ended(self, result: Any, failure: BaseException | None, context: Context) -> None:
        self.host.threads.job_ended()
        if failure is not None:
            self.fail(failure)
        elif inspect.isawaitable(result):
            # A lambda or a decorator has hidden an async function.
            self._start_task(lambda: result, context)
        else:
            self.succeed(result)

    def abort(self, may_abandon: bool) -> None:
        """Cancels the function. A thread cannot be interrupted, so it is waited for or abandoned."""
        self.is_aborted = True
        if self._task is not None:
            if self._has_started and not self.host.loop.is_closed():
                self._task.cancel()
        elif may_abandon or self._is_interrupted:
            self.fail(asyncio.CancelledError())

    def succeed(self, result: object) -> None:
        """Answers with a result."""
        try:
            payload = encode(result)
            frame = frames.pack(frames.DONE, self.number, flags=self.flags_of(result, payload), payload=payload)
        except FlotillaError as problem:
            self.fail(problem, is_permanent=True)
        else:
            self.answer(frame)

    def flags_of(self, result: object, payload: bytes) -> int:
        """Returns the flags of the frame with a result."""
        return 0

    def fail(self, problem: BaseException, is_permanent: bool = False) -> None:
        """Answers with an error."""
        flags = frames.PERMANENT if is_permanent else 0
        payload = _failures.describe(_failures.decisive(problem))
        self.answer(frames.pack(frames.FAILED, self.number, flags=flags, payload=payload))

    def answer(self, frame: bytes) -> None:
        """Sends the answer, unless there has been one."""
        if not self.is_answered:
            self.is_answered = True
            self.host.works.pop(self.number, None)
            self.host.send(frame)

    async def request(self, kind: int, name: str = "", options: bytes = b"", payload: bytes = b"") -> bytes:
        """Makes a call on behalf of this work, from any loop."""
        if asyncio.get_running_loop() is not self.host.loop:
            call = asyncio.run_coroutine_threadsafe(self.request(kind, name, options, payload), self.host.loop)
            return await asyncio.wrap_future(call)
        if self.is_answered:
            raise ContextEnded("the attempt or the instance has already ended")
        return await self.host.request(kind, name, options, payload, self.number)

    def on_loop(self, function: Callable[[], object]) -> None:
        """Calls a function on the application's loop: at once, or soon if this is another thread."""
        if asyncio._get_running_loop() is self.host.loop:
            function()
        else:
            self.host.check_open()
            self.host.loop.call_soon_threadsafe(function)
