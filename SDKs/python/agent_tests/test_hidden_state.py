"""State that neither JSON nor `==` shows: the set fields of a model, rounded values and the state of C objects."""

import asyncio
import dataclasses
import io
import itertools
import random
import types
from collections.abc import Iterable
from typing import Any

import pydantic
import pytest
from langchain.agents import create_agent
from langgraph.types import Command, Send

import test_langgraph as graphs
import test_openai_agents as runners
import test_pydantic_ai as typed
from flotilla import _encoding, langgraph, openai_agents
from flotilla.agents import _langgraph_results, _outlines
from shops import SHOPS, result_of
from test_context import Basket, asker

pytestmark = pytest.mark.flotilla


class Patch(pydantic.BaseModel):
    email: str | None = None
    phone: str | None = None
    tier: int = 1


class Cost(pydantic.BaseModel):
    dollars: float = 0.0

    @pydantic.field_serializer("dollars")
    def in_cents(self, dollars: float) -> float:
        return round(dollars, 2)


@dataclasses.dataclass
class Edits:
    patch: Patch = dataclasses.field(default_factory=Patch)
    queue: list[Patch] = dataclasses.field(default_factory=list)
    untyped: Any = None
    cost: Cost = dataclasses.field(default_factory=Cost)

    def sent(self) -> list[Any]:
        return [each.model_dump(exclude_unset=True) for each in (self.patch, *self.queue, self.untyped) if each]


EDITS = {
    "append": lambda edits: edits.queue.append(Patch(email="a")),
    "untyped": lambda edits: setattr(edits, "untyped", Patch(email="a")),
    "replace": lambda edits: setattr(edits, "patch", Patch(phone=None)),
    "clear": lambda edits: setattr(edits.patch, "phone", None),
    "default": lambda edits: setattr(edits.patch, "tier", 1),
    "field": lambda edits: setattr(edits.patch, "email", "a"),
}


@pytest.mark.usefixtures("hidden_changes")
@pytest.mark.parametrize("names", [*EDITS, "clear field", "field clear", "append append"])
async def test_a_model_in_the_context_keeps_its_set_fields(names):
    async def act(edits: Edits, number: int) -> None:
        changes[number](edits)

    async def shop(_: str) -> Any:
        await ask(edits := Edits())
        return edits.sent()

    changes, plain = [EDITS[each] for each in names.split()], Edits()
    ask = asker("openai-agents", act, len(changes))
    for change in changes:
        change(plain)
    assert await result_of(shop) == plain.sent()


@pytest.mark.parametrize("name", SHOPS)
async def test_a_result_keeps_its_set_fields(name, server):
    def draft(email: str) -> Patch:
        """Drafts."""
        return Patch(email=email)

    async def shop(script: str) -> Any:
        if name == "pydantic-ai":
            patch = (await typed.shop(output_type=draft).run(script)).output
        elif name == "openai-agents":
            tools = [openai_agents.tool(draft)]
            patch = await runners.output(
                runners.shop(tools=tools, tool_use_behavior="stop_on_first_tool", output_type=Patch)
            )(script)
        else:
            patch = await langgraph.tool(draft).ainvoke({"email": "A1"})
        return patch.model_dump(exclude_unset=True)

    assert await result_of(shop, "final_result" if name == "pydantic-ai" else "draft") == {"email": "A1"}


def test_a_command_keeps_the_set_fields_of_its_models():
    command = Command(update={"edits": [Patch(email="a")]}, goto=[Send("save", Patch(phone=None))])
    back = _langgraph_results.load(_langgraph_results.dump(command))
    assert [back.update["edits"][0].model_fields_set, back.goto[0].arg.model_fields_set] == [{"email"}, {"phone"}]


async def test_a_change_that_a_serializer_rounds_away_is_kept():
    async def act(edits: Edits, number: int) -> None:
        edits.cost.dollars += 1 / 512

    async def shop(_: str) -> float:
        await ask(edits := Edits())
        return edits.cost.dollars

    ask = asker("pydantic-ai", act, 2)
    assert await result_of(shop) == 1 / 256


@pytest.mark.parametrize(
    ("create", "use"),
    [
        (itertools.count, next),
        (lambda: iter([1, 2]), next),
        (lambda: (each for each in (1, 2)), next),
        (io.StringIO, lambda held: held.write("a")),
        (asyncio.Queue, lambda held: held.put_nowait(1)),
        (lambda: random.Random(1), random.Random.random),
    ],
)
async def test_the_log_warns_of_a_change_inside_a_standard_object(create, use, caplog):
    async def act(basket: Basket, number: int) -> None:
        use(basket.client)

    async def shop(_: str) -> None:
        await ask(Basket(client=create()))

    _encoding.warn.cache_clear()
    ask = asker("openai-agents", act, 1)
    await result_of(shop)
    assert "client of an agent's context has changed" in caplog.text
    caplog.clear()


async def test_the_log_warns_of_a_change_inside_a_captured_object(caplog):
    class Cart:
        def __init__(self) -> None:
            self.items = []

    async def shop(script: str) -> None:
        async def add() -> None:
            """Adds."""
            cart.items.append("tea")

        cart = Cart()
        await graphs.output(create_agent(graphs.chat(), [langgraph.tool(add)]))(script)

    _encoding.warn.cache_clear()
    await result_of(shop, "add")
    assert "variable 'cart.items' has changed" in caplog.text
    caplog.clear()


async def test_watching_a_captured_object_does_not_use_up_its_iterators():
    class Page(pydantic.BaseModel):
        rows: Iterable[int]

    async def shop(script: str) -> str:
        async def read() -> int:
            """Reads."""
            return sum(holder.page.rows)

        holder = types.SimpleNamespace(page=Page(rows=[1, 2]))
        return await graphs.output(create_agent(graphs.chat(), [langgraph.tool(read)]))(script)

    assert await result_of(shop, "read") == "Done: 3"


def test_a_value_that_points_back_at_its_owner_has_exact_data():
    tree = {"size": 1}
    tree["parent"] = tree
    assert _outlines.exact_data(tree) == (dict, (None, None), [str, str], [1, None])
