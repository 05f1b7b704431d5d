"""Finds the tools that may edit a graph's state in place. In LangGraph, each sees the edits of earlier ones."""

import ast
import functools
import inspect
import types
from collections.abc import Iterator
from typing import Any

from langgraph.prebuilt import ToolRuntime

from ._aliases import containers_of, parts_of
from ._langgraph_messages import is_conversation
from ._langgraph_states import members_in
from ._langgraph_surroundings import named_by
from ._outlines import is_of_application
from ._sources import parameters_of, source_of
from ._writers import may_change

_METHODS = frozenset(
    {"add", "append", "appendleft", "clear", "discard", "extend", "extendleft", "insert", "move_to_end", "pop"}
    | {"popitem", "popleft", "remove", "reverse", "rotate", "setdefault", "sort", "subtract", "update"}
    | {"difference_update", "intersection_update", "symmetric_difference_update"}
)
_FUNCTIONS = frozenset({"heappop", "heappush", "insort", "setattr", "shuffle"})
_LITERALS = (ast.Constant, ast.Dict, ast.DictComp, ast.JoinedStr, ast.List, ast.ListComp, ast.Set, ast.SetComp)


def _changed_by(node: ast.AST) -> ast.AST | None:
    match node:
        case ast.Attribute(inner, _, ast.Store() | ast.Del()) | ast.Subscript(inner, _, ast.Store() | ast.Del()):
            return inner
        case ast.Attribute(inner, name) if name in _METHODS:
            return inner
        case ast.AugAssign(target):
            return target
    return None


def _is_literal(assignment: ast.AST) -> bool:
    return isinstance(assignment, ast.Assign | ast.AnnAssign) and isinstance(assignment.value, _LITERALS)


@functools.lru_cache(maxsize=1_024)
def _mutates(code: types.CodeType) -> bool:
    """Whether a function changes an object that it has not built. Most tools only build new values."""
    nodes = source_of(code).parents
    stores = [(each.id, nodes[each]) for each in nodes if isinstance(each, ast.Name) and type(each.ctx) is ast.Store]
    given = {name for name, parent in stores if not (_is_literal(parent) or isinstance(parent, ast.AugAssign))}
    own = {name for name, parent in stores if _is_literal(parent)} - given - {*parameters_of(code)}
    changes = any(getattr(each, "id", None) not in own for each in filter(None, map(_changed_by, nodes)))
    return changes or not nodes or not _FUNCTIONS.isdisjoint(code.co_names)


def _code_for(named: set[object], state: object) -> Iterator[types.CodeType]:
    """Returns that of the tool and its helpers, and that of the methods in the state that they reach."""
    kinds = filter(is_of_application, {type(state), *map(type, containers_of(members_in({"": state})))})
    methods = {each for kind in kinds for each in inspect.getmembers_static(kind, inspect.isfunction)}
    while reached := {each for each in methods if each[0] in named}:
        methods -= reached
        named = named.union(*(named_by(method) for _, method in reached if is_of_application(method)))
    return filter(inspect.iscode, named)


def may_edit(function: object, injected: dict[str, Any]) -> bool:
    """Judges a tool by its source. An edit needs a `Command`, and that of a message is not merged."""
    named = named_by(function) if injected else set()
    for name, item in injected.items() if "Command" in named else ():
        state = item.state if isinstance(item, ToolRuntime) else item
        if isinstance(state, dict):
            state = {key: "" if is_conversation(each) else each for key, each in state.items()}
        if parts_of(state) is None or is_conversation(state):
            continue
        try:
            parameter = None if isinstance(item, ToolRuntime) else name
            if any(map(_mutates, _code_for(named, state))) and may_change(function, state, parameter):
                return True
        except Exception:
            # The file may have changed since its import, and a callee may be any proxy.
            return True
    return False
