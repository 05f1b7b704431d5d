"""Tools whose source changes their context run one at a time."""

import asyncio
import dataclasses
import functools
from typing import Any

import agents
import pydantic
import pydantic_ai
import pytest
from langchain.agents import create_agent
from pydantic_ai.toolsets import CombinedToolset, DynamicToolset

import flotilla
import test_langgraph as graphs
import test_openai_agents as runners
import test_pydantic_ai as typed
from flotilla import openai_agents
from flotilla.agents._writers import access_of
from shops import SHOPS, evict, result_of
from test_context import asker, asker_of

pytestmark = pytest.mark.flotilla


def changes_context(function, context):
    return access_of(function, context) == "writes"


@dataclasses.dataclass
class Wallet:
    cents: int = 100

    def take(self, cents):
        self.cents -= cents


@dataclasses.dataclass
class Shop:
    left: int = 100
    log: list[str] = dataclasses.field(default_factory=list)
    stock: dict[str, int] = dataclasses.field(default_factory=lambda: {"a": 1})
    seen: set[str] = dataclasses.field(default_factory=set)
    wallets: list[Wallet] = dataclasses.field(default_factory=lambda: [Wallet()])
    spare: Wallet | None = None
    db: Any = dataclasses.field(default_factory=object)

    @property
    def room(self):
        return 3 - len(self.log)

    def record(self, text):
        self.log.append(text)

    def sell(self, text):
        self.left -= 1

    def connect(self):
        self._connection = object()


def spend(shop):
    shop.left -= 1


def note(ctx):
    ctx.deps.seen.add("a")


def traced(function):
    return functools.wraps(function)(lambda *args: function(*args))


class Billing:
    @traced
    def traced(self, ctx):
        self.__call__(ctx)

    @flotilla.step
    def as_step(self, ctx):
        self.__call__(ctx)

    def charge(self, shop):
        shop.left -= 1

    def __call__(self, ctx):
        self.charge(ctx.deps)


billing, helper = Billing(), pydantic_ai.Agent()


def passes_the_context_to_a_service(ctx):
    billing.charge(ctx.deps)


def charged(function):
    @functools.wraps(function)
    def wrapper(ctx):
        ctx.deps.left -= 1
        return function(ctx)

    return wrapper


async def passes_the_context_to_a_thread(ctx):
    await asyncio.to_thread(spend, ctx.deps)


def changes_a_member_that_is_still_none(ctx):
    ctx.deps.spare.cents += 1


def unpacks_a_member(ctx):
    stock, key = ctx.deps.stock, "a"
    stock.pop(key)


def assigns(ctx):
    ctx.deps.left -= 1


def assigns_an_item_through_an_alias(ctx, key):
    stock = ctx.context.stock
    stock[key] -= 1


def calls_a_method_of_a_nested_object(ctx):
    for wallet in ctx.deps.wallets:
        wallet.take(1)


def passes_the_context_on(ctx):
    spend(shop=ctx.deps)


def passes_the_frameworks_object_on(ctx):
    note(ctx)


def checks_a_list_before_it_appends(ctx):
    if len(ctx.deps.log) < 3:
        ctx.deps.log.append("a")


def checks_a_property_before_it_appends(ctx):
    if ctx.deps.room:
        ctx.deps.log.append("a")


def changes_an_item_of_a_search(ctx):
    wallet = next(each for each in ctx.deps.wallets if each.cents)
    wallet.cents -= 1


def changes_an_item_of_a_helper(ctx):
    found, _ = unknown(ctx.deps)  # noqa: F821
    found.refunds.append(sum(found.refunds))


def changes_items_in_a_comprehension(ctx):
    return [each.take(1) for _, each in enumerate(sorted(ctx.deps.wallets))]


async def delegates(ctx):
    ctx.deps.log.append(await helper.run("", deps=ctx.deps, usage=ctx.usage))


def only_appends(ctx):
    ctx.deps.log.append(f"{ctx.deps.left}")
    ctx.deps.log.append(ctx.deps.spare)
    ctx.deps.record(ctx.deps.db.name)


def changes_what_a_client_returns(ctx):
    row = fetch(ctx.deps.db, ctx.deps.left)  # noqa: F821
    row["stock"] = ctx.deps.stock["a"]


