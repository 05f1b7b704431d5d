"""Registered exception classes, whose instances are recorded and restored."""

import contextlib
import dataclasses
import enum
import inspect
import json
import re
import types
import typing
from collections.abc import Callable, Iterator
from decimal import Decimal
from typing import Any, TypeVar, overload

from . import _django_errors, _error_defaults, _namesakes
from ._codec import Codec, has_same_json
from ._decoding import DecodingError, convert, decoder, parse
from ._encoding import encode, warn
from ._equal_values import retyped
from .errors import TaskFailure, Unencodable

E = TypeVar("E", bound=type[Exception])

# The engine drops a larger value, and with it the class.
_VALUE_BYTES_MAX = 60_000
# In characters. Two copies fit into a value, however JSON escapes them.
_CUT_MESSAGE_MAX = 4_000
# This fits beside the largest value.
_SHORT_MESSAGE_MAX = 500
_CAUSES_MAX = 20
# The engine parses 128 levels, of which the failure and its value take two.
_DEPTH_MAX = 126
# Members of a recorded value. No attribute can have these names.
_BASE, _PLACE, _WRAPPED, _DROPPED, _TYPED, _ADDED = "$base", "$place", "$wrapped", "$dropped", "$typed", "$added"
_ANCESTORS, _MARK, _AMBIGUOUS, _TEXT, _BYTES = "$ancestors", "$mark", "$ambiguous", "$text", "$bytes"
_SUBSTITUTE = "$substitute"
_JAVA_FIELDS = ("$derived", "$baseFields", "$fields")
_REMEDY = "catch the error in the step, and raise a @flotilla.error class with the fields that handlers need"
_KEPT_TEXT = "_flotilla_text"

_by_name: dict[str, type[Exception]] = {}
_names: dict[type[BaseException], str] = {}


@overload
def error(kind: E, /, *, name: str | None = None) -> E: ...
@overload
def error(*, name: str) -> Callable[[E], E]: ...
def error(kind: E | None = None, /, *, name: str | None = None) -> E | Callable[[E], E]:
    """Registers an exception class, so that it and its subclasses can be restored from a history.

    A step without a retry policy then raises it as itself. Elsewhere it is the `cause` of a `FlotillaError`.
    The fields of a dataclass, `args` and the public attributes are recorded as JSON.
    An attribute that cannot be encoded comes back as None. A message is cut or escaped instead.
    """

    def register(kind: E) -> E:
        label = name or kind.__name__
        known = _by_name.get(label, kind)
        if (known.__module__, known.__qualname__) != (kind.__module__, kind.__qualname__):
            raise ValueError(f"{known!r} is already registered as {label!r}; pass another name")
        _by_name[label], _names[kind] = kind, label
        _allow_traceback(kind)
        if not _can_restore(kind) and _substitute_class(kind) is None:
            warn(f"{kind.__qualname__} cannot be restored, so workflows get StepFailed; raise a class of your own")
        return kind

    return register if kind is None else register(kind)


_SET_BY_PYTHON = ("__traceback__", "__context__", "__cause__", "__suppress_context__", "__notes__")


def _allow_traceback(kind: Any) -> None:
    """`contextlib` sets an exception's traceback, which would replace a frozen one with `FrozenInstanceError`."""
    original = kind.__setattr__
    if (
        getattr(getattr(kind, "__dataclass_params__", None), "frozen", False)
        and getattr(original, "__module__", "") != __name__
    ):

        def assign(self: BaseException, name: str, item: object) -> None:
            (BaseException.__setattr__ if name in _SET_BY_PYTHON else original)(self, name, item)

        kind.__setattr__ = assign


def name_of(kind: type[BaseException]) -> str:
    """Returns a class's name in histories."""
    return _names.get(kind, kind.__name__)


def _base(problem: BaseException) -> type[BaseException] | None:
    return next((kind for kind in type(problem).__mro__ if kind in _names), None)


def _can_restore(kind: type[BaseException]) -> bool:
    try:
        kind.__new__(kind)
    except Exception:
        return False
    return True


def _substitute_class(kind: type[BaseException]) -> type[BaseException] | None:
    covered: list[Any] = [each for each in kind.__mro__ if issubclass(each, tuple(_names))]
    return next(filter(_can_restore, covered), None)


