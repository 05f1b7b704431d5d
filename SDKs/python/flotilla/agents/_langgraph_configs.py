"""The config and the runtime that a step gets from its graph."""

from collections.abc import Callable
from typing import Any

from langchain_core.runnables.config import ensure_config, var_child_runnable_config
from langgraph.errors import GraphBubbleUp

from ._langgraph_repeats import RUNTIME
from ._members import encoded_members, unchangeable

INTERNAL = ("__pregel", "checkpoint_id", "checkpoint_map", "checkpoint_ns")
CHECKPOINTER = "__pregel_checkpointer"


def discard(chunk: object) -> None:
    """The stream writer of a step."""


def settings_of(config: Any) -> dict[str, bytes]:
    """Returns the application's data in a config."""
    return encoded_members(
        {name: item for name, item in config["configurable"].items() if not name.startswith(INTERNAL)}
    )


def detach(config: Any) -> Any:
    """In a step: drops the callbacks and the channels of the graph, which belong to the workflow's loop."""
    detached = ensure_config(config)
    detached["callbacks"] = None
    detached["configurable"] = {
        # Without this key, a delegate would keep its parent's thread in a checkpointer of its own.
        name: None if name == CHECKPOINTER else item
        for name, item in detached["configurable"].items()
        if name in (RUNTIME, CHECKPOINTER) or not name.startswith(INTERNAL)
    }
    if runtime := detached["configurable"].get(RUNTIME):
        detached["configurable"][RUNTIME] = runtime.override(stream_writer=discard)
    var_child_runnable_config.set(detached)
    return detached


def is_for_graph(problem: Exception) -> bool:
    """Whether a step has tried to interrupt or steer its graph. A detached config lacks the keys for that."""
    return isinstance(problem, GraphBubbleUp) or (isinstance(problem, KeyError) and "__pregel" in str(problem))


class ConfigCopies:
    """Those of one attempt. `recorded` has a context whose changes are recorded, and the attempt's copy of it."""

    def __init__(self, remedy: str, recorded: tuple[object, object] = (None, None)) -> None:
        self._remedy, self._recorded, self._checks = remedy, recorded, list[Callable[[], None]]()

    def _protected(self, value: object, name: str, remedy: str) -> Any:
        copy, check = unchangeable(value, name, remedy)
        self._checks.append(check)
        return copy

    def copy(self, config: Any) -> Any:
        """Returns a detached one with copies of the application's data."""
        settings = (detached := detach(config))["configurable"]
        runtime, (context, own) = settings.pop(RUNTIME, None), self._recorded
        settings.update(self._protected(settings, "the config", "keep that in the graph's state or context"))
        if runtime is not None:
            if runtime.context is not context:
                own = self._protected(runtime.context, "the graph's context", self._remedy)
            settings[RUNTIME] = runtime.override(context=own)
        return detached

    def check(self) -> None:
        """Refuses a change of those data."""
        for check in self._checks:
            check()
