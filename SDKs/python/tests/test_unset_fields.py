"""A patch's unset fields stay unset, and keep the values that their sender saw."""

import json
from dataclasses import dataclass
from typing import Any
from uuid import UUID, uuid4

import pytest
from pydantic import BaseModel, Field

import flotilla
from flotilla import _field_sets
from flotilla._codec import Codec
from support import node_with, result_of

pytestmark = pytest.mark.flotilla


class Price(BaseModel):
    cents: int = 0
    currency: str = Field("EUR", alias="Currency")


class PricePatch(Price):
    pass


class Product(BaseModel):
    name: str | None = None
    active: bool = True
    stock: int = 0
    tags: list[str] = Field(default_factory=list)
    prices: dict[int, list[Price]] = {}


class Closed(Product, extra="forbid"):
    pass


class Open(Product, extra="allow"):
    pass


GIVEN = {"stock": 0, "prices": {1: [{"cents": 5}, {}]}}


@pytest.mark.parametrize("kind", [Product, Closed, Open])
async def test_a_patch_keeps_its_set_fields_as_the_result_of_a_step(kind):
    seen = []

    @flotilla.step
    async def load() -> kind:
        return kind(**GIVEN)

    @flotilla.workflow(strict=True)
    async def main() -> None:
        seen.append((await load()).model_dump(exclude_unset=True))

    async with node_with(main) as node:
        await (run := await node.start(main)).result()
        await flotilla.testing.replay([main], await run.history())
    assert seen[0] == seen[-1] == GIVEN


async def test_a_patch_keeps_its_set_fields_as_the_input_of_a_start(caplog):
    @flotilla.workflow(strict=True)
    async def main(patch: Product) -> bool:
        return patch.model_dump(exclude_unset=True) == GIVEN

    async with node_with(main) as node:
        assert await (await node.start(main, Product(**GIVEN))).result()
    assert "comes back as set" not in caplog.text


def test_an_unset_field_keeps_the_value_that_its_sender_drew_or_changed():
    class CartPatch(BaseModel):
        id: UUID = Field(default_factory=uuid4)
        items: list[str] = []

    @dataclass
    class Visit:
        carts: tuple[CartPatch, ...]

    codec, visit = Codec(Visit), Visit((CartPatch(),))
    visit.carts[0].items.append("tea")
    sent = _field_sets.listed(visit, codec.encode(visit))
    back = _field_sets.restored(codec.decode(json.loads(_field_sets.unlisted(sent))), sent)
    assert (back, back.carts[0].model_fields_set) == (visit, set())


async def test_other_inputs_have_all_their_defaults_and_no_list():
    @flotilla.workflow
    async def foreign(patch: PricePatch) -> None: ...

    @flotilla.workflow
    async def ordinary(price: Price) -> int:
        return price.cents

    class ClosedPatch(Price, extra="forbid"):
        pass

    @flotilla.workflow
    async def closed(patch: ClosedPatch) -> int:
        return patch.cents

    async with node_with(foreign, ordinary, closed) as node:
        for workflow, kind in (foreign, PricePatch), (ordinary, Price), (closed, ClosedPatch):
            run = await node.start(workflow, kind())
            assert (await run.describe())["input"] == {"cents": 0, "Currency": "EUR"}


async def test_a_message_with_a_patch_equals_its_plain_json_and_is_logged(caplog):
    class StockUpdate(BaseModel):
        id: int
        stock: int = 0

    edits = flotilla.Object("edits", 0)

    @edits.method
    def edit(state, patch: StockUpdate) -> int:
        state.value += 1
        return state.value

    async with node_with(edits) as node:
        for patch in {"id": 1, "stock": 0}, StockUpdate(id=1):
            assert "StockUpdate.stock" not in caplog.text
            assert await node.call(edit, "tea", patch, id="once") == 1
    assert "StockUpdate.stock" in caplog.text


async def test_a_child_with_a_patch_matches_the_record_of_its_plain_json():
    inputs = [{"cents": 0, "Currency": "EUR"}]

    @flotilla.workflow
    async def inner(patch: PricePatch) -> int:
        return patch.cents

    @flotilla.workflow(strict=True)
    async def main() -> None:
        await flotilla.child(inner, inputs[-1])

    async with node_with(main, inner) as node:
        await (run := await node.start(main)).result()
        inputs.append(PricePatch())
        await flotilla.testing.replay([main], await run.history())


async def test_a_result_that_looks_like_the_list_is_kept():
    own = {"$flotilla.unset.defaults": ["cents"]}

    @flotilla.step
    async def fetch() -> tuple[PricePatch, Any]:
        return PricePatch(), own

    @flotilla.workflow
    async def main() -> Any:
        return (await fetch())[1]

    assert await result_of(main) == own


async def test_equal_inputs_start_one_run_whichever_defaults_they_set():
    @flotilla.workflow
    async def main(price: PricePatch) -> int:
        return price.cents

    prices = [PricePatch(), PricePatch(cents=0), {"cents": 0, "Currency": "EUR"}]
    async with node_with(main) as node:
        for id, order in ("a", prices), ("b", prices[::-1]):
            for price in order:
                await node.start(main, price, id=id)
            with pytest.raises(flotilla.Conflict):
                await node.start(main, PricePatch(cents=1), id=id)
