"""Members of a context that JSON or a copy does not cover: special containers, locks and global objects."""

import asyncio
import collections
import contextlib
import contextvars
import dataclasses
import datetime
import enum
import functools
import types
from typing import Any, NamedTuple

import agents
import pydantic
import pytest
from pydantic_ai import ModelMessage, RunContext

import flotilla
import test_openai_agents as runners
import test_pydantic_ai as typed
from flotilla import _encoding, openai_agents
from flotilla.agents._writers import access_of
from shops import SHOPS, echo, result_of
from test_context import Basket, asker

pytestmark = pytest.mark.flotilla

CACHE: dict[str, int] = {}
LIMIT = asyncio.Semaphore(3)


class Report(pydantic.BaseModel):
    totals: Any = None


@dataclasses.dataclass
class Stats:
    counts: dict[str, int]

    def __post_init__(self) -> None:
        self.total = sum(self.counts.values())


class Line:
    def __init__(self, inner: object = None) -> None:
        self.inner, self.is_refunded = inner, False


@dataclasses.dataclass
class Entity:
    id: int
    refunds: list[int] = dataclasses.field(default_factory=list)
    note: Any = None

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Entity) and other.id == self.id

    def __hash__(self) -> int:
        return self.id


@dataclasses.dataclass
class Desk:
    order: Entity


def tree() -> Any:
    return collections.defaultdict(tree)


@pytest.mark.parametrize(
    ("create", "use"),
    [
        (collections.Counter, lambda held: held.update({"a": 2}) or held["a"] == 4),
        (lambda: collections.defaultdict(list), lambda held: held[str(len(held))] == [] and len(held) == 2),
        (lambda: collections.defaultdict(lambda: collections.Counter()), lambda held: held[len(held)]["a"] == 0),
        (tree, lambda held: held[len(held)]["b"]["c"] == {}),
        (collections.OrderedDict, lambda held: held.update(a=1) or held.move_to_end("a") is None),
        (lambda: collections.deque(maxlen=1), lambda held: held.append(1) or len(held) == 1),
        (lambda: Report(totals=collections.Counter()), lambda held: held.totals["a"] == 0),
    ],
)
async def test_a_container_that_a_tool_creates_keeps_its_behaviour(create: Any, use: Any) -> None:
    async def act(basket: Basket, number: int) -> None:
        basket.client = create()
        use(basket.client)

    async def shop(_: str) -> bool:
        await ask(basket := Basket())
        return use(basket.client)

    ask = asker("openai-agents", act, 1)
    assert await result_of(shop)


async def test_the_items_of_a_defaultdict_keep_their_class_under_a_plain_annotation() -> None:
    @dataclasses.dataclass
    class Sales:
        sold: dict[str, dict[str, int]]

    async def act(sales: Sales, number: int) -> None:
        sales.sold["ann"].update({"tea": 5})

    async def shop(_: str) -> int:
        await ask(sales := Sales(collections.defaultdict(lambda: collections.Counter())))
        return sales.sold["ann"]["tea"]

    ask = asker("pydantic-ai", act, 2)
    assert await result_of(shop) == 10


async def test_a_tool_may_keep_the_messages_of_its_delegate() -> None:
    @dataclasses.dataclass
    class Memory:
        history: list[ModelMessage]

    async def consult(ctx: RunContext[Any]) -> int:
        ctx.deps.history = (await delegate.run("hello", message_history=ctx.deps.history)).all_messages()
        return len(ctx.deps.history)

    agent, delegate = typed.shop(tools=[consult]), typed.shop()
    assert await result_of(lambda _: typed.output(agent, deps=Memory([]))("consult;consult")) == "Done: 2, 4"


async def test_a_hook_and_a_tool_take_turns_at_the_lock_of_their_context() -> None:
    class Hooks(agents.RunHooks):
        async def on_llm_end(self, ctx, *_):
            async with ctx.context.client:
                ctx.context.count = await echo(ctx.context.count + 1)

    async def add(ctx: agents.RunContextWrapper[Any]) -> None:
        async with ctx.context.client:
            ctx.context.count += 10

    async def shop(_: str) -> int:
        basket = Basket(client=asyncio.Lock())
        await asyncio.gather(*(runners.output(agent, context=basket, hooks=Hooks())("add") for _ in range(3)))
        return basket.count

    agent = runners.shop(tools=[openai_agents.tool(add)])
    assert await result_of(shop) == 36


