"""Hooks for the attempts of a node, whose retry policy a deploy may change."""

import asyncio
import sys
from contextvars import ContextVar
from typing import Any

from langgraph.pregel import _retry

from .._execution import in_workflow, running
from ._agent_runs import ends_agent
from ._endings import endings
from ._langgraph_repeats import check_retry

_run, _should_retry_on, _prepare = _retry.arun_with_retry, _retry._should_retry_on, _retry._reset_interrupt_counter
_node_name = ContextVar("flotilla.node_name", default="")


async def run_attempts(task: Any, *args: Any, **kwargs: Any) -> Any:
    outer = _node_name.get()
    _node_name.set(task.name)
    try:
        return await _run(task, *args, **kwargs)
    except Exception as problem:
        if (execution := running()) and not execution.is_over and not ends_agent(problem):
            await endings().after_failure(task.name, problem)
        raise
    finally:
        _node_name.set(outer)


def sleep(seconds: float) -> Any:
    """The module also sleeps for a node's timeouts."""
    is_backoff = in_workflow() and sys._getframe(1).f_code is _run.__code__
    return _back_off(seconds) if is_backoff else asyncio.sleep(seconds)


async def _back_off(seconds: float) -> None:
    await endings().after_failure(_node_name.get(), None)
    await asyncio.sleep(seconds)


def should_retry_on(retry_policy: Any, exc: Exception) -> bool:
    return not (in_workflow() and ends_agent(exc)) and _should_retry_on(retry_policy, exc)


def prepare_retry(config: Any) -> Any:
    if in_workflow():
        check_retry(config)
    return _prepare(config)
