"""Records a value with the names of its classes, if it has no annotation to decode it."""

import collections
import contextlib
import dataclasses
import functools
import importlib
import inspect
import typing
from collections.abc import Collection, Iterable, Mapping
from datetime import timezone
from enum import Enum
from types import ModuleType
from typing import Any

from pydantic import BaseModel

from .. import _converters
from .._decoding import convert, decoder, parse
from .._differences import walk
from .._encoding import encode
from .._equal_values import has_zone
from .._execution import running
from .._guard import allow_io
from ._aliases import copied, parts_of

_SEQUENCES: dict[str, Any] = {"list": list, "tuple": tuple, "set": set}
_CONSTANT = ModuleType | str | int | float | Enum | None
_MAPPINGS = (collections.Counter, collections.OrderedDict, collections.defaultdict)


def _name_of(declared: Any) -> str:
    return f"{declared.__module__}:{declared.__qualname__}"


def _named(name: str) -> Any:
    module, _, path = name.partition(":")
    # Only the tool may have imported the module, and a replay does not run it.
    with contextlib.suppress(ImportError, AttributeError), allow_io():
        return functools.reduce(getattr, path.split("."), importlib.import_module(module))
    return None


def _fields_of(part: object) -> dict[str, object] | None:
    if isinstance(part, BaseModel):
        return {name: vars(part).get(name) for name, field in type(part).model_fields.items() if not field.exclude}
    return parts_of(part) if dataclasses.is_dataclass(part) else None


def _with_offsets(parts: Iterable[Any]) -> dict[int, Any]:
    """Replaces the times in an hour that their zone repeats or skips, by ID. Those equal no time of another zone."""
    pairs = ((each, each.replace(tzinfo=timezone(each.utcoffset()), fold=0)) for each in parts if has_zone(each))
    return {id(each): fixed for each, fixed in pairs if each != fixed}


def behaves_alike(value: object, back: object, kept: Collection[int] = ()) -> bool:
    """Whether a restored value is equal, and its containers act in the same way. `kept` has IDs that do not count."""

    def traits(part: object) -> object:
        factory = getattr(part, "default_factory", None)
        return type(part), getattr(part, "maxlen", None), factory if isinstance(factory, type) else bool(factory)

    parts = [*walk(value)]
    if offsets := _with_offsets(part for _, part in parts):
        value, back = copied(value, offsets), copied(back, _with_offsets(part for _, part in walk(back)))
        parts, kept = [*walk(value)], {*kept, *(id(offsets[each]) for each in kept if each in offsets)}
    special = [each for each in parts if isinstance(each[1], (*_MAPPINGS, collections.deque))]
    # The application's `==` may ignore fields.
    objects = [(path, fields) for path, part in parts if (fields := _fields_of(part))]
    # An enum may equal its plain value.
    enums = [each for each in parts if isinstance(each[1], Enum)]
    returned = dict(walk(back)) if special or objects or enums else {}
    return (
        back == value
        and all(type(returned.get(path, part)) is type(part) for path, part in enums)
        and all(id(part) in kept or traits(part) == traits(returned.get(path, part)) for path, part in special)
        and all(path not in returned or fields == _fields_of(returned[path]) for path, fields in objects)
    )


def _factory(factory: Any) -> Any:
    """A lambda has no name, so its product stands for it."""
    with contextlib.suppress(AttributeError):
        if _named(name := _name_of(factory)) is factory:
            return {"name": name}
    used = inspect.getclosurevars(factory)[:2] if inspect.isfunction(factory) else ()
    is_stateless = all(callable(each) or isinstance(each, _CONSTANT) for names in used for each in names.values())
    with contextlib.suppress(RecursionError):
        if is_stateless and (product := factory()) == factory():
            return {"product": with_classes(product)}
    raise TypeError("the factory of a defaultdict must be a class or a function of a module")


