"""Repeats a tool's change on another value than it had, as after a deploy or an operator's retry.

A record has the whole changed member. It also has a tree of the parts that the tool has touched: a dict for the keys
of a dict or an object, a list with the former length of a list that has grown, or the checksum of a replaced value.
"""

import zlib
from typing import Any

from .._encoding import encode, warn
from .._execution import required
from ..errors import Unencodable
from ._aliases import fill, parts_of
from ._merges import MISSING, is_unchanged
from ._replay import retried_failures


def _checksum(value: object) -> int:
    try:
        return 0 if value is MISSING else zlib.crc32(encode(value))
    except Unencodable:
        return 0


def _keyed(first: object, second: object) -> tuple[dict[Any, Any], dict[Any, Any]] | None:
    """Returns the parts of two dicts, or of two objects of one class."""
    is_alike = type(first) is type(second) or (isinstance(first, dict) and isinstance(second, dict))
    if not is_alike or isinstance(first, list | tuple | set) or (parts := parts_of(first)) is None:
        return None
    return parts, parts_of(second) or {}


def _touched(base: object, new: object) -> object:
    if isinstance(base, list) and isinstance(new, list) and is_unchanged(base, new[: len(base)]):
        return [len(base)]
    if (both := _keyed(base, new)) is None:
        return _checksum(base)
    pairs = {repr(key): [each.get(key, MISSING) for each in both] for key in both[0] | both[1]}
    return {key: _touched(*pair) for key, pair in pairs.items() if not is_unchanged(*pair)}


def relative_to(base: object, new: object) -> dict[str, object]:
    """Returns what `on_current_base` needs in the record of a changed member."""
    return {"base": _checksum(base), "touched": _touched(base, new)}


def _rebased(path: str, base: Any, new: Any, touched: Any, replaced: list[str]) -> Any:
    if isinstance(touched, list) and isinstance(base, list) and isinstance(new, list):
        return base + new[touched[0] :]
    if not isinstance(touched, dict) or (both := _keyed(base, new)) is None:
        replaced += [] if touched == _checksum(base) else [path]
        return new
    old, parts = both
    merged = {key: old.get(key, MISSING) for key in parts | old}
    for key, item in merged.items():
        if repr(key) in touched:
            merged[key] = _rebased(f"{path}/{key!r}", item, parts.get(key, MISSING), touched[repr(key)], replaced)
    return fill(new, {key: item for key, item in merged.items() if item is not MISSING}, new)


def on_current_base(name: str, base: object, new: object, change: dict[str, Any]) -> object:
    """Returns a member's recorded value, with the parts of `base` that the tool has not touched."""
    if change["base"] == _checksum(base):
        return new
    new = _rebased(name, base, new, change["touched"], replaced := list[str]())
    if replaced and retried_failures():
        required("a tool").doubt(
            f"after a retry, {replaced[0]} of an agent's context has another value than a recorded tool call has seen, "
            "and that call would undo the difference; a fork from that call repeats it with the new value"
        )
    if replaced or not retried_failures():
        effect = f"replaces {replaced[0]} with its recorded value" if replaced else "repeats only its own changes"
        warn(
            f"{name} of an agent's context differs from what a recorded tool call has seen, which {effect}; "
            "look for a deploy, a clock or a random value"
        )
    return new
