"""Keeps a framework's messages in a transcript."""

from typing import TypeVar

from .._transcript_versions import versions_of
from .._transcripts import Transcript
from ..errors import WrongState
from ._events import recordable

T = TypeVar("T")


async def update_transcript(transcript: Transcript[T], items: list[T]) -> None:
    """Sets a transcript's items. It only appends, unless earlier items have changed."""
    versions = versions_of(transcript.name)
    basis = versions.take_basis()
    before = await transcript._read()
    differs = (kept := items[: len(before)]) != before and recordable(kept) != before
    if basis is not None and basis.version != versions.current:
        restores_cleared = any(each in items and each not in before for each in basis.end)
        if differs or restores_cleared:
            raise WrongState(
                f"transcript '{transcript.name}' has changed since it was read, and an update would erase that; "
                "hold an asyncio.Lock from the read to the update, and do not append or clear in between"
            )
    if differs:
        await transcript._replace(recordable(items))
    else:
        await transcript.append(*recordable(items[len(before) :]))
    versions.note_update(items)
