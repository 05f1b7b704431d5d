"""The identities and the private members of the objects in a context."""

import asyncio
import dataclasses
import datetime
import sys
import zoneinfo

import pytest
from pydantic import BaseModel, PrivateAttr

import flotilla
from flotilla.agents._untyped import from_classes
from shops import result_of
from test_context import asker

pytestmark = pytest.mark.flotilla


@dataclasses.dataclass
class Order:
    count: int = 1


@dataclasses.dataclass
class Desk:
    orders: list[Order]
    current: Order


class Account(BaseModel):
    budget: int = 100
    _name: str = "personal"


class LockedAccount(Account):
    _lock: asyncio.Lock = PrivateAttr(default_factory=asyncio.Lock)


@dataclasses.dataclass
class Customer:
    account: Account


def add(desk):
    desk.current = Order()
    desk.orders.append(desk.current)


def draft(desk):
    desk.current = dataclasses.replace(desk.current)


async def counts_after(change):
    async def act(desk, _):
        change(desk)

    async def shop(_):
        order = Order()
        await ask(desk := Desk([order], order))
        desk.current.count = 5
        return [each.count for each in desk.orders]

    ask = asker("pydantic-ai", act, 1)
    return await result_of(shop)


async def test_a_new_object_in_two_places_stays_one_object():
    assert await counts_after(add) == [1, 5]


async def test_an_equal_copy_stays_apart_from_its_original():
    assert await counts_after(draft) == [1]


async def test_a_lost_time_zone_is_reported(caplog):
    await counts_after(lambda desk: setattr(desk, "due", datetime.datetime.now(zoneinfo.ZoneInfo("Europe/Rome"))))
    assert "time zone" in caplog.text
    caplog.clear()


async def test_a_models_private_lock_serializes_its_tools():
    async def pay(account, number):
        async with account._lock:
            if account.budget >= 80:
                payments.append(number)
                account.budget -= 80

    async def shop(_):
        await ask(account := LockedAccount())
        return account.budget

    payments, ask = [], asker("pydantic-ai", pay, 2)
    assert (await result_of(shop), len(payments)) == (20, 1)


@pytest.mark.parametrize("is_nested", [False, True])
async def test_a_tool_cannot_set_a_private_attribute_of_a_model(is_nested):
    async def switch(context, _):
        (context.account if is_nested else context)._name = "business"

    ask = asker("pydantic-ai", switch, 1)
    with pytest.raises(flotilla.RunFailed, match="_name"):
        await result_of(lambda _: ask(Customer(Account()) if is_nested else Account()))


async def test_a_filter_that_removes_nothing_is_no_change():
    async def act(context, _):
        context["days"] = [*context["days"]]

    async def shop(_):
        await ask(context := {"days": [datetime.date(2030, 1, 1)]})
        return context["days"][0].year

    ask = asker("pydantic-ai", act, 1)
    assert await result_of(shop) == 2030


async def test_a_nested_object_may_build_a_private_cache(caplog):
    assert await counts_after(lambda desk: setattr(desk.current, "_index", [1])) == [5]
    assert "_index" in caplog.text
    caplog.clear()


class Form(BaseModel, extra="allow"):
    seat: str | None = None
    meal: str | None = None


class Slotted:
    __slots__ = ("seat",)

    def __init__(self):
        self.seat = None


@pytest.mark.parametrize(
    ("kind", "name", "value"),
    [(Form, "seat", "12A"), (Form, "seat", None), (Form, "row", 12), (Slotted, "seat", "12A")],
)
async def test_a_slot_an_extra_field_and_the_set_fields_of_a_context_follow_a_tool(kind, name, value):
    async def act(context, _):
        setattr(context, name, value)

    async def shop(_):
        await ask(context := kind())
        return context.model_dump(exclude_unset=True) if kind is Form else {name: context.seat}

    ask = asker("pydantic-ai", act, 1)
    assert await result_of(shop) == {name: value}


@dataclasses.dataclass
class Basket:
    cart: list[Order]
    client: "NotImported" = None  # noqa: F821


class PlainBasket:
    def __init__(self, cart):
        self.cart = cart


@pytest.mark.parametrize("kind", [Basket, PlainBasket, dict])
async def test_a_member_without_a_usable_annotation_keeps_its_classes(kind):
    added = [Order(2), (datetime.date(2027, 1, 2), {1: {"a"}})]

    def cart_of(context):
        return context["cart"] if kind is dict else context.cart

    async def act(context, _):
        cart_of(context).extend(added)

    async def shop(_):
        await ask(context := kind(cart=[]))
        return cart_of(context) == added

    ask = asker("pydantic-ai", act, 1)
    assert await result_of(shop)


