"""A graph is cancelled while a node's plain `def` step runs, which returns in spite of that."""

import asyncio
import operator
import time
from typing import Annotated, TypedDict

import pytest
from langgraph.graph import START, StateGraph

import flotilla
import flotilla.langgraph
from shops import result_of

pytestmark = pytest.mark.flotilla


class Order(TypedDict):
    log: Annotated[list, operator.add]


def order_graph(effects, edge, is_parallel=False):
    """Returns a builder whose first step lasts until it is cancelled."""

    @flotilla.step
    def charge(state):
        effects.append("charge")
        deadline = time.monotonic() + 20
        while effects == ["charge"] and not flotilla.current_step().is_cancelled and time.monotonic() < deadline:
            time.sleep(0.01)
        return {"log": ["charge"]}

    @flotilla.step
    def ship(state):
        effects.append("ship")
        return {"log": ["ship"]}

    async def calling(state):
        return await charge(state)

    @flotilla.step
    async def waiting_router(state):
        await asyncio.sleep(0 if "timeout" in effects else 9_999)
        return "ship"

    builder = StateGraph(Order).add_node("charge", calling if edge == "called" else charge).add_node(ship)
    builder.add_edge(START, "charge")
    if is_parallel:
        builder.add_node("other", lambda state: {}).add_edge(START, "other")
    if "router" in edge:
        return builder.add_conditional_edges("charge", waiting_router if "waiting" in edge else lambda state: "ship")
    return builder.add_edge("charge", "ship")


async def until_charging(effects):
    @flotilla.step
    async def started() -> None:
        while not effects:
            await asyncio.sleep(0.01)

    await started()


async def resumed_after_timeout(builder, effects, streams_events=False):
    @flotilla.step
    def note() -> None:
        effects.append("timeout")

    async def expire(limit):
        await until_charging(effects)
        limit.reschedule(asyncio.get_running_loop().time() + 0.01)

    async def order(_):
        graph, config = builder.compile(flotilla.langgraph.checkpointer()), {"configurable": {"thread_id": "a"}}
        try:
            async with asyncio.timeout(None) as limit:
                asyncio.create_task(expire(limit))  # noqa: RUF006
                if streams_events:
                    _ = [each async for each in graph.astream_events({"log": []}, config)]
                else:
                    await graph.ainvoke({"log": []}, config)
        except TimeoutError:
            await note()
        return (await graph.ainvoke(None, config))["log"]

    return await result_of(order)


@pytest.mark.parametrize("shape", ["alone", "parallel", "nested"])
@pytest.mark.parametrize("edge", ["plain", "called", "router"])
async def test_a_timeout_stops_the_graph_after_the_node_and_a_resumption_continues_there(edge, shape):
    builder = order_graph(effects := [], edge, shape == "parallel")
    if shape == "nested":
        builder = StateGraph(Order).add_node("inner", builder.compile()).add_edge(START, "inner")
    assert await resumed_after_timeout(builder, effects) == ["charge", "ship"]
    assert effects == ["charge", "timeout", "ship"]


@pytest.mark.parametrize("is_parallel", [False, True])
async def test_a_router_that_waits_is_cancelled_and_its_node_runs_again(is_parallel):
    builder = order_graph(effects := [], "waiting router", is_parallel)
    assert await resumed_after_timeout(builder, effects) == ["charge", "ship"]
    assert effects == ["charge", "timeout", "charge", "ship"]


async def test_a_parallel_node_keeps_its_route_in_a_stream_of_events():
    builder = order_graph(effects := [], "router", is_parallel=True)
    assert await resumed_after_timeout(builder, effects, streams_events=True) == ["charge", "ship"]


async def test_a_parallel_node_that_is_cancelled_in_its_router_does_not_lose_its_route():
    @flotilla.step
    async def route(state):
        effects.append("route")
        await asyncio.sleep(0 if "timeout" in effects else 9_999)
        return "ship"

    effects, builder = [], StateGraph(Order)
    for name in "pack", "other", "ship":
        builder.add_node(name, lambda state, name=name: {"log": [name]})
    builder.add_edge(START, "pack").add_edge(START, "other").add_conditional_edges("pack", route)
    assert await resumed_after_timeout(builder, effects) == ["other", "pack", "ship"]


async def test_a_failing_sibling_stops_a_subgraph():
    async def check(state):
        await until_charging(effects)
        raise ValueError("fraud")

    builder = StateGraph(Order).add_node(check).add_node("order", order_graph(effects := [], "plain").compile())
    graph = builder.add_edge(START, "check").add_edge(START, "order").compile()
    with pytest.raises(flotilla.RunFailed, match="fraud"):
        await result_of(lambda _: graph.ainvoke({"log": []}))
    assert effects == ["charge"]
