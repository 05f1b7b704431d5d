"""Keeps a worker's signal handlers and connections out of the processes that its tasks fork."""

from __future__ import annotations

import contextlib
import os
import signal
import socket
import threading
import weakref
from collections.abc import Callable, Iterator
from typing import Any

_SIGNALS = (signal.SIGTERM, signal.SIGINT)

_replaced_handlers: dict[signal.Signals, Any] = {}
_sockets: weakref.WeakSet[socket.socket] = weakref.WeakSet()
_forking = threading.local()


@contextlib.contextmanager
def stopping_on_signals(stop: Callable[[], None]) -> Iterator[None]:
    """Calls `stop` on SIGTERM and SIGINT. Only the main thread can handle signals, so others do nothing."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    for number in _SIGNALS:
        _replaced_handlers[number] = signal.signal(number, lambda *_: stop())
    try:
        yield
    finally:
        _restore_handlers()


def keep_from_children(connection: socket.socket) -> None:
    """A child's copy would keep the connection open, and hide the worker's death from the node."""
    _sockets.add(connection)


def _restore_handlers() -> None:
    while _replaced_handlers:
        number, handler = _replaced_handlers.popitem()
        signal.signal(number, signal.SIG_DFL if handler is None else handler)


def _block_signals() -> None:
    # A child that is terminated right after its start would otherwise lose the signal to the worker's handler.
    _forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, _SIGNALS)


def _unblock_signals() -> None:
    signal.pthread_sigmask(signal.SIG_SETMASK, _forking.mask)


def _enter_child() -> None:
    try:
        _restore_handlers()
        # The descriptors stay taken, because the socket objects close them later.
        with open(os.devnull, "rb") as nothing:
            for connection in list(_sockets):
                if connection.fileno() >= 0:
                    os.dup2(nothing.fileno(), connection.fileno(), inheritable=False)
        _sockets.clear()
    finally:
        _unblock_signals()


os.register_at_fork(before=_block_signals, after_in_parent=_unblock_signals, after_in_child=_enter_child)