@pytest.mark.parametrize("name", SHOPS)
async def test_the_holder_of_a_lock_may_run_an_agent_while_another_tool_waits_for_it(name: str) -> None:
    async def locks(basket: Basket, number: int) -> None:
        async with basket.client:
            basket.items.append("second")

    async def adds(basket: Basket, number: int) -> None:
        basket.items.append("first")

    async def shop(_: str) -> list[str]:
        basket = Basket(client=asyncio.Lock())
        async with basket.client:
            waiting = asyncio.ensure_future(second(basket))
            await flotilla.sleep(60)
            await first(basket)
        await waiting
        return basket.items

    first, second = asker(name, adds, 1), asker(name, locks, 1)
    assert await result_of(shop) == ["first", "second"]


async def refunds_of_a_race(name: str, lock: Any) -> list[str]:
    """A signal makes the workflow refund an order while a tool looks it up."""
    began, may_end = asyncio.Event(), asyncio.Event()

    async def refund(basket: Basket, number: int) -> None:
        began.set()
        await may_end.wait()
        if "A1" not in basket.items:
            basket.items.append("A1")

    @flotilla.workflow
    async def shop() -> list[str]:
        agent = asyncio.ensure_future(ask(basket := Basket(client=lock())))
        await flotilla.Signal("refund").receive()
        ending = asyncio.ensure_future(end_tool())
        async with basket.client or contextlib.nullcontext():
            if "A1" not in basket.items:
                basket.items.append("A1")
        await asyncio.gather(agent, ending)
        return basket.items

    @flotilla.step
    async def end_tool() -> None:
        may_end.set()

    ask = asker(name, refund, 1)
    async with asyncio.timeout(30), flotilla.Node([shop], memory=True) as node:
        run = await node.start(shop)
        await began.wait()
        await run.signal("refund", None)
        return await run.result()


@pytest.mark.parametrize("name", SHOPS)
async def test_workflow_code_gets_a_lock_only_after_a_writing_tool_that_does_not_take_it(name: str) -> None:
    assert await refunds_of_a_race(name, asyncio.Lock) == ["A1"]


@pytest.mark.parametrize("name", SHOPS)
async def test_workflow_code_that_waits_for_a_lock_gets_it_before_the_next_tool(name: str) -> None:
    began, may_end = asyncio.Event(), asyncio.Event()

    async def act(basket: Basket, number: int) -> None:
        began.set()
        await may_end.wait()
        basket.count += 1

    @flotilla.step
    async def end_tools() -> None:
        may_end.set()

    @flotilla.workflow
    async def shop() -> int:
        agent = asyncio.ensure_future(ask(basket := Basket(client=asyncio.Lock())))
        await flotilla.Signal("count").receive()
        ending = asyncio.ensure_future(end_tools())
        async with basket.client:
            seen = basket.count
        await asyncio.gather(agent, ending)
        return seen

    ask = asker(name, act, 4)
    async with asyncio.timeout(30), flotilla.Node([shop], memory=True) as node:
        run = await node.start(shop)
        await began.wait()
        await run.signal("count", None)
        assert await run.result() == 1


async def test_the_log_names_an_item_that_a_checking_tool_and_parallel_code_have_both_appended(caplog) -> None:
    assert await refunds_of_a_race("pydantic-ai", lambda: None) == ["A1", "A1"]
    assert "have both appended an equal item to items" in caplog.text
    caplog.clear()


async def test_a_global_member_is_shared_and_no_replay_rewinds_it(caplog: pytest.LogCaptureFixture) -> None:
    async def act(basket: Basket, number: int) -> None:
        basket.groups["a"] = int(basket.client is LIMIT)

    async def shop(_: str) -> None:
        await ask(Basket(groups=CACHE, client=LIMIT))
        seen.append(dict(CACHE))
        CACHE["another run's"] = 2

    ask, seen = asker("openai-agents", act, 1), []
    try:
        await result_of(shop)
    finally:
        CACHE.clear()
    assert seen[-1] == {"a": 1, "another run's": 2}
    assert "a replay will lack that" in caplog.text
    caplog.clear()


