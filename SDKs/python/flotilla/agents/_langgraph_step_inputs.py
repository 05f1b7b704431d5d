"""Finds the members of a state that a step may reach. Copying and comparing the others would only cost time."""

import ast
import copy
import dis
import functools
import types
from typing import Any

from ._aliases import containers_by_id, is_mutable, parts_of
from ._langgraph_messages import is_conversation
from ._members import assign
from ._sources import source_of

_REFLECTION = frozenset({"locals", "vars", "eval", "exec", "currentframe", "_getframe", "super"})


def _member(use: ast.Name, parents: dict[ast.AST, ast.AST], state: object) -> str | None:
    """Returns the name of the one member that a use of the state reaches, or None."""
    match parents[use], parents.get(parents[use]):
        case ast.Subscript(value, ast.Constant(str(name))), _ if value is use and isinstance(state, dict):
            return name
        case ast.Attribute(_, "get") as get, ast.Call(function, [ast.Constant(str(name)), *_]) if function is get:
            return name if isinstance(state, dict) else None
        case ast.Attribute(_, name), _ if not isinstance(state, dict) and name in (parts_of(state) or ()):
            return name
    return None


def reachable_members(function: Any, position: int, state: object) -> dict[str, Any] | None:
    """Returns those of the state that a function gets at a position, or None if its source may reach any."""
    if isinstance(function, types.MethodType):
        function, position = function.__func__, position + 1
    if not isinstance(function, types.FunctionType) or hasattr(function, "__wrapped__"):
        return None
    code, members = function.__code__, parts_of(state)
    if position >= code.co_argcount or members is None or not _REFLECTION.isdisjoint(code.co_names):
        return None
    parents, parameter = source_of(code).parents, code.co_varnames[position]
    uses = [each for each in parents if isinstance(each, ast.Name) and each.id == parameter]
    # The source may be unknown, lack the later lines of a lambda, or have changed since its import.
    if len(uses) != _count_uses(code, parameter) or None in {_member(each, parents, state) for each in uses}:
        return None
    words = {*code.co_names, *(each for each in code.co_consts if isinstance(each, str))}
    # A result may hold a message of a module that the state has too.
    named = {name: item for name, item in members.items() if name in words or is_conversation(item)}
    return named | _sharing(named, members)


@functools.lru_cache(maxsize=1024)
def _count_uses(code: types.CodeType, name: str) -> int | None:
    """Counts those of a local variable in the bytecode. None stands for one that a nested function captures."""
    operands = [each.argval for each in dis.get_instructions(code) if "_FAST" in each.opname]
    uses = sum(each.count(name) if isinstance(each, tuple) else each == name for each in operands)
    return None if name in code.co_cellvars else uses


def _sharing(named: dict[str, Any], members: dict[str, Any]) -> dict[str, Any]:
    """Returns the members that hold an object of the named ones, and so would change with it."""
    if not (ids := {key for key, each in containers_by_id((*named.values(),)).items() if is_mutable(each)}):
        return {}
    others = {name: item for name, item in members.items() if name not in named}
    return {name: item for name, item in others.items() if not ids.isdisjoint(containers_by_id(item))}


def with_members(state: Any, members: dict[str, Any]) -> Any:
    """Returns a shallow copy of a state in which some members are replaced."""
    own = copy.copy(state)
    for name, item in members.items():
        assign(own, name, item)
    return own
