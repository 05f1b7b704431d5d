"""Calls that read what an earlier call of the same response changes in the context, without naming that member."""

import asyncio
import contextvars
import dataclasses

import agents
import pytest
from langchain.agents import create_agent
from langgraph.prebuilt import ToolRuntime
from pydantic_ai import RunContext

import test_openai_agents as runners
import test_pydantic_ai as typed
from flotilla import langgraph, openai_agents
from flotilla.pydantic_ai import Durability, ToolOptions
from shops import result_of
from test_langgraph import chat

pytestmark = pytest.mark.flotilla

current = contextvars.ContextVar("current")


@dataclasses.dataclass
class Cart:
    off: int = 0

    @property
    def total(self):
        return 100 - self.off


class Bare:
    off = 0


async def coupon(ctx: RunContext[Cart]) -> str:
    ctx.deps.off = 20
    return "set"


async def by_property(ctx: RunContext[Cart]) -> int:
    return ctx.deps.total


async def by_field(ctx: RunContext[Cart]) -> int:
    return 100 - ctx.deps.off


async def by_variable() -> int:
    return 100 - current.get().off


@pytest.mark.parametrize(
    ("kind", "charge", "inline"),
    [(Cart, by_property, False), (Bare, by_field, False), (Cart, by_variable, False), (Cart, by_field, True)],
)
async def test_a_call_sees_the_change_of_an_earlier_one(kind, charge, inline):
    async def ask(script):
        current.set(cart := kind())
        return (await agent.run(script, deps=cart)).output

    agent = typed.shop(Durability(tools={charge.__name__: ToolOptions(inline=inline)}), tools=[coupon, charge])
    assert await result_of(ask, f"coupon {charge.__name__}") == "Done: set, 80"


@pytest.mark.parametrize("reader", ["inline", "delegate"])
async def test_an_inline_tool_or_a_delegate_of_the_openai_sdk_sees_that_change(reader):
    async def coupon(ctx: agents.RunContextWrapper[Cart]) -> str:
        ctx.context.off = 20
        return "set"

    def charge(ctx: agents.RunContextWrapper[Cart], agent=None) -> str:
        seen.append(ctx.context.total)
        return "paid"

    async def inline(ctx: agents.RunContextWrapper[Cart]) -> str:
        return charge(ctx)

    readers = [openai_agents.tool(inline, inline=True), runners.shop(instructions=charge).as_tool("delegate", "Pays.")]
    agent, seen = runners.shop(tools=[openai_agents.tool(coupon), *readers]), []

    async def ask(script):
        await openai_agents.run(agent, script, context=Cart())

    await result_of(ask, f"coupon {reader}")
    assert {*seen} == {80}


async def test_an_inline_tool_of_langgraph_sees_that_change():
    @langgraph.tool
    async def coupon(runtime: ToolRuntime[Cart]) -> str:
        """Sets."""
        runtime.context.off = 20
        return "set"

    @langgraph.tool(inline=True)
    async def charge(runtime: ToolRuntime[Cart]) -> int:
        """Reads."""
        return runtime.context.total

    async def ask(script):
        return (await agent.ainvoke({"messages": [("user", script)]}, context=Cart()))["messages"][-1].content

    agent = create_agent(chat(), [coupon, charge], context_schema=Cart)
    assert await result_of(ask, "coupon charge") == "Done: set, 80"


@pytest.mark.parametrize("has_lock", [False, True])
@pytest.mark.parametrize("name", ["pydantic-ai", "openai-agents"])
async def test_an_inline_tool_keeps_its_place_between_the_other_calls(name, has_lock):
    async def first(ctx) -> str:
        (ctx.deps if name == "pydantic-ai" else ctx.context)["off"] = 20
        return "set"

    async def double(ctx) -> str:
        (ctx.deps if name == "pydantic-ai" else ctx.context)["off"] *= 2
        return "doubled"

    async def last(ctx) -> int:
        return (ctx.deps if name == "pydantic-ai" else ctx.context)["off"]

    for each in first, double, last:
        each.__annotations__["ctx"] = RunContext[dict] if name == "pydantic-ai" else agents.RunContextWrapper[dict]

    async def ask(script):
        context = {"off": 0} | ({"lock": asyncio.Lock()} if has_lock else {})
        if name == "pydantic-ai":
            return (await agent.run(script, deps=context)).output
        return (await openai_agents.run(agent, script, context=context)).final_output

    if name == "pydantic-ai":
        agent = typed.shop(Durability(tools={"double": ToolOptions(inline=True)}), tools=[first, double, last])
    else:
        agent = runners.shop(tools=[openai_agents.tool(each, inline=each is double) for each in (first, double, last)])
    assert await result_of(ask, "first double last") == "Done: set, doubled, 40"


@pytest.mark.parametrize("kind", ["closure", "method"])
async def test_a_call_sees_that_change_through_another_reference(kind):
    class Till(Cart):
        async def charge(self) -> int:
            return self.total

    async def ask(script):
        async def charge() -> int:
            return till.total

        till = Till()
        agent = typed.shop(tools=[coupon, charge if kind == "closure" else till.charge])
        return (await agent.run(script, deps=till)).output

    assert await result_of(ask, "coupon charge") == "Done: set, 80"
