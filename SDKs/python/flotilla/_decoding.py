"""Builds decoders from type annotations."""

import base64
import collections
import dataclasses
import enum
import functools
import itertools
import json
import operator
import re
import types
import typing
from collections import abc
from collections.abc import Callable, Mapping
from contextvars import ContextVar
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from pathlib import PurePath
from typing import Any, TypeVar, get_args, get_origin
from uuid import UUID

from . import _converters, _pydantic
from ._converters import decoders as _decoders
from ._digits import Digits, with_floats
from ._encoding import encode

Decoder = Callable[[Any], Any]

_json = json.JSONDecoder()
_NUMBERS = (int, float, Digits)
# Classes that are defined inside functions must not accumulate.
_DECODERS_MAX = 2_000
_accepts_null = ContextVar("flotilla.accepts_null", default=False)

_COLLECTIONS: dict[object, Callable[[Any], object]] = {
    **dict.fromkeys([list, abc.Sequence, abc.MutableSequence, abc.Collection, abc.Iterable], list),
    **dict.fromkeys([set, abc.Set, abc.MutableSet], set),
    frozenset: frozenset,
    collections.deque: collections.deque,
}
_MAPPINGS: dict[object, Callable[[Any], object]] = {
    **dict.fromkeys([dict, abc.Mapping, abc.MutableMapping], lambda value: value),
    collections.OrderedDict: collections.OrderedDict,
    collections.Counter: collections.Counter,
    collections.defaultdict: lambda value: collections.defaultdict(None, value),
}
_WRAPPERS: tuple[object, ...] = (typing.Annotated, typing.Required, typing.NotRequired, typing.Final)


class DecodingError(ValueError):
    """A JSON value does not match a type."""


def parse(payload: bytes) -> Any:
    """Parses JSON. An empty payload is None."""
    if not payload or payload == b"null":
        return None
    if payload.isdigit():
        return int(payload)
    text = payload.decode()
    # `decode` looks for whitespace with two regular expressions, which take longer than a small value does.
    if text[0] > " ":
        value, end = _json.raw_decode(text)
        if end == len(text):
            return value
    return _json.decode(text)


def convert(decode: Decoder, value: Any) -> Any:
    """Applies a decoder. Constructors and validators may raise anything, which becomes `DecodingError`."""
    try:
        return decode(value)
    except DecodingError:
        raise
    except Exception as error:
        raise DecodingError(f"{type(error).__name__}: {error}") from error


def convert_output(decode: Decoder, value: Any) -> Any:
    """Like `convert`, for a client. A finished run cannot be fixed, so a None that it returned is passed on."""
    token = _accepts_null.set(True)
    try:
        return convert(decode, value)
    finally:
        _accepts_null.reset(token)


def name_of(hint: object) -> str:
    """Returns a type's name for messages."""
    return hint.__name__ if isinstance(hint, type) else str(hint)


def unchanged(value: Any) -> Any:
    """The decoder of `Any`."""
    return with_floats(value) if Digits.exist else value


def decoder(hint: object) -> Decoder:
    """Returns the function that converts parsed JSON to a type."""
    if hint is Any:
        return unchanged
    # Unions are equal whatever their order, but the order decides decoding.
    key = (hint, repr(hint))
    try:
        known = _decoders.get(key)
    except TypeError:
        return _build(hint)
    if known is None:
        if len(_decoders) >= _DECODERS_MAX:
            _decoders.clear()
        known = _decoders[key] = _build(hint)
    return known


def _mismatch(expected: str, value: object) -> DecodingError:
    return DecodingError(f"expected {expected}, got {json.dumps(value)[:100]}")


def _from(kinds: tuple[type, ...], hint: object, make: Decoder = unchanged) -> Decoder:
    def decode(value: Any) -> Any:
        if type(value) not in kinds:
            if value is None and _accepts_null.get():
                return None
            if type(value) is str and get_origin(hint) in (abc.Sequence, abc.Collection, abc.Iterable):
                # Accepting it would give code that has moved from one string to several the characters of the old one.
                raise DecodingError(f"{_mismatch(name_of(hint), value)}; pass a list, or add `| str` to the annotation")
            raise _mismatch(name_of(hint), value)
        return make(value)

    return decode


