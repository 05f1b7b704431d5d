"""A deploy renames what a recorded step or tool has named, or the node of a step."""

from typing import TypedDict

import pydantic
import pytest
from langchain_core.messages import ToolMessage
from langgraph.func import task
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.prebuilt import ToolNode, ToolRuntime
from langgraph.types import Command, Send

import flotilla
from flotilla.langgraph import tool
from shops import deployed, reason_for_pause
from test_step_nodes import nothing, sequence

pytestmark = pytest.mark.flotilla


def deployment(build, before, after, input=dict):
    async def body(settings, wait):
        await build(settings["name"]).compile().ainvoke(input())
        await wait()
        return []

    return deployed({"name": before}, {"name": after}, body)


def with_update(key):
    return sequence(TypedDict("State", {key: int}), flotilla.step(lambda state: {key: 20}, name="redeem"))


def with_model(key):
    globals()["State"] = schema = pydantic.create_model("State", __module__=__name__, **{key: (int, 0)})
    return sequence(schema, flotilla.step(lambda state: schema(**{key: 20}), name="redeem"))


def with_goto(name):
    return sequence(dict, flotilla.step(lambda state: Command(goto=name), name="route")).add_node(name, nothing)


def with_router(name):
    router = flotilla.step(lambda state: [Send(name, {})], name="route")
    return sequence(dict, nothing).add_node(name, nothing).add_conditional_edges("0", router)


def with_tool(key):
    @tool
    async def redeem(runtime: ToolRuntime) -> Command:
        """Redeems."""
        return Command(update={key: 20, "messages": [ToolMessage("done", tool_call_id=runtime.tool_call_id)]})

    call = {"role": "assistant", "content": "", "tool_calls": [{"name": "redeem", "args": {}, "id": "call"}]}
    schema = TypedDict("State", MessagesState.__annotations__ | {key: int})
    return sequence(schema, lambda state: {"messages": [call]}, ToolNode([redeem]))


@pytest.mark.parametrize("build", [with_update, with_model, with_goto, with_router, with_tool])
async def test_a_run_pauses_if_its_graph_lacks_a_key_or_a_node_that_a_record_names(build):
    async with deployment(build, "discount", "percent") as run:
        assert "names 'discount', which its graph lacks" in await reason_for_pause(run)


async def test_a_key_that_the_graph_has_always_ignored_is_no_rename():
    def build(key):
        return sequence(TypedDict("State", {key: int}), flotilla.step(lambda state: {"ignored": 1}, name="note"))

    async with deployment(build, "old", "new") as run:
        assert await run.result(timeout=30) == []


@pytest.fixture
def ledger():
    return []


@pytest.fixture
def step_named(ledger):
    return lambda name: flotilla.step(lambda state: ledger.append(name), name=name)


@pytest.mark.parametrize("renamed", ["function", "node and function", "task"])
async def test_a_run_pauses_before_it_repeats_a_renamed_step(renamed, ledger, step_named):
    def build(name):
        async def caller(state):
            await task(step_named(name))(1)

        node = name if renamed == "node and function" else "node"
        return StateGraph(dict).add_node(node, caller if renamed == "task" else step_named(name)).add_edge(START, node)

    async with deployment(build, "redeem", "redeem_coupon") as run:
        assert "name='redeem'" in await reason_for_pause(run)
    assert ledger == ["redeem"]


async def test_a_deploy_may_add_a_node_before_a_recorded_one(ledger, step_named, caplog):
    def build(names):
        return StateGraph(dict).add_sequence([(each, step_named(each)) for each in names]).add_edge(START, names[0])

    async with deployment(build, ["redeem", "charge"], ["audit", "redeem", "charge"]) as run:
        await run.result(timeout=30)
    assert ledger == ["redeem", "charge", "audit"]
    caplog.clear()
