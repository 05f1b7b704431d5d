"""Work that the library hands to the application: attempts of steps, and instances of services."""

import asyncio
import contextlib
import inspect
import os
import sys
import threading
import traceback
from collections.abc import Callable
from contextvars import Context
from typing import TYPE_CHECKING, Any, NoReturn

from . import _failures, _group_signals, _subtasks
from . import _frames as frames
from ._encoding import encode, warn
from .errors import ContextEnded

if TYPE_CHECKING:
    from ._host import Host

# `asyncio.run` cancels all tasks when it ends. Within this time, such a cancellation is not recorded as a failure.
_SHUTDOWN_SECONDS = 1.0
# The interpreter refuses new threads while it waits for the old ones, and only then closes the node.
# After a signal, a web server first drains its requests, usually for up to this long.
_EXIT_SECONDS = 30.0
# An executor whose thread has already noticed the exit does not mention the interpreter.
_EXIT_MESSAGES = ("interpreter shutdown", "atexit after shutdown", "futures after shutdown")


def _is_exiting() -> bool:
    """Whether the exit handlers are running. Those that were registered after the node was opened precede its own."""
    if threading.main_thread().is_alive():
        return False
    return all(thread.daemon or not thread.is_alive() for thread in threading.enumerate())


def _gets_signals() -> bool:
    """Whether this is the main thread. `threading.main_thread` would not match its other greenlets under gevent."""
    return threading.get_native_id() == os.getpid()


def _end_forked_child(failure: BaseException | None) -> NoReturn:
    """A child that a step has forked has no main thread that could exit."""
    code = failure.code if isinstance(failure, SystemExit) else failure
    if not isinstance(code, int | None):
        traceback.print_exception(failure)
        code = 1
    for stream in sys.stdout, sys.stderr:
        with contextlib.suppress(Exception):
            stream.flush()
    os._exit(code or 0)


def _is_from_exit(problem: BaseException) -> bool:
    if _is_exiting():
        return True
    texts = (text for link in _failures.chain(problem) if isinstance(link, RuntimeError) for text in link.args)
    return any(isinstance(text, str) and text.endswith(_EXIT_MESSAGES) for text in texts)


