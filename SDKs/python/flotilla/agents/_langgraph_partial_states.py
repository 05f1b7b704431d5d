"""Refuses a partial update that a plain step's annotation would turn into a whole state with default values."""

import contextlib
import dataclasses
import functools
import types
import typing
from collections.abc import Mapping
from typing import Any

from pydantic import BaseModel

from .._steps import Step
from ..errors import WrongState
from ._langgraph_repeats import running_graphs, running_node


def _fields_of_state(step: Step[..., Any]) -> dict[str, object]:
    """Returns those of the running graph's state with their aliases, if the step's annotation is its class."""
    if (builder := next((getattr(each, "builder", None) for each in running_graphs.get()[-1:]), None)) is None:
        return {}
    node = builder.nodes.get((running_node.get() or {}).get("metadata", {}).get("langgraph_node"))
    schemas = builder.state_schema, builder.output_schema, getattr(node, "input_schema", None)
    # The call itself reports an annotation that has no decoder.
    with contextlib.suppress(TypeError, NameError):
        hint = step._result.codec.hint
        kinds = typing.get_args(hint) if typing.get_origin(hint) in (typing.Union, types.UnionType) else (hint,)
        # A dict may stay one.
        if any(
            isinstance(kind := typing.get_origin(each) or each, type) and issubclass(kind, Mapping) for each in kinds
        ):
            return {}
        for kind in (each for each in kinds if isinstance(each, type) and each in schemas):
            if dataclasses.is_dataclass(kind):
                return dict.fromkeys(each.name for each in dataclasses.fields(kind))
            if issubclass(kind, BaseModel):
                return {name: each.validation_alias for name, each in kind.model_fields.items()}
    return {}


def refusing_partial_states(step: Step[..., Any]) -> Step[..., Any]:
    """Takes a step that a node calls, also through a decorator."""
    if not (fields := _fields_of_state(step)):
        return step

    def checked(result: object) -> object:
        keys = [*result] if isinstance(result, dict) else [*fields]
        lacking = sorted(name for name, alias in fields.items() if name not in keys and alias not in keys)
        # A dict with other keys is for another class of a union.
        if lacking and (not keys or len(lacking) < len(fields)):
            raise WrongState(
                f"step '{step.name}' has returned a dict, and its annotation would reset {lacking} of the graph's "
                "state; annotate the result as a dict or a TypedDict, or add the step itself as the node"
            )
        return result

    def on_thread(*args: Any, **kwargs: Any) -> object:
        return checked(step.function(*args, **kwargs))

    async def on_loop(*args: Any, **kwargs: Any) -> object:
        return checked(await step.function(*args, **kwargs))

    own = step._copy()
    own.function = functools.wraps(step.function)(on_loop if step._is_async else on_thread)
    return own
