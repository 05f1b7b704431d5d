"""Tools that hand their context to code which the search for changes cannot follow."""

import asyncio
import contextlib
import contextvars
import dataclasses
import functools
import gc
import logging
import random
import sqlite3
import types
import weakref
from typing import Annotated, Literal

import httpx
import pytest
from pydantic_ai import RunContext

import flotilla
from flotilla.agents._writers import access_of
from shops import SHOPS, result_of
from test_context import asker, asker_of
from test_writers import Shop, Wallet

pytestmark = pytest.mark.flotilla

Call = RunContext[Shop]
aliases = types.SimpleNamespace(Call=Call)
current = contextvars.ContextVar("current")


def shop_of(runtime):
    return runtime.deps if hasattr(runtime, "deps") else runtime.context


def sell(runtime):
    runtime.deps.left -= 1


def look(runtime):
    return f"{runtime.deps.db}"


def sell_far_away(runtime):
    sell(runtime)


def sell_any(*arguments):
    sell(*arguments)


sell.__module__ = "rules"
HANDLERS = {"sell": sell}


class Coupons:
    def __init__(self, runtime=None):
        self.runtime = runtime

    def claim(self, log=None):
        log = shop_of(self.runtime).log if log is None else log
        return not log and not log.append("used")


def through_two_modules(ctx):
    sell_far_away(ctx)


def through_a_constructor(ctx):
    Coupons(ctx).claim()


def through_a_table(call: "Call"):
    HANDLERS["sell"](call)


def through_an_import(ctx):
    from rules import sell

    sell(ctx)


def through_a_thread(ctx):
    return asyncio.to_thread(sell, ctx)


def through_an_alias(ctx):
    other = ctx
    sell_far_away(other)


def through_any_arguments(ctx):
    sell_any(ctx)


def a_member_through_a_new_object(ctx):
    Coupons().claim(ctx.deps.log)


def a_member_through_a_constructor(ctx):
    Coupons(ctx.deps.log).claim()


def through_a_dotted_alias(call: "aliases.Call"):
    Coupons(call).claim()


def through_a_method_on_a_thread(ctx):
    return asyncio.to_thread(Coupons().claim, ctx.deps)


def a_member_through_a_common_name(ctx):
    coupons = Coupons()
    coupons.add(ctx.deps.log)


def a_member_through_an_attribute(ctx):
    coupons = Coupons()
    coupons.log = ctx.deps.log


def a_member_through_a_nested_service(ctx):
    ctx.deps.db.billing.coupons.claim(ctx.deps.log)


def a_member_through_a_registry(ctx, kind: str):
    SERVICES[kind].claim(ctx.deps.log)


def a_member_through_a_lookup(ctx, kind: str):
    SERVICES.get(kind).claim(ctx.deps.log)


def a_member_through_an_alias_of_a_service(ctx):
    service = coupons
    service.claim(ctx.deps.log)


def a_member_through_keywords(ctx):
    coupons.claim(**{"log": ctx.deps.log})


def a_member_through_its_method(ctx):
    add = ctx.deps.log.append
    add("used")


def a_member_through_a_callback(ctx):
    ctx.deps.db(ctx.deps.log)


def through_a_call_of_the_context(ctx):
    ctx.deps("used")


def through_a_method_as_a_value(ctx):
    return asyncio.to_thread(ctx.deps.sell, "a")


def through_a_member_that_an_earlier_call_fills(ctx):
    ctx.deps.spare.take(1)


def through_a_local_list(ctx):
    free = []
    for wallet in ctx.deps.wallets:
        free.append(wallet)
    free[0].cents = 0


def through_a_rare_method(ctx):
    ctx.deps.seen.intersection_update("a")


def through_a_block(ctx):
    with ctx.deps.wallets[0]:
        pass


def a_member_through_a_keyword_of_requests(ctx):
    Coupons().charge(params=ctx.deps.stock)


def through_a_method_of_strings(ctx):
    Coupons().join(ctx.deps)


def a_member_through_a_shuffle(ctx):
    random.shuffle(ctx.deps.stock)


def a_member_through_a_default(ctx, key: str):
    ctx.deps.stock.get(key, ctx.deps.wallets[0]).cents = 0


def through_a_check_before_an_append(ctx):
    if not ctx.deps.spare:
        ctx.deps.log.append("a")


def metered(function):
    @functools.wraps(function)
    def wrapper(*args):
        args[0].left -= 1
        return function(*args)

    return wrapper


@metered
def count(shop):
    return len(shop.log)


def through_a_decorator(ctx):
    count(ctx.deps)


coupons = Coupons()
SERVICES = {"eu": coupons}
ESCAPES = [each for name, each in list(globals().items()) if "through" in name]


@pytest.mark.parametrize("function", ESCAPES)
def test_a_tool_may_change_what_it_hands_to_unknown_code(function):
    services = types.SimpleNamespace(billing=types.SimpleNamespace(coupons=coupons))
    assert access_of(function, Shop(db=services)) == "writes"


@dataclasses.dataclass(frozen=True)
class Tenant:
    name: str = "acme"


@pytest.mark.parametrize("context", [Tenant(), "acme", object(), types.SimpleNamespace(db=object())])
def test_such_a_tool_stays_parallel_if_its_context_cannot_change(context):
    assert access_of(through_a_constructor, context) == "reads"