def _restorable(problem: BaseException) -> BaseException:
    """Copies an exception that cannot be restored, such as pydantic's, into the nearest ancestor that can."""
    kind = _substitute_class(type(problem))
    if kind is None or kind is type(problem):
        return problem
    warn(f"{type(problem).__qualname__} cannot be restored, and comes back as {kind.__qualname__}")
    substitute = kind.__new__(kind)
    vars(substitute).update(vars(problem))
    with contextlib.suppress(Exception):
        _set_attributes(substitute, {name: item for name, item in _attributes(problem).items() if name != "args"})
        object.__setattr__(substitute, "args", problem.args or (str(problem),))
    return substitute


def is_registered_itself(problem: BaseException) -> bool:
    """Whether an exception's own class is registered. Version 0.2.0 recorded the value of no other."""
    return type(problem) in _names


def is_registered(problem: BaseException) -> bool:
    """Whether an exception's class, or one of its bases, is registered."""
    return _base(problem) is not None


def causes(link: BaseException | None) -> Iterator[BaseException]:
    """Yields an exception and those that it was raised from."""
    for _ in range(_CAUSES_MAX):
        if link is None:
            break
        yield link
        link = link.__cause__


def value_of(problem: BaseException, *other_causes: BaseException) -> dict[str, object] | None:
    """Returns what restores a registered exception, or the registered one that it was raised from, or a task's."""
    links = [*causes(problem), *other_causes]
    for raised in links:
        link = _restorable(raised)
        if (base := _base(link)) is not None:
            value = _members(link)
            if base is not type(link) or link is not problem:
                value[_BASE], value[_PLACE] = _names[base], [type(link).__module__, type(link).__qualname__]
            # A step may import the class, and a replay does not.
            if between := [name_of(each) for each in type(link).__mro__[1:] if base in each.__mro__[1:]]:
                value[_ANCESTORS] = between
            if raised is not problem:
                value[_WRAPPED] = name_of(type(link))
            elif link is not raised:
                value[_SUBSTITUTE] = name_of(type(link))
            if isinstance(link, Exception) and (mark := _namesakes.mark(type(link))) is not None:
                value[_MARK] = mark
                if _class_of(name_of(type(link)), value) is not type(link):
                    value[_AMBIGUOUS] = True
            return value | _lost_text(link, value)
    for link in links:
        if type(link) is TaskFailure:
            value = {"type": _cut(_escaped(str(link.type))), "message": _cut(_escaped(str(link.message)))}
            value["isRetryable"] = bool(link.is_retryable)
            return value if link is problem else value | {_WRAPPED: "TaskFailure"}
    return None


def _lost_text(problem: BaseException, value: dict[str, object]) -> dict[str, object]:
    """Returns the message, if `__str__` needs an attribute that does not come back."""
    kind = type(problem)
    try:
        if inspect.isfunction(kind.__str__):
            str(_fill(kind.__new__(kind), parse(encode(value))))
    except Exception:
        with contextlib.suppress(Exception):
            text = str(_cut(_escaped(str(problem))))
            return {_TEXT: text if _size([value, text]) <= _VALUE_BYTES_MAX else text[:_SHORT_MESSAGE_MAX]}
    return {}


def _keep_text(problem: BaseException, text: str, method: str = "__str__") -> None:
    """Python looks such a method up in the class, and a subclass would not be the type that the step has raised."""
    vars(problem)[key := _KEPT_TEXT + method] = text
    if not hasattr(original := getattr(type(problem), method), key):

        def show(self: BaseException) -> Any:
            return vars(self)[key] if key in vars(self) else original(self)

        vars(show)[key] = True
        setattr(type(problem), method, show)


def _keep_printable(problem: BaseException) -> None:
    """Falls back on the standard `repr` if a class's own needs a lost attribute. Its text may hold a secret."""
    try:
        repr(problem)
    except Exception:
        _keep_text(problem, BaseException.__repr__(problem), "__repr__")


