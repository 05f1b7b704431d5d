"""Keeps `sys.exit` in a task of a step from ending the program. asyncio would raise it out of the event loop."""

import asyncio
import os
import sys
import traceback
import weakref
from collections.abc import Callable, Coroutine
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any

from . import _failures

if TYPE_CHECKING:
    from ._host import Host

#: The process of the step or the service whose code is running.
_process = ContextVar("flotilla.process", default=0)
#: The loops of blocking nodes, which carry on after an exit.
own_loops: weakref.WeakSet[asyncio.AbstractEventLoop] = weakref.WeakSet()


class _Contained(Coroutine[Any, Any, Any]):
    """An `async def` wrapper would hide the coroutine's stack, and leave it unawaited after an early cancellation."""

    def __init__(self, coroutine: Coroutine[Any, Any, Any]) -> None:
        self._coroutine = coroutine
        self._process = _process.get()
        # A signal handler has the context of the code that it interrupts, and may start a task that exits.
        self._creators = [frame.f_code for frame, _ in traceback.walk_stack(sys._getframe(1))]

    def __getattr__(self, name: str) -> Any:
        return getattr(self._coroutine, name)

    def __await__(self) -> Any:
        # An earlier task factory, such as Sentry's, awaits this in a coroutine of its own.
        return self

    def __iter__(self) -> Any:
        return self

    def __next__(self) -> Any:
        return self._resume(self._coroutine.send, None)

    def send(self, value: Any) -> Any:
        return self._resume(self._coroutine.send, value)

    def throw(self, *problem: Any) -> Any:
        return self._resume(self._coroutine.throw, *problem)

    def close(self) -> None:
        self._coroutine.close()

    def _resume(self, method: Callable[..., Any], *arguments: Any) -> Any:
        try:
            return method(*arguments)
        except SystemExit as problem:
            is_signalled = _failures.is_interrupt(problem) or _failures.has_signal_handler(self._creators)
            if is_signalled or os.getpid() != self._process:
                raise
            raise BaseExceptionGroup("a task has tried to exit", [problem]) from None


class _Factory:
    def __init__(self, earlier: Any) -> None:
        self.earlier = earlier
        self.hosts: set[Host] = set()

    def __getattr__(self, name: str) -> Any:
        # anyio recognises the eager factory by its attributes.
        return getattr(self.earlier, name)

    def __call__(self, loop: asyncio.AbstractEventLoop, coroutine: Any, **options: Any) -> Any:
        if _process.get() and asyncio.iscoroutine(coroutine) and asyncio.current_task(loop) is not None:
            coroutine = _Contained(coroutine)
        if self.earlier is not None:
            return self.earlier(loop, coroutine, **options)
        return asyncio.Task(coroutine, loop=loop, **options)


def contain(host: "Host") -> None:
    """Covers the tasks that the current task starts, and theirs."""
    if host.loop not in own_loops:
        _process.set(host.process)
        if not isinstance(factory := host.loop.get_task_factory(), _Factory):
            host.loop.set_task_factory(factory := _Factory(factory))
        factory.hosts.add(host)


def release(host: "Host") -> None:
    """Puts the program's task factory back after the last host of its loop."""
    if isinstance(factory := host.loop.get_task_factory(), _Factory):
        factory.hosts.discard(host)
        if not factory.hosts:
            host.loop.set_task_factory(factory.earlier)