def builds_its_own_values(ctx, row):
    found = dict(ctx.deps.stock)
    copy = ctx.deps.stock.copy()
    copy["a"] = found["a"] = row.left = ctx.deps.stock.get("a")
    return """a string that
is not indented"""


def uses_a_client(ctx):
    ctx.deps.connect()
    ctx.deps.db.add(1)
    ctx.deps.db.timeout = 1


@pytest.mark.parametrize(
    "function",
    [
        assigns,
        assigns_an_item_through_an_alias,
        calls_a_method_of_a_nested_object,
        passes_the_context_on,
        passes_the_context_to_a_service,
        billing,
        billing.traced,
        billing.as_step,
        changes_a_member_that_is_still_none,
        unpacks_a_member,
        charged(only_appends),
        passes_the_context_to_a_thread,
        passes_the_frameworks_object_on,
        checks_a_list_before_it_appends,
        checks_a_property_before_it_appends,
        changes_an_item_of_a_search,
        changes_an_item_of_a_helper,
        changes_items_in_a_comprehension,
        flotilla.step(assigns),
        functools.partial(assigns),
    ],
)
def test_a_change_is_found_in_a_tool_its_helpers_and_the_methods_of_the_context(function):
    assert changes_context(function, Shop())


@pytest.mark.parametrize(
    "function",
    [only_appends, delegates, changes_what_a_client_returns, builds_its_own_values, uses_a_client, print],
)
def test_other_tools_stay_parallel(function):
    assert not changes_context(function, Shop())


@pytest.mark.parametrize("name", SHOPS)
async def test_parallel_calls_cannot_overspend_a_budget_without_a_lock(name):
    async def act(shop, number):
        if shop.left >= 60:
            shop.left -= 60
            await asyncio.sleep(0)
            paid.append(number)

    async def workflow(_):
        await ask(shop := Shop())
        return shop.left

    ask, paid = asker(name, act, 3), []
    assert await result_of(workflow) == 40
    assert len(paid) == 1


@pytest.mark.parametrize("name", SHOPS)
@pytest.mark.parametrize("order", [1, -1])
async def test_a_deploy_may_add_or_remove_a_tools_change(name, order):
    async def read(shop, number):
        calls.append(number)

    async def write(shop, number):
        shop.left -= 1
        calls.append(number)

    @flotilla.workflow(strict=True)
    async def support():
        await versions[0](Shop())
        await flotilla.agents.approval("end")

    calls, versions = [], [asker(name, act, 3) for act in (read, write)][::order]
    async with asyncio.timeout(30), flotilla.Node([support], memory=True) as node:
        run = await node.start(support)
        async for event in run.stream(flotilla.agents.events):
            if isinstance(event.value, flotilla.agents.ApprovalRequest):
                await evict(run)
                del versions[0]
                await run.resume()
                await flotilla.agents.answer(run, event.value.id, True)
        await run.result()
    assert sorted(calls) == [0, 1, 2]


async def test_the_tool_of_a_prefixed_toolset_keeps_its_options_and_is_searched():
    @flotilla.step(at_most_once=True)
    async def pay(ctx: pydantic_ai.RunContext[Shop]) -> None:
        ctx.deps.left -= 1

    @flotilla.step(at_most_once=True)
    async def tip(ctx: pydantic_ai.RunContext[Shop]) -> None:
        ctx.deps.left -= 2

    async def ask(script):
        await agent.run(script, deps=(shop := Shop()))
        return shop.left

    agent = typed.shop(toolsets=[pydantic_ai.FunctionToolset([pay, tip], id="bank").prefixed("bank")])
    assert await result_of(ask, "bank_pay bank_tip") == 97


@pytest.mark.parametrize("kind", ["dynamic", "hand-built"])
async def test_a_tool_that_its_framework_has_not_declared_is_searched(kind):
    def issue(shop, number):
        if not shop.log:
            shop.log.append(number)

    def first(ctx: pydantic_ai.RunContext[Shop]) -> None:
        issue(ctx.deps, 1)

    def second(ctx: pydantic_ai.RunContext[Shop]) -> None:
        issue(ctx.deps, 2)

    async def invoke(ctx, arguments):
        return issue(ctx.context, ctx.tool_name)

    async def ask(script):
        shop = Shop()
        await (dynamic.run(script, deps=shop) if kind == "dynamic" else openai_agents.run(built, script, context=shop))
        return len(shop.log)

    toolset = CombinedToolset([pydantic_ai.FunctionToolset([first, second])])
    dynamic = typed.shop(toolsets=[DynamicToolset(lambda _: toolset, id="coupons")])
    tools = [agents.FunctionTool(name, "Issues.", {}, invoke) for name in ("first", "second")]
    built = runners.shop(tools=[*map(openai_agents.tool, tools)])
    assert await result_of(ask, "first second") == 1


