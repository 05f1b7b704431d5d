"""A replay under bad code, on a worker that the run has waited for."""

import asyncio

import pytest

import flotilla
from support import node_with, until, until_paused, until_waiting

pytestmark = pytest.mark.flotilla

item = flotilla.Signal("item", int)
close = flotilla.Signal("close", bool)


@flotilla.step
async def pack() -> None:
    pass


def worker(node, step_name):
    async def listen():
        async for _ in item:
            pass

    @flotilla.workflow(strict=True)
    async def order() -> list[int]:
        listener = asyncio.create_task(listen())
        await pack.options(name=step_name)()
        await close.receive()
        listener.cancel()
        return [await item.receive(), await item.receive()]

    return flotilla.WorkflowWorker([order], join=node.http_address, queue="shop")


async def test_the_messages_that_waited_for_a_worker_outlast_its_pause():
    async def waits_for_worker():
        return any(wait["reason"] == "worker" for wait in (await run.describe())["waits"])

    async with node_with(http="127.0.0.1:0") as node:
        async with worker(node, "pack"):
            await until_waiting(run := await node.start("order"), 2)
        await run.signal(close, True)
        await until(waits_for_worker)
        for number in (1, 2):
            await run.signal(item, number)
        async with worker(node, "renamed"):
            await until_paused(run)
        async with worker(node, "pack"):
            await run.resume()
            assert await run.result(timeout=30) == [1, 2]
