"""Finds the members of recorded JSON that a deploy has renamed or removed. Validation drops them without an error."""

import contextlib
import functools
import itertools
from collections.abc import Iterator
from typing import Any, NamedTuple

from pydantic import RootModel
from pydantic_core import to_jsonable_python

from .._defaults import _fields_with_extra
from .._encoding import encode
from .._execution import running
from ._aliases import parts_of

_DEPTH_MAX = 20
_VARIANTS_MAX = 500


def check_result(step: str, recorded: object, restored: object, *, by_alias: bool = True) -> None:
    """Has the engine apply its rules for a step's result. `by_alias` is as for the recorded JSON."""
    if (execution := running()) is not None:
        # The application's serializers and computed fields may raise anything.
        with contextlib.suppress(Exception):
            plain = to_jsonable_python(restored, by_alias=by_alias, bytes_mode="base64")
            execution.compare("step", step, encode(recorded), plain)


def as_read(value: Any, given: Any) -> Any:
    """Returns the part of JSON that its validated value has read, with the fields that the JSON lacks."""
    value = value.root if isinstance(value, RootModel) else value
    if isinstance(given, list) and isinstance(value, list | tuple) and len(value) == len(given):
        return [*map(as_read, value, given)]
    if isinstance(given, dict) and isinstance(value, dict):
        # Validation may convert keys, and a TypedDict drops unknown ones.
        pairs = zip(given, value.values(), strict=False) if given.keys().isdisjoint(value) else value.items()
        return {key: as_read(item, given[key]) if key in given else _filled(item) for key, item in pairs}
    if not (isinstance(given, dict) and (fields := _fields_with_extra(value))):
        return given
    read = {}
    for name, field in fields.items():
        key, member = next(filter(given.__contains__, field.keys), None), getattr(value, name, None)
        read[key or name] = _filled(member) if key is None else as_read(member, given[key])
    return read


def _filled(member: object) -> object:
    """The engine only tells empty members from those that a validator has migrated."""
    return member if isinstance(member, str | int | float | None) else None if parts_of(member) == {} else True


def ignored(given: object, plain: object, depth: int = 0) -> dict[str, Any]:
    """Returns the tree of the keys in `given` that the result of `as_read` lacks. None marks such a key."""
    if isinstance(given, list) and isinstance(plain, list):
        pairs = [(str(index), *each) for index, each in enumerate(zip(given, plain, strict=False))]
        return {key: inner for key, one, other in pairs if (inner := ignored(one, other, depth + 1))}
    if not (isinstance(given, dict) and isinstance(plain, dict)) or depth > _DEPTH_MAX:
        return {}
    trees = {key: ignored(item, plain[key], depth + 1) if key in plain else None for key, item in given.items()}
    return {key: tree for key, tree in trees.items() if tree != {}}


def without(given: Any, tree: dict[str, Any]) -> Any:
    """Drops the keys that `ignored` has found."""
    if tree and isinstance(given, list):
        return [without(item, tree.get(str(index)) or {}) for index, item in enumerate(given)]
    if tree and isinstance(given, dict):
        return {key: without(item, tree.get(key, {})) for key, item in given.items() if tree.get(key, {}) is not None}
    return given


class Unknown(NamedTuple):
    """An argument that the schema of its tool lacks, or one that it requires and the call lacks."""

    path: str
    #: Whether the schema has another one beside it, which the call lacks.
    is_replaced: bool
    is_missing: bool = False


def _target(reference: str, root: Any) -> Any:
    return functools.reduce(lambda outer, name: outer.get(name, {}), reference.split("/")[1:], root)


def _variants(schema: Any, root: Any, depth: int = 0) -> Iterator[dict[str, Any]]:
    if not isinstance(schema, dict) or depth > _DEPTH_MAX:
        yield {}
    elif isinstance(reference := schema.get("$ref"), str):
        yield from _variants(_target(reference, root), root, depth + 1)
    elif options := [each for key in ("anyOf", "oneOf", "allOf") for each in schema.get(key) or ()]:
        for each in options:
            yield from _variants(each, root, depth + 1)
    else:
        yield schema


def _is_joined(schemas: list[Any], root: Any) -> bool:
    """Whether some variants of those schemas add up, and are no alternatives."""
    pending = list(schemas)
    for schema in itertools.islice(pending, _VARIANTS_MAX):
        if isinstance(schema, dict):
            if "allOf" in schema:
                return True
            pending += [_target(schema["$ref"], root)] if isinstance(schema.get("$ref"), str) else []
            pending += [each for key in ("anyOf", "oneOf") for each in schema.get(key) or ()]
    return False


def _fitting(given: dict[str, Any], objects: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """Returns the classes of a union that a value is meant for: by its tag, and then by its keys."""

    def rank(schema: dict[str, Any]) -> tuple[bool, int]:
        if (fields := schema.get("properties")) is None:
            return True, len(given)
        tags = {key: each["const"] for key, each in fields.items() if isinstance(each, dict) and "const" in each}
        known = len(given) if schema.get("additionalProperties") else len(fields.keys() & given.keys())
        return all(given.get(key, tag) == tag for key, tag in tags.items()), known

    best = max(map(rank, objects))
    fitting = [each for each in objects if rank(each) == best]
    # If none has all the keys, the first loses some.
    return fitting if best[1] == len(given) else fitting[:1]


def _unknown(given: object, schemas: list[Any], root: Any, path: str) -> Iterator[Unknown]:
    # A union may refer to itself.
    variants = [*itertools.islice((each for schema in schemas for each in _variants(schema, root)), _VARIANTS_MAX)]
    if isinstance(given, list) and (items := [each["items"] for each in variants if "items" in each]):
        for each in given:
            yield from _unknown(each, items, root, path)
    for place, item in enumerate(given if isinstance(given, list) else ()):
        if items := [each["prefixItems"][place] for each in variants if place < len(each.get("prefixItems", ()))]:
            yield from _unknown(item, items, root, path)
    objects = [each for each in variants if each.get("type", "object") == "object"]
    if isinstance(given, dict) and objects:
        objects = objects if _is_joined(schemas, root) else _fitting(given, objects)
        fields = [each.get("properties") for each in objects]
        others = [each["additionalProperties"] for each in objects if each.get("additionalProperties")]
        for key, item in given.items() if None not in fields or others else ():
            if own := [each[key] for each in fields if each and key in each] or others:
                yield from _unknown(item, own, root, f"{path}{key}.")
            elif item is not None:
                yield Unknown(path + key, any(name not in given for each in fields for name in each or ()))
        for key in objects[0].get("required", ()) if len(objects) == 1 else ():
            # A strict schema also requires the arguments that have defaults.
            if key not in given and "default" not in (fields[0] or {}).get(key, {}):
                yield Unknown(path + key, is_replaced=True, is_missing=True)


def unknown_arguments(arguments: object, schema: object) -> list[Unknown]:
    """Returns those that do not fit a JSON schema. An MCP server may send any schema."""
    with contextlib.suppress(AttributeError, LookupError, TypeError, RecursionError):
        return [*dict.fromkeys(_unknown(arguments, [schema], schema, ""))]
    return []
