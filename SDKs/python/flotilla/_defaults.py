"""Finds the members that a `default_factory` has drawn for a decoded value, so that every execution gets the same."""

import contextlib
import dataclasses
from collections import deque
from collections.abc import Iterator
from typing import Any

from ._decoding import Decoder, convert, parse
from ._encoding import encode
from .errors import Unencodable

_SCALARS = frozenset([str, int, float, bool, type(None)])


def completed(decode: Decoder, value: object, given: Any) -> bytes | None:
    """Returns the JSON `given` with the members that decoding it to `value` has drawn, or None if there are none.

    Only those members are encoded, because a model's JSON may hide secrets or omit fields.
    """
    if not _add_drawn(value, given):
        return None
    # A default that JSON would change is better drawn again.
    with contextlib.suppress(ValueError, Unencodable):
        payload = encode(given)
        if convert(decode, parse(payload)) == value or type(value).__eq__ is object.__eq__:
            return payload
    return None


def _add_drawn(value: Any, given: Any) -> bool:
    """Adds the drawn members of a value to its JSON, and returns whether there were any."""
    if type(value) in _SCALARS or value is given:
        return False
    if getattr(type(value), "__pydantic_root_model__", False):
        return _add_drawn(value.root, given)
    if type(given) is list and isinstance(value, list | tuple | deque):
        return sum(map(_add_drawn, value, given)) > 0
    if type(given) is not dict:
        return False
    if isinstance(value, dict):
        # A TypedDict has the order of its class. Other dicts keep their order, but may have converted keys.
        items = [given[key] for key in value] if value.keys() <= given.keys() else given.values()
        return sum(map(_add_drawn, value.values(), items)) > 0
    has_drawn = False
    for name, keys, factory in _fields(value):
        member = getattr(value, name, None)
        if (key := next((each for each in keys if each in given), None)) is not None:
            has_drawn |= _add_drawn(member, given[key])
        elif _may_differ(member, factory) and name not in getattr(value, "model_fields_set", ()):
            with contextlib.suppress(Unencodable):
                given[keys[0]], has_drawn = parse(encode(member)), True
    return has_drawn


def _may_differ(member: Any, factory: object) -> bool:
    if factory is None or factory in (str, int, float, bool, bytes):
        return False
    if factory is type(member) and (fields := list(_fields(member))):
        return any(_may_differ(getattr(member, name, None), inner) for name, _, inner in fields)
    return not isinstance(member, list | tuple | dict | set | frozenset | deque) or len(member) > 0


def _fields(value: Any) -> Iterator[tuple[str, list[str], object]]:
    """Yields the name, the possible JSON keys and the default factory of each field of a dataclass or a model."""
    kind = type(value)
    if hasattr(kind, "model_validate_json"):
        for name, field in kind.model_fields.items():
            aliases = getattr(field.validation_alias, "choices", [field.validation_alias])
            yield name, [each for each in aliases if isinstance(each, str)] + [name], field.default_factory
    elif dataclasses.is_dataclass(kind):
        for each in dataclasses.fields(kind):
            # In a pydantic dataclass, the default may be a `Field`.
            factory = getattr(each.default, "default_factory", each.default_factory)
            yield each.name, [each.name], None if factory is dataclasses.MISSING else factory


def extends(completed: Any, given: Any) -> bool:
    """Whether some JSON is the given JSON with members added."""
    if type(given) is dict and type(completed) is dict:
        return all(name in completed and extends(completed[name], member) for name, member in given.items())
    if type(given) is list and type(completed) is list:
        return len(given) == len(completed) and all(map(extends, completed, given))
    return bool(completed == given)
