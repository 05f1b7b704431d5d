"""Encodes a value for a declared type, and refuses it if that type would decode it to another value."""

import contextlib
import enum
import inspect
import itertools
import types
import typing
from collections import deque
from collections.abc import Iterable, Iterator, Mapping, Set
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from pathlib import PurePath
from typing import Any, NamedTuple, get_args, get_origin
from uuid import UUID

from . import _converters, _field_sets, _pydantic
from ._decoding import convert, decoder, is_record, parse
from ._encoding import encode, encoder, members_of, warn
from ._equal_values import LOST, SCALARS, Visits, are_same_builtins, lost_behaviour, retyped
from ._unknown_keys import unknown_keys
from .errors import Unencodable

_PLAIN = SCALARS | {dict, list}
_SEQUENCES = (list, tuple, deque, range, Set)
_BYTES = (bytes, bytearray)
_TEXTS = (date, time, UUID, Decimal, PurePath, bytes)
_ENUM_REMEDY = "give the enums different values"


class _Change(NamedTuple):
    path: str
    text: str
    #: The annotation asks for it, as `Any` does for a dataclass that becomes a dict.
    is_declared: bool = False
    #: The class of a value and the one that replaces it, until the enclosing field has judged them.
    classes: tuple[type, type] | None = None
    #: Only a class changes, so the JSON loses nothing.
    is_equal: bool = False


#: pydantic rejects a key of the JSON.
_UNREAD_KEY = _Change("", "", True)


