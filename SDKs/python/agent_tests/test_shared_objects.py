"""What one run or agent leaves in the process does not reach another."""

import asyncio
import dataclasses
import gc

import agents
import pytest
from pydantic import BaseModel
from pydantic_ai import Agent, RunContext, Tool
from pydantic_ai.messages import ToolReturnPart
from pydantic_ai.models.wrapper import WrapperModel
from pydantic_ai.toolsets import DynamicToolset, FunctionToolset

import flotilla
from flotilla import openai_agents
from flotilla.agents import ApprovalRequest, ToolResult
from flotilla.pydantic_ai import Durability, ToolOptions
from shops import events_of, evict, pydantic_shop, result_of, started
from test_pydantic_ai import MODEL, output, shop

pytestmark = pytest.mark.flotilla
agents.set_default_openai_api("chat_completions")


@dataclasses.dataclass
class Wallet:
    is_live: bool
    budget: int = 10


async def test_the_dynamic_tools_of_another_run_do_not_let_calls_that_write_overlap():
    spent, has_asked, may_answer = [], asyncio.Event(), asyncio.Event()

    async def pay(ctx: RunContext[Wallet]) -> None:
        if ctx.deps.budget:
            await asyncio.sleep(0.05)
            spent.append(10)
            ctx.deps.budget -= 10

    async def rehearse(ctx: RunContext[Wallet]) -> None:
        pass

    def tools(ctx):
        return FunctionToolset([Tool(pay if ctx.deps.is_live else rehearse, name=name) for name in ("pay", "tip")])

    class Held(WrapperModel):
        async def request(self, history, *args):
            if "pay tip" in str(history):
                has_asked.set()
                await may_answer.wait()
            return await super().request(history, *args)

    toolsets = [DynamicToolset(tools, id="wallet")]
    agent = Agent(Held(MODEL), name="shop", toolsets=toolsets, capabilities=[Durability(stream=False)])

    @flotilla.workflow
    async def shopping(is_live: bool) -> str:
        return (await agent.run("pay tip" if is_live else "", deps=Wallet(is_live))).output

    async with asyncio.timeout(30), flotilla.Node([shopping], memory=True) as node:
        live = await node.start(shopping, True)
        await has_asked.wait()
        await (await node.start(shopping, False)).result()
        may_answer.set()
        await live.result()
    assert spent == [10]


async def test_the_tools_of_an_agent_do_not_change_the_options_of_another_with_its_capability():
    async def refund() -> str:
        return "secret"

    shared = Durability(tools={"refund": ToolOptions(stream=False)})
    toolset = DynamicToolset(lambda ctx: FunctionToolset([refund]).prefixed("shop"), id="shop")
    await result_of(output(Agent(MODEL, name="first", tools=[refund], capabilities=[shared])))
    async with started(output(shop(shared, toolsets=[toolset])), "shop_refund") as run:
        await run.result(timeout=30)
        assert "secret" not in repr(await events_of(run, ToolResult))


class Paid(BaseModel):
    order: str


class Declined(BaseModel):
    order: str


async def test_a_result_follows_the_order_of_its_own_union():
    async def status() -> Declined | Paid:
        return Declined(order="A")

    async def pay() -> Paid | Declined:
        return Paid(order="A")

    async def ask(script):
        history = (await shop(tools=[status, pay]).run(script)).all_messages()
        return [type(part.content).__name__ for each in history for part in each.parts if type(part) is ToolReturnPart]

    assert [await result_of(ask, each) for each in ("status", "pay")] == [["Declined"], ["Paid"]]


async def test_the_log_names_each_run_whose_at_most_once_tool_was_interrupted(caplog):
    began = asyncio.Queue()

    async def charge() -> None:
        began.put_nowait(None)
        await asyncio.Event().wait()

    @flotilla.workflow
    async def impatient() -> None:
        task = asyncio.create_task(ask("charge"))
        await flotilla.Signal("stop").receive()
        task.cancel()
        await asyncio.wait([task])

    ask = pydantic_shop(charge, at_most_once=True)
    async with asyncio.timeout(30), flotilla.Node([impatient], memory=True) as node:
        for _ in range(2):
            run = await node.start(impatient)
            await began.get()
            await run.signal("stop", None)
            await run.result()
            assert f"in run {run.id!r}, at-most-once tool 'charge' was interrupted" in caplog.text


async def test_a_delegate_that_waits_for_approval_leaves_nothing_after_an_eviction_or_a_cancellation():
    async def look(order: str) -> str:
        return "found"

    guarded = openai_agents.tool(agents.function_tool(look, needs_approval=True))
    clerk = agents.Agent(name="clerk", model=openai_agents.model("mock"), tools=[guarded])
    delegate = clerk.as_tool("clerk", "Looks.", input_builder=lambda options: "look")
    manager = agents.Agent(name="manager", model=clerk.model, tools=[delegate])

    @flotilla.workflow
    async def manage() -> None:
        await openai_agents.run(manager, "clerk")

    before = set(agents.agent_tool_state._agent_tool_run_results_by_obj)
    async with asyncio.timeout(30), flotilla.Node([manage], memory=True) as node:
        run = await node.start(manage)
        await events_of(run, ApprovalRequest, 1)
        await evict(run)
        await run.resume()
        await run.cancel()
        with pytest.raises(flotilla.RunCancelled):
            await run.result(timeout=30)
    gc.collect()
    assert set(agents.agent_tool_state._agent_tool_run_results_by_obj) <= before
