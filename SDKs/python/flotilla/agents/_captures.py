"""Watches the variables of a tool that workflow code has declared, because no record has a step's changes to them."""

import collections
import contextlib
import functools
import inspect
from collections.abc import Iterator
from datetime import date
from decimal import Decimal
from enum import Enum
from typing import Any

from .._encoding import warn
from ._members import encoded_members, is_client, public_members
from ._outlines import outline, state_of

_PLAIN = (list, tuple, dict, set, str, int, float, Decimal, date, Enum, type(None))


def _variables(function: Any) -> dict[str, object]:
    if isinstance(function, functools.partial):
        given = {f"argument {name}": item for name, item in [*enumerate(function.args), *function.keywords.items()]}
        return _variables(function.func) | given
    if inspect.isbuiltin(function) and isinstance(function.__self__, list | dict | set | collections.deque):
        return {"self": function.__self__}
    if inspect.ismethod(function):
        return {f"self.{name}": item for name, item in public_members(function.__self__).items()}
    values: dict[str, object] = {}
    if inspect.isfunction(function := inspect.unwrap(function)):
        for name, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
            # The variable may be unset.
            with contextlib.suppress(ValueError):
                values[name] = cell.cell_contents
    return values


def captured(function: object) -> dict[str, bytes]:
    """Returns the JSON of the variables that a function captures, or of the members of a method's object."""
    # Another thread may change them meanwhile.
    with contextlib.suppress(RuntimeError):
        return encoded_members(_variables(function))
    return {}


def _watched(function: object, is_callback: bool) -> dict[str, object]:
    """Also has the plain members of the captured objects that lack JSON. A callback's object may be a large service."""
    data: dict[str, object] = {} if is_callback else {**captured(function)}
    with contextlib.suppress(RuntimeError):
        for name, item in _variables(function).items():
            if name not in data and not inspect.isclass(item) and not inspect.ismodule(item):
                data[name] = outline(item) if isinstance(item, _PLAIN) else state_of(item)
                members = () if isinstance(item, _PLAIN) else public_members(item).items()
                data |= {f"{name}.{key}": outline(each) for key, each in members if isinstance(each, _PLAIN)}
    return data


def _callbacks(context: object) -> dict[str, object]:
    """Returns the functions in a context by the ends of their variables' names."""
    members = {"": context} if inspect.isroutine(context) else {} if is_client(context) else public_members(context)
    return {
        f" of the callback {name!r}": item
        for name, item in members.items()
        if inspect.isroutine(item) or isinstance(item, functools.partial)
    }


@contextlib.contextmanager
def watching_captures(tool: str, function: object, context: object) -> Iterator[None]:
    """Warns if a variable of a tool or of a callback in its context changes. The workflow may have done that."""
    functions = {"": function} | _callbacks(context)
    before = {owner: _watched(each, bool(owner)) for owner, each in functions.items()}
    yield
    for owner, each in functions.items():
        for name, data in _watched(each, bool(owner)).items():
            if before[owner].get(name, data) != data:
                warn(
                    f"variable '{name}'{owner} has changed while tool '{tool}' ran, and a replay lacks what a tool "
                    "changes; keep it in the agent's context and change it through the tool's argument for that, "
                    "or give the tool inline=True"
                )
