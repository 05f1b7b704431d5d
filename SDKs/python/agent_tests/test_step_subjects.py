"""A step of a graph reads its customer from the context or the config, and has equal arguments for all of them."""

import asyncio
import collections
import dataclasses
import types
import uuid

import pytest
from langchain_core.runnables import RunnableConfig, RunnableLambda
from langgraph.config import get_config
from langgraph.runtime import Runtime, get_runtime
from langgraph.types import TimeoutPolicy

import flotilla
from shops import deploy, deployed, reason_for_pause, refusal_of, result_of
from test_graph_renames import caller_of
from test_repeated_keys import graph_of
from test_step_nodes import sequence

pytestmark = pytest.mark.flotilla


@dataclasses.dataclass
class Customer:
    customer_id: str = ""
    region: str = ""


def from_service():
    return get_runtime().context.customer_id


#: How a step finds a name, and how a graph gets it.
SOURCES = {
    "service": (lambda state: {"name": from_service()}, lambda name: {"context": Customer(name)}),
    "runtime": (lambda state: {"name": get_runtime().context.region}, lambda name: {"context": Customer(region=name)}),
    "generator": (
        lambda state: {"name": next(get_runtime().context.region for _ in "a")},
        lambda name: {"context": Customer(region=name)},
    ),
    "metadata": (
        lambda state: {"name": get_config()["metadata"]["customer_id"]},
        lambda name: {"config": {"metadata": {"customer_id": name}}},
    ),
    "config": (
        lambda state: {"name": get_config()["configurable"]["shop"]},
        lambda name: {"config": {"configurable": {"shop": name}}},
    ),
}


@pytest.mark.parametrize("wrap", [lambda step: step, caller_of])
@pytest.mark.parametrize("source", SOURCES)
async def test_a_retry_does_not_give_a_customer_the_result_of_the_next(source, wrap, caplog):
    read, options = SOURCES[source]
    failures = collections.UserDict(ann=ValueError("down"))

    @flotilla.step
    def check(name: str) -> None:
        if name in failures:
            raise failures.pop(name)

    @flotilla.workflow
    async def bill() -> list:
        results = []
        for name in "ann", "bob":
            try:
                await check(name)
                results.append(await graph.ainvoke({}, **options(name)))
            except flotilla.StepFailed as problem:
                results.append(problem)
        if isinstance(results[0], Exception):
            raise results[0]
        return results

    graph = sequence(dict, wrap(flotilla.step(read, name="invoice"))).compile()
    async with asyncio.timeout(30), flotilla.Node([bill], memory=True) as node:
        run = await node.start(bill)
        with pytest.raises(flotilla.RunFailed):
            await run.result()
        await run.retry()
        assert "invoice" in await reason_for_pause(run)
    caplog.clear()


@pytest.mark.parametrize("source", SOURCES)
async def test_parallel_customers_keep_their_results_in_another_order(source):
    read, options = SOURCES[source]

    async def body(settings, wait):
        results = await asyncio.gather(*(graph.ainvoke({}, **options(each)) for each in settings["names"]))
        await wait()
        return [each["name"] for each in results]

    graph = sequence(dict, flotilla.step(read, name="invoice")).compile()
    async with deployed({"names": ["ann", "bob"]}, {"names": ["bob", "ann"]}, body) as run:
        assert await run.result(timeout=30) == ["bob", "ann"]


async def test_a_strict_replay_ignores_secrets_and_values_that_the_step_does_not_name():
    step = flotilla.step(lambda state: {"name": get_runtime().context["api_key"] and "ann"}, name="invoice")

    @flotilla.workflow(strict=True)
    async def bill() -> dict:
        context = {"customer_id": "ann"} | {name: str(uuid.uuid4())[:8] for name in ("api_key", "trace", "host_name")}
        state = await sequence(dict, step).compile().ainvoke({}, context=context)
        await flotilla.agents.approval("restart")
        return state

    async with asyncio.timeout(30), flotilla.Node([bill], memory=True) as node:
        run = await node.start(bill)
        await deploy(run, lambda: None)
        assert await run.result() == {"name": "ann"}


def charging(keys):
    @flotilla.step
    def charge(cents):
        name = get_config()["configurable"].get("customer_id")
        keys.append((name, flotilla.current_step().idempotency_key, get_config()["configurable"].get("tries")))
        if [each[0] for each in keys].count(name) == 1 and name == "bob":
            raise ConnectionError("lost")

    return RunnableLambda(caller_of(charge))


async def test_a_retry_keeps_the_key_of_the_customer_that_the_config_of_a_chain_names(caplog):
    async def ask(script):
        tries = iter(range(10))

        async def bill(state):
            for name in "ann", "bob":
                await chain.ainvoke(5, {"configurable": {"customer_id": name, "tries": next(tries)}})

        return await graph_of(bill)(script)

    chain = charging(keys := [])
    await result_of(ask)
    assert keys[1][:2] == keys[3][:2] and keys[2][1] != keys[1][1]
    caplog.clear()


