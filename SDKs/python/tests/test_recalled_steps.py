"""A step that waits for a thread has not started."""

import asyncio
import threading

import pytest

import flotilla
from support import stock_node, until

pytestmark = pytest.mark.flotilla


@pytest.mark.parametrize("at_most_once", [False, True])
@pytest.mark.parametrize("action", ["pause", "short pause", "cancel"])
async def test_a_pause_or_a_cancellation_starts_no_step_that_waits_for_a_thread(action, at_most_once):
    started, gate = [], threading.Event()

    @flotilla.step(at_most_once=at_most_once)
    def pay(number: int) -> int:
        started.append(number)
        gate.wait(30)
        return flotilla.current_step().attempt

    @flotilla.workflow
    async def payments() -> list[int]:
        return list(await asyncio.gather(*(pay(number) for number in range(4))))

    def has_attempts(count):
        async def check():
            return len(worker._host.works) == count

        return check

    async def has_begun():
        return bool(started)

    with stock_node() as address:
        async with (
            flotilla.WorkflowWorker([payments], join=address, queue="shop", threads=1) as worker,
            flotilla.Client(address) as client,
        ):
            run = await client.start(payments)
            await until(has_attempts(4))
            # Until its thread has begun, the first step would be recalled too.
            await until(has_begun)
            await (run.cancel() if action == "cancel" else run.pause())
            await until(has_attempts(1))
            if action == "short pause":
                await run.resume()
                await until(has_attempts(4))
            gate.set()
            if action == "cancel":
                with pytest.raises(flotilla.RunCancelled):
                    await run.result(timeout=30)
                assert len(started) == 1
                return
            if action == "pause":
                await until(has_attempts(0))
                assert len(started) == 1
                await run.resume()
            assert await run.result(timeout=30) == [1] * 4
            assert sorted(started) == [0, 1, 2, 3]
