"""Encodes values, options and durations as JSON."""

import base64
import contextlib
import dataclasses
import enum
import functools
import json
import logging
import math
from collections import deque
from collections.abc import Callable, Mapping, Set
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from pathlib import PurePath
from typing import Any
from uuid import UUID

from . import _converters, _pydantic
from ._signatures import signature_of
from .errors import InvalidInput, Unencodable

#: Seconds, or a `timedelta`.
Duration = float | timedelta

_DATA = (list, dict, set, tuple, str, bytes, int, float, Decimal, date, timedelta, UUID, enum.Enum)
_SECONDS_MAX = 36_500 * 86_400
_MASK = b'"**********"'

log = logging.getLogger("flotilla")


@functools.lru_cache(maxsize=1_024)
def warn(text: str, subject: str = "") -> None:
    """Logs a text once for each subject."""
    log.warning("%s", text)


def _as_dict(mapping: Mapping[Any, Any]) -> dict[Any, Any]:
    plain = dict(mapping)
    # A mapping that ignores case equals its dict, so no comparison finds the loss.
    with contextlib.suppress(Exception):
        if (key := next(iter(plain)).swapcase()) not in plain and key in mapping:
            warn(f"a {type(mapping).__qualname__} comes back as a dict, whose keys are case-sensitive; lowercase them")
    return plain


def _simplify(value: Any, by_alias: bool = True, omits_unset: bool = False) -> Any:
    """Converts the outermost layer of a value that `json` does not know."""
    if converter := _converters.find(type(value)):
        return converter.encode(value)
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    if isinstance(value, enum.Enum):
        return value.value
    if isinstance(value, date | time):
        return value.isoformat().replace("+00:00", "Z")
    if isinstance(value, timedelta):
        return value.total_seconds()
    if isinstance(value, UUID | Decimal | PurePath):
        return str(value)
    if isinstance(value, bytes | bytearray):
        return base64.b64encode(value).decode()
    if isinstance(value, Set):
        # The order of a set differs between processes.
        return sorted(value, key=encode)
    if isinstance(value, Mapping):
        return _as_dict(value)
    if isinstance(value, deque | range):
        return list(value)
    if _pydantic.owns(type(value)):
        return _pydantic.dump(value, by_alias, omits_unset, encode)
    raise _converters.refusal(type(value))


def _with_plain_keys(value: Any, simplify: Callable[[Any], Any], path: str = "", outer: tuple[int, ...] = ()) -> Any:
    if value is None or isinstance(value, str | int) or (isinstance(value, float) and math.isfinite(value)):
        return value
    if id(value) in outer:
        raise ValueError(f"{path.lstrip('.') or 'it'} points back at a value that contains it; store an ID instead")
    outer += (id(value),)
    if isinstance(value, dict):
        if any(isinstance(key, tuple) for key in value):
            raise ValueError(f"{path.lstrip('.') or 'it'} has a tuple as a key; use a string, or a list of pairs")
        return {
            _with_plain_keys(key, simplify, path): _with_plain_keys(item, simplify, f"{path}.{key}", outer)
            for key, item in value.items()
        }
    if isinstance(value, list | tuple):
        return [_with_plain_keys(item, simplify, f"{path}[{index}]", outer) for index, item in enumerate(value)]
    try:
        if isinstance(value, float):
            raise ValueError(f"JSON has no {value}; use None or a string")
        simple = simplify(value)
    except Exception as error:
        raise ValueError(f"at {path.lstrip('.')}: {error}" if path else str(error)) from None
    return _with_plain_keys(simple, simplify, path, outer)


@functools.cache
def encoder(
    by_alias: bool = True, omits_unset: bool = False, refuses_secrets: bool = True
) -> Callable[[object], bytes]:
    """Returns a function like `encode`. The arguments concern pydantic's models."""
    simplify = functools.partial(_simplify, by_alias=by_alias, omits_unset=omits_unset)
    dump = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=simplify).encode

    def encode(value: object) -> bytes:
        if value is None:
            return b"null"
        try:
            if type(value) is int:
                return b"%d" % value
            try:
                payload = dump(value).encode()
            except (TypeError, ValueError):
                # `json` has no hook for keys such as enums and dates, and its errors name no member.
                payload = dump(_with_plain_keys(value, simplify)).encode()
            if refuses_secrets and _MASK in payload:
                _refuse_secrets(value, payload)
            return payload
        except Exception as error:
            raise Unencodable(f"a value of type {type(value).__qualname__} cannot be encoded: {error}") from None

    return encode


