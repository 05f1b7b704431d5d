"""Records what LangGraph's serializer drops from standard values: a time's zone, a dict's class and a deque's limit."""

import collections
import copy
from datetime import datetime
from typing import Any
from zoneinfo import ZoneInfo

from .._equal_values import SCALARS
from .._guard import allow_io
from ._aliases import fill, parts_of
from ._untyped import from_classes, with_classes

_MAPPINGS = (collections.Counter, collections.OrderedDict, collections.defaultdict)


def losses_of(value: Any) -> dict[str, Any]:
    """Returns JSON for `repaired`, which is empty for most values."""
    if isinstance(value, datetime) and isinstance(value.tzinfo, ZoneInfo) and value.tzinfo.key:
        return {"zone": value.tzinfo.key}
    if type(value) is collections.deque:
        return losses_of([*value]) | ({} if value.maxlen is None else {"maxlen": value.maxlen})
    parts = (parts_of(value) or {}) if not isinstance(value, type) else {}
    inner = {str(key): lost for key, item in parts.items() if type(item) not in SCALARS and (lost := losses_of(item))}
    losses: dict[str, Any] = {"parts": inner} if inner else {}
    if type(value) in _MAPPINGS:
        (empty := copy.copy(value)).clear()
        losses["empty"] = with_classes(empty)
    return losses


def repaired(value: Any, losses: dict[str, Any]) -> Any:
    """Completes a deserialized value. A deploy may have changed the types of its fields."""
    if "zone" in losses and isinstance(value, datetime):
        with allow_io():
            return value.astimezone(ZoneInfo(losses["zone"]))
    if losses and isinstance(value, collections.deque):
        return collections.deque(repaired([*value], losses), losses.get("maxlen"))
    if (inner := losses.get("parts")) and (parts := parts_of(value)):
        value = fill(value, {key: repaired(item, inner.get(str(key), {})) for key, item in parts.items()}, value)
    if "empty" in losses and isinstance(value, dict):
        (mapping := from_classes(losses["empty"])).update(value)
        return mapping
    return value
