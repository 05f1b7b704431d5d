"""The IDs that LangGraph draws in a workflow, and the state that it keeps beside a graph."""

import asyncio
import datetime
import functools
import json

import pytest
from langchain.agents import create_agent
from langchain.agents.middleware import SummarizationMiddleware
from langchain.agents.structured_output import ToolStrategy
from langchain_core.callbacks import UsageMetadataCallbackHandler, get_usage_metadata_callback
from langchain_core.messages import HumanMessage, SystemMessage
from langgraph.config import get_stream_writer
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.types import Command
from pydantic import BaseModel

import flotilla
from flotilla.langgraph import checkpointer, tool
from shops import echo, events_of, evict, reason_for_pause, result_of
from test_langgraph import THREAD, chat, confirm
from test_resumed_nodes import graph_of

pytestmark = pytest.mark.flotilla


async def test_each_run_has_its_own_interrupt_ids():
    @flotilla.workflow
    async def review() -> str:
        return (await graph.ainvoke({}, THREAD))["__interrupt__"][0].id

    graph = graph_of(lambda _: confirm(), checkpointer())
    async with flotilla.Node([review], memory=True) as node:
        assert len({await (await node.start(review)).result() for _ in range(2)}) == 2


@pytest.mark.parametrize("question", [HumanMessage, lambda text: ("user", text)], ids=["object", "tuple"])
async def test_a_message_keeps_its_id_if_a_replay_builds_other_messages(question):
    @functools.cache
    def prompt():
        return SystemMessage("Be brief.")

    def node(state):
        is_first_execution = prompt.cache_info().hits + prompt.cache_info().misses < 3
        return {"messages": [prompt(), *[("assistant", "extra")] * is_first_execution]}

    async def ask(_):
        for text in "one", "two", "one":
            state = await graph.ainvoke({"messages": [question(text)]}, THREAD)
        return [each.id for each in state["messages"] if each.type == "human"]

    graph = StateGraph(MessagesState).add_node(node).add_edge(START, "node").compile(checkpointer())
    assert len(set(await result_of(ask))) == 3


@pytest.mark.parametrize("is_in_config", [False, True])
async def test_a_step_does_not_reach_the_workflows_usage_callback(is_in_config):
    @flotilla.step
    async def consult() -> None:
        await chat().ainvoke("hi")

    @tool
    async def delegate() -> None:
        """Delegates."""
        await chat().ainvoke("hi")

    async def node(_):
        await consult()
        await agent.ainvoke({"messages": [("user", "delegate")]})

    async def ask(_):
        if is_in_config:
            await graph_of(node).ainvoke({}, {"callbacks": [usage := UsageMetadataCallbackHandler()]})
        else:
            with get_usage_metadata_callback() as usage:
                await graph_of(node).ainvoke({})
        return usage.usage_metadata["mock"]["output_tokens"]

    agent = create_agent(chat(), [delegate])
    assert await result_of(ask) == 2


async def test_a_stream_that_is_left_at_its_interrupt_has_saved_its_thread():
    async def ask(_):
        async for part in graph.astream({"order": "A1"}, THREAD, durability="exit"):
            if "__interrupt__" in part:
                break
        return await graph.ainvoke(Command(resume="yes"), THREAD)

    graph = graph_of(lambda state: {state["order"]: confirm()}, checkpointer())
    assert await result_of(ask) == {"A1": "yes"}


async def test_an_interrupt_after_an_update_of_the_state_keeps_its_id_in_a_fork():
    @flotilla.workflow
    async def review() -> str:
        await graph.aupdate_state(THREAD, {}, as_node=START)
        return await echo((await graph.ainvoke(None, THREAD))["__interrupt__"][0].id)

    graph = graph_of(lambda _: confirm(), checkpointer())
    async with flotilla.Node([review], memory=True) as node:
        id = await (run := await node.start(review)).result()
        assert await (await run.fork("echo")).result() == id


async def test_a_step_in_a_node_may_use_the_stream_writer():
    @flotilla.step
    async def report() -> None:
        get_stream_writer()("dropped")

    async def node(_):
        await report()

    async def ask(_):
        return [each async for each in graph_of(node).astream({}, stream_mode="custom")]

    assert await result_of(ask) == []


async def test_a_summary_that_a_deploy_adds_does_not_take_the_agents_answer():
    @flotilla.workflow
    async def talk() -> None:
        await agents[-1].ainvoke({"messages": ["one", ("assistant", "two"), "three"]})
        await flotilla.agents.approval("next")

    agents = [create_agent(chat())]
    async with asyncio.timeout(30), flotilla.Node([talk], memory=True) as node:
        await events_of(run := await node.start(talk), flotilla.agents.ApprovalRequest, 1)
        await evict(run)
        summary = SummarizationMiddleware(chat(), trigger=("messages", 2), keep=("messages", 1))
        agents.append(create_agent(chat(), middleware=[summary]))
        await run.resume()
        assert "was recorded for 'model'" in await reason_for_pause(run)


async def test_a_checkpoint_keeps_its_time_in_a_replay():
    async def ask(_):
        await graph.ainvoke({}, THREAD)
        return (await graph.aget_state(THREAD)).created_at

    graph = graph_of(lambda _: {}, checkpointer())
    assert datetime.datetime.fromisoformat(await result_of(ask)).tzinfo == datetime.UTC


class Labels(BaseModel):
    tags: set[str]


async def test_the_message_of_a_structured_output_has_its_sets_in_the_same_order_in_each_process(server):
    async def ask(script):
        return (await agent.ainvoke({"messages": [("user", script)]}))["messages"][-1].text

    call = {"index": 0, "id": "c", "type": "function"}
    call["function"] = {"name": "Labels", "arguments": json.dumps({"tags": [*"hgfedcba"]})}
    server.replies = [({"tool_calls": [call]}, "tool_calls")]
    agent = create_agent(chat(), response_format=ToolStrategy(Labels))
    assert (await result_of(ask)).endswith("tags={'a', 'b', 'c', 'd', 'e', 'f', 'g', 'h'}")
