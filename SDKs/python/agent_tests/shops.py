"""The same agent in each framework, and ways to run it. Imports are late, because a node process needs only one."""

import asyncio
import collections
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

from pydantic_core import to_jsonable_python

import flotilla
import flotilla.agents

Ask = Callable[[str], Awaitable[Any]]


def pydantic_shop(*tools: Any, guarded: str = "refund", **options: Any) -> Ask:
    from pydantic_ai import Agent, Tool

    from flotilla.pydantic_ai import Durability, ToolOptions

    durability = Durability(tools={each.__name__: ToolOptions(**options) for each in tools})
    declared = [Tool(each, requires_approval=each.__name__ == guarded) for each in tools]
    agent = Agent("openai-chat:mock", name="shop", tools=declared, capabilities=[durability])

    async def ask(script: str) -> str:
        return (await agent.run(script)).output

    return ask


def openai_shop(*tools: Any, guarded: str = "refund", **options: Any) -> Ask:
    import agents

    from flotilla.openai_agents import model, run, tool

    agents.set_default_openai_api("chat_completions")
    declared = [agents.function_tool(each, needs_approval=each.__name__ == guarded) for each in tools]
    agent = agents.Agent(name="shop", model=model("mock"), tools=[tool(each, **options) for each in declared])

    async def ask(script: str) -> str:
        return (await run(agent, script)).final_output

    return ask


def langgraph_shop(*tools: Any, guarded: str = "refund", **options: Any) -> Ask:
    from langchain.agents import create_agent
    from langchain_core.tools import tool as declare
    from langchain_openai import ChatOpenAI

    from flotilla.langgraph import model, tool

    declared = [declare(each, description="A tool.") for each in tools]
    wrapped = [tool(each, needs_approval=each.name == guarded, **options) for each in declared]
    agent = create_agent(model(ChatOpenAI(model="mock")), wrapped)

    async def ask(script: str) -> str:
        return (await agent.ainvoke({"messages": [("user", script)]}))["messages"][-1].content

    return ask


SHOPS = {"pydantic-ai": pydantic_shop, "openai-agents": openai_shop, "langgraph": langgraph_shop}


@flotilla.step
async def echo(value: Any) -> Any:
    return value


@contextlib.asynccontextmanager
async def started(ask: Ask, script: str = "", replays: bool = True) -> AsyncIterator[flotilla.Run[Any]]:
    """Starts a strict run. At the end, the simulation compares a replay's calls and output with the run's."""

    @flotilla.workflow(strict=True)
    async def support() -> Any:
        return await echo(to_jsonable_python(await ask(script)))

    simulation = flotilla.testing.simulation([support], nodes=1, check_replay=replays)
    async with asyncio.timeout(60), simulation as fleet:
        yield await fleet.start(support)


async def result_of(ask: Ask, script: str = "") -> Any:
    async with started(ask, script) as run:
        return await run.result(timeout=30)


async def evict(run: flotilla.Run[Any]) -> None:
    """Pauses a run once it waits. While the step of an approval's request runs, a short pause would not evict it."""
    while not (await run.describe())["waits"]:
        await asyncio.sleep(0.01)
    await run.pause()


async def replayed_in_reverse(ask: Ask, *scripts: str) -> Any:
    """Returns the results by script of a replay whose loop has another order, as that of a set may."""
    order = list(scripts)

    @flotilla.workflow
    async def loop() -> Any:
        results = {script: await ask(script) for script in order}
        await flotilla.agents.approval("end")
        return results

    async with asyncio.timeout(30), flotilla.Node([loop], memory=True) as node:
        run = await node.start(loop)
        async for event in run.stream(flotilla.agents.events):
            if isinstance(request := event.value, flotilla.agents.ApprovalRequest):
                if request.name == "end":
                    await evict(run)
                    order.reverse()
                    await run.resume()
                await flotilla.agents.answer(run, request.id, request.arguments != "denied")
        return await run.result()


async def deploy(run: flotilla.Run[Any], change: Any) -> None:
    """Replays a run after a change, while it waits for its first approval, and then gives that."""
    (request,) = await events_of(run, flotilla.agents.ApprovalRequest, 1)
    await evict(run)
    change()
    await run.resume()
    with contextlib.suppress(flotilla.WrongState):
        await flotilla.agents.answer(run, request.id, True)


@contextlib.asynccontextmanager
async def deployed(before: Any, after: Any, body: Any) -> AsyncIterator[flotilla.Run[Any]]:
    """Runs `body` with its settings and a function to await. During that wait, a replay gets other settings."""
    settings = collections.UserDict(before)

    @flotilla.workflow
    async def flow() -> list:
        return await body(settings, lambda: flotilla.agents.approval("deploy"))

    async with asyncio.timeout(30), flotilla.Node([flow], memory=True) as node:
        run = await node.start(flow)
        await deploy(run, lambda: settings.update(after))
        yield run


async def refusal_of(ask: Ask, script: str = "") -> str:
    async with started(ask, script, replays=False) as run:
        return await reason_for_pause(run)


async def reason_for_pause(run: flotilla.Run[Any]) -> str:
    while (facts := await run.describe())["status"] != "paused":
        assert facts["status"] not in ("completed", "failed"), facts
        await asyncio.sleep(0.01)
    return facts["reason"]


async def events_of(run: flotilla.Run[Any], kind: Any = object, count: int | None = None) -> list[Any]:
    found = []
    async with contextlib.aclosing(run.stream(flotilla.agents.events)) as stream:
        async for event in stream:
            found += [event.value] if isinstance(event.value, kind) else []
            if len(found) == count:
                break
    return found
