"""Handles a recorded change whose member has another value than the tool has seen, as after a deploy or a retry.

A record has the whole changed member. It also has a tree of the parts that the tool has touched: a dict for the keys
of a dict or an object, a list with the former length of a list that has grown, or the checksum of a replaced value.
"""

import copy
import itertools
import zlib
from collections.abc import Iterable
from decimal import Decimal
from typing import Any

from .._encoding import encode, warn
from .._execution import required
from ..errors import Unencodable
from ._aliases import LISTS, containers_of, fill, parts_of
from ._merges import MISSING, is_equal, is_unchanged
from ._replay import local

_UNKEYED = (*LISTS, tuple, set)


def _checksum(value: object) -> int:
    try:
        return 0 if value is MISSING else zlib.crc32(encode(value))
    except Unencodable:
        return 0


def _keyed(first: object, second: object) -> tuple[dict[Any, Any], dict[Any, Any]] | None:
    """Returns the parts of two dicts, or of two objects of one class."""
    is_alike = type(first) is type(second) or (isinstance(first, dict) and isinstance(second, dict))
    if not is_alike or isinstance(first, _UNKEYED) or (parts := parts_of(first)) is None:
        return None
    return parts, parts_of(second) or {}


def _start(items: Iterable[object], count: int) -> list[object]:
    return [*itertools.islice(items, count)]


def _touched(base: object, new: object) -> object:
    if isinstance(base, LISTS) and isinstance(new, LISTS) and is_unchanged([*base], _start(new, len(base))):
        return [len(base)]
    if (both := _keyed(base, new)) is None:
        return _checksum(base)
    pairs = {repr(key): [each.get(key, MISSING) for each in both] for key in both[0] | both[1]}
    return {key: _touched(*pair) for key, pair in pairs.items() if not is_unchanged(*pair)}


def relative_to(base: object, new: object, retries: int) -> dict[str, object]:
    """Returns what `on_current_base` needs in the record of a changed member. The run has had that many `retries`."""
    return {"base": _checksum(base), "touched": _touched(base, new), "retries": retries}


def _filled(target: Any, parts: dict[Any, Any]) -> Any:
    return fill(target, {key: item for key, item in parts.items() if item is not MISSING}, target)


def _rebased(path: str, base: Any, new: Any, touched: Any, replaced: list[str]) -> Any:
    """Returns `base` with only the tool's changes. `replaced` gets the paths of the values that those overwrite."""
    if isinstance(touched, list) and isinstance(base, LISTS) and isinstance(new, LISTS):
        # A deque of the workflow may have a limit.
        return fill(copy.copy(base), dict(enumerate([*base, *[*new][touched[0] :]])), base)
    if not isinstance(touched, dict) or (both := _keyed(base, new)) is None:
        replaced += [] if touched == _checksum(base) else [path]
        return new
    merged = {key: both[0].get(key, MISSING) for key in both[1] | both[0]}
    for key, item in merged.items():
        if repr(key) in touched:
            merged[key] = _rebased(f"{path}/{key!r}", item, both[1].get(key, MISSING), touched[repr(key)], replaced)
    return _filled(new, merged)


def _completed(path: str, base: Any, new: Any, touched: Any, replaced: list[str]) -> Any:
    """Returns the recorded value with the keys that only `base` has. `replaced` gets the other paths that differ."""
    if touched is None and new is MISSING:
        return base
    if (both := _keyed(base, new)) is None or not isinstance(touched, dict | None):
        if isinstance(touched, list):
            is_same = isinstance(base, LISTS) and is_unchanged([*base], _start(new, touched[0]))
        else:
            is_same = touched == _checksum(base) if isinstance(touched, int) else is_unchanged(base, new)
        replaced += [] if is_same else [path]
        return new
    # A key that is missing may have become another one, such as a random ID.
    is_renamed = any(key not in both[0] and repr(key) not in (touched or {}) for key in both[1])
    merged = {}
    for key in both[1] if is_renamed else both[1] | both[0]:
        old, item = (each.get(key, MISSING) for each in both)
        merged[key] = _completed(f"{path}/{key!r}", old, item, (touched or {}).get(repr(key)), replaced)
    return _filled(new, merged)


