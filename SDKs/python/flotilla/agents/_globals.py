"""Finds the members of a context that outlive its run, and which a replay must not rewind."""

import functools
import sys
import types
from typing import Any

from ._aliases import parts_of
from ._replay import local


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


def _is_changeable(value: object) -> bool:
    return any(map(_is_changeable, value)) if isinstance(value, tuple) else parts_of(value) is not None


def global_members(context: object, members: dict[Any, Any]) -> dict[Any, Any]:
    """Returns the containers that are variables of the application's modules."""
    containers = {name: item for name, item in members.items() if _is_changeable(item)}
    if not containers:
        return {}
    package = type(context).__module__.partition(".")[0]

    def variables() -> dict[int, object]:
        # The table keeps the values alive, so that their IDs stay unique.
        return {id(item): item for each in application_modules(context) for item in list(each.values())}

    known = local(("globals", package), variables)
    return {name: item for name, item in containers.items() if id(item) in known}
