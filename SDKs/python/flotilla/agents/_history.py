"""Keeps a framework's messages in a transcript."""

from typing import TypeVar

from .._transcript_versions import Knowledge, versions_of
from .._transcripts import Transcript
from ..errors import WrongState
from ._events import recordable

T = TypeVar("T")


def _drops_unseen(basis: Knowledge, before: list[T], items: list[T]) -> bool:
    """Whether `items` lack what another task has written for the reader. An equal earlier item is no substitute."""
    if not (basis.unseen or basis.is_overtaken):
        return False
    old, new = recordable(before), recordable(items)
    # A summary may drop another task's whole turn, but would not keep the item before it.
    count = basis.unseen or int(any(each in items for each in basis.end))
    return any(new.count(each) < old.count(each) for each in old[max(0, len(old) - count) :])


async def update_transcript(transcript: Transcript[T], items: list[T]) -> None:
    """Sets a transcript's items. It only appends, unless earlier items have changed."""
    versions = versions_of(transcript.name)
    basis = versions.take_basis()
    before = await transcript._read()
    differs = (kept := items[: len(before)]) != before and recordable(kept) != before
    if basis is None:
        erases = False
    elif basis.version != versions.current:
        erases = differs or any(each in items and each not in before for each in basis.end)
    else:
        erases = differs and _drops_unseen(basis, before, items)
    if erases or (differs and versions.pending):
        raise WrongState(
            f"transcript '{transcript.name}' has changed since it was read, and an update would erase that; "
            "hold an asyncio.Lock from the read to the update, and do not append or clear in between"
        )
    if differs:
        await transcript._replace(recordable(items))
    else:
        await transcript.append(*recordable(items[len(before) :]))
    versions.note_update(items)
