"""The changes that parallel tools make to their context."""

import asyncio
import collections
import contextlib
import copy
import dataclasses
import enum
import functools
import random
from collections.abc import Collection
from typing import Any

import agents
import anyio
import httpx
import pydantic
import pytest
from langchain.agents import create_agent
from langgraph.prebuilt import ToolRuntime
from pydantic_ai import RunContext

import flotilla
import test_langgraph as graphs
import test_openai_agents as runners
import test_pydantic_ai as typed
from flotilla import _encoding, langgraph, openai_agents
from flotilla.agents import ToolResult
from flotilla.pydantic_ai import Durability, ToolOptions
from shops import SHOPS, echo, events_of, result_of, started

pytestmark = pytest.mark.flotilla


@dataclasses.dataclass
class Basket:
    items: list[str] = dataclasses.field(default_factory=list)
    groups: dict[str, list[int]] = dataclasses.field(default_factory=lambda: collections.defaultdict(list))
    tags: set[int] = dataclasses.field(default_factory=set)
    count: int = 0
    client: Any = None


def asker(name: str, act: Any, count: int, inline: Collection[int] = (), **options: Any) -> Any:
    """Returns a function that runs `act` with a context in parallel tools, which have numbers."""

    def declare(number: int) -> Any:
        async def tool(runtime) -> str:
            await act(runtime.deps if name == "pydantic-ai" else runtime.context, number)
            return "ok"

        return tool

    return asker_of(name, [*map(declare, range(count))], inline, **options)


def asker_of(name: str, tools: list[Any], inline: Collection[int] = (), **options: Any) -> Any:
    """Like `asker`, with functions that take the framework's own object."""
    kind = {"pydantic-ai": RunContext[Any], "openai-agents": agents.RunContextWrapper[Any]}.get(name, ToolRuntime[Any])
    for number, each in enumerate(tools):
        each.__name__, each.__doc__, each.__annotations__["runtime"] = f"t{number}", "Acts.", kind
    script = " ".join(each.__name__ for each in tools)
    if name == "pydantic-ai":
        agent = typed.shop(Durability(tools={f"t{n}": ToolOptions(inline=True) for n in inline}), tools=tools)
        return lambda context: agent.run(script, deps=context)
    if name == "openai-agents":
        agent = runners.shop(
            tools=[openai_agents.tool(each, inline=n in inline, **options) for n, each in enumerate(tools)]
        )
        return lambda context: openai_agents.run(agent, script, context=context)
    agent = create_agent(graphs.chat(), [langgraph.tool(each, inline=n in inline) for n, each in enumerate(tools)])
    return lambda context: graphs.output(agent, context=context)(script)


@pytest.mark.usefixtures("hidden_changes")
@pytest.mark.parametrize("name", SHOPS)
@pytest.mark.parametrize("seed", [1])
async def test_each_change_counts_once_in_any_order_and_after_any_crash(name: str, seed: int) -> None:
    dice, seen = random.Random(f"{name}{seed}"), []
    changes = [
        lambda basket, n: basket.items.append(str(n)),
        lambda basket, n: basket.groups[str(n % 2)].append(n),
        lambda basket, n: basket.tags.add(n),
    ]
    plans = [[dice.choices(changes, k=dice.randrange(3)) for _ in range(2)] for _ in range(4)]
    gates = [asyncio.Event() for _ in plans]

    async def act(basket: Basket, number: int) -> None:
        basket.items.append("held")
        basket.count += 1
        for half in plans[number]:
            for change in half:
                change(basket, number)
            await gates[number].wait()
        basket.items.remove("held")
        basket.count -= 1

    def content(basket: Basket) -> Any:
        return sorted(basket.items), {k: sorted(v) for k, v in basket.groups.items()}, basket.tags, basket.count

    async def shop(_: str) -> None:
        await ask(basket := Basket())
        seen.append(copy.deepcopy(basket))

    ask, expected = asker(name, act, len(plans)), Basket()
    async with started(shop) as run:
        for ended, number in enumerate(dice.sample(range(len(plans)), len(plans)), 1):
            gates[number].set()
            await act(expected, number)
            await events_of(run, ToolResult, ended)
            await run.signal("unused", None) if ended < len(plans) else await run.result(timeout=30)
            if dice.random() < 0.4:
                await run._session.crash(1)
                await run._session.restart(1)
    assert len(seen) > 1
    assert seen == [seen[0]] * len(seen)
    assert content(seen[0]) == content(expected)


