"""Records what LangGraph's serializer changes, such as a tuple, a time's zone or a model in an untyped field."""

import collections
import contextlib
import copy
import functools
from datetime import datetime
from typing import Any
from zoneinfo import ZoneInfo

from pydantic import BaseModel

from .._equal_values import SCALARS
from .._guard import allow_io
from ..errors import Unencodable
from ._aliases import all_parts_of, fill, first_difference
from ._untyped import from_classes, with_classes

_MAPPINGS = (collections.Counter, collections.OrderedDict, collections.defaultdict)


def losses_of(value: Any, back: Any, is_hidden: bool = False) -> dict[str, Any]:
    """Returns JSON for `repaired`, which is empty for most values. `back` is the deserialized value.

    `is_hidden` says that a model around the value may have masked it, so that its data must not be recorded.
    """
    if isinstance(value, datetime) and isinstance(value.tzinfo, ZoneInfo) and value.tzinfo.key:
        return {"zone": value.tzinfo.key}
    losses: dict[str, Any] = {}
    if isinstance(value, dict) and isinstance(back, dict) and value.keys() != back.keys():
        # The serializer writes a date, a UUID or an enum in a key as a plain value.
        back = None
    elif type(value) is tuple and type(back) is list:
        losses["tuple"] = True
    elif type(value) is collections.deque and value.maxlen is not None:
        losses["maxlen"] = value.maxlen
    elif type(value) in _MAPPINGS:
        (empty := copy.copy(value)).clear()
        losses["empty"] = with_classes(empty)
    if all_parts_of(value) and (losses or type(value) is type(back)):
        return losses | _losses_of_parts(value, back, is_hidden or _hides(value))
    if not losses and not is_hidden and first_difference(value, back, "value") and not _has_hidden_part(value):
        # The caller names the part that still differs.
        with contextlib.suppress(Unencodable, TypeError, ValueError):
            return _whole(value)
    return losses


def _losses_of_parts(value: Any, back: Any, is_hidden: bool) -> dict[str, Any]:
    parts, others = all_parts_of(value), all_parts_of(back)
    inner = {
        repr(key): lost
        for key, item in parts.items()
        if type(item) not in SCALARS and (lost := losses_of(item, others.get(key), is_hidden))
    }
    if isinstance(value, list) and [*inner.values()] == [first := inner.get("0")] * len(parts):
        return {"each": first}
    return {"parts": inner} if inner else {}


def _hides(value: object) -> bool:
    """Whether a value is a model that excludes a field, or has a serializer of its own."""
    kind: Any = type(value)
    return isinstance(value, BaseModel) and _is_selective(kind)


@functools.lru_cache(maxsize=1024)
def _is_selective(kind: Any) -> bool:
    schema = repr(kind.__pydantic_core_schema__)
    return "'serialization_exclude': True" in schema or "'serialization': {'type': 'function" in schema


def _has_hidden_part(value: Any) -> bool:
    parts = value if isinstance(value, set | frozenset) else all_parts_of(value).values()
    return _hides(value) or any(map(_has_hidden_part, parts))


def _whole(value: Any) -> dict[str, Any]:
    is_set = type(value) in (set, frozenset)
    plain = with_classes(own := [*value] if is_set else value)
    losses = {"whole": plain} | _losses_of_parts(own, from_classes(plain), is_hidden=False)
    losses |= {"frozen": type(value) is frozenset} if is_set else {}
    # Only `==` sees a model's private attributes.
    return losses if (repaired(None, losses) == value) is True else {}


def repaired(value: Any, losses: dict[str, Any]) -> Any:
    """Completes a deserialized value. Raises `TypeError` or `ValueError` if a class is missing, or does not fit."""
    if not losses:
        return value
    if "whole" in losses:
        value = from_classes(losses["whole"])
    if "zone" in losses and isinstance(value, datetime):
        with allow_io():
            return value.astimezone(ZoneInfo(losses["zone"]))
    inner, each = losses.get("parts", {}), losses.get("each", {})
    if (inner or each) and (parts := all_parts_of(value)):
        value = _filled(value, {key: repaired(item, inner.get(repr(key), each)) for key, item in parts.items()})
    # A deploy may have changed the type of a field.
    if "tuple" in losses and isinstance(value, list):
        return tuple(value)
    if "frozen" in losses:
        return (frozenset if losses["frozen"] else set)(value)
    if "maxlen" in losses and isinstance(value, collections.deque):
        return collections.deque(value, losses["maxlen"])
    if "empty" in losses and isinstance(value, dict):
        (mapping := from_classes(losses["empty"])).update(value)
        return mapping
    return value


def _filled(value: Any, parts: dict[Any, Any]) -> Any:
    if isinstance(value, collections.deque):
        return collections.deque(parts.values(), value.maxlen)
    if isinstance(value, tuple):
        return tuple.__new__(type(value), parts.values())
    if isinstance(value, BaseModel) and (extra := value.model_extra):
        extra.update({name: parts.pop(name) for name in extra})
    return fill(value, parts, value)
