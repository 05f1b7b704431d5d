"""A replay whose router sends other branches, or the same in another order."""

import operator
from typing import Annotated, TypedDict

import pytest
from langgraph.graph import START, StateGraph
from langgraph.types import Command, Send, interrupt

import flotilla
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
        return [
            Send("branch", {"number": number, "tag": settings.get("tag", "") + each, "customer": each})
            for number, each in enumerate(settings["customers"])
        ]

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
            question = f"Refund {state['customer']}?"
            return {"results": [state["customer"]] if interrupt(question) else []}

        return await refund_to_ann(fan_out(review, settings, how), {"results": []}, wait)

    return body


@pytest.mark.parametrize("how", ["router", "command"])
@pytest.mark.parametrize("edit", [{"customers": [*CUSTOMERS, "al"]}, {"tag": "edited"}])
async def test_an_answer_stays_with_its_branch_after_an_edit_that_keeps_the_order(how, edit):
    async with deployed({"customers": CUSTOMERS, "tag": "first"}, edit, reviews(how)) as run:
        assert await run.result() == ["ann"]


@pytest.mark.parametrize("how", ["router", "command"])
@pytest.mark.parametrize("customers", [sorted(CUSTOMERS), ["al", *CUSTOMERS], ["ann", "bob"], ["bob"]])
async def test_a_run_pauses_if_an_interrupt_has_the_place_of_another_branch(how, customers):
    async with deployed({"customers": CUSTOMERS}, {"customers": customers}, reviews(how)) as run:
        assert "of another branch" in await reason_for_pause(run)


async def letters(settings, wait):
    """Returns the letters by customer of the first execution, and those of the replay."""

    async def draft(state):
        return {"results": [(await chat().ainvoke(state["customer"] + settings["tone"])).content]}

    results = (await fan_out(draft, settings).ainvoke({"results": []}, THREAD))["results"]
    first = await echo(own := dict(zip(settings["customers"], results, strict=True)))
    await wait()
    return [first, own]


@pytest.mark.parametrize("after", [{"customers": sorted(CUSTOMERS)}, {"tone": ", politely"}])
async def test_branches_keep_their_answers_in_another_order_or_with_edited_requests(after, server):
    server.replies = [({"content": f"letter {number}"}, "stop") for number in range(3)]
    async with deployed({"customers": CUSTOMERS, "tone": ""}, after, letters) as run:
        first, replayed = await run.result()
    assert first == replayed


async def test_a_run_pauses_if_an_edited_request_would_get_the_answer_of_another_branch():
    after = {"customers": sorted(CUSTOMERS), "tone": ", politely", "tag": "edited"}
    async with deployed({"customers": CUSTOMERS, "tone": ""}, after, letters) as run:
        assert "another branch" in await reason_for_pause(run)


async def test_a_run_pauses_if_an_interrupt_has_another_input_and_another_value():
    async def body(settings, wait):
        def review(state):
            return {"results": [state["customer"]] if interrupt(state["customer"]) else []}

        graph = StateGraph(State).add_node(review).add_edge(START, "review").compile(checkpointer())
        return await refund_to_ann(graph, {"customer": settings["customer"]}, wait)

    async with deployed({"customer": "ann"}, {"customer": "bob"}, body) as run:
        assert "another value" in await reason_for_pause(run)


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


async def test_a_run_pauses_if_an_inserted_branch_shifts_the_edited_steps_that_its_node_calls():
    paid = []

    @flotilla.step
    async def pay(tag: str) -> None:
        paid.append(tag)

    async def body(settings, wait):
        async def branch(state):
            await pay(state["tag"])
            return {"results": []}

        await fan_out(branch, settings).ainvoke({"results": []}, THREAD)
        await wait()

    async with deployed({"customers": ["ann", "bob"]}, {"customers": CUSTOMERS, "tag": "edited "}, body) as run:
        assert "other arguments has taken the recorded step" in await reason_for_pause(run)
    assert sorted(paid) == ["ann", "bob"]