@pytest.mark.usefixtures("hidden_changes")
@pytest.mark.parametrize(
    ("change", "message"),
    [
        (lambda basket: setattr(basket, "count", basket.count + 1), "changed count"),
        (lambda basket: basket.items.pop(), "changed items"),
        (lambda basket: basket.tags.pop(), "changed tags"),
        (lambda basket: basket.tags.add(3), "changed tags"),
        (lambda basket: setattr(basket, "client", object()), "cannot restore"),
        (lambda basket: setattr(basket, "_seen", 1), "cannot restore"),
        (lambda basket: setattr(basket, "client", True), "changed client"),
        (lambda basket: setattr(basket, "cache", [1]), "changed cache"),
    ],
)
async def test_changes_that_cannot_be_merged_or_recorded_are_refused(change: Any, message: str) -> None:
    async def act(basket: Basket, number: int) -> None:
        change(basket)

    async def shop(_: str) -> None:
        await ask(Basket(["a", "b"], tags={1, 2}))

    ask = asker("openai-agents", act, 2)
    with pytest.raises(flotilla.RunFailed, match=message):
        await result_of(shop)


async def test_a_retry_starts_from_the_same_context_and_shares_its_client() -> None:
    async def act(basket: Basket, number: int) -> None:
        basket.count += basket.client is client
        if flotilla.current_step().attempt == 1:
            raise ConnectionError

    async def shop(_: str) -> int:
        await ask(basket := Basket(client=client))
        return basket.count

    ask, client = asker("openai-agents", act, 1, retry=flotilla.Retry(2)), object()
    assert await result_of(shop) == 1


@pytest.mark.parametrize("name", SHOPS)
async def test_the_tools_of_a_context_with_a_lock_see_each_others_changes(name: str) -> None:
    async def act(basket: Basket, number: int) -> None:
        async with basket.client:
            basket.count += 1

    async def shop(_: str) -> int:
        await ask(basket := Basket(client=asyncio.Lock()))
        return basket.count

    ask = asker(name, act, 3)
    assert await result_of(shop) == 3


@pytest.mark.usefixtures("hidden_changes")
async def test_a_change_through_a_bound_method_or_a_private_alias_is_recorded() -> None:
    async def act(basket: Basket, number: int) -> None:
        basket.client("a")
        basket._alias.append("b")

    async def shop(_: str) -> list[str]:
        basket = Basket()
        basket.client, basket._alias = basket.items.append, basket.items
        await ask(basket)
        return basket.items

    ask = asker("openai-agents", act, 1)
    assert await result_of(shop) == ["a", "b"]


@pytest.mark.usefixtures("hidden_changes")
async def test_a_retry_that_reorders_changes_does_not_double_them() -> None:
    async def fail_once(basket: Basket, number: int) -> None:
        basket.items.append("first")
        if outage:
            raise outage.pop()

    async def add(basket: Basket, number: int) -> None:
        basket.items.append("second")

    async def later(basket: Basket) -> None:
        await go.receive()
        await second(basket)

    async def shop(_: str) -> list[str]:
        basket = Basket()
        for each in await asyncio.gather(first(basket), later(basket), return_exceptions=True):
            if isinstance(each, Exception):
                raise each
        return basket.items

    outage, go = [ConnectionError()], flotilla.Signal("go", None)
    first, second = asker("pydantic-ai", fail_once, 1), asker("pydantic-ai", add, 2)
    async with flotilla.Node([workflow := flotilla.workflow(shop)], memory=True) as node:
        run = await node.start(workflow, "")
        async with asyncio.timeout(30):
            while not (await run.describe())["failedSteps"]:
                await asyncio.sleep(0.01)
        await run.signal(go)
        with pytest.raises(flotilla.RunFailed, match="ConnectionError"):
            await run.result(timeout=30)
        await run.retry()
        async with asyncio.timeout(30):
            while (state := await run.describe())["status"] == "running":
                await asyncio.sleep(0.01)
        assert state["status"] == "paused"
        assert "another order" in state["reason"]


