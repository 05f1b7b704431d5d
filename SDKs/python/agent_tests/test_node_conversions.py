"""A deploy turns a node into a step, or the reverse."""

import asyncio
import collections
import functools
from typing import TypedDict

import pytest
from langgraph.graph import START, StateGraph
from langgraph.types import Send

import flotilla
from flotilla.langgraph import tool
from shops import deployed, reason_for_pause, result_of
from test_step_nodes import nothing, sequence

pytestmark = pytest.mark.flotilla


def nodes(effects):
    @tool
    def mail() -> None:
        """Mails."""
        effects.append("mail")

    @flotilla.step
    def send() -> None:
        effects.append("mail")

    @flotilla.step
    def notify(state):
        effects.append("mail")
        return {}

    async def with_tool(state):
        await mail.ainvoke({})
        return {}

    async def with_other_step(state):
        await send()
        return {}

    async def with_same_step(state):
        return await notify(state)

    @functools.wraps(notify)
    async def decorated(state):
        return await notify(state)

    class Service:
        tell = staticmethod(notify)

        async def __call__(self, state):
            return await self.tell(state)

    async def with_service(state):
        return await service.tell(state)

    async def with_returned_subgraph(state):
        return subgraph

    def pick():
        return subgraph

    service, subgraph = Service(), sequence(dict, with_other_step).compile()
    return {
        "returned subgraph": with_returned_subgraph,
        "def": lambda state: subgraph,
        "def with helper": lambda state: pick(),
        "decorated": decorated,
        "service": with_service,
        "object": service,
        "tool": with_tool,
        "step with tool": flotilla.step(with_tool),
        "other step": with_other_step,
        "subgraph": sequence(dict, with_tool).compile(),
        "same step": with_same_step,
        "step": notify,
    }


def converted(before, after, effects, later_visits=0):
    async def body(settings, wait):
        await sequence(dict, nothing, known[settings["node"]]).compile().ainvoke({})
        await wait()
        for _ in range(later_visits):
            await sequence(dict, nothing, known[settings["node"]]).compile().ainvoke({})
        return []

    known = nodes(effects)
    return deployed({"node": before}, {"node": after}, body)


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("tool", "step with tool"),
        ("step with tool", "tool"),
        ("step", "other step"),
        ("subgraph", "step"),
        ("returned subgraph", "step"),
        ("def", "step"),
        ("step", "def with helper"),
    ],
)
async def test_a_run_pauses_once_before_the_node_repeats_its_work(before, after, caplog):
    async with converted(before, after, effects := [], later_visits=2) as run:
        assert "node '1'" in await reason_for_pause(run)
        assert effects == ["mail"]
        await run.resume(accept=True)
        await run.result(timeout=30)
    assert effects == ["mail"] * 4
    caplog.clear()


@pytest.mark.parametrize("is_reversed", [False, True])
@pytest.mark.parametrize("other", ["same step", "decorated", "service", "object"])
async def test_a_run_continues_if_nothing_can_repeat(other, is_reversed, caplog):
    async with converted(*((other, "step") if is_reversed else ("step", other)), effects := []) as run:
        await run.result(timeout=30)
    assert effects == ["mail"]
    caplog.clear()


async def test_a_run_that_has_yet_to_reach_the_node_continues():
    async def body(settings, wait):
        async def first(state):
            await wait()
            return {}

        await sequence(dict, first, known[settings["node"]]).compile().ainvoke({})
        return []

    known = nodes(effects := [])
    async with deployed({"node": "tool"}, {"node": "step with tool"}, body) as run:
        await run.result(timeout=30)
    assert effects == ["mail"]


@pytest.mark.parametrize("follows_step", [False, True])
async def test_a_node_whose_io_was_refused_may_become_a_step(follows_step, caplog):
    async def load(state):
        return {"done": await asyncio.to_thread(bool, 1)}

    @flotilla.workflow
    async def flow() -> dict:
        first = flotilla.step(lambda state: {}, name="first") if follows_step else nothing
        return await sequence(dict, first, versions[-1]).compile().ainvoke({})

    versions = collections.UserList([load])
    async with flotilla.Node([flow], memory=True) as node:
        run = await node.start(flow)
        assert "threads" in await reason_for_pause(run)
        versions.append(flotilla.step(load))
        await run.resume()
        assert await run.result(timeout=30) == {"done": True}
    caplog.clear()


@pytest.mark.parametrize(("before", "after"), [("tool", "step with tool"), ("step with tool", "tool")])
async def test_a_run_pauses_if_the_node_has_made_its_last_record(before, after, caplog):
    @flotilla.workflow
    async def flow() -> None:
        await sequence(dict, known[versions[-1]]).compile().ainvoke({})
        await flotilla.Signal("go", None).receive()

    known, versions = nodes(effects := []), collections.UserList([before])
    async with asyncio.timeout(30), flotilla.Node([flow], memory=True) as node:
        run = await node.start(flow)
        while not any(each["name"] == "go" for each in (await run.describe())["waits"]):
            await asyncio.sleep(0.01)
        await run.pause()
        versions.append(after)
        await run.resume()
        assert "node '0'" in await reason_for_pause(run)
    assert effects == ["mail"]
    caplog.clear()


async def test_a_step_that_has_failed_may_become_a_plain_node_for_the_retry(caplog):
    async def load(state):
        if len(versions) == 1:
            raise ValueError("down")
        return {"done": True}

    @flotilla.workflow
    async def flow() -> dict:
        return await sequence(dict, versions[-1]).compile().ainvoke({})

    versions = collections.UserList([flotilla.step(load)])
    async with flotilla.Node([flow], memory=True) as node:
        with pytest.raises(flotilla.RunFailed):
            await (run := await node.start(flow)).result()
        versions.append(load)
        await run.retry()
        assert await run.result(timeout=30) == {"done": True}
    caplog.clear()


@pytest.mark.parametrize(("before", "after"), [("step", "other step"), ("other step", "step")])
async def test_no_parallel_branch_repeats_its_work_before_the_pause(before, after, caplog):
    async def body(settings, wait):
        builder = StateGraph(TypedDict("State", {"n": int})).add_node("work", known[settings["node"]])
        builder.add_conditional_edges(START, lambda state: [Send("work", {"n": n}) for n in range(3)])
        await builder.compile().ainvoke({})
        await wait()
        return []

    known = nodes(effects := [])
    async with deployed({"node": before}, {"node": after}, body) as run:
        assert "node 'work'" in await reason_for_pause(run)
    assert effects == ["mail"] * 3
    caplog.clear()


async def test_a_node_may_name_a_proxy_whose_module_is_a_property():
    class Proxy:
        __module__ = property(lambda self: "shop")
        price = 1

    async def node(state):
        await asyncio.sleep(0)
        return {"price": proxy.price}

    proxy = Proxy()
    assert await result_of(lambda _: sequence(dict, node).compile().ainvoke({})) == {"price": 1}
