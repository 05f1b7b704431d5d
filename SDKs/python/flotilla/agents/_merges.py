"""Merges a tool's changes with those that the context has had since the tool was called."""

import collections
import contextlib
import dataclasses
import math
from collections.abc import Callable
from typing import Any, NoReturn

from .._decoding import parse
from .._encoding import encode, warn
from .._equal_values import SCALARS
from ..errors import Unencodable, WrongState
from ._aliases import LISTS, Aliases, fill, parts_of
from ._replay import digest
from ._set_fields import set_fields

MISSING = object()
_REMEDY = "take an asyncio.Lock of the context in the tool, and in workflow code that makes such a change"
#: Makes a change, and returns the changed value. All conflicts are found before the first plan runs.
Plan = Callable[[], Any]


def conflict(path: str) -> NoReturn:
    """Refuses two changes of one value. Two increments cannot be told from two assignments."""
    raise WrongState(
        f"a tool and parallel code have both changed {path} of the context, and the changes cannot be merged; "
        f"{_REMEDY}, and fork the run from the later tool"
    )


def _differs(one: Any, other: Any) -> bool:
    """Like `!=`, which is true for NaN, and gives no single answer for an array or a table."""
    try:
        if not one != other:  # noqa: SIM202
            return False
        if type(one) is type(other) and type(one) in (list, tuple, dict) and len(one) == len(other):
            # They may differ only in their objects for NaN.
            parts, others = parts_of(one) or {}, parts_of(other) or {}
            return any(
                key not in others or (item is not others[key] and _differs(item, others[key]))
                for key, item in parts.items()
            )
        return not all(isinstance(each, float) and math.isnan(each) for each in (one, other))
    except (ValueError, TypeError, RuntimeError):
        if type(one) is not type(other):
            return True
    if (members := parts_of(one)) is not None:
        others = parts_of(other) or {}
        return members.keys() != others.keys() or not all(is_equal(item, others[key]) for key, item in members.items())
    if hasattr(one, "equals"):
        return not one.equals(other)
    return not hasattr(one, "tolist") or bool(one.tolist() != other.tolist())


def is_equal(one: object, other: object, outer: tuple[int, ...] = ()) -> bool:
    """Also compares the fields that the application's `==` ignores, as that of an entity with an ID does."""
    if one is other or _differs(one, other):
        return one is other
    try:
        return (
            type(one) in SCALARS or (data := encode(one)) == (second := encode(other)) or parse(data) == parse(second)
        )
    except Unencodable:
        # `outer` has the IDs of the objects around this one, to which it may refer.
        parts, others = {} if id(one) in outer else parts_of(one) or {}, parts_of(other) or {}
        return all(is_equal(item, others.get(key, MISSING), (*outer, id(one))) for key, item in parts.items())


def _have_equal_item(one: list[Any], other: list[Any]) -> bool:
    with contextlib.suppress(Unencodable):
        first, second = ({digest(parse(encode(each))) for each in items} for items in (one, other))
        return not first.isdisjoint(second)
    return False


def is_unchanged(base: object, new: object) -> bool:
    return is_equal(new, base) and set_fields(new) == set_fields(base)


@dataclasses.dataclass
class Merge:
    """The merge of one member."""

    aliases: Aliases
    moves: dict[str, Any]
    #: Whether two calls may set one flag or text to the same value.
    allows_equal: bool = False
    #: Whether the call may have checked a list before it has appended to it.
    may_check: bool = False

    def plan(self, path: str, base: Any, current: Any, new: Any, *, has_default: bool = False) -> Plan:
        """Plans to repeat in `current` what has turned `base` into `new`. A `defaultdict` makes its items empty."""
        if is_equal(current, base):
            return lambda: self.aliases.restore(path, new, self.moves)
        if is_unchanged(base, new):
            return lambda: current
        if self.allows_equal and isinstance(new, bool | str | None) and current == new:
            warn(f"parallel tools have both set {path} to the same value, and neither has seen the other's change")
            return lambda: current
        if base is MISSING and has_default and isinstance(new, (*LISTS, dict, set)) and isinstance(current, type(new)):
            base = {} if isinstance(new, dict) else type(new)()
        elif base is MISSING or parts_of(new) is None or path in self.moves or not self.aliases.holds(path, current):
            # Even equal values conflict, because a flag may have guarded an effect that both calls have had.
            conflict(path)
        if isinstance(new, set):
            if (base - new) - current or (new - base) & current:
                conflict(path)
            merged = (current - (base - new)) | (new - base)
            return lambda: fill(current, {}, merged)
        if isinstance(new, LISTS):
            return self._list(path, [*base], current, [*new])
        if getattr(new, "model_extra", None) != getattr(base, "model_extra", None):
            conflict(path)
        sides = [parts_of(each) or {} for each in (base, current, new)]
        fills = isinstance(current, collections.defaultdict)
        plans = {
            key: self.plan(f"{path}/{key!r}", *(side.get(key, MISSING) for side in sides), has_default=fills)
            for key in sides[1] | sides[2] | sides[0]
        }
        return lambda: fill(current, {k: item for k, plan in plans.items() if (item := plan()) is not MISSING}, new)

    def _list(self, path: str, base: list[Any], target: Any, new: list[Any]) -> Plan:
        current = [*target]

        def taken(index: int) -> Plan:
            return lambda: self.aliases.restore(f"{path}/{index}", new[index], self.moves)

        def kept(item: object) -> Plan:
            return lambda: item

        def has_stayed(index: int) -> bool:
            return (at := f"{path}/{index}") not in self.moves and self.aliases.holds(at, current[index])

        size = len(base)
        if self.may_check and len(current) > size and _have_equal_item(new[size:], current[size:]):
            warn(
                f"a tool and parallel code have both appended an equal item to {path} of the context, and the tool "
                f"has not seen the other one; if that has repeated an effect, {_REMEDY}"
            )
        appended = [*map(taken, range(size, len(new)))]
        if is_unchanged(base, new[:size]):
            plans = [*map(kept, current), *appended]
        elif is_equal(current[:size], base):
            plans = [*map(taken, range(len(new))), *map(kept, current[size:])]
        elif size <= min(len(current), len(new)) and all(map(has_stayed, range(size))):
            plans = [self.plan(f"{path}/{n}", base[n], current[n], new[n]) for n in range(size)]
            plans += [*map(kept, current[size:]), *appended]
        else:
            conflict(path)
        return lambda: fill(target, {index: plan() for index, plan in enumerate(plans)}, target)
