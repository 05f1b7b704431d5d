"""A part of a workflow function that no cancellation reaches."""

import contextvars
import inspect
from collections.abc import Awaitable
from typing import TypeVar

from . import _frames as frames
from ._continuation import is_shielded
from ._execution import running
from ._loop import Branch

R = TypeVar("R")


async def _await(awaitable: Awaitable[R]) -> R:
    return await awaitable


async def shield(cleanup: Awaitable[R]) -> R:
    """Awaits cleanup that no cancellation interrupts. A cancellation reaches the next call after it."""
    execution = running()
    if execution is None:
        return await cleanup
    caller, context = execution.branch(), contextvars.copy_context()
    context.run(is_shielded.set, True)
    started: list[Branch] = []
    call = execution.call_before_owed(frames.SHIELD)
    call.is_cancellable = False
    call.enter = lambda number: started.append(
        execution.start_scope(number, call, _await(cleanup), context, caller.has_heard)
    )
    try:
        await call.reply()
    finally:
        if not started and inspect.iscoroutine(cleanup):
            cleanup.close()
    if started[0].cancelled():
        # This also delivers a cancellation that the shield has delayed.
        raise caller.take_cancellation()
    result: R = started[0].result()
    return result
