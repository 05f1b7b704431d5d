"""Edits of the members of a graph's state that have no JSON, or that hold lists of messages."""

import asyncio
import operator
from typing import Annotated, Any, TypedDict

import pytest
from langchain_core.messages import AIMessage, HumanMessage
from langgraph.graph import END, START, StateGraph

import flotilla
from shops import result_of
from test_step_nodes import sequence

pytestmark = pytest.mark.flotilla

ODD = [{"discount": float("nan")}, {"limit": float("inf")}, {"cells": {(0, 1): "a"}}]


class Ledger(TypedDict, total=False):
    rows: Annotated[list, operator.add]
    facts: Annotated[dict[str, Any], operator.or_]


def billing(first, change):
    @flotilla.step
    def bill(state):
        state["rows"][0].update(change, charges=state["rows"][0]["charges"] + 1)
        return {"rows": [{"receipt": 1}]}

    async def ask(script):
        state = await sequence(Ledger, bill, bill).compile().ainvoke({"rows": [{"charges": 0} | first]})
        return state["rows"][0]["charges"]

    return ask


@pytest.mark.parametrize("odd", ODD)
@pytest.mark.parametrize("is_new", [False, True])
async def test_an_edit_reaches_a_member_without_json(odd, is_new):
    assert await result_of(billing({}, odd) if is_new else billing(odd, {})) == 2


async def test_an_edit_beside_an_object_that_cannot_be_recorded_is_refused():
    with pytest.raises(flotilla.RunFailed, match="has edited 'rows' in place"):
        await result_of(billing({"file": object()}, {}))


@pytest.mark.parametrize("odd", [*ODD, {}])
@pytest.mark.parametrize("last", ["legal", "tax"])
async def test_parallel_edits_of_such_a_member_are_merged(odd, last, caplog):
    has_ended = asyncio.Event()

    async def release(state):
        await flotilla.step(end, name="end")()
        return END

    async def end():
        has_ended.set()

    def expert(name):
        async def answer(state):
            if name == last:
                await has_ended.wait()
            state["facts"][name].append(AIMessage("answer") if not odd else "answer")
            return {"facts": state["facts"]}

        return flotilla.step(answer, name=name)

    async def ask(script):
        builder, names = StateGraph(Ledger), ("legal", "tax")
        for name in names:
            builder.add_node(name, expert(name)).add_edge(START, name)
            if name != last:
                builder.add_conditional_edges(name, release)
        facts = odd | {name: [HumanMessage("question") if not odd else "question"] for name in names}
        state = await builder.compile().ainvoke({"facts": facts})
        return [len(state["facts"][name]) for name in names]

    assert await result_of(ask) == [2, 2]
    caplog.clear()
