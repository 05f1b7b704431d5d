"""The local variables that a step captures if workflow code defines it. They act as its arguments."""

import contextlib
import dis
import functools
import inspect
import sys
from collections import deque
from collections.abc import Callable
from types import CellType, CodeType, FrameType
from typing import Any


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
    """Leaves out collections, which steps often fill, and variables that are not set yet."""
    values = {}
    for name, cell in cells.items():
        with contextlib.suppress(ValueError):
            if not issubclass(type(cell.cell_contents), list | dict | set | deque | bytearray):
                values[name] = cell.cell_contents
    return values


@functools.lru_cache(maxsize=1_024)
def _replayed(code: CodeType) -> frozenset[str]:
    # A step that assigns a variable does not do so in a replay.
    return frozenset(code.co_cellvars) - _assigned_inside(code)


def _assigned_inside(code: CodeType) -> set[str]:
    names: set[str] = set()
    for inner in code.co_consts:
        if isinstance(inner, CodeType):
            own = {each.argval for each in dis.get_instructions(inner) if each.opname == "STORE_DEREF"}
            names |= (own | _assigned_inside(inner)) & set(inner.co_freevars)
    return names
