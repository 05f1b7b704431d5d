"""The calls of pydantic-ai that run while a parallel one fails."""

import asyncio

import pytest
from pydantic_ai import Agent, Tool, capture_run_messages
from pydantic_ai.capabilities import Hooks
from pydantic_ai.messages import ToolReturnPart

import flotilla
from flotilla import _encoding
from flotilla.agents import approval
from flotilla.pydantic_ai import Durability, ToolOptions
from shops import result_of

pytestmark = pytest.mark.flotilla


class Shop:
    """`charge` ends only after the failure of `stock` has cancelled the call of `held`, which waits in a hook."""

    def __init__(self, **options):
        has_begun, has_failed, self.ledger = asyncio.Event(), asyncio.Event(), []
        self.releases, self.hook = True, None

        async def charge() -> str:
            has_begun.set()
            await has_failed.wait()
            self.ledger.append("charge")
            return "charged"

        async def stock() -> None:
            await has_begun.wait()
            raise ConnectionError

        @flotilla.step
        async def release() -> None:
            if self.releases:
                has_failed.set()

        async def wait() -> None:
            try:
                await flotilla.Signal("never", str).receive()
            finally:
                await flotilla.shield(release())

        @flotilla.step
        async def audit() -> None:
            self.ledger.append("audit")

        async def after(ctx, *, call, tool_def, args, result):
            await (self.hook or audit)()
            return result

        async def holding(ctx, *, call, tool_def, args, handler):
            return await (wait() if call.tool_name == "held" else handler(args))

        hooks = Hooks(after_tool_execute=after, tool_execute=holding)
        durability = Durability(tools={"charge": ToolOptions(at_most_once=True)})
        tools = [charge, stock, Tool(lambda: self.ledger.append("held"), name="held")]
        self.agent = Agent("openai-chat:mock", name="shop", tools=tools, capabilities=[hooks, durability], **options)


@pytest.mark.parametrize("strategy", ["early", "graceful", "exhaustive"])
async def test_the_messages_of_a_failed_agent_have_the_result_of_a_tool_that_was_running(strategy):
    async def ask(script):
        with capture_run_messages() as messages, pytest.raises(ConnectionError):
            await shop.agent.run(script)
        return [part.content for each in messages for part in each.parts if isinstance(part, ToolReturnPart)]

    shop = Shop(end_strategy=strategy)
    assert await result_of(ask, "charge stock held") == ["charged"]
    assert shop.ledger == ["charge", "audit"]


async def test_a_timeout_interrupts_the_tool_that_a_failed_agent_waits_for():
    @flotilla.workflow
    async def support() -> None:
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(2):
                await shop.agent.run("charge stock held")

    shop = Shop()
    shop.releases = False
    async with flotilla.Node([support], memory=True) as node:
        await (await node.start(support)).result(timeout=20)
    assert shop.ledger == []


@pytest.mark.parametrize("hook", [lambda: approval("review"), flotilla.Signal("review", str).receive])
async def test_a_failed_agent_does_not_wait_for_a_person_in_the_hook_of_a_running_tool(hook, caplog):
    async def ask(script):
        with pytest.raises(ConnectionError):
            await shop.agent.run(script)

    _encoding.warn.cache_clear()
    (shop := Shop()).hook = hook
    await result_of(ask, "charge stock held")
    assert "tool 'charge' finishes although its agent has failed" in caplog.text