def by_runtime(state, runtime: Runtime[Customer]):
    return {"name": runtime.context.region}


def by_config(state, config: RunnableConfig):
    return {"name": config["configurable"]["shop"]}


@pytest.mark.parametrize(("read", "source"), [(by_runtime, "runtime"), (by_config, "config")])
async def test_customers_keep_their_results_in_another_order_if_the_step_takes_the_runtime_or_the_config(read, source):
    async def body(settings, wait):
        results = await asyncio.gather(*(graph.ainvoke({}, **SOURCES[source][1](each)) for each in settings["names"]))
        await wait()
        return [each["name"] for each in results]

    graph = sequence(dict, flotilla.step(read)).compile()
    async with deployed({"names": ["ann", "bob"]}, {"names": ["bob", "ann"]}, body) as run:
        assert await run.result(timeout=30) == ["bob", "ann"]


async def test_an_idle_timeout_is_refused_because_the_heartbeats_of_a_step_do_not_reach_it():
    @flotilla.step
    async def load(state):
        return {}

    graph = sequence(dict, load, timeout=TimeoutPolicy(idle_timeout=3)).compile()
    assert "idle_timeout" in await refusal_of(lambda _: graph.ainvoke({}))


@pytest.mark.parametrize("is_context", [False, True])
async def test_customers_keep_their_results_in_another_order_if_a_plain_object_has_their_data(is_context):
    class Shop:
        def __init__(self, region):
            self.region = region

    def by_object(state, config: RunnableConfig):
        return {"name": config["configurable"]["shop"].region}

    def ask(shop):
        return graph.ainvoke({}, context=shop) if is_context else graph.ainvoke({}, {"configurable": {"shop": shop}})

    async def body(settings, wait):
        results = await asyncio.gather(*(ask(shops[each]) for each in settings["names"]))
        await wait()
        return [each["name"] for each in results]

    shops = {name: Shop(name) for name in ("ann", "bob")}
    graph = sequence(dict, flotilla.step(by_runtime if is_context else by_object)).compile()
    async with deployed({"names": ["ann", "bob"]}, {"names": ["bob", "ann"]}, body) as run:
        assert await run.result(timeout=30) == ["bob", "ann"]


async def test_a_summary_gets_the_runtime_and_the_config():
    def summary(state, runtime, config):
        seen.append((runtime.context.region, config["configurable"]["shop"]))
        return "loads"

    @flotilla.step(summary=summary)
    def load(state, runtime: Runtime, config: RunnableConfig):
        return {}

    seen, graph = [], sequence(dict, load).compile()
    await result_of(lambda _: graph.ainvoke({}, {"configurable": {"shop": "tea"}}, context=Customer(region="eu")))
    assert seen == [("eu", "tea")]


class Meter:
    def __init__(self):
        self.calls, self.last_id, self.latest = 0, 0, ""

    def count(self):
        self._advance()

    def _advance(self):
        self.last_id += 1


def by_assignment(state, config: RunnableConfig):
    config["configurable"]["meter"].latest += "."
    return {"receipt": state["name"]}


def by_method(state, config: RunnableConfig):
    config["configurable"]["meter"].count()
    return {"receipt": config["configurable"]["meter"].last_id and state["name"]}


def count_call(meter):
    meter.calls += 1


def by_helper(state, config: RunnableConfig):
    count_call(config["configurable"]["meter"])
    return {"receipt": config["configurable"]["meter"].calls and state["name"]}


def by_alias(state, config: RunnableConfig):
    meter = config["configurable"]["meter"]
    config["configurable"]["meter"].latest += "."
    return {"receipt": meter.latest and state["name"]}


@pytest.mark.parametrize("charge", [by_assignment, by_method, by_helper, by_alias])
async def test_customers_keep_their_results_in_another_order_if_their_step_changes_a_shared_object(charge):
    async def body(settings, wait):
        results = await asyncio.gather(*(graph.ainvoke({"name": each}, config) for each in settings["names"]))
        await wait()
        return [each["receipt"] for each in results]

    graph, config = sequence(dict, flotilla.step(charge)).compile(), {"configurable": {"meter": Meter()}}
    async with deployed({"names": ["ann", "bob"]}, {"names": ["bob", "ann"]}, body) as run:
        assert await run.result(timeout=30) == ["bob", "ann"]


class Branch:
    def __init__(self, number):
        self.id, self.region = number, f"region {number}"


def by_copy(state, config: RunnableConfig):
    row = types.SimpleNamespace()
    row.region = config["configurable"]["branch"].region
    return {"name": row.region}


def by_id(state, config: RunnableConfig):
    return {"name": str(config["configurable"]["branch"].id)}


@pytest.mark.parametrize("read", [by_copy, by_id])
async def test_a_text_or_an_id_that_a_step_only_reads_tells_the_objects_of_customers_apart(read):
    async def body(settings, wait):
        configs = [{"configurable": {"branch": Branch(each)}} for each in settings["numbers"]]
        results = await asyncio.gather(*(graph.ainvoke({}, each) for each in configs))
        await wait()
        return [each["name"][-1] for each in results]

    graph = sequence(dict, flotilla.step(read)).compile()
    async with deployed({"numbers": [1, 2]}, {"numbers": [2, 1]}, body) as run:
        assert await run.result(timeout=30) == ["2", "1"]


