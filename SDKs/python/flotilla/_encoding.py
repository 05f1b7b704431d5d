"""Encodes values, options and durations as JSON."""

import base64
import dataclasses
import enum
import functools
import json
from collections import deque
from collections.abc import Mapping, Set
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from pathlib import PurePath
from typing import Any
from uuid import UUID

from .errors import InvalidInput, Unencodable

#: Seconds, or a `timedelta`.
Duration = float | timedelta

_SECONDS_MAX = 36_500 * 86_400


def _simplify(value: Any) -> Any:
    """Converts the outermost layer of a value that `json` does not know."""
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    if isinstance(value, enum.Enum):
        return value.value
    if isinstance(value, date | time):
        return value.isoformat().replace("+00:00", "Z")
    if isinstance(value, timedelta):
        return value.total_seconds()
    if isinstance(value, UUID | Decimal | PurePath):
        return str(value)
    if isinstance(value, bytes | bytearray):
        return base64.b64encode(value).decode()
    if isinstance(value, Set):
        # The order of a set differs between processes.
        return sorted(value, key=encode)
    if isinstance(value, Mapping):
        return dict(value)
    if isinstance(value, deque | range):
        return list(value)
    if hasattr(type(value), "__pydantic_serializer__"):
        dumped = value.model_dump(mode="json", by_alias=True, round_trip=True)
        model: type = type(value)
        if _has_sets(model):
            _sort_sets(dumped, value.model_dump(by_alias=True, round_trip=True, warnings=False))
        return dumped
    raise TypeError(f"{type(value).__qualname__} has no JSON form; use a dataclass or a pydantic model")


@functools.lru_cache(maxsize=1_024)
def _has_sets(model: type) -> bool:
    return "set'" in repr(getattr(model, "__pydantic_core_schema__", ""))


def _sort_sets(dumped: Any, original: Any) -> None:
    """Sorts the lists of a model's JSON that stand for sets. Those of integers have a stable order already."""
    if type(dumped) is dict and isinstance(original, dict) and len(dumped) == len(original):
        for inner in zip(dumped.values(), original.values(), strict=True):
            _sort_sets(*inner)
    elif type(dumped) is list and isinstance(original, list | tuple | deque):
        for inner in zip(dumped, original, strict=False):
            _sort_sets(*inner)
    elif type(dumped) is list and isinstance(original, Set) and not all(type(each) is int for each in original):
        dumped.sort(key=encode)


def _with_plain_keys(value: Any) -> Any:
    if value is None or isinstance(value, str | int | float):
        return value
    if isinstance(value, dict):
        return {_with_plain_keys(key): _with_plain_keys(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [_with_plain_keys(item) for item in value]
    return _with_plain_keys(_simplify(value))


_dump = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=_simplify).encode


def encode(value: object) -> bytes:
    """Returns a value's JSON, or raises `Unencodable`."""
    if value is None:
        return b"null"
    try:
        if type(value) is int:
            return b"%d" % value
        try:
            return _dump(value).encode()
        except TypeError:
            # `json` has no hook for keys such as enums and dates.
            return _dump(_with_plain_keys(value)).encode()
    except Exception as error:
        raise Unencodable(f"a value of type {type(value).__qualname__} cannot be encoded: {error}") from None


def present(**members: object) -> dict[str, Any]:
    """Returns the members that are not None."""
    return {name: value for name, value in members.items() if value is not None}


def options(**members: object) -> bytes:
    """Returns the options of a frame."""
    given = present(**members)
    return encode(given) if given else b""


def seconds(length: Duration) -> float:
    """Returns a duration in seconds, clamped to the range of the engine."""
    value = length.total_seconds() if isinstance(length, timedelta) else length
    if not isinstance(value, int | float) or value != value:
        raise InvalidInput(f"a duration must be a number of seconds or a timedelta, not {length!r}")
    return min(max(value, 0), _SECONDS_MAX)


def duration(length: Duration | None) -> str | None:
    """Returns a duration as the engine's text, in whole milliseconds."""
    if length is None:
        return None
    value = seconds(length)
    return f"{max(round(value * 1000), 1 if value else 0)}ms"


def moment(when: datetime | None) -> str | None:
    """Returns a time as RFC 3339."""
    if when is None:
        return None
    if when.utcoffset() is None:
        raise InvalidInput(f"{when} has no time zone; use datetime.UTC or a ZoneInfo")
    return when.isoformat()
