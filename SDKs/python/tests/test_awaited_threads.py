"""The threads that an async step awaits when it is cancelled."""

import asyncio
import threading

import pytest
from asgiref.sync import sync_to_async

import flotilla
from flotilla import _attempts
from support import node_with

pytestmark = pytest.mark.flotilla


@pytest.mark.parametrize("hangs", [False, True])
@pytest.mark.parametrize("offload", [asyncio.to_thread, lambda function: sync_to_async(function)()])
async def test_an_undo_follows_the_thread_of_a_cancelled_step_unless_that_hangs(offload, hangs, monkeypatch, caplog):
    monkeypatch.setattr(_attempts, "_THREAD_SECONDS", 0.01 if hangs else 90)
    started, released, ended, effects = threading.Event(), threading.Event(), asyncio.Event(), []

    def write():
        started.set()
        released.wait()
        effects.append("reserve")

    @flotilla.step
    async def reserve() -> None:
        asyncio.current_task().add_done_callback(lambda _: ended.set())
        await offload(write)

    @flotilla.step
    async def release() -> None:
        effects.append("release")

    @flotilla.step(retry=flotilla.Retry(attempts=1))
    def decline() -> None:
        started.wait(30)
        raise ValueError

    @flotilla.workflow
    async def saga() -> None:
        async with flotilla.compensating() as undoing:
            undoing.undo(release)
            async with asyncio.TaskGroup() as group:
                group.create_task(reserve())
                await decline()

    async with node_with(saga) as node:
        try:
            run = await node.start(saga)
            await ended.wait()
            if not hangs:
                await run.describe()
                assert [work.is_aborted for work in node._host.works.values()] == [True]
                released.set()
            with pytest.raises(flotilla.RunFailed):
                await run.result()
            assert effects == (["release"] if hangs else ["reserve", "release"])
            assert (f"reserve ({run.id}) has left a thread running" in caplog.text) == hangs
        finally:
            released.set()
