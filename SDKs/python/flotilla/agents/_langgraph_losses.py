"""Records what LangGraph's serializer changes, such as a tuple, a time's zone or a model in an untyped field."""

import collections
import contextlib
import copy
from datetime import datetime
from typing import Any
from zoneinfo import ZoneInfo

from langgraph.types import Send

from .._equal_values import SCALARS
from .._guard import allow_io
from ..errors import Unencodable
from ._aliases import fill, first_difference, parts_of
from ._untyped import from_classes, with_classes

_MAPPINGS = (collections.Counter, collections.OrderedDict, collections.defaultdict)


def _parts(value: Any) -> dict[Any, Any]:
    if isinstance(value, tuple | collections.deque):
        return dict(enumerate(value))
    if isinstance(value, Send):
        return {"arg": value.arg}
    return {} if isinstance(value, type) else parts_of(value) or {}


def losses_of(value: Any, back: Any) -> dict[str, Any]:
    """Returns JSON for `repaired`, which is empty for most values. `back` is the deserialized value."""
    if isinstance(value, datetime) and isinstance(value.tzinfo, ZoneInfo) and value.tzinfo.key:
        return {"zone": value.tzinfo.key}
    losses: dict[str, Any] = {}
    if type(value) is tuple and type(back) is list:
        losses["tuple"] = True
    elif type(value) is collections.deque and value.maxlen is not None:
        losses["maxlen"] = value.maxlen
    elif type(value) in _MAPPINGS:
        (empty := copy.copy(value)).clear()
        losses["empty"] = with_classes(empty)
    if (parts := _parts(value)) and (losses or type(value) is type(back)):
        others = _parts(back)
        pairs = ((key, item, others.get(key)) for key, item in parts.items() if type(item) not in SCALARS)
        inner = {str(key): lost for key, item, other in pairs if (lost := losses_of(item, other))}
        return losses | ({"parts": inner} if inner else {})
    if not losses and first_difference(value, back, "value"):
        # The caller names the part that still differs.
        with contextlib.suppress(Unencodable, TypeError, ValueError):
            return _whole(value)
    return losses


def _whole(value: Any) -> dict[str, Any]:
    is_set = type(value) in (set, frozenset)
    plain = with_classes(own := [*value] if is_set else value)
    back = from_classes(plain)
    if not (parts := _parts(own)):
        return {"whole": plain}
    inner = {str(key): lost for key, item in parts.items() if (lost := losses_of(item, _parts(back).get(key)))}
    return {"whole": plain, "parts": inner} | ({"frozen": type(value) is frozenset} if is_set else {})


def repaired(value: Any, losses: dict[str, Any]) -> Any:
    """Completes a deserialized value. Raises `TypeError` or `ValueError` if a class is missing, or does not fit."""
    if not losses:
        return value
    if "whole" in losses:
        value = from_classes(losses["whole"])
    if "zone" in losses and isinstance(value, datetime):
        with allow_io():
            return value.astimezone(ZoneInfo(losses["zone"]))
    if (inner := losses.get("parts")) and (parts := _parts(value)):
        value = _filled(value, {key: repaired(item, inner.get(str(key), {})) for key, item in parts.items()})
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
    return tuple.__new__(type(value), parts.values()) if isinstance(value, tuple) else fill(value, parts, value)
