"""A replay whose router sends other branches, or the same in another order."""

import operator
from typing import Annotated, TypedDict

import pytest
from langgraph.graph import START, StateGraph
from langgraph.types import Command, Send, interrupt

from flotilla import _encoding
from flotilla.langgraph import checkpointer
from shops import deployed, echo, reason_for_pause
from test_langgraph import THREAD, chat

pytestmark = pytest.mark.flotilla
CUSTOMERS = ["cy", "ann", "bob"]


class State(TypedDict):
    customer: str
    results: Annotated[list, operator.add]


def fan_out(node, settings, how="router"):
    def sends(_):
        return [Send("branch", {"customer": each} | settings.get("extra", {})) for each in settings["customers"]]

    graph = StateGraph(State).add_node("branch", node)
    if how == "router":
        return graph.add_conditional_edges(START, sends).compile(checkpointer())
    graph.add_node("split", lambda state: Command(goto=sends(state)))
    return graph.add_edge(START, "split").compile(checkpointer())


async def refund_to_ann(graph, input, wait):
    asked = (await graph.ainvoke(input, THREAD))["__interrupt__"]
    answers = await echo({each.id: "ann" in each.value for each in asked})
    await wait()
    return (await graph.ainvoke(Command(resume=answers), THREAD))["results"]


def reviews(how="router"):
    async def body(settings, wait):
        def review(state):
            question = f"{settings.get('question', 'Refund')} {state['customer']}?"
            return {"results": [state["customer"]] if interrupt(question) else []}

        return await refund_to_ann(fan_out(review, settings, how), {"results": []}, wait)

    return body


@pytest.mark.parametrize("how", ["router", "command"])
@pytest.mark.parametrize("edit", [{}, {"question": "Pay"}, {"extra": {"tier": 1}}])
async def test_an_answer_stays_with_its_branch_in_another_order(how, edit):
    async with deployed({"customers": CUSTOMERS}, {"customers": sorted(CUSTOMERS)} | edit, reviews(how)) as run:
        assert await run.result() == ["ann"]


@pytest.mark.parametrize("left", [["ann", "bob"], ["bob"]])
async def test_a_run_pauses_if_a_branch_is_missing(left):
    async with deployed({"customers": CUSTOMERS}, {"customers": left}, reviews()) as run:
        assert "lacks a branch" in await reason_for_pause(run)


async def test_edited_requests_of_branches_in_another_order_keep_their_answers(server):
    async def body(settings, wait):
        async def draft(state):
            return {
                "results": [[state["customer"], (await chat().ainvoke(state["customer"] + settings["tone"])).content]]
            }

        results = (await fan_out(draft, settings).ainvoke({"results": []}, THREAD))["results"]
        first = await echo(results)
        await wait()
        return [first, results]

    server.replies = [({"content": f"letter {number}"}, "stop") for number in range(3)]
    after = {"customers": sorted(CUSTOMERS), "tone": ", politely"}
    async with deployed({"customers": CUSTOMERS, "tone": ""}, after, body) as run:
        first, replayed = await run.result()
    assert first == replayed


async def test_a_run_pauses_if_an_interrupt_has_another_input_and_another_value():
    async def body(settings, wait):
        def review(state):
            return {"results": [state["customer"]] if interrupt(state["customer"]) else []}

        graph = StateGraph(State).add_node(review).add_edge(START, "review").compile(checkpointer())
        return await refund_to_ann(graph, {"customer": settings["customer"]}, wait)

    async with deployed({"customer": "ann"}, {"customer": "bob"}, body) as run:
        assert "another value" in await reason_for_pause(run)


async def test_the_log_names_a_fan_out_whose_branches_have_all_changed(caplog):
    async def body(settings, wait):
        await fan_out(lambda _: None, settings).ainvoke({"results": []}, THREAD)
        return [bool(await wait())]

    _encoding.warn.cache_clear()
    async with deployed({"customers": ["a", "b"]}, {"customers": ["c", "d"]}, body) as run:
        await run.result()
    assert "match by their order" in caplog.text
    caplog.clear()


async def test_a_run_pauses_if_an_answer_names_the_interrupt_of_another_thread():
    async def body(settings, wait):
        graph = StateGraph(State).add_node("review", lambda _: {"results": [interrupt("Refund?")]})
        graph, ids = graph.add_edge(START, "review").compile(checkpointer()), {}
        for each in settings["customers"]:
            ids[each] = (await graph.ainvoke({"customer": each}, thread(each)))["__interrupt__"][0].id
        ids = await echo(ids)
        await wait()
        return (await graph.ainvoke(Command(resume={ids["ann"]: True}), thread("ann")))["results"]

    def thread(name):
        return {"configurable": {"thread_id": name}}

    async with deployed({"customers": CUSTOMERS}, {"customers": sorted(CUSTOMERS)}, body) as run:
        assert "the ID of interrupt" in await reason_for_pause(run)
