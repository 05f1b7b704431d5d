"""Records the data that decoding adds to a payload, so that every execution continues with the same value.

Where that data comes from does not matter. A second decoding cannot tell a constant from a coarse clock, or from a
default that each process evaluates at import.
"""

import contextlib
import copy
import dataclasses
import functools
import hashlib
import json
from collections import deque
from collections.abc import Iterator, Set
from typing import Any, NamedTuple

from . import _converters
from ._decoding import Decoder, convert, parse
from ._differences import Path, differences, is_data, walk, warn_of_member
from ._encoding import encode, encoder
from ._equal_values import SCALARS
from .errors import Unencodable

_CONTAINERS = (list, tuple, deque, dict, Set)
_FAILURES = (ValueError, TypeError, Unencodable, RecursionError)
# An unstable member with few possible values may repeat itself by chance.
_COMPARISONS = 16


class _Added(NamedTuple):
    path: Path
    member: Any
    #: The JSON object that lacks the member, unless decoding has changed the shape.
    owner: dict[str, Any] | None = None
    key: str = ""


class _Field(NamedTuple):
    keys: list[str]
    default: Any
    #: Excluded and without a factory, as a credential or a link to its owner is.
    is_withheld: bool = False


def record(decode: Decoder, value: object, given: Any, payload: bytes) -> bytes | None:
    """Returns what `restore` needs, if a value has data that its parsed payload `given` lacks. Logs what it omits."""
    added = [_Added((), value)] if given is None else list(_added(value, given, ()))
    if not added:
        return None
    completed = _completed(decode, value, given, added)
    for each in _added(value, parse(completed), ()) if completed else added:
        if any(is_data(part) for _, part in walk(each.member)):
            warn_of_member(each.path, value)
    if completed is None:
        return None
    omitted = {place: names for place, part in _records(value) if (names := _omitted(part))}
    return encode({"of": _digest(payload), "json": completed.decode(), "omitted": omitted})


def restore(decode: Decoder, recorded: bytes, payload: bytes, value: object) -> tuple[bytes, Any]:
    """Returns the JSON and the value that a record puts in place of these."""
    fixed = parse(recorded)
    # After a change of the code, the record may be that of another value.
    if type(fixed) is not dict or fixed.get("of") != _digest(payload):
        return payload, value
    payload = fixed["json"].encode()
    value = convert(decode, parse(payload))
    for place, part in list(_records(value)):
        fields, is_model = _fields(part.__class__), hasattr(part, "model_fields_set")
        for name in fields.keys() & fixed["omitted"].get(place, ()):
            if is_model:
                part.model_fields_set.discard(name)
            # An unchanged default keeps what JSON loses, such as its identity or its time zone.
            if is_same(default := fields[name].default, getattr(part, name, None)):
                is_copied = is_model and type(default).__hash__ is None
                object.__setattr__(part, name, copy.deepcopy(default) if is_copied else default)
    return payload, value


def is_same(one: object, other: object) -> bool:
    """Whether two values have the same data."""
    return next(differences(one, other), None) is None


def _digest(payload: bytes) -> str:
    return hashlib.sha256(json.dumps(parse(payload), sort_keys=True).encode()).hexdigest()[:16]


def _records(value: object) -> Iterator[tuple[str, Any]]:
    """Yields the dataclasses and models in a value. Their places name no class, which a deploy may rename."""
    for path, part in walk(value):
        if _fields(part.__class__):
            yield ".".join(str(each).rpartition(".")[2] for each in path), part


def _omitted(part: Any) -> list[str]:
    fields = _fields(part.__class__)
    if hasattr(part, "model_fields_set"):
        return [name for name in fields if name not in part.model_fields_set]
    return [name for name, field in fields.items() if getattr(part, name, None) is field.default]


def _completed(decode: Decoder, value: object, given: Any, added: list[_Added]) -> bytes | None:
    """Returns the most complete JSON that decodes to the value."""

    def extended(members: list[_Added]) -> bytes | None:
        with contextlib.suppress(*_FAILURES):
            return _if_faithful(decode, value, _encode_with(given, members))
        return None

    # Extending the payload comes first, because it keeps secrets, and members that only a later deploy knows.
    placed = [each for each in added if each.owner is not None]
    if len(placed) == len(added) and (payload := extended(placed)):
        return payload
    for by_alias in True, False:
        with contextlib.suppress(*_FAILURES):
            if payload := _if_faithful(decode, value, encoder(by_alias, True)(value)):
                return payload
    # Going by field keeps a long list linear.
    kept: list[_Added] = []
    best = None
    for field in dict.fromkeys(each.path[-1] for each in placed):
        tried = kept + [each for each in placed if each.path[-1] == field]
        if payload := extended(tried):
            kept, best = tried, payload
    return best


