"""Steps that meet a timeout or the close of their node."""

import asyncio
import contextlib
import threading

import pytest

import flotilla
from support import eventually, node_with, result_of, until

pytestmark = pytest.mark.flotilla


async def result_after_close(workflow, data):
    async with flotilla.Node([workflow], data=data) as node:
        await anext((await node.start(workflow, id="run")).stream())
    async with flotilla.Node([workflow], data=data) as node:
        return await (await node.start(workflow, id="run")).result(timeout=20)


async def test_a_thread_whose_timeout_expires_during_the_close_keeps_its_result(tmp_path):
    @flotilla.step
    def charge():
        step = flotilla.current_step()
        step.run(flotilla.emit("started"))
        eventually(lambda: step.is_cancelled)
        return "paid"

    @flotilla.workflow
    async def paying():
        async with asyncio.timeout(1):
            return await charge()

    assert await result_after_close(paying, tmp_path) == "paid"


async def test_a_step_that_hands_over_at_the_close_runs_again_despite_its_predicate(tmp_path):
    async def is_closing():
        return flotilla.current_step().is_closing

    @flotilla.step(retry=flotilla.Retry(3, retry_if=lambda error: False))
    async def export():
        if flotilla.current_step().may_be_duplicate:
            return "done"
        await flotilla.emit("started")
        await until(is_closing)
        raise RuntimeError("closing")

    @flotilla.workflow
    async def exporting():
        return await export()

    assert await result_after_close(exporting, tmp_path) == "done"


async def test_a_failure_during_the_close_is_not_recorded_even_if_the_predicate_declines_it(tmp_path):
    async def is_stopping():
        return flotilla.current_step()._attempt.host.is_stopping

    @flotilla.step(retry=flotilla.Retry(3, retry_if=lambda error: isinstance(error, OSError)))
    async def ship():
        if flotilla.current_step().may_be_duplicate:
            return "done"
        await flotilla.emit("started")
        await until(is_stopping)
        raise RuntimeError("the pool is closed")

    @flotilla.workflow
    async def shipping():
        return await ship()

    assert await result_after_close(shipping, tmp_path) == "done"


async def test_an_async_step_whose_cleanup_outlasts_its_timeout_is_logged(monkeypatch, caplog):
    monkeypatch.setattr("flotilla._host._CLEANUP_SECONDS", 0.05)

    async def is_logged():
        return "is still running" in caplog.text

    @flotilla.step(retry=flotilla.Retry(1, attempt_timeout=0.5))
    async def query():
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.Event().wait()
        return await until(is_logged)

    @flotilla.workflow
    async def reading():
        return await query()

    assert await result_of(reading)


async def test_a_cancelled_step_with_a_timeout_of_its_own_keeps_its_result():
    @flotilla.step(retry=flotilla.Retry(1, attempt_timeout=60))
    def charge():
        return eventually(lambda: flotilla.current_step().is_cancelled)

    @flotilla.workflow
    async def paying():
        async with asyncio.timeout(0.5):
            return await charge()

    assert await result_of(paying)


@pytest.mark.parametrize("cancel_with_run", [False, True])
async def test_a_stuck_step_of_a_cancelled_run_still_times_out(cancel_with_run):
    is_free = threading.Event()

    @flotilla.step(retry=flotilla.Retry(2, attempt_timeout=1, cancel_with_run=cancel_with_run))
    def block():
        flotilla.current_step().run(flotilla.emit("started"))
        is_free.wait()

    @flotilla.workflow
    async def waiting():
        await block()

    async with node_with(waiting) as node:
        await anext((run := await node.start(waiting)).stream())
        await run.cancel()
        try:
            with pytest.raises(flotilla.RunCancelled):
                await run.result(timeout=10)
        finally:
            is_free.set()


async def test_a_timeout_ends_a_step_that_waits_for_a_thread():
    is_free = threading.Event()

    @flotilla.step
    def block():
        is_free.wait()

    @flotilla.workflow
    async def waiting():
        first = asyncio.create_task(block())
        await asyncio.sleep(0)
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(block(), 0.1)
        await flotilla.emit("expired")
        await first

    async with node_with(waiting, threads=1) as node:
        try:
            assert (await asyncio.wait_for(anext((await node.start(waiting)).stream()), 10)).value == "expired"
        finally:
            is_free.set()


async def test_a_blocking_node_closes_from_another_loop():
    with flotilla.BlockingNode([], memory=True) as node:
        await asyncio.wait_for(asyncio.gather(node.aio.wait_closed(), node.aio.close()), 10)
        assert not node.aio.is_node


async def test_an_undo_step_that_is_at_most_once_is_not_repeated_after_a_timeout():
    attempts = []

    @flotilla.step(at_most_once=True, retry=flotilla.Retry(3, attempt_timeout=0.5))
    async def refund():
        attempts.append(None)
        await asyncio.Event().wait()

    @flotilla.workflow
    async def ordering():
        async with flotilla.compensating() as saga:
            saga.undo(refund)
            raise ValueError

    with pytest.raises(flotilla.RunFailed):
        await result_of(ordering)
    assert len(attempts) == 1