def test_a_tool_without_source_may_change_any_recorded_member():
    assert changes_context(eval("lambda ctx: None"), Shop())
    assert changes_context(None, Shop())
    assert not changes_context(None, object())


class Outlet(Shop):
    def record(self, text):
        super().sell(text)


class Clerk:
    def __init__(self, shop):
        self.shop = shop


def hands_the_context_to_an_object(ctx):
    Clerk(ctx.deps).sell()


def counts_before_it_appends(ctx):
    if not len(ctx.deps):
        ctx.deps.log.append("a")


def matches_a_member(ctx):
    match ctx.deps:
        case Shop(stock=stock):
            stock["a"] -= 1


@pytest.mark.parametrize(
    "function", [only_appends, hands_the_context_to_an_object, counts_before_it_appends, matches_a_member]
)
def test_a_change_is_found_through_super_a_constructor_or_a_use_of_the_whole_context(function):
    assert changes_context(function, Outlet() if function is only_appends else Shop())


@pytest.mark.parametrize("name", SHOPS)
async def test_a_tool_that_reads_sees_the_change_of_an_earlier_call(name):
    async def select(runtime):
        (runtime.deps if name == "pydantic-ai" else runtime.context).left -= 7

    async def select_again(runtime):
        await select(runtime)

    async def charge(runtime):
        charged.append((runtime.deps if name == "pydantic-ai" else runtime.context).left)

    async def workflow(_):
        await ask(Shop())

    ask, charged = asker_of(name, [select, select_again, charge]), []
    await result_of(workflow)
    assert charged == [86]


def test_a_tool_that_changes_nothing_counts_as_a_reader():
    async def consults(ctx):
        await helper.run("", deps=ctx.deps)

    assert access_of(uses_a_client, Shop()) == access_of(consults, Shop()) == "reads"
    assert access_of(only_appends, Shop()) == access_of(delegates, Shop()) == "appends"


def test_a_tool_whose_search_fails_may_change_any_recorded_member():
    class Proxy:
        def __getattr__(self, name):
            raise RuntimeError

    assert changes_context(Proxy(), Shop())


@pytest.mark.parametrize("name", SHOPS)
@pytest.mark.parametrize("writes", [True, False])
async def test_parallel_delegates_take_turns_only_if_their_tools_change_the_shared_context(name, writes):
    async def act(shop):
        if shop.left >= 60:
            shop.left -= 60
            paid.append(60)

    async def look(shop):
        await both.wait()

    async def t0(runtime):
        await own(runtime.deps if name == "pydantic-ai" else runtime.context)

    async def first(runtime):
        if name == "pydantic-ai":
            await clerk.run("t0", deps=runtime.deps)
        elif name == "openai-agents":
            await agents.Runner.run(other, "t0", context=runtime.context)
        else:
            await other.ainvoke({"messages": [("user", "t0")]})

    async def second(runtime):
        await first(runtime)

    async def workflow(_):
        await ask(shop := Shop())
        return shop.left

    own, paid, both = act if writes else look, [], asyncio.Barrier(2)
    asker_of(name, [t0])
    clerk = typed.shop(tools=[t0] if name == "pydantic-ai" else [])
    if name == "openai-agents":
        other = runners.shop(tools=[agents.function_tool(t0)])
    elif name == "langgraph":
        other = create_agent(graphs.chat(), [t0])
    ask = asker_of(name, [first, second])
    assert (await result_of(workflow), paid) == ((40, [60]) if writes else (100, []))