class Codec:
    """A declared type. `what` names its values in messages.

    With `must_decode`, it also refuses a value that does not decode, because its reader could not recover from that.
    With `is_input`, a string may stand for bytes, because a sender may pass on the Base64 that it has received.
    """

    #: Only code in another language reads it.
    is_foreign = False

    def __init__(self, hint: object, what: str = "", must_decode: bool = False, is_input: bool = False) -> None:
        self.hint = hint
        self.decode = decoder(hint)
        self._must_decode = must_decode
        self._is_input = is_input
        self._what = what
        self.discards = hint is None or hint is types.NoneType
        self._has_warned = not what
        parts = list(_parts(hint, set()))
        if any(part is Decimal for part in parts):
            # Its decoder makes the parser keep digits, and a record builds its decoders only after the first parse.
            decoder(Decimal)
        unions = [part for part in parts if get_origin(part) in (typing.Union, types.UnionType) and _is_choice(part)]
        #: The classes of each union in the type.
        self.unions = [list(_classes(union)) for union in unions]
        #: The classes that compete for a value with other members of a union.
        self._rivals = {kind for union in self.unions for kind in union}
        #: Whether a value can change although `==` finds no difference.
        self._is_subtle = bool(self._rivals) or any(map(_escapes_equality, parts))
        self._has_null_keys = any(map(_has_null_keys, parts))
        self._has_bytes = any(part in _BYTES for part in parts)
        self._skips_scalars = not self._is_subtle and not must_decode and not self._has_bytes
        literals = [list(map(type, get_args(part))) for part in parts if get_origin(part) is typing.Literal]
        #: The classes of enums' members that only a `Literal` names compete too.
        self._choices = [*self.unions, list(itertools.chain(*literals))]
        self.has_models = any(_pydantic.owns(part) for part in parts)
        self.has_patches = any(_pydantic.owns(part) and _pydantic.is_patch(part) for part in parts)
        for hazard in itertools.chain(_secrets(parts), *map(_ambiguities, unions)) if what else ():
            warn(f"{what} {hazard}")

    def encode(self, value: object, is_internal: bool = False) -> bytes:
        """Returns a value's JSON, or raises `Unencodable`. An internal value is read only through this type."""
        payload = self.check(value, is_internal)[0]
        if is_internal and self.has_patches:
            _field_sets.warn_of_unset(value, payload)
        return payload

    def plain_input(self, value: object) -> Any:
        """Like `plain`, for a client's start, in which a patch lists its unset fields."""
        if self.has_patches and not self.is_foreign:
            return parse(_field_sets.listed(value, self.check(value, is_internal=True)[0]))
        return self.plain(value, is_internal=True)

    def plain(self, value: object, is_internal: bool = False) -> Any:
        """Like `encode`, for a member of a request."""
        if self._is_safe(value):
            return value
        return parse(self.encode(value, is_internal))

    def check(self, value: object, is_internal: bool = False) -> tuple[bytes, bool]:
        """Like `encode`. It also returns whether decoding gives back every member of the JSON."""
        if self.discards and value is not None and not self._has_warned:
            self._has_warned = True
            warn(f"{self._what} is annotated as None, so its {type(value).__qualname__} is lost; annotate that type")
        if self._is_safe(value):
            return encode(value), True
        if not self.has_models:
            payload = encode(value)
            change = None if self.discards else self._change(value, payload)
        else:
            payload = encoder(True, is_internal)(value)
            change = self._change(value, payload)
            # An alias may be for writing only. Readers in other languages still expect it.
            if not _is_exact(change):
                by_name = encoder(False, is_internal)(value)
                if _is_exact(remaining := self._change(value, by_name)):
                    both = by_name if is_internal else encode(_pydantic.merged(parse(payload), parse(by_name)))
                    payload, change = both if _is_exact(self._change(value, both)) else by_name, remaining
            # Other values may only be read as JSON.
            if is_internal and change is _UNREAD_KEY:
                change = next(_unreadable_keys(value, "", Visits()), change)
        if change is None:
            return payload, not self.discards
        place = f" at {change.path.lstrip('.')}" if change.path else ""
        if not change.is_declared:
            raise Unencodable(f"{self._what or 'a value'} would not come back equal{place}: {change.text}")
        if change.text and not self._has_warned:
            self._has_warned = True
            # The steps that one factory makes share a name.
            warn(f"{self._what} comes back changed{place}: {change.text}", repr(self.hint))
        return payload, change.is_equal or b"{" not in payload

    def _is_safe(self, value: object) -> bool:
        # A float would round a larger integer.
        is_scalar = abs(value) <= 2**53 if type(value) is int else type(value) in SCALARS
        return self is ANY or (is_scalar and self._skips_scalars)

    def _change(self, value: object, payload: bytes) -> _Change | None:
        try:
            back = convert(self.decode, parse(payload))
        except (ValueError, RecursionError) as error:
            if self._must_decode:
                return _Change("", f"it does not decode: {error}")
            # Its reader reports that. A run pauses, and continues once the annotation is fixed.
            return _UNREAD_KEY if ".[key]" in str(error) else _Change("", "", True)
        if not self._has_bytes and are_same_builtins(value, back):
            return None
        is_equal = False
        with contextlib.suppress(Exception):
            is_equal = not self._is_subtle and bool(back == value)
        changes: list[_Change] = []
        try:
            changes += () if is_equal else _judged(self._changes(value, back, "", Visits()), self.hint)
            changes += self._changes_of_class(value, back, is_equal=not changes)
        except RecursionError:
            warn(f"{self._what or 'a value'} is only partly checked for changes: its chain of links is too long")
        return min(changes, key=lambda change: (change.is_declared, not change.text)) if changes else None

    def _changes_of_class(self, value: object, back: object, is_equal: bool) -> Iterator[_Change]:
        """Code that only compares such a value works, so it is refused only if it takes on another meaning."""
        for path, item, new in retyped(value, back, Visits()):
            if new is LOST:
                yield _Change(path, "it is not a field", True, is_equal=is_equal)
                continue
            if not self._has_warned and (key := next(unknown_keys(item, new), None)):
                yield _Change(path + key, "no field takes that key", True, is_equal=is_equal)
            kind, other = generic_of(type(item)), generic_of(type(new))
            if kind is other and (loss := lost_behaviour(item, new)):
                # Logged apart, so that it does not hide a graver change.
                warn(f"{self._what or 'a value'} comes back changed: {loss}")
            are_rivals = any(kind in classes and other in classes for classes in self._choices)
            is_asked_for = not are_rivals and (kind in _PLAIN or kind in (tuple, set, bytes))
            # LangChain hands out a message's text in this class, which adds only a deprecated call.
            is_asked_for |= (kind.__name__, other) == ("TextAccessor", str)
            if is_asked_for or kind is other or not _is_equal(item, new):
                continue
            text = f"{kind.__qualname__} becomes {other.__qualname__}"
            if are_rivals and isinstance(item, enum.Enum) and isinstance(new, enum.Enum):
                yield _Change(path, f"{text}; {_ENUM_REMEDY}", item.name == new.name, is_equal=is_equal)
            else:
                yield _Change(path, f"{text}; annotate it with only its own type", True, is_equal=is_equal)

    def _changes(self, value: Any, back: Any, path: str, seen: Visits) -> Iterator[_Change]:
        kind, other = type(value), type(back)
        members, returned = members_of(value), members_of(back)
        if kind is other and (converter := _converters.find(kind)):
            # Its `==` may compare identities, or not return a boolean.
            given, again = converter.encode(value), converter.encode(back)
            changes = () if _is_equal(given, again) else self._changes(given, again, path, seen)
            inner = next(iter(changes), None)
            if inner or _is_unrestored(value, back, converter):
                yield _Change(inner.path if inner else path, "its converter does not restore it")
            elif (
                hasattr(kind, "dtype")
                and hasattr(kind, "shape")
                and (value.dtype, value.shape) != (back.dtype, back.shape)
            ):
                yield _Change(path, "its converter does not restore its dtype or its shape", True)
        elif kind is str and other in _BYTES:
            is_same = value.encode() == back
            text = "" if is_same else "str becomes bytes, as if it were Base64; pass bytes"
            yield _Change(path, text, is_same or self._is_input)
        elif members is not None and returned is not None and generic_of(kind) is generic_of(other):
            if not seen.is_first(value, back):
                return
            fields, private = getattr(kind, "__dataclass_fields__", members), _pydantic.private_data(value)
            for name, item in members.items():
                if name in fields and name not in private:
                    yield from _judged(self._changes(item, returned.get(name), f"{path}.{name}", seen), kind, name)
                elif id(item) in seen.attributes:
                    continue
                elif has_same_json(item, returned.get(name)):
                    # Many objects may share one list, such as that of their siblings.
                    seen.attributes.update([id(item)] if isinstance(item, list | dict) else [])
                else:
                    yield _Change(f"{path}.{name}", "it is not a field", True)
        elif members is None and returned is None and isinstance(value, Mapping) and isinstance(back, Mapping):
            yield from self._changes_of_entries(value, back, path, seen)
        elif members is None and returned is None and isinstance(value, _SEQUENCES) and isinstance(back, _SEQUENCES):
            yield from self._changes_of_items(value, back, path, seen)
        elif members is not None or not _is_equal(value, back):
            yield self._replacement(kind, other, path)
        if members is None and _is_own_container(kind):
            for name, item in getattr(value, "__dict__", {}).items():
                if name[0] != "_" and not has_same_json(item, getattr(back, name, None)):
                    yield _Change(
                        f"{path}.{name}", "a container's attribute is not stored; use a dataclass", kind is not other
                    )

    def _changes_of_entries(self, value: Any, back: Any, path: str, seen: Visits) -> Iterator[_Change]:
        if _has_repeated_key(value):
            yield _Change(path, "a key has several values; pass a dict of lists")
        if len(value) != len(back):
            yield _Change(path, "two of its keys become equal")
        for (key, item), (new_key, new) in zip(value.items(), back.items(), strict=False):
            if key is None and new_key is not None and self._has_null_keys:
                yield _Change(f"{path}.<key>", "NoneType becomes str; use a string for that key")
            yield from self._changes(key, new_key, f"{path}.<key>", seen)
            yield from self._changes(item, new, f"{path}.{key}", seen)

    def _changes_of_items(self, value: Any, back: Any, path: str, seen: Visits) -> Iterator[_Change]:
        if type(value) is not type(back) and not _is_equal(value, back):
            change = self._replacement(type(value), type(back), path)
            yield change._replace(is_declared=type(value) not in self._rivals)
        if isinstance(back, Set) and not isinstance(value, Set):
            value = {encode(item): item for item in value}.values()
        if isinstance(value, Set) or isinstance(back, Set):
            value, back = sorted(value, key=encode), sorted(back, key=encode)
        if len(value) != len(back):
            yield _Change(path, f"its {len(value)} items become {len(back)}")
        for index, (item, new) in enumerate(zip(value, back, strict=False)):
            if type(item) not in SCALARS or type(item) is not type(new) or item != new:
                yield from self._changes(item, new, f"{path}[{index}]", seen)

    def _replacement(self, kind: type, other: type, path: str) -> _Change:
        # No message quotes the value, which may be personal.
        if kind is int and other is float and kind not in self._rivals:
            return _Change(path, "int becomes float, and is rounded", True)
        if kind is other or {kind, other} <= {int, float} or other is types.NoneType:
            return _Change(path, "encoding omits it or loses precision, or a validator or __post_init__ changes it")
        text = f"{kind.__qualname__} becomes {other.__qualname__}"
        if kind in self._rivals and (other in self._rivals or other in (dict, list)):
            return _Change(path, f"{text}; {_union_remedy(kind, other)}")
        if kind in _PLAIN and other not in _PLAIN:
            return _Change(path, "", True)
        return _Change(path, f"{text}; annotate it with its own type", other in _PLAIN, (kind, other))