def _if_faithful(decode: Decoder, value: object, payload: bytes) -> bytes | None:
    """Returns JSON if it decodes to the value, apart from what differs in each decoding anyway."""
    back = convert(decode, parse(payload))
    changed = set(differences(value, back))
    for _ in range(_COMPARISONS):
        if changed:
            changed -= set(differences(back, convert(decode, parse(payload))))
    return None if changed or _behaviours(value) != _behaviours(back) else payload


def _behaviours(value: object) -> list[object]:
    """Returns what `==` ignores of the containers in a value."""
    return [
        (type(part), getattr(part, "maxlen", None), getattr(part, "default_factory", None) is None)
        for _, part in walk(value)
        if isinstance(part, dict | deque) and type(part) is not dict
    ]


def _encode_with(given: Any, added: list[_Added]) -> bytes:
    copies: dict[int, Any] = {}
    extended = copy.deepcopy(given, copies)
    for each in added:
        copies[id(each.owner)][each.key] = each.member
    return encode(extended)


def _added(value: Any, given: Any, path: Path) -> Iterator[_Added]:
    """Yields the parts of a value that have data which its JSON lacks."""
    kind = value.__class__
    if kind in SCALARS or value is given:
        return
    if _converters.find(kind):
        # Its JSON need not resemble its fields.
        return
    if getattr(kind, "__pydantic_root_model__", False):
        yield from _added(value.root, given, (*path, f"{kind.__qualname__}.root"))
    elif type(given) is dict and (fields := _fields(kind)):
        for name, field in fields.items():
            member, key = getattr(value, name, None), next(filter(given.__contains__, field.keys), None)
            if key is not None and member is given[key]:
                continue
            place = (*path, f"{kind.__qualname__}.{name}")
            if key is None and field.is_withheld:
                if is_data(member):
                    warn_of_member(place, value)
            elif key is None:
                # An alias path or a validator may have taken it from elsewhere in the JSON.
                is_moved = name in getattr(value, "model_fields_set", ()) and not _has_more(member, given)
                if not is_moved and not is_blank(member, field.default):
                    yield _Added(place, member, given, field.keys[0])
            elif given[key] in (None, "", 0) and is_data(member) and _has_more(member, given[key]):
                yield _Added(place, member, given, key)
            else:
                yield from _added(member, given[key], place)
    elif type(given) is list and isinstance(value, list | tuple | deque) and len(value) == len(given):
        for index, (item, source) in enumerate(zip(value, given, strict=True)):
            if type(item) not in SCALARS:
                yield from _added(item, source, (*path, index))
    elif type(given) is dict and isinstance(value, dict) and value.keys() <= given.keys():
        yield from _added(list(value.values()), [given[key] for key in value], path)
    elif type(given) is dict and isinstance(value, dict) and len(value) == len(given) and str not in map(type, value):
        # Converted keys keep their order.
        yield from _added(list(value.values()), list(given.values()), path)
    elif isinstance(value, Set) and type(given) is list and all(type(each) in SCALARS for each in given):
        return
    elif (isinstance(value, _CONTAINERS) or _fields(kind)) and _has_more(value, given):
        yield _Added(path, value)


def is_blank(member: Any, default: object) -> bool:
    """Whether a member is empty, or is a declared zero. A factory's zero may be another number next time."""
    if isinstance(member, (str, bytes, *_CONTAINERS)):
        return not member
    return member is None or (type(member) in SCALARS and member is default and not member)


def _has_more(value: object, given: Any) -> bool:
    with contextlib.suppress(*_FAILURES):
        return not set(_leaves(parse(encode(value)))) <= {None, "", *_leaves(given)}
    return True


def _leaves(plain: Any) -> Iterator[object]:
    if type(plain) in (dict, list):
        for item in plain.values() if type(plain) is dict else plain:
            yield from _leaves(item)
        return
    yield plain
    # pydantic's `Json` holds a value in a string.
    if type(plain) is str and plain.startswith(("{", "[")):
        with contextlib.suppress(ValueError):
            yield from _leaves(json.loads(plain))


@functools.lru_cache(maxsize=2_048)
def _fields(kind: Any) -> dict[str, _Field]:
    """Returns the fields of a dataclass or a model, with their possible JSON keys."""
    fields = {}
    if hasattr(kind, "model_validate_json"):
        for name, field in kind.model_fields.items():
            aliases = getattr(field.validation_alias, "choices", [field.validation_alias])
            keys = [each for each in aliases if isinstance(each, str)] + [name]
            fields[name] = _Field(keys, field.default, bool(field.exclude) and field.default_factory is None)
    elif dataclasses.is_dataclass(kind):
        fields = {each.name: _Field([each.name], each.default) for each in dataclasses.fields(kind)}
    return fields
