"""Edits of the members of a graph's state that have no JSON, or that hold lists of messages."""

import asyncio
import dataclasses
import functools
import operator
from typing import Annotated, Any, TypedDict

import pydantic
import pytest
from langchain_core.messages import AIMessage, HumanMessage, ToolMessage
from langchain_core.tools import InjectedToolCallId
from langgraph.graph import END, START, MessagesState, StateGraph
from langgraph.prebuilt import InjectedState, ToolNode
from langgraph.types import Command, Send

import flotilla
from flotilla.agents._merges import is_equal
from flotilla.langgraph import tool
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


class Chat(MessagesState):
    facts: Annotated[dict[str, Any], operator.or_]


@pytest.mark.parametrize("odd", [ODD[0], {"thread": [HumanMessage("question", id="first")]}])
@pytest.mark.parametrize("gets_member", [False, True])
async def test_the_second_call_of_a_tool_sees_the_edit_of_the_first(odd, gets_member):
    def pay(facts, id):
        if not facts["is paid"]:
            charges.append(id)
            facts["is paid"] = True
        return Command(update={"facts": facts, "messages": [ToolMessage("done", tool_call_id=id)]})

    async def by_member(facts: Annotated[dict, InjectedState("facts")], id: Annotated[str, InjectedToolCallId]):
        """Pays."""
        return pay(facts, id)

    async def by_state(state: Annotated[dict, InjectedState], id: Annotated[str, InjectedToolCallId]):
        """Pays."""
        return pay(state["facts"], id)

    async def ask(script):
        calls = [{"name": function.__name__, "args": {}, "id": id} for id in "ab"]
        await graph.ainvoke({"facts": {"is paid": False} | odd, "messages": [AIMessage("", tool_calls=calls)]})

    function, charges = by_member if gets_member else by_state, []
    graph = sequence(Chat, ToolNode([tool(function)])).compile()
    await result_of(ask)
    assert charges == ["a"]


async def test_a_changed_key_reaches_a_member_without_json():
    @flotilla.step
    def move(state):
        state["facts"]["cells"][9, 1] = state["facts"]["cells"].pop((9, 0))
        return {"facts": {"moves": 1}}

    async def ask(script):
        return [
            *(await sequence(Ledger, move).compile().ainvoke({"facts": {"cells": {(9, 0): "a"}}}))["facts"]["cells"]
        ]

    assert await result_of(ask) == [[9, 1]]


async def test_an_edit_beside_a_client_is_accepted_if_the_update_has_it():
    @flotilla.step
    def count(state):
        state["facts"]["count"] = 1
        return {"facts": {"count": 1}}

    async def ask(script):
        state = await sequence(Ledger, count).compile().ainvoke({"facts": {"count": 0, "client": object()}})
        return state["facts"]["count"]

    assert await result_of(ask) == 1


def test_lists_with_nan_in_the_same_place_are_equal():
    assert is_equal({"scores": [float("nan"), 2.0]}, {"scores": [float("nan"), 2.0]})
    assert not is_equal({"scores": [float("nan"), 2.0]}, {"scores": [2.0, float("nan")]})


@pytest.mark.parametrize(
    ("member", "edit", "items"),
    [
        ({float("inf")}, lambda each: each.add(2.0), ["2.0", "inf"]),
        ({"a": float("nan"), "b": 2}, lambda each: each.update(a=each.pop("a")), ["b", "a"]),
    ],
)
async def test_an_added_element_or_another_order_reaches_a_member_without_json(member, edit, items):
    step = flotilla.step(lambda state: edit(state["facts"]) or {"facts": type(member)()}, name="edit")

    class State(TypedDict):
        facts: Annotated[Any, lambda old, new: old or new]

    async def ask(script):
        facts = (await sequence(State, step).compile().ainvoke({"facts": member.copy()}))["facts"]
        return sorted(map(str, facts)) if isinstance(facts, set) else [*facts]

    assert await result_of(ask) == items


@dataclasses.dataclass
class Entity:
    id: int
    status: str = dataclasses.field(compare=False)


def test_a_field_that_equality_ignores_counts_beside_nan():
    assert not is_equal([float("nan"), Entity(1, "new")], [float("nan"), Entity(1, "paid")])


def test_objects_that_refer_to_themselves_in_such_a_field_are_equal():
    one, other = Entity(1, ""), Entity(1, "")
    one.status, other.status = [one, one], [other, other]
    assert is_equal(one, other)


def two_calls(function, facts):
    async def ask(script):
        calls = [{"name": function.__name__, "args": {}, "id": id} for id in "ab"]
        await graph.ainvoke({"facts": facts(), "messages": [AIMessage("", tool_calls=calls)]})

    schema = TypedDict("State", MessagesState.__annotations__ | {"facts": Annotated[Any, lambda old, new: new]})
    graph = sequence(schema, ToolNode([tool(function)])).compile()
    return result_of(ask)


@pytest.mark.parametrize("guard", [lambda facts: facts.pop("due", 0), lambda facts: 7 not in facts])
async def test_the_second_call_also_sees_a_removal_and_a_key_that_is_no_text(guard):
    async def pay(facts: Annotated[dict, InjectedState("facts")], id: Annotated[str, InjectedToolCallId]):
        """Pays."""
        if guard(facts):
            charges.append(id)
            facts[7] = True
        return Command(update={"facts": facts, "messages": [ToolMessage("done", tool_call_id=id)]})

    charges = []
    await two_calls(pay, lambda: {"due": 1} | ODD[0])
    assert charges == ["a"]


class Case(pydantic.BaseModel):
    thread: list[HumanMessage]
    visits: int = 0

    @functools.cached_property
    def size(self):
        return len(self.thread)


async def test_a_tool_may_read_a_cached_property_of_a_member_that_it_returns():
    async def visit(facts: Annotated[Any, InjectedState("facts")], id: Annotated[str, InjectedToolCallId]):
        """Counts."""
        facts.visits += facts.size
        seen.append(facts.visits)
        return Command(update={"facts": facts, "messages": [ToolMessage("done", tool_call_id=id)]})

    seen = []
    await two_calls(visit, lambda: Case(thread=[HumanMessage("question", id="first")]))
    assert seen == [1, 2]


@dataclasses.dataclass(frozen=True)
class Job:
    log: list


async def test_a_step_may_edit_the_list_of_a_frozen_object_that_a_send_gives_it():
    step = flotilla.step(lambda job: job.log.append("done"), name="work")
    builder = sequence(Ledger, lambda state: {"rows": [Job([])]}).add_node("work", step)
    graph = builder.add_conditional_edges("0", lambda state: [Send("work", state["rows"][0])]).compile()
    assert (await result_of(lambda _: graph.ainvoke({})))["rows"] == [{"log": ["done"]}]
