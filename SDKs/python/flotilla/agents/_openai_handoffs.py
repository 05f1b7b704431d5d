"""Records the defaults of a handoff's input. The SDK validates it where it cannot await, so this does that earlier."""

import contextlib
import importlib
import inspect
import types
from contextvars import ContextVar
from typing import Any

from agents.run_internal import turn_resolution
from agents.util import _json

from .._execution import in_workflow
from ._outputs import with_defaults

_execute = turn_resolution.execute_handoffs
#: The validated input of the running handoff, by its JSON.
_inputs: ContextVar[dict[str, Any] | None] = ContextVar("flotilla.handoff_inputs", default=None)


async def _execute_with_defaults(*, run_handoffs: Any, **others: Any) -> Any:
    # The SDK ignores further handoffs.
    text, handoff = run_handoffs[0].tool_call.arguments, run_handoffs[0].handoff
    _inputs.set(inputs := dict[str, Any]())
    for invoke in filter(inspect.isfunction, getattr(handoff.on_invoke_handoff, "args", ()) if in_workflow() else ()):
        if (adapter := inspect.getclosurevars(invoke).nonlocals.get("type_adapter")) is not None:
            # The SDK reports invalid input itself.
            with contextlib.suppress(ValueError):
                inputs[text] = adapter.validate_json(text, strict=True)
    if inputs:
        inputs[text] = await with_defaults(inputs[text], text)
    return await _execute(run_handoffs=run_handoffs, **others)


def _validate(*, json_str: str, **options: Any) -> Any:
    inputs = _inputs.get() or {}
    return inputs.pop(json_str) if json_str in inputs else _json.validate_json(json_str=json_str, **options)


def install() -> None:
    """Sets the hooks."""
    vars(turn_resolution)["execute_handoffs"] = _execute_with_defaults
    vars(importlib.import_module("agents.handoffs"))["_json"] = types.SimpleNamespace(validate_json=_validate)
