"""Describes what a call is bound to beyond its JSON, such as the customer that its tool captures.

When a node runs again, a call with another binding may be a new one or a repeat, so it cannot replace a finished one.
"""

import collections
import contextlib
import dis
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
from pydantic import BaseModel

from .._differences import walk
from ._aliases import attributes_of, parts_of
from ._langgraph_inputs import has_messages, words_of
from ._langgraph_repeats import node_input
from ._members import all_members, is_client
from ._outlines import is_opaque
from ._replay import digest, local

_DEPTH_MAX, _WIDTH_MAX, _VALUES_MAX = 6, 100, 2_000
_PRESENTATION = ("description", "args_schema", "callbacks", "tags", "verbose", "extras")
_SINGLE = (str, bytes, numbers.Number, Enum, UUID, date, time, timedelta, PurePath, type(None))


def _variables(function: Any) -> dict[str, object]:
    """Leaves out those that the function assigns. Of its node's state, it has the keys that the function names."""
    code, values = function.__code__, dict[str, object]()
    assigned = {each.argval for each in dis.get_instructions(code) if each.opname == "STORE_DEREF"}
    for name, cell in zip(code.co_freevars, function.__closure__ or (), strict=True):
        # The variable may be unset.
        with contextlib.suppress(ValueError):
            if (value := cell.cell_contents) is node_input.get():
                state, words = parts_of(value) or {}, words_of(code)
                value = {key: item for key, item in state.items() if key in words and not has_messages(item)}
            values |= {} if name in assigned else {name: value}
    return values


def _parts(value: Any) -> Any:
    # `inputs_of` compares the context and the config.
    if isinstance(value, Runtime | ToolRuntime) or (isinstance(value, dict) and "configurable" in value):
        return {}
    if isinstance(value, functools.partial):
        return [value.func, value.args, value.keywords]
    if inspect.ismethod(value):
        return [value.__func__, value.__self__]
    if inspect.isfunction(value):
        return {"": value.__qualname__, "=": value.__defaults__, "*": value.__kwdefaults__, **_variables(value)}
    if isinstance(value, set | frozenset):
        return sorted(value, key=hash)
    if isinstance(value, dict | list | tuple | collections.deque):
        return value
    members = {} if inspect.isclass(value) or inspect.ismodule(value) else all_members(value)
    return {name: item for name, item in members.items() if isinstance(item, _SINGLE) or not is_client(value)}


class _Description:
    def __init__(self, occasion: object) -> None:
        self._room, self._occasion = _VALUES_MAX, occasion

    def of(self, value: object, depth: int = 0) -> object:
        self._room -= 1
        # A value may be a dead proxy, or change on another thread.
        with contextlib.suppress(Exception):
            if isinstance(value, _SINGLE):
                return repr(value)
            if depth == _DEPTH_MAX or self._room <= 0:
                return None
            if inspect.isroutine(value):
                return self._content(value, depth)
            # An object that outlives a run of the node may change, and is still the same. The entry keeps it alive.
            room = self._room
            _, content, cost = local(
                ("binding", id(value), self._occasion), lambda: (value, self._content(value, depth), room - self._room)
            )
            self._room = room - cost
            return content
        return None

    def _content(self, value: object, depth: int) -> str:
        parts = _parts(value)
        sample = [*itertools.islice(parts.items() if isinstance(parts, dict) else enumerate(parts), _WIDTH_MAX)]
        return digest([len(parts), [[self.of(name, depth), self.of(item, depth + 1)] for name, item in sample]])


def description_of(value: object, occasion: object = None) -> str:
    """Returns a digest that holds only within one execution. An object keeps its first one for each occasion."""
    return digest(_Description(occasion).of(value))


def binding_of(tool: BaseTool) -> str:
    """Describes a tool that workflow code has declared."""
    return description_of(getattr(tool, "coroutine", None) or getattr(tool, "func", None) or tool)


def binding_of_copy(copy: BaseTool, wrapped: BaseTool) -> str:
    """Describes the fields of a `model_copy` that are not those of the wrapped tool, and that it may act on."""
    original = attributes_of(wrapped)
    own = {name: item for name, item in attributes_of(copy).items() if item is not original.get(name)}
    own = {name: item for name, item in own.items() if name not in _PRESENTATION}
    return description_of(own) if own else ""


def hidden_in(arguments: object) -> str:
    """Returns a binding for what the JSON of arguments lacks: secrets, excluded fields and other objects."""
    others = list[object]()
    for _, part in walk(arguments):
        if hasattr(type(part), "get_secret_value"):
            others.append(part.get_secret_value())
        elif isinstance(part, BaseModel):
            given = [
                name
                for name, field in type(part).model_fields.items()
                if field.exclude and name in part.model_fields_set
            ]
            others += [getattr(part, name) for name in given]
        elif not isinstance(part, _SINGLE) and is_opaque(part):
            others.append(part)
    return description_of(others) if others else ""
