"""Keeps a framework's messages in a transcript."""

import collections
import functools
import itertools
import json
from collections.abc import Sequence
from typing import Any, TypeVar

from .._transcript_versions import Basis, Write, handled_message, versions_of
from .._transcripts import Transcript
from ..errors import WrongState
from ._events import recordable

T = TypeVar("T")

#: A summary may keep the first items, such as a system prompt and the task.
_PREAMBLE_MAX = 2


def _swaps_boolean(new: object, old: object) -> bool:
    """Takes values that Python calls equal, as it does 1 and True."""
    if type(new) is dict and type(old) is dict:
        return any(_swaps_boolean(item, old[key]) for key, item in new.items() if type(item) is not str)
    if type(new) is list and type(old) is list:
        return any(map(_swaps_boolean, new, old))
    return (type(new) is bool) != (type(old) is bool)


class _Update:
    """Compares new items with the stored ones, by their JSON."""

    def __init__(self, transcript: Transcript[Any], basis: Basis, before: list[Any], items: list[Any]) -> None:
        self._transcript, self._basis, self._before, self._items = transcript, basis, before, items
        versions = versions_of(transcript.name)
        self._latest, self._was_read = versions.latest, versions.last_reader is not None
        self._origins: list[Write | None] = [None] * (len(before) - len(versions.origins)) + versions.origins
        is_equal = (kept := items[: len(before)]) == before or recordable(kept) == before
        self.replaces = not is_equal or _swaps_boolean(kept, before)

    def _keys(self, items: Sequence[Any]) -> list[str]:
        payload, _ = self._transcript._codec.check(recordable([*items]), is_internal=True)
        return [json.dumps(each, sort_keys=True) for each in json.loads(payload)]

    @functools.cached_property
    def _old(self) -> list[str]:
        return self._keys(self._before)

    @functools.cached_property
    def _new(self) -> list[str]:
        return self._keys(self._items)

    @functools.cached_property
    def _dropped(self) -> collections.Counter[str]:
        """An equal earlier item is no substitute for a dropped one."""
        return collections.Counter(self._old) - collections.Counter(self._new)

    def erases(self) -> bool:
        """Whether the update would undo what another task has written."""
        return self._undoes_removal() or (self.replaces and (self._drops_unseen() or self._skips_turns()))

    def _drops_unseen(self) -> bool:
        """A summary may drop the turn of a task that works for the reader, but not what such a task has appended."""
        return any(
            write and self._basis.may_lack(write) and (not write.is_update or self._basis.is_unaware_of(write))
            for key, write in zip(self._old, self._origins, strict=True)
            if key in self._dropped
        )

    def _undoes_removal(self) -> bool:
        if (write := self._latest) is None or not write.removes or not self._basis.may_lack(write):
            return False
        if self.replaces and (not write.is_update or self._basis.is_unaware_of(write)):
            return True
        return any(each in self._new and each not in self._old for each in self._keys(self._basis.known.end))

    def _skips_turns(self) -> bool:
        """A summary or a window that drops the latest turns of other tasks would not keep the item before them."""
        basis, new, start = self._basis, {*self._new}, len(self._origins)
        for write, items in itertools.groupby(reversed(self._origins)):
            last, start = start - 1, start - len([*items])
            if write is None or not (basis.may_lack(write) or (write is self._latest and basis.may_skip(write))):
                return False
            # A filter may drop the tool calls between a question and its answer.
            if self._old[start] in new and self._old[last] in new:
                return False
            if start <= _PREAMBLE_MAX and basis.starts_after(write):
                return False
            if start == 0:
                return self._old[0] not in new and not write.removes and self._is_apart_from(write)
            if self._old[start - 1] not in self._dropped:
                return True
        return False

    def _is_apart_from(self, write: Write) -> bool:
        """No item precedes a first turn. Only a task that may have got it as a result can have summarized it."""
        is_sibling = self._basis.may_lack(write) and self._basis.updater not in write.readers
        return is_sibling or (self._was_read and write.message is not handled_message.get())

    def origins(self, write: Write) -> list[Write | None]:
        """Returns those of the stored items that stay. The appends that a helper has kept become part of its turn."""
        basis = self._basis
        adopts = basis.is_guess or basis.reader is not basis.updater
        origins = [
            write if adopts and each and not each.is_update and basis.may_lack(each) else each for each in self._origins
        ]
        if not self.replaces:
            return origins
        by_key = collections.defaultdict[str, list[Write | None]](list)
        for key, each in zip(self._old, origins, strict=True):
            by_key[key].append(each)
        for key, count in self._dropped.items():
            del by_key[key][:count]
        kept = [by_key[key].pop(0) if by_key[key] else write for key in self._new]
        # A turn may end with an item that equals a dropped one.
        own = kept[::-1].index(write) if write in kept else 0
        return kept[: len(kept) - own] + [write] * own


async def update_transcript(transcript: Transcript[T], items: list[T]) -> None:
    """Sets a transcript's items. It only appends, unless earlier items have changed."""
    versions = versions_of(transcript.name)
    basis = versions.take_basis()
    before = await transcript._read()
    update, version = _Update(transcript, basis, before, items := [*items]), versions.current
    if update.erases() or (update.replaces and versions.pending):
        raise WrongState(
            f"transcript '{transcript.name}' has changed since it was read, and an update would erase that; "
            "hold an asyncio.Lock from a new read to the update, and do not append or clear in between"
        )
    added = items if update.replaces else items[len(before) :]
    if not added and not update.replaces:
        return versions.note_update(None, items, version)
    write = await transcript._write("replace" if update.replaces else "append", recordable(added))
    if update.replaces:
        versions.origins = update.origins(write)
    elif write.version == version + 1:
        versions.origins = update.origins(write) + [write] * len(added)
    versions.note_update(write, items, write.version if write.version == version + 1 else version)
