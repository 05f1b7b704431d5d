"""A workflow leaves the stream of a graph without closing it."""

import asyncio
import contextlib
from typing import Any

import pytest
from langchain.agents import create_agent

import flotilla
from flotilla.agents import ApprovalAnswer
from flotilla.langgraph import tool
from shops import events_of, result_of, started
from test_langgraph import chat

pytestmark = pytest.mark.flotilla

go = flotilla.Signal("go", None)


@pytest.mark.parametrize("is_wrapped", [False, True])
async def test_a_break_ends_the_agent(is_wrapped):
    async def pay() -> None:
        """Pays."""
        payments.append(1)

    def stream(script: str) -> Any:
        return create_agent(chat(), [tool(pay)]).astream_events({"messages": [("user", script)]})

    async def wrapped(script: str) -> Any:
        async for event in stream(script):
            yield event

    async def ask(script: str) -> None:
        async for event in (wrapped if is_wrapped else stream)(script):
            if event["event"] == "on_chat_model_end":
                break
        # An agent that continued would have paid before this one ends.
        await create_agent(chat()).ainvoke({"messages": [("user", "hello")]})
        await flotilla.sleep(1)

    payments = []
    async with started(ask, "pay") as run:
        await run.result(timeout=30)
    assert payments == []


async def test_a_timeout_in_the_body_of_the_loop_withdraws_an_approval():
    async def look() -> None:
        """Acts."""

    async def ask(script: str) -> None:
        agent = create_agent(chat(), [tool(look), tool(look, needs_approval=True).model_copy(update={"name": "pay"})])
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(None) as timer:
                async for update in agent.astream({"messages": [("user", script)]}, stream_mode="updates"):
                    if "tools" in update:
                        timer.reschedule(asyncio.get_running_loop().time() + 1)
                        await go.receive()
        await go.receive()

    async with started(ask, "look pay") as run:
        (withdrawal,) = await asyncio.wait_for(events_of(run, ApprovalAnswer, 1), 10)
        await run.signal(go)
        await run.result(timeout=30)
    assert not withdrawal.approved


async def test_a_generator_without_an_agent_stays_open():
    async def numbers() -> Any:
        try:
            yield 1
        finally:
            closed.append(flotilla.is_replaying())

    async def ask(script: str) -> list[bool]:
        await chat().ainvoke(script)
        async for _ in numbers():
            break
        await chat().ainvoke(script)
        return [each for each in closed if not each]

    closed = []
    assert await result_of(ask, "hello") == []


@pytest.mark.parametrize("method", ["astream", "astream_events"])
async def test_the_cancellation_of_the_run_is_raised_from_the_loop(method):
    async def pay() -> None:
        """Pays."""

    async def ask(script: str) -> None:
        agent = create_agent(chat(), [tool(pay, needs_approval=True)])
        try:
            async for _ in getattr(agent, method)({"messages": [("user", script)]}):
                pass
        except flotilla.RunCancelled:
            await flotilla.checkpoint("released", True)
            raise

    async with started(ask, "pay") as run:
        await events_of(run, flotilla.agents.ApprovalRequest, 1)
        await run.cancel()
        with pytest.raises(flotilla.RunCancelled):
            await run.result(timeout=30)
        assert await run.checkpoints("released") == [True]
