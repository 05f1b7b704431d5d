"""Workflow code refuses changed values, except where a history already has them."""

from dataclasses import dataclass

import pytest

import flotilla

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