def test_a_tool_stays_parallel_if_all_its_uses_of_the_context_are_known():
    def search(ctx: Call, context: str):
        logging.info("%s %s", ctx.run_id, ctx.usage)
        return HANDLERS[context](context), look(ctx), isinstance(ctx, RunContext)

    def summarise(ctx):
        return ", ".join(ctx.deps.log)

    def describe(query: Annotated[str, "Context for the search"]):
        return HANDLERS[query](query)

    def retrieve(ctx):
        return [each["context"].strip() + each.context.strip() for each in ctx.deps.db.search()]

    def on_a_thread(ctx):
        return asyncio.to_thread(look, ctx)

    def greet(name):
        return f"hello {name}"

    tools = search, describe, retrieve, on_a_thread, greet, summarise
    assert [access_of(each, Shop()) for each in tools] == ["reads"] * len(tools)


def test_a_member_that_is_none_is_no_part_if_its_type_is_immutable():
    @dataclasses.dataclass
    class Query:
        region: Literal["eu"] | httpx.Client | None = None
        filters: dict | None = None

    def by_region(ctx):
        return HANDLERS.get(ctx.deps.region)

    def by_filters(ctx):
        return HANDLERS.get(ctx.deps.filters)

    assert [access_of(each, Query()) for each in (by_region, by_filters)] == ["reads", "writes"]


def test_a_tool_that_passes_a_member_to_a_library_only_reads():
    async def posts(ctx):
        async with httpx.AsyncClient() as client:
            await client.post("/", json=ctx.deps.stock)

    def queries(ctx):
        ctx.deps.db.execute("", ctx.deps.stock)
        Coupons().claim(ctx.deps.spare.cents)

    with contextlib.closing(sqlite3.connect(":memory:")) as db:
        assert [access_of(each, Shop(spare=Wallet(), db=db)) for each in (posts, queries)] == ["reads", "reads"]


async def test_a_task_that_the_context_keeps_does_not_keep_its_run_in_memory():
    class Service:
        def start(self):
            self._task = asyncio.create_task(asyncio.sleep(0))

    async def act(context, number):
        context.service.start()

    @flotilla.workflow
    async def workflow() -> None:
        services.add(service := Service())
        await ask(types.SimpleNamespace(service=service, user="ann"))

    ask, services = asker("pydantic-ai", act, 1), weakref.WeakSet()
    async with flotilla.Node([workflow], memory=True) as node:
        await (await node.start(workflow)).result()
    gc.collect()
    assert not services


@pytest.mark.parametrize("name", SHOPS)
async def test_parallel_calls_cannot_pass_a_check_in_a_service(name):
    async def first(runtime):
        claims.append(Coupons(runtime).claim())

    async def second(runtime):
        claims.append(Coupons(runtime).claim())

    async def workflow(_):
        await ask(Shop())

    ask, claims = asker_of(name, [first, second]), []
    await result_of(workflow)
    assert claims == [True, False]


@pytest.mark.parametrize("name", SHOPS)
async def test_all_calls_take_turns_if_a_variable_holds_the_context(name):
    class Ledger:
        def take(self):
            current.get().left -= 1
            seen.append(current.get().left)

    async def first(runtime):
        Ledger().take()

    async def second(runtime):
        Ledger().take()

    async def workflow(_):
        current.set(shop := Shop())
        await ask(shop)

    ask, seen = asker_of(name, [first, second]), []
    await result_of(workflow)
    assert seen == [99, 98]


@pytest.mark.parametrize("waits", [False, True])
async def test_the_log_names_a_tool_whose_task_changes_the_context_after_its_end(waits, caplog):
    async def act(shop, number):
        async def later():
            await has_ended.wait()
            shop.log.append("late")

        tasks.append(asyncio.create_task(later()))
        if waits:
            has_ended.set()
            await tasks[0]

    @flotilla.step
    async def finish() -> None:
        has_ended.set()
        await tasks.pop()

    async def workflow(_):
        await ask(Shop())
        await finish()

    ask, tasks, has_ended = asker("pydantic-ai", act, 1), [], asyncio.Event()
    await result_of(workflow)
    assert ("has changed its context after the call's end" in caplog.text) is not waits
    caplog.clear()


class Cart:
    def __init__(self):
        self._memories, self._cache = [], {}


@pytest.mark.parametrize("member", ["_memories", "_cache"])
async def test_the_log_names_a_shared_object_whose_private_data_have_changed(member, caplog):
    async def act(context, number):
        context.cart._memories.append(1) if member == "_memories" else context.cart._cache.update(a=1)

    async def workflow(_):
        await ask(types.SimpleNamespace(cart=Cart(), user="ann"))

    ask = asker("pydantic-ai", act, 1)
    await result_of(workflow)
    assert ("cart._memories of an agent's context has changed" in caplog.text) is (member == "_memories")
    assert "_cache" not in caplog.text
    caplog.clear()


async def test_the_error_for_a_value_without_json_gives_the_cause(caplog):
    async def act(shop, number):
        shop.stock[1, 2] = 3

    async def workflow(_):
        with pytest.raises(flotilla.Unencodable, match=r"'stock'.*key"):
            await ask(Shop())

    ask = asker("pydantic-ai", act, 1)
    await result_of(workflow)
    caplog.clear()


@pytest.mark.parametrize("context", [httpx.AsyncClient(), logging.getLogger("shop")])
def test_tools_stay_parallel_if_their_context_is_an_object_of_a_library(context):
    def fetch(ctx):
        return ctx.deps.get("/")

    def log(ctx):
        ctx.deps.getChild("fetch")

    assert access_of(fetch if isinstance(context, httpx.AsyncClient) else log, context) == "reads"
