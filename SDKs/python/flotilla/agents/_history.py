"""Keeps a framework's messages in a transcript."""

from typing import TypeVar

from .._transcripts import Transcript

T = TypeVar("T")


async def update_transcript(transcript: Transcript[T], items: list[T]) -> None:
    """Sets a transcript's items. It only appends, unless earlier items have changed."""
    before = await transcript.read()
    if items[: len(before)] != before:
        await transcript._replace(items)
    else:
        await transcript.append(*items[len(before) :])
