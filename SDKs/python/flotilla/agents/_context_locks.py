"""Makes the calls take turns that must see each other's changes to a context, which parallel copies would hide."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Collection
from contextvars import ContextVar
from typing import Any, Literal

from .._execution import required
from ._aliases import containers_of, is_mutable
from ._members import all_members, public_members
from ._replay import local, settled
from ._shared_locks import Lock, is_awaited, is_busy, lent, released

#: A list has the names of the asyncio locks that a tool takes.
Access = Literal["reads", "appends", "writes"] | list[str] | None

#: The inline tools around the running code that hold a context's lock. Their delegates do not wait for them.
lock_holders: ContextVar[tuple[object, ...]] = ContextVar("flotilla.lock_holders", default=())
#: How the tool that starts in this task uses its context, according to its recorded decision.
access: ContextVar[Access] = ContextVar("flotilla.access", default=None)
#: Whether that tool may edit the state of its graph in place.
edits_state = ContextVar("flotilla.edits_state", default=False)
#: That state and its members. A call has one turn for those and its context, because two could wait for each other.
state_objects: ContextVar[Collection[object]] = ContextVar("flotilla.state_objects", default=())
#: The turn that the running call has taken before its timeout, and so before the turn of its step.
outer_turn: ContextVar["ContextLock | None"] = ContextVar("flotilla.outer_turn", default=None)
#: The turns that an inline call keeps until its body waits.
_places: ContextVar[tuple["ContextLock", ...]] = ContextVar("flotilla.places", default=())
_LOCKS = frozenset({"lock", "Lock", "RLock", "Semaphore"})
_LOCK_PACKAGES = frozenset({"asyncio", "anyio", "threading", "_thread"})


class ContextLock:
    """One call's turn. It follows the earlier calls that use any of the same objects.

    Calls that only append pass their `call`. They overlap each other, unless they are equal.
    """

    def __init__(self, queue: list["ContextLock"], objects: Collection[object], call: object = None) -> None:
        # The objects stay alive, so that their IDs stay unique.
        self._queue, self._objects = queue, {id(each): each for each in objects if each is not None}
        #: Those of a state that the call only reads. Such calls do not exclude each other.
        self._read = {id(each): each for each in state_objects.get()}
        self._objects |= self._read if edits_state.get() else {}
        self._holders, self._turn = lock_holders.get(), required("a tool").create_future()
        self._call, self._loans, self._outer = call, contextlib.ExitStack(), outer_turn.get()
        #: The locks that the call's step takes. The turn starts only while workflow code does not hold them.
        self.needed: list[Lock] = []
        #: Other locks, which workflow code gets only after the turn. It may be running this agent under one of them.
        self.reserved: list[Lock] = []

    def _excludes(self, other: "ContextLock") -> bool:
        may_overlap = None not in (self._call, other._call) and self._call != other._call
        pairs = (self._objects, other._objects), (self._objects, other._read), (self._read, other._objects)
        return not (may_overlap or all(one.keys().isdisjoint(second.keys()) for one, second in pairs))

    def locked(self) -> bool:
        """Whether the call has to wait."""
        return any(map(is_busy, self.needed)) or self._is_blocked()

    def _is_blocked(self) -> bool:
        """A delegate passes the waiting calls of others, which may wait for its tool."""
        is_earlier = True
        for each in self._queue:
            is_earlier = is_earlier and each is not self
            is_ahead = each._turn.done() or (is_earlier and each._holders == self._holders)
            if is_ahead and each not in self._holders and self._excludes(each):
                return True
        return False

    async def __aenter__(self) -> None:
        while True:
            self._queue.append(self)
            self._try()
            try:
                await self._turn
                if any(map(is_awaited, self.reserved)):
                    await settled()
            except BaseException:
                await self.__aexit__()
                raise
            if (busy := next(filter(is_busy, self.needed), None)) is None:
                self._loans.enter_context(lent([*self.needed, *self.reserved]))
                return
            # The holder may run an agent, whose tools need turns.
            await self.__aexit__()
            await released(busy)
            self._turn = required("a tool").create_future()

    def has_waiters(self) -> bool:
        """During the turn: whether other calls wait for its end."""
        is_blocking = any(not each._turn.done() and self._excludes(each) for each in self._queue)
        return is_blocking or (self._outer is not None and self._outer.has_waiters())

    async def requeue(self) -> None:
        """During the turn: ends it, and takes another one behind the waiting calls."""
        await self.__aexit__()
        if self._outer is not None:
            await self._outer.requeue()
        self._turn = required("a tool").create_future()
        await self.__aenter__()

    async def __aexit__(self, *_: object) -> None:
        self._loans.close()
        # A cancellation may have ended `requeue`.
        if self in self._queue:
            self._queue.remove(self)
        for each in self._queue:
            each._try()

    def _try(self) -> None:
        if not self._turn.done() and not self._is_blocked():
            self._turn.set_result(None)


def _is_lock(value: object) -> bool:
    return any(
        kind.__name__ in _LOCKS and kind.__module__.partition(".")[0] in _LOCK_PACKAGES for kind in type(value).__mro__
    )


def _queue(use: str, call: object = None) -> list[ContextLock]:
    """Only a step's lock counts as a holder, so delegates need queues of their own for the others."""
    return local(("context locks", use, () if use == "step" else lock_holders.get(), call), list)


