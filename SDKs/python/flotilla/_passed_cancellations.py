"""Returns a delayed cancellation to the task that has passed it on.

asyncio passes a task's cancellation to the task that it awaits. If that one returns the result of a running step, it
has no further wait at which it could raise the cancellation.
"""

from typing import TYPE_CHECKING

from . import _cleanup
from . import _frames as frames
from ._calls import Call
from ._loop import Branch

if TYPE_CHECKING:
    from ._execution import Execution

# Histories from before this patch continued as if the awaiting task had not been cancelled.
_PATCH = "flotilla.cancel-awaiting-task"


def pass_back(execution: "Execution", ended: Branch) -> None:
    """Follows the end of a task, before any other learns of it."""
    tasks, ended.passed_by = [task for task in ended.passed_by if task.cancelling()], ()
    if not tasks or not ended.owed or ended.cancelled():
        return
    # A patch that is not answered at once would change the order of the tasks.
    if not (execution.patches or {}).get(_PATCH, execution.is_upgraded):
        return

    def owe(_: object) -> None:
        for task in tasks if patch.payload == b"true" else ():
            task.owed, task.owed_depth = task.owed or task.cancelling(), _cleanup.depth_of(task)
            execution.call_soon(task.deliver_owed)

    number = execution.last_number = execution.last_number + 1
    patch = execution.calls[number] = Call(execution, number, ended)
    patch.add_done_callback(owe)
    execution.post(frames.PATCHED, number, name=_PATCH)
    execution.is_held = True