#: Returns a value's JSON, or raises `Unencodable`.
encode = encoder()


@functools.lru_cache(maxsize=1_024)
def _has_init_variables(kind: Any) -> bool:
    return len(signature_of(kind.__post_init__).parameters) > 1


def members_of(value: Any) -> dict[str, Any] | None:
    """Returns the fields of a dataclass, a NamedTuple or a pydantic model by name."""
    kind = type(value)
    if dataclasses.is_dataclass(kind):
        # `__post_init__` may add data. Other attributes are clients, locks and the like.
        added = getattr(value, "__dict__", {}).items() if hasattr(kind, "__post_init__") else ()
        # A private attribute is derived from the fields, unless an `InitVar` feeds it.
        return {
            name: item
            for name, item in added
            if isinstance(item, _DATA) and (name[0] != "_" or _has_init_variables(kind)) and not hasattr(kind, name)
        } | {field.name: getattr(value, field.name) for field in dataclasses.fields(kind)}
    if hasattr(kind, "model_validate_json"):
        fields = {name: getattr(value, name, None) for name in kind.model_fields}
        return fields | (value.model_extra or {}) | _pydantic.private_data(value)
    return (
        dict(zip(kind._fields, value, strict=False)) if isinstance(value, tuple) and hasattr(kind, "_fields") else None
    )


def _refuse_secrets(value: Any, payload: bytes, path: str = "") -> None:
    """Raises if a secret became asterisks. `payload` is the JSON of the innermost field of a model around the value."""
    if hasattr(type(value), "get_secret_value"):
        if _MASK in payload:
            raise ValueError(
                f"{path.lstrip('.') or 'it'} is a {type(value).__qualname__}, which would arrive as asterisks; "
                "pass the secret's name and look it up in the step, or declare a str and encrypt payloads"
            )
    elif hasattr(type(value), "model_validate_json"):
        for name, item in (members_of(value) or {}).items():
            written = value.model_dump_json(include=None if value.__pydantic_root_model__ else {name})
            # An excluded field may point back at its owner.
            if _MASK in written.encode():
                _refuse_secrets(item, written.encode(), f"{path}.{name}")
    elif isinstance(value, Mapping) or (dataclasses.is_dataclass(value) and not _converters.find(type(value))):
        for name, item in (value if isinstance(value, Mapping) else _simplify(value)).items():
            _refuse_secrets(item, payload, f"{path}.{name}")
    elif isinstance(value, list | tuple | deque | Set):
        for index, item in enumerate(value):
            _refuse_secrets(item, payload, f"{path}[{index}]")


def checked_attributes(attributes: Mapping[str, object] | None) -> Mapping[str, object] | None:
    """Returns a run's attributes. Bytes are only logged, because version 0.2.0 accepted them."""
    for name, value in attributes.items() if isinstance(attributes, Mapping) else ():
        if isinstance(value, bytes | bytearray):
            warn(f"attribute {name!r} becomes Base64, because its value is bytes; pass a str")
    return attributes


def assignment(name: object, value: object) -> str:
    """Returns `name=value` with the texts that JSON has for them. Formatting gives others for enums and times."""
    return "=".join(
        f"{json.loads(encode(part)) if isinstance(part, enum.Enum | datetime | time | timedelta | bytes) else part}"
        for part in (name, value)
    )


def present(**members: object) -> dict[str, Any]:
    """Returns the members that are not None."""
    return {name: value for name, value in members.items() if value is not None}


def options(**members: object) -> bytes:
    """Returns the options of a frame."""
    given = present(**members)
    return encode(given) if given else b""


def seconds(length: Duration) -> float:
    """Returns a duration in seconds, clamped to the range of the engine."""
    value = length.total_seconds() if isinstance(length, timedelta) else length
    if not isinstance(value, int | float) or value != value:
        raise InvalidInput(f"a duration must be a number of seconds or a timedelta, not {length!r}")
    return min(max(value, 0), _SECONDS_MAX)


def duration(length: Duration | None) -> str | None:
    """Returns a duration as the engine's text, in whole milliseconds."""
    if length is None:
        return None
    value = seconds(length)
    return f"{max(round(value * 1000), 1 if value else 0)}ms"


def moment(when: datetime | None) -> str | None:
    """Returns a time as RFC 3339."""
    if when is None:
        return None
    if when.utcoffset() is None:
        raise InvalidInput(f"{when} has no time zone; use datetime.UTC or a ZoneInfo")
    return when.isoformat()