async def test_a_tool_may_use_a_client_in_a_cached_property() -> None:
    class Services(Basket):
        api = functools.cached_property(lambda self: object())

    async def act(services: Services, number: int) -> None:
        services.count += services.api is not None

    async def shop(_: str) -> int:
        await ask(services := Services())
        return services.count

    ask = asker("openai-agents", act, 1)
    assert await result_of(shop) == 1


async def test_a_restored_object_keeps_what_its_constructor_derives() -> None:
    async def act(basket: Basket, number: int) -> None:
        basket.client = Stats(collections.Counter("aab"))

    async def shop(_: str) -> list[int]:
        await ask(basket := Basket())
        return [basket.client.total, basket.client.counts["c"]]

    ask = asker("openai-agents", act, 1)
    assert await result_of(shop) == [3, 0]


async def test_a_factory_with_state_is_refused() -> None:
    async def act(basket: Basket, number: int) -> None:
        basket.client = collections.defaultdict(lambda: len(basket.client))

    ask = asker("openai-agents", act, 1)
    with pytest.raises(flotilla.RunFailed, match="cannot restore"):
        await result_of(lambda _: ask(Basket()))


async def test_a_tool_waits_only_for_the_locks_that_it_takes() -> None:
    async def act(context: Any, number: int) -> None:
        async with context.lock:
            context.count += 1

    async def shop(_: str) -> int:
        context = types.SimpleNamespace(lock=asyncio.Lock(), limit=asyncio.Semaphore(), count=0)
        async with context.limit:
            await ask(context)
        return context.count

    ask = asker("openai-agents", act, 1)
    assert await result_of(shop) == 1


async def test_the_tools_of_several_runs_may_share_a_lock_that_one_has_created() -> None:
    async def act(basket: Basket, number: int) -> None:
        async with basket.client:
            entries.append("in")
            await asyncio.sleep(0.1)
            entries.append("out")

    @flotilla.workflow
    async def shop() -> None:
        await ask(Basket(client=locks["all"]))

    ask, locks, entries = asker("openai-agents", act, 1), collections.defaultdict(asyncio.Lock), []
    async with asyncio.timeout(20), flotilla.Node([shop], memory=True) as node:
        for run in [await node.start(shop) for _ in range(3)]:
            await run.result()
    assert entries == ["in", "out"] * 3


class Pair(NamedTuple):
    user: str
    items: list[str]


class Flags:
    items: Any = None


class Notes:
    def __init__(self, owner: Any) -> None:
        self.owner, self._calls = owner, 0

    def add(self, item: str) -> None:
        self._calls += 1
        self.owner.items.append(item)


def with_helper(create: Any) -> Basket:
    basket = Basket()
    basket.client = create(basket)
    return basket


@pytest.mark.parametrize(
    ("create", "change", "read"),
    [
        (lambda: Pair("ann", []), lambda own: own.items.append("a"), lambda own: own.items),
        (lambda: ("ann", collections.deque()), lambda own: own[1].append("a"), lambda own: own[1]),
        (collections.deque, lambda own: own.append("a"), lambda own: own),
        (lambda: with_helper(lambda own: Notes(own).add), lambda own: own.client("a"), lambda own: own.items),
        (Flags, lambda own: setattr(own, "items", ["a"]), lambda own: own.items),
        (lambda: with_helper(Notes), lambda own: own.client.add("a"), lambda own: own.items),
        (
            lambda: with_helper(lambda own: lambda x: own.items.append(x)),
            lambda own: own.client("a"),
            lambda own: own.items,
        ),
        (
            lambda: with_helper(lambda own: functools.partial(list.append, own.items)),
            lambda own: own.client("a"),
            lambda own: own.items,
        ),
    ],
)
async def test_a_replay_has_the_change_whatever_holds_the_list(create: Any, change: Any, read: Any) -> None:
    async def act(context: Any, number: int) -> None:
        change(context)

    async def shop(_: str) -> None:
        await ask(context := create())
        seen.append(list(read(context)))

    ask, seen = asker("openai-agents", act, 1), []
    await result_of(shop)
    assert seen == [["a"]] * max(2, len(seen))


