"""`def` tools share the slots of `def` steps."""

import asyncio
import contextlib
import dataclasses
import itertools
import threading
import time

import agents
import pydantic_ai
import pytest

import flotilla
import test_openai_agents as runners
import test_pydantic_ai as typed
from flotilla import _attempts, _encoding, openai_agents
from flotilla.agents import ToolCall, _left_threads
from shops import SHOPS, events_of, result_of

pytestmark = pytest.mark.flotilla


@pytest.mark.parametrize("name", SHOPS)
async def test_more_tools_run_at_once_than_the_pool_of_their_framework_holds(name):
    def meet() -> str:
        barrier.wait(30)
        return "met"

    @flotilla.workflow
    async def shop() -> str:
        return await ask(" ".join(["meet"] * barrier.parties))

    barrier, ask = threading.Barrier(41), SHOPS[name](meet)
    async with flotilla.Node([shop], memory=True) as node:
        assert (await (await node.start(shop)).result(timeout=60)).count("met") == barrier.parties


@pytest.mark.parametrize("name", SHOPS)
@pytest.mark.parametrize("interruption", ["close", "pause"])
async def test_an_at_most_once_tool_that_waits_for_a_slot_is_handed_over(name, interruption, tmp_path):
    def pay() -> str:
        payments.append(True)
        return "paid"

    @flotilla.step
    def occupy() -> None:
        is_occupied.set()
        may_end.wait(30)

    @flotilla.workflow
    async def blocker() -> None:
        await occupy()

    @flotilla.workflow
    async def shop() -> str:
        return await ask("pay")

    def is_waiting() -> bool:
        return bool(node._host.threads._waiting)

    is_occupied, may_end, payments = threading.Event(), threading.Event(), []
    ask = SHOPS[name](pay, at_most_once=True)
    async with asyncio.timeout(60):
        async with flotilla.Node([blocker, shop], data=tmp_path, threads=1) as node:
            await node.start(blocker)
            await asyncio.to_thread(is_occupied.wait, 30)
            run = await node.start(shop, id="shop")
            while not is_waiting():
                await asyncio.sleep(0.01)
            if interruption == "pause":
                await run.pause()
                while not node._host.threads._waiting[0].is_answered:
                    await asyncio.sleep(0.01)
                await run.resume()
                may_end.set()
                await run.result()
            else:
                closing = asyncio.create_task(node.close())
                while is_waiting():
                    await asyncio.sleep(0.01)
                may_end.set()
                await closing
                assert not payments
        async with flotilla.Node([blocker, shop], data=tmp_path) as node:
            run = node.get_run("shop")
            assert await run.result() == "Done: paid"
            assert len(await events_of(run, ToolCall)) == len(payments) == 1


@pytest.mark.parametrize("name", ["openai-agents", "langgraph"])
async def test_a_run_keeps_its_thread_until_a_call_times_out(name, caplog):
    def look() -> str:
        threads.append(threading.current_thread())
        if len(threads) == 2:
            may_end.wait(30)
        return "seen"

    @flotilla.workflow
    async def shop() -> str:
        return await ask("look;look")

    threads, may_end = [], threading.Event()
    ask = SHOPS[name](look, retry=flotilla.Retry(2, delay=0, attempt_timeout=1))
    async with flotilla.Node([shop], memory=True, threads=1) as node:
        assert await (await node.start(shop)).result(timeout=30) == "Done: seen, seen"
        assert len(node._host.threads._abandoned) == 1
        may_end.set()
    assert threads[0] is threads[1] is not threads[2]
    caplog.clear()


@dataclasses.dataclass
class Wallet:
    budget: int = 100


def timing_out(name, is_released):
    def charge(wallet):
        is_released.wait(30)
        wallet.budget -= 60

    def typed_pay(ctx: pydantic_ai.RunContext[Wallet]) -> None:
        charge(ctx.deps)

    async def pay(ctx: agents.RunContextWrapper[Wallet]) -> None:
        await asyncio.to_thread(charge, ctx.context)

    async def ask(script):
        wallet = Wallet()
        if name == "pydantic-ai":
            agent = typed.shop(tools=[pydantic_ai.Tool(typed_pay, name="pay", timeout=0.2)])
            await agent.run(script, deps=wallet)
        else:
            agent = runners.shop(tools=[openai_agents.tool(agents.function_tool(pay, timeout=0.2))])
            await openai_agents.run(agent, script, context=wallet)
        return wallet.budget

    return ask


@pytest.mark.parametrize("name", ["pydantic-ai", "openai-agents"])
async def test_the_thread_of_a_tool_that_has_timed_out_keeps_its_changes(name, monkeypatch):
    def release():
        is_released.set()
        return _left_threads.await_threads()

    is_released = threading.Event()
    for module in "_openai_tools", "_pydantic_backend":
        monkeypatch.setattr(f"flotilla.agents.{module}.await_threads", release)
    assert await result_of(timing_out(name, is_released), "pay") == 40


@pytest.mark.parametrize("name", ["pydantic-ai", "openai-agents"])
async def test_the_log_names_a_tool_whose_thread_may_change_the_context_too_late(name, monkeypatch, caplog):
    monkeypatch.setattr(_left_threads, "_WAIT_SECONDS", 0.05)
    _encoding.warn.cache_clear()
    is_released = threading.Event()
    try:
        assert await result_of(timing_out(name, is_released), "pay") == 100
    finally:
        is_released.set()
    assert "has left a thread running" in caplog.text
    caplog.clear()


@pytest.mark.parametrize("name", SHOPS)
async def test_an_interrupted_tool_keeps_its_result_for_a_retry(name):
    def charge() -> str:
        charges.append("A1")
        attempt, deadline = _attempts.current.get(), time.monotonic() + 20
        while errors or (len(charges) == 1 and not attempt.is_aborted and time.monotonic() < deadline):
            time.sleep(0.01)
        return "charged"

    @flotilla.step
    async def flaky() -> None:
        while not charges:
            await asyncio.sleep(0.01)
        if errors:
            raise errors.pop()

    @flotilla.workflow
    async def shop() -> str:
        return (await asyncio.gather(flaky(), ask("charge")))[1]

    charges, errors, ask = [], [ConnectionError()], SHOPS[name](charge)
    async with asyncio.timeout(30), flotilla.Node([shop], memory=True) as node:
        run = await node.start(shop)
        with pytest.raises(flotilla.RunFailed):
            await run.result()
        await run.retry()
        assert await run.result() == "Done: charged"
    assert charges == ["A1"]


@pytest.mark.parametrize("name", SHOPS)
async def test_the_timeout_of_an_attempt_does_not_wait_for_the_tools_thread(name, caplog):
    def watched() -> bool:
        if next(attempts):
            return not has_ended.is_set()
        is_released.wait(5)
        has_ended.set()
        return False

    attempts, has_ended, is_released = itertools.count(), threading.Event(), threading.Event()
    # On a busy machine, further attempts may time out too.
    ask = SHOPS[name](watched, retry=flotilla.Retry(10, delay=0.01, attempt_timeout=0.2))
    try:
        assert (await result_of(ask, "watched")).lower() == "done: true"
    finally:
        is_released.set()
    caplog.clear()


@pytest.mark.parametrize("name", ["openai-agents", "langgraph"])
async def test_a_tool_that_raises_stop_iteration_fails(name, caplog):
    def find() -> str:
        return next(iter(()))

    async def ask(script):
        with contextlib.suppress(RuntimeError):
            await SHOPS[name](find)(script)
        return "ended"

    assert await result_of(ask, "find") == "ended"
    caplog.clear()
