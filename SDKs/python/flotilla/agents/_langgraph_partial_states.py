"""Refuses a partial update that a plain step's annotation would turn into a whole state with default values."""

import contextlib
import dataclasses
import functools
import typing
from typing import Any

from pydantic import BaseModel

from .._steps import Step
from ..errors import WrongState
from ._langgraph_repeats import running_graphs


def _fields_of_state(step: Step[..., Any]) -> set[str]:
    """Returns those of the running graph's state if the step's annotation names its class."""
    builders = [getattr(each, "builder", None) for each in running_graphs.get()[-1:]]
    # The call itself reports an annotation that has no decoder.
    with contextlib.suppress(TypeError, NameError):
        for kind in (hint := step._result.codec.hint), *typing.get_args(hint):
            if isinstance(kind, type) and any(kind in getattr(each, "schemas", ()) for each in builders):
                if dataclasses.is_dataclass(kind):
                    return {each.name for each in dataclasses.fields(kind)}
                return set(kind.model_fields) if issubclass(kind, BaseModel) else set()
    return set()


def refusing_partial_states(step: Step[..., Any]) -> Step[..., Any]:
    """Takes a step that a node calls, also through a decorator."""
    if not (fields := _fields_of_state(step)):
        return step

    def checked(result: object) -> object:
        if isinstance(result, dict) and (lacking := sorted(fields.difference(result))):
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
