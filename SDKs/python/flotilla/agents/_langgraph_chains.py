"""Gives the retries, fallbacks and parallel branches of LangChain the rules of an agent's run."""

import asyncio
import contextlib
import functools
from collections.abc import AsyncIterator, Awaitable, Iterator
from contextvars import ContextVar
from typing import Any

from langchain_core.runnables import RunnableParallel, RunnableWithFallbacks, base, configurable, router
from langchain_core.runnables.retry import RunnableRetry
from langchain_core.runnables.utils import gather_with_concurrency
from langgraph.errors import GraphInterrupt
from tenacity import RetryError

from .._attempts import Invocation
from .._execution import in_workflow, required, running
from ._agent_runs import AgentRun, agent_run, current_agent, is_of_tool, open_steps, start_over
from ._decisions import decisions
from ._replay import settled

_config_of_attempt = RunnableRetry._patch_config


def _config_of_attempt_noted(self: object, config: Any, run_manager: Any, retry_state: Any) -> Any:
    if in_workflow() and retry_state.attempt_number > 1:
        start_over(self)
    return _config_of_attempt(config, run_manager, retry_state)


_retry_batch = RunnableRetry._abatch


async def _retry_in_place(self: Any, inputs: list[Any], run_manager: Any, config: Any, **kwargs: Any) -> list[Any]:
    """LangChain gives a failed input the result of another one if only some succeed in the last attempt."""
    if not in_workflow():
        return await _retry_batch(self, inputs, run_manager, config, **kwargs)
    outputs: dict[int, Any] = {}
    pending = [*range(len(inputs))]
    try:
        async for attempt in self._async_retrying():
            with attempt:
                given, configs, managers = (
                    [each[place] for place in pending] for each in (inputs, config, run_manager)
                )
                configs = self._patch_config_list(configs, managers, attempt.retry_state)
                results = await super(RunnableRetry, self).abatch(given, configs, return_exceptions=True, **kwargs)
                outputs.update(zip(pending, results, strict=True))
                if pending := [place for place in pending if isinstance(outputs[place], Exception)]:
                    raise outputs[pending[0]]
    except RetryError as error:
        outputs = dict.fromkeys(pending, error) | outputs
    return [outputs[place] for place in range(len(inputs))]


def _alternatives(self: Any) -> Iterator[Any]:
    yield self.runnable
    for each in self.fallbacks:
        if in_workflow():
            start_over(self)
        yield each


def _as_agent_run(method: Any) -> Any:
    @functools.wraps(method)
    async def invoke(*args: Any, **kwargs: Any) -> Any:
        wrapper = args[0] if method.__name__ == "ainvoke" else None
        async with agent_run(wrapper) if in_workflow() else contextlib.nullcontext():
            return await method(*args, **kwargs)

    return invoke


def _as_streamed_fallback(method: Any) -> Any:
    async def parts(wrapper: object, inner: Any) -> AsyncIterator[Any]:
        async with (run := AgentRun()).ending(), contextlib.aclosing(inner):
            run.wrapper = wrapper
            while True:
                with run.entered():
                    try:
                        part = await anext(inner)
                    except StopAsyncIteration:
                        break
                try:
                    yield part
                except GeneratorExit:
                    # A reader that leaves is no failure.
                    if (execution := running()) is None or execution.is_over:
                        raise
                    break

    @functools.wraps(method)
    def stream(self: object, *args: Any, **kwargs: Any) -> Any:
        inner = method(self, *args, **kwargs)
        return parts(self, inner) if in_workflow() else inner

    return stream


_invoke_parallel, _transform_parallel = RunnableParallel.ainvoke, RunnableParallel._atransform
#: Stands for each `RunnableParallel` or batch around the running code.
_parallels = ContextVar[tuple[object, ...]]("flotilla.parallels", default=())


async def _finishing_tools(mark: object, branches: Awaitable[Any]) -> Any:
    """Waits for the other branches' tools after a failure outside an agent, and for their work after an interrupt."""
    execution, outer = required("a chain"), _parallels.get()

    def is_own(step: Invocation) -> bool:
        return mark in step.context.get(_parallels, ())

    _parallels.set((*outer, mark))
    try:
        return await branches
    except GraphInterrupt:
        # The resumed node would run beside them. One that waits for something else may need the answer first.
        while not execution.is_over:
            await settled()
            if calls := open_steps(is_own):
                await asyncio.wait(calls)
            elif not await decisions().await_records():
                break
        raise
    except Exception:
        while not execution.is_over and current_agent() is None:
            if not (calls := open_steps(lambda step: is_own(step) and is_of_tool(step))):
                break
            await asyncio.wait(calls)
        raise
    finally:
        _parallels.set(outer)


@functools.wraps(_invoke_parallel)
async def _invoke_branches(*args: Any, **kwargs: Any) -> Any:
    branches = _invoke_parallel(*args, **kwargs)
    return await (_finishing_tools(object(), branches) if in_workflow() and current_agent() is None else branches)


@functools.wraps(_transform_parallel)
def _transform_branches(*args: Any, **kwargs: Any) -> Any:
    async def parts(inner: Any) -> AsyncIterator[Any]:
        async with contextlib.aclosing(inner):
            while (part := await _finishing_tools(inner, anext(inner, None))) is not None:
                yield part

    inner = _transform_parallel(*args, **kwargs)
    return parts(inner) if in_workflow() and current_agent() is None else inner


async def _gather_inputs(limit: int | None, *inputs: Any) -> Any:
    batch = gather_with_concurrency(limit, *inputs)
    return await (_finishing_tools(object(), batch) if in_workflow() else batch)


def install() -> None:
    """Sets the hooks."""
    RunnableParallel.ainvoke = _invoke_branches  # type: ignore[method-assign]
    RunnableParallel._atransform = _transform_branches  # type: ignore[method-assign]
    RunnableRetry._patch_config = _config_of_attempt_noted  # type: ignore[method-assign, assignment]
    RunnableWithFallbacks.astream = _as_streamed_fallback(RunnableWithFallbacks.astream)  # type: ignore[method-assign]
    for module in base, configurable, router:
        vars(module)["gather_with_concurrency"] = _gather_inputs
    RunnableRetry._abatch = _retry_in_place  # type: ignore[method-assign]
    RunnableWithFallbacks.runnables = property(_alternatives)  # type: ignore[method-assign, assignment]
    for chain in RunnableRetry, RunnableWithFallbacks:
        for name in "ainvoke", "abatch":
            setattr(chain, name, _as_agent_run(getattr(chain, name)))
