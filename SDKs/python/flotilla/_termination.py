"""Catches SIGTERM and SIGINT for `serve`."""

import asyncio
import contextlib
import signal
import threading
from collections.abc import Iterator

from .errors import WrongState


@contextlib.contextmanager
def termination(loop: asyncio.AbstractEventLoop) -> Iterator[asyncio.Event]:
    """Yields an event that the first signal sets. The earlier handlers get the second one."""
    if threading.current_thread() is not threading.main_thread():
        raise WrongState("serve() handles signals, which needs the main thread; use wait_closed() and close() here")
    signalled = asyncio.Event()
    # None stands for a handler from C, which Python cannot put back.
    earlier = {number: signal.getsignal(number) or signal.SIG_DFL for number in (signal.SIGTERM, signal.SIGINT)}

    def restore() -> None:
        for number, handler in earlier.items():
            signal.signal(number, handler)

    def handle(*_: object) -> None:
        restore()
        loop.call_soon_threadsafe(signalled.set)

    try:
        # The loop's `add_signal_handler` would drop the application's callback permanently.
        for number in earlier:
            signal.signal(number, handle)
        yield signalled
    finally:
        restore()
