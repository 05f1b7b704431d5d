"""A client refers to a checkpoint, a message or a breakpoint that it has seen before a deploy."""

import asyncio
import collections
import functools
import itertools

import pytest
from langchain_core.messages import HumanMessage, RemoveMessage
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.types import Command, interrupt

import flotilla
from flotilla import langgraph
from shops import deployed, echo, evict, reason_for_pause
from test_langgraph import THREAD

pytestmark = pytest.mark.flotilla


def chain(names, last=lambda _: None, **options):
    nodes = [*[(each, lambda _: None) for each in names], ("last", last)]
    builder = StateGraph(MessagesState).add_sequence(nodes).add_edge(START, nodes[0][0])
    return builder.compile(langgraph.checkpointer(), **options)


def going_back(method):
    async def body(settings, wait):
        graph = chain(settings["nodes"])
        for text in "one", "two":
            await graph.ainvoke({"messages": [text]}, THREAD)
        shown = await echo((await graph.aget_state(THREAD)).config["configurable"]["checkpoint_id"])
        await wait()
        config, update = {"configurable": THREAD["configurable"] | {"checkpoint_id": shown}}, {"messages": ["three"]}
        await (graph.ainvoke(update, config) if method == "ainvoke" else graph.aupdate_state(config, update, "last"))
        return [each.text for each in (await graph.aget_state(THREAD)).values["messages"]]

    return body


@pytest.mark.parametrize("method", ["ainvoke", "aupdate_state"])
async def test_the_id_of_a_checkpoint_does_not_name_another_one_after_a_deploy(method):
    async with deployed({"nodes": "a"}, {"nodes": "abcde"}, going_back(method)) as run:
        assert "lacks checkpoint" in await reason_for_pause(run)


async def test_the_id_of_a_checkpoint_holds_in_a_replay():
    async with deployed({"nodes": "a"}, {}, going_back("ainvoke")) as run:
        assert await run.result() == ["one", "two", "three"]


async def test_the_id_of_an_interrupt_holds_if_a_deploy_renames_an_earlier_node():
    async def body(settings, wait):
        graph = chain(settings["nodes"], lambda _: {"messages": [interrupt("Which?")]})
        shown = await echo((await graph.ainvoke({"messages": []}, THREAD))["__interrupt__"][0].id)
        await wait()
        return [(await graph.ainvoke(Command(resume={shown: "this"}), THREAD))["messages"][0].text]

    async with deployed({"nodes": "a"}, {"nodes": "b"}, body) as run:
        assert await run.result() == ["this"]


EDITS = {
    "update": lambda graph, id: graph.aupdate_state(THREAD, {"messages": [HumanMessage("Oak", id=id)]}),
    "removal": lambda graph, id: graph.aupdate_state(THREAD, {"messages": [RemoveMessage(id)]}),
    "input": lambda graph, id: graph.ainvoke({"messages": [{"role": "user", "content": "Oak", "id": id}]}, THREAD),
    "answer": lambda graph, id: graph.ainvoke(Command(resume={"edit": id}), THREAD),
}


def editing(edit, message=lambda text: ("user", text)):
    async def body(settings, wait):
        graph = chain("a", lambda _: {"messages": [HumanMessage("Oak", id=interrupt("Edit?")["edit"])]})
        state = await graph.ainvoke({"messages": [message(settings["prompt"])]}, THREAD)
        shown = await echo(state["messages"][0].id)
        await wait()
        await EDITS[edit](graph, shown)
        return [each.text for each in (await graph.aget_state(THREAD)).values["messages"]]

    return body


@pytest.mark.parametrize("edit", EDITS)
async def test_a_run_pauses_if_it_gets_the_former_id_of_a_message_that_a_deploy_has_edited(edit, caplog):
    async with deployed({"prompt": "Elm"}, {"prompt": "To Elm"}, editing(edit)) as run:
        assert "no message has the ID" in await reason_for_pause(run)
    caplog.clear()


