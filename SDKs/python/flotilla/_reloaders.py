"""Keeps workflows out of the parent process of a development reloader, which never loads changed code."""

import asyncio
import sys
import threading
import traceback
import weakref

from ._connection import Connection
from ._loop import log
from .errors import Stopped

_MODULES = ("werkzeug._reloader", "django.utils.autoreload")
_REASON = "this process only supervises a development reloader, and would run old code"

#: The nodes and workers that run the application's code.
_hosts: weakref.WeakSet[Connection] = weakref.WeakSet()


def _is_supervising(thread: int | None) -> bool:
    if not any(name in sys.modules for name in _MODULES) or (top := sys._current_frames().get(thread or 0)) is None:
        return False
    return any(
        frame.f_code.co_name == "restart_with_reloader" and frame.f_globals.get("__name__") in _MODULES
        for frame, _ in traceback.walk_stack(top)
    )


def admit(host: Connection) -> None:
    """Notes a node or a worker that is about to open, or refuses it in such a parent."""
    if _is_supervising(threading.main_thread().ident):
        raise Stopped(f"{_REASON}; use the node in the serving process")
    _hosts.add(host)


def before_spawn() -> None:
    """Closes them if the caller is about to start the serving process, which needs their directories and ports."""
    if _is_supervising(threading.get_ident()):
        for host in list(_hosts):
            if host.failure is None and host.loop.is_running() and host.loop is not asyncio._get_running_loop():
                log.warning("closing the node: %s; the serving process must open its own", _REASON)
                asyncio.run_coroutine_threadsafe(host.stop(), host.loop).result()
                host.failure = Stopped(f"the node is closed: {_REASON}")
