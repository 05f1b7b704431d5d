"""The checkpointer of a workflow, and the approvals of its threads."""

from typing import Any

from langgraph.checkpoint.memory import InMemorySaver

from .. import _attempts
from .._execution import in_workflow
from ._approvals import Requests
from ._calls import refuse_in_step
from ._langgraph_repeats import (
    interrupted_tasks,
    note_checkpoint,
)
from ._replay import local


class Saver(InMemorySaver):
    """Keeps the checkpoints of each execution apart, so that a replay starts without any."""

    def __init__(self) -> None:
        # LangGraph makes shallow copies of a saver, which share this key.
        self._key = object()
        super().__init__()

    def __getattribute__(self, name: str) -> Any:
        if name in _SAVED and in_workflow():
            return getattr(local(self._key, InMemorySaver), name)
        return super().__getattribute__(name)

    def has_thread(self, config: Any) -> bool:
        """Unlike `get_tuple`, this does not decode the state."""
        return any(self.storage.get(str(config["configurable"].get("thread_id")), {}).values())

    def get_tuple(self, config: Any) -> Any:
        return super().get_tuple(config) if _is_saved(config) else None

    def put(self, config: Any, checkpoint: Any, metadata: Any, new_versions: Any) -> Any:
        if in_workflow():
            note_checkpoint(config, metadata.get("source"))
            if metadata.get("source") != "loop" and not config["configurable"].get("checkpoint_ns"):
                # New input or a new state replaces the interrupted tasks.
                requests = requests_of(config, self)
                withdraw(requests, *(each for each in requests if each in interrupted_tasks()))
        return super().put(config, checkpoint, metadata, new_versions) if _is_saved(config) else config

    def put_writes(self, config: Any, *args: Any, **kwargs: Any) -> None:
        if _is_saved(config):
            super().put_writes(config, *args, **kwargs)


def requests_of(config: Any, saver: object = None) -> dict[str, Requests]:
    """Returns the approvals of a thread's unfinished tasks."""
    key = getattr(saver or config["configurable"].get("__pregel_checkpointer"), "_key", None)
    return local(("requests", key, str(config["configurable"].get("thread_id"))), dict)


def withdraw(by_task: dict[str, Requests], *tasks: str) -> None:
    """A `ToolNode` does not cancel its other calls if one fails, interrupts or hands off."""
    for task in tasks:
        if requests := by_task.pop(task, None):
            requests.withdraw()


def _is_saved(config: Any) -> bool:
    """In a step, all runs would share the threads of the process. A graph that only inherits the saver needs none."""
    if in_workflow() or _attempts.current.get() is None:
        return True
    if not config["configurable"].get("checkpoint_ns"):
        refuse_in_step("the workflow's checkpointer cannot keep threads")
        return True
    return False


_SAVED = frozenset(vars(InMemorySaver())) - {"serde", "stack"}
