"""Records what LangGraph's serializer changes, such as a tuple, a time's zone or a model in an untyped field."""

import collections
import contextlib
import copy
from datetime import datetime
from enum import Enum
from typing import Any
from zoneinfo import ZoneInfo

from pydantic import BaseModel, RootModel, TypeAdapter

from .._equal_values import SCALARS
from .._guard import allow_io
from ..errors import Unencodable
from ._aliases import all_parts_of, fill, first_difference
from ._untyped import from_classes, with_classes

_ANY = TypeAdapter[Any](Any)
_MAPPINGS = (collections.Counter, collections.OrderedDict, collections.defaultdict)


def losses_of(value: Any, back: Any) -> dict[str, Any]:
    """Returns JSON for `repaired`, which is empty for most values. `back` is the deserialized value."""
    if isinstance(value, datetime) and isinstance(value.tzinfo, ZoneInfo) and value.tzinfo.key:
        return {"zone": value.tzinfo.key}
    losses: dict[str, Any] = {}
    if isinstance(value, dict) and isinstance(back, dict) and _kinds_of_keys(value) != _kinds_of_keys(back):
        # The serializer writes a date, a UUID or an enum in a key as a plain value.
        back = None
    elif type(value) is tuple and type(back) is list:
        losses["tuple"] = True
    elif type(value) is collections.deque and value.maxlen is not None:
        losses["maxlen"] = value.maxlen
    elif type(value) in _MAPPINGS:
        (empty := copy.copy(value)).clear()
        losses["empty"] = with_classes(empty)
        # The serializer ignores `move_to_end`.
        if isinstance(back, dict) and back.keys() == value.keys() and [*back] != [*value]:
            places = {key: place for place, key in enumerate(back)}
            losses["order"] = [places[key] for key in value]
    if all_parts_of(value) and (losses or type(value) is type(back)):
        return losses | _losses_of_parts(value, back)
    if not losses and first_difference(value, back, "value") and not _has_hidden_part(value):
        # The caller names the part that still differs.
        with contextlib.suppress(Unencodable, TypeError, ValueError):
            return _whole(value)
    return losses


def _kinds_of_keys(mapping: dict[Any, Any]) -> list[type]:
    # LangChain hands out text in a subclass of `str`.
    return [str if isinstance(key, str) and not isinstance(key, Enum) else type(key) for key in mapping]


def _losses_of_parts(value: Any, back: Any) -> dict[str, Any]:
    parts, others = all_parts_of(value), all_parts_of(back)
    inner = {
        repr(key): lost
        for key, item in parts.items()
        if type(item) not in SCALARS and (lost := losses_of(item, others.get(key)))
    }
    for name in _hidden_fields(value) if inner else ():
        inner.pop(repr(name), None)
    if isinstance(value, list) and [*inner.values()] == [first := inner.get("0")] * len(parts):
        return {"each": first}
    return {"parts": inner} if inner else {}


def _hidden_fields(value: object) -> list[str]:
    """Returns those that a model excludes or masks. They may hold secrets, so they must not be recorded."""
    if not isinstance(value, BaseModel):
        return []
    shown = value.model_dump(warnings=False)
    shown = {"root": shown} if isinstance(value, RootModel) else shown if isinstance(shown, dict) else {}
    held = ((name, item) for name, item in all_parts_of(value).items() if item is not None)
    return [name for name, item in held if repr(shown.get(name)) != repr(_ANY.dump_python(item, warnings=False))]


def _has_hidden_part(value: Any) -> bool:
    parts = value if isinstance(value, set | frozenset) else all_parts_of(value).values()
    return bool(_hidden_fields(value)) or any(map(_has_hidden_part, parts))


def _whole(value: Any) -> dict[str, Any]:
    is_set = type(value) in (set, frozenset)
    plain = with_classes(own := [*value] if is_set else value)
    losses = {"whole": plain} | _losses_of_parts(own, from_classes(plain))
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
        value = fill(value, {key: repaired(item, inner.get(repr(key), each)) for key, item in parts.items()}, value)
    # A deploy may have changed the type of a field.
    if "tuple" in losses and isinstance(value, list):
        return tuple(value)
    if "frozen" in losses:
        return (frozenset if losses["frozen"] else set)(value)
    if "maxlen" in losses and isinstance(value, collections.deque):
        return collections.deque(value, losses["maxlen"])
    if "empty" in losses and isinstance(value, dict):
        items = [*value.items()]
        (mapping := from_classes(losses["empty"])).update(
            dict(items[place] for place in losses["order"]) if "order" in losses else value
        )
        return mapping
    return value
