"""Finds which nodes of a graph are steps, and which may call steps of their own."""

import functools
import inspect
import types
import typing
import weakref
from collections.abc import Collection, Iterator
from typing import Any

from langchain_core.tools import BaseTool
from langgraph._internal._runnable import RunnableCallable
from langgraph.prebuilt import ToolNode

from .._steps import Step
from ._outlines import is_of_application
from ._sources import free_value

_FUNCTIONS_MAX = 20
_called = weakref.WeakKeyDictionary[RunnableCallable, tuple[list[str], list[str]]]()


def bound_function(runnable: RunnableCallable) -> functools.partial[Any]:
    """Returns that of a node, a router or a task, with the arguments that the application has bound."""
    function: Any = runnable.func or runnable.afunc
    bound = function if isinstance(function, functools.partial) else functools.partial(function)
    if isinstance(inspect.getattr_static(type(bound.func), "__call__", None), Step):
        return functools.partial(typing.cast(Any, bound.func).__call__, *bound.args, **bound.keywords)
    return bound


def step_name(runnable: object) -> str | None:
    """Returns that of a node or a router that is a step."""
    step = bound_function(runnable).func if isinstance(runnable, RunnableCallable) else None
    return step.name if isinstance(step, Step) else None


def called_steps(runnable: object) -> list[str] | None:
    """Returns the steps that a node or its helpers name, or None if it is a step."""
    if type(runnable) is not RunnableCallable:
        return []
    return None if step_name(runnable) is not None else _steps_and_tools(runnable)[0]


def called_tools(runnable: object) -> list[str]:
    """Returns those of a `ToolNode`, or those that a plain node or its helpers name."""
    if isinstance(runnable, ToolNode):
        return sorted(runnable.tools_by_name)
    return _steps_and_tools(runnable)[1] if type(runnable) is RunnableCallable and not step_name(runnable) else []


def _steps_and_tools(runnable: RunnableCallable) -> tuple[list[str], list[str]]:
    if runnable not in _called:
        named = _named_by(bound_function(runnable).func)
        steps, tools = ({each.name for each in named if issubclass(type(each), kind)} for kind in (Step, BaseTool))
        _called[runnable] = sorted(steps), sorted(tools)
    return _called[runnable]


def _members(holder: object, names: Collection[str]) -> list[object]:
    """Returns those of a module or of an application's object or class. It runs neither a property nor a proxy."""
    if type(holder) is types.ModuleType:
        return [vars(holder).get(name) for name in names]
    if not is_of_application(holder if issubclass(type(holder), type) else type(holder)):
        return []
    found = [inspect.getattr_static(holder, name, None) for name in names]
    return [each.__func__ if type(each) in (staticmethod, classmethod) else each for each in found]


def _names_in(code: types.CodeType) -> Iterator[str]:
    """Includes those of its comprehensions and inner functions."""
    yield from code.co_names
    for each in code.co_consts:
        yield from _names_in(each) if isinstance(each, types.CodeType) else ()


def _named_by(node: Any) -> list[Any]:
    """Follows the application's functions, and the methods of the node's object."""
    owner = node.__self__ if inspect.ismethod(node) else node
    pending: list[Any] = [node.__func__] if inspect.ismethod(node) else [node, *_members(node, ["__call__"])]
    seen = set[types.CodeType]()
    for each in pending:
        if type(each) is types.FunctionType and each.__code__ not in seen and len(seen) < _FUNCTIONS_MAX:
            seen.add(code := each.__code__)
            names = [*_names_in(code)]
            values = [free_value(each, name) for name in (*names, *code.co_freevars)]
            values += [item for holder in (owner, *values) for item in _members(holder, names)]
            # Only a coroutine can await a step.
            pending += [item for item in values if type(item) is not types.FunctionType or _is_own_coroutine(item)]
    return pending


def _is_own_coroutine(function: types.FunctionType) -> bool:
    return bool(function.__code__.co_flags & inspect.CO_COROUTINE) and is_of_application(function)
