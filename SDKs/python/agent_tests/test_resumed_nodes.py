"""A node that runs again must give each branch its own answers."""

import asyncio
import contextlib
from typing import Annotated

import pytest
from langchain_core.tools import InjectedToolArg
from langgraph.graph import START, StateGraph
from langgraph.types import Command

import flotilla
from flotilla.langgraph import checkpointer, tool
from shops import result_of
from test_langgraph import THREAD, chat, confirm, output, result_of_node
from test_repeats import Bank

pytestmark = pytest.mark.flotilla


def graph_of(node, saver=None):
    return StateGraph(dict).add_node("node", node).add_edge(START, "node").compile(saver)


async def test_branches_continue_in_the_order_in_which_their_calls_first_ended():
    @tool(inline=True)
    async def wait(seconds: int) -> None:
        """Waits."""
        await asyncio.sleep(seconds)

    async def branch(seconds):
        await wait.ainvoke({"seconds": seconds})
        return (await nested.ainvoke({"seconds": seconds}))["seconds"]

    async def body():
        return [*await asyncio.gather(branch(20), branch(10)), confirm()]

    nested = graph_of(lambda state: state)
    assert await result_of_node(body) == [20, 10, "1"]


@pytest.mark.parametrize("saver", [None, False, checkpointer()], ids=["inherited", "none", "own"])
async def test_a_nested_agent_pays_once_whatever_its_checkpointer(saver):
    async def body():
        await agent.ainvoke({"messages": [("user", "pay")]}, {"configurable": {"thread_id": "own"}} if saver else None)
        confirm()

    agent = (bank := Bank()).agent(checkpointer=saver)
    bank.release.set()
    with contextlib.nullcontext() if saver is None else pytest.raises(flotilla.RunFailed, match="at-most-once"):
        await result_of_node(body)
    assert bank.payments == 1


async def test_another_injected_argument_or_model_makes_another_call():
    @tool
    async def notify(user: Annotated[str, InjectedToolArg]) -> str:
        """Notifies."""
        return user

    async def shop(_):
        async def node(state):
            told = await notify.ainvoke({"user": name})
            return {"seen": [told, (await chats[name].ainvoke("hi")).response_metadata["model_name"], confirm()]}

        name, graph = "ann", graph_of(node, checkpointer())
        await graph.ainvoke({}, THREAD)
        name = "bob"
        return (await graph.ainvoke(Command(resume="yes"), THREAD))["seen"]

    chats = {name: chat(name) for name in ("ann", "bob")}
    assert await result_of(shop) == ["bob", "bob", "yes"]


async def test_a_failed_node_asks_the_model_again_when_its_graph_continues(server):
    async def node(state):
        return {"number": int((await model.ainvoke("hi")).content)}

    async def shop(script):
        with contextlib.suppress(ValueError):
            await output(graph)(script)
        return await graph.ainvoke(None, THREAD)

    server.replies = [({"content": "many"}, "stop"), ({"content": "7"}, "stop")]
    model, graph = chat(), graph_of(node, checkpointer())
    assert await result_of(shop) == {"number": 7}
