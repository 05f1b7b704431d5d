"""Catches SIGTERM and SIGINT for `serve`."""

import asyncio
import contextlib
import os
import signal
import threading
from collections.abc import Iterator
from typing import Any

from .errors import WrongState

_SIGNALS = (signal.SIGTERM, signal.SIGINT)

# A process has one handler for each signal, so all calls of `serve` share it.
_waiters: dict[asyncio.Event, asyncio.AbstractEventLoop] = {}
_earlier: dict[int, Any] = {}
#: The signal mask of each thread that is forking.
_masks: dict[int, set[int | signal.Signals]] = {}


@contextlib.contextmanager
def termination(loop: asyncio.AbstractEventLoop) -> Iterator[asyncio.Event]:
    """Yields an event that the first signal sets. The earlier handlers get the second one."""
    if threading.current_thread() is not threading.main_thread():
        raise WrongState("serve() handles signals, which needs the main thread; use wait_closed() and close() here")
    signalled = asyncio.Event()
    try:
        _waiters[signalled] = loop
        # The loop's `add_signal_handler` would drop the application's callback permanently.
        for number in _SIGNALS:
            if number not in _earlier:
                # None stands for a handler from C, which Python cannot put back.
                _earlier[number] = signal.getsignal(number) or signal.SIG_DFL
                signal.signal(number, _handle)
        yield signalled
    finally:
        _waiters.pop(signalled, None)
        if not _waiters:
            _restore()


def _restore() -> None:
    for number, handler in list(_earlier.items()):
        signal.signal(number, handler)
    _earlier.clear()


def _handle(*_: object) -> None:
    _restore()
    while _waiters:
        signalled, loop = _waiters.popitem()
        loop.call_soon_threadsafe(signalled.set)


def _block() -> None:
    # Python drops a signal that reaches a child before its hooks have run.
    if _earlier:
        _masks[threading.get_ident()] = signal.pthread_sigmask(signal.SIG_BLOCK, _SIGNALS)


def _unblock() -> None:
    if (mask := _masks.pop(threading.get_ident(), None)) is not None:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def _reset_in_child() -> None:
    _waiters.clear()
    _restore()
    _unblock()
    _masks.clear()


os.register_at_fork(before=_block, after_in_parent=_unblock, after_in_child=_reset_in_child)
