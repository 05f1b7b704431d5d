"""Records the data that decoding adds to a payload, so that every execution continues with the same value.

Where that data comes from does not matter. A second decoding cannot tell a constant from a coarse clock, or from a
default that each process evaluates at import.
"""

import contextlib
import copy
import dataclasses
import enum
import functools
import hashlib
import json
from collections import deque
from collections.abc import Hashable, Iterator, Set
from datetime import datetime
from typing import Any, NamedTuple

from . import _converters
from ._decoding import Decoder, convert, parse
from ._differences import Path, differences, is_data, walk, warn_of_member
from ._digits import Digits
from ._encoding import encode, encoder
from ._equal_values import SCALARS, has_zone, lost_behaviour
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
    omitted = {place: names for place, part in _records(value) if (names := _omitted(part))}
    completed = _completed(_restorer(decode, value, omitted), value, given, added)
    for each in _added(value, parse(completed), ()) if completed else added:
        if any(is_data(part) for _, part in walk(each.member)):
            warn_of_member(each.path, value)
    if completed is None:
        return None
    return encode({"of": _digest(payload), "json": completed.decode(), "omitted": omitted})


def restore(decode: Decoder, recorded: bytes, payload: bytes, value: object) -> tuple[bytes, Any]:
    """Returns the JSON and the value that a record puts in place of these."""
    fixed = parse(recorded)
    # After a change of the code, the record may be that of another value.
    if type(fixed) is not dict or fixed.get("of") != _digest(payload):
        return payload, value
    payload = fixed["json"].encode()
    return payload, convert(_restorer(decode, value, fixed["omitted"]), parse(payload))


def _restorer(decode: Decoder, own: object, omitted: dict[str, list[str]]) -> Decoder:
    """Returns a decoder of completed JSON that puts back what JSON loses. `own` was decoded from the payload."""
    zones = {path: part.tzinfo for path, part in walk(own) if has_zone(part)}

    def restored(given: Any) -> Any:
        value = decode(given)
        for path, part in [each for each in walk(value) if _fields(each[1].__class__)]:
            fields, is_model = _fields(part.__class__), hasattr(part, "model_fields_set")
            for name in fields if zones else ():
                zone, member = zones.get((*path, f"{type(part).__qualname__}.{name}")), _member(part, name)
                if zone and isinstance(member, datetime) and member.tzinfo and not has_zone(member):
                    _set_member(part, name, member.astimezone(zone))
            for name in fields.keys() & omitted.get(_place(path), ()):
                if is_model:
                    part.model_fields_set.discard(name)
                # An unchanged default keeps its identity and its class.
                default, member = fields[name].default, _member(part, name)
                if default is not member and is_same(default, member):
                    is_copied = is_model and type(default).__hash__ is None
                    _set_member(part, name, copy.deepcopy(default) if is_copied else default)
        return value

    return restored


def _member(part: Any, name: str) -> Any:
    # The descriptor of a deprecated field warns of reads, and refuses writes.
    if name in (held := getattr(part, "__dict__", {})):
        return held[name]
    return extra[name] if name in (extra := _extra(part)) else getattr(part, name, None)


def _extra(part: Any) -> dict[str, Any]:
    return (part.model_extra or {}) if hasattr(type(part), "model_extra") else {}


def _set_member(part: Any, name: str, member: object) -> None:
    if name in getattr(part, "__dict__", ()):
        vars(part)[name] = member
    else:
        object.__setattr__(part, name, member)


def is_same(one: object, other: object) -> bool:
    """Whether two values have the same data."""
    return next(differences(one, other), None) is None


def _digest(payload: bytes) -> str:
    return hashlib.sha256(json.dumps(parse(payload), sort_keys=True).encode()).hexdigest()[:16]


def _records(value: object) -> Iterator[tuple[str, Any]]:
    """Yields the dataclasses and models in a value."""
    return ((_place(path), part) for path, part in walk(value) if _fields(part.__class__))


def _place(path: Path) -> str:
    """Names no class, which a deploy may rename."""
    return ".".join(str(each).rpartition(".")[2] for each in path)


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
    changed = unstable = set(differences(value, back))
    repeats = 0
    while changed and repeats < _COMPARISONS:
        remaining = changed - set(differences(back, convert(decode, parse(payload))))
        # Many members do not all repeat themselves by chance.
        repeats += len(changed) if remaining == changed else 1
        changed = remaining
    return payload if not changed and _behaves_alike(value, back, unstable) else None


def _behaves_alike(value: object, back: object, unstable: set[Path]) -> bool:
    """Compares what `==` ignores, including which mutable parts are one object, as in a list and its index."""
    returned = dict(walk(back))
    twins: dict[int, object] = {}
    for path, part in walk(value):
        kind: Any = type(part)
        if kind in SCALARS or path in unstable or path not in returned:
            continue
        if kind is not type(new := returned[path]) or lost_behaviour(part, new):
            return False
        has_identity = not isinstance(part, Hashable) or bool(_fields(part.__class__))
        if has_identity and twins.setdefault(id(part), new) is not new:
            return False
    return True


def _encode_with(given: Any, added: list[_Added]) -> bytes:
    """Returns parsed JSON with further members. Its numbers keep their digits."""
    further: dict[int, dict[str, bytes]] = {}
    for each in added:
        further.setdefault(id(each.owner), {})[each.key] = encode(each.member)

    def written(plain: Any) -> bytes:
        if type(plain) is dict:
            members = {str(key): written(item) for key, item in plain.items()} | further.get(id(plain), {})
            return b"{%b}" % b",".join(b"%b:%b" % (encode(key), item) for key, item in members.items())
        if type(plain) is list:
            return b"[%b]" % b",".join(map(written, plain))
        return plain.text.encode() if type(plain) is Digits else encode(plain)

    return written(given)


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
    elif type(given) is dict and (fields := _fields_with_extra(value)):
        for name, field in fields.items():
            member, key = _member(value, name), next(filter(given.__contains__, field.keys), None)
            if key is not None and member is given[key]:
                continue
            place = (*path, f"{kind.__qualname__}.{name}")
            if key is None and field.is_withheld:
                if is_data(member):
                    warn_of_member(place, value)
            elif key is None:
                is_moved = name in getattr(value, "model_fields_set", ()) and _is_moved(member, given, fields)
                if not is_moved and not is_blank(member, field.default):
                    yield _Added(place, member, given, field.keys[0])
            elif given[key] in (None, "", 0) and _is_filled(member) and _has_more(member, given[key]):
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
        if len(value) > len(given):
            yield _Added(path, value)
    elif (isinstance(value, _CONTAINERS) or _fields(kind)) and _has_more(value, given):
        yield _Added(path, value)


def _is_moved(member: object, given: dict[str, Any], fields: dict[str, _Field]) -> bool:
    """Whether an alias path or a validator may have taken a member from a key that belongs to no field."""
    claimed = {key for field in fields.values() for key in field.keys}
    return not _has_more(member, [item for key, item in given.items() if key not in claimed])


def _is_filled(member: object) -> bool:
    return is_data(member) or isinstance(member, bool | enum.Enum)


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


def _fields_with_extra(value: Any) -> dict[str, _Field]:
    fields, extra = _fields(value.__class__), _extra(value)
    return {name: _Field([name], None) for name in extra} | fields if extra else fields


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