def _is_exact(change: _Change | None) -> bool:
    return change is None or change.is_equal


def _judged(changes: Iterable[_Change], owner: Any, name: str = "") -> Iterator[_Change]:
    """Decides the changes that depend on a declaration: that of a class's field, or without a name, a whole type."""
    for change in changes:
        if change.classes is None:
            yield change
            continue
        (kind, other), is_declared = change.classes, change.is_declared
        if kind in _BYTES and other is str:
            parts = list(_parts(fields_of(owner).get(name, Any) if name else owner, set()))
            is_declared = str not in parts or any(map(_is_untyped, parts))
        elif issubclass(kind, other) and (field := getattr(owner, "__dataclass_fields__", {}).get(name)):
            is_declared = is_declared or not field.compare
        yield _Change(change.path, change.text, is_declared)


def _unreadable_keys(value: object, path: str, seen: Visits) -> Iterator[_Change]:
    """Finds the keys that pydantic writes, but that no annotation reads."""
    if seen.is_first(value, value):
        items = dict(enumerate(value)) if isinstance(value, _SEQUENCES) else members_of(value) or {}
        for key, item in (value if isinstance(value, Mapping) else items).items():
            if key is None or isinstance(key, tuple):
                yield _Change(path, "it has a tuple or None as a key; use a string, or a list of pairs")
            yield from _unreadable_keys(item, f"{path}.{key}", seen)