async def test_a_change_inside_a_shared_object_is_reported(caplog: pytest.LogCaptureFixture) -> None:
    class Cart:
        def __init__(self) -> None:
            self.items = []

    async def act(basket: Basket, number: int) -> None:
        basket.client.items.append(number)

    async def shop(_: str) -> None:
        await ask(Basket(client=Cart()))

    ask = asker("openai-agents", act, 1)
    await result_of(shop)
    assert "client.items" in caplog.text
    caplog.clear()


async def test_a_duplicate_call_sees_the_change_of_the_first() -> None:
    @openai_agents.tool
    async def send(runtime: agents.RunContextWrapper[Any]) -> None:
        if "sent" not in runtime.context.items:
            runtime.context.items.append("sent")

    async def shop(_: str) -> list[str]:
        await openai_agents.run(agent, "send send", context=(basket := Basket()))
        return basket.items

    agent = runners.shop(tools=[send])
    assert await result_of(shop) == ["sent"]


@dataclasses.dataclass
class Budget:
    lock: Any
    left: int = 100


@pytest.mark.parametrize("name", SHOPS)
@pytest.mark.parametrize("lock", [asyncio.Lock, anyio.Lock, asyncio.Semaphore])
async def test_any_lock_in_a_context_guards_it_against_inline_tools_too(name: str, lock: Any) -> None:
    async def act(budget: Budget, _: int) -> None:
        async with budget.lock:
            if budget.left >= 60:
                await echo(None)
                budget.left -= 60

    async def shop(_: str) -> int:
        await ask(budget := Budget(lock()))
        return budget.left

    ask = asker(name, act, 3, inline={1})
    assert await result_of(shop) == 40


async def test_an_inline_tool_that_holds_the_lock_may_delegate_with_its_context() -> None:
    async def spend(budget: Budget, _: int) -> None:
        budget.left -= 10

    async def shop(_: str) -> int:
        await ask(budget := Budget(asyncio.Lock()))
        return budget.left

    delegate = asker("openai-agents", spend, 2)
    ask = asker("openai-agents", lambda budget, _: delegate(budget), 2, inline={0, 1})
    assert await result_of(shop) == 60


class Customer(pydantic.BaseModel):
    is_verified: bool = pydantic.Field(False, exclude=True)


class Visit:
    def __init__(self):
        self.user, self.recent = None, collections.deque(["rice"], maxlen=1)


class Login(pydantic.BaseModel):
    token: pydantic.SecretStr = pydantic.SecretStr("old")


@dataclasses.dataclass
class Bill:
    owner: str = "ada"

    def __post_init__(self):
        self.total, self.lines = 0, []


@pytest.mark.parametrize(("kind", "name"), [(Customer, "is_verified"), (Bill, "total")])
async def test_a_nested_attribute_that_json_lacks_cannot_be_assigned(kind, name):
    async def act(basket, number):
        setattr(basket.client, name, 49)

    ask = asker("openai-agents", act, 1)
    with pytest.raises(flotilla.RunFailed, match=name):
        await result_of(lambda _: ask(Basket(client=kind())))


