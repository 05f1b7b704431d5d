"""Watches the threads and tasks that a tool has left running, because they still change its copy of the context."""

import asyncio
import concurrent.futures
import contextlib
import weakref
from collections.abc import Awaitable, Callable, Iterator
from contextvars import ContextVar
from typing import Any

from .. import _attempts
from .._encoding import warn

_WAIT_SECONDS = 10.0
_POLL_SECONDS = 0.02


class _Mark:
    """Outlives a call only in the context variables of the tasks and callbacks that the call has left."""

    #: The outline at the end of the call.
    recorded: str | None = None

    def __init__(self, step: str, outline: Callable[[], str]) -> None:
        self._step, self._outline = step, outline

    def __del__(self) -> None:
        # `weakref.finalize` would keep a task alive that the context refers to. Another thread may change the copy.
        with contextlib.suppress(RuntimeError):
            if self.recorded is not None and self._outline() != self.recorded:
                warn(
                    f"a task of step '{self._step}' has changed its context after the call's end, and that change is "
                    "lost; await the task in the tool"
                )


_mark = ContextVar[_Mark]("flotilla.mark")


@contextlib.contextmanager
def watching_tasks(step: str, outline: Callable[[], str]) -> Iterator[None]:
    """Encloses an attempt. Warns if its copy of the context has another outline when its last task is freed."""
    token = _mark.set(_Mark(step, outline))
    try:
        yield
    finally:
        mark = weakref.ref(_mark.get())
        _mark.reset(token)
    # `watching_threads` has warned of a thread.
    threads = getattr(_attempts.current.get(), "left_threads", None) or ()
    if (left := mark()) is not None and all(each.done() for each in threads):
        left.recorded = outline()


async def await_threads() -> None:
    """In a tool's step: follows the timeout that its framework has set."""
    threads = getattr(_attempts.current.get(), "left_threads", None) or ()
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(_WAIT_SECONDS):
            while not all(each.done() for each in threads):
                await asyncio.sleep(_POLL_SECONDS)


@contextlib.contextmanager
def watching_threads(tool: str) -> Iterator[None]:
    """Encloses the function of a tool that may change its context."""
    attempt = _attempts.current.get()
    assert attempt is not None
    threads = attempt.watch_threads()
    try:
        yield
    finally:
        if not attempt.is_aborted and not all(each.done() for each in threads):
            warn(
                f"tool '{tool}' has left a thread running, whose later changes to the context are lost; "
                "give the call on that thread a timeout of its own, or change the context before it"
            )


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
