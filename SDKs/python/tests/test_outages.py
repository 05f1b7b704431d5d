"""A node that does not answer costs a worker no step."""

import asyncio
import contextlib
import signal
import socket

import pytest

import flotilla
from support import stock_node, stock_process, until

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


async def test_a_worker_and_a_client_pass_over_several_addresses_that_hang():
    @flotilla.workflow
    async def greeting() -> str:
        return "hello"

    with stock_node() as address, contextlib.ExitStack() as stack:
        silent = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(12)]
        addresses = ",".join([*(f"127.0.0.1:{each.getsockname()[1]}" for each in silent), address])
        async with (
            asyncio.timeout(40),
            flotilla.WorkflowWorker([greeting], join=addresses, queue="shop"),
            flotilla.Client(addresses) as client,
        ):

            async def is_registered():
                return "greeting" in str(await client.request("GET", "/v1/workers"))

            await until(is_registered)
            runs = await asyncio.gather(*(client.start(greeting) for _ in range(8)))
            assert await asyncio.gather(*(run.result() for run in runs)) == ["hello"] * 8
