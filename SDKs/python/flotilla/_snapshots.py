"""Stores a default by its own type, for when its annotation would not decode it to the same value.

A snapshot names no class of the application. Restoring takes those from the default that the replay has drawn.
"""

import copy
import dataclasses
import enum
import pathlib
from collections import deque
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import Any
from uuid import UUID
from zoneinfo import ZoneInfo

from . import _converters
from ._decoding import DecodingError, decoder, parse
from ._encoding import encode
from ._equal_values import has_zone

_SIMPLE = (type(None), bool, str, bytes, UUID, Decimal, date, datetime, time, timedelta, type(pathlib.Path()))
_COLLECTIONS = (list, tuple, set, frozenset, deque, dict)
_KINDS: dict[str, Any] = {kind.__name__: kind for kind in (*_SIMPLE, *_COLLECTIONS, int, float)}


def take(value: Any) -> list[Any] | None:
    """Returns a value's snapshot as plain JSON, unless a part of it has none."""
    try:
        return _take(value)
    except Exception:
        return None


def _take(value: Any) -> list[Any]:
    kind = type(value)
    if _converters.find(kind):
        return ["converted", encode(value).decode()]
    if has_zone(value):
        return ["zoned", [value.isoformat(), value.tzinfo.key]]
    if kind in (int, float):
        # JSON lacks infinity and large integers.
        return [kind.__name__, repr(value)]
    if kind in _SIMPLE:
        return [kind.__name__, parse(encode(value))]
    if isinstance(value, enum.Enum):
        return ["enum", _take(value.value)]
    if names := _names(value):
        return ["record", {name: _take(getattr(value, name)) for name in names}]
    for base in _COLLECTIONS:
        if isinstance(value, base):
            return [base.__name__, [_take(item) for item in _items(value)]]
    raise TypeError(kind)


def _names(value: Any) -> list[str]:
    if hasattr(type(value), "model_validate_json"):
        return [name for name, field in type(value).model_fields.items() if not field.exclude]
    return [field.name for field in dataclasses.fields(value)] if dataclasses.is_dataclass(type(value)) else []


def _items(value: Any) -> list[Any]:
    if isinstance(value, set | frozenset):
        return sorted(value, key=lambda item: (type(item).__name__, repr(take(item))))
    return list(value.items() if isinstance(value, dict) else value)


def restore(snapshot: list[Any], drawn: Any) -> Any:
    """Returns a snapshot's value. It leaves `drawn` as it is, because other runs may share that."""
    if take(drawn) == snapshot:
        return drawn
    tag, data = snapshot
    if tag == "zoned":
        return datetime.fromisoformat(data[0]).astimezone(ZoneInfo(data[1]))
    if tag == "converted" and _converters.find(type(drawn)):
        return decoder(type(drawn))(parse(data.encode()))
    if tag == "enum" and isinstance(drawn, enum.Enum):
        return type(drawn)(restore(data, drawn.value))
    if tag == "record" and (names := data.keys() & _names(drawn)):
        record = copy.copy(drawn)
        for name in names:
            set_member(record, name, restore(data[name], getattr(drawn, name)))
        return record
    if (kind := _KINDS.get(tag)) is None:
        raise DecodingError(f"a recorded default had another class than {type(drawn).__qualname__}")
    if kind not in _COLLECTIONS:
        return kind(data) if kind in (int, float) else decoder(kind)(data)
    drawn = drawn if isinstance(drawn, kind) else kind()
    others = _items(drawn) or [None]
    return with_items(drawn, [restore(each, others[min(index, len(others) - 1)]) for index, each in enumerate(data)])


def with_items(collection: Any, items: list[Any]) -> Any:
    """Returns a collection like this one, with its factory or its `maxlen`, and with other items."""
    if hasattr(collection, "_fields"):
        return collection._replace(**dict(zip(collection._fields, items, strict=False)))
    if isinstance(collection, tuple | set | frozenset):
        return type(collection)(items)
    collection = copy.copy(collection)
    collection.clear()
    if isinstance(collection, dict):
        collection.update(dict(items))
    else:
        collection.extend(items)
    return collection


def set_member(record: Any, name: str, member: object) -> None:
    """Sets a field without validation, also in a frozen class."""
    if name in getattr(record, "__dict__", ()):
        vars(record)[name] = member
    elif name in (getattr(record, "__pydantic_extra__", None) or ()):
        record.__pydantic_extra__[name] = member
    else:
        object.__setattr__(record, name, member)
