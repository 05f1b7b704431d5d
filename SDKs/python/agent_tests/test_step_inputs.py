"""What a step gets of a large state, and what a step that is no node may return for it."""

import dataclasses
import functools
from typing import Any, TypedDict

import pydantic
import pytest
from langchain_core.runnables import RunnableLambda

import flotilla
from shops import result_of
from test_graph_renames import caller_of
from test_step_nodes import final_state, sequence

pytestmark = pytest.mark.flotilla


@dataclasses.dataclass
class Page:
    """Counts its copies."""

    text: str = ""
    copies = 0

    def __copy__(self):
        Page.copies += 1
        return Page(self.text)


class Library(TypedDict, total=False):
    pages: Any
    current: Any


@dataclasses.dataclass
class PlainLibrary:
    pages: Any = None
    current: Any = None

    def size(self):
        return len(self.pages)


def by_key(state):
    return {"current": state["current"] + state.get("current", 0)}


def by_field(state):
    return {"current": state.current * 2}


def by_variable(state, key="pages"):
    return {"current": len(state[key]) * 2}


def by_method(state):
    return {"current": state.size() * 2}


def by_helper(state):
    return by_key(state)


def by_closure(state):
    return {"current": sum(len(state["pages"]) for _ in range(2))}


@pytest.mark.parametrize("node", [by_key, by_field, by_variable, by_method, by_helper, by_closure])
async def test_a_step_gets_copies_only_of_the_members_that_it_may_reach(node):
    async def ask(script):
        builder = sequence(PlainLibrary if node in (by_field, by_method) else Library, flotilla.step(node))
        return (await builder.compile().ainvoke({"pages": [Page()], "current": 1}))["current"]

    Page.copies = 0
    assert await result_of(ask) == 2
    assert (Page.copies == 0) == (node in (by_key, by_field))


async def test_an_edit_reaches_a_member_that_holds_the_same_object_and_that_the_step_does_not_name():
    def rewrite(state):
        state["current"].text = "new"
        return {"current": state["current"]}

    builder = sequence(Library, lambda state: {"pages": [page := Page()], "current": page}, flotilla.step(rewrite))
    assert (await final_state(builder, {}))["pages"] == [{"text": "new"}]


class Order(pydantic.BaseModel):
    is_dry_run: bool = False
    stock: str = ""


def traced(step):
    @functools.wraps(step.function)
    async def call(state):
        return await step(state)

    return call


@pytest.mark.parametrize("wrap", [traced, caller_of, lambda step: RunnableLambda(caller_of(step))])
@pytest.mark.parametrize("is_async", [False, True])
async def test_a_step_that_is_no_node_cannot_return_a_part_of_the_state_under_its_class(wrap, is_async):
    def check(state: Order) -> Order:
        return {"stock": "ok"}

    async def check_later(state: Order) -> Order:
        return check(state)

    with pytest.raises(flotilla.RunFailed, match=r"would reset \['is_dry_run'\]"):
        await final_state(
            sequence(Order, wrap(flotilla.step(check_later if is_async else check))), {"is_dry_run": True}
        )


async def test_it_may_return_the_whole_state():
    @flotilla.step
    def check(state: Order) -> Order:
        return state.model_copy(update={"stock": "ok"})

    assert await final_state(sequence(Order, traced(check)), {"is_dry_run": True}) == {
        "is_dry_run": True,
        "stock": "ok",
    }