def lost_path(path: str, base: object, touched: object) -> str | None:
    """Returns the path of a part that the tool has found and changed, and that `base` lacks."""
    if base is MISSING:
        return None if touched == _checksum(MISSING) else path
    if not isinstance(touched, dict) or isinstance(base, _UNKEYED) or (parts := parts_of(base)) is None:
        return None
    present = {repr(key): item for key, item in parts.items()}
    paths = (lost_path(f"{path}/{key}", present.get(key, MISSING), each) for key, each in touched.items())
    return next(filter(None, paths), None)


def _redone() -> dict[int, tuple[object, int]]:
    """Returns the containers that calls have changed after a retry, with the number of retries by then."""
    return local("redone containers", dict)


def note_change(member: object, change: dict[str, Any]) -> None:
    """Follows the merge of a recorded change. The contexts of several agents may share a container."""
    if retries := change.get("retries"):
        _redone().update({id(each): (each, retries) for each in containers_of({"": member})})


def on_current_base(name: str, member: object, base: object, new: object, change: dict[str, Any]) -> object:
    """Returns the value to merge for a recorded one. `base` is a copy of the `member` from the call's start."""
    if change["base"] == _checksum(base):
        return new
    replaced: list[str] = []
    differs = "of an agent's context differs from what a recorded tool call has seen"
    if any(_redone().get(id(each), (None, 0))[1] > change["retries"] for each in containers_of({"": member})):
        new = _rebased(name, base, new, change["touched"], replaced)
        if replaced:
            required("a tool").doubt(
                f"after a retry, {replaced[0]} {differs}, and that call would undo the difference; "
                "a fork from that call repeats it with the new value"
            )
    else:
        new = _completed(name, base, new, change["touched"], replaced)
    if replaced:
        warn(
            f"{', '.join(replaced[:3])} {differs}, and gets its recorded value back; if a deploy has changed it, "
            "keep it in a member that tools do not change"
        )
    return new


def undone(path: str, before: Any, after: Any, current: Any, doubts: list[str]) -> Any:
    """Takes the change from `before` to `after` out of `current`. `doubts` gets the values that have changed again."""
    if is_unchanged(before, after):
        return current
    if (both := _keyed(before, after)) is not None and _keyed(after, current) is not None:
        sides = (*both, parts_of(current) or {})
        parts = {}
        for key in sides[2] | sides[0]:
            first, second, third = (each.get(key, MISSING) for each in sides)
            parts[key] = undone(f"{path}/{key!r}", first, second, third, doubts)
        return _filled(current, parts)
    if all(isinstance(each, tuple) and len(each) == len(before) for each in (before, after, current)):
        triples = enumerate(zip(before, after, current, strict=True))
        return fill(current, {index: undone(f"{path}/{index}", *each, doubts) for index, each in triples}, current)
    are_lists = all(isinstance(each, LISTS) for each in (before, after, current))
    if are_lists and all(
        is_equal(_start(long, len(short)), [*short]) for short, long in [(before, after), (after, current)]
    ):
        return fill(current, dict(enumerate(_start(current, len(before)) + [*current][len(after) :])), current)
    if all(isinstance(each, set) for each in (before, after, current)):
        return fill(current, {}, (current - (after - before)) | (before - after))
    if is_unchanged(after, current):
        is_alike = isinstance(current, LISTS) and type(before) is type(current)
        return fill(current, parts_of(before) or {}, before) if is_alike else before
    doubts.append(path)
    kinds = {type(each) for each in (before, after, current)}
    return current - (after - before) if kinds <= {int, float} or kinds <= {int, Decimal} else current