@pytest.mark.parametrize(
    ("kind", "change"),
    [
        (Bill, lambda bill: bill.lines.append("tea")),
        (Visit, lambda visit: setattr(visit, "user", "ada")),
        (Visit, lambda visit: visit.recent.append("tea")),
        (lambda: {"tea": float("inf")}, lambda prices: prices.update(tea=3.0)),
        (Login, lambda login: setattr(login, "token", pydantic.SecretStr("new"))),
    ],
)
async def test_a_change_of_a_shared_part_that_json_lacks_is_reported(kind, change, caplog):
    async def act(basket, number):
        change(basket.client)

    async def shop(_):
        await ask(Basket(client=kind()))

    _encoding.warn.cache_clear()
    ask = asker("openai-agents", act, 1)
    await result_of(shop)
    assert "a replay will lack that" in caplog.text
    caplog.clear()


@dataclasses.dataclass
class Allowance:
    spent: float = 0
    limit: float = float("inf")


class Misprinted(pydantic.BaseModel):
    spent: float = 0

    @pydantic.field_serializer("spent")
    def _show(self, spent):
        raise ValueError("no format")


@pytest.mark.parametrize("name", SHOPS)
@pytest.mark.parametrize(
    ("kind", "change", "cause"),
    [
        (Allowance, lambda allowance: setattr(allowance, "spent", 10), "inf"),
        (lambda: {"tea": float("inf")}, lambda prices: prices.update(rice=3.0), "inf"),
        (lambda: {(0, 1): "a"}, lambda cells: cells.update({(0, 1): "b"}), "replay cannot restore"),
    ],
)
async def test_a_change_of_plain_data_without_json_is_refused(name, kind, change, cause):
    async def act(basket, number):
        change(basket.client)

    ask = asker(name, act, 1)
    with pytest.raises(flotilla.RunFailed, match=cause) as raised:
        await result_of(lambda _: ask(Basket(client=kind())))
    assert "'client'" in str(raised.value)


@pytest.mark.parametrize("name", SHOPS)
async def test_a_tool_that_only_reads_plain_data_without_json_is_not_blamed_for_a_change(name, caplog):
    async def by_deps(runtime):
        events.append("started")
        await until_noted("changed")
        return str(runtime.deps.client["eu", "tea"])

    async def by_context(runtime):
        events.append("started")
        await until_noted("changed")
        return str(runtime.context.client["eu", "tea"])

    @flotilla.step
    async def until_noted(event: str) -> None:
        while event not in events:
            await asyncio.sleep(0.01)

    async def shop(_):
        agent = asyncio.create_task(ask(basket := Basket(client={("eu", "tea"): 1})))
        await until_noted("started")
        basket.client["eu", "tea"] += 1
        events.append("changed")
        await agent
        return basket.client["eu", "tea"]

    events, ask = collections.UserList(), asker_of(name, [by_deps if name == "pydantic-ai" else by_context])
    assert await result_of(shop) == 2
    caplog.clear()


async def test_plain_data_without_json_may_refer_to_a_recorded_member(caplog):
    async def act(basket, number):
        basket.items.append("tea")

    async def shop(_):
        basket = Basket()
        basket.client = {("eu", "tea"): basket.items}
        await ask(basket)
        return basket.client["eu", "tea"]

    ask = asker("pydantic-ai", act, 1)
    assert await result_of(shop) == ["tea"]
    caplog.clear()


async def test_the_refusal_of_a_change_has_the_error_of_the_members_serializer():
    async def act(basket, number):
        basket.client.spent += 10

    ask = asker("pydantic-ai", act, 1)
    with pytest.raises(flotilla.RunFailed, match=r"'client'.*no format"):
        await result_of(lambda _: ask(Basket(client=Misprinted())))


async def test_an_unopened_client_may_be_the_context():
    async def act(client, number):
        await client.get("http://shop.invalid")

    async def shop(_):
        return (await ask(client)).output

    client = httpx.AsyncClient(transport=httpx.MockTransport(lambda _: httpx.Response(200)))
    ask = asker("pydantic-ai", act, 1)
    assert await result_of(shop) == "Done: ok"
    await client.aclose()


