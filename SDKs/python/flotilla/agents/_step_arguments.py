"""Tells whether two calls of a step have the same arguments. The description of a call only samples them."""

import hashlib
from collections.abc import Iterable

from .._encoding import encode
from ..errors import Unencodable
from ._outlines import outline


class Arguments:
    """Compares values by their JSON, and others by their identity. Only a failed call and its repeats pay for that."""

    def __init__(self, values: Iterable[object]) -> None:
        # The values stay alive, so that their IDs stay unique.
        self._values, self._marks = [*values], list[object]()

    def marks(self) -> list[object]:
        """Stand for the values as they were at the first use."""
        if not self._marks:
            self._marks = [*map(_mark, self._values)]
        return self._marks

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Arguments) and self.marks() == other.marks()

    __hash__ = None  # type: ignore[assignment]


def _mark(value: object) -> object:
    try:
        return type(value), hashlib.sha256(encode(value)).digest()
    except Unencodable:
        return id(value), outline(value)