def _members(problem: BaseException) -> dict[str, object]:
    value = _encodable(problem, _attributes(problem))
    if dataclasses.is_dataclass(problem):
        if (rebuilt := _rebuilt(problem, value)) is not None:
            added = dict(_added(problem, vars(rebuilt), value))
            added |= _own_arguments(problem, rebuilt.args, value | added)
            if added:
                value = _encodable(problem, value | {_ADDED: _with_types(type(problem), _encodable(problem, added))})
            if _DROPPED not in value:
                _warn_of_private(problem, vars(rebuilt))
                return value
        value = _encodable(problem, _attributes(problem) | _public(problem))
        value |= _own_arguments(problem, (), value)
        value.setdefault(_DROPPED, [])
    _warn_of_private(problem, value)
    return _with_types(type(problem), value)


def _own_arguments(problem: BaseException, built: tuple[object, ...], kept: dict[str, object]) -> dict[str, object]:
    """Returns a dataclass's `args`, unless its constructor or its fields give them back. Attributes take precedence."""
    fields = _attributes(problem)
    restored = built or tuple(fields.values())[: len(problem.args)]
    if "args" in fields or [*map(id, restored)] == [*map(id, problem.args)] or has_same_json(restored, problem.args):
        return {}
    # A class with its own message may hide a secret argument on purpose.
    try:
        message = str(problem)
        if not all(str(each) in message or repr(each) in message for each in problem.args):
            return {}
    except Exception:
        return {}
    room = _VALUE_BYTES_MAX - sum(_member_size(name, item) for name, item in kept.items())
    value = _encodable(problem, {"args": problem.args}, max(room, 0))
    return {} if _DROPPED in value else value


def _warn_of_private(problem: BaseException, kept: dict[str, object]) -> None:
    for name, item in vars(problem).items():
        # A dropped attribute was restored as None, for which its property may raise.
        if item is None and _is_public(type(problem), name):
            continue
        if not (name in kept or _is_exposed(problem, name) or name.startswith(("__", "_flotilla"))):
            warn(f"{type(problem).__qualname__}.{name} is private, and does not come back; make it public if needed")


def _rebuilt(problem: BaseException, fields: dict[str, object]) -> BaseException | None:
    """Copies a dataclass, if its constructor gives back its fields. `__post_init__` or a subclass may not."""
    with contextlib.suppress(Exception):
        Codec(type(problem), type(problem).__qualname__).encode(problem)
        rebuilt: BaseException = decoder(type(problem))(parse(encode(fields)))
        if encode(_attributes(rebuilt)) == encode(fields):
            return rebuilt
    return None


def _added(problem: BaseException, built: dict[str, object], fields: dict[str, object]) -> Iterator[tuple[str, object]]:
    """Yields the other attributes that a dataclass's constructor does not give back."""
    for name, item in _public(problem).items():
        if name in fields or (name in built and has_same_json(item, built[name])):
            continue
        if built.get(name) is None or isinstance(item, str | int | float | list | dict | None):
            yield name, item
        else:
            warn(f"{type(problem).__qualname__}.{name} comes back as the constructor sets it; make it a field")


def _with_types(kind: type, attributes: dict[str, object]) -> dict[str, object]:
    args = attributes.get("args")
    places = [*attributes.items(), *enumerate(args if isinstance(args, list) else [])]
    marks = {_TYPED: list(_typed(kind, attributes)), _BYTES: [place for place, item in places if type(item) is bytes]}
    return attributes | {name: marked for name, marked in marks.items() if marked}


def _typed(kind: type, attributes: dict[str, object]) -> Iterator[str]:
    """Yields the attributes that need their annotations, and that those restore. An annotation may be wrong."""
    # A library may define the types that it imports only for checkers as None.
    hints = {name: hint for name, hint in _hints(kind).items() if hint is not types.NoneType}
    for name, item in attributes.items():
        if name == "args" and isinstance(item, list) and name not in hints:
            # Bytes are restored, and an argument that repeats an attribute is read from there.
            repeated = set(map(id, attributes.values()))
            item = [each for each in item if type(each) is not bytes and id(each) not in repeated]
        payload = encode(item)
        with contextlib.suppress(Exception):
            if repr(plain := parse(payload)) == repr(item) and not any(retyped(item, plain)):
                continue
            codec = Codec(hints[name], f"{kind.__qualname__}.{name}", must_decode=True)
            if codec.encode(item) == payload and type(codec.decode(parse(payload))) is type(item):
                yield name
                continue
        if type(item) is not bytes:
            warn(
                f"{kind.__qualname__}.{name} comes back as plain JSON; annotate it with a type that restores it, "
                f"or {_REMEDY}"
            )