def _writers_lock(context: object, use: str, call: object = None, *, is_inline: bool = False) -> ContextLock:
    """The contexts of parallel agents may share a lock or a member, such as a budget."""
    members = filter(is_mutable, containers_of(public_members(context)) if is_inline or access.get() else ())
    return ContextLock(_queue(use), [context, *members, *filter(_is_lock, all_members(context).values())], call)


def _has_lock(context: object) -> bool:
    return any(map(_is_lock, all_members(context).values()))


def takes_turns(context: object) -> bool:
    """Whether later calls wait for the one that starts in this task."""
    return access.get() not in (None, "reads") or _has_lock(context) or edits_state.get()


def lock_of(context: Any, call: object, use: str = "step") -> ContextLock | None:
    """Returns the lock for all calls if the context has a lock, and otherwise for writers or for equal calls.

    An inline tool uses the object itself, and so passes no `call`.
    """
    has_lock = _has_lock(context)
    if (context is None and not edits_state.get()) or (call is None and not has_lock):
        return None
    if has_lock or access.get() == "writes" or edits_state.get():
        turn = _writers_lock(context, use)
        if isinstance(names := access.get(), list):
            turn.needed = [
                item for name, item in all_members(context).items() if name in names and isinstance(item, Lock)
            ]
        if use == "step" and access.get() not in (None, "reads"):
            locks = (each for each in all_members(context).values() if isinstance(each, asyncio.Lock))
            turn.reserved = [each for each in locks if each not in turn.needed]
        return turn
    if access.get() == "appends":
        return _writers_lock(context, use, (id(context), call))
    return ContextLock(_queue(use, call), [context])


async def await_writers(context: object, use: str = "step") -> bool:
    """Precedes a call that only reads, so that it sees the changes of earlier calls. Returns whether it has waited."""
    is_reader = bool(state_objects.get()) if context is None else access.get() == "reads"
    if not is_reader or edits_state.get() or not _queue(use):
        return False
    if not (lock := _writers_lock(context, use)).locked():
        return False
    async with lock:
        return True


@contextlib.asynccontextmanager
async def behind_writers(context: object, use: str = "step") -> AsyncIterator[None]:
    """Encloses an inline call without a lock, which can read the context in any way. See `leave_places`."""
    has_data = context is not None or state_objects.get()
    if not has_data or not _queue(use) or not (turn := _writers_lock(context, use, is_inline=True)).locked():
        yield
        return
    outer = _places.get()
    async with turn:
        # The hooks after the previous call may change the context too.
        await settled()
        _places.set((*outer, turn))
        try:
            yield
        finally:
            _places.set(outer)


def leave_places() -> None:
    """Precedes the body of an inline call. Later calls start once that waits."""

    async def leave(turns: tuple[ContextLock, ...]) -> None:
        await settled()
        for each in turns:
            await each.__aexit__()

    if turns := _places.get():
        _places.set(())
        required("a tool").create_task(leave(turns))
