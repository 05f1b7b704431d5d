"""The threads of plain `def` steps."""

import asyncio
import threading
import time

import pytest

import flotilla
from flotilla import _threads
from support import node_with, result_of

pytestmark = pytest.mark.flotilla


async def test_the_wait_for_a_thread_does_not_count_toward_an_attempts_timeouts():
    @flotilla.step(retry=flotilla.Retry(attempts=1, attempt_timeout=3, heartbeat_timeout=3))
    def upload(number: int) -> int:
        time.sleep(0.1)
        return number

    @flotilla.workflow
    async def batch() -> int:
        return sum(await asyncio.gather(*map(upload, range(40))))

    assert await result_of(batch, threads=1) == 780


async def test_abandoned_threads_free_their_slots_up_to_a_cap_that_is_logged(monkeypatch, caplog):
    monkeypatch.setattr(_threads, "ABANDONED_MAX", 3)
    released = threading.Event()

    @flotilla.step(retry=flotilla.Retry(attempts=3, attempt_timeout=1, delay=0.01))
    def call_dead_peer() -> None:
        released.wait()

    @flotilla.workflow
    async def sync() -> int:
        with pytest.raises(flotilla.StepFailed):
            await call_dead_peer()
        return await flotilla.step(lambda: 2, name="add")()

    try:
        assert await result_of(sync, threads=1) == 2
    finally:
        released.set()
    assert any("3 threads of steps that timed out are still running" in text for text in caplog.messages)


async def test_a_step_gets_no_thread_local_value_of_another_run():
    local = threading.local()

    @flotilla.step
    def swap(tenant: str) -> str | None:
        before, local.tenant = getattr(local, "tenant", None), tenant
        return before

    @flotilla.workflow
    async def serve(tenant: str) -> str | None:
        return await swap(tenant)

    async with node_with(serve, threads=1) as node:
        assert [await (await node.start(serve, name)).result() for name in "abc"] == [None] * 3
