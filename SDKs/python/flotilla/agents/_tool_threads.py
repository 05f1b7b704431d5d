"""Runs a `def` tool on the threads of `def` steps. One of pydantic-ai only holds such a thread.

In a framework's small pool, it would wait although its attempt has begun, and a closing host could not hand it over.
"""

import asyncio
import concurrent.futures
import contextlib
import contextvars
import functools
import queue
from collections.abc import AsyncIterator, Callable
from typing import Any

from .. import _attempts


class _Slot:
    """The job of an attempt among its host's threads. It runs at most one function."""

    def __init__(self, attempt: _attempts.Attempt) -> None:
        self.host, self.owner, self.is_answered = attempt.host, attempt.execution.number, False
        self.set_queued, self.decline, self.raised = attempt.set_queued, attempt.decline, attempt.raised
        self.granted: asyncio.Future[None] = self.host.loop.create_future()
        #: The result of the function, once the slot has got one.
        self.outcome: concurrent.futures.Future[Any] | None = None
        self.is_unused = True
        self.inbox = queue.SimpleQueue[Callable[[], Any] | None]()
        # The host answers for an attempt that it hands over.
        attempt.on_answer = self._withdraw

    def _withdraw(self) -> None:
        self.is_answered |= self.granted.cancel()

    def _grant(self) -> None:
        if not self.granted.done():
            self.granted.set_result(None)

    def _on_loop(self, function: Callable[[], object]) -> None:
        # The loop may have closed meanwhile.
        with contextlib.suppress(RuntimeError):
            self.host.loop.call_soon_threadsafe(function)

    def run(self) -> None:
        self._on_loop(self._grant)
        function, outcome, report = self.inbox.get(), self.outcome, None
        if function is not None and outcome is not None and outcome.set_running_or_notify_cancel():
            try:
                report = functools.partial(outcome.set_result, function())
            except StopIteration as problem:
                # A future of asyncio refuses this exception, and would never end.
                (error := RuntimeError("a tool has raised StopIteration")).__cause__ = problem
                report = functools.partial(outcome.set_exception, error)
            except BaseException as problem:
                report = functools.partial(outcome.set_exception, problem)
        # The next call of the run can then take this thread.
        self._on_loop(lambda: self.host.threads.job_ended(self, self.host.has_execution(self.owner)))
        if report is not None:
            report()

    def end(self) -> None:
        self.is_answered |= self.granted.cancelled()
        self.is_unused = False
        self.inbox.put(None)
        if self.outcome is not None and self.outcome.running() and not self.host.is_stopping:
            self.host.threads.abandon(self)


_slot = contextvars.ContextVar[_Slot | None]("flotilla.slot", default=None)


@contextlib.asynccontextmanager
async def thread_slot() -> AsyncIterator[None]:
    """Encloses the whole attempt of a `def` tool."""
    attempt = _attempts.current.get()
    assert attempt is not None
    _slot.set(slot := _Slot(attempt))
    attempt.host.threads.submit(slot)
    try:
        await slot.granted
        yield
    finally:
        slot.end()


def has_slot() -> bool:
    """Whether the running task belongs to such an attempt, and its thread is unused."""
    return (slot := _slot.get()) is not None and slot.is_unused and slot.host.loop is asyncio._get_running_loop()


async def to_thread(function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
    """Like `asyncio.to_thread`, but a tool runs on the thread of its slot."""
    if (slot := _slot.get()) is None or not has_slot():
        return await asyncio.to_thread(function, *args, **kwargs)
    slot.outcome, slot.is_unused = concurrent.futures.Future(), False
    slot.inbox.put(functools.partial(contextvars.copy_context().run, function, *args, **kwargs))
    return await asyncio.wrap_future(slot.outcome)
