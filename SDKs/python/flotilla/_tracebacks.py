"""Breaks the cycles between finished tasks, their exceptions and the frames of those."""

import asyncio
import contextlib
import gc
import sys
import traceback
from collections.abc import Iterable
from types import FrameType
from typing import Any


def errors_of(task: asyncio.Task[Any] | None) -> list[BaseException]:
    """Returns the exceptions that a task holds. Asking the task would take its `CancelledError` from its awaiter."""
    return [each for each in gc.get_referents(task) if issubclass(type(each), BaseException)]


def clear_locals(errors: Iterable[BaseException]) -> None:
    """Drops the variables of the finished functions behind exceptions. Their tracebacks print as before."""
    pending: list[BaseException | None] = list(errors)
    # The application may run its own loop inside a handler.
    seen = {id(sys.exception())}
    cleared: set[FrameType] = set()
    while pending:
        if (error := pending.pop()) is None or id(error) in seen:
            continue
        seen.add(id(error))
        pending += (error.__cause__, error.__context__)
        if isinstance(error, BaseExceptionGroup):
            pending += error.exceptions
        for frame, _ in traceback.walk_tb(error.__traceback__):
            _clear_with_callers(frame, cleared)


def _clear_with_callers(frame: FrameType | None, cleared: set[FrameType]) -> None:
    # Only finished frames are tracked. Before Python 3.13, `clear` would close a suspended coroutine.
    while frame is not None and frame not in cleared and gc.is_tracked(frame):
        cleared.add(frame)
        with contextlib.suppress(RuntimeError):
            frame.clear()
            # Before Python 3.13, this updates the copy that an earlier read has made.
            frame.f_locals  # noqa: B018
        frame = frame.f_back
