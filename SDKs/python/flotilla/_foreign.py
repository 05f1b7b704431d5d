"""Gives the program's event loop to finalizers and signal handlers that interrupt workflow code.

On the workflow's loop, their tasks, timers and cancellations would become part of a run, and no replay would have them.
"""

import asyncio
import contextlib
import ctypes
import functools
import gc
import itertools
import signal
import sys
import types
from collections.abc import Callable, Iterator
from typing import Any

from ._execution import running
from ._loop import WorkflowLoop

# `signal` converts each handler to an enum, which takes far longer than the call itself.
_signal = sys.modules["_signal"]
_NUMBERS = [int(each) for each in signal.Signals]
# The handlers of these packages never ask for the running loop.
_LOOP_BOUND = ("_signal", "asyncio", "uvloop", "flotilla")
_sigaction = ctypes.PyDLL(None).sigaction
# Larger than any `struct sigaction`.
_Action = ctypes.c_uint64 * 32


@contextlib.contextmanager
def outside(loop: WorkflowLoop) -> Iterator[None]:
    """Makes the program's loop the running one, in the middle of workflow code."""
    try:
        asyncio._set_running_loop(loop.program_loop)
        yield
    finally:
        asyncio._set_running_loop(loop)


@functools.cache
def watch_collector() -> None:
    """Runs each garbage collection as if in `outside`.

    The hook consists of builtins. A Python function would run the handler of a signal that arrives during a collection.
    The collector would drop its `KeyboardInterrupt`, and workflow code would continue on the wrong loop.
    """
    saved: list[Any] = []
    loops = iter(asyncio._get_running_loop, ...)
    outer: Iterator[Any] = map(getattr, loops, itertools.repeat("program_loop"), loops)
    starts = zip(map(saved.append, loops), map(asyncio._set_running_loop, outer), strict=False)
    stops = map(asyncio._set_running_loop, iter(saved.pop, ...))

    class Phases:
        start = property(functools.partial(next, starts))
        stop = property(functools.partial(next, stops))

    # The collector passes the name of the phase. Collections never overlap.
    gc.callbacks.append(functools.partial(getattr, Phases()))


class SignalHandlers:
    """Wraps the program's signal handlers while the main thread may run workflow code.

    Python has no hook for the start of a handler. Programs compare handlers by identity, so the wrappers cannot stay.
    """

    def __init__(self) -> None:
        self._seen: list[Any] = []
        self._wrappers: list[tuple[int, object, object]] = []

    def wrap(self) -> None:
        if (handlers := list(map(_signal.getsignal, _NUMBERS))) != self._seen:
            self._wrappers = [
                (number, handler, functools.partial(self._handle, handler))
                for number, handler in zip(_NUMBERS, handlers, strict=True)
                if callable(handler) and _package(handler) not in _LOOP_BOUND
            ]
            self._seen = handlers
        for number, handler, wrapper in self._wrappers:
            _replace(number, handler, wrapper)

    def unwrap(self) -> None:
        for number, handler, wrapper in self._wrappers:
            _replace(number, wrapper, handler)

    def _handle(self, handler: Callable[..., object], number: int, frame: types.FrameType | None) -> object:
        if (execution := running()) is None:
            return handler(number, frame)
        with outside(execution):
            self.unwrap()
            try:
                return handler(number, frame)
            finally:
                self.wrap()


def _package(handler: object) -> str:
    return str(getattr(getattr(handler, "func", handler), "__module__", "")).partition(".")[0]


def _replace(number: int, old: object, new: object) -> None:
    # Not by identity: an equal bound method may have been installed since.
    if _signal.getsignal(number) == old:
        # `signal` also resets `siginterrupt`, and drops a native handler such as that of `faulthandler`.
        _sigaction(number, None, action := _Action())
        if (found := _signal.signal(number, new)) == old:
            _sigaction(number, action, None)
        else:
            # A handler has just run, and has installed another.
            _signal.signal(number, found)