def _is_public(kind: type, name: str) -> bool:
    """`_code` counts if there is a property `code`. Other private attributes may be secrets."""
    return name[0] != "_" or isinstance(getattr(kind, name[1:], None), property)


def _is_exposed(problem: BaseException, name: str) -> bool:
    """A property that masks its attribute does not make it public."""
    if name[0] != "_":
        return True
    with contextlib.suppress(Exception):
        if _is_public(type(problem), name):
            item, shown = getattr(problem, name), getattr(problem, name[1:])
            is_text = isinstance(item, str | bytes) or isinstance(shown, str | bytes)
            return not is_text or shown is item or any(one in other for one in _texts(item) for other in _texts(shown))
        return not name.startswith(("__", "_flotilla")) and _is_shown(problem, getattr(problem, name))
    return False


def _is_shown(problem: BaseException, item: object) -> bool:
    """Whether a private value is no secret, because it is empty, or the arguments or the message record it anyway."""
    if dataclasses.is_dataclass(problem) or type(item) not in (str, int, types.NoneType):
        return False
    if not item:
        return True
    is_argument = any(type(each) is type(item) and each == item for each in problem.args)
    # A further copy of a long text would displace other attributes.
    if len(text := str(item)) > _CUT_MESSAGE_MAX:
        return False
    # A short secret may be part of a longer number by chance, and the end of a long message is not recorded.
    return is_argument or bool(re.search(rf"(?<!\w){re.escape(text)}(?!\w)", str(problem)[:_CUT_MESSAGE_MAX]))


def _texts(item: object) -> list[str]:
    """Returns the forms between which a property may convert."""
    if isinstance(item, enum.Enum):
        return [*_texts(item.name), *_texts(item.value), str(item).casefold()]
    return [(item.decode(errors="replace") if isinstance(item, bytes) else str(item)).strip().casefold()]


def _public(problem: BaseException) -> dict[str, object]:
    return {name: item for name, item in vars(problem).items() if _is_exposed(problem, name)}


def _slots(kind: type[BaseException]) -> Iterator[str]:
    """Yields the public attributes that are not in an instance's dict, such as `errno`."""
    for base in kind.__mro__:
        for name, item in vars(base).items():
            if isinstance(item, types.MemberDescriptorType) and _is_public(kind, name):
                yield name


def _attributes(problem: BaseException) -> dict[str, object]:
    if dataclasses.is_dataclass(problem):
        return {field.name: getattr(problem, field.name, None) for field in dataclasses.fields(problem)}
    names = (name for name in _slots(type(problem)) if _is_exposed(problem, name))
    slots = {name: item for name in names if (item := getattr(problem, name, None)) is not None}
    return _django_errors.flattened(problem, slots | _public(problem) | {"args": problem.args})


def snapshot(problem: BaseException | None) -> dict[str, str]:
    """Returns the JSON of a registered exception's attributes, to notice when a handler changes them."""
    written = {}
    if problem is not None and is_registered(problem):
        for name, item in (_attributes(problem) | _public(problem)).items():
            with contextlib.suppress(Unencodable):
                written[name] = encode(item).decode()
    return written


def _is_parsable(plain: object, depth: int = 0) -> bool:
    """Whether the engine accepts this JSON, whose objects are tuples of pairs. It would otherwise drop the class."""
    if depth > _DEPTH_MAX:
        return False
    if isinstance(plain, tuple):
        return len(dict(plain)) == len(plain) and all(_is_parsable(item, depth + 1) for _, item in plain)
    if isinstance(plain, list):
        return all(_is_parsable(item, depth + 1) for item in plain)
    return not isinstance(plain, int) or -(2**63) <= plain < 2**64 or Decimal(repr(float(plain))) == plain


def _size(item: object) -> int:
    with contextlib.suppress(Unencodable, OverflowError, RecursionError):
        payload = encode(item)
        if len(payload) > _VALUE_BYTES_MAX or _is_parsable(json.loads(payload, object_pairs_hook=tuple)):
            return len(payload)
    return _VALUE_BYTES_MAX + 1


def _member_size(name: str, item: object) -> int:
    return _size(item) + len(name) + 8


def _escaped(item: object) -> object:
    if isinstance(item, str) and (text := item.encode(errors="backslashreplace").decode()) != item:
        return text
    return item


