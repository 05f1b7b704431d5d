"""Keeps a framework's messages in a transcript."""

import json
from typing import Any, TypeVar

from .._transcript_versions import versions_of
from .._transcripts import Transcript
from ..errors import WrongState
from ._events import has_large_number

T = TypeVar("T")


def _recordable(plain: Any) -> Any:
    """Turns the numbers that the engine refuses into text."""
    if not has_large_number(plain):
        return plain
    if isinstance(plain, dict):
        return {key: _recordable(item) for key, item in plain.items()}
    return [*map(_recordable, plain)] if isinstance(plain, list) else json.dumps(plain)


async def update_transcript(transcript: Transcript[T], items: list[T]) -> None:
    """Sets a transcript's items. It only appends, unless earlier items have changed."""
    versions = versions_of(transcript.name)
    basis = versions.take_basis()
    before = await transcript._read()
    if (kept := items[: len(before)]) != before and _recordable(kept) != before:
        if basis not in (None, versions.current):
            raise WrongState(
                f"transcript '{transcript.name}' has changed since it was read, and an update would erase that; "
                "hold an asyncio.Lock from the read to the update, and do not append in between"
            )
        await transcript._replace(_recordable(items))
    else:
        await transcript.append(*_recordable(items[len(before) :]))
    versions.note_update()