def test_a_service_of_the_context_is_searched_for_changes() -> None:
    class Payments:
        def pay(self, items: list[str]) -> None:
            items.pop()

        def count(self, items: list[str]) -> int:
            return len(items)

    def pays(ctx: Any) -> None:
        ctx.deps.client.pay(ctx.deps.items)

    def counts(ctx: Any) -> None:
        ctx.deps.client.count(ctx.deps.items)

    def notes(ctx: Any) -> None:
        ctx.deps.client.add("a")

    basket = Basket(["a"], client=Payments())
    assert (access_of(pays, basket), access_of(counts, basket)) == ("writes", "reads")
    assert access_of(notes, with_helper(Notes)) == "writes"


async def test_the_own_state_of_a_helper_stays_shared_among_parallel_calls() -> None:
    async def act(basket: Basket, number: int) -> None:
        basket.client.add(str(basket.client._calls))
        await asyncio.sleep(0.1)

    async def shop(_: str) -> list[str]:
        await ask(basket := with_helper(Notes))
        return sorted(basket.items)

    ask = asker("openai-agents", act, 3)
    assert await result_of(shop) == ["0", "1", "2"]


async def test_a_helper_may_keep_a_list_of_its_context_on_first_use() -> None:
    async def act(basket: Basket, number: int) -> None:
        vars(basket.client).setdefault("_items", basket.client.owner.items)
        basket.client._items.append(str(number))

    async def shop(_: str) -> list[str]:
        basket = with_helper(Notes)
        for _ in range(2):
            await ask(basket)
        return basket.items

    ask = asker("openai-agents", act, 1)
    assert await result_of(shop) == ["0", "0"]


@pytest.mark.parametrize("holder", [lambda line: [line], lambda line: {"a": [line]}, lambda line: Line(line)])
async def test_the_log_names_a_change_of_a_plain_object_inside_a_member(holder, caplog) -> None:
    async def act(basket: Basket, number: int) -> None:
        lines[0].is_refunded = True

    async def shop(_: str) -> None:
        (basket := Basket()).client = holder(lines[0])
        await ask(basket)

    lines, ask = [Line()], asker("openai-agents", act, 1)
    _encoding.warn.cache_clear()
    await result_of(shop)
    assert "a replay will lack that" in caplog.text
    caplog.clear()


@pytest.mark.parametrize("name", SHOPS)
async def test_a_tool_may_reach_its_context_through_a_context_variable(name: str) -> None:
    async def act(_: Basket, number: int) -> None:
        current.get().count += 1
        items.get().append("A")

    async def shop(_: str) -> list[Any]:
        current.set(basket := Basket())
        items.set(basket.items)
        await ask(basket)
        return [basket.count, basket.items]

    current, items, ask = contextvars.ContextVar("basket"), contextvars.ContextVar("items"), asker(name, act, 1)
    assert await result_of(shop) == [1, ["A"]]


async def test_the_log_names_an_event_of_the_context_that_a_tool_sets(caplog) -> None:
    async def act(basket: Basket, number: int) -> None:
        basket.client.set()

    async def shop(_: str) -> None:
        await ask(Basket(client=asyncio.Event()))

    ask = asker("openai-agents", act, 1)
    _encoding.warn.cache_clear()
    await result_of(shop)
    assert "a replay will lack that" in caplog.text
    caplog.clear()


async def test_a_tool_may_reach_a_nested_list_of_its_context_through_a_context_variable() -> None:
    async def act(_: Basket, number: int) -> None:
        inner.get().append("A")

    async def shop(_: str) -> list[Any]:
        inner.set((basket := Basket(items=[[]])).items[0])
        await ask(basket)
        return basket.items

    inner, ask = contextvars.ContextVar("inner"), asker("pydantic-ai", act, 1)
    assert await result_of(shop) == [["A"]]


@pytest.mark.parametrize("name", SHOPS)
async def test_a_tool_may_change_the_order_of_a_context_that_is_a_dict(name: str) -> None:
    async def act(turns: dict[str, int], number: int) -> None:
        first = next(iter(turns))
        turns["added"] = 1
        turns[first] = turns.pop(first)

    async def shop(_: str) -> list[str]:
        await ask(turns := {"ann": 0, "bob": 0, "cy": 0})
        return [*turns]

    ask = asker(name, act, 2)
    assert await result_of(shop) == ["cy", "added", "ann", "bob"]


async def test_a_new_order_of_a_dict_records_none_of_its_values() -> None:
    async def act(members: dict[str, Any], number: int) -> None:
        members.update({name: members.pop(name) for name in ("client", "large")})

    async def shop(_: str) -> list[str]:
        await ask(members := {"large": "x" * 5_000_000, "client": Line(), "count": 0})
        return [*members]

    ask = asker("openai-agents", act, 1)
    assert await result_of(shop) == ["count", "client", "large"]