async def test_a_run_pauses_if_it_gets_the_former_id_of_a_message_object(caplog):
    async with deployed({"prompt": "Elm"}, {"prompt": "To Elm"}, editing("update", HumanMessage)) as run:
        assert "no message has the ID" in await reason_for_pause(run)
    caplog.clear()


@pytest.mark.parametrize("edit", EDITS)
async def test_the_id_of_a_message_holds_in_a_replay(edit):
    async with deployed({"prompt": "Elm"}, {}, editing(edit)) as run:
        assert await run.result() == ([] if edit == "removal" else ["Oak"])


async def test_a_message_that_outlives_an_execution_keeps_its_id():
    async def body(_, wait):
        for each in HumanMessage("hi"), cached("Be brief."):
            await graph.ainvoke({"messages": [each]}, THREAD)
        await wait()
        state = await graph.ainvoke((await graph.aget_state(THREAD)).values, THREAD)
        return [each.text for each in state["messages"]]

    cached = functools.cache(HumanMessage)
    graph = chain("a", lambda _: {"messages": [cached("Go on.")]})
    async with deployed({}, {}, body) as run:
        assert await run.result() == ["hi", "Go on.", "Be brief."]


async def test_a_new_thread_takes_messages_with_their_former_ids():
    async def body(settings, wait):
        state = await graph.ainvoke({"messages": [settings["prompt"]]}, THREAD)
        saved = {"role": "user", "content": "saved", "id": await echo(state["messages"][0].id)}
        await wait()
        for _ in range(2):
            state = await graph.ainvoke({"messages": [saved]}, {"configurable": {"thread_id": "other"}})
        return [each.text for each in state["messages"]]

    graph = chain("a")
    async with deployed({"prompt": "Elm"}, {"prompt": "To Elm"}, body) as run:
        assert await run.result() == ["saved"]


go = flotilla.Signal("go", bool)


@pytest.mark.parametrize("option", ["interrupt_before", "interrupt_after"])
@pytest.mark.parametrize(
    ("answers", "later", "reason"),
    [
        ([True], "b", "a breakpoint has taken the place"),
        ([], "b", "a breakpoint has taken the place"),
        ([False], "", "a person has refused"),
        ([True], "ab", None),
    ],
)
async def test_the_answer_at_a_breakpoint_does_not_pass_another_one(option, answers, later, reason, caplog):
    @flotilla.step
    async def pay() -> None:
        paid.append(1)

    async def last(_):
        await pay()

    @flotilla.workflow
    async def flow() -> None:
        graph = chain("ab", last, **{option: [*settings["stops"]]})
        await graph.ainvoke({"messages": []}, THREAD)
        stops = itertools.count()
        while (await graph.aget_state(THREAD)).next:
            await flotilla.checkpoint(f"stop {next(stops)}", True)
            await graph.ainvoke(None if await go.receive() else {"messages": []}, THREAD)

    settings, paid = collections.UserDict(stops="ab"), []
    async with asyncio.timeout(30), flotilla.Node([flow], memory=True) as node:
        run = await node.start(flow)
        for each in answers:
            await run.signal(go, each)
        await run.checkpoint(f"stop {len(answers)}", bool)
        await evict(run)
        settings["stops"] = later
        await run.signal(go, True)
        await run.resume()
        if reason is None:
            await run.result()
        else:
            assert reason in await reason_for_pause(run)
    assert paid == [1] * (reason is None)
    caplog.clear()


async def test_an_id_that_is_derived_from_that_of_a_message_is_a_new_one():
    async def body(_, wait):
        first = (await graph.ainvoke({"messages": ["one"]}, THREAD))["messages"][0]
        await wait()
        state = await graph.ainvoke({"messages": [HumanMessage("two", id=f"{first.id}-2")]}, THREAD)
        return [each.text for each in state["messages"]]

    graph = chain("a")
    async with deployed({}, {}, body) as run:
        assert await run.result() == ["one", "two"]
