"""Tells tools of one name apart when a node runs again, because each may be bound to another customer.

A binding holds only within one execution, and is not recorded.
"""

import collections
import contextlib
import functools
import inspect
import itertools
import numbers
from datetime import date, time, timedelta
from enum import Enum
from pathlib import PurePath
from typing import Any
from uuid import UUID

from langchain_core.tools import BaseTool
from langgraph.prebuilt import ToolRuntime
from langgraph.runtime import Runtime

from .._equal_values import SCALARS
from ._captures import variables_of
from ._context import all_members, is_client
from ._langgraph_repeats import INTERNAL
from ._replay import digest, local

_DEPTH_MAX, _WIDTH_MAX = 6, 1_000
_VALUES = (str, bytes, numbers.Number, Enum, UUID, date, time, timedelta, PurePath)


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
    if isinstance(value, list | tuple | set | frozenset | collections.deque):
        return dict(enumerate(sorted(value, key=hash) if isinstance(value, set | frozenset) else value))
    if inspect.isfunction(value):
        own = inspect.unwrap(value)
        return {"": getattr(own, "__qualname__", ""), "=": getattr(own, "__defaults__", None), **variables_of(value)}
    return {} if is_client(value) or inspect.isclass(value) or inspect.ismodule(value) else all_members(value)


def _described(value: Any, depth: int) -> object:
    if type(value) in SCALARS or isinstance(value, _VALUES):
        return repr(value)
    if depth == _DEPTH_MAX:
        return None

    def content() -> object:
        # Another thread may change a shared object meanwhile.
        with contextlib.suppress(RuntimeError):
            sample = itertools.islice((parts := _parts(value)).items(), _WIDTH_MAX)
            described = [[_described(name, depth), _described(item, depth + 1)] for name, item in sample]
            return digest([type(value).__name__, len(parts), described])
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