def with_classes(value: Any, kept: Collection[int] = ()) -> Any:
    """Returns JSON for `from_classes`. The dicts whose IDs are `kept` become plain ones."""
    if value is None or (kind := type(value)) in (str, int, float, bool):
        return value
    if isinstance(value, dict) or (isinstance(value, Mapping) and id(value) in kept):
        plain: dict[str, Any] = {"dict": [[with_classes(key), with_classes(item, kept)] for key, item in value.items()]}
        if isinstance(value, _MAPPINGS) and id(value) not in kept:
            factory = getattr(value, "default_factory", None)
            plain |= {"class": _name_of(kind)} | ({"factory": _factory(factory)} if factory else {})
        return plain
    if kind in _SEQUENCES.values():
        return {kind.__name__: [with_classes(each, kept) for each in value]}
    if kind is collections.deque:
        return {"deque": [with_classes(each, kept) for each in value], "maxlen": value.maxlen}
    if isinstance(value, tuple) and (items := parts_of(value)) is not None and _named(_name_of(kind)) is kind:
        return {"class": _name_of(kind), "items": [with_classes(each, kept) for each in items.values()]}
    plain = {"class": _name_of(kind), "value": parse(encode(value))}
    if not isinstance(value, tuple) and (parts := parts_of(value)):
        try:
            back = parts_of(from_classes(plain)) or {}
        except (ValueError, TypeError):
            # An annotation may name a class that only a type checker imports.
            if _is_plain_dataclass(value):
                return {
                    "class": plain["class"],
                    "members": {key: with_classes(each, kept) for key, each in parts.items()},
                }
            return plain
        with contextlib.suppress(ValueError, TypeError):
            # A field that the JSON lacks may hold a secret.
            lossy = [
                key for key in parts if key in plain["value"] and not behaves_alike(parts[key], back.get(key), kept)
            ]
            plain |= {"fields": {key: with_classes(parts[key], kept) for key in lossy}} if lossy else {}
    return plain


def _is_plain_dataclass(value: object) -> bool:
    """Whether the JSON of a value has just its fields."""
    return dataclasses.is_dataclass(value) and _converters.find(type(value)) is None


def _constructed(kind: Any, members: dict[str, object]) -> object:
    late = {
        each.name: members.pop(each.name) for each in dataclasses.fields(kind) if not each.init and each.name in members
    }
    value = kind(**members)
    for name, item in late.items():
        object.__setattr__(value, name, item)
    return value


def from_classes(plain: Any, step: str = "tool") -> Any:
    """Returns the value. Raises `ValueError` or `TypeError` if a class is missing, or does not fit."""
    inner = functools.partial(from_classes, step=step)
    if not isinstance(plain, dict):
        return plain
    kind: Any = _named(plain["class"]) if "class" in plain else dict
    if not isinstance(kind, type):
        raise TypeError(f"a tool has left a value of the class {plain['class']}, which this code lacks")
    if "dict" in plain:
        mapping = kind()
        if factory := plain.get("factory"):
            product = functools.partial(from_classes, factory.get("product"))
            mapping.default_factory = _named(factory["name"]) if "name" in factory else product
        mapping.update({inner(key): inner(item) for key, item in plain["dict"]})
        return mapping
    if "deque" in plain:
        return collections.deque(map(inner, plain["deque"]), plain["maxlen"])
    if "items" in plain:
        return typing.cast(Any, kind)._make(map(inner, plain["items"]))
    if "members" in plain:
        return _constructed(kind, {name: inner(item) for name, item in plain["members"].items()})
    if "class" in plain:
        value = convert(decoder(kind), plain["value"])
        for name, item in plain.get("fields", {}).items():
            object.__setattr__(value, name, inner(item))
        if (execution := running()) is not None:
            execution.compare("step", step, encode(plain["value"]), value)
        return value
    ((name, items),) = plain.items()
    return _SEQUENCES[name](map(inner, items))