class Work:
    """Runs a function on the application's loop or on a thread, and answers the library."""

    #: The number of its execution, if it runs on a thread.
    owner = 0
    #: A pool or a thread was refused to the function, because the interpreter is exiting.
    refusal_at_exit: RuntimeError | None = None
    #: The options of its `FAILED` frame.
    failure_options = b""
    #: Only the function can tell whether its transaction has committed, so a timeout does not abandon it.
    is_settling = False
    _is_queued = False
    _is_abandoned = False
    _function: Callable[[], Any]
    _context: Context
    #: Otherwise it is an instance of a service, whose failure is not final.
    is_attempt = False
    #: The IDs of the processes and groups that the function has sent a signal to.
    signalled: frozenset[object] = frozenset()
    #: The latest processes that the function has started. None stands for one without a `Popen`.
    children: tuple[object, ...] = ()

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

    def start(self, function: Callable[[], Any], is_async: bool, context: Context, owner: int = 0) -> None:
        """Starts the function. `owner` is the number of its execution."""
        self.host.works[self.number] = self
        if is_async:
            self._start_task(function, context)
            return
        self.owner, self._function, self._context = owner, function, context
        self.host.threads.submit(self)

    def set_queued(self, is_queued: bool) -> None:
        """Stops or starts the clock of the attempt's timeouts."""
        self._is_queued = is_queued
        self.host.send(frames.pack(frames.QUEUED if is_queued else frames.STARTED, 0, self.number))

    def decline(self, has_started: bool = False) -> bool:
        """Only an attempt can be left to another process."""
        return False

    def recall(self) -> None:
        """Gives the work back if it still waits for a thread."""
        if self._is_queued and not self._is_interrupted:
            self.answer(frames.pack(frames.FAILED, self.number, flags=frames.UNSTARTED))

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
            _subtasks.contain(self.host)
            result = await function()
        except asyncio.CancelledError as problem:
            if self.is_aborted:
                self.fail(problem)
            else:
                self._cancelled_by_others(problem)
        except BaseException as problem:
            if isinstance(problem, SystemExit) and os.getpid() != self.host.process:
                _end_forked_child(problem)
            # The collector closes the coroutine of a task whose loop has ended.
            if isinstance(problem, GeneratorExit) and not self._is_current():
                self._is_interrupted = True
                raise
            if _failures.is_interrupt(problem) and _gets_signals():
                # The program may catch it and carry on.
                self._fail_unless_stopping(problem, _EXIT_SECONDS)
                raise
            self.raised(problem)
        else:
            self.succeed(result)
        finally:
            self._task = None

    def _is_current(self) -> bool:
        return asyncio._get_running_loop() is self.host.loop and asyncio.current_task() is self._task

    def _cancelled_by_others(self, problem: BaseException) -> None:
        failure = RuntimeError("something other than Flotilla cancelled the function, or a future that it awaited")
        failure.__cause__ = problem
        if self._task is None or not self._task.cancelling():
            self.fail(failure)
        else:
            self._fail_unless_stopping(failure, _EXIT_SECONDS if self.is_attempt else _SHUTDOWN_SECONDS)

    def raised(self, problem: BaseException) -> None:
        """Fails, unless the end of the process has caused the exception."""
        _failures.make_printable(problem)
        if self.is_aborted:
            self.fail(problem)
        elif self.refusal_at_exit is not None or _is_from_exit(problem):
            if not threading.main_thread().is_alive():
                warn(
                    "a step has failed after the main thread returned; keep that thread alive until the node is closed"
                )
            self._fail_unless_stopping(problem, _EXIT_SECONDS)
        elif codes := _group_signals.exit_codes(problem, self.children, self.signalled):
            # Any code may hide a signal, but most are ordinary failures, which must not wait long.
            is_likely = self.is_attempt and any(code in _group_signals.CODES for code in codes)
            self._fail_unless_stopping(problem, _EXIT_SECONDS if is_likely else _SHUTDOWN_SECONDS)
        else:
            self.fail(problem)

    def _fail_unless_stopping(self, problem: BaseException, seconds: float) -> None:
        """Holds back a failure that the end of the process may have caused. The work then runs again elsewhere."""
        self._is_interrupted = True
        if self.is_attempt:
            # A timeout would record a failure too.
            self.set_queued(True)

        def decide() -> None:
            if seconds < _EXIT_SECONDS and _is_exiting():
                self._fail_unless_stopping(problem, _EXIT_SECONDS)
            elif self.host.is_stopping:
                # Closing need not wait for the grace period.
                self.decline(has_started=True)
            elif seconds < _EXIT_SECONDS and self.is_attempt and self.host.witness.has_seen_signal(_EXIT_SECONDS):
                self._fail_unless_stopping(problem, _EXIT_SECONDS)
            else:
                self.fail(problem)

        self.host.loop.call_later(0 if self.host.is_stopping else seconds, decide)

    def did_begin_stop(self) -> None:
        """Hands over work whose failure is held back, because closing would wait for it."""
        if self._is_interrupted:
            self.decline(has_started=True)

    def run(self) -> None:
        """Runs the function on a thread of the pool."""
        result, context = None, self._context
        # It refers to this work.
        del self._context
        # A traceback refers to this frame, so a variable with the exception would make a cycle. The loop empties it.
        failures: list[BaseException] = []
        try:
            if self.is_aborted and not self.may_be_duplicate:
                raise asyncio.CancelledError
            result = context.run(self._function)
        except BaseException as problem:
            failures.append(problem)
        if os.getpid() != self.host.process:
            _end_forked_child(failures[0] if failures else None)
        # The loop may have closed meanwhile.
        with contextlib.suppress(RuntimeError):
            self.host.loop.call_soon_threadsafe(self._thread_ended, result, failures, context)

    def _thread_ended(self, result: Any, failures: list[BaseException], context: Context) -> None:
        failure = failures.pop() if failures else None
        self.host.threads.job_ended(self, self.host.has_execution(self.owner))
        self._report_end()
        if isinstance(failure, asyncio.CancelledError) and not self.is_aborted:
            self._cancelled_by_others(failure)
        elif failure is not None:
            self.raised(failure)
        elif inspect.isawaitable(result):
            # A lambda or a decorator has hidden an async function.
            self._start_task(lambda: result, context)
        else:
            self.succeed(result)

    def abort(self, may_abandon: bool) -> None:
        """Cancels the function. A thread cannot be interrupted, so it is waited for or abandoned."""
        self.is_aborted = True
        may_abandon = may_abandon and not (self.is_settling and self.host.has_execution(self.owner))
        if self._task is not None:
            if self._has_started and not self.host.loop.is_closed():
                self._task.cancel()
        elif may_abandon or self._is_interrupted or (self._is_queued and not self.may_be_duplicate):
            self._is_abandoned = self._is_abandoned or self.host.threads.runs(self)
            self.fail(asyncio.CancelledError())
            if self.host.failure is None and not self.host.is_stopping:
                self.host.threads.abandon(self)

    def succeed(self, result: object) -> None:
        """Answers with a result."""
        try:
            payload, flags = self.encode(result)
            frame = frames.pack(frames.DONE, self.number, flags=flags, payload=payload)
        except Exception as problem:
            self.fail(problem, is_permanent=True)
        else:
            self.answer(frame)

    def encode(self, result: object) -> tuple[bytes, int]:
        """Returns the payload and the flags of the frame with a result."""
        return encode(result), 0

    def fail(self, problem: BaseException, is_permanent: bool = False) -> None:
        """Answers with an error."""
        flags = (frames.PERMANENT if is_permanent else 0) | (frames.ABANDONED if self._is_abandoned else 0)
        has_stack = self.is_attempt and not isinstance(problem, asyncio.CancelledError)
        payload = _failures.describe_work(_failures.decisive(problem), has_stack)
        self.answer(frames.pack(frames.FAILED, self.number, flags=flags, options=self.failure_options, payload=payload))

    def answer(self, frame: bytes) -> None:
        """Sends the answer, unless there has been one."""
        if not self.is_answered:
            self.is_answered, self.children = True, ()
            self.host.works.pop(self.number, None)
            self.host.send(frame)
            self._report_end()

    def _report_end(self) -> None:
        """Answers again when an abandoned thread has ended. A hold names its run until then."""
        if self._is_abandoned and self.is_answered and not self.host.threads.runs(self):
            self.host.send(frames.pack(frames.FAILED, self.number))

    async def request(self, kind: int, name: str = "", options: bytes = b"", payload: bytes = b"") -> bytes:
        """Makes a call on behalf of this work, from any loop."""
        if asyncio.get_running_loop() is not self.host.loop:
            self.host.check_open()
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
