"""Tracks who has written a transcript's items, so that an update can tell whether it would erase a write."""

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
    #: Whether it has ever read, and so works for no other reader.
    has_read: bool = False


#: Those of the running task and of the tasks that it works for, from the outermost.
enclosing_readers: ContextVar[tuple[Knowledge, ...]] = ContextVar("flotilla.transcript_readers", default=())
#: Stands for the message whose handler the running task works for.
handled_message: ContextVar[object] = ContextVar("flotilla.handled_message", default=None)


@dataclasses.dataclass(eq=False)
class Write:
    """One change of a transcript."""

    version: int
    writer: Knowledge
    #: Those that the writer works for, up to the nearest that has read.
    readers: list[Knowledge]
    message: object
    #: The number of tasks that the execution had created.
    tasks: int
    removes: bool
    is_update: bool = False


@dataclasses.dataclass
class Basis:
    """The version that an update builds on."""

    updater: Knowledge
    reader: Knowledge
    #: A copy of the reader's knowledge.
    known: Knowledge
    #: Whether another update has used that read, so that a variable may hold a later version.
    is_guess: bool

    def may_lack(self, write: Write) -> bool:
        """Whether another task has made a write after that version."""
        return write.version > self.known.version and write.writer not in (self.updater, self.reader)

    def may_skip(self, write: Write) -> bool:
        """Whether the updater has neither made a write nor read it."""
        has_read = self.known.is_read and not self.is_guess and self.known.version >= write.version
        return write.writer is not self.updater and not has_read

    def starts_after(self, write: Write) -> bool:
        """Whether the updater has no read, and began after a write, as the next node of a graph does."""
        return self.is_guess and required("a transcript").branch().number > write.tasks

    def is_unaware_of(self, write: Write) -> bool:
        """Whether such a write is not even that of a task which works for the reader."""
        return self.may_lack(write) and not self.is_guess and self.reader not in write.readers


class Versions:
    """Those of one transcript in one execution."""

    def __init__(self) -> None:
        #: The number of writes.
        self.current = 0
        #: The number of writes that wait for the engine's reply.
        self.pending = 0
        #: The writes of the transcript's last items. None stands for one of an earlier execution.
        self.origins: list[Write | None] = []
        #: The latest update or `clear`.
        self.latest: Write | None = None
        self._tasks = weakref.WeakKeyDictionary[object, Knowledge]()
        self._known = weakref.WeakSet[Knowledge]()
        #: The latest reads that no update has used.
        self._open = collections.deque[Knowledge](maxlen=_OPEN_READS_MAX)
        self.last_reader: Knowledge | None = None

    def _own(self) -> Knowledge:
        own = self._tasks.setdefault(asyncio.current_task() or self, Knowledge())
        self._known.add(own)
        if own not in enclosing_readers.get():
            enclosing_readers.set((*enclosing_readers.get(), own))
        return own

    def _enclosing(self) -> list[Knowledge]:
        return [each for each in enclosing_readers.get() if each in self._known]

    def _close(self, read: Knowledge) -> None:
        if read in self._open:
            self._open.remove(read)

    def note_read(self, items: Sequence[object]) -> None:
        self.last_reader = own = self._own()
        own.version, own.end, own.is_read, own.has_read = self.current, items[-1:], True, True
        self._close(own)
        self._open.append(own)

    def note_write(self, appended: int, removes: bool) -> Write:
        self.current += 1
        own, readers = self._own(), self._enclosing()
        nearest = max((place for place, each in enumerate(readers) if each.has_read), default=0)
        tasks = required("a transcript")._created
        write = Write(self.current, own, readers[nearest:], handled_message.get(), tasks, removes)
        if removes:
            self.origins, self.latest = [], write
        self.origins += [write] * appended
        return write

    def take_basis(self) -> Basis:
        """Returns what an update builds on. Another node of a graph may have read it."""
        own = self._own()
        reader = self._open[-1] if not own.is_read and self._open and self._open[-1].version >= own.version else own
        self._close(reader)
        if is_guess := reader.version < 0:
            reader = next((each for each in self._enclosing()[::-1] if each.version >= 0), self.last_reader or own)
        # If no task has read, an update is meant to overwrite.
        known = Knowledge(self.current) if reader.version < 0 else dataclasses.replace(reader)
        return Basis(own, reader, known, is_guess)

    def note_update(self, write: Write | None, items: Sequence[object], version: int) -> None:
        """Takes the version that it has seen. The tasks around this one may get its items, unless they have read."""
        if write is not None:
            write.is_update, self.latest = True, write
        self._own().is_read = False
        for each in self._enclosing():
            if not each.is_read:
                each.version, each.end = version, items[-1:]


_versions = weakref.WeakKeyDictionary[object, collections.defaultdict[str, Versions]]()


def versions_of(name: str) -> Versions:
    """Returns those of the running execution."""
    return _versions.setdefault(required("a transcript"), collections.defaultdict(Versions))[name]
