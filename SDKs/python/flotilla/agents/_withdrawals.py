"""Tells readers that a request for approval is withdrawn, and repeats it if an operator's retry undoes that.

A replay after a retry looks like a first execution. So the end of each wait for an answer also ends a condition. That
record outlasts the retry, and then ends the condition while the wait is still open.
"""

import asyncio
import contextlib
import dataclasses
import itertools
from collections.abc import AsyncIterator, Awaitable, Callable

from .. import _frames as frames
from .._calls import Call
from .._execution import required
from .._shield import shield
from .._steps import step
from ..errors import RunCancelled
from ._events import ApprovalAnswer, ApprovalRequest, Event, events


@step
async def _run(body: Callable[[], Awaitable[None]]) -> None:
    await body()


async def run_in_step(name: str, body: Callable[[], Awaitable[None]]) -> None:
    await _run.options(name=name)(body)


async def emit_in_step(name: str, *emitted: Event) -> None:
    """An emit of workflow code matches by position, and so can take the record of one that this execution lacks."""

    async def emit() -> None:
        for each in emitted:
            await events.emit(each)

    await run_in_step(name, emit)


@dataclasses.dataclass
class Wait:
    """The wait for an answer."""

    #: Whether a retry has undone a withdrawal, and the replay still delivers what came before that retry.
    is_lapsed: bool = False


@contextlib.asynccontextmanager
async def announcing_withdrawal(request: ApprovalRequest) -> AsyncIterator[Wait]:
    """Encloses the wait for an answer."""
    execution, wait = required("an approval"), Wait()
    has_ended = is_withdrawn = False
    condition: Call | None = None

    def record_end() -> None:
        if has_ended and condition is not None and not condition.done():
            execution.post(frames.FOUND, condition.number, payload=b"true")

    async def watch() -> None:
        nonlocal condition
        for retries in itertools.count():
            # `flotilla.condition` would evaluate its predicate again, and so ignore the record.
            condition = execution.call(frames.CONDITION, f"flotilla.approval:{request.id}")
            record_end()
            await condition.reply()
            if is_withdrawn:
                withdrawal = ApprovalAnswer(request.id, False, "The request was withdrawn.")
                await emit_in_step(f"approval_withdrawal:{request.id}:{retries}", withdrawal)
            if has_ended:
                return
            wait.is_lapsed = True
            # A new step ends after all that was recorded earlier.
            await emit_in_step(f"approval_renewal:{request.id}:{retries}")
            wait.is_lapsed = False
            # Another withdrawal needs its own record, for the next retry.
            if has_ended and not is_withdrawn:
                return
            await emit_in_step(f"approval_request:{request.id}:{retries}", request)

    watcher = execution.create_task(shield(watch()))
    watcher.add_done_callback(lambda _: watcher.cancelled() or watcher.exception())
    try:
        yield wait
    except (asyncio.CancelledError, RunCancelled):
        is_withdrawn = True
        raise
    finally:
        has_ended = True
        if not execution.is_over:
            record_end()
            await asyncio.wait([watcher])
