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

from . import _converters, _snapshots
from ._decoding import Decoder, convert, parse
from ._differences import Path, differences, is_data, walk, warn_if_unstable, warn_of_member
from ._digits import Digits
from ._encoding import encode, encoder
from ._equal_values import SCALARS, has_zone, lost_behaviour
from ._snapshots import set_member
from .errors import Unencodable

_CONTAINERS = (list, tuple, deque, dict, Set)
_FAILURES = (ValueError, TypeError, Unencodable, RecursionError)
# An unstable member with few possible values may repeat itself by chance.
_COMPARISONS = 16
_UNSET = "$flotilla.unset"
_MARK = b'"' + _UNSET.encode()
_ESCAPED_MARK = _MARK + b"_"


class _Added(NamedTuple):
    path: Path
    member: Any
    #: The JSON object that lacks the member, unless decoding has changed the shape.
    owner: dict[str, Any] | None = None
    key: str = ""


class _Completed(NamedTuple):
    json: bytes
    #: The places that differ in each decoding.
    unstable: set[Path]


class _Field(NamedTuple):
    keys: list[str]
    default: Any
    #: Excluded and without a factory, as a credential or a link to its owner is.
    is_withheld: bool = False


def mark_unset(value: object, payload: bytes, lists_fields: bool) -> bytes:
    """Makes a step's result list the fields that it omits as unset and None, which saves a record of its defaults."""
    payload = payload.replace(_MARK, _ESCAPED_MARK)
    if not lists_fields:
        return payload
    given, is_marked = parse(payload), False
    for each in list(_added(value, given, ())):
        if each.member is None and each.owner is not None:
            each.owner.setdefault(_UNSET, []).append(_name(each.path[-1]))
            is_marked = True
    return encode(given) if is_marked else payload


def unmarked(payload: bytes) -> bytes:
    """Undoes `mark_unset`."""
    if _MARK not in payload:
        return payload
    plain = json.loads(payload, object_pairs_hook=lambda pairs: {key: item for key, item in pairs if key != _UNSET})
    return encode(plain).replace(_ESCAPED_MARK, _MARK)


def keep_unset(decode: Decoder, value: Any, marked: bytes) -> tuple[Any, bool]:
    """Returns a value whose marked fields are None, and whether decoding has added anything else."""
    added = list(_added(value, given := parse(marked), ()))
    unset = [each for each in added if each.owner and _name(each.path[-1]) in each.owner.get(_UNSET, ())]
    if changed := [each._replace(member=None) for each in unset if each.member is not None]:
        # Validators see the None too, if the annotation allows it.
        with contextlib.suppress(ValueError):
            value = convert(_restorer(decode, value, _omissions(value)), parse(unmarked(_encode_with(given, changed))))
        for each in changed:
            value = _put(value, _route(each.path), _snapshots.take(None))
    return value, len(unset) < len(added)


def record(decode: Decoder, value: object, given: Any, payload: bytes) -> bytes | None:
    """Returns what `restore` needs, if a value has parts that its parsed payload `given` lacks. Logs what it omits."""
    added = [_Added((), value)] if given is None else list(_added(value, given, ()))
    if not added:
        return None
    omitted = _omissions(value)
    completed, unstable = _completed(_restorer(decode, value, omitted), value, given, added) or (b"", set())
    outer = {path[:length] for path in unstable for length in range(len(path) + 1)}
    missing = list(_added(value, parse(completed), ())) if completed else added
    rest = {each.path: each.member for each in missing + [each for each in added if each.path in outer]}
    whole = {(*each.path, *path): part for each in added for path, part in walk(each.member) if type(part) is int}
    if whole and completed:
        # The JSON of `rate: float = 1` decodes as 1.0.
        back = walk(decoded(decode, completed))
        rest |= {path: whole[path] for path, part in back if type(part) is float and path in whole}
    snapshots = []
    # Deep parts come first, so that an index of them finds them restored.
    for path in sorted(rest, key=len, reverse=True):
        if snapshot := _snapshots.take(rest[path]):
            snapshots.append([_route(path), snapshot])
        elif any(is_data(part) for _, part in walk(rest[path])):
            warn_of_member(path, value)
    filled = [_place(each.path) for each in added if each.key and is_data(each.member)]
    fixed = {"of": _digest(payload), "json": completed.decode(), "omitted": omitted}
    return encode(fixed | {"snapshots": snapshots, "filled": filled})


