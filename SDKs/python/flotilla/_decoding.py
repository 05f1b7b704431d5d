"""Builds decoders from type annotations."""

import base64
import collections
import dataclasses
import enum
import inspect
import json
import sys
import types
import typing
from collections import abc
from collections.abc import Callable, Mapping
from contextvars import ContextVar
from datetime import date, time, timedelta
from decimal import Decimal
from pathlib import PurePath
from typing import Any, TypeVar, get_args, get_origin
from uuid import UUID

Decoder = Callable[[Any], Any]

_parse = json.JSONDecoder().decode
_decoders: dict[tuple[object, str], Decoder] = {}
# Classes that are defined inside functions must not accumulate.
_DECODERS_MAX = 2_000
_accepts_null = ContextVar("flotilla.accepts_null", default=False)

_COLLECTIONS: dict[object, Callable[[Any], object]] = {
    **dict.fromkeys([list, abc.Sequence, abc.MutableSequence, abc.Collection, abc.Iterable], list),
    **dict.fromkeys([set, abc.Set, abc.MutableSet], set),
    frozenset: frozenset,
    collections.deque: collections.deque,
}
_WRAPPERS: tuple[object, ...] = (typing.Annotated, typing.Required, typing.NotRequired, typing.Final)


class DecodingError(ValueError):
    """A JSON value does not match a type."""


def parse(payload: bytes) -> Any:
    """Parses JSON. An empty payload is None."""
    return _parse(payload.decode()) if payload else None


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
    return value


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
    if origin in _WRAPPERS:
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
    if origin in (dict, abc.Mapping, abc.MutableMapping, collections.OrderedDict):
        key, item = (_key(arguments[0]), decoder(arguments[1])) if arguments else (unchanged, unchanged)
        make = origin if origin is collections.OrderedDict else unchanged
        return _from((dict,), hint, lambda value: make({key(name): item(each) for name, each in value.items()}))
    return _class(origin, arguments) if isinstance(origin, type) else unchanged


def _class(kind: Any, arguments: tuple[Any, ...]) -> Decoder:
    if kind in (str, bool):
        return _from((kind,), kind)
    if kind is int:
        return _from((int, float), kind, _whole)
    if kind is float:
        return _from((int, float), kind, float)
    if hasattr(kind, "model_validate_json"):
        # In JSON mode, strict models accept dates and enums too.
        return lambda value: kind.model_validate_json(json.dumps(value))
    if dataclasses.is_dataclass(kind) or hasattr(kind, "__required_keys__") or hasattr(kind, "_fields"):
        return _Record(kind, arguments)
    if issubclass(kind, enum.Enum):
        return typing.cast(Decoder, kind)
    if issubclass(kind, date | time):
        return _from((str,), kind, kind.fromisoformat)
    if kind is timedelta:
        return _from((int, float), kind, lambda value: timedelta(seconds=value))
    if kind is Decimal:
        return _from((str, int, float), kind, lambda value: Decimal(str(value)))
    if issubclass(kind, bytes | bytearray):
        return _from((str,), kind, lambda value: kind(base64.b64decode(value, validate=True)))
    if issubclass(kind, UUID | PurePath | str):
        return _from((str,), kind, kind)
    if issubclass(kind, int | float):
        return _from((int, float), kind, kind)
    if issubclass(kind, dict | list):
        return _from((dict, list), kind, kind)
    raise TypeError(f"{kind.__qualname__} cannot be decoded from JSON; use a dataclass or a pydantic model")


def _whole(value: float) -> int:
    # A larger float has lost digits.
    if type(value) is float and (value != int(value) or abs(value) > 2**53):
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


def _union(hint: object, members: tuple[Any, ...]) -> Decoder:
    choices = [decoder(member) for member in members if member is not types.NoneType]
    plain = {member for member in members if member in (str, int, float, bool, types.NoneType)}

    def decode(value: Any) -> Any:
        if type(value) in plain:
            return value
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


def _substitute(hint: Any, bindings: Mapping[object, object]) -> object:
    if isinstance(hint, TypeVar):
        return bindings.get(hint, Any)
    parameters = getattr(hint, "__parameters__", ()) if get_origin(hint) else ()
    return hint[tuple(bindings.get(parameter, Any) for parameter in parameters)] if parameters else hint


