"""How a task's function gets its arguments."""

from __future__ import annotations

import inspect
from collections.abc import Callable
from typing import Any

_POSITIONAL = (inspect.Parameter.POSITIONAL_ONLY, inspect.Parameter.POSITIONAL_OR_KEYWORD)
_VARIADIC = (inspect.Parameter.VAR_POSITIONAL, inspect.Parameter.VAR_KEYWORD)


def bind(function: Callable[..., Any], task_type: type) -> Callable[[Any, Any], Any]:
    """Returns a callable that takes an input and a task, and passes on those that `function` asks for.

    Raises `TypeError` if `function` needs any other argument.
    """
    try:
        parameters = list(inspect.signature(function).parameters.values())
    except ValueError:  # Some built-in functions have no signature.
        return lambda value, _: function(value)
    takes_input = bool(parameters) and parameters[0].kind in (*_POSITIONAL, inspect.Parameter.VAR_POSITIONAL)
    others = [each for each in parameters[takes_input:] if each.kind not in _VARIADIC]
    second = others[0] if others and others[0].kind in _POSITIONAL else None
    if second is not None and second.default is second.empty:
        receiver: inspect.Parameter | None = second
    else:
        receiver = next((each for each in others if _asks_for_task(each, task_type)), None)
    missing = [each.name for each in others if each is not receiver and each.default is each.empty]
    if missing:
        raise TypeError(f"a task's function gets only its input and its task; give {', '.join(missing)} a default")
    if receiver is None:
        return (lambda value, _: function(value)) if takes_input else (lambda *_: function())
    if receiver is second:
        return function
    name = receiver.name
    return lambda value, task: function(*([value] if takes_input else []), **{name: task})


def _asks_for_task(parameter: inspect.Parameter, task_type: type) -> bool:
    annotation = parameter.annotation
    if isinstance(annotation, str):
        names = annotation.replace("Optional[", "").replace("]", "").replace("flotilla.", "").split("|")
        is_annotated = task_type.__name__ in map(str.strip, names)
    else:
        is_annotated = annotation is task_type or task_type in getattr(annotation, "__args__", ())
    return parameter.name == "task" or is_annotated
