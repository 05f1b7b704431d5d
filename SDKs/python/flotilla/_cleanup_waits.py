"""Waits that cleanup code finishes in spite of a cancellation, as it does its steps."""

import asyncio
from collections.abc import Callable

from . import _cleanup
from . import _frames as frames
from ._calls import Call
from ._continuation import is_shielded
from ._execution import Execution
from ._shield import shield
from ._steps import _is_in_cleanup
from .errors import RunCancelled


async def finish_in_cleanup(execution: Execution, make: Callable[[], Call]) -> None:
    """Makes a call that is safe to repeat. In cleanup, it leaves a cancellation to the next call."""
    branch = execution.branch()
    if execution.is_abandoned and not is_shielded.get() and _is_in_cleanup(branch):
        return await shield(finish_in_cleanup(execution, make))
    if branch.owed and _cleanup.depth() > branch.owed_depth:
        return await _finish_before_owed(execution, make)
    call, had_heard = make(), branch.has_heard
    try:
        await call.reply()
        return
    except RunCancelled:
        if had_heard or not call.flags & frames.HEARD or branch.owed or not _is_in_cleanup(branch):
            raise
    try:
        await make().reply()
    finally:
        # The task's own code has not seen the cancellation, so its next call gets it.
        branch.has_heard = False


async def _finish_before_owed(execution: Execution, make: Callable[[], Call]) -> None:
    branch = execution.branch()
    owed, branch.owed = branch.owed, 0
    try:
        await finish_in_cleanup(execution, make)
    except asyncio.CancelledError:
        owed = 0
        raise
    finally:
        branch.owed = branch.owed or owed
        execution.call_soon(branch.deliver_owed)
