"""A task is cancelled while it awaits another, whose step returns in spite of that."""

import asyncio
import threading
import time

import pytest

import flotilla
from flotilla import _passed_cancellations
from support import node_with, redeploy, until, until_waiting

pytestmark = pytest.mark.flotilla

go = flotilla.Signal("go", None)


def shop(effects):
    @flotilla.step
    def prepare() -> str:
        deadline = time.monotonic() + 20
        while not flotilla.current_step().is_cancelled and time.monotonic() < deadline:
            time.sleep(0.01)
        return "prepared"

    @flotilla.step
    async def note(effect: str) -> None:
        effects.append(effect)

    return prepare, note


async def through(depth, step):
    return await (asyncio.create_task(through(depth - 1, step)) if depth else step())


@pytest.mark.parametrize("depth", [0, 1, 3])
@pytest.mark.parametrize("cause", ["timeout", "cancel", "group"])
async def test_the_awaiting_task_gets_the_result_and_then_the_cancellation(cause, depth):
    prepare, note = shop(effects := [])

    async def body():
        try:
            result = await through(depth, prepare)
        finally:
            await note("released")
        results.append(result)
        await note("charged")

    async def fail():
        await asyncio.sleep(0.3)
        raise KeyError

    @flotilla.workflow(strict=True)
    async def order() -> str:
        try:
            if cause == "timeout":
                async with asyncio.timeout(0.3):
                    await body()
            elif cause == "cancel":
                task = asyncio.create_task(body())
                await asyncio.sleep(0.3)
                task.cancel()
                await task
            else:
                async with asyncio.TaskGroup() as group:
                    group.create_task(body())
                    group.create_task(fail())
        except (Exception, asyncio.CancelledError) as problem:
            await note("stopped")
            await go.receive()
            return type(problem).__name__
        return "completed"

    results = []
    async with node_with(order) as node:
        run = await node.start(order)
        await until(lambda: has(effects, "stopped", "charged"))
        assert effects == ["released", "stopped"]
        await redeploy(run)
        await run.signal(go, None)
        expected = {"timeout": "TimeoutError", "cancel": "CancelledError", "group": "ExceptionGroup"}[cause]
        assert (await run.result(timeout=30), effects, set(results)) == (
            expected,
            ["released", "stopped"],
            {"prepared"},
        )


async def has(effects, *wanted):
    return not set(wanted).isdisjoint(effects)


@pytest.mark.parametrize("depth", [0, 2])
async def test_an_outer_timeout_holds_if_an_inner_one_has_expired_first(depth):
    @flotilla.step
    def prepare() -> None:
        assert release.wait(20)

    @flotilla.workflow
    async def order() -> None:
        async with asyncio.timeout(0.2) as outer:
            asyncio.create_task(finish_after(outer))  # noqa: RUF006
            async with asyncio.timeout(0.1):
                await through(depth, prepare)
            await note("charged")

    async def finish_after(limit):
        await flotilla.condition(limit.expired)
        await flotilla.step(lambda: release.set(), name="release")()

    release, (_, note) = threading.Event(), shop(effects := [])
    async with node_with(order) as node:
        with pytest.raises(flotilla.RunFailed, match="TimeoutError"):
            await (await node.start(order)).result(timeout=30)
    assert effects == []


async def test_a_task_continues_after_one_that_it_has_cancelled_itself():
    prepare, note = shop(effects := [])

    @flotilla.workflow
    async def order() -> None:
        async with asyncio.timeout(0.1):
            try:
                await asyncio.sleep(60)
            finally:
                task = asyncio.create_task(prepare())
                await asyncio.sleep(0.3)
                task.cancel()
                await note(await task)
                await note("released")

    async with node_with(order) as node:
        with pytest.raises(flotilla.RunFailed, match="TimeoutError"):
            await (await node.start(order)).result(timeout=30)
    assert effects == ["prepared", "released"]


async def test_a_history_that_has_lost_the_cancellation_replays_unchanged(monkeypatch):
    prepare, note = shop(effects := [])

    @flotilla.workflow(strict=True)
    async def order() -> str:
        async with asyncio.timeout(0.3):
            await through(1, prepare)
            await note("charged")
        await go.receive()
        return "completed"

    monkeypatch.setattr(_passed_cancellations, "pass_back", lambda *_: None)
    async with node_with(order) as node:
        run = await node.start(order)
        await until(lambda: has(effects, "charged"))
        await until_waiting(run)
        await redeploy(run, monkeypatch.undo)
        await run.signal(go, None)
        assert (await run.result(timeout=30), effects) == ("completed", ["charged"])
