"""A client whose first address accepts requests and cannot serve them."""

import asyncio
import contextlib

import pytest

import flotilla
from support import stock_node

pytestmark = pytest.mark.flotilla


@flotilla.workflow
async def greeting() -> str:
    return "hello"


async def cut_off_node(reader, writer):
    with contextlib.closing(writer), contextlib.suppress(ConnectionError, asyncio.IncompleteReadError):
        head = await reader.readuntil(b"\r\n\r\n")
        if b"/health/" in head:
            status = 503 if b"/health/ready" in head else 200
            writer.write(b"HTTP/1.1 %d \r\nContent-Length: 0\r\nConnection: close\r\n\r\n" % status)
        await reader.read()


async def test_a_client_with_short_deadlines_leaves_a_node_that_is_cut_off():
    with stock_node() as address:
        async with (
            await asyncio.start_server(cut_off_node, "127.0.0.1", 0) as server,
            flotilla.WorkflowWorker([greeting], join=address, queue="shop"),
            flotilla.Client(f"127.0.0.1:{server.sockets[0].getsockname()[1]},{address}") as client,
        ):
            run = None
            async with asyncio.timeout(20):
                while run is None:
                    with contextlib.suppress(TimeoutError):
                        run = await asyncio.wait_for(client.start(greeting, id="one"), 1)
            assert await run.result() == "hello"
