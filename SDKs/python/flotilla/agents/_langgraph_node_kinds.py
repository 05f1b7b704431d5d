"""Finds which nodes of a graph are steps, and which may call steps of their own."""

import functools
import inspect
import types
import typing
from typing import Any

from langgraph._internal._runnable import RunnableCallable

from .._steps import Step
from ._sources import free_value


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
    """Returns the steps that the source of a node names, or None if it is a step or cannot await one."""
    if type(runnable) is not RunnableCallable:
        return []
    if runnable.func is not None or step_name(runnable) is not None:
        return None
    owner = getattr(function := bound_function(runnable).func, "__self__", None)
    if not isinstance(function := inspect.unwrap(getattr(function, "__func__", function)), types.FunctionType):
        return []
    names = (*function.__code__.co_names, *function.__code__.co_freevars)
    values = [free_value(function, name) for name in names]
    # `isinstance` would evaluate a lazy proxy.
    holders = [*type(owner).__mro__, *(each for each in values if type(each) is types.ModuleType)]
    values += [members.get(name) for members in map(vars, holders) for name in names]
    return sorted({typing.cast(Any, each).name for each in values if issubclass(type(each), Step)})
