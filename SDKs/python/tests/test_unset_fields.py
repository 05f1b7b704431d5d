"""A model's unset fields stay unset, and keep the values that their sender saw."""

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
async def test_a_patch_keeps_its_set_fields_wherever_it_is_sent(kind):
    seen = []
    signal, update, query = flotilla.Signal("s", kind), flotilla.Update("u", kind), flotilla.Query("q", kind)
    products = flotilla.Object("products", 0)

    @products.method
    def edit(state, patch: kind) -> None:
        seen.append(patch)

    @flotilla.step
    async def check(patch: kind) -> kind:
        return patch

    @flotilla.workflow(strict=True)
    async def inner(patch: kind) -> None:
        if flotilla.current_run().execution < 2:
            await flotilla.continue_as_new(patch)
        await signal.send("main", patch)

    @flotilla.workflow(strict=True)
    async def main(patch: kind) -> None:
        query.answer(lambda patch: seen.append(patch))
        await flotilla.child(inner, patch)
        await flotilla.call(edit, "tea", patch)
        request = await update.receive()
        await request.reply(None)
        seen.extend([patch, request.input, await check(patch), await signal.receive(), await signal.receive()])
        seen.append(await flotilla.condition(lambda: patch, returns=kind))

    async with node_with(main, inner, products) as node:
        run = await node.start(main, patch := kind(**GIVEN), id="main", signal=(signal, patch))
        await run.update(update, patch)
        await run.result()
        await run.query(query, patch)
        await flotilla.testing.replay([main], await run.history())
    assert len(seen) >= 14
    assert [(each, each.model_dump(exclude_unset=True)) for each in seen] == [(patch, GIVEN)] * len(seen)


def test_an_unset_field_keeps_the_value_that_its_sender_drew_or_changed():
    class Cart(BaseModel):
        id: UUID = Field(default_factory=uuid4)
        items: list[str] = []

    @dataclass
    class Visit:
        carts: tuple[Cart, ...]

    codec, visit = Codec(Visit), Visit((Cart(),))
    visit.carts[0].items.append("tea")
    sent = codec.encode(visit, is_internal=True)
    back = _field_sets.restored(codec.decode(json.loads(_field_sets.unlisted(sent))), sent)
    assert (back, back.carts[0].model_fields_set) == (visit, set())


def test_other_readers_get_the_defaults_and_nothing_that_their_model_forbids():
    @flotilla.workflow
    async def foreign(price: Price) -> None: ...

    plain = {"cents": 1, "Currency": "EUR"}
    assert Codec(Price).plain(Price(cents=1), True) == plain | {"$flotilla.unset.defaults": ["currency"]}
    assert foreign._input.annotation.codec.plain(Price(cents=1), True) == plain
    for kind in Closed, Open:
        assert kind.model_validate_json(Codec(kind).encode(kind(**GIVEN), True)) == kind(**GIVEN)


async def test_a_reader_without_the_model_does_not_see_the_list():
    @flotilla.workflow
    async def main() -> Any:
        return await flotilla.Signal("price", dict[str, int | str]).receive()

    async with node_with(main) as node:
        run = await node.start(main, signal=(flotilla.Signal("price", Price), Price()))
        assert await run.result() == {"cents": 0, "Currency": "EUR"}


async def test_a_result_that_looks_like_the_list_is_kept():
    own = {"$flotilla.unset.defaults": ["cents"]}

    @flotilla.step
    async def fetch() -> tuple[Price, Any]:
        return Price(), own

    @flotilla.workflow
    async def main() -> Any:
        return (await fetch())[1]

    assert await result_of(main) == own


async def test_equal_inputs_start_one_run_whichever_defaults_they_set():
    @flotilla.workflow
    async def main(price: Price) -> int:
        return price.cents

    prices = [Price(), Price(cents=0), {"cents": 0, "Currency": "EUR"}]
    async with node_with(main) as node:
        for id, order in ("a", prices), ("b", prices[::-1]):
            for price in order:
                await node.start(main, price, id=id)
            with pytest.raises(flotilla.Conflict):
                await node.start(main, Price(cents=1), id=id)
