"""Returns a delayed cancellation to the task that has passed it on.

asyncio passes a task's cancellation to the task that it awaits. If that one returns the result of a running step, it
has no further wait at which it could raise the cancellation.
"""

import asyncio
import contextlib
import dataclasses
from collections.abc import Iterator
from typing import TYPE_CHECKING

from . import _cleanup
from . import _frames as frames
from ._calls import Call
from ._loop import Branch

if TYPE_CHECKING:
    from ._execution import Execution

# Histories from before this patch continued as if the awaiting task had not been cancelled.
_PATCH = "flotilla.cancel-awaiting-task"


@dataclasses.dataclass
class Delay:
    """Lets a task finish the work that follows such a result, as long as it need not wait for the engine."""

    #: The `owed` and the `owed_depth` that the task has yet to get.
    owed: tuple[int, int] | None = None


def _owe(execution: "Execution", task: Branch, count: int, depth: int) -> None:
    # A timeout may have taken its cancellation back.
    if task.cancelling() >= count:
        task.owed, task.owed_depth = task.owed or count, depth
        execution.call_soon(task.deliver_owed)


def pass_back(execution: "Execution", ended: Branch) -> None:
    """Follows the end of a task, before any other learns of it."""
    counts, ended.passed_by = ended.passed_by, None
    if not counts or not ended.owed or ended.cancelled():
        return
    # A patch that is not answered at once would change the order of the tasks.
    if not (execution.patches or {}).get(_PATCH, execution.is_upgraded):
        return

    def owe(_: object) -> None:
        for task, count in counts.items() if patch.payload == b"true" else ():
            if (delay := execution.delays.get(task)) is None:
                _owe(execution, task, count, _cleanup.depth_of(task))
            else:
                delay.owed = delay.owed or (count, _cleanup.depth_of(task))
                execution.delayed_tasks.append(task)

    number = execution.last_number = execution.last_number + 1
    patch = execution.calls[number] = Call(execution, number, ended)
    patch.add_done_callback(owe)
    execution.post(frames.PATCHED, number, name=_PATCH)
    execution.is_held = True


@contextlib.contextmanager
def delaying(execution: "Execution") -> Iterator[None]:
    """Holds back what is passed back to the running task, until the block ends or all tasks wait."""
    task = asyncio.current_task(execution)
    if not isinstance(task, Branch) or task in execution.delays:
        yield
        return
    delay = execution.delays[task] = Delay()
    try:
        yield
    except asyncio.CancelledError:
        delay.owed = None
        raise
    finally:
        del execution.delays[task]
        if delay.owed is not None:
            _owe(execution, task, *delay.owed)


def end_delays(execution: "Execution") -> None:
    """Runs when all tasks wait."""
    tasks, execution.delayed_tasks = execution.delayed_tasks, []
    for task in tasks:
        if (delay := execution.delays.get(task)) is not None and delay.owed is not None:
            _owe(execution, task, *delay.owed)
            delay.owed = None
