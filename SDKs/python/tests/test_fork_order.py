"""A fork writes its streams again, and its races keep their winners."""

import asyncio

import pytest

import flotilla
from support import node_and_worker_with, node_with

pytestmark = pytest.mark.flotilla


@pytest.mark.parametrize("step_emits", [False, True])
@pytest.mark.parametrize("place", [node_with, node_and_worker_with])
async def test_a_race_of_writes_keeps_its_order_after_a_retry(place, step_emits: bool) -> None:
    errors = [ValueError("down")]

    @flotilla.step
    async def prepare() -> None:
        if errors:
            raise errors.pop()

    @flotilla.step
    async def pay() -> None:
        if step_emits:
            await flotilla.emit("paying")

    @flotilla.step
    async def ship() -> None:
        pass

    @flotilla.workflow
    async def racing() -> list[str]:
        try:
            await prepare()
        except Exception:
            for _ in range(10):
                await flotilla.emit("failed")
            raise
        order = []

        async def emit() -> None:
            for _ in range(10):
                await flotilla.emit("asking")
                order.append("emit")

        async def sleep() -> None:
            for _ in range(5):
                await flotilla.sleep(0)
                order.append("sleep")

        await asyncio.gather(sleep(), emit())
        await pay()
        await asyncio.gather(sleep(), emit())
        await ship()
        return order

    async with place(racing) as node:
        run = await node.start(racing)
        with pytest.raises(flotilla.FlotillaError, match="down"):
            await run.result()
        await run.retry()
        order = await run.result()
        fork = await run.fork("pay")
        forked = await fork.result()
        assert forked[:15] == order[:15]
        assert await (await fork.fork("ship")).result() == forked
