"""Watches the graphs of LangGraph in a program that has not imported their adapter, as one for version 0.2.0 may.

Such a run pauses only where it would repeat work. LangGraph may have any version here.
"""

import functools
import sys
import types
import weakref
from collections.abc import Awaitable, Callable, Coroutine
from typing import TYPE_CHECKING, Any

from ._agent_frameworks import LANGGRAPH_REMEDY, lacks_langgraph_adapter
from ._encoding import warn
from .errors import OutcomeUnknown, RunCancelled

if TYPE_CHECKING:
    from ._execution import Execution

#: For each checkpointer: the passes of workflow functions that have used it, by their run and their thread.
_users = weakref.WeakKeyDictionary[object, dict[object, int]]()


def check(execution: "Execution", start: types.FrameType) -> None:
    """Takes the frame of a graph's `astream`, before that runs."""
    if lacks_langgraph_adapter(start.f_globals.get("__name__")):
        warn(f"a graph runs without the adapter, so a replay or a retry may repeat work; {LANGGRAPH_REMEDY}")
        execution.guard_step = execution.guard_step or _StepGuard(execution)
        _check_thread(execution, start.f_locals["self"], start.f_locals.get("config"))


def _check_thread(execution: "Execution", graph: Any, config: Any) -> None:
    """A checkpointer in memory that outlives an execution would add a replay to that one's state."""
    if (stored := getattr(saver := getattr(graph, "checkpointer", None), "storage", None)) is None:
        return
    bound, given = ((each or {}).get("configurable") or {} for each in (getattr(graph, "config", None), config))
    thread, info = str((bound | given).get("thread_id")), execution.info
    users, key = _users.setdefault(saver, {}), (info.run_id, info.execution, thread)
    former, users[key] = users.get(key, execution.number), execution.number
    if former != execution.number and any(stored.get(thread, {}).values()):
        users[key] = former
        execution.doubt(
            f"a replay would find the state of its graph's checkpointer; {LANGGRAPH_REMEDY}, and use its own"
        )


def _node_run() -> Any:
    """Returns the `ExecutionInfo` of the running node, which is new in each of its runs, or None."""
    variable = getattr(sys.modules.get("langchain_core.runnables.config"), "var_child_runnable_config", None)
    config = (variable and variable.get()) or {}
    return getattr(config.get("configurable", {}).get("__pregel_runtime"), "execution_info", None)


class _StepGuard:
    """Calls an at-most-once step, unless an earlier run of its node has."""

    def __init__(self, execution: "Execution") -> None:
        self._execution, self._callers = execution, dict[object, list[object]]()

    def __call__(self, step: Any, *call: Any) -> Coroutine[Any, Any, Any]:
        start: Callable[[], Coroutine[Any, Any, Any]] = functools.partial(step._record, *call)
        return self._call_once(step, start) if step._at_most_once else start()

    async def _call_once(self, step: Any, start: Callable[[], Awaitable[Any]]) -> Any:
        if (run := _node_run()) is None:
            return await start()
        runs = self._callers.setdefault((run.task_id, step.name, step._options), [])
        if any(each is not run for each in runs):
            self._execution.doubt(
                f"a node runs again, and would repeat at-most-once step '{step.name}'; {LANGGRAPH_REMEDY}"
            )
        runs.append(run)
        try:
            return await start()
        except Exception as problem:
            if not isinstance(problem, OutcomeUnknown | RunCancelled):
                runs.pop()
            raise
