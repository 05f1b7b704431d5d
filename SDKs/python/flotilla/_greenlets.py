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


def _swap_task(loop: Any, task: Any) -> Any:
    """Replaces the current task. From Python 3.14 on, it belongs to the system's thread instead of the loop."""
    return vars(asyncio.tasks)["_swap_current_task"](loop, task) if sys.version_info >= (3, 14) else None


def _leave_loop() -> tuple[Any, Any] | None:
    """Clears the running loop and its current task, and returns both."""
    if (loop := asyncio._get_running_loop()) is None:
        return None
    task = _swap_task(loop, None)
    asyncio._set_running_loop(None)
    return loop, task


@functools.cache
def _trace(thread: int) -> None:
    loops: weakref.WeakKeyDictionary[Any, tuple[Any, Any]] = weakref.WeakKeyDictionary()
    # Another greenlet may have left its loop running before this trace.
    owner = getattr(asyncio._get_running_loop(), "_thread_id", None)
    earlier = {} if owner in (None, threading.get_ident()) else {owner: _leave_loop()}

    def switch(event: str, greenlets: tuple[Any, Any]) -> None:
        origin, target = greenlets
        if left := _leave_loop():
            loops[origin] = left
        if resumed := loops.pop(target, None) or earlier.pop(id(target), None):
            asyncio._set_running_loop(resumed[0])
            _swap_task(*resumed)
        if previous is not None:
            previous(event, greenlets)
        while target in _inherited:
            target.parent.switch()

    previous = sys.modules["greenlet"].settrace(switch)
