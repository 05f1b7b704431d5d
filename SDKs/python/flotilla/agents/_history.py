"""Keeps a framework's messages in a transcript."""

from typing import TypeVar

from .._transcripts import Transcript

T = TypeVar("T")


async def update_transcript(transcript: Transcript[T], before: list[T], after: list[T]) -> None:
    """Changes a transcript's items from `before` to `after`. It only appends, unless earlier items have changed."""
    if after[: len(before)] != before:
        await transcript.clear()
        before = []
    await transcript.append(*after[len(before) :])
