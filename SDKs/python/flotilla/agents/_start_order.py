"""Starts parallel tools in the order of their calls, as their frameworks do. The engine starts steps in any order."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Iterator
from concurrent.futures import Future

from ._replay import local

#: The earlier step may never start, as in a paused run.
_WAIT_SECONDS = 1.0


@contextlib.contextmanager
def in_line() -> Iterator[Callable[[], Awaitable[None]]]:
    """Encloses the call of a step, and yields what its attempts await before their work."""
    latest, own = local("latest start", list[Future[None]]), Future[None]()
    earlier, latest[:] = [*latest], [own]

    def release() -> None:
        if not own.done():
            own.set_result(None)

    async def await_turn() -> None:
        if earlier and not own.done() and not earlier[0].done():
            await asyncio.wait([asyncio.wrap_future(earlier[0])], timeout=_WAIT_SECONDS)
        release()

    try:
        yield await_turn
    finally:
        release()
