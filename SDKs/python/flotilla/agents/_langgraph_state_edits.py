"""Finds the tools that may edit a graph's state in place. In LangGraph, each sees the edits of earlier ones."""

import dis
import functools
import inspect
import types
from typing import Any

from langgraph.prebuilt import ToolRuntime

from ._aliases import parts_of
from ._langgraph_messages import is_conversation
from ._langgraph_surroundings import named_by
from ._writers import may_change

_METHODS = frozenset(
    {"add", "append", "appendleft", "clear", "discard", "extend", "insert", "pop", "popitem", "popleft", "remove"}
    | {"reverse", "rotate", "setdefault", "sort", "update"}
)
_FUNCTIONS = frozenset({"heappop", "heappush", "insort", "setattr", "shuffle"})
_STORES = frozenset({"STORE_ATTR", "STORE_SLICE", "STORE_SUBSCR", "DELETE_ATTR", "DELETE_SUBSCR"})


def _is_change(each: dis.Instruction) -> bool:
    if each.opname in ("LOAD_ATTR", "LOAD_METHOD"):
        return each.argval in _METHODS
    return each.opname in _STORES or (each.opname == "BINARY_OP" and "=" in each.argrepr)


@functools.lru_cache(maxsize=1_024)
def _mutates(code: types.CodeType) -> bool:
    """Whether a function changes any object. Most tools that return a `Command` only build new values."""
    is_direct = any(map(_is_change, dis.Bytecode(code))) or not _FUNCTIONS.isdisjoint(code.co_names)
    return is_direct or any(map(_mutates, filter(inspect.iscode, code.co_consts)))


def may_edit(function: object, injected: dict[str, Any]) -> bool:
    """Judges a tool by its source. An edit needs a `Command`, and that of a message is not merged."""
    named = named_by(function) if injected else set()
    is_candidate = "Command" in named and any(map(_mutates, filter(inspect.iscode, named)))
    for name, item in injected.items() if is_candidate else ():
        state = item.state if isinstance(item, ToolRuntime) else item
        if isinstance(state, dict):
            state = {key: "" if is_conversation(each) else each for key, each in state.items()}
        is_data = parts_of(state) is not None and not is_conversation(state)
        if is_data and may_change(function, state, None if isinstance(item, ToolRuntime) else name):
            return True
    return False