def _build(hint: Any) -> Decoder:
    origin, arguments = get_origin(hint) or hint, get_args(hint)
    if hint is None or hint is types.NoneType:
        # Like a Swift function without a result, this accepts whatever earlier code has recorded.
        return lambda value: None
    if hint is object or isinstance(hint, TypeVar | str | typing.ForwardRef):
        return unchanged
    if origin in (typing.Annotated, typing.Union, types.UnionType) and _needs_pydantic(origin, arguments):
        return _pydantic.decoder(hint)
    if origin in _WRAPPERS or getattr(origin, "_name", None) == "ReadOnly":
        return decoder(arguments[0])
    if isinstance(hint, typing.NewType):
        return decoder(hint.__supertype__)
    if type(origin).__name__ == "TypeAliasType":
        return lambda value: decoder(origin.__value__)(value)
    if origin is typing.Union or origin is types.UnionType:
        return _union(hint, arguments)
    if origin is typing.Literal:
        return _literal(hint, arguments)
    if origin in _COLLECTIONS or (origin is tuple and (not arguments or arguments[-1] is ...)):
        make, item = _COLLECTIONS.get(origin, tuple), decoder(arguments[0] if arguments else Any)
        return _from((list,), hint, lambda value: make([item(each) for each in value]))
    if origin is tuple:
        items = [decoder(argument) for argument in arguments]
        return _from((list,), hint, lambda value: tuple(item(each) for item, each in zip(items, value, strict=True)))
    if origin in _MAPPINGS:
        key, item = (_key(arguments[0]), decoder([*arguments, Any][1])) if arguments else (unchanged, unchanged)
        make = _MAPPINGS[origin]
        return _from((dict,), hint, lambda value: make({key(name): item(each) for name, each in value.items()}))
    return _class(origin, hint) if isinstance(origin, type) else unchanged


def _needs_pydantic(origin: object, arguments: tuple[Any, ...]) -> bool:
    """Whether pydantic chooses among the members of a union. Other members keep Flotilla's encodings."""
    if any(map(_converters.is_in, arguments)):
        return False
    if origin is typing.Annotated:
        return _pydantic.is_in(arguments[0]) and any(hasattr(each, "discriminator") for each in arguments[1:])
    members = [each for each in arguments if each is not types.NoneType]
    others = [each for each in members if each not in (str, int, float, bool)]
    return (
        len(members) > 1 and bool(others) and all(_pydantic.is_in(each) and _pydantic.writes(each) for each in others)
    )


def _class(kind: Any, hint: object) -> Decoder:
    if converter := _converters.find(kind):
        # A copy, because a later member of a union may need the digits.
        return lambda value: converter.decode(json.loads(json.dumps(value)) if Digits.exist else value)
    if kind in (str, bool):
        return _from((kind,), kind)
    if kind is int:
        return _from(_NUMBERS, kind, _whole)
    if kind is float:
        return _from(_NUMBERS, kind, float)
    if is_record(kind):
        return _Record(kind, get_args(hint))
    if _pydantic.owns(kind) and not issubclass(kind, enum.Enum):
        return _pydantic.decoder(hint)
    if issubclass(kind, enum.Enum):
        return lambda value: _member(kind, value)
    if issubclass(kind, date | time):
        return _from((str,), kind, _date if kind is date else kind.fromisoformat)
    if kind is timedelta:
        return _from((str, *_NUMBERS), kind, _duration)
    if kind is Decimal:
        # The hook slows all parsing, so only programs with decimals get it.
        global _json
        _json = json.JSONDecoder(parse_float=Digits.parse)
        return _from((str, *_NUMBERS), kind, lambda value: Decimal(getattr(value, "text", None) or str(value)))
    if issubclass(kind, bytes | bytearray):
        return _from((str,), kind, lambda value: kind(base64.b64decode(value, validate=True)))
    if issubclass(kind, UUID | PurePath | str):
        return _from((str,), kind, kind)
    if issubclass(kind, int | float):
        return _from(_NUMBERS, kind, kind)
    if issubclass(kind, dict | list):
        return _from((dict, list), kind, kind)
    raise _converters.refusal(kind)


def is_record(kind: object) -> bool:
    """Whether a class is a dataclass, a TypedDict or a NamedTuple."""
    return dataclasses.is_dataclass(kind) or hasattr(kind, "__required_keys__") or hasattr(kind, "_fields")


