"""Describes a value within this process, to find the changes that its JSON does not show."""

import array
import collections
import hashlib
import io
import itertools
import operator
import random
import types
from collections.abc import Iterator
from enum import Enum
from typing import Any

from pydantic import BaseModel, SecretStr

from .._differences import is_data
from ._aliases import containers_of, parts_of, unrecorded


def state_of(part: Any) -> object:
    """Returns the state of a standard object that has no attributes for it, or None."""
    if isinstance(part, io.StringIO | io.BytesIO | array.array):
        content = bytes(part) if isinstance(part, array.array) else None if part.closed else part.getvalue()
        return hashlib.sha256(repr(content).encode()).digest()
    if type(part) is random.Random:
        return hash(part.getstate()[1])
    if isinstance(part, types.GeneratorType):
        frame = part.gi_frame
        return [frame.f_lasti, *(each for each in frame.f_locals.values() if is_data(each))] if frame else []
    # The text of a large array or data frame has only its edges and its shape.
    if isinstance(part, itertools.count) or hasattr(type(part), "__array__"):
        return repr(part)
    return operator.length_hint(part) if type(part).__module__ == "builtins" and isinstance(part, Iterator) else None


def _leaf(part: object) -> object:
    """Returns a value's own data, or else its class."""
    if isinstance(part, str | int | float | Enum | None):
        return part
    if isinstance(part, SecretStr):
        return part.get_secret_value()
    if isinstance(part, set | frozenset | collections.deque):
        return [*map(outline, part)]
    return part if is_data(part) else type(part) if (state := state_of(part)) is None else state


def is_opaque(value: object) -> bool:
    """Whether an outline shows nothing of a value but its class."""
    return parts_of(value) is None and _leaf(value) is type(value)


def outline(value: object) -> str:
    """Stands for all data in a value. It includes those without JSON, such as secrets and NaN."""
    containers = containers_of({"": [value]})
    return repr([[(_leaf(key), _leaf(part)) for key, part in (parts_of(each) or {}).items()] for each in containers])


def exact_data(value: object) -> object:
    """Stands for a value that has JSON. That omits which fields are set, and a serializer may round or mask others."""
    if isinstance(value, set) or (parts := parts_of(value)) is None:
        return _leaf(value)
    hidden = unrecorded(value)
    names = value.model_fields_set - hidden.keys() if isinstance(value, BaseModel) else None
    return names, [exact_data(item) for key, item in parts.items() if key not in hidden]
