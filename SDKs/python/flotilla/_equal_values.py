"""Finds what `==` overlooks: equal values of different classes, such as an `IntEnum` and its number."""

import dataclasses
import functools
import marshal
import types
from collections import defaultdict, deque
from collections.abc import Iterable, Iterator, Mapping, Set
from datetime import datetime, time
from typing import Any

from . import _converters, _pydantic

SCALARS = frozenset([str, int, float, bool, types.NoneType])
#: Stands for the decoded form of an attribute that is not stored.
LOST = object()
#: The classes that `lost_behaviour` knows.
LOSSY = (datetime, deque, defaultdict)


def are_same_builtins(value: Any, back: Any) -> bool:
    """A shortcut at the speed of C: marshal refuses subclasses. It does not tell `bytes` from `bytearray`."""
    try:
        # Later versions also write which objects are shared.
        return type(value) in (dict, list, tuple) and marshal.dumps(value, 2) == marshal.dumps(back, 2)
    except ValueError:
        return False


def has_zone(value: object) -> bool:
    """Whether a value is a datetime whose offset depends on its date."""
    return isinstance(value, datetime) and value.tzinfo is not None and value.tzinfo.utcoffset(None) is None


def lost_behaviour(value: object, back: object) -> str | None:
    """Explains what a decoded value lacks although it may be equal."""
    if isinstance(value, datetime):
        if has_zone(value) and not has_zone(back):
            return (
                "a datetime loses its time zone and keeps only its offset, so adding days ignores daylight saving "
                "time; pass it in UTC, and call astimezone() where it is read"
            )
        if value.fold and value.tzinfo is None and not getattr(back, "fold", 0):
            return "a naive datetime loses its fold, and so means an earlier time; pass it in UTC"
    elif isinstance(value, time) and value.tzinfo is not None and getattr(back, "tzinfo", None) is None:
        return "a time loses its zone; keep the zone's name beside it"
    elif isinstance(value, deque) and value.maxlen not in (None, getattr(back, "maxlen", None)):
        return "a deque loses its maxlen; pass a list, and build the deque where it is read"
    elif isinstance(value, defaultdict) and value.default_factory and _factory(value) != _factory(back):
        return "a defaultdict loses its factory; pass a dict, and build the defaultdict where it is read"
    return None


def _factory(mapping: object) -> object:
    # `__post_init__` makes a new lambda each time.
    factory = getattr(mapping, "default_factory", None)
    return getattr(factory, "__qualname__", type(factory))


class Visits:
    """What a comparison has met. A validator may restore links that form cycles."""

    def __init__(self) -> None:
        #: The IDs of attributes that are not fields, and whose JSON is unchanged.
        self.attributes: set[int] = set()
        # Holding the objects keeps their IDs from being reused.
        self._pairs: dict[tuple[int, int], tuple[object, object]] = {}

    def is_first(self, value: object, back: object) -> bool:
        """Notes a pair, and returns whether it is new."""
        pair = value, back
        return self._pairs.setdefault((id(value), id(back)), pair) is pair


def retyped(value: Any, back: Any, seen: Visits | None = None) -> Iterator[tuple[str, Any, Any]]:
    """Yields the path and both forms of each part that decoding gives another class or behaviour."""
    if type(value) is not type(back) or (isinstance(value, LOSSY) and lost_behaviour(value, back)):
        yield "", value, back
    seen = seen or Visits()
    if not seen.is_first(value, back):
        return
    for form, pairs in _parts(value, back):
        for place, item, new in pairs:
            if type(item) is not type(new) or type(item) not in SCALARS:
                for path, one, other in retyped(item, new, seen):
                    yield form.format(place) + path, one, other


def _parts(value: Any, back: Any) -> Iterator[tuple[str, Iterable[tuple[object, Any, Any]]]]:
    """Yields the format of a path, with the places and the parts that correspond."""
    kind: type = type(value)
    if names := _field_names(kind):
        # The fields of a class with a converter may form a cycle.
        if not _converters.find(kind):
            yield ".{}", [(name, getattr(value, name, None), getattr(back, name, None)) for name in names]
            if names[-1] == "model_extra" and _pydantic.owns(kind):
                yield ".{}", [(name, None, LOST) for name in _pydantic.unstored_names(value)]
    elif isinstance(value, (list, tuple, deque)) and isinstance(back, (list, tuple, deque)):
        yield "[{}]", zip(range(len(value)), value, back, strict=False)
    elif isinstance(value, (Mapping, Set)) and isinstance(back, (Mapping, Set)) and not _converters.find(kind):
        keys = {key: key for key in back}
        yield ".<key>", [(None, key, keys[key]) for key in value if key in keys]
        if isinstance(value, Mapping) and isinstance(back, Mapping):
            yield ".{}", [(key, item, back[key]) for key, item in value.items() if key in keys]


@functools.lru_cache(maxsize=1_024)
def _field_names(kind: Any) -> list[str]:
    if hasattr(kind, "model_validate_json"):
        return [*kind.model_fields, "model_extra"]
    return [field.name for field in dataclasses.fields(kind)] if dataclasses.is_dataclass(kind) else []