@pytest.mark.parametrize("name", SHOPS)
async def test_a_reader_that_waits_for_a_writer_does_not_start_in_a_cancelled_run(name):
    async def write(runtime):
        (runtime.deps if name == "pydantic-ai" else runtime.context).left -= 1
        has_started.set()
        await may_end.wait()
        calls.append("write")

    async def read(runtime):
        calls.append((runtime.deps if name == "pydantic-ai" else runtime.context).left)

    @flotilla.workflow(strict=True)
    async def support():
        await ask(Shop())

    ask, calls, has_started, may_end = asker_of(name, [write, read]), [], asyncio.Event(), asyncio.Event()
    async with asyncio.timeout(30), flotilla.Node([support], memory=True) as node:
        run = await node.start(support)
        await has_started.wait()
        await run.cancel()
        may_end.set()
        with pytest.raises(flotilla.RunCancelled):
            await run.result()
    assert calls == ["write"]


@dataclasses.dataclass
class Campaign:
    sent: Any
    lock: Any = None


@pytest.mark.parametrize("name", SHOPS)
@pytest.mark.parametrize("member", ["list", "nested", "lock"])
async def test_the_writers_of_contexts_that_share_a_member_take_turns(name, member):
    async def act(campaign, number):
        if not campaign.sent:
            campaign.sent.append("ann")
            running.append(number)
            await asyncio.sleep(0.01)
            emails.append(len(running))
            running.pop()

    async def workflow(_):
        sent, lock = [], asyncio.Lock()
        if member == "lock":
            await asyncio.gather(ask(Campaign([], lock)), ask(Campaign([], lock)))
        else:
            await asyncio.gather(
                ask(Campaign(sent)), ask(Campaign([], {"of": sent}) if member == "nested" else Campaign(sent))
            )

    ask, emails, running = asker(name, act, 1), [], []
    await result_of(workflow)
    assert emails == ([1] if member == "list" else [1, 1])


@pytest.mark.parametrize("name", SHOPS)
async def test_the_writers_of_contexts_that_share_only_immutable_values_stay_parallel(name):
    async def act(campaign, number):
        campaign.sent.clear()
        await both.wait()

    async def workflow(_):
        await asyncio.gather(ask(Campaign([], settings)), ask(Campaign([], settings)))
        return "done"

    ask, both, settings = asker(name, act, 1), asyncio.Barrier(2), ("eu", ())
    assert await result_of(workflow) == "done"


async def test_the_delegate_of_a_tool_with_a_lock_takes_turns_with_an_outside_writer():
    async def spend(campaign, number):
        if not campaign.sent:
            campaign.sent.append("ann")
            await asyncio.sleep(0.05)

    async def workflow(_):
        async def delegate(campaign, number):
            await inner(Campaign(sent))

        sent, outer = [], asker("pydantic-ai", delegate, 1, inline=[0])
        await asyncio.gather(outer(Campaign([], asyncio.Lock())), later(sent))
        return sent

    async def later(sent):
        await typed.shop().run("hello")
        await inner(Campaign(sent))

    inner = asker("pydantic-ai", spend, 1)
    assert await result_of(workflow) == ["ann"]


@pytest.mark.parametrize("name", SHOPS)
@pytest.mark.parametrize("last", ["reads", "writes"])
async def test_tools_that_append_overlap_each_other_but_no_later_call(name, last):
    async def add(runtime):
        await both.wait()
        if name == "pydantic-ai":
            runtime.deps.log.append("tea")
        else:
            runtime.context.log.append("tea")

    async def add_again(runtime):
        await add(runtime)

    async def look(runtime):
        seen.extend((runtime.deps if name == "pydantic-ai" else runtime.context).log)

    async def check_out(runtime):
        await look(runtime)
        (runtime.deps if name == "pydantic-ai" else runtime.context).log.clear()

    async def workflow(_):
        await ask(Shop())

    ask = asker_of(name, [add, add_again, look if last == "reads" else check_out])
    both, seen = asyncio.Barrier(2), []
    await result_of(workflow)
    assert seen == ["tea", "tea"]


class Booking(pydantic.BaseModel):
    seat: str = ""


def running_context():
    return get_runtime().context  # noqa: F821


def test_a_use_is_found_behind_a_method_of_a_library_or_a_getter():
    def saves(ctx):
        return ctx.deps.model_dump_json()

    def books():
        running_context().seat = "12A"

    assert (access_of(saves, Booking()), access_of(books, Booking())) == ("reads", "writes")


def log_of(ctx):
    return ctx.deps.log


def test_a_member_that_a_helper_returns_may_be_changed():
    def clears(ctx):
        log_of(ctx).clear()

    assert (access_of(clears, Shop()), access_of(log_of, Shop())) == ("writes", "reads")
