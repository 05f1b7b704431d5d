"""One retry by an operator redoes all the calls that an outage has failed."""

import asyncio
import collections
import threading

import pytest
from pydantic_ai.capabilities import AbstractCapability

import flotilla
import test_pydantic_ai as typed
from flotilla.pydantic_ai import Durability
from shops import SHOPS

pytestmark = pytest.mark.flotilla


async def gathered(ask, scripts):
    await asyncio.gather(*map(ask, scripts))


async def grouped(ask, scripts):
    async with asyncio.TaskGroup() as group:
        for each in scripts:
            group.create_task(ask(each))


async def mapped(ask, scripts):
    (await flotilla.map(ask, scripts)).get()


async def as_one_agent(ask, scripts):
    await ask(" ".join(scripts))


async def retried_once(code, ask, repair):
    @flotilla.workflow
    async def shop() -> None:
        await code(ask, ["a", "b", "c"])

    async with asyncio.timeout(30), flotilla.Node([shop], memory=True) as node:
        run = await node.start(shop)
        with pytest.raises(flotilla.RunFailed):
            await run.result()
        repair()
        await run.retry()
        await run.result()


def tools_of(service):
    def declare(letter):
        async def send() -> None:
            service[letter] += 1
            if service["is down"]:
                await all_began.wait()
                raise RuntimeError("down")

        send.__name__ = letter
        return send

    all_began = asyncio.Barrier(3)
    return [*map(declare, "abc")]


@pytest.mark.parametrize("code", [gathered, grouped, mapped, as_one_agent])
async def test_it_redoes_the_failed_tools(code):
    service = collections.Counter(["is down"])
    await retried_once(code, SHOPS["pydantic-ai"](*tools_of(service)), service.clear)
    assert service == dict.fromkeys("abc", 1)


@pytest.mark.parametrize("name", ["pydantic-ai", "openai-agents"])
@pytest.mark.parametrize("code", [gathered, grouped, mapped])
async def test_it_redoes_the_failed_requests(code, name, server):
    class Together(list):
        def pop(self, index):
            all_asked.wait(20)
            return super().pop(index)

    all_asked, server.failures = threading.Barrier(3), Together([(401, {})] * 3)
    await retried_once(code, SHOPS[name](), server.reset)
    assert len(server.requests) == 3


async def test_it_keeps_a_failure_that_the_model_has_read(server):
    async def fail() -> None:
        ledger.append("failed")
        server.failures = [(401, {})]
        raise RuntimeError("down")

    ledger, ask = [], SHOPS["openai-agents"](fail)
    await retried_once(lambda ask, _: ask("fail"), ask, server.reset)
    assert ledger == ["failed"]


async def test_it_keeps_a_failure_that_a_hook_has_handled():
    class Forgiving(AbstractCapability):
        async def on_tool_execute_error(self, ctx, *, call, error, **details):
            if call.tool_name != "a":
                raise error
            return "failed"

    service = collections.Counter(["is down"])
    agent = typed.shop(Forgiving(), Durability(), tools=tools_of(service))
    await retried_once(as_one_agent, typed.output(agent), service.clear)
    assert service == dict.fromkeys("bc", 1)
