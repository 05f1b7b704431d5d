"""Hooks for the attempts of a node: their timeout, and their retry policy, which a deploy may change."""

import asyncio
import contextlib
import dataclasses
import sys
from contextvars import ContextVar
from typing import Any

from langgraph._internal._constants import RESUME
from langgraph.errors import NodeTimeoutError
from langgraph.pregel import _retry
from langgraph.pregel._write import ChannelWrite

from .._execution import in_workflow, required, running
from .._passed_cancellations import delaying
from ._agent_runs import ends_agent
from ._endings import endings
from ._langgraph_nodes import has_idle_timeout
from ._langgraph_repeats import check_retry
from ._langgraph_steps import judged_errors
from ._repeated_keys import record_keys

_run, _should_retry_on, _prepare = _retry.arun_with_retry, _retry._should_retry_on, _retry._reset_interrupt_counter
_run_timed = _retry._arun_with_timeout
_task: ContextVar[Any] = ContextVar("flotilla.node_task", default=None)


def run_attempts(task: Any, *args: Any, **kwargs: Any) -> Any:
    """LangGraph awaits a single node itself, and gives parallel ones their own tasks."""

    async def run() -> Any:
        outer = _task.get()
        _task.set(task)
        try:
            return await _run_to_writes(task, *args, **kwargs)
        except Exception as problem:
            if (execution := running()) and not execution.is_over and not ends_agent(problem):
                # The failure of a sibling cancels this task, which would hide its own error.
                with contextlib.suppress(*([] if asyncio.current_task() is caller else [asyncio.CancelledError])):
                    await _note_failure(problem)
            raise
        finally:
            _task.set(outer)

    if not in_workflow():
        return _run(task, *args, **kwargs)
    caller = asyncio.current_task()
    return run()


def drop_unrouted_update(task: Any) -> None:
    """Follows a node's failure or cancellation. LangGraph would take an update for its end, and skip its router."""
    if not all(isinstance(each, ChannelWrite) for each in task.writers):
        answers = [each for each in task.writes if each[0] == RESUME]
        task.writes.clear()
        task.writes.extend(answers)


async def _run_to_writes(task: Any, *args: Any, **kwargs: Any) -> Any:
    """A cancelled node writes the result of its step and its route, or a resumption would repeat that step."""
    with delaying(required("a node")):
        try:
            return await _run(task, *args, **kwargs)
        except asyncio.CancelledError:
            drop_unrouted_update(task)
            raise


async def _note_failure(problem: Exception | None) -> None:
    input = (task := _task.get()).input
    match input:
        case ((*positional,), dict(named)):
            input = {str(place): each for place, each in enumerate(positional)} | named
    await endings().after_failure(task.name, input, problem)


def sleep(seconds: float) -> Any:
    """The module also sleeps for a node's idle timeout."""
    is_backoff = in_workflow() and sys._getframe(1).f_code is _run.__code__
    return _back_off(seconds) if is_backoff else asyncio.sleep(seconds)


async def _back_off(seconds: float) -> None:
    await record_keys()
    await _note_failure(None)
    await asyncio.sleep(seconds)


async def run_timed(task: Any, config: Any, timeout: Any, *args: Any, **kwargs: Any) -> Any:
    """LangGraph races a node against a sleep. Only a real timeout starts over in an operator's retry or a fork."""
    if not in_workflow():
        return await _run_timed(task, config, timeout, *args, **kwargs)
    outer, seconds, idle = has_idle_timeout.get(), timeout.run_timeout_secs, timeout.idle_timeout_secs
    has_idle_timeout.set(outer or idle is not None)
    try:
        async with asyncio.timeout(seconds) as limit:
            return await _run_timed(task, config, dataclasses.replace(timeout, run_timeout_secs=None), *args, **kwargs)
    except TimeoutError as expiry:
        if not limit.expired():
            raise
        task.writes.clear()
        raise NodeTimeoutError(task.name, seconds, kind="run", idle_timeout=idle, run_timeout=seconds) from expiry
    finally:
        has_idle_timeout.set(outer)


def should_retry_on(retry_policy: Any, exc: Exception) -> bool:
    if not in_workflow():
        return _should_retry_on(retry_policy, exc)
    errors = [] if ends_agent(exc) else judged_errors(retry_policy.retry_on, exc)
    return any(_should_retry_on(retry_policy, each) for each in errors)


def prepare_retry(config: Any) -> Any:
    if in_workflow():
        check_retry(config)
    return _prepare(config)