async def test_a_dataclass_that_can_be_closed_is_no_client():
    @dataclasses.dataclass
    class Session(contextlib.nullcontext):
        count: int = 1
        enter_result: None = None

        def close(self): ...

    async def act(session, number):
        session.count += 1

    async def shop(_):
        with (session := Session()):
            await ask(session)
            return session.count

    ask = asker("openai-agents", act, 1)
    assert await result_of(shop) == 2


@pytest.mark.parametrize("error", [asyncio.CancelledError, ConnectionError])
async def test_a_tool_that_times_out_keeps_its_changes(error):
    @openai_agents.tool
    @agents.function_tool(timeout=0.05)
    async def reserve(runtime: agents.RunContextWrapper[Basket]) -> None:
        runtime.context.count += 1
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.Event().wait()
        raise error

    async def shop(script):
        result = await openai_agents.run(agent, script, context=(basket := Basket()))
        return basket.count, "timed out after 0.05 seconds" in result.final_output

    agent = runners.shop(tools=[reserve])
    assert await result_of(shop, "reserve;reserve") == [2, True]


async def test_the_lost_changes_of_an_interrupted_tool_are_reported(caplog):
    async def act(basket, number):
        basket.count += 1
        await asyncio.Event().wait()

    async def shop(_):
        await ask(Basket())

    ask = asker("openai-agents", act, 1, retry=flotilla.Retry(1, attempt_timeout=0.3))
    await result_of(shop)
    assert "count" in caplog.text
    caplog.clear()


class Status(enum.StrEnum):
    BLOCKED = "blocked"


async def test_an_enum_keeps_its_class_in_a_member_without_a_type():
    async def act(basket, number):
        basket.client["status"] = Status.BLOCKED

    async def shop(_):
        await ask(basket := Basket(client={}))
        return basket.client["status"] is Status.BLOCKED

    ask = asker("pydantic-ai", act, 1)
    assert await result_of(shop)


@pytest.mark.parametrize("name", SHOPS)
async def test_a_tool_that_raises_an_error_of_flotilla_keeps_its_changes(name):
    async def act(basket, number):
        basket.count += 1
        raise flotilla.NotFound("no such order")

    async def shop(_):
        with contextlib.suppress(flotilla.NotFound):
            await ask(basket := Basket())
        return basket.count

    ask = asker(name, act, 1)
    assert await result_of(shop) == 1


async def test_the_log_names_the_changes_that_an_error_which_ends_the_agent_drops(caplog):
    async def act(basket, number):
        basket.count += 1
        raise flotilla.WrongState("closed")

    _encoding.warn.cache_clear()
    with pytest.raises(flotilla.RunFailed, match="closed"):
        await result_of(lambda _: asker("pydantic-ai", act, 1)(Basket()))
    assert "has lost its changes to ['count']" in caplog.text
    caplog.clear()


async def test_a_function_whose_line_cannot_be_parsed_alone_does_not_pause_a_strict_run():
    for count in [lambda: 1]:
        read = count

    async def shop(_):
        return (await ask(Basket())).output

    async def tool(runtime) -> None:
        await asyncio.sleep(read() / 1000)

    ask = asker_of("pydantic-ai", [tool])
    assert await result_of(shop) == "Done: "


@pytest.mark.parametrize("kind", ["closure", "builtin", "method", "partial"])
async def test_the_log_warns_of_what_a_tool_changes_through_a_callback(kind, caplog):
    class Collector:
        def __init__(self, found):
            self.found = found

        def add(self, item):
            self.found.append(item)

    def report(ctx: RunContext[dict]) -> str:
        ctx.deps["report"]("a")
        return "done"

    async def ask(script):
        found = []
        callbacks = {"closure": lambda item: found.append(item), "builtin": found.append}
        callbacks |= {"method": Collector(found).add, "partial": functools.partial(list.append, found)}
        await agent.run(script, deps={"report": callbacks[kind]})

    _encoding.warn.cache_clear()
    agent = typed.shop(tools=[report])
    await result_of(ask, "report")
    assert "of the callback 'report' has changed" in caplog.text
    caplog.clear()