def decoded(decode: Decoder, payload: bytes, marked: bytes | None = None) -> Any:
    """Decodes a value that needs no record."""
    value = convert(decode, parse(payload))
    return value if marked is None else keep_unset(decode, value, marked)[0]


def settled(decode: Decoder, own: bytes, recorded: bytes, payload: bytes, value: object) -> Any:
    """Returns the value that an execution continues with, given its own record and that of the first execution."""

    def again() -> Any:
        return restore(decode, recorded, payload, value if parse(payload) is None else decoded(decode, payload))

    # Restoring a snapshot would leave attributes that were derived from another draw.
    is_kept = recorded == own and parse(own)["snapshots"]
    fixed = value if is_kept else restore(decode, recorded, payload, value)
    warn_if_unstable(decode, fixed, again)
    return fixed


def restore(decode: Decoder, recorded: bytes, payload: bytes, value: object) -> Any:
    """Returns the value that a record puts in place of this one."""
    fixed = parse(recorded)
    # After a change of the code, the record may be that of another value.
    if type(fixed) is not dict or fixed.get("of") != _digest(payload):
        return value
    if completed := fixed["json"].encode():
        restorer = _restorer(decode, value, fixed["omitted"])
        try:
            value = convert(restorer, parse(completed))
        except ValueError:
            # A model may forbid unknown members, such as the default of a field that it has lost since.
            given = parse(payload)
            wanted = {(id(each.owner), each.key) for each in _added(value, given, ())}
            value = convert(restorer, _pruned(parse(completed), given, wanted))
    return with_snapshots(value, fixed.get("snapshots", ()))


def additions(value: object, given: Any) -> list[tuple[list[Any], Any]]:
    """Returns the route to each part of a value that its parsed payload lacks, and that part."""
    return [([], value)] if given is None else [(_route(each.path), each.member) for each in _added(value, given, ())]


def with_snapshots(value: Any, snapshots: list[Any]) -> Any:
    """Restores a snapshot at the end of each route."""
    for route, snapshot in snapshots:
        value = convert(functools.partial(_put, route=route, snapshot=snapshot), value)
    return value


def lost_field(recorded: bytes, value: object) -> str | None:
    """Returns a field whose default the record holds, and that its class no longer reads."""
    fixed, parts = parse(recorded), dict(_records(value))
    for place in fixed.get("filled", ()) if type(fixed) is dict else ():
        owner, _, name = place.rpartition(".")
        if owner in parts and not any(name in each.keys for each in _fields_with_extra(parts[owner]).values()):
            return str(place)
    return None


def _pruned(completed: Any, given: Any, wanted: set[tuple[int, str]]) -> Any:
    """Returns completed JSON without the members that are neither given nor wanted."""
    if type(completed) is type(given) is dict:
        keys = [key for key in completed if key in given or (id(given), key) in wanted]
        return {key: _pruned(completed[key], given.get(key), wanted) for key in keys}
    if type(completed) is type(given) is list and len(completed) == len(given):
        return [_pruned(item, source, wanted) for item, source in zip(completed, given, strict=True)]
    return completed


def _put(value: Any, route: list[Any], snapshot: Any) -> Any:
    """Returns a decoded value with a snapshot restored in it, unless a deploy has removed that place."""
    if not route:
        return _snapshots.restore(snapshot, value)
    place, *rest = route
    if type(place) is str:
        if place in _fields_with_extra(value):
            set_member(value, place, _put(_member(value, place), rest, snapshot))
    elif isinstance(value, tuple):
        return _snapshots.with_items(value, _put(list(value), route, snapshot))
    elif isinstance(value, list | deque | dict) and place < len(value):
        key = list(value)[place] if isinstance(value, dict) else place
        value[key] = _put(value[key], rest, snapshot)
    return value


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
                    set_member(part, name, member.astimezone(zone))
            for name in fields.keys() & omitted.get(_place(path), ()):
                if is_model:
                    part.model_fields_set.discard(name)
                # An unchanged default keeps its identity and its class.
                default, member = fields[name].default, _member(part, name)
                if default is not member and is_same(default, member):
                    is_copied = is_model and type(default).__hash__ is None
                    set_member(part, name, copy.deepcopy(default) if is_copied else default)
        return value

    return restored


