"""A deploy that merges or splits the consecutive model requests of a node, or of workflow code."""

import asyncio
import collections
import itertools

import pytest
from langgraph.graph import START, StateGraph

import flotilla
from flotilla.langgraph import tool
from shops import deployed, echo, evict, reason_for_pause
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


async def test_equal_calls_after_an_edited_request_keep_their_results(caplog):
    @tool
    async def ticket() -> int:
        """Draws a number."""
        return next(numbers)

    async def body(settings, wait):
        await model.ainvoke(settings["prompt"])
        own = await asyncio.gather(*(ticket.ainvoke({}) for _ in range(3)))
        first = await echo(own)
        await wait()
        return [first, own]

    numbers, model = itertools.count(), chat()
    async with deployed({"prompt": "one"}, {"prompt": "two"}, body) as run:
        first, replayed = await run.result()
    assert first == replayed
    caplog.clear()


async def test_a_retry_need_not_repeat_the_request_of_a_handler(caplog):
    @flotilla.step
    async def book() -> None:
        if settings["prompt"] == "one":
            raise ConnectionError

    async def node(_):
        await model.ainvoke(settings["prompt"])
        try:
            await book()
        except flotilla.StepFailed:
            await model.ainvoke("explain")
            raise

    @flotilla.workflow
    async def flow() -> None:
        await graph.ainvoke({})

    settings, model = collections.UserDict(prompt="one"), chat()
    graph = StateGraph(dict).add_node(node).add_edge(START, "node").compile()
    async with asyncio.timeout(15), flotilla.Node([flow], memory=True) as host:
        with pytest.raises(flotilla.RunFailed):
            await (run := await host.start(flow)).result()
        settings["prompt"] = "two"
        await run.retry()
        await run.result()
    caplog.clear()
