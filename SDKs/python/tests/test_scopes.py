"""Compensation, shields and maps, combined with asyncio's cancellation."""

import asyncio
import contextlib
import threading
import time
from pathlib import Path
from typing import Any

import pytest

import flotilla
from support import echo, hang, node_with, result_of, until, until_waiting

pytestmark = pytest.mark.flotilla


async def recorded_steps(run: flotilla.Run[Any]) -> list[str]:
    return [step["name"] for step in (await run.describe())["steps"] if step["name"][0] != "$"]


async def test_an_exception_leaves_scopes_as_itself() -> None:
    @flotilla.workflow
    async def raising() -> list[bool]:
        error = KeyError("mine")

        async def fail(item: int = 0) -> None:
            raise error

        async def in_saga() -> None:
            async with flotilla.compensating() as saga:
                saga.undo(echo, "undone")
                await fail()

        async def in_map() -> None:
            (await flotilla.map(fail, [1])).get()

        outcomes = await asyncio.gather(in_saga(), flotilla.shield(fail()), in_map(), return_exceptions=True)
        return [outcome is error for outcome in outcomes]

    assert await result_of(raising) == [True] * 3


async def test_a_timeout_works_inside_a_shield_and_one_outside_waits_for_it() -> None:
    async def cleanup(events: list[str]) -> None:
        try:
            await asyncio.wait_for(hang(), 0.1)
        except TimeoutError:
            events.append(await echo("inner"))

    @flotilla.workflow
    async def shielding() -> list[str]:
        events: list[str] = []
        try:
            async with asyncio.timeout(0.01):
                await flotilla.shield(cleanup(events))
                await hang()
        except TimeoutError:
            events.append("outer")
        return events

    for replay_always in (False, True):
        assert await result_of(shielding, replay_always=replay_always, step_grace_period="50ms") == ["inner", "outer"]


async def test_a_map_wakes_and_compensates_the_branches_that_it_cancels() -> None:
    async def branch(item: str) -> str:
        async with flotilla.compensating() as saga:
            saga.undo(echo.options(name="undo"), item)
            if item == "event":
                await asyncio.Event().wait()
            elif item == "tasks":
                await asyncio.gather(hang(), asyncio.sleep(3_600))
            await asyncio.sleep(0.05)
            return item

    @flotilla.workflow
    async def racing() -> list[str]:
        return (await flotilla.map(branch, ["event", "tasks", "winner"], key=str, until=1)).get()

    async with node_with(racing) as node:
        run = await node.start(racing)
        assert await run.result() == ["winner"]
        assert sorted(await recorded_steps(run)) == ["map#0[event]/undo", "map#0[tasks]/undo"]
        await flotilla.testing.replay([racing], await run.history())


async def test_a_timeout_around_a_large_map_cancels_it() -> None:
    @flotilla.workflow
    async def mapping() -> int:
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0.05):
                await flotilla.map(lambda _: hang(), range(500), concurrency=50)
        return sum((await flotilla.map(echo, range(500))).get())

    assert await result_of(mapping) == sum(range(500))


async def test_cancelling_a_run_compensates_every_gathered_saga() -> None:
    async def book(name: str) -> None:
        async with flotilla.compensating() as saga:
            saga.undo(echo.options(name=f"undo {name}"), name)
            await asyncio.sleep(3_600)

    @flotilla.workflow
    async def trip() -> None:
        await asyncio.gather(book("hotel"), book("flight"))

    async with node_with(trip) as node:
        run = await node.start(trip)
        await until_waiting(run, 2)
        await run.cancel()
        with pytest.raises(flotilla.RunCancelled):
            await run.result()
        assert sorted(await recorded_steps(run)) == ["undo flight", "undo hotel"]
        await flotilla.testing.replay([trip], await run.history())


async def test_a_run_of_short_steps_does_not_swallow_its_cancellation() -> None:
    @flotilla.workflow
    async def busy() -> None:
        while True:
            await asyncio.wait_for(echo(1), 60)

    async with node_with(busy) as node:
        for run in [await node.start(busy) for _ in range(10)]:
            await run.cancel()
            with pytest.raises(flotilla.RunCancelled):
                await run.result()


async def test_a_cancellation_that_races_with_an_eviction_is_not_lost() -> None:
    @flotilla.workflow
    async def waiting() -> None:
        await echo(1)
        await flotilla.Signal("never").receive()

    async with node_with(waiting, evict_after=0.3) as node:
        runs = [await node.start(waiting) for _ in range(5)]
        for run in runs:
            await until_waiting(run)
        cancelling = asyncio.gather(*(run.cancel() for run in runs))
        for _ in range(2):
            await asyncio.sleep(0)
        # The requests are sent. The node now looks for idle runs before this loop can pass the cancellations on.
        time.sleep(1.5)
        await cancelling
        for run in runs:
            with pytest.raises(flotilla.RunCancelled):
                await run.result(timeout=5)


@pytest.mark.parametrize("replay_always", [False, True])
async def test_a_failed_saga_ends_its_tasks_first_and_undoes_their_running_steps(replay_always: bool) -> None:
    effects, is_charging = [], asyncio.Event()

    @flotilla.step
    async def effect(what: str) -> None:
        if what == "charge":
            is_charging.set()
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.Event().wait()
        effects.append(what)

    @flotilla.step
    async def book() -> None:
        await is_charging.wait()
        raise ValueError("sold out")

    async def pay(saga: flotilla.Compensation) -> None:
        await effect("charge")
        saga.undo(effect, "refund")
        await effect("receipt")

    @flotilla.workflow
    async def travelling() -> None:
        with contextlib.suppress(flotilla.StepFailed, ValueError):
            async with flotilla.compensating() as saga:
                await asyncio.gather(book(), pay(saga))
        await effect("apologize")

    await result_of(travelling, replay_always=replay_always)
    assert effects == ["charge", "refund", "apologize"]


async def test_a_lost_step_of_a_cancelled_task_runs_again_and_is_undone(tmp_path: Path) -> None:
    effects, may_end = [], threading.Event()

    @flotilla.step
    def effect(what: str) -> None:
        effects.append(what)
        assert may_end.wait(20)

    @flotilla.workflow
    async def paying() -> None:
        async with asyncio.timeout(0.3), flotilla.compensating() as saga:
            await effect("charge")
            saga.undo(effect, "refund")
            await effect("receipt")

    async def has_expired() -> bool:
        return any(each.get("firedAt") for each in (await run.history())["events"])

    async with flotilla.Node([paying], data=tmp_path, step_grace_period="10ms") as node:
        run = await node.start(paying, id="run")
        await until(has_expired)
        asyncio.get_running_loop().call_later(1, may_end.set)
    may_end.set()
    async with flotilla.Node([paying], data=tmp_path) as node:
        with pytest.raises(flotilla.RunFailed):
            await node.get_run("run").result(timeout=20)
    assert effects == ["charge", "charge", "refund"]
