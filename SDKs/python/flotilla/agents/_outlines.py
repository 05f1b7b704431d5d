"""Describes a value within this process, to find the changes that its JSON does not show."""

import array
import asyncio
import collections
import contextlib
import functools
import io
import itertools
import operator
import queue
import random
import sys
import threading
import types
from collections.abc import Iterator, MutableMapping, MutableSet
from datetime import datetime
from enum import Enum
from typing import Any

from pydantic import BaseModel, SecretStr

from .._differences import SINGLE_VALUES, is_data
from .._equal_values import SCALARS
from ._aliases import attributes_of, parts_of

_BUFFERS = (io.StringIO, io.BytesIO, array.array)
_SEQUENCES = (list, tuple, set, frozenset, collections.deque)
_SAMPLE_MAX = 10_000
_PARTS_MAX = 1_000
_CELLS_MAX = 50_000


def _cells(table: Any) -> int | None:
    """Stands for the cells of NumPy's or pandas' object, whose text has only its edges. It samples a large one."""
    with contextlib.suppress(TypeError, ValueError, IndexError, AttributeError):
        if (package := type(table).__module__.partition(".")[0]) in ("numpy", "pandas"):
            step = 1 + table.size // _CELLS_MAX
            if package == "numpy":
                return hash(table.flat[::step].tobytes())
            return hash(sys.modules[package].util.hash_pandas_object(table[::step]).to_numpy().tobytes())
    return None


def state_of(part: Any) -> object:
    """Returns the state of a standard object that has no attributes for it, or None."""
    if isinstance(part, _BUFFERS):
        return hash(bytes(part) if isinstance(part, array.array) else part.closed or part.getvalue())
    if isinstance(part, MutableMapping | MutableSet) and parts_of(part) is None:
        # A lookup may change a cache, or make a request.
        return outline([*attributes_of(part).values()])
    if isinstance(part, asyncio.Queue | queue.Queue):
        return part.qsize()
    if isinstance(part, asyncio.Event | threading.Event):
        return part.is_set()
    if isinstance(part, asyncio.Future):
        return part.done()
    if type(part) is random.Random:
        return hash(part.getstate()[1])
    if isinstance(part, types.GeneratorType):
        frame = part.gi_frame
        return [frame.f_lasti, *(each for each in frame.f_locals.values() if is_data(each))] if frame else []
    if isinstance(part, itertools.count):
        return repr(part)
    if hasattr(type(part), "__array__"):
        return repr(part), _cells(part)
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
    is_container = isinstance(value, (*_BUFFERS, *_SEQUENCES, dict)) or parts_of(value) is not None
    return not is_container and _leaf(value) is type(value)


def is_plain_data(value: object) -> bool:
    """Whether a value consists of containers and single values, without a client, a secret or a plain object."""
    pending, seen = [value], set[int]()
    for part in pending:
        if id(part) not in seen and not (part is None or isinstance(part, (*SINGLE_VALUES, Enum))):
            seen.add(id(part))
            if isinstance(part, _SEQUENCES):
                pending += part
            elif (parts := parts_of(part)) is not None:
                pending += parts.values()
            else:
                return False
    return True


def is_of_application(declared: object) -> bool:
    """Whether a class or a function is neither Python's nor that of an installed package."""
    # The class of a proxy may have a property instead.
    if not isinstance(name := getattr(declared, "__module__", None) or "builtins", str):
        return False
    is_standard = name.partition(".")[0] in sys.stdlib_module_names
    return not is_standard and "-packages/" not in str(getattr(sys.modules.get(name), "__file__", ""))


def plain_objects(value: object) -> list[object]:
    """Returns the first objects of the application's plain classes in a value. An outline has only their classes."""
    found, pending, seen = [], [value], {id(value)}
    for holder in pending:
        if is_opaque(holder):
            if not is_of_application(type(holder)):
                continue
            found.append(holder)
            parts: Any = [item for name, item in attributes_of(holder).items() if not name.startswith("_")]
        else:
            parts = holder if isinstance(holder, _SEQUENCES) else (parts_of(holder) or {}).values()
        for part in itertools.islice(parts, _PARTS_MAX):
            if type(part) not in SCALARS and id(part) not in seen and len(seen) < _PARTS_MAX:
                seen.add(id(part))
                pending.append(part)
    return found


def outline(value: object) -> str:
    """Stands for the data in a value, also those without JSON. Of a large one, it has only the start and the sizes."""
    lines, pending, seen, room = list[object](), list[Any]([[value]]), set[int](), _SAMPLE_MAX
    for container in pending:
        is_listed = isinstance(container, _SEQUENCES)
        parts = container if is_listed or isinstance(container, dict) else parts_of(container) or {}
        sample = [*itertools.islice(enumerate(parts) if is_listed else parts.items(), min(room, _PARTS_MAX))]
        room -= len(sample)
        lines.append(len(parts))
        for key, part in sample:
            lines += _leaf(key), type(part) if isinstance(part, _SEQUENCES) else _leaf(part)
            if type(part) not in SCALARS and id(part) not in seen:
                seen.add(id(part))
                pending.append(part)
    return repr(lines)


@functools.lru_cache(maxsize=1024)
def _recorded_fields(kind: type[BaseModel]) -> frozenset[str]:
    return frozenset(name for name, field in kind.model_fields.items() if not field.exclude)


def exact_data(value: object, ancestors: tuple[int, ...] = (), *, has_set_fields: bool = True) -> object:
    """Stands for a value that has JSON. That omits classes and which fields are set, and may round or mask data."""
    # LangChain hands out text in a subclass of `str`.
    if type(value) in SCALARS or (isinstance(value, str) and not isinstance(value, Enum)):
        return value
    if id(value) in ancestors:
        return None
    if isinstance(value, set) or (parts := parts_of(value)) is None:
        # An enum may equal its plain value.
        return type(value), repr(getattr(value, "tzinfo", None)) if isinstance(value, datetime) else None, _leaf(value)
    names: object = [*map(type, parts)] if isinstance(value, dict) else None
    if isinstance(value, BaseModel):
        fields = _recorded_fields(type(value))
        parts = {key: item for key, item in parts.items() if key in fields}
        names = has_set_fields and value.model_fields_set & fields
    ancestors += (id(value),)
    settings = getattr(value, "maxlen", None), getattr(value, "default_factory", None)
    return (
        type(value),
        settings if isinstance(value, dict | collections.deque) else None,
        names,
        [exact_data(item, ancestors, has_set_fields=has_set_fields) for item in parts.values()],
    )
