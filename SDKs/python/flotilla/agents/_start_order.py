"""Starts parallel tools in the order of their calls, as their frameworks do. The engine starts steps in any order."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Iterator
from concurrent.futures import Future

from .._execution import required
from ._replay import local

#: The earlier step may never start, as in a paused run. One from a replay may be waiting for its retry.
_WAIT_SECONDS, _WAIT_SECONDS_AFTER_REPLAY = 1.0, 0.2


@contextlib.contextmanager
def in_line(agent: object) -> Iterator[Callable[[], Awaitable[None]]]:
    """Encloses the call of a step, and yields what its attempts await before their work."""
    latest, own = local("latest starts", dict[object, tuple[Future[None], float]]), Future[None]()
    earlier, seconds = latest.get(agent, (None, 0))
    latest[agent] = own, _WAIT_SECONDS_AFTER_REPLAY if required("a tool").is_replaying else _WAIT_SECONDS

    def release() -> None:
        if not own.done():
            own.set_result(None)

    async def await_earlier() -> None:
        if earlier is not None and not own.done() and not earlier.done():
            await asyncio.wait([asyncio.wrap_future(earlier)], timeout=seconds)
        release()

    try:
        yield await_earlier
    finally:
        release()
        if agent in latest and latest[agent][0] is own and (earlier is None or earlier.done()):
            del latest[agent]
