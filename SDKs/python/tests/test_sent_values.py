"""Workflow code refuses changed values, except where a history already has them."""

import asyncio
from dataclasses import dataclass
from decimal import Decimal

import pydantic
import pytest

import flotilla
from flotilla._decoding import decoder, parse
from support import node_with

pytestmark = pytest.mark.flotilla


@dataclass
class Item:
    name: str


@dataclass
class Gift(Item):
    note: str


ITEMS = flotilla.Stream("items", Item)
GO = flotilla.Signal("go", bool)


def version(item):
    @flotilla.workflow(name="pack")
    async def pack() -> str:
        try:
            await ITEMS.emit(item)
        except flotilla.Unencodable:
            return "refused"
        await flotilla.step(lambda: None, name="wrap")()
        await flotilla.Stream("progress", str).emit("waits")
        await GO.receive()
        return "packed"

    return pack


async def test_a_run_that_has_recorded_a_changed_value_keeps_replaying(tmp_path):
    before, after = version(Item("tea")), version(Gift("tea", "for Ann"))
    async with flotilla.Node([before], data=tmp_path) as node:
        async for _ in (await node.start(before, id="old")).stream("progress"):
            break
    async with flotilla.Node([after], data=tmp_path) as node:
        old = await node.start(after, id="old")
        await old.signal(GO, True)
        assert await old.result() == "packed"
        assert await (await node.start(after, id="new")).result() == "refused"


async def test_a_signal_that_its_receiver_would_drop_is_refused_by_the_sender():
    async with node_with(pack := version(Item("tea"))) as node:
        run = await node.start(pack)
        for value in "yes", Decimal(1):
            with pytest.raises(flotilla.Unencodable, match="expected bool"):
                await run.signal(GO, value)


async def test_an_object_keeps_its_state_if_it_could_not_read_the_new_one():
    balance = flotilla.Object("balance", 0)

    @balance.method
    def add(state, amount):
        state.value += amount
        return state.value

    async with node_with(balance) as node:
        with pytest.raises(flotilla.Rejected, match="expected int"):
            await node.call(add, "ann", 9.5)
        assert await node.call(add, "ann", 2) == 2


async def test_an_object_without_a_type_takes_that_of_its_methods():
    cart = flotilla.Object("cart", {})

    @cart.method
    def add(state: flotilla.State[dict[int, int]], item: int) -> int:
        state.value[item] = state.value.get(item, 0) + 1
        return state.value[item]

    async with node_with(cart) as node:
        assert [await node.call(add, "ann", 7) for _ in range(2)] == [1, 2]
        assert await node.state(cart, "ann") == {7: 2}


async def test_a_state_that_does_not_fit_the_type_of_a_method_stays_plain_json():
    prices = flotilla.Object("prices", {})

    @prices.method
    def add(state: flotilla.State[dict[str, int]]) -> float:
        state.value["tea"] = state.value.get("tea", 0) + 1.25
        return state.value["tea"]

    async with node_with(prices) as node:
        assert [await node.call(add, "shop") for _ in range(2)] == [1.25, 2.5]


class Quota(pydantic.BaseModel):
    calls_left: int = pydantic.Field(0, serialization_alias="callsLeft")
    spare: int = pydantic.Field(0, exclude=True)


async def test_an_initial_state_keeps_a_field_whose_alias_is_for_writing_only():
    one, many = flotilla.Object("one", Quota(calls_left=3)), flotilla.Object("many", [Quota(calls_left=4)])

    @one.method
    def left(state) -> int:
        return state.value.calls_left

    @many.method
    def first(state: flotilla.State[list[Quota]]) -> int:
        return state.value[0].calls_left

    async with node_with(one, many) as node:
        assert (await node.call(left, "ann"), await node.call(first, "ann")) == (3, 4)


@pytest.mark.parametrize(("initial", "reason"), [(Quota(spare=1), "at spare"), (None, "does not decode")])
async def test_an_initial_state_that_does_not_come_back_is_logged(initial, reason, caplog):
    quota = flotilla.Object("quota", initial, type=Quota)
    quota.method(lambda state: None, name="touch")
    async with node_with(quota):
        assert reason in caplog.text


async def test_a_converter_gets_plain_floats_in_a_program_with_decimals():
    class Point:
        pass

    flotilla.converter(Point, encode=vars, decode=lambda value: type(value["x"]))
    assert decoder(tuple[Decimal, Point])(parse(b'[1.50,{"x":1.50}]')) == (Decimal("1.50"), float)


async def test_a_converter_that_fails_leaves_the_digits_for_other_members_of_its_union():
    class Point:
        pass

    flotilla.converter(Point, encode=vars, decode=lambda value: value["x"])
    assert str(decoder(Point | list[Decimal])(parse(b"[1.50]"))[0]) == "1.50"


async def test_calls_fail_while_the_initial_state_does_not_decode_and_work_once_it_is_fixed(tmp_path):
    def declare(initial):
        items = flotilla.Object("items", initial, type=Item)
        return items, items.method(lambda state: state.value.name, name="name")

    items, name = declare({"name": 1})
    async with flotilla.Node([items], data=tmp_path) as node:
        for _ in range(2):
            with pytest.raises(flotilla.FlotillaError, match=r"initial state of object 'items' .*name: expected str"):
                await asyncio.wait_for(node.call(name, "ann"), 10)
    items, name = declare(Item("kettle"))
    async with flotilla.Node([items], data=tmp_path) as node:
        assert await node.state(items, "ann") == Item("kettle")
        assert await asyncio.wait_for(node.call(name, "ann"), 10) == "kettle"
