"""Watches the variables of a tool that workflow code has declared, because no record has a step's changes to them."""

import contextlib
import inspect
from collections.abc import Iterator
from datetime import date
from decimal import Decimal
from enum import Enum
from typing import Any

from .._encoding import warn
from ._context import encoded_members, public_members
from ._outlines import outline, state_of

_PLAIN = (list, tuple, dict, set, str, int, float, Decimal, date, Enum, type(None))


def _variables(function: Any) -> dict[str, object]:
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


def _watched(function: object) -> dict[str, object]:
    """Also has the plain members of the captured objects that lack JSON."""
    data: dict[str, object] = {**captured(function)}
    with contextlib.suppress(RuntimeError):
        for name, item in _variables(function).items():
            if name not in data and not inspect.isclass(item) and not inspect.ismodule(item):
                data[name] = state_of(item)
                members = public_members(item).items()
                data |= {f"{name}.{key}": outline(each) for key, each in members if isinstance(each, _PLAIN)}
    return data


@contextlib.contextmanager
def watching_captures(tool: str, function: object) -> Iterator[None]:
    """Warns if a variable that a function captures changes. It is no error, since the workflow may have done that."""
    before = _watched(function)
    yield
    for name, data in _watched(function).items():
        if before.get(name, data) != data:
            warn(
                f"variable '{name}' has changed while tool '{tool}' ran, and a replay lacks what a tool changes; "
                "keep it in the agent's context, or give the tool inline=True"
            )
