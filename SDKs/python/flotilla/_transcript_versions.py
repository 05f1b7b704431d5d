"""Tracks which version of a transcript each task knows, so that an update can tell whether it would erase a write."""

import asyncio
import collections
import dataclasses
import weakref
from collections.abc import Sequence
from contextvars import ContextVar

from ._execution import required

_OPEN_READS_MAX = 64


@dataclasses.dataclass(eq=False)
class Knowledge:
    """What one task knows of a transcript."""

    version: int = -1
    #: The last of the items that it has read or stored, if there were any.
    end: Sequence[object] = ()
    #: Whether the task has read that version, and has not updated the transcript since.
    is_read: bool = False
    #: The number of items since another task first appended for it. A handler may do that without its knowledge.
    unseen: int = 0
    #: Whether another task has made an update for it.
    is_overtaken: bool = False


#: Those of the running task and of the tasks that it works for, from the outermost.
enclosing_readers: ContextVar[tuple[Knowledge, ...]] = ContextVar("flotilla.transcript_readers", default=())


class Versions:
    """Those of one transcript in one execution."""

    def __init__(self) -> None:
        #: The number of writes.
        self.current = 0
        #: The number of writes that wait for the engine's reply.
        self.pending = 0
        self._tasks = weakref.WeakKeyDictionary[object, Knowledge]()
        self._known = weakref.WeakSet[Knowledge]()
        #: The latest reads that no update has used.
        self._open = collections.deque[Knowledge](maxlen=_OPEN_READS_MAX)

    def _own(self) -> Knowledge:
        own = self._tasks.setdefault(asyncio.current_task() or self, Knowledge())
        self._known.add(own)
        if own not in enclosing_readers.get():
            enclosing_readers.set((*enclosing_readers.get(), own))
        return own

    def _close(self, read: Knowledge) -> None:
        if read in self._open:
            self._open.remove(read)

    def note_read(self, items: Sequence[object]) -> None:
        own = self._own()
        own.end, own.unseen, own.is_overtaken = items[-1:], 0, False
        own.version, own.is_read = self.current, True
        self._close(own)
        self._open.append(own)

    def note_write(self, appended: int, clears: bool) -> None:
        """A task that has not read the transcript writes for the nearest one around it that has, unless it clears."""
        own = self._tasks.get(asyncio.current_task() or self)
        for each in reversed([each for each in enclosing_readers.get() if each in self._known]):
            if each is not own or each.unseen:
                each.unseen = 0 if clears else each.unseen + appended
            each.version += each.version == self.current and (each is own or not clears)
            if each.is_read:
                break
        self.current += 1

    def take_basis(self) -> Knowledge | None:
        """Returns a copy of what an update builds on. Another node of a graph may have read it."""
        own = self._own()
        read = self._open[-1] if not own.is_read and self._open and self._open[-1].version >= own.version else own
        self._close(read)
        return None if read.version < 0 else dataclasses.replace(read)

    def note_update(self, items: Sequence[object]) -> None:
        """The tasks around this one may get its items, unless they work on a read of their own."""
        self._own().is_read = False
        for each in enclosing_readers.get():
            if each in self._known:
                each.unseen, each.is_overtaken = 0, each.is_read
                if not each.is_read:
                    each.version, each.end = self.current, items[-1:]


_versions = weakref.WeakKeyDictionary[object, collections.defaultdict[str, Versions]]()


def versions_of(name: str) -> Versions:
    """Returns those of the running execution."""
    return _versions.setdefault(required("a transcript"), collections.defaultdict(Versions))[name]
