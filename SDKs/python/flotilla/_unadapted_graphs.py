"""Watches the graphs of LangGraph in a program that has not imported their adapter, as one for version 0.2.0 may.

Such a run pauses only where it would repeat work. LangGraph may have any version here.
"""

import dataclasses
import sys
import types
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Any

from ._agent_frameworks import LANGGRAPH_REMEDY, lacks_langgraph_adapter
from .errors import OutcomeUnknown, RunCancelled

if TYPE_CHECKING:
    from ._execution import Execution


def check(execution: "Execution", start: types.FrameType) -> None:
    """Takes the frame of a graph's `astream`, before that runs."""
    if not lacks_langgraph_adapter(start.f_globals.get("__name__")):
        return
    execution.suspect(f"a graph runs without the adapter, so a replay or a retry may repeat work; {LANGGRAPH_REMEDY}")
    if execution.guard_step is None:
        execution.guard_step = _Graphs(execution)
    if isinstance(graphs := execution.guard_step, _Graphs):
        graphs.check_thread(getattr(start.f_locals["self"], "checkpointer", None), start.f_locals.get("config") or {})


def _node_config() -> dict[str, Any]:
    variable = getattr(sys.modules.get("langchain_core.runnables.config"), "var_child_runnable_config", None)
    return (variable and variable.get()) or {}


@dataclasses.dataclass
class _Graphs:
    """Those of one execution."""

    execution: "Execution"
    #: The checkpointers by their IDs and their threads.
    threads: dict[tuple[int, object], object] = dataclasses.field(default_factory=dict)
    #: The runs of nodes that have called an at-most-once step, by their tasks and the step.
    callers: dict[object, list[object]] = dataclasses.field(default_factory=dict)

    def check_thread(self, saver: object, config: Any) -> None:
        """A checkpointer that outlives the execution would add a replay to the first execution's state."""
        thread = str((config.get("configurable") or {}).get("thread_id"))
        is_new, self.threads[id(saver), thread] = (id(saver), thread) not in self.threads, saver
        stored = {str(key): item for key, item in getattr(saver, "storage", {}).items()} if is_new else {}
        if self.execution.is_replaying and any(stored.get(thread, {}).values()):
            self.execution.pause(
                f"a replay would find the state of this graph's checkpointer; {LANGGRAPH_REMEDY}, and use its own"
            )

    async def __call__(self, step: Any, start: Callable[[], Awaitable[Any]]) -> Any:
        """Calls an at-most-once step, unless an earlier run of its node has."""
        config = _node_config()
        run = getattr(config.get("configurable", {}).get("__pregel_runtime"), "execution_info", None)
        runs = self.callers.setdefault((getattr(run, "task_id", None), step.name, step._options), [])
        if any(each is not run for each in runs):
            await self.execution.pause_and_wait(
                f"a node runs again, and would repeat at-most-once step '{step.name}'; {LANGGRAPH_REMEDY}"
            )
        runs.append(run)
        try:
            return await start()
        except Exception as problem:
            if not isinstance(problem, OutcomeUnknown | RunCancelled):
                runs.pop()
            raise
