"""asyncio's own tools work in workflows, and replay in the same order."""

import asyncio
import contextvars
import gc
import logging
import random
from collections.abc import AsyncIterator
from typing import Any

import anyio
import pytest

import flotilla
from support import echo, hang, node_with, result_of, until_paused, until_waiting

pytestmark = pytest.mark.flotilla


async def test_racing_tasks_with_locks_queues_and_events_replay_in_their_first_order() -> None:
    seed = random.randrange(1 << 32)
    print("seed", seed)
    delays = random.Random(seed)
    order = flotilla.Query("order", None, list[str])

    @flotilla.step
    async def work(label: str) -> str:
        await asyncio.sleep(delays.random() / 200)
        return label

    @flotilla.workflow
    async def racing() -> list[str]:
        seen: list[str] = []
        order.answer(lambda: seen)
        queue: asyncio.Queue[str] = asyncio.Queue(2)
        lock, slots, half = asyncio.Lock(), asyncio.Semaphore(3), asyncio.Event()

        async def produce(number: int) -> None:
            async with slots:
                await queue.put(await work(f"p{number}"))
            async with lock:
                seen.append(await work(f"l{number}"))

        async def consume() -> None:
            for number in range(6):
                seen.append(await queue.get())
                if number == 2:
                    half.set()

        async with asyncio.TaskGroup() as group:
            group.create_task(consume())
            group.create_task(asyncio.wait_for(half.wait(), 60))
            await asyncio.gather(*(produce(number) for number in range(6)))
        pending = {asyncio.create_task(work(f"w{number}")) for number in range(12)}
        while pending:
            done, pending = await asyncio.wait(pending, timeout=0.002, return_when=asyncio.FIRST_COMPLETED)
            seen += [task.result() for task in done]
        done, _ = await asyncio.wait([asyncio.create_task(work(f"d{number}")) for number in range(12)])
        seen += [task.result() for task in done]
        for each in asyncio.as_completed([asyncio.create_task(work(f"c{number}")) for number in range(6)]):
            seen.append(await each)
        return seen

    async with node_with(racing) as node:
        runs = [await node.start(racing) for _ in range(20)]
        results = [await run.result() for run in runs]
        # A query of a finished run replays it.
        assert [await run.query(order) for run in runs] == results
    assert {len(result) for result in results} == {42}
    assert len({tuple(result) for result in results}) > 1


async def test_gather_keeps_the_results_of_one_step_apart_when_it_is_replayed_at_every_point() -> None:
    @flotilla.step
    async def slow(number: int) -> int:
        await asyncio.sleep((5 - number) / 200)
        return number

    @flotilla.workflow
    async def fan() -> list[int]:
        return await asyncio.gather(*(slow(number) for number in range(5)))

    assert await result_of(fan, replay_always=True) == [0, 1, 2, 3, 4]


@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")
async def test_as_completed_over_bare_coroutines_asks_for_tasks() -> None:
    @flotilla.workflow
    async def careless() -> None:
        for each in asyncio.as_completed([echo(1)]):
            await each

    with pytest.raises(flotilla.RunFailed, match="pass it tasks"):
        await result_of(careless)


async def test_a_task_that_the_loop_has_not_created_asks_for_create_task() -> None:
    @flotilla.workflow
    async def careless() -> None:
        async def work() -> None:
            await echo(1)

        await asyncio.Task(work())

    with pytest.raises(flotilla.RunFailed, match=r"use asyncio\.create_task"):
        await result_of(careless)


async def wait_on(what: str) -> None:
    await (hang() if what == "step" else asyncio.sleep(1e99) if what == "sleep" else asyncio.Event().wait())


async def test_timeouts_expire_and_interrupt_steps_sleeps_and_events() -> None:
    @flotilla.workflow
    async def impatient() -> list[str]:
        expired = []
        for name in ("step", "sleep", "event"):
            try:
                async with asyncio.timeout(0.02):
                    await wait_on(name)
            except TimeoutError:
                expired.append(name)
        async with asyncio.timeout(float("inf")):
            return [*expired, await asyncio.sleep(0.001, "woke")]

    assert await result_of(impatient) == ["step", "sleep", "event", "woke"]


@flotilla.step
async def stubborn() -> str:
    try:
        await hang()
    except asyncio.CancelledError:
        return "charged"
    return "never"


async def test_a_step_that_finishes_despite_a_timeout_keeps_its_result_and_the_timeout_does_not_leak() -> None:
    @flotilla.workflow
    async def late() -> list[str]:
        async with asyncio.timeout(0.05):
            result = await stubborn()
        return [result, await echo("next")]

    assert await result_of(late) == ["charged", "next"]


@pytest.mark.parametrize("wait", ["step", "sleep", "event"])
async def test_a_cancellation_that_a_step_outlives_reaches_the_next_wait_so_that_the_step_is_undone(wait: str) -> None:
    undone = []

    @flotilla.step
    async def refund(charge: str) -> None:
        undone.append(charge)

    @flotilla.workflow
    async def saga() -> str:
        try:
            async with asyncio.timeout(0.05), flotilla.compensating() as scope:
                scope.undo(refund, await stubborn())
                await wait_on(wait)
        except TimeoutError:
            return str(await echo("timed out"))
        return "finished"

    assert await result_of(saga) == "timed out"
    assert undone == ["charged"]


