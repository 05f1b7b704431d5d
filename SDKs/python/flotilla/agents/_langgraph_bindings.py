"""Tells tools of one name apart when a node runs again, because each may be bound to another customer.

A binding holds only within one execution, and is not recorded.
"""

import contextlib
import functools
import inspect
from typing import Any

from langchain_core.tools import BaseTool
from langgraph.prebuilt import ToolRuntime
from langgraph.runtime import Runtime

from .._equal_values import SCALARS
from ._captures import variables_of
from ._context import all_members, encoded_members, is_client
from ._langgraph_repeats import INTERNAL
from ._replay import digest, local

_DEPTH_MAX = 5


def _parts(value: Any) -> dict[Any, Any]:
    # The rest of these describes one run of the node.
    if isinstance(value, Runtime | ToolRuntime):
        return {"": value.context}
    if isinstance(value, dict) and isinstance(settings := value.get("configurable"), dict):
        return {name: item for name, item in settings.items() if not str(name).startswith(INTERNAL)}
    if isinstance(value, functools.partial):
        return {"": value.func, **dict(enumerate(value.args)), **value.keywords}
    if inspect.ismethod(value):
        return {"": value.__func__, "self": value.__self__}
    if isinstance(value, list | tuple):
        return dict(enumerate(value))
    if inspect.isfunction(value):
        own = inspect.unwrap(value)
        return {"": getattr(own, "__qualname__", ""), "=": getattr(own, "__defaults__", None), **variables_of(value)}
    return {} if is_client(value) or inspect.isclass(value) or inspect.ismodule(value) else all_members(value)


def _described(value: Any, depth: int) -> object:
    if type(value) in SCALARS:
        return repr(value)
    if depth == _DEPTH_MAX:
        return None

    def content() -> object:
        if not (callable(value) or isinstance(value, Runtime | ToolRuntime)) and (
            encoded := encoded_members({"": value})
        ):
            return digest(encoded)
        # Another thread may change a shared object meanwhile.
        with contextlib.suppress(RuntimeError):
            parts = [[str(name), _described(item, depth + 1)] for name, item in _parts(value).items()]
            return digest([type(value).__name__, parts])
        return None

    if inspect.isroutine(value):
        return content()
    # An object that outlives a run of the node may change, and is still the same. The entry keeps its ID unique.
    return local(("binding", id(value)), lambda: (value, content()))[1]


def binding_of(tool: BaseTool, is_local: bool) -> object:
    """Stands for a tool beyond its name. One that workflow code has declared is a new object in each run of a node."""
    if not is_local:
        return id(tool)
    return _described(getattr(tool, "coroutine", None) or getattr(tool, "func", None) or tool, 0)
