"""A fleet that was created by mistake does not harm the real one."""

import asyncio

import pytest

import flotilla

pytestmark = pytest.mark.flotilla

ANY_PORT = "127.0.0.1:0"


async def test_a_worker_with_a_running_step_avoids_another_fleet(tmp_path):
    attempts, has_begun, may_end = [], asyncio.Event(), asyncio.Event()

    @flotilla.step
    async def work() -> None:
        attempts.append(1)
        has_begun.set()
        await may_end.wait()

    @flotilla.workflow
    async def working() -> None:
        await work()

    real = flotilla.Node(data=tmp_path / "real", http=ANY_PORT, step_grace_period="1s")
    async with asyncio.timeout(60), real, flotilla.Node(data=tmp_path / "second", http=ANY_PORT) as second:
        address = real.http_address
        async with flotilla.WorkflowWorker([working], join=f"{address},{second.http_address}", queue="shop"):
            await real.start("working", id="a")
            await has_begun.wait()
            await real.close()
            async with flotilla.Node(data=tmp_path / "real", http=address) as restarted:
                may_end.set()
                await restarted.get_run("a").result(timeout=20)
    assert attempts == [1]
