"""Finds decorators that take a step or a workflow for a synchronous function.

Passing `inspect.iscoroutinefunction` would turn on their retries in replays too, and repeat steps of open runs.
"""

import inspect
import sys
import types

from ._encoding import warn

_ASYNC = inspect.CO_COROUTINE | inspect.CO_ASYNC_GENERATOR


def warn_if_wrapped(target: object) -> None:
    """For `target.__call__`. A wrapper is a plain function that takes `*args` and has captured its target."""
    frame: types.FrameType | None = sys._getframe(1).f_back
    while frame is not None and not (code := frame.f_code).co_flags & _ASYNC:
        if code.co_flags & inspect.CO_VARARGS and any(frame.f_locals.get(name) is target for name in code.co_freevars):
            warn(
                f"the wrapper {code.co_qualname} does not await {target!r}, so it cannot retry, time or trace it; "
                "put its decorator below Flotilla's, or on an async def function that awaits the call"
            )
        frame = frame.f_back
