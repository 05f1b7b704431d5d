"""Records the target of a handoff, and the defaults of its input.

The SDK validates the input where it cannot await, so this does that earlier.
"""

import contextlib
import importlib
import inspect
import types
from contextvars import ContextVar
from typing import Any

from agents.run_internal import turn_resolution
from agents.util import _json

from .._execution import in_workflow, required
from ._decisions import decisions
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
    result = await _execute(run_handoffs=run_handoffs, **others)
    if in_workflow() and (target := getattr(result.next_step, "new_agent", None)):
        await _check_target(run_handoffs[0].tool_call.call_id, target.name)
    return result


async def _check_target(call_id: str, name: str) -> None:
    """The requests after a handoff have the name of the first agent."""
    if (key := decisions().key_of(call_id)) and (
        recorded := await decisions().fixed(f"handoff:{key}", name, 0)
    ) != name:
        required("a handoff").doubt(
            f"a past handoff has led to '{recorded}', and now would to '{name}', which would get that agent's answers "
            "and approvals; that is right only if the agent was renamed"
        )


def _validate(*, json_str: str, **options: Any) -> Any:
    inputs = _inputs.get() or {}
    return inputs.pop(json_str) if json_str in inputs else _json.validate_json(json_str=json_str, **options)


def install() -> None:
    """Sets the hooks."""
    vars(turn_resolution)["execute_handoffs"] = _execute_with_defaults
    vars(importlib.import_module("agents.handoffs"))["_json"] = types.SimpleNamespace(validate_json=_validate)
