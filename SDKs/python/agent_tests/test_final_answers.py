"""A deploy that changes which answer has ended a past run of an agent."""

import asyncio
import contextvars

import agents
import pytest
from langchain.agents import create_agent
from langgraph.graph import START, MessagesState, StateGraph
from pydantic_ai import ModelRetry

import flotilla
import test_openai_agents as runners
from flotilla import langgraph, openai_agents
from shops import deployed, reason_for_pause
from test_langgraph import chat
from test_pydantic_ai import shop

pytestmark = pytest.mark.flotilla


def quote() -> str:
    """Quotes."""
    return "900"


async def validated(ends_early):
    def check(text: str) -> str:
        if text == "900" and not ends_early:
            raise ModelRetry("too much")
        return text

    with flotilla.allow_io():
        (agent := shop()).output_validator(check)
    await agent.run("hello")


async def stopped(ends_early):
    behaviour = "stop_on_first_tool" if ends_early else "run_llm_again"
    await openai_agents.run(runners.shop(tools=[RUNNER_QUOTE], tool_use_behavior=behaviour), "quote")


async def returned_directly(ends_early):
    with flotilla.allow_io():
        agent = create_agent(chat(), [GRAPH_QUOTE.model_copy(update={"return_direct": ends_early})])
    await agent.ainvoke({"messages": [("user", "quote")]})


RUNNER_QUOTE, GRAPH_QUOTE = openai_agents.tool(agents.function_tool(quote)), langgraph.tool(quote)


@pytest.mark.parametrize("ended_early", [False, True])
@pytest.mark.parametrize("ask", [validated, stopped, returned_directly])
async def test_a_run_pauses_if_a_past_agent_would_end_with_another_answer(ask, ended_early, server, caplog):
    async def body(settings, wait):
        await ask(settings["ends_early"])
        await wait()
        return []

    server.replies = [({"content": each}, "stop") for each in ("900", "100")] if ask is validated else []
    async with deployed({"ends_early": ended_early}, {"ends_early": not ended_early}, body) as run:
        assert "its final answer" in await reason_for_pause(run)
        assert len(server.requests) == (1 if ended_early else 2)
    caplog.clear()


async def test_a_retry_may_let_a_finished_graph_continue():
    @langgraph.tool
    async def stock() -> str:
        """Fails once."""
        if errors:
            raise errors.pop()
        return "3"

    async def clerk(_):
        await model.ainvoke("hello")
        try:
            await stock.ainvoke({})
        except ConnectionError as error:
            failures.get().append(error)
            return {}
        return {"messages": [await model.ainvoke("thanks")]}

    @flotilla.workflow
    async def flow() -> None:
        failures.set(failed := [])
        await graph.ainvoke({"messages": []})
        if failed:
            raise failed[0]

    model, errors, failures = chat(), [ConnectionError()], contextvars.ContextVar("failures")
    graph = graph_of(clerk)
    async with asyncio.timeout(30), flotilla.Node([flow], memory=True) as node:
        with pytest.raises(flotilla.RunFailed):
            await (run := await node.start(flow)).result()
        await run.retry()
        await run.result()


def graph_of(node):
    return StateGraph(MessagesState).add_node("clerk", node).add_edge(START, "clerk").compile()


@pytest.mark.parametrize("ended_early", [False, True])
async def test_a_run_pauses_for_a_past_agent_in_a_node_that_still_waits(ended_early, server, caplog):
    async def body(settings, wait):
        async def clerk(_):
            await validated(settings["ends_early"])
            await wait()
            went_on.append(True)

        await graph_of(clerk).ainvoke({"messages": []})
        return []

    server.replies, went_on = [({"content": each}, "stop") for each in ("900", "100")], []
    async with deployed({"ends_early": ended_early}, {"ends_early": not ended_early}, body) as run:
        assert "its final answer" in await reason_for_pause(run)
    assert not went_on
    caplog.clear()


async def test_the_independent_requests_of_a_node_may_have_another_order(server):
    async def body(settings, wait):
        async def clerk(_):
            for each in settings["customers"]:
                await model.ainvoke(f"hello {each}")

        await graph_of(clerk).ainvoke({"messages": []})
        await wait()
        return []

    model = chat()
    async with deployed({"customers": "abc"}, {"customers": "cba"}, body) as run:
        await run.result()
    assert len(server.requests) == 3
