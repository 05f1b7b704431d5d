"""Finds the members that a `default_factory` has drawn for a decoded value, so that every execution gets the same."""

import contextlib
import dataclasses
from collections import deque
from collections.abc import Iterator
from typing import Any, NamedTuple

from ._decoding import Decoder, convert, parse
from ._differences import Path, differences
from ._encoding import encode
from .errors import Unencodable

_SCALARS = frozenset([str, int, float, bool, type(None)])
# An unstable member with few possible values may repeat itself by chance.
_COMPARISONS = 16


class _Drawn(NamedTuple):
    path: Path
    #: The JSON object that lacks the member.
    owner: dict[str, Any]
    key: str
    json: Any


def completed(decode: Decoder, value: object, given: Any) -> bytes | None:
    """Returns the JSON `given` with the members that decoding it to `value` has drawn, or None if there are none.

    Only those members are encoded, because a model's JSON may hide secrets or omit fields.
    """
    if not (drawn := list(_drawn(value, given, ()))):
        return None
    if payload := _if_faithful(decode, value, given, drawn):
        return payload
    # A default that JSON would change is better drawn again. Going by field keeps a long list linear.
    kept: list[_Drawn] = []
    for field in dict.fromkeys(each.path[-1] for each in drawn):
        tried = kept + [each for each in drawn if each.path[-1] == field]
        if extended := _if_faithful(decode, value, given, tried):
            kept, payload = tried, extended
    return payload


def _if_faithful(decode: Decoder, value: object, given: Any, drawn: list[_Drawn]) -> bytes | None:
    """Returns the JSON with these members, unless that changes a part of the value that is otherwise stable."""
    with contextlib.suppress(ValueError, Unencodable, RecursionError):
        payload = _encode_with(given, drawn)
        back = convert(decode, parse(payload))
        with contextlib.suppress(ValueError):
            if back == value or type(value).__eq__ is object.__eq__:
                return payload
        changed, added = set(differences(value, back)), {each.path for each in drawn}
        inside = {path for path in changed if any(path[: end + 1] in added for end in range(len(path)))}
        for _ in range(_COMPARISONS):
            if changed:
                changed -= set(differences(back, convert(decode, parse(payload))))
            if changed - inside:
                changed -= set(differences(value, convert(decode, parse(encode(given))))) - inside
            if not changed:
                return payload
    return None


def _encode_with(given: Any, drawn: list[_Drawn]) -> bytes:
    try:
        for each in drawn:
            each.owner[each.key] = each.json
        return encode(given)
    finally:
        for each in drawn:
            each.owner.pop(each.key, None)


def _drawn(value: Any, given: Any, path: Path) -> Iterator[_Drawn]:
    """Yields the drawn members of a value that can be encoded."""
    if type(value) in _SCALARS or value is given:
        return
    if getattr(type(value), "__pydantic_root_model__", False):
        yield from _drawn(value.root, given, (*path, f"{type(value).__qualname__}.root"))
    elif type(given) is list and isinstance(value, list | tuple | deque):
        for index, (item, source) in enumerate(zip(value, given, strict=False)):
            if type(item) not in _SCALARS:
                yield from _drawn(item, source, (*path, index))
    elif type(given) is dict and isinstance(value, dict):
        # A TypedDict has the order of its class. Other dicts keep their order, but may have converted keys.
        items = [given[key] for key in value] if value.keys() <= given.keys() else list(given.values())
        yield from _drawn(list(value.values()), items, path)
    elif type(given) is dict:
        for name, keys, factory in _fields(value):
            member, place = getattr(value, name, None), (*path, f"{type(value).__qualname__}.{name}")
            if (key := next((each for each in keys if each in given), None)) is not None:
                yield from _drawn(member, given[key], place)
            elif _may_differ(member, factory) and name not in getattr(value, "model_fields_set", ()):
                with contextlib.suppress(Unencodable):
                    yield _Drawn(place, given, keys[0], parse(encode(member)))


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
