"""Keeps `model_fields_set`. The JSON of a patch holds its defaults, and a further member lists the unset ones.

Only a client's start and a step's result have such lists. The engine compares messages and the inputs of children with
earlier records, and other languages may read them as maps.
"""

import dataclasses
import functools
import json
from collections import deque
from collections.abc import Iterator, Mapping
from typing import Any, TypeVar

from . import _converters
from ._encoding import encode, warn
from .errors import Unencodable

T = TypeVar("T")

# `mark_unset` escapes this prefix in a step's own data.
_MEMBER = "$flotilla.unset.defaults"
MARK = encode(_MEMBER)
# The lists must not push a value over the default size limit.
_BYTES_MAX = 4_000_000


def listed(value: object, payload: bytes, is_upgraded: bool = False) -> bytes:
    """Adds the lists to a value's JSON. Version 0.2.0 hands a list to its model, which must then ignore it."""
    given, is_changed = json.loads(payload), False
    for kind, members, unset in list(_with_unset(value, given)):
        if is_upgraded or kind.model_config.get("extra") in (None, "ignore"):
            members[_MEMBER], is_changed = unset, True
        else:
            _warn_of_set(f"the unset {kind.__qualname__}.{unset[0]}")
    if not is_changed:
        return payload
    if len(marked := encode(given)) > _BYTES_MAX:
        warn_of_unset(value, payload)
        return payload
    return marked


def warn_of_unset(value: object, payload: bytes) -> None:
    """For JSON that gets no lists."""
    for kind, _, unset in _with_unset(value, json.loads(payload)):
        _warn_of_set(f"the unset {kind.__qualname__}.{unset[0]}")


def _with_unset(value: object, given: Any) -> Iterator[tuple[Any, dict[str, Any], list[str]]]:
    for model, members in _models(value, given):
        if unset := [name for name in _keys_in(members, type(model)) if name not in model.model_fields_set]:
            yield type(model), members, unset


def _warn_of_set(what: str) -> None:
    warn(f"{what} comes back as set; if the model is a patch, pass model_dump(exclude_unset=True) instead")


def unlisted(payload: bytes) -> bytes:
    """Returns JSON without the lists."""
    if MARK not in payload:
        return payload
    return encode(
        json.loads(payload, object_pairs_hook=lambda pairs: dict(each for each in pairs if each[0] != _MEMBER))
    )


def comparable(value: object) -> str:
    """Returns a value's JSON without the lists, and with sorted keys."""
    return json.dumps(json.loads(unlisted(encode(value))), sort_keys=True)


def restored(value: T, payload: bytes) -> T:
    """Unsets the fields that a payload lists, in the value that was decoded from it."""
    if MARK in payload:
        for model, members in _models(value, json.loads(payload)):
            if type(names := members.get(_MEMBER)) is list:
                model.model_fields_set.difference_update(map(str, names))
    return value


def _models(value: Any, given: Any) -> Iterator[tuple[Any, dict[str, Any]]]:
    """Yields the models in a value with their JSON objects."""
    kind: Any = type(value)
    if type(given) not in (dict, list) or _converters.find(kind):
        return
    if getattr(kind, "__pydantic_root_model__", False):
        yield from _models(value.root, given)
    elif isinstance(value, Mapping) and type(given) is dict:
        # The engine may have sorted the members, so their positions say nothing.
        for key, item in value.items():
            written = key if type(key) is str else _written_key(key)
            yield from _models(item, given.get(written))
    elif isinstance(value, list | tuple | deque) and type(given) is list and len(value) == len(given):
        for item, source in zip(value, given, strict=True):
            yield from _models(item, source)
    elif type(given) is dict and (keys := _keys_in(given, kind)):
        # A row that SQLModel has loaded has no set fields.
        if hasattr(kind, "model_validate_json") and not kind.model_config.get("table"):
            yield value, given
        held = getattr(value, "__dict__", {})
        for name, key in keys.items():
            if type(given[key]) in (dict, list):
                yield from _models(held[name] if name in held else getattr(value, name, None), given[key])


def _written_key(key: object) -> str | None:
    try:
        return str(*json.loads(encode({key: None})))
    except Unencodable:
        return None


def _keys_in(members: dict[str, Any], kind: Any) -> dict[str, str]:
    return {name: key for name, key in _keys(kind) if key in members}


@functools.lru_cache(maxsize=1_024)
def _keys(kind: Any) -> list[tuple[str, str]]:
    """Returns each field of a model or a dataclass with the keys that it may be written under, the usual one last."""
    if hasattr(kind, "model_validate_json"):
        fields = kind.model_fields.items()
        return [(name, key) for name, field in fields for key in (name, field.serialization_alias) if key]
    return [(each.name, each.name) for each in dataclasses.fields(kind)] if dataclasses.is_dataclass(kind) else []