def _argument(item: object, place: str) -> object:
    """Returns what is recorded of a positional argument."""
    item = _django_errors.evaluated(item)
    if isinstance(item, str) or _size(item) <= _VALUE_BYTES_MAX:
        return _escaped(item)
    with contextlib.suppress(Exception):
        # An error of `requests`, for example, has only the exception that it wraps.
        if isinstance(item, BaseException):
            text = _escaped(str(item))
            warn(f"{place} comes back as its message: an exception is not JSON")
            return text
    warn(f"{place} comes back as None: it is too large or not JSON")
    return None


def _cut(item: object) -> object:
    return item[: _CUT_MESSAGE_MAX - 1] + "…" if isinstance(item, str) and len(item) > _CUT_MESSAGE_MAX else item


def _shortened(problem: BaseException, name: str, item: object) -> object:
    """Cuts an attribute that holds the message. Other data would mislead if a part were missing."""
    if name == "args" and isinstance(item, list):
        return [_cut(each) for each in item]
    with contextlib.suppress(Exception):
        if name == "message" or (isinstance(item, str) and item == _escaped(str(problem))):
            return _cut(item)
    return item


def _encodable(
    problem: BaseException, attributes: dict[str, object], room: int = _VALUE_BYTES_MAX
) -> dict[str, object]:
    """Drops what has no JSON form, and then cuts or drops the largest attributes until the rest fits."""
    owner = type(problem).__qualname__
    attributes = {name: _escaped(_django_errors.evaluated(item)) for name, item in attributes.items()}
    if isinstance(args := attributes.get("args"), tuple):
        attributes["args"] = [_argument(each, f"{owner}.args[{index}]") for index, each in enumerate(args)]
    sizes = {name: _member_size(name, item) for name, item in attributes.items()}
    dropped: list[str] = []
    while sum(sizes.values()) > room:
        largest = max(sizes, key=sizes.__getitem__)
        attributes[largest] = _shortened(problem, largest, attributes[largest])
        if (size := _member_size(largest, attributes[largest])) < sizes[largest]:
            sizes[largest] = size
            warn(f"{owner}.{largest} is cut to {_CUT_MESSAGE_MAX} characters: it is too large")
            continue
        dropped.append(largest)
        del sizes[largest]
        if largest != _ADDED:
            without_args = "as the fields give them" if dataclasses.is_dataclass(problem) else "empty"
            result = without_args if largest == "args" else "as None"
            warn(f"{owner}.{largest} comes back {result}: it is too large or not JSON; {_REMEDY}")
    return {name: attributes[name] for name in sizes} | ({_DROPPED: dropped} if dropped else {})


def _subclass(base: type[Exception], name: str, place: list[str]) -> type[Exception]:
    """Returns the subclass of that name, or else the base. Its module and qualified name decide among several."""
    family = [base]
    for kind in family:
        family += kind.__subclasses__()
    found = {(kind.__module__, kind.__qualname__): kind for kind in family if name_of(kind) == name}
    for index, part in reversed(list(enumerate(place))):
        found = {key: kind for key, kind in found.items() if key[index] == part} or found
    return next(iter(found.values())) if len(found) == 1 else base


def is_known(cause: dict[str, Any]) -> bool:
    """Whether the class of a recorded exception, or its base, is registered."""
    marks = cause["value"] if isinstance(cause["value"], dict) else {}
    return marks.get(_BASE, cause["type"]) in _by_name


def is_ambiguous(cause: dict[str, Any] | None) -> bool:
    """Whether the process that recorded an exception would have restored it as another class of its name."""
    return cause is not None and isinstance(cause["value"], dict) and _AMBIGUOUS in cause["value"]


def _class_of(name: str, marks: dict[str, Any]) -> type[Exception] | None:
    if _BASE not in marks:
        kind = _by_name.get(name)
    elif (kind := _by_name.get(marks[_BASE])) is not None:
        names = [marks.get(_WRAPPED) or marks.get(_SUBSTITUTE, name), *marks.get(_ANCESTORS, [])]
        found = [_subclass(kind, each, marks.get(_PLACE, [])) for each in names]
        kind = next((each for each in found if each is not kind), kind)
    return None if kind is None else _namesakes.choose(kind, marks.get(_MARK))


