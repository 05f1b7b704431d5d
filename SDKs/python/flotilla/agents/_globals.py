"""Finds the members of a context that outlive its run, and which a replay must not rewind."""

import contextlib
import dataclasses
import functools
import sys
import types
from collections.abc import Collection
from contextvars import ContextVar
from typing import Any

from pydantic import BaseModel

from ._aliases import attributes_of, is_constant, is_mutable, parts_of
from ._outlines import is_of_application
from ._replay import local
from ._sources import package_of


@functools.lru_cache(maxsize=16)
def _application_modules(package: str, count: int) -> list[dict[str, Any]]:
    """Returns the variables of the modules that are in a package, or are not installed. `count` renews the cache."""
    found = []
    for name, module in list(sys.modules.items()):
        # A lazy module would load if it were asked for an attribute.
        if type(module) is types.ModuleType and (root := name.partition(".")[0]) not in sys.stdlib_module_names:
            found += [vars(module)] if root == package or "-packages/" not in str(vars(module).get("__file__")) else []
    return found


def application_modules(context: object) -> list[dict[str, Any]]:
    """Returns the variables of each module of the application that a context belongs to."""
    return _application_modules(type(context).__module__.partition(".")[0], len(sys.modules))


@functools.lru_cache(maxsize=16)
def _context_variables(package: str, count: int) -> list[ContextVar[Any]]:
    found = [item for each in _application_modules(package, count) for item in list(each.values())]
    for each in [*found]:
        # `isinstance` would evaluate a lazy proxy.
        kind = each if issubclass(type(each), type) else type(each)
        # The application's classes may raise anything.
        with contextlib.suppress(Exception):
            if is_of_application(kind) or package_of(kind) == package:
                found += (vars(kind) if kind is each else attributes_of(each)).values()
    return [each for each in found if type(each) is ContextVar]


def context_variables(function: object) -> list[ContextVar[Any]]:
    """Returns those of a function's application, in its modules and in their classes and objects."""
    return _context_variables(package_of(function), len(sys.modules))


def _is_changeable(value: object) -> bool:
    return any(map(_is_changeable, value)) if isinstance(value, tuple) else parts_of(value) is not None


def _variables(context: object) -> dict[int, object]:
    def find() -> dict[int, object]:
        # The table keeps the values alive, so that their IDs stay unique.
        return {id(item): item for each in application_modules(context) for item in list(each.values())}

    return local(("globals", type(context).__module__.partition(".")[0]), find)


def global_members(context: object, members: dict[Any, Any]) -> dict[Any, Any]:
    """Returns the containers that are variables of the application's modules."""
    return {name: item for name, item in members.items() if _is_changeable(item) and id(item) in _variables(context)}


def _records(values: Collection[Any]) -> list[object]:
    """Returns the dataclasses and models. `isinstance` would evaluate a lazy proxy."""
    kinds = {each for each in set(map(type, values)) if issubclass(each, BaseModel) or dataclasses.is_dataclass(each)}
    return [each for each in values if type(each) in kinds] if kinds else []


def global_objects(context: object) -> dict[int, object]:
    """Returns the dataclasses and models among those variables by their IDs, which a member may hold at any depth."""

    def find() -> dict[int, object]:
        return {id(each): each for each in _records(_variables(context).values()) if not is_constant(each)}

    return {} if context is None else local(("global objects", type(context).__module__.partition(".")[0]), find)


def constants(context: object) -> dict[int, object]:
    """Returns the frozen objects in those variables, in their classes, and in their containers."""
    variables = [item for each in application_modules(context) for item in list(each.values())]
    found = _records(variables)
    for each in variables:
        parts = vars(each) if issubclass(type(each), type) else each
        # Another thread may change a container meanwhile.
        with contextlib.suppress(RuntimeError):
            if type(parts) in (dict, types.MappingProxyType, list, tuple, set, frozenset):
                found += _records(parts.values() if hasattr(parts, "values") else parts)
    return {id(each): each for each in found if not is_mutable(each)}