def _member(kind: type[enum.Enum], value: Any) -> enum.Enum:
    try:
        return kind(value)
    except ValueError:
        # JSON has turned a value such as a Decimal or a tuple into another type.
        for member in kind:
            if parse(encode(member)) == value:
                return member
        raise


def _date(text: str) -> date:
    try:
        return date.fromisoformat(text)
    except ValueError:
        # This raises for any other text. Type checkers accept a datetime as a date.
        datetime.fromisoformat(text)
    raise DecodingError("expected date, found a datetime; annotate it as datetime, or pass its .date() in new runs")


def _duration(value: str | float) -> timedelta:
    """Reads seconds, or the ISO 8601 text that Java writes."""
    if not isinstance(value, str):
        # A float rounds the longest duration up, out of its range.
        return timedelta.max if value == timedelta.max.total_seconds() else timedelta(seconds=value)
    match = re.fullmatch(r"(-?)P(?:(\d+)D)?(?:T(?:(-?\d+)H)?(?:(-?\d+)M)?(?:(-?\d+(?:\.\d+)?)S)?)?", value)
    if match is None or not any(match.groups()[1:]):
        raise _mismatch("timedelta", value)
    days, hours, minutes, seconds = (float(part or 0) for part in match.groups()[1:])
    return timedelta(days=days, hours=hours, minutes=minutes, seconds=seconds) * (-1 if match[1] else 1)


def _whole(value: float) -> int:
    # A larger float has lost digits.
    if isinstance(value, float) and (value != int(value) or abs(value) > 2**53):
        raise _mismatch("int", value)
    return int(value)


def _key(hint: object) -> Decoder:
    decode = decoder(hint)

    def decode_key(text: str) -> Any:
        try:
            return convert(decode, text)
        except DecodingError:
            return decode(json.loads(text))

    return decode_key


def _literal(hint: object, choices: tuple[Any, ...]) -> Decoder:
    def decode(value: Any) -> Any:
        for choice in choices:
            plain = choice.value if isinstance(choice, enum.Enum) else choice
            if type(plain) is type(value) and plain == value:
                return choice
        raise _mismatch(name_of(hint), value)

    return decode


def _with_models_joined(members: tuple[Any, ...]) -> tuple[Any, ...]:
    """Lets pydantic still choose among the other models of a union in which one has a converter."""
    models = tuple(filter(_pydantic.is_in, members))
    others = tuple(itertools.filterfalse(_converters.is_in, models))
    if others == models or not _needs_pydantic(typing.Union, others):
        return members
    joined = functools.reduce(operator.or_, others)
    return tuple(joined if each is others[0] else each for each in members if each not in others[1:])


def _union(hint: object, members: tuple[Any, ...]) -> Decoder:
    choices = [decoder(member) for member in _with_models_joined(members) if member is not types.NoneType]
    plain = {member for member in members if member in (str, int, float, bool, types.NoneType)}
    # `Plan | str` has the values of `Plan`, whereas `Path | str` would make a path of every string.
    first: dict[tuple[type, object], object] = {}
    for choice in itertools.chain(*map(_choices, itertools.takewhile(lambda each: each not in plain, members))):
        if type(written := choice.value if isinstance(choice, enum.Enum) else choice) in (str, int, float, bool):
            first.setdefault((type(written), written), choice)

    def decode(value: Any) -> Any:
        if type(value) is Digits and float in plain:
            return float(value)
        if type(value) in plain:
            return first.get((type(value), value), value)
        ranked = choices
        if type(value) is dict:
            # A class with few fields also accepts the JSON of one with more.
            ranked = sorted(choices, key=lambda choice: choice.distance(value) if isinstance(choice, _Record) else 0)
        problems = []
        for choice in ranked:
            try:
                return convert(choice, value)
            except DecodingError as error:
                problems.append(str(error))
        raise DecodingError(f"no member of {hint} matches: {'; '.join(problems)}")

    return decode


def _choices(hint: object) -> tuple[Any, ...]:
    """Returns the values of an enum or a literal. Calling an enum instead would run its `_missing_`."""
    if isinstance(hint, enum.EnumType):
        return tuple(hint.__members__.values())
    return get_args(hint) if get_origin(hint) is typing.Literal else ()


