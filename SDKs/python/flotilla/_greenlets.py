"""Support for gevent and eventlet, whose threads are greenlets."""

import asyncio
import functools
import os
import sys
import threading
import weakref
from typing import Any

_own: weakref.WeakSet[Any] = weakref.WeakSet()
#: The SDK's greenlets of the parent process. Collecting them would run their `finally` blocks.
_inherited: set[Any] = set()


def _current() -> Any:
    """Returns the current greenlet if threads are patched, and otherwise None."""
    current = getattr(sys.modules.get("greenlet"), "getcurrent", lambda: None)()
    return current if threading.get_ident() == id(current) else None


def end_at_fork() -> None:
    """Keeps the current greenlet from continuing in another one's forked child, as a real thread would not."""
    if (current := _current()) is not None:
        _own.add(current)


os.register_at_fork(after_in_child=lambda: _inherited.update(set(_own) - {_current()}))


def separate_loops() -> None:
    """Gives each greenlet its own running loop, if threads are patched.

    asyncio keeps one for each thread of the system. Django would see the node's loop in every view, and refuse queries.
    """
    if _current() is not None:
        _trace(threading.get_native_id())


@functools.cache
def _trace(thread: int) -> None:
    loops: weakref.WeakKeyDictionary[Any, asyncio.AbstractEventLoop] = weakref.WeakKeyDictionary()

    def switch(event: str, greenlets: tuple[Any, Any]) -> None:
        origin, target = greenlets
        if (loop := asyncio._get_running_loop()) is not None:
            loops[origin] = loop
        asyncio._set_running_loop(loops.pop(target, None))
        if previous is not None:
            previous(event, greenlets)
        while target in _inherited:
            target.parent.switch()

    previous = sys.modules["greenlet"].settrace(switch)
