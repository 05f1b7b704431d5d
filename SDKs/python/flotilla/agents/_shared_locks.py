"""Lets hooks and tools take the same asyncio lock, although they run on different event loops.

The workflow keeps the two apart, so that neither waits on the lock for the other.
"""

import asyncio
import contextlib
import functools
import weakref
from collections.abc import Collection, Iterator
from typing import Any

from .._execution import required, running
from ._replay import local

Lock = asyncio.Lock | asyncio.Semaphore


class _Use:
    def __init__(self) -> None:
        self.is_taken_by_workflow = False
        #: The ends of the running tool calls that take it, or change what it guards.
        self.calls: list[asyncio.Future[None]] = []
        #: The number of tasks that wait for those ends.
        self.waiters = 0
        self.gate = asyncio.Lock()


def _use_of(lock: Lock) -> _Use:
    return local("lock uses", weakref.WeakKeyDictionary[Lock, _Use]).setdefault(lock, _Use())


def _after_calls(acquire: Any) -> Any:
    @functools.wraps(acquire)
    async def waiting(lock: Lock) -> Any:
        if (execution := running()) is not None and not execution.is_over:
            (use := _use_of(lock)).is_taken_by_workflow = True
            use.waiters += 1
            try:
                while use.calls:
                    await asyncio.wait(use.calls)
            finally:
                use.waiters -= 1
        return await acquire(lock)

    return waiting


for _kind in asyncio.Lock, asyncio.Semaphore:
    _kind.acquire = _after_calls(_kind.acquire)  # type: ignore[method-assign]


def is_busy(lock: Lock) -> bool:
    """Whether workflow code holds a lock, or is about to. The steps of other runs may hold one that it never takes."""
    return _use_of(lock).is_taken_by_workflow and bool(lock.locked() or lock._waiters)


def is_awaited(lock: Lock) -> bool:
    """Whether workflow code waits for tool calls before it takes a lock."""
    return _use_of(lock).waiters > 0


async def released(lock: Lock) -> None:
    """Waits for the present holder. Only one call queues at a time, or each would find the lock busy with another."""
    async with _use_of(lock).gate, lock:
        pass


@contextlib.contextmanager
def lent(locks: Collection[Lock]) -> Iterator[None]:
    """Encloses the step of a tool. Workflow code gets these locks only after that."""

    def unbind() -> None:
        for lock, use in uses:
            if use.is_taken_by_workflow:
                # A lock keeps the loop of its first waiter.
                vars(lock).pop("_loop", None)

    uses, end = [(each, _use_of(each)) for each in locks], required("a tool").create_future()
    for _, use in uses:
        use.calls.append(end)
    unbind()
    try:
        yield
    finally:
        for _, use in uses:
            use.calls.remove(end)
        unbind()
        end.set_result(None)