async def test_a_replay_does_not_depend_on_the_user_that_another_step_has_logged_in(caplog):
    class Client:
        user_id = "guest"

        def __init__(self):
            self.log_in("guest")

        def log_in(self, name):
            self.user_id = name

    @flotilla.step
    def log_in(state, config: RunnableConfig):
        config["configurable"]["crm"].log_in(state["name"])

    @flotilla.step
    def fetch(state, config: RunnableConfig):
        return {"name": config["configurable"]["crm"].user_id}

    async def body(settings, wait):
        names, config = [], {"configurable": {"crm": client}}
        for name in ("ann", "bob", "ann", "ann"):
            names.append((await sequence(dict, fetch).compile().ainvoke({}, config))["name"])
            await sequence(dict, log_in).compile().ainvoke({"name": name}, config)
        await wait()
        return names

    client = Client()
    async with deployed({}, {}, body) as run:
        assert await run.result(timeout=30) == ["guest", "ann", "bob", "ann"]
    caplog.clear()


class Login:
    def __init__(self, name):
        self.switch(name)

    def switch(self, name):
        self.user_id = name


@flotilla.step
def balance(state, config: RunnableConfig):
    return {"name": config["configurable"]["login"].user_id}


@pytest.mark.parametrize("is_parallel", [False, True])
@pytest.mark.parametrize("after", [["ann", "bob"], ["bob", "ann"], ["cid", "ann", "bob"]])
async def test_a_run_pauses_if_reordered_customers_differ_only_in_an_assignable_id(after, is_parallel, caplog):
    async def body(settings, wait):
        calls = (graph.ainvoke({}, {"configurable": {"login": Login(each)}}) for each in settings["names"])
        results = await asyncio.gather(*calls) if is_parallel else [await each for each in calls]
        await wait()
        return [each["name"] for each in results]

    graph = sequence(dict, balance).compile()
    async with deployed({"names": ["ann", "bob"]}, {"names": after}, body) as run:
        if after == ["ann", "bob"]:
            assert await run.result(timeout=30) == after
        else:
            assert "reads 'login.user_id' of objects that were recorded in another order" in await reason_for_pause(run)
            caplog.clear()


async def test_a_replay_only_warns_if_steps_have_logged_in_the_object_of_each_customer(caplog):
    # The log has each warning once in a process.
    graph, logins = sequence(dict, balance.options(name="total")).compile(), {}

    @flotilla.step
    def enter(name: str) -> None:
        logins[name].switch(name)

    async def body(settings, wait):
        names = []
        for name in ("guest", "ann", "bob"):
            logins[name] = Login("guest")
            await enter(name)
            names.append((await graph.ainvoke({}, {"configurable": {"login": logins[name]}}))["name"])
            if name == "ann":
                await wait()
        return names

    async with deployed({}, {}, body) as run:
        assert await run.result(timeout=30) == ["guest", "ann", "bob"]
    assert "reads 'login.user_id', which had another value" in caplog.text
    caplog.clear()


@pytest.mark.parametrize("where", ["input", "config"])
async def test_customers_with_an_assignable_id_keep_their_results_if_another_value_tells_them_apart(where):
    def ask(name):
        state, settings = ({"name": name}, {}) if where == "input" else ({}, {"customer_id": name})
        return graph.ainvoke(state, {"configurable": {"login": Login(name), **settings}})

    async def body(settings, wait):
        results = await asyncio.gather(*map(ask, settings["names"]))
        await wait()
        return [each["name"] for each in results]

    graph = sequence(dict, balance).compile()
    async with deployed({"names": ["ann", "bob"]}, {"names": ["bob", "ann"]}, body) as run:
        assert await run.result(timeout=30) == ["bob", "ann"]


async def test_a_replay_continues_if_a_step_has_logged_in_one_of_two_equal_objects(caplog):
    async def body(settings, wait):
        results = [await graph.ainvoke({}, {"configurable": {"login": each}}) for each in pool]
        await flotilla.step(pool[0].switch)("ann")
        await wait()
        return [each["name"] for each in results]

    graph, pool = sequence(dict, balance).compile(), [Login("guest"), Login("guest")]
    async with deployed({}, {}, body) as run:
        assert await run.result(timeout=30) == ["guest", "guest"]
    caplog.clear()


async def test_a_run_pauses_if_its_only_recorded_customer_moves_behind_another(caplog):
    async def body(settings, wait):
        for each in settings["names"]:
            await graph.ainvoke({}, {"configurable": {"login": Login(each)}})
        await wait()
        return []

    graph = sequence(dict, balance).compile()
    async with deployed({"names": ["ann"]}, {"names": ["bob", "ann"]}, body) as run:
        assert "recorded in another order" in await reason_for_pause(run)
    caplog.clear()
