"""Compares two decodings of a recorded value."""

import contextlib
import dataclasses
import functools
import itertools
from collections import deque
from collections.abc import Callable, Iterator, Set
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from pathlib import PurePath
from typing import Any
from uuid import UUID

from . import _converters
from ._codec import has_same_json
from ._decoding import Decoder
from ._encoding import warn
from ._equal_values import SCALARS, Visits

#: Positions in containers, and members as `Class.name`.
Path = tuple[int | str, ...]

# A type's first value may lack the unstable part, as an empty list does.
_FIRST_CHECKS = 8
_CHECK_INTERVAL = 256
SINGLE_VALUES = (str, bytes, int, float, Decimal, date, time, timedelta, UUID, PurePath)


@functools.lru_cache(maxsize=2_048)
def _uses(decode: Decoder) -> Iterator[int]:
    return itertools.count()


def warn_if_unstable(decode: Decoder, value: object, again: Callable[[], object]) -> None:
    """Decodes a sample of each type's values again, and logs the members that a replay may change."""
    if (count := next(_uses(decode))) >= _FIRST_CHECKS and count % _CHECK_INTERVAL:
        return
    with contextlib.suppress(Exception):
        for path in differences(value, again()):
            warn_of_member(path, value)
        # A coarse clock gives both decodings the same time.
        for path, part in walk(value):
            for name, item in _unstored(part).items():
                if is_data(item):
                    warn_of_member((*path, f"{type(part).__qualname__}.{name}"), value)


def warn_of_member(path: Path, value: object) -> None:
    """Logs once that a replay computes a part of a value again."""
    member = next((each for each in reversed(path) if isinstance(each, str)), type(value).__qualname__)
    warn(
        f"{member} cannot be recorded, so a replay gets another value if it differs each time it is computed; "
        "if so, compute it in a step, or derive it from other fields in a property"
    )


def is_data(part: object) -> bool:
    """Whether something is a single value that may have been drawn, unlike a lock, a flag or a zero."""
    return (isinstance(part, SINGLE_VALUES) and part is not True and bool(part)) or hasattr(
        type(part), "get_secret_value"
    )


def _unstored(part: Any) -> dict[str, Any]:
    """Returns the attributes that decoding has computed, and that are not fields."""
    kind = type(part)
    if dataclasses.is_dataclass(kind) and not _converters.find(kind):
        held = getattr(part, "__dict__", {})
        return {name: item for name, item in held.items() if name not in kind.__dataclass_fields__}
    declared = getattr(kind, "__private_attributes__", {})
    private = (part.__pydantic_private__ or {}) if declared else {}
    return {name: item for name, item in private.items() if item is not getattr(declared.get(name), "default", None)}


def walk(value: object) -> Iterator[tuple[Path, Any]]:
    """Yields a value and its parts. It enters a shared part once."""
    pending: deque[tuple[Path, Any]] = deque([((), value)])
    seen = set()
    while pending:
        path, part = pending.popleft()
        yield path, part
        if type(part) not in SCALARS and id(part) not in seen:
            seen.add(id(part))
            pending.extend(((*path, place), item) for place, item in (_parts(part) or {}).items())


def differences(one: Any, other: Any, path: Path = (), seen: Visits | None = None) -> Iterator[Path]:
    """Yields the places where data differs. Locks, clients and the like are not data."""
    seen = seen or Visits()
    if one is other or (type(one) in SCALARS and type(other) in SCALARS and one == other):
        return
    parts, others = _parts(one), _parts(other)
    if parts is None or others is None or type(one) is not type(other):
        if _differs(one, other):
            yield path
    elif not seen.is_first(one, other):
        return
    elif parts.keys() != others.keys() or (isinstance(one, dict) and list(one) != list(other)):
        yield path
    else:
        for place, part in parts.items():
            yield from differences(part, others[place], (*path, place), seen)


@functools.lru_cache(maxsize=2_048)
def _layout(kind: Any) -> tuple[list[str] | None, bool]:
    """Returns the fields of a dataclass, and whether a class is a model. Asking a model's class is slow."""
    names = [field.name for field in dataclasses.fields(kind)] if dataclasses.is_dataclass(kind) else None
    return names, hasattr(kind, "model_validate_json")


def _parts(value: Any) -> dict[int | str, Any] | None:
    kind: Any = type(value)
    if isinstance(value, list | tuple | deque | dict):
        return dict(enumerate(value.values() if isinstance(value, dict) else value))
    names, is_model = _layout(kind)
    if names is not None:
        members = {name: getattr(value, name, None) for name in names}
    elif is_model:
        members = (getattr(value, "model_extra", None) or {}) | (getattr(value, "__pydantic_private__", None) or {})
    else:
        return None
    return {f"{kind.__qualname__}.{name}": item for name, item in (getattr(value, "__dict__", {}) | members).items()}


def _differs(one: Any, other: Any) -> bool:
    kind: Any = type(one)
    # `==` is false across zones for the hour that the end of summer time repeats.
    if kind is type(other) is datetime and one.isoformat() == other.isoformat():
        return False
    may_compare_identity = kind.__eq__ is object.__eq__ or callable(one) or isinstance(one, Set)
    # An array's `==` gives no boolean, and NaN differs from itself.
    with contextlib.suppress(Exception):
        if kind is not type(other) or not (may_compare_identity or _converters.find(kind)):
            return bool(one != other and one == one)
    return kind is not type(other) or not has_same_json(one, other)