def _has_repeated_key(mapping: Any) -> bool:
    for name in "getlist", "get_list", "getall":
        # A method of that name may have another purpose.
        with contextlib.suppress(Exception):
            if hasattr(type(mapping), name):
                return any(len(getattr(mapping, name)(key)) > 1 for key in mapping)
    return False


def _is_untyped(hint: object) -> bool:
    kind = get_origin(hint) or hint
    if isinstance(kind, type) and issubclass(kind, Iterable) and not issubclass(kind, (str, *_BYTES)):
        return not get_args(hint) and not fields_of(kind)
    return hint in (Any, object) or isinstance(hint, typing.TypeVar | typing.ForwardRef | str)


def has_same_json(one: object, other: object) -> bool:
    """Compares attributes that are not fields, and so may link back to their owner. Two without JSON count as equal."""

    def written(value: object) -> bytes | None:
        with contextlib.suppress(Exception):
            return encode(value)
        return None

    return written(one) == written(other)


def _is_unrestored(value: object, back: object, converter: _converters.Converter) -> bool:
    if _is_equal(value, back):
        return False
    # `==` tells nothing if it also separates two decoded copies.
    return _is_equal(back, converter.decode(parse(encode(value)))) or _has_undecoded_part(value, back)


def _has_undecoded_part(value: object, back: object) -> bool:
    """Looks for an attribute that has become plain JSON. Other differences may be those of caches or clients."""
    pairs: list[tuple[Any, Any]] = [(value, back)]
    seen = set()
    while pairs:
        one, other = pairs.pop()
        if one is None or (id(one), id(other)) in seen or _is_equal(one, other):
            continue
        seen.add((id(one), id(other)))
        if type(one) is type(other):
            given, returned = _contents(one), _contents(other)
            pairs += [(item, returned[key]) for key, item in given.items() if key in returned]
        elif type(other) in (str, int, float, list, dict):
            return True
    return False


def _contents(value: object) -> dict[Any, Any]:
    if isinstance(value, dict):
        return value
    if isinstance(value, list | tuple):
        return dict(enumerate(value))
    # A class with slots has a pair of dicts.
    state: Any = object.__getstate__(value)
    return (state[0] or {}) | state[1] if isinstance(state, tuple) else state or {}


def _is_equal(value: Any, back: Any) -> bool:
    if isinstance(value, datetime) and isinstance(back, datetime) and value.tzinfo and back.tzinfo:
        # `==` is false across zones for the hour that the end of summer time repeats.
        return value - back == timedelta(0)
    if isinstance(value, time) and isinstance(back, time) and value.tzinfo and not back.tzinfo:
        return False
    try:
        # The `==` of a table compares each cell.
        if type(value) is type(back) and hasattr(type(value), "equals") and hasattr(type(value), "shape"):
            return bool(value.equals(back))
        return bool(value == back) or (type(value) is type(back) and value != value and back != back)
    except Exception:
        return False


