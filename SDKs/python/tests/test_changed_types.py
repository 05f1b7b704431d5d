"""Deploys that change the type of a step's result, of an input or of an object's state."""

import asyncio
from dataclasses import dataclass, make_dataclass
from pathlib import Path
from typing import Any, Literal

import pydantic
import pytest

import flotilla
from support import echo, result_of, until_paused, until_waiting

pytestmark = pytest.mark.flotilla

proceed = flotilla.Signal("proceed")


@dataclass
class Old:
    cents: int = 42
    note: str = "gift"


@dataclass
class Shorter:
    cents: int = 42


@dataclass
class Renamed:
    amount: int = 0
    note: str = "gift"


@dataclass
class Stricter:
    required: int


def ordering(result: Any = Old, input: Any = Old) -> Any:
    async def quote() -> Any:
        return Old()

    async def order(_: Any) -> None:
        await step()
        await proceed.receive()

    quote.__annotations__["return"], order.__annotations__["_"] = result, input
    step = flotilla.step(quote)
    return flotilla.workflow(strict=True)(order)


@pytest.mark.parametrize("changed", ["result", "input"])
async def test_a_renamed_field_pauses_a_strict_run(changed: str, tmp_path: Path) -> None:
    async with flotilla.Node([old := ordering()], data=tmp_path) as node:
        await until_waiting(await node.start(old, {"cents": 1, "note": "", "unknown": 1}, id="run"))
    async with flotilla.Node([ordering(**{changed: Renamed})], data=tmp_path) as node:
        await (run := node.get_run("run")).signal(proceed, None)
        assert f"ignores the member 'cents' of the {changed}" in await until_paused(run)
    async with flotilla.Node([old], data=tmp_path) as node:
        await (run := node.get_run("run")).resume()
        await run.result(timeout=20)


async def test_a_result_with_more_members_than_its_type_pauses_nothing() -> None:
    @flotilla.step
    async def fetch() -> Renamed:
        return {"cents": 1}

    @flotilla.workflow(strict=True)
    async def fetching() -> None:
        await fetch()
        await echo(1)

    await result_of(fetching, replay_always=True)


async def test_a_member_that_the_decoder_migrates_is_migrated_once(tmp_path: Path) -> None:
    class Ledger(pydantic.BaseModel):
        entries: list[int] = []

        @pydantic.model_validator(mode="before")
        @classmethod
        def migrate(cls, given: Any) -> Any:
            return {"entries": given.get("entries", []) + ([given["cents"]] if "cents" in given else [])}

    wallets, add = wallet(Shorter())
    async with flotilla.Node([wallets], data=tmp_path) as node:
        await node.call(add, "ann", 1)
    ledgers = flotilla.Object("wallet", Ledger())

    @ledgers.method
    def book(state: flotilla.State[Ledger], entry: int) -> list[int]:
        state.value.entries += [entry] * entry
        return state.value.entries

    async with flotilla.Node([ledgers], data=tmp_path) as node:
        assert [await node.call(book, "ann", entry) for entry in (0, 1, 0)] == [[43], [43, 1], [43, 1]]


def wallet(initial: Any) -> tuple[Any, Any]:
    wallets = flotilla.Object("wallet", initial)

    @wallets.method
    def add(state: flotilla.State[Any], cents: int) -> int:
        state.value.cents += cents
        return int(state.value.cents)

    return wallets, add


@pytest.mark.parametrize("unfit", [Renamed(), Stricter(1)])
async def test_an_object_keeps_unknown_fields_and_pauses_if_it_cannot_read_its_state(
    unfit: Any, tmp_path: Path
) -> None:
    for initial, total in ((Old(note="kept"), 43), (Shorter(), 44)):
        wallets, add = wallet(initial)
        async with flotilla.Node([wallets], data=tmp_path) as node:
            assert await node.call(add, "ann", 1) == total
    wallets, add = wallet(unfit)
    async with flotilla.Node([wallets], data=tmp_path) as node:
        call = asyncio.create_task(node.call(add, "ann", 1))
        assert "the state of object 'wallet'" in await until_paused(node.get_run("object.wallet/ann"))
        assert not call.done()
        call.cancel()
        assert (await node.request("GET", "/v1/objects/wallet/ann"))["state"] == {"cents": 44, "note": "kept"}


def record(name: str, **fields: Any) -> Any:
    return make_dataclass(name, fields.items())


def model(name: str, **fields: Any) -> Any:
    return pydantic.create_model(name, **{field: (hint, ...) for field, hint in fields.items()})


def paying(make: Any, paid: Any, other: Any) -> Any:
    batch = make("Batch", payments=list[paid | other])

    @flotilla.step
    async def charge() -> batch:
        return batch(payments=[paid(id="1", tx="x")])

    @flotilla.workflow
    async def pay() -> str:
        result = await charge()
        await proceed.receive()
        return type(result.payments[0]).__name__

    return pay


@pytest.mark.parametrize("make", [record, model])
@pytest.mark.parametrize(
    ("paid", "pending", "pauses"),
    [
        ({"id": str, "ref": str}, {"id": str}, True),
        ({"id": str, "tx": str, "fee": int}, {"id": str}, True),
        ({"id": str}, {"why": str}, False),
        ({"id": str}, {"id": Literal["2"], "why": str}, False),
    ],
)
async def test_a_result_never_becomes_a_smaller_class_of_its_union(
    make: Any, paid: Any, pending: Any, pauses: bool, tmp_path: Path
) -> None:
    other = make("Pending", **pending)
    async with flotilla.Node([old := paying(make, make("Paid", id=str, tx=str), other)], data=tmp_path) as node:
        await until_waiting(await node.start(old, id="run"))
    async with flotilla.Node([paying(make, make("Paid", **paid), other)], data=tmp_path) as node:
        await (run := node.get_run("run")).signal(proceed, None)
        if not pauses:
            assert await run.result(timeout=20) == "Paid"
            return
        assert "may have been recorded as Paid" in await asyncio.wait_for(until_paused(run), 10)
    async with flotilla.Node([old], data=tmp_path) as node:
        await (run := node.get_run("run")).resume()
        assert await run.result(timeout=20) == "Paid"


async def test_a_class_of_a_union_may_read_the_old_name_of_its_field(tmp_path: Path) -> None:
    class Paid(pydantic.BaseModel):
        id: str
        ref: str = pydantic.Field(validation_alias=pydantic.AliasChoices("ref", "tx"))

    other = model("Denied", id=str, why=str)
    async with flotilla.Node([old := paying(model, model("Paid", id=str, tx=str), other)], data=tmp_path) as node:
        await until_waiting(await node.start(old, id="run"))
    async with flotilla.Node([paying(model, Paid, other)], data=tmp_path) as node:
        await (run := node.get_run("run")).signal(proceed, None)
        assert await run.result(timeout=20) == "Paid"


async def test_the_removal_of_a_field_from_a_class_of_a_union_can_be_accepted(tmp_path: Path) -> None:
    other = record("Denied", id=str, why=str)
    async with flotilla.Node([old := paying(record, record("Paid", id=str, tx=str), other)], data=tmp_path) as node:
        await until_waiting(await node.start(old, id="run"))
    async with flotilla.Node([paying(record, record("Paid", id=str), other)], data=tmp_path) as node:
        await (run := node.get_run("run")).signal(proceed, None)
        assert "may have been recorded as Denied" in await asyncio.wait_for(until_paused(run), 10)
        await run.resume(accept=True)
        assert await run.result(timeout=20) == "Paid"