def test_a_class_that_only_a_tool_imports_is_restored_in_another_process(tmp_path, monkeypatch):
    (tmp_path / "lazy_billing.py").write_text("import enum\nclass Plan(enum.Enum):\n    FREE = 1\n")
    monkeypatch.syspath_prepend(tmp_path)
    assert from_classes({"class": "lazy_billing:Plan", "value": 1}) is sys.modules.pop("lazy_billing").Plan.FREE


@dataclasses.dataclass
class Invoice(Order):
    is_refunded = False

    def __post_init__(self):
        self.is_paid, self.double = False, self.count * 2


@pytest.mark.parametrize("attribute", [None, "is_paid", "discount", "is_refunded"])
async def test_a_tool_cannot_lose_an_attribute_of_a_dataclass_that_is_no_field(attribute):
    async def act(desk, number):
        desk.orders.append(Invoice(2))
        if attribute:
            setattr(desk.orders[0 if attribute == "is_refunded" else 1], attribute, True)

    async def shop(_):
        try:
            await ask(desk := Desk([Invoice()], Order()))
        except flotilla.Unencodable as error:
            return str(error)
        return desk.orders[1].double

    ask = asker("openai-agents", act, 1)
    outcome = await result_of(shop)
    assert attribute in outcome if attribute else outcome == 4


async def test_a_tool_cannot_lose_such_an_attribute_of_an_equal_replacement(caplog):
    async def act(desk, number):
        desk.current = Invoice()
        desk.current.is_paid = True

    ask = asker("openai-agents", act, 1)
    with pytest.raises(flotilla.RunFailed, match="is_paid"):
        await result_of(lambda _: ask(Desk([], Invoice())))
    caplog.clear()


async def test_the_log_names_a_private_attribute_that_a_new_dataclass_loses(caplog):
    async def act(desk, number):
        desk.orders.append(order := Order())
        order._total, desk.current.is_refunded = 3, False

    async def shop(_):
        await ask(Desk([], Invoice()))

    ask = asker("openai-agents", act, 1)
    await result_of(shop)
    assert ["orders/0/_total" in each for each in caplog.messages] == [True]
    caplog.clear()


class Code(str):
    __slots__ = ()


@dataclasses.dataclass
class Visit:
    start: datetime.datetime
    opening: datetime.time
    code: str
    tags: set[str]
    count: int = 0


@dataclasses.dataclass
class Calendar:
    visits: list[Visit]
    starts: list[datetime.datetime]


@pytest.mark.parametrize("name", ["pydantic-ai", "openai-agents", "langgraph"])
async def test_a_tool_does_not_alter_the_values_beside_the_one_that_it_changes(name):
    async def act(calendar, _):
        calendar.visits.pop(0)
        calendar.visits[0].count += 1
        calendar.starts.pop(0)

    def visit(day):
        start = datetime.datetime(2027, 3, day, 9, tzinfo=zoneinfo.ZoneInfo("Europe/Berlin"))
        return Visit(start, start.timetz(), Code(day), frozenset({"new"}))

    async def shop(_):
        await ask(calendar := Calendar([visit(21), visit(22)], [visit(21).start, visit(22).start]))
        (own,) = calendar.visits
        zones = [str(each.tzinfo) for each in (own.start, own.opening, *calendar.starts)]
        return [own.count, zones, type(own.code).__name__, type(own.tags).__name__]

    ask = asker(name, act, 1)
    assert await result_of(shop) == [1, ["Europe/Berlin"] * 3, "Code", "frozenset"]


async def test_the_lost_zone_of_a_new_time_of_day_is_reported(caplog):
    await counts_after(lambda desk: setattr(desk, "due", datetime.time(9, tzinfo=zoneinfo.ZoneInfo("Europe/Rome"))))
    assert "a time loses its zone" in caplog.text
    caplog.clear()


async def test_a_context_may_hold_a_time_in_the_hour_that_a_zone_repeats(caplog):
    async def act(calendar, _):
        calendar.starts.append(late)

    async def shop(_):
        await ask(calendar := Calendar([], [early]))
        return [each.timestamp() for each in calendar.starts]

    early = datetime.datetime(2027, 10, 31, 2, 30, tzinfo=zoneinfo.ZoneInfo("Europe/Berlin"))
    ask, late = asker("pydantic-ai", act, 1), early.replace(fold=1)
    assert await result_of(shop) == [early.timestamp(), late.timestamp()]
    caplog.clear()
