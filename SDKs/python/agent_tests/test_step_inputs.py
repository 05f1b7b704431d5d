"""What a step gets of a large state, and what a step that is no node may return for it."""

import dataclasses
import functools
from decimal import Decimal
from typing import Any, TypedDict

import pydantic
import pytest
from langchain_core.runnables import RunnableLambda
from langgraph.types import Command

import flotilla
from shops import deployed, result_of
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


async def test_an_edit_of_an_object_that_an_unnamed_member_holds_too_is_refused():
    def take(state):
        state["current"].pop().text = "new"
        return {"current": state["current"]}

    builder = sequence(Library, lambda state: {"pages": [page := Page()], "current": [page]}, flotilla.step(take))
    with pytest.raises(flotilla.RunFailed, match="its result lacks 'pages'"):
        await final_state(builder, {})


async def test_the_later_lines_of_a_lambda_count():
    # fmt: off
    step = flotilla.step(
        lambda state: state["current"]
        and state["pages"].append("x"),
        name="add",
    )
    # fmt: on
    with pytest.raises(flotilla.RunFailed, match="its result lacks 'pages'"):
        await final_state(sequence(Library, step), {"pages": [], "current": 1})


async def test_a_recorded_object_stays_that_of_a_member_which_the_step_no_longer_names():
    def pick(state):
        return {"current": state["pages"][0]}

    def skip(state):
        return {}

    async def body(settings, wait):
        graph = sequence(Library, flotilla.step(settings["node"], name="pick")).compile()
        state = await graph.ainvoke({"pages": [{"text": "a"}]})
        await wait()
        return [state["current"] is state["pages"][0]]

    async with deployed({"node": pick}, {"node": skip}, body) as run:
        assert await run.result(timeout=30) == [True]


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


class Account(pydantic.BaseModel):
    user_id: int = pydantic.Field(0, alias="userId")


def by_id(state) -> dict[str, Account]:
    return {"ann": Account()}


def by_alias(state) -> Account:
    return {"userId": 3}


class Declined(pydantic.BaseModel):
    reason: str


def by_union(state) -> Declined | Account:
    return {"reason": "no funds"}


@pytest.mark.parametrize("function", [by_id, by_alias, by_union])
async def test_a_dict_that_resets_nothing_is_accepted(function):
    async def node(state):
        await flotilla.step(function)(1)

    await final_state(sequence(Account, node), {})


class Price:
    @flotilla.step
    async def __call__(self, state):
        return Command(update={"current": Decimal("1.10")})


class PlainPrice:
    @flotilla.step
    def __call__(self, state):
        return {"current": Decimal("1.10")}


@pytest.mark.parametrize("kind", [Price, PlainPrice, lambda: functools.partial(Price())])
async def test_an_object_whose_call_is_a_step_is_a_step_node(kind):
    builder = sequence(Library, kind(), lambda state: {"current": state["current"] * 2})
    assert await final_state(builder, {}) == {"current": "2.20"}


async def test_an_unnamed_member_is_searched_once_although_its_objects_refer_to_each_other():
    class Friends(list):
        reads = 0

        def __iter__(self):
            Friends.reads += 1
            return super().__iter__()

    def meet(state):
        people = [Friends() for _ in range(6)]
        for each in people:
            each.extend(people)
        return {"pages": people, "current": []}

    async def ask(script):
        await sequence(Library, meet, flotilla.step(by_length)).compile().ainvoke({})

    await result_of(ask)
    assert Friends.reads < 1_000


def by_length(state):
    return {"current": len(state["current"])}


class Stock(pydantic.BaseModel):
    is_dry_run: bool = False
    stock: str = ""


@pytest.mark.parametrize("hint", [Stock, Order | str])
async def test_a_part_of_the_state_is_also_refused_under_the_nodes_own_schema_or_a_union(hint):
    def check(state) -> hint:
        return {"stock": "ok"}

    builder = sequence(Order, caller_of(flotilla.step(check)), input_schema=Stock)
    with pytest.raises(flotilla.RunFailed, match="would reset"):
        await final_state(builder, {"is_dry_run": True})
