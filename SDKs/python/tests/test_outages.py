"""A node that does not answer costs a worker no step."""

import asyncio
import signal

import pytest

import flotilla
from support import stock_process

pytestmark = pytest.mark.flotilla


@pytest.mark.parametrize("timeout", ["heartbeat_timeout", "attempt_timeout"])
async def test_an_emit_that_waits_for_the_node_does_not_use_up_a_timeout(timeout):
    progress = flotilla.Stream("progress", int)

    @flotilla.step(retry=flotilla.Retry(attempts=1, **{timeout: 3}))
    async def work() -> str:
        node.send_signal(signal.SIGSTOP)
        asyncio.get_running_loop().call_later(4, node.send_signal, signal.SIGCONT)
        await progress.emit(1)
        return "done"

    @flotilla.workflow
    async def working() -> str:
        return await work()

    with stock_process() as (node, address):
        async with flotilla.WorkflowWorker([working], join=address, queue="shop"), flotilla.Client(address) as client:
            assert await (await client.start(working)).result(timeout=30) == "done"
