"""A query handler that does not return."""

import asyncio
import threading

import pytest

import flotilla
from support import stock_node

pytestmark = pytest.mark.flotilla


async def test_a_query_whose_handler_blocks_fails_and_frees_its_slot():
    progress, gate = flotilla.Query("progress", None, bool), threading.Event()

    @flotilla.workflow
    async def locking() -> str:
        progress.answer(lambda: gate.wait(20))
        return "done"

    def ask():
        with flotilla.BlockingClient(address) as client:
            run = client.start(locking)
            run.result(timeout=30)
            with pytest.raises(flotilla.Rejected, match="'progress' has not returned"):
                run.query(progress)
            gate.set()
            return client.start(locking).result(timeout=30)

    with stock_node() as address:
        async with flotilla.WorkflowWorker([locking], join=address, queue="shop", concurrency=1):
            assert await asyncio.to_thread(ask) == "done"