async def test_only_a_tool_computes_a_cached_property_or_fills_a_slot() -> None:
    @dataclasses.dataclass(slots=True)
    class Slotted:
        receipt: str = dataclasses.field(init=False)
        count: int = 0

    class Deps(Slotted):
        @functools.cached_property
        def profile(self) -> str:
            computed.append(1)
            return "gold"

    async def act(deps: Deps, number: int) -> None:
        deps.receipt = deps.profile

    async def shop(_: str) -> str:
        await ask(deps := Deps())
        return deps.receipt

    ask, computed = asker("openai-agents", act, 1), collections.UserList()
    assert (await result_of(shop), len(computed)) == ("gold", 1)


@pytest.mark.usefixtures("hidden_changes")
@pytest.mark.parametrize("name", SHOPS)
async def test_parallel_changes_of_an_object_count_although_its_equality_ignores_them(name: str) -> None:
    async def act(desk: Desk, number: int) -> None:
        desk.order.refunds.append(number)

    async def shop(_: str) -> list[int]:
        await ask(desk := Desk(Entity(1)))
        return sorted(desk.order.refunds)

    ask = asker(name, act, 3)
    assert await result_of(shop) == [0, 1, 2]


async def test_a_field_keeps_its_class_although_equality_ignores_it() -> None:
    async def act(desk: Desk, number: int) -> None:
        desk.order.note = datetime.date(2027, 1, 5)

    async def shop(_: str) -> int:
        await ask(desk := Desk(Entity(1)))
        return desk.order.note.day

    ask = asker("openai-agents", act, 1)
    assert await result_of(shop) == 5


async def test_the_log_names_a_nested_helper_that_changes_the_original_context(caplog) -> None:
    class Shelf:
        def __init__(self, inner: object) -> None:
            self.inner = inner

    async def act(basket: Basket, number: int) -> None:
        basket.client.inner.inner.append("a")

    async def shop(_: str) -> None:
        await ask(with_helper(lambda own: Shelf(Shelf(own.items))))

    ask = asker("openai-agents", act, 1)
    _encoding.warn.cache_clear()
    await result_of(shop)
    assert "client of an agent's context has changed" in caplog.text
    caplog.clear()


async def test_a_sibling_change_is_no_change_of_a_helper_that_refers_to_the_context() -> None:
    async def act(basket: Basket, number: int) -> None:
        basket.items.append(str(number))
        await asyncio.sleep(number / 10)

    async def shop(_: str) -> list[str]:
        await ask(basket := with_helper(Notes))
        return basket.items

    ask = asker("openai-agents", act, 2)
    _encoding.warn.cache_clear()
    assert await result_of(shop) == ["0", "1"]


class Priority(enum.StrEnum):
    HIGH = "high"


@dataclasses.dataclass
class Ticket:
    facts: dict[str, Any]


@pytest.mark.parametrize("kind", [types.SimpleNamespace, Ticket])
@pytest.mark.parametrize("is_nested", [False, True])
async def test_a_text_that_a_tool_turns_into_an_enum_comes_back_as_one(kind: Any, is_nested: bool) -> None:
    def facts_of(context: Any) -> dict[str, Any]:
        return context.facts["ticket"].facts if is_nested else context.facts

    async def act(context: Any, number: int) -> None:
        facts_of(context)["priority"] = Priority(facts_of(context)["priority"])

    async def shop(_: str) -> bool:
        facts: Any = {"priority": "high"}
        await ask(context := kind(facts={"ticket": Ticket(facts)} if is_nested else facts))
        return facts_of(context)["priority"] is Priority.HIGH

    ask = asker("openai-agents", act, 1)
    assert await result_of(shop) is True


@pytest.mark.parametrize("name", SHOPS)
async def test_tools_take_turns_at_a_namespace_that_is_still_empty(name: str) -> None:
    async def act(context: Any, number: int) -> None:
        context.count = getattr(context, "count", 0) + 1

    async def shop(_: str) -> int:
        await ask(context := types.SimpleNamespace())
        return context.count

    ask = asker(name, act, 2)
    assert await result_of(shop) == 2
