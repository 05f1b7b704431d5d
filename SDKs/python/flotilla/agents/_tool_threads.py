"""Gives a `def` tool the slot of a `def` step, and a thread of its own.

In a framework's small pool, it would wait although its attempt has begun, and a closing host could not hand it over.
"""

import asyncio
import concurrent.futures
import contextlib
import contextvars
import functools
from collections.abc import AsyncIterator, Callable
from typing import Any

from .. import _attempts

#: The loop of the running tool that has a slot.
_slot_loop = contextvars.ContextVar[object]("flotilla.slot_loop", default=None)


class _Slot:
    """The place of an attempt among the jobs of its host's threads."""

    needs_thread = False

    def __init__(self, attempt: _attempts.Attempt) -> None:
        self._attempt, self.owner = attempt, attempt.execution.number
        self.granted: asyncio.Future[None] = attempt.host.loop.create_future()
        self.set_queued, self.decline, self.raised = attempt.set_queued, attempt.decline, attempt.raised
        # The host answers for an attempt that it hands over.
        attempt.on_answer = self.granted.cancel

    @property
    def is_answered(self) -> bool:
        return self.granted.cancelled()

    def run(self) -> None:
        self.granted.set_result(None)


@contextlib.asynccontextmanager
async def thread_slot() -> AsyncIterator[None]:
    """Encloses the whole attempt of a `def` tool."""
    attempt = _attempts.current.get()
    assert attempt is not None
    attempt.host.threads.submit(slot := _Slot(attempt))
    try:
        await slot.granted
        _slot_loop.set(attempt.host.loop)
        yield
    finally:
        attempt.host.threads.job_ended(slot, False)


def has_slot() -> bool:
    """Whether the running task belongs to such an attempt."""
    return _slot_loop.get() is asyncio.get_running_loop()


async def to_thread(function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
    """Like `asyncio.to_thread`, but a tool with a slot does not wait for the loop's pool."""
    if not has_slot():
        return await asyncio.to_thread(function, *args, **kwargs)
    call = functools.partial(contextvars.copy_context().run, function, *args, **kwargs)
    pool = concurrent.futures.ThreadPoolExecutor(1, "flotilla-tool")
    try:
        return await asyncio.get_running_loop().run_in_executor(pool, call)
    finally:
        pool.shutdown(wait=False)