def restore(cause: dict[str, Any] | None) -> tuple[BaseException | None, bool]:
    """Returns a recorded exception, and whether another one wrapped it.

    Raises `DecodingError` if its class has changed since it was recorded.
    """
    if cause is None:
        return None, False
    name, value = cause["type"], cause["value"]
    marks = value if isinstance(value, dict) else {}
    kind = _class_of(name, marks)
    if kind is None:
        is_task = marks.get(_WRAPPED, name) == "TaskFailure" and marks.keys() >= {"type", "message"}
        return (TaskFailure(marks["type"], marks["message"], marks.get("isRetryable", True)) if is_task else None), True
    try:
        # The parameters of __init__ often differ from `args`.
        blank = kind.__new__(kind)
    except (ValueError, TypeError):
        # No value of such a class can be restored, so the first execution has not seen one either.
        return None, False
    if (local := _localized(kind, marks)) != marks:
        try:
            return convert(lambda value: _fill(kind.__new__(kind), value), local), _WRAPPED in marks
        except DecodingError:
            # Earlier versions ignored these fields, so they must not pause a run.
            warn(f"{kind.__qualname__} comes back without the fields that Java has recorded; check their types")
    try:
        return convert(lambda value: _fill(blank, dict(value)), value), _WRAPPED in marks
    except DecodingError as problem:
        raise DecodingError(f"the class {name} does not fit: {problem}") from None


def _localized(kind: type, value: dict[str, Any]) -> dict[str, Any]:
    """Moves the fields and the message of a Java exception to where Python records them."""
    for annex in _JAVA_FIELDS:
        value = value | value.get(annex, {})
    omits_args = dataclasses.is_dataclass(kind) or _DROPPED in value or _django_errors.MEMBER in value
    if "message" in value and not omits_args:
        return {"args": [value["message"]]} | value
    return value


def _fill(blank: BaseException, members: dict[str, Any]) -> BaseException:
    # The constructor is bypassed if the value has this member, even an empty one.
    if dataclasses.is_dataclass(blank) and _DROPPED not in members:
        blank = decoder(type(blank))({name: item for name, item in members.items() if name[0] != "$"})
        if "args" in (added := dict(members.get(_ADDED, {}))):
            _take_arguments(blank, added)
        _set_attributes(blank, added)
    else:
        _take_arguments(blank, members)
        _django_errors.fill(blank, members.get(_django_errors.MEMBER))
        _set_attributes(blank, members)
        _error_defaults.fill(blank)
    if dataclasses.is_dataclass(blank) and not blank.args:
        object.__setattr__(blank, "args", tuple(getattr(blank, each.name, None) for each in dataclasses.fields(blank)))
    if _TEXT in members:
        _keep_text(blank, members[_TEXT])
    _keep_printable(blank)
    _allow_traceback(type(blank))
    return blank


def _take_arguments(problem: BaseException, members: dict[str, Any]) -> None:
    args = tuple(
        decoder(bytes)(item) if index in members.get(_BYTES, []) else item
        for index, item in enumerate(members.pop("args", ()))
    )
    # The class may be frozen.
    object.__setattr__(problem, "args", args)


def _set_attributes(problem: BaseException, members: dict[str, Any]) -> None:
    hints, slots, typed = _hints(type(problem)), set(_slots(type(problem))), members.get(_TYPED, [])
    for name, item in (members | dict.fromkeys(members.get(_DROPPED, []))).items():
        if name[0] != "$":
            plain = bytes if name in members.get(_BYTES, []) else Any
            item = convert(decoder(hints.get(name, plain) if name in typed else plain), item)
            with contextlib.suppress(AttributeError, TypeError):
                object.__setattr__(problem, name, item) if name in slots else vars(problem).update({name: item})


def _hints(kind: type) -> dict[str, Any]:
    """Returns the annotations of a class, and those of its constructor's parameters."""
    hints: dict[str, Any] = {"object": bytes} if issubclass(kind, UnicodeDecodeError) else {}
    for source in (inspect.getattr_static(kind, "__init__"), kind):
        with contextlib.suppress(Exception):
            hints |= typing.get_type_hints(source)
            if inspect.isfunction(source):
                stored = _error_defaults.stored_parameters(source).items()
                hints = {name: hints[parameter] for name, parameter in stored if parameter in hints} | hints
    return hints