class _Record:
    """Decodes a dataclass, a TypedDict or a NamedTuple. It ignores unknown members, so that types can evolve."""

    def __init__(self, kind: Any, arguments: tuple[Any, ...]) -> None:
        self._kind = kind
        self._bindings = dict(zip(getattr(kind, "__parameters__", ()), arguments, strict=False))
        self._resolved: dict[str, Decoder] | None = None
        self._optional: list[str] = []
        self._late: list[str] = []
        self._required: set[str] = set()

    def _fields(self) -> dict[str, Decoder]:
        # Resolved at first use, because a class may refer to itself.
        if self._resolved is None:
            names = {self._kind.__name__: self._kind}
            hints = typing.get_type_hints(self._kind, localns=names)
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
                marked = typing.get_type_hints(self._kind, localns=names, include_extras=True)
                self._required = {
                    name
                    for name, hint in marked.items()
                    if get_origin(hint) is typing.Required
                    or (name in self._kind.__required_keys__ and get_origin(hint) is not typing.NotRequired)
                }
            self._resolved = {name: decoder(_substitute(hint, self._bindings)) for name, hint in hints.items()}
        return self._resolved

    def distance(self, value: dict[str, Any]) -> int:
        return len(value.keys() ^ self._fields().keys())

    def __call__(self, value: Any) -> Any:
        kind, fields = self._kind, self._fields()
        if type(value) is list and issubclass(kind, tuple):
            value = dict(zip(self._kind._fields, value, strict=False))
            fields = fields or dict.fromkeys(value, unchanged)
        if type(value) is not dict:
            raise _mismatch(kind.__name__, value)
        # Swift omits a member that is nil.
        members = dict.fromkeys(self._optional)
        for name, decode in fields.items():
            if name in value:
                try:
                    members[name] = convert(decode, value[name])
                except DecodingError as error:
                    raise DecodingError(f"{kind.__name__}.{name}: {error}") from None
        if missing := self._required - members.keys():
            raise DecodingError(f"{kind.__name__} lacks {', '.join(sorted(missing))}")
        late = {name: members.pop(name) for name in self._late if name in members}
        record = kind(**members)
        for name, member in late.items():
            object.__setattr__(record, name, member)
        return record


async def _async_placeholder() -> None: ...


def _placeholder() -> None: ...


def _is_placeholder(function: object) -> bool:
    """Whether a function's whole code is `...`, so that it returns None whatever its annotation says."""
    code = getattr(function, "__code__", None)
    empty = (_placeholder.__code__, _async_placeholder.__code__)
    return code is not None and any((code.co_code, code.co_consts) == (each.co_code, each.co_consts) for each in empty)


class Annotation:
    """One annotation of a function. It is resolved at first use, since it may name a class that is defined later."""

    def __init__(self, function: Callable[..., Any], name: str | None) -> None:
        self._function = inspect.unwrap(function)
        self._name = name
        self._decode: Decoder | None = None
        self._locals: dict[str, Any] = {}
        if "<locals>" in getattr(function, "__qualname__", "") and isinstance(self._written(), str):
            frame: types.FrameType | None = sys._getframe(1)
            while frame and frame.f_globals.get("__package__") == __package__:
                frame = frame.f_back
            self._locals = dict(frame.f_locals) if frame else {}

    def _written(self) -> object:
        try:
            return getattr(self._function, "__annotations__", {}).get(self._name, Any)
        except NameError:
            # From Python 3.14 on, reading annotations evaluates them.
            return None

    @property
    def decode(self) -> Decoder:
        """The annotation's decoder. Raises `TypeError` if it cannot have one."""
        if self._decode is None:
            try:
                written = getattr(self._function, "__annotations__", {}).get(self._name, Any)
                holder = types.SimpleNamespace(__annotations__={"value": written})
                scope = getattr(self._function, "__globals__", {})
                hint = typing.get_type_hints(holder, scope, self._locals)["value"]
            except NameError as error:
                raise TypeError(
                    f"an annotation of {self._function.__qualname__} is needed to decode values, but {error}; "
                    "import that name at run time"
                ) from None
            if get_origin(hint) in (abc.Awaitable, abc.Coroutine):
                hint = get_args(hint)[-1]
            if self._name == "return" and _is_placeholder(self._function):
                hint = None
            self._decode, self._locals = decoder(hint), {}
        return self._decode


def is_exact(decode: Decoder, value: object, payload: bytes) -> bool:
    """Whether decoding a value's JSON cannot lose members, as it does for a subclass or a dict with further keys."""
    if type(value) is str or b"{" not in payload:
        return True
    try:
        return bool(convert(decode, parse(payload)) == value)
    except Exception:
        return False
