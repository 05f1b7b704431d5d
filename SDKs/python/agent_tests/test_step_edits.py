"""A graph has the same state whether or not its nodes are steps, also if they share and edit its objects."""

import dataclasses
import operator
from typing import Annotated, Any, TypedDict

import pydantic
import pytest
from langchain_core.documents import Document
from langgraph.types import Command, Send
from pydantic_core import to_jsonable_python

import flotilla
from shops import result_of
from test_step_nodes import sequence

pytestmark = pytest.mark.flotilla


class Billing(TypedDict, total=False):
    invoices: Any
    current: Any
    log: Annotated[list, operator.add]


@dataclasses.dataclass
class PlainBilling:
    invoices: Any
    log: Annotated[list, operator.add]
    current: Any = None


class BillingModel(pydantic.BaseModel):
    invoices: Any
    log: Annotated[list, operator.add]
    current: Any = None


def pick(state):
    return {"current": state["invoices"][1]}


def pick_in_command(state):
    return Command(update=pick(state))


def create(state):
    return {"current": (new := {"tries": 0}), "invoices": [*state["invoices"], new]}


def select(state):
    return {"current": [each for each in state["invoices"] if isinstance(each, Document)]}


def pass_on(state):
    return state


def pay(state):
    state["current"]["tries"] += 1
    return state


def mark(state):
    state["current"][0].metadata["is read"] = True
    return {"current": state["current"], "invoices": state["invoices"]}


def void(state):
    state.log[0]["is void"] = True
    return type(state)(invoices=[], log=[{"id": 2}])


def send(state):
    return [Send("pay", {"current": state["invoices"][1]})]


def new_state():
    return {"invoices": [Document("terms"), {"tries": 0}], "log": [{"id": 1}]}


async def check(build):
    expected = to_jsonable_python(await build(lambda node: node).compile().ainvoke(new_state()))
    graph = build(flotilla.step).compile()
    assert await result_of(lambda _: graph.ainvoke(new_state())) == expected


@pytest.mark.parametrize("is_editor_a_step", [False, True])
@pytest.mark.parametrize(
    "nodes", [(pick, pay), (pick_in_command, pay), (create, pay), (select, mark), (pick, pass_on, pay)]
)
async def test_an_object_that_a_step_returns_stays_that_of_the_state(nodes, is_editor_a_step):
    *others, editor = nodes
    await check(lambda wrap: sequence(Billing, *map(wrap, others), wrap(editor) if is_editor_a_step else editor))


async def test_an_object_that_a_router_sends_stays_that_of_the_state():
    await check(lambda wrap: sequence(Billing, lambda state: None).add_node(pay).add_conditional_edges("0", wrap(send)))


@pytest.mark.parametrize("schema", [PlainBilling, BillingModel])
async def test_an_edit_is_kept_if_the_step_returns_an_instance_of_the_state(schema):
    await check(lambda wrap: sequence(schema, wrap(void)))