def generic_of(kind: type) -> type:
    """Returns a pydantic model without its type arguments, and any other class as it is."""
    return getattr(kind, "__pydantic_generic_metadata__", {}).get("origin") or kind


def fields_of(kind: Any) -> dict[str, Any]:
    """Returns the annotations of the fields of a model or a record."""
    if hasattr(kind, "model_validate_json"):
        return {name: field.annotation for name, field in kind.model_fields.items()}
    with contextlib.suppress(Exception):
        return typing.get_type_hints(kind, localns={kind.__name__: kind}) if is_record(kind) else {}
    return {}


def _parts(hint: Any, seen: set[int]) -> Iterator[Any]:
    """Yields an annotation and all the types inside it."""
    yield hint
    origin = get_origin(hint) or hint
    inner = [] if origin is typing.Literal else list(get_args(hint))
    inner += [hint.__supertype__] if isinstance(hint, typing.NewType) else []
    if id(origin) not in seen:
        seen.add(id(origin))
        with contextlib.suppress(NameError):
            inner += [origin.__value__] if type(origin).__name__ == "TypeAliasType" else []
        inner += fields_of(origin).values() if isinstance(origin, type) else []
    for part in inner:
        yield from _parts(part, seen)


def _escapes_equality(hint: object) -> bool:
    fields = getattr(hint, "__dataclass_fields__", {}).values()
    if hint is time or hasattr(hint, "__post_init__") or not all(field.compare for field in fields):
        return True
    if _is_own_container(get_origin(hint) or hint) or hasattr(hint, "dtype"):
        return True
    # A class's own `__eq__` may compare only an ID. The one that `dataclass` generates has no file.
    if fields and (code := getattr(inspect.unwrap(hint.__eq__), "__code__", None)) and code.co_filename != "<string>":
        return True
    return hasattr(hint, "model_validate_json") and not getattr(hint.__eq__, "__module__", "").startswith("pydantic")


def _is_own_container(kind: object) -> bool:
    return (
        isinstance(kind, type)
        and issubclass(kind, list | dict | set)
        and kind.__module__ not in ("builtins", "collections")
        and not is_record(kind)
    )


def _has_null_keys(hint: object) -> bool:
    is_mapping = isinstance(origin := get_origin(hint), type) and issubclass(origin, Mapping)
    return is_mapping and any(types.NoneType in get_args(key) for key in get_args(hint)[:1])


def _is_choice(union: object) -> bool:
    return sum(each is not types.NoneType for each in get_args(union)) > 1


def _classes(hint: object) -> Iterator[type]:
    """Yields the classes that an annotation names, without those of their fields."""
    if isinstance(origin := get_origin(hint) or hint, type):
        yield origin
    for argument in get_args(hint):
        yield from _classes(argument)


def _secrets(parts: list[Any]) -> Iterator[str]:
    for part in parts:
        if isinstance(part, type) and hasattr(part, "get_secret_value"):
            yield f"has a {part.__qualname__}, which is refused unless a serializer writes the secret"


def _ambiguities(union: object) -> Iterator[str]:
    members = [each for each in get_args(union) if isinstance(each, type)]
    for one, other in itertools.combinations(members, 2):
        fields = fields_of(one)
        is_text = str in (one, other) and (issubclass(one, _TEXTS) or issubclass(other, _TEXTS))
        if is_text or (fields and fields == fields_of(other)):
            remedy = _union_remedy(one, other)
        elif _written_members(one) & _written_members(other):
            remedy = _ENUM_REMEDY
        else:
            continue
        yield f"has a union whose {one.__qualname__} and {other.__qualname__} look alike in JSON; {remedy}"


def _union_remedy(*kinds: type) -> str:
    if all(is_record(kind) or hasattr(kind, "model_validate_json") for kind in kinds):
        return "give each class of the union a field such as kind: Literal['...']"
    return "annotate only one of these types, or give each its own field in a dataclass"


def _written_members(kind: type) -> set[bytes]:
    with contextlib.suppress(Unencodable):
        if issubclass(kind, enum.Enum):
            return set(map(encode, kind))
    return set()


#: For values without a declared type.
ANY = Codec(Any)