async def test_a_cancel_scope_of_anyio_interrupts_a_step() -> None:
    @flotilla.workflow
    async def impatient() -> list[bool]:
        with anyio.move_on_after(0.02) as scope:
            await hang()
        return [scope.cancelled_caught, await echo(True)]

    assert await result_of(impatient) == [True, True]


async def test_a_cancelled_task_waits_until_its_step_has_cleaned_up() -> None:
    events = []

    @flotilla.step
    async def tidy() -> None:
        try:
            await hang()
        finally:
            await asyncio.sleep(0.02)
            events.append("cleaned")

    @flotilla.step
    async def look() -> list[str]:
        return events

    @flotilla.workflow
    async def cancelling() -> list[str]:
        task = asyncio.create_task(tidy())
        await asyncio.sleep(0.05)
        task.cancel()
        await asyncio.wait([task])
        return [*await look(), str(task.cancelled())]

    assert await result_of(cancelling) == ["cleaned", "True"]


@pytest.mark.parametrize("replay_always", [False, True])
async def test_a_cancelled_run_with_a_task_group_cleans_up_and_ends_as_cancelled(replay_always: bool) -> None:
    @flotilla.workflow
    async def waiting() -> None:
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(asyncio.sleep(3_600))
                group.create_task(asyncio.sleep(3_600))
        finally:
            await flotilla.checkpoint("farewell", await echo("bye"))

    async with node_with(waiting, replay_always=replay_always) as node:
        run = await node.start(waiting)
        await until_waiting(run, 2)
        await run.cancel()
        with pytest.raises(flotilla.RunCancelled):
            await run.result()
        assert await run.checkpoints("farewell") == ["bye"]


async def test_tasks_that_outlive_the_function_are_cancelled_and_compensate() -> None:
    undone = []

    @flotilla.step
    async def release() -> None:
        undone.append("released")

    async def background() -> None:
        async with flotilla.compensating() as scope:
            scope.undo(release)
            try:
                await asyncio.sleep(3_600)
            finally:
                await flotilla.shield(release())

    @flotilla.workflow
    async def forgetful() -> bool:
        task = asyncio.create_task(background())
        await echo(1)
        return task.done()

    assert await result_of(forgetful) is False
    assert undone == ["released"] * 2


async def test_eviction_runs_finally_blocks_at_once_silently_and_without_effect(
    caplog: pytest.LogCaptureFixture,
) -> None:
    caplog.set_level(logging.INFO, "flotilla.workflow")
    go, unwound, effects = flotilla.Signal("go", None), asyncio.Event(), []
    loop = asyncio.get_running_loop()

    @flotilla.step
    async def effect(name: str) -> None:
        effects.append(name)

    async def generate() -> AsyncIterator[int]:
        try:
            yield 1
        finally:
            await effect("generator")

    @flotilla.workflow
    async def evicted() -> None:
        flotilla.logger.info("began")
        await anext(generate())
        await echo(1)
        try:
            await go.receive()
        finally:
            loop.call_soon(unwound.set)
            flotilla.logger.info("ended")
            await effect("finally")

    async with node_with(evicted, evict_after=0.02) as node:
        run = await node.start(evicted, id="one")
        await unwound.wait()
        gc.collect()
        assert effects == []
        await run.signal(go, None)
        await run.result()
    assert effects == ["finally"]
    records = [record for record in caplog.records if record.name == "flotilla.workflow"]
    assert [(record.message, vars(record)["workflow_id"]) for record in records] == [("began", "one"), ("ended", "one")]


async def test_a_task_that_catches_every_cancellation_does_not_block_the_node() -> None:
    @flotilla.workflow
    async def immortal() -> None:
        while True:
            try:
                await asyncio.sleep(3_600)
            except asyncio.CancelledError:
                continue

    async with node_with(immortal) as node:
        run = await node.start(immortal)
        await until_waiting(run)
        await run.terminate("enough")
        with pytest.raises(flotilla.RunTerminated, match="enough"):
            await run.result()


async def test_a_busy_loop_pauses_its_run(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("flotilla._loop._ROUNDS_MAX", 1_000)

    @flotilla.workflow
    async def spinning() -> None:
        while True:
            await asyncio.sleep(0)

    async with node_with(spinning) as node:
        assert "busy loop" in await until_paused(await node.start(spinning))


async def test_context_variables_reach_steps_and_stay_within_their_run() -> None:
    tenant = contextvars.ContextVar("tenant", default="none")

    @flotilla.step
    def on_thread() -> str:
        return tenant.get()

    @flotilla.step
    async def on_loop() -> list[Any]:
        return [tenant.get(), asyncio.get_running_loop() is loop]

    @flotilla.workflow
    async def scoped(name: str) -> list[Any]:
        before = tenant.get()
        tenant.set(name)
        return [before, await on_thread(), *await on_loop()]

    loop = asyncio.get_running_loop()
    async with node_with(scoped) as node:
        for run in [await node.start(scoped, name, id=name) for name in "ab"]:
            assert await run.result() == ["none", run.id, run.id, True]
    assert tenant.get() == "none"


async def test_a_step_cannot_wake_its_workflow_through_a_shared_event() -> None:
    @flotilla.step
    async def wake(event: asyncio.Event) -> None:
        event.set()

    @flotilla.workflow
    async def sharing() -> None:
        event = asyncio.Event()
        waiter = asyncio.create_task(asyncio.wait_for(event.wait(), 5))
        await wake(event)
        await waiter

    with pytest.raises(flotilla.RunFailed, match="send a signal instead"):
        await result_of(sharing)
