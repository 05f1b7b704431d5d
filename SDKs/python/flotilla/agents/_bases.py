"""Repeats a tool's change on another value than it had, as after a deploy or an operator's retry.

A record has the whole changed member. It also has a tree of the parts that the tool has touched: a dict for the keys
of a dict or an object, a list with the former length of a list that has grown, or the checksum of a replaced value.
"""

import dataclasses
import re
import zlib
from datetime import datetime
from typing import Any
from uuid import UUID

from .._encoding import encode, warn
from .._execution import required
from ..errors import Unencodable
from ._aliases import fill, parts_of
from ._merges import MISSING, is_unchanged
from ._replay import retried_failures

#: A UUID, a short ID with 8 or more hexadecimal digits, or a time.
_DRAWN_TEXT = re.compile(r"([A-Za-z]{0,12}[-_])?[\da-f]{8}[-\da-f]{0,28}|\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d\.\S+")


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


def relative_to(base: object, new: object, retries: int) -> dict[str, object]:
    """Returns what `on_current_base` needs in the record of a changed member. The run has had that many `retries`."""
    return {"base": _checksum(base), "touched": _touched(base, new), "retries": retries}


def _looks_drawn(value: object) -> bool:
    return isinstance(value, UUID | datetime) or (isinstance(value, str) and _DRAWN_TEXT.fullmatch(value) is not None)


@dataclasses.dataclass
class _Rebase:
    #: Whether an operator's retry may have put redone calls before the recorded one.
    is_retried: bool
    #: The paths whose current values give way to those that the tool has set.
    replaced: list[str] = dataclasses.field(default_factory=list)
    #: The paths that keep other values than the record has.
    kept: list[str] = dataclasses.field(default_factory=list)

    def touched(self, path: str, base: Any, new: Any, touched: Any) -> Any:
        if isinstance(touched, list) and isinstance(base, list) and isinstance(new, list):
            # A list that outlives the execution has the call's items already.
            if base[: len(new)] == new and not self.is_retried:
                return new
            return self.untouched(path, base, new[: touched[0]]) + new[touched[0] :]
        if not isinstance(touched, dict) or (both := _keyed(base, new)) is None:
            self.replaced += [] if touched == _checksum(base) else [path]
            return new
        merged = {}
        for key in both[1] | both[0]:
            at, old, item = f"{path}/{key!r}", both[0].get(key, MISSING), both[1].get(key, MISSING)
            merged[key] = (
                self.touched(at, old, item, touched[repr(key)])
                if repr(key) in touched
                else self.untouched(at, old, item)
            )
        return fill(new, {key: item for key, item in merged.items() if item is not MISSING}, new)

    def untouched(self, path: str, base: Any, new: Any) -> Any:
        if is_unchanged(base, new):
            return base
        # Later calls have seen the first execution's ID or time.
        if _looks_drawn(base) and _looks_drawn(new) and not self.is_retried:
            return new
        if _keyed(base, new) is not None:
            return self.touched(path, base, new, {})
        if isinstance(base, list) and isinstance(new, list) and len(base) == len(new):
            return [self.untouched(f"{path}/{n}", *pair) for n, pair in enumerate(zip(base, new, strict=True))]
        self.kept.append(path)
        return base


def on_current_base(name: str, base: object, new: object, change: dict[str, Any]) -> object:
    """Returns a member's recorded value, with the parts of `base` that the tool has not touched."""
    if change["base"] == _checksum(base):
        return new
    rebase, execution = _Rebase(change["retries"] < len(retried_failures())), required("a tool")
    new = rebase.touched(name, base, new, change["touched"])
    differs = "of an agent's context differs from what a recorded tool call has seen"
    hint = "look for a deploy, a clock or a random value"
    if rebase.replaced and rebase.is_retried:
        execution.doubt(
            f"after a retry, {rebase.replaced[0]} {differs}, and that call would undo the difference; "
            "a fork from that call repeats it with the new value"
        )
    if rebase.replaced:
        warn(f"{rebase.replaced[0]} {differs}, and gets the value that the call has set; {hint}")
    if rebase.kept and not rebase.is_retried:
        execution.suspect(f"{rebase.kept[0]} {differs}, and keeps its new value; {hint}")
    return new
