"""What agent frameworks need from the core, and the summaries of steps."""

import asyncio
import concurrent.futures
import contextlib
import inspect
from typing import Any

import pytest

import flotilla
from support import echo, node_with, result_of, until_paused

pytestmark = pytest.mark.flotilla


async def test_only_workflow_code_is_in_a_workflow() -> None:
    @flotilla.workflow
    async def look() -> list[bool]:
        return [flotilla.in_workflow(), await flotilla.step(flotilla.in_workflow)()]

    assert [*await result_of(look), flotilla.in_workflow()] == [True, False, False]


async def test_call_soon_threadsafe_works_only_from_the_workflows_own_code() -> None:
    @flotilla.step
    def wake(loop: Any, queue: Any) -> None:
        with contextlib.suppress(flotilla.WorkflowCodeError):
            loop.call_soon_threadsafe(queue.put_nowait, "foreign")

    @flotilla.workflow
    async def write() -> str:
        loop, queue = asyncio.get_running_loop(), asyncio.Queue[str]()
        await wake(loop, queue)
        loop.call_soon_threadsafe(queue.put_nowait, "own")
        return await queue.get()

    assert await result_of(write) == "own"


@pytest.mark.parametrize(("module", "expected"), [("agents.tool", True), ("tenacity", False)])
def test_an_async_step_is_a_coroutine_function_only_for_agent_frameworks(module: str, expected: bool) -> None:
    assert eval("ask(echo)", {"__name__": module, "ask": inspect.iscoroutinefunction, "echo": echo}) is expected


async def test_each_attempt_emits_its_summary_and_a_broken_one_is_logged(caplog: pytest.LogCaptureFixture) -> None:
    summarized = []

    class Shop:
        @flotilla.step(retry=flotilla.Retry(2, delay=0.001), summary=lambda self, item: summarized.append(1) or item)
        def pack(self, item: str) -> None:
            assert flotilla.current_step().attempt == 2

    @flotilla.workflow
    async def order() -> int:
        await Shop().pack("kettle")
        await echo.options(summary=lambda value: value * 300).options(name="long")(value="x")
        return await echo.options(summary=lambda value: value.missing)(7)

    async with node_with(order) as node:
        run = await node.start(order)
        assert await run.result() == 7
        assert [event.value async for event in run.stream("flotilla.summary")][-2:] == ["kettle", "x" * 200]
    assert len(summarized) == 2
    assert "the summary of step echo has failed" in caplog.text


FRAMEWORK = """
async def run(*tools):
    for tool in tools:
        try:
            await tool()
        except Exception:
            pass
"""


@pytest.mark.parametrize("wait", [lambda: asyncio.sleep(99), lambda: asyncio.gather(flotilla.Signal("go").receive())])
@pytest.mark.parametrize("handling", ["drop", "raise", "wrap"])
async def test_a_cancellation_is_repeated_only_if_a_framework_has_got_it(simulate, handling, wait) -> None:
    exec(FRAMEWORK, framework := {"__name__": "langgraph.pregel"})
    effects = []

    @flotilla.step
    async def release() -> None:
        effects.append(1)

    async def tool() -> None:
        try:
            await wait()
        except flotilla.RunCancelled as error:
            if handling == "raise":
                raise
            if handling == "wrap":
                raise OSError from error
        await release()

    @flotilla.workflow
    async def agent() -> None:
        await framework["run"](tool, release)

    async with simulate([agent], nodes=1) as sim:
        run = await sim.start(agent)
        await sim.advance(1)
        await run.cancel()
        await sim.advance(5)
    assert len(effects) == (2 if handling == "drop" else 0)


async def test_waiting_for_another_threads_future_pauses_the_run() -> None:
    @flotilla.workflow
    async def waiting() -> None:
        await asyncio.wrap_future(concurrent.futures.Future())

    async with node_with(waiting) as node:
        run = await node.start(waiting)
        async with asyncio.timeout(10):
            assert "cannot use threads" in await until_paused(run)
