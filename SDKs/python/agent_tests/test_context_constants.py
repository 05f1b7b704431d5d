"""Objects of the application's modules inside a context. A tool may compare them with `is`."""

import collections
import dataclasses
import uuid
from typing import Any, ClassVar

import pydantic
import pytest

import flotilla
from flotilla import _encoding
from shops import deployed, result_of
from test_context import asker

pytestmark = pytest.mark.flotilla


@dataclasses.dataclass(frozen=True)
class Plan:
    TRIAL: ClassVar["Plan"]
    name: str
    key: uuid.UUID = uuid.NAMESPACE_OID
    features: frozenset[str] = frozenset({"chat"})


class Region(pydantic.BaseModel, frozen=True):
    name: str


@dataclasses.dataclass
class Warehouse:
    stock: int = 0


@dataclasses.dataclass
class User:
    held: Any = None
    count: int = 0


@dataclasses.dataclass
class Deps:
    user: User


Plan.TRIAL = Plan("trial")
FREE, PLANS, REGIONS, MAIN = Plan("free"), {"pro": Plan("pro")}, [Region(name="eu")], Warehouse()
CATALOG = {number: Plan(f"plan {number}") for number in range(2_000)}
CONSTANTS = [lambda: FREE, lambda: PLANS["pro"], lambda: Plan.TRIAL, lambda: REGIONS[0], lambda: CATALOG[1_999]]


@pytest.mark.parametrize("constant", [*CONSTANTS, lambda: MAIN])
async def test_a_constant_inside_a_member_is_the_same_object_in_a_tool_and_after_it(constant):
    async def act(deps, _):
        deps.user.count += deps.user.held is constant()

    async def shop(_):
        await ask(deps := Deps(User(constant())))
        return [deps.user.count, deps.user.held is constant()]

    ask = asker("pydantic-ai", act, 1)
    assert await result_of(shop) == [1, True]


@pytest.mark.parametrize("constant", CONSTANTS)
@pytest.mark.parametrize("is_nested", [False, True])
async def test_a_constant_that_a_tool_assigns_is_the_same_object_after_it(constant, is_nested):
    async def act(context, _):
        (context.user if is_nested else context).held = constant()

    async def shop(_):
        user = User(Plan("none"))
        await ask(Deps(user) if is_nested else user)
        return user.held is constant()

    ask = asker("pydantic-ai", act, 1)
    assert await result_of(shop)


async def test_a_replay_does_not_rewind_a_constant_that_a_deploy_has_edited(caplog):
    async def act(deps, _):
        deps.user.count += 1

    async def body(settings, wait):
        await ask(Deps(User(settings["plan"])))
        await wait()
        return []

    ask, edited = asker("pydantic-ai", act, 1), Plan("pro", features=frozenset({"mail"}))
    async with deployed({"plan": Plan("pro")}, {"plan": edited}, body) as run:
        await run.result()
    assert edited.features == {"mail"}
    caplog.clear()


async def test_the_log_names_a_change_of_a_modules_object_inside_a_member(monkeypatch, caplog):
    async def act(deps, _):
        deps.user.held.stock += 1

    @flotilla.workflow
    async def shop() -> None:
        await ask(Deps(User(MAIN)))

    ask = asker("pydantic-ai", act, 1)
    monkeypatch.setattr(MAIN, "stock", 0)
    _encoding.warn.cache_clear()
    async with flotilla.Node([shop], memory=True) as node:
        await (await node.start(shop)).result(timeout=30)
    assert MAIN.stock == 1
    assert "a replay will lack that" in caplog.text
    caplog.clear()


async def test_a_modules_object_does_not_fill_the_one_that_it_replaces(caplog):
    async def act(deps, _):
        deps.user.held = MAIN

    async def shop(_):
        await ask(deps := Deps(User(former := Warehouse(5))))
        return [former.stock, deps.user.held.stock]

    ask = asker("pydantic-ai", act, 1)
    assert await result_of(shop) == [5, 0]
    caplog.clear()


@dataclasses.dataclass(frozen=True)
class Limit:
    cents: int = dataclasses.field(compare=False)


@dataclasses.dataclass(frozen=True)
class Cart:
    items: list[str]


LOW, HIGH, EMPTY = Limit(10), Limit(1_000), Cart([])


async def test_an_assigned_constant_is_told_from_an_equal_one_and_a_mutable_one_is_copied(caplog):
    async def act(deps, _):
        deps.user.held = [HIGH, EMPTY]

    async def shop(_):
        await ask(deps := Deps(User()))
        return [deps.user.held[0] is HIGH, deps.user.held[1] is EMPTY]

    ask = asker("pydantic-ai", act, 1)
    assert await result_of(shop) == [True, False]
    caplog.clear()


async def test_the_change_of_a_store_inside_a_member_does_not_record_that_store(caplog):
    async def act(deps, _):
        deps.user.held["key"] = "value"

    @flotilla.workflow
    async def shop() -> None:
        await ask(Deps(User(collections.UserDict(large="x" * 5_000_000))))

    ask = asker("pydantic-ai", act, 1)
    async with flotilla.Node([shop], memory=True) as node:
        await (await node.start(shop)).result(timeout=30)
    caplog.clear()