def _bindings(kind: Any, arguments: tuple[Any, ...]) -> dict[object, object]:
    """Returns the types of a generic class's variables, and of those of its bases."""
    own: dict[object, object] = dict(zip(getattr(kind, "__parameters__", ()), arguments, strict=False))
    inherited: dict[object, object] = {}
    for base in vars(kind).get("__orig_bases__", kind.__bases__):
        if is_record(origin := get_origin(base) or base):
            inherited |= _bindings(origin, tuple(_substitute(each, own) for each in get_args(base)))
    return inherited | own


def _substitute(hint: Any, bindings: Mapping[object, object]) -> object:
    if isinstance(hint, TypeVar):
        return bindings.get(hint, Any)
    parameters = getattr(hint, "__parameters__", ()) if get_origin(hint) else ()
    return hint[tuple(bindings.get(parameter, Any) for parameter in parameters)] if parameters else hint


def _defaults_to_none(kind: Any, name: str) -> bool:
    """Such a field may be None whatever its annotation, as in `note: str = None`."""
    field = getattr(kind, "__dataclass_fields__", {}).get(name)
    return (field.default if field else getattr(kind, "_field_defaults", {}).get(name, ...)) is None


class _Record:
    """Decodes a dataclass, a TypedDict or a NamedTuple. Only a TypedDict keeps unknown members."""

    def __init__(self, kind: Any, arguments: tuple[Any, ...]) -> None:
        self._kind = kind
        self._bindings = _bindings(kind, arguments)
        self._resolved: dict[str, Decoder] | None = None
        self._optional: list[str] = []
        self._late: list[str] = []
        self._nullable: list[str] = []
        self._required: set[str] = set()

    def _fields(self) -> dict[str, Decoder]:
        # Resolved at first use, because a class may refer to itself.
        if self._resolved is None:
            names = {self._kind.__name__: self._kind}
            hints = typing.get_type_hints(self._kind, localns=names)
            marked = typing.get_type_hints(self._kind, localns=names, include_extras=True)
            if dataclasses.is_dataclass(self._kind):
                fields = dataclasses.fields(self._kind)
                hints = {field.name: hints[field.name] for field in fields}
                self._late = [field.name for field in fields if not field.init]
                self._optional = [
                    field.name
                    for field in fields
                    if field.default is field.default_factory and types.NoneType in get_args(hints[field.name])
                ]
            elif hasattr(self._kind, "__required_keys__"):
                # That attribute misses the marks in annotations that are strings.
                self._required = {
                    name
                    for name, hint in marked.items()
                    if get_origin(hint) is typing.Required
                    or (name in self._kind.__required_keys__ and get_origin(hint) is not typing.NotRequired)
                }
            self._nullable = [name for name in hints if _defaults_to_none(self._kind, name)]
            self._resolved = {name: decoder(_substitute(marked[name], self._bindings)) for name in hints}
        return self._resolved

    def distance(self, value: dict[str, Any]) -> float:
        fields = self._fields()
        try:
            for name in self._nullable:
                if value.get(name, ...) is None:
                    convert(fields[name], None)
        except DecodingError:
            # A class whose annotation allows the None goes first, as it did in version 0.2.0.
            return float("inf")
        return len(value.keys() ^ fields.keys())

    def __call__(self, value: Any) -> Any:
        kind, fields = self._kind, self._fields()
        if type(value) is list and issubclass(kind, tuple):
            value = dict(zip(self._kind._fields, value, strict=False))
            fields = fields or dict.fromkeys(value, unchanged)
        if type(value) is not dict:
            raise _mismatch(kind.__name__, value)
        # Swift omits a member that is nil.
        members = dict.fromkeys(self._optional)
        if issubclass(kind, dict):
            members = {name: item if name in fields else unchanged(item) for name, item in value.items()}
        for name, decode in fields.items():
            if name in value:
                try:
                    members[name] = convert(decode, value[name])
                except DecodingError as error:
                    # The constructor supplies that None.
                    if value[name] is not None or name not in self._nullable:
                        raise DecodingError(f"{kind.__name__}.{name}: {error}") from None
        if missing := self._required - members.keys():
            raise DecodingError(f"{kind.__name__} lacks {', '.join(sorted(missing))}")
        late = {name: members.pop(name) for name in self._late if name in members}
        for name, field in getattr(kind, "__pydantic_fields__", {}).items():
            if name in members and isinstance(field.validation_alias, str):
                members[field.validation_alias] = members.pop(name)
        record = kind(**members)
        for name, member in late.items():
            object.__setattr__(record, name, member)
        return record
