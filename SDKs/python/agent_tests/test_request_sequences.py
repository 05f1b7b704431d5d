"""A deploy that merges or splits the consecutive model requests of a node, or of workflow code."""

import asyncio
import collections

import pytest
from langgraph.graph import START, StateGraph

import flotilla
from flotilla.langgraph import tool
from shops import evict, reason_for_pause
from test_langgraph import chat

pytestmark = pytest.mark.flotilla


@pytest.mark.parametrize("is_graph", [False, True])
@pytest.mark.parametrize(
    ("before", "after", "pauses"),
    [
        (["classify", "reply"], ["both"], True),
        (["reply"], ["classify", "answer"], True),
        (["classify", "reply"], ["sort", "answer"], False),
        (["reply"], ["answer"], False),
    ],
)
async def test_no_tool_gets_the_answer_to_another_request(before, after, pauses, is_graph, server, caplog):
    @tool(at_most_once=True)
    async def mail(text: str) -> None:
        """Mails."""
        sent.append(text)

    async def draft(_):
        return {"text": [(await model.ainvoke(each)).text for each in settings["prompts"]][-1]}

    async def send(state):
        await flotilla.checkpoint("drafted", True)
        await flotilla.Signal("go").receive()
        await mail.ainvoke(state)

    @flotilla.workflow
    async def flow() -> None:
        await (graph.ainvoke({}) if is_graph else send(await draft(None)))

    sent, settings, model = [], collections.UserDict(prompts=before), chat()
    server.replies = [({"content": each}, "stop") for each in before]
    graph = StateGraph(dict).add_sequence([draft, send]).add_edge(START, "draft").compile()
    async with asyncio.timeout(30), flotilla.Node([flow], memory=True) as node:
        await (run := await node.start(flow)).checkpoint("drafted")
        await evict(run)
        settings["prompts"] = after
        await run.signal("go", None)
        await run.resume()
        if pauses:
            assert "merged or split" in await reason_for_pause(run)
        else:
            await run.result()
    assert sent == ([] if pauses else ["reply"])
    caplog.clear()
