"""Waits for the threads that a tool's timeout has left running, because they still change its copy of the context."""

import asyncio
import concurrent.futures
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

from .. import _attempts
from .._encoding import warn
from ..errors import FlotillaError

_WAIT_SECONDS = 10.0
_POLL_SECONDS = 0.02


async def _wait(threads: list[concurrent.futures.Future[Any]]) -> bool:
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(_WAIT_SECONDS):
            while not all(each.done() for each in threads):
                await asyncio.sleep(_POLL_SECONDS)
            return True
    return False


@contextlib.asynccontextmanager
async def awaiting_threads(tool: str) -> AsyncIterator[None]:
    """Encloses the function of a tool that may change its context."""

    async def finish() -> None:
        if threads and not await _wait(threads):
            warn(
                f"tool '{tool}' has left a thread running, whose later changes to the context are lost; "
                "give the call on that thread a timeout of its own, or change the context before it"
            )

    attempt = _attempts.current.get()
    assert attempt is not None
    threads = attempt.watch_threads()
    try:
        yield
    except Exception as problem:
        if not isinstance(problem, FlotillaError):
            await finish()
        raise
    await finish()


async def watched(run: Callable[[Callable[[], Any]], Awaitable[Any]], function: Callable[[], Any]) -> Any:
    """Lets the attempt know of a thread that `run` abandons, as it does for that of an executor."""
    state = concurrent.futures.Future[None]()

    def marked() -> Any:
        if not state.set_running_or_notify_cancel():
            return None
        try:
            return function()
        finally:
            state.set_result(None)

    try:
        return await run(marked)
    except asyncio.CancelledError:
        state.cancel()
        raise