def _member(part: Any, name: str) -> Any:
    # The descriptor of a deprecated field warns of reads, and refuses writes.
    if name in (held := getattr(part, "__dict__", {})):
        return held[name]
    return extra[name] if name in (extra := _extra(part)) else getattr(part, name, None)


def _extra(part: Any) -> dict[str, Any]:
    return (part.model_extra or {}) if hasattr(type(part), "model_extra") else {}


def is_same(one: object, other: object) -> bool:
    """Whether two values have the same data."""
    return next(differences(one, other), None) is None


def _digest(payload: bytes) -> str:
    return hashlib.sha256(json.dumps(parse(payload), sort_keys=True).encode()).hexdigest()[:16]


def _records(value: object) -> Iterator[tuple[str, Any]]:
    """Yields the dataclasses and models in a value."""
    return ((_place(path), part) for path, part in walk(value) if _fields(part.__class__))


def _name(step: int | str) -> str:
    """Names no class, which a deploy may rename."""
    return str(step).rpartition(".")[2]


def _place(path: Path) -> str:
    return ".".join(map(_name, path))


def _route(path: Path) -> list[int | str]:
    return [each if type(each) is int else _name(each) for each in path]


def _omissions(value: object) -> dict[str, list[str]]:
    return {place: names for place, part in _records(value) if (names := _omitted(part))}


def _omitted(part: Any) -> list[str]:
    fields = _fields(part.__class__)
    if hasattr(part, "model_fields_set"):
        return [name for name in fields if name not in part.model_fields_set]
    return [name for name, field in fields.items() if getattr(part, name, None) is field.default]


def _completed(decode: Decoder, value: object, given: Any, added: list[_Added]) -> _Completed | None:
    """Returns the most complete JSON that decodes to the value."""

    def extended(members: list[_Added]) -> _Completed | None:
        with contextlib.suppress(*_FAILURES):
            return _if_faithful(decode, value, _encode_with(given, members))
        return None

    # Extending the payload comes first, because it keeps secrets, and members that only a later deploy knows.
    placed = [each for each in added if each.owner is not None]
    if len(placed) == len(added) and (payload := extended(placed)):
        return payload
    # An annotation or a validator often refuses a None that is only meant as a default.
    filled = [each for each in placed if each.member is not None]
    if len(filled) < len(placed) == len(added) and (payload := extended(filled)):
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


def _if_faithful(decode: Decoder, value: object, payload: bytes) -> _Completed | None:
    """Returns JSON if it decodes to the value, apart from what differs in each decoding anyway."""
    back = convert(decode, parse(payload))
    changed = unstable = set(differences(value, back))
    repeats = 0
    while changed and repeats < _COMPARISONS:
        remaining = changed - set(differences(back, convert(decode, parse(payload))))
        # Many members do not all repeat themselves by chance.
        repeats += len(changed) if remaining == changed else 1
        changed = remaining
    return _Completed(payload, unstable) if not changed and _behaves_alike(value, back, unstable) else None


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
        if type(given) is dict and _is_larger(value, given):
            yield _Added(path, value)
    elif getattr(kind, "__pydantic_root_model__", False):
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
                if not is_moved:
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
    elif (isinstance(value, _CONTAINERS) or _fields(kind)) and (_has_more(value, given) or _is_larger(value, given)):
        yield _Added(path, value)


def _is_moved(member: object, given: dict[str, Any], fields: dict[str, _Field]) -> bool:
    """Whether an alias path or a validator may have taken a member from a key that belongs to no field."""
    claimed = {key for field in fields.values() for key in field.keys}
    return not _has_more(member, [item for key, item in given.items() if key not in claimed])


def _is_filled(member: object) -> bool:
    return is_data(member) or isinstance(member, bool | enum.Enum)


def _is_larger(value: object, given: Any) -> bool:
    """Finds the defaults that `_has_more` misses, because they are empty or repeat a given value."""
    with contextlib.suppress(*_FAILURES):
        if type(given) in (dict, list) and (written := parse(encode(value))) != given:
            has_new_key = type(written) is type(given) is dict and not written.keys() <= given.keys()
            return has_new_key or len(list(walk(written))) > len(list(walk(given)))
    return False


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
