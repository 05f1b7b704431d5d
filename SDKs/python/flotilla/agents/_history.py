"""Keeps a framework's messages in a transcript."""

from typing import TypeVar

from .._transcript_versions import versions_of
from .._transcripts import Transcript
from ..errors import WrongState
from ._events import recordable

T = TypeVar("T")


def _drops(appended: list[object], before: list[T], items: list[T]) -> bool:
    """Whether `items` lack an appended one. An equal earlier item does not stand for it."""
    if not appended:
        return False
    old, new = recordable(before), recordable(items)
    return any(new.count(each) < old.count(each) for each in recordable(appended))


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
        erases = differs and _drops(basis.appended, before, items)
    if erases:
        raise WrongState(
            f"transcript '{transcript.name}' has changed since it was read, and an update would erase that; "
            "hold an asyncio.Lock from the read to the update, and do not append or clear in between"
        )
    if differs:
        await transcript._replace(recordable(items))
    else:
        # These do not count as appended, because a later summary may drop a whole turn.
        await transcript._call("append", transcript._payload(recordable(items[len(before) :])))
    versions.note_update(items)
