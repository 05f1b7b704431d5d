"""Tells the objects that a workflow has created from those that outlive its run."""

import asyncio
import functools
import sys
import types
from typing import Any

from .._execution import in_workflow
from ._aliases import parts_of
from ._replay import local

Lock = asyncio.Lock | asyncio.Semaphore

#: The attribute that holds a function which creates an equal lock.
_RECIPE = "_flotilla_recipe"


def _noting_workflows(initialize: Any) -> Any:
    @functools.wraps(initialize)
    def noting(self: Any, *args: Any, **kwargs: Any) -> None:
        initialize(self, *args, **kwargs)
        if in_workflow():
            kind: Any = type(self)
            setattr(self, _RECIPE, functools.partial(kind, *args, **kwargs))

    return noting


for _kind in asyncio.Lock, asyncio.Semaphore:
    _kind.__init__ = _noting_workflows(_kind.__init__)  # type: ignore[method-assign]


def own_locks(members: dict[Any, Any]) -> dict[Any, Lock]:
    """Returns the locks that workflow code has created. A step runs on another event loop, and cannot wait for them."""
    return {name: item for name, item in members.items() if isinstance(item, Lock) and hasattr(item, _RECIPE)}


def stand_in(lock: Lock) -> Any:
    """Returns an equal lock for a step."""
    return getattr(lock, _RECIPE)()


@functools.lru_cache(maxsize=1)
def _application_modules(count: int) -> list[dict[str, Any]]:
    # A lazy module would load if it were asked for an attribute.
    spaces = [
        vars(each)
        for name, each in list(sys.modules.items())
        if type(each) is types.ModuleType and name.partition(".")[0] not in sys.stdlib_module_names
    ]
    return [each for each in spaces if "-packages/" not in str(each.get("__file__"))]


def global_members(members: dict[Any, Any]) -> dict[Any, Any]:
    """Returns the containers that are variables of the application's modules, and which a replay must not rewind."""
    if not (
        containers := {
            name: item for name, item in members.items() if parts_of(item) is not None and type(item) is not tuple
        }
    ):
        return {}
    modules = _application_modules(len(sys.modules))
    # The table keeps the values alive, so that their IDs stay unique.
    known = local("globals", lambda: {id(item): item for each in modules for item in list(each.values())})
    return {name: item for name, item in containers.items() if id(item) in known}
