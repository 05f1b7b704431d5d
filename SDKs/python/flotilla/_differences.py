"""Compares two decodings of a recorded value."""

import contextlib
import dataclasses
import functools
import itertools
from collections import deque
from collections.abc import Iterator, Set
from typing import Any

from . import _converters
from ._codec import has_same_json
from ._decoding import Decoder, convert, parse
from ._encoding import warn
from ._equal_values import Visits

#: Positions in containers, and members as `Class.name`.
Path = tuple[int | str, ...]

# A type's first value may lack the unstable part, as an empty list does.
_FIRST_CHECKS = 8
_CHECK_INTERVAL = 256


@functools.lru_cache(maxsize=2_048)
def _uses(decode: Decoder) -> Iterator[int]:
    return itertools.count()


def warn_if_unstable(decode: Decoder, payload: bytes, value: object) -> None:
    """Decodes a sample of each type's values again, and logs the members that a replay would change."""
    if (count := next(_uses(decode))) >= _FIRST_CHECKS and count % _CHECK_INTERVAL:
        return
    with contextlib.suppress(Exception):
        for path in differences(value, convert(decode, parse(payload))):
            member = next((each for each in reversed(path) if isinstance(each, str)), type(value).__qualname__)
            warn(
                f"{member} differs each time it is decoded, so a replay gets another value; "
                "if the workflow uses it, pass it in an ordinary field or draw it in a step"
            )


def differences(one: Any, other: Any, path: Path = (), seen: Visits | None = None) -> Iterator[Path]:
    """Yields the places where data differs. Locks, clients and the like are not data."""
    seen = seen or Visits()
    if one is other or not seen.is_first(one, other):
        return
    parts, others = _parts(one), _parts(other)
    if parts is None or others is None or type(one) is not type(other):
        if _differs(one, other):
            yield path
    elif parts.keys() != others.keys() or (isinstance(one, dict) and list(one) != list(other)):
        yield path
    else:
        for place, part in parts.items():
            yield from differences(part, others[place], (*path, place), seen)


def _parts(value: Any) -> dict[int | str, Any] | None:
    kind = type(value)
    if isinstance(value, list | tuple | deque | dict):
        return dict(enumerate(value.values() if isinstance(value, dict) else value))
    if dataclasses.is_dataclass(kind):
        members = {field.name: getattr(value, field.name, None) for field in dataclasses.fields(kind)}
    elif hasattr(kind, "model_validate_json"):
        members = (getattr(value, "model_extra", None) or {}) | (getattr(value, "__pydantic_private__", None) or {})
    else:
        return None
    return {f"{kind.__qualname__}.{name}": item for name, item in (getattr(value, "__dict__", {}) | members).items()}


def _differs(one: Any, other: Any) -> bool:
    kind: Any = type(one)
    may_compare_identity = kind.__eq__ is object.__eq__ or callable(one) or isinstance(one, Set)
    # An array's `==` gives no boolean, and NaN differs from itself.
    with contextlib.suppress(Exception):
        if kind is not type(other) or not (may_compare_identity or _converters.find(kind)):
            return bool(one != other and one == one)
    return kind is not type(other) or not has_same_json(one, other)
