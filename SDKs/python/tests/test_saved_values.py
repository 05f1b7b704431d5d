"""Checkpoints, progress and states come back equal, or there is an error."""

import contextlib
from dataclasses import dataclass
from decimal import Decimal

import pydantic
import pytest

import flotilla
from flotilla import _encoding, _saved_values
from flotilla._codec import Codec
from support import node_with, until_paused

pytestmark = pytest.mark.flotilla


@dataclass
class Approved:
    by: str


@dataclass
class Denied:
    by: str


@dataclass
class Review:
    verdict: Approved | Denied


@dataclass
class Price:
    cents: int

    def __post_init__(self):
        self.cents *= 100


@pytest.mark.parametrize("value", [Review(Denied("ann")), Price(1), [Price(1)]])
@pytest.mark.parametrize("is_progress", [False, True])
async def test_a_record_that_its_own_class_would_change_is_reported(value, is_progress, caplog):
    @flotilla.step
    async def work() -> None:
        flotilla.current_step().heartbeat(value)

    @flotilla.workflow
    async def saving() -> None:
        await (work() if is_progress else flotilla.checkpoint("value", value))

    async with node_with(saving) as node:
        with contextlib.nullcontext() if is_progress else pytest.raises(flotilla.RunFailed):
            await (await node.start(saving)).result()
    assert "would not come back equal" in caplog.text


async def test_a_checkpoint_is_not_read_as_the_first_of_two_classes_that_look_alike():
    @flotilla.workflow
    async def saving() -> None:
        await flotilla.checkpoint("verdict", Denied("ann"))
        await flotilla.latest("verdict", Approved | Denied)

    async with node_with(saving) as node:
        assert "look alike" in await until_paused(await node.start(saving))


async def test_a_dict_as_the_state_of_an_object_is_not_validated_twice():
    price = flotilla.Object("price", Price(0))

    @price.method
    def raise_it(state: flotilla.State[Price]) -> None:
        state.value = {"cents": 1}

    async with node_with(price) as node:
        with pytest.raises(flotilla.FlotillaError, match="would not come back equal"):
            await node.call(raise_it, "kettle")


class Page(list):
    next = None


class Table:
    shape = ()
    __hash__ = None

    def __init__(self, rows):
        self.rows = rows

    def __eq__(self, other):
        raise ValueError("the truth value is ambiguous")

    def equals(self, other):
        return self.rows == other.rows


def test_a_container_with_an_attribute_and_a_table_that_loses_rows_are_refused():
    flotilla.converter(Table, encode=lambda table: dict(table.rows), decode=lambda rows: Table(list(rows.items())))
    page = Page([1])
    assert Codec(Page).encode(page) == b"[1]"
    assert Codec(Table).encode(Table([("a", 1)])) == b'{"a":1}'
    page.next = "cursor"
    for value in (page, Table([("a", 1), ("a", 2)])):
        with pytest.raises(flotilla.Unencodable):
            Codec(type(value)).encode(value)


class Refund(pydantic.BaseModel):
    cents: int | None = pydantic.Field(None, serialization_alias="amountCents")


async def test_a_model_that_is_sent_by_name_keeps_its_json_and_logs_what_its_class_would_lose(caplog):
    @flotilla.workflow
    async def refunding(refund: dict) -> dict:
        return refund

    async with node_with(refunding) as node:
        assert await (await node.start("refunding", Refund(cents=500))).result() == {"amountCents": 500}
    assert "would not come back equal at cents" in caplog.text


@pytest.mark.parametrize("place", ["checkpoint", "progress", "condition"])
async def test_a_field_that_loses_its_type_is_logged(place, caplog):
    @dataclass
    class Totals:
        amounts: dict

    value = Totals({place: Decimal(1)})
    places = {
        "checkpoint": lambda: flotilla.checkpoint("totals", value),
        "progress": flotilla.step(lambda: flotilla.current_step().heartbeat(value), name="work"),
        "condition": lambda: flotilla.condition(lambda: value, returns=Totals),
    }

    @flotilla.workflow
    async def saving() -> None:
        await places[place]()

    async with node_with(saving) as node:
        await (await node.start(saving)).result()
    assert f"at amounts.{place}: Decimal becomes str" in caplog.text


@pytest.mark.parametrize(
    ("how", "value"),
    [
        ("emit", Review(Denied("ann"))),
        ("task", Price(1)),
        ("emit", {"price": Price(1), "count": 2}),
        ("checkpoint", (Price(1), 2)),
        ("checkpoint", [None, Price(1)]),
        ("checkpoint", [Approved("bob"), Denied("ann")]),
    ],
)
async def test_a_record_that_is_sent_without_a_type_is_logged_if_it_would_change(how, value, caplog, monkeypatch):
    monkeypatch.setattr(_saved_values, "_reported", set())
    monkeypatch.setattr(_saved_values, "warn", _encoding.warn.__wrapped__)

    @flotilla.workflow
    async def sending() -> None:
        if how == "task":
            with contextlib.suppress(flotilla.StepFailed):
                await flotilla.task("bill", value, queue_timeout=0.01, retry=flotilla.Retry(attempts=1))
        else:
            await (flotilla.emit(value) if how == "emit" else flotilla.checkpoint("value", value))

    async with node_with(sending) as node:
        await (await node.start(sending)).result()
    assert "would not come back equal" in caplog.text


def test_a_dataclass_that_compares_only_its_id_does_not_hide_a_changed_field(caplog):
    @dataclass
    class Invoice:
        id: int
        extras: dict

        def __eq__(self, other):
            return self.id == other.id

    Codec(Invoice, "an invoice").encode(Invoice(1, {"tax": Decimal(2)}))
    assert "extras.tax: Decimal becomes str" in caplog.text
