"""The local variables that a step captures if workflow code defines it. They act as its arguments."""

import contextlib
import dis
import functools
import inspect
import sys
from collections.abc import Callable
from datetime import date
from decimal import Decimal
from enum import Enum
from types import CellType, CodeType, FrameType
from typing import Any
from uuid import UUID


def cells_of(function: Callable[..., Any], outermost: CodeType) -> dict[str, CellType]:
    """Returns the captured variables of the caller that has defined a function. Callers end at `outermost`."""
    function = inspect.unwrap(function)
    if not inspect.isfunction(function) or not function.__closure__:
        return {}
    code = function.__code__
    frame: FrameType | None = sys._getframe(1)
    while frame and frame.f_code is not outermost:
        if any(each is code for each in frame.f_code.co_consts):
            names = _replayed(frame.f_code)
            cells = zip(code.co_freevars, function.__closure__, strict=True)
            return {name: cell for name, cell in cells if name in names}
        frame = frame.f_back
    return {}


def values_of(cells: dict[str, CellType]) -> dict[str, object]:
    """Leaves out values that a step could change, and variables that are not set yet."""
    values = {}
    for name, cell in cells.items():
        with contextlib.suppress(ValueError):
            if issubclass(type(cell.cell_contents), str | bytes | int | float | Decimal | Enum | UUID | date):
                values[name] = cell.cell_contents
    return values


@functools.lru_cache(maxsize=1_024)
def _replayed(code: CodeType) -> frozenset[str]:
    """Returns the parameters and the loop variables. Other variables often hold settings or the time."""
    names = set(code.co_varnames[: code.co_argcount + code.co_kwonlyargcount])
    is_target = False
    for each in dis.get_instructions(code):
        if is_target and each.opname == "STORE_DEREF":
            names.add(each.argval)
        continues = each.opname in ("STORE_DEREF", "STORE_FAST", "STORE_FAST_STORE_FAST", "UNPACK_SEQUENCE")
        is_target = each.opname == "FOR_ITER" or (is_target and continues)
    # A step that assigns a variable does not do so in a replay.
    return frozenset(names - _assigned_inside(code))


def _assigned_inside(code: CodeType) -> set[str]:
    names: set[str] = set()
    for inner in code.co_consts:
        if isinstance(inner, CodeType):
            own = {each.argval for each in dis.get_instructions(inner) if each.opname == "STORE_DEREF"}
            names |= (own | _assigned_inside(inner)) & set(inner.co_freevars)
    return names
