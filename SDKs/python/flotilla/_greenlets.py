"""Support for gevent and eventlet, whose threads are greenlets."""

import asyncio
import functools
import sys
import threading
import weakref
from typing import Any


def separate_loops() -> None:
    """Gives each greenlet its own running loop, if threads are patched.

    asyncio keeps one for each thread of the system. Django would see the node's loop in every view, and refuse queries.
    """
    greenlet = sys.modules.get("greenlet")
    if greenlet is not None and threading.get_ident() == id(greenlet.getcurrent()):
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

    previous = sys.modules["greenlet"].settrace(switch)
