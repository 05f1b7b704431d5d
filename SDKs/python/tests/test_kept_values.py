"""Checkpoints and streams that keep only their last values."""

import asyncio
import logging
import urllib.request
from typing import Any

import pytest

import flotilla
from flotilla import testing
from flotilla.errors import InvalidInput, InvalidPage
from support import node_with, redeploy, result_of, stock_node, until, until_paused, until_waiting
from test_workers import worker_with

pytestmark = pytest.mark.flotilla

go = flotilla.Signal("go", bool)
typed = flotilla.Stream("typed", int)


@pytest.fixture(autouse=True)
def info_lines(caplog: pytest.LogCaptureFixture) -> None:
    """`worker_with` waits for a line of this level."""
    caplog.set_level(logging.INFO, "flotilla.node")


async def record(keep_last: int | None, numbers: range = range(5)) -> None:
    for number in numbers:
        await flotilla.checkpoint("count", number, keep_last=keep_last)
        await flotilla.emit(number, keep_last=keep_last)
        await typed.emit(number, keep_last=keep_last)


async def assert_keeps(run: flotilla.Run[Any], values: list[int]) -> None:
    assert await run.checkpoints("count") == values
    assert [event.value async for event in run.stream()] == values
    assert [event.value async for event in run.stream(typed)] == values


@flotilla.step
async def async_step(keep_last: int | None) -> None:
    await record(keep_last)


@flotilla.step
def plain_step(keep_last: int | None) -> None:
    flotilla.current_step().run(record(keep_last))


@pytest.mark.parametrize("write", [record, async_step, plain_step], ids=["function", "async step", "plain step"])
@pytest.mark.parametrize(("keep_last", "kept"), [(1, [4]), (None, [3, 4]), (3, [2, 3, 4])])
async def test_keep_last_overrides_the_default_of_the_node(write: Any, keep_last: int | None, kept: list[int]) -> None:
    @flotilla.workflow
    async def counts() -> None:
        await write(keep_last)

    async with node_with(counts, keep_values=2, run_cache=64 << 20) as node:
        run = await node.start(counts)
        await run.result()
        await assert_keeps(run, kept)
        history = await run.history()
    await flotilla.testing.replay([counts], history)


@pytest.mark.parametrize("count", [0, -1, 1.5])
async def test_keep_last_must_be_a_positive_whole_number(count: Any) -> None:
    @flotilla.workflow
    async def refused() -> str:
        try:
            await record(count)
        except InvalidInput as error:
            return str(error)
        return "accepted"

    assert "keepLast" in await result_of(refused)


async def test_a_reader_whose_next_value_was_dropped_gets_invalid_page() -> None:
    @flotilla.workflow
    async def outruns() -> None:
        await flotilla.emit(-1)
        await go.receive()
        await record(2)

    async with node_with(outruns) as node:
        run = await node.start(outruns)
        events = run.stream()
        assert (await anext(events)).value == -1
        await run.signal(go, True)
        await run.result()
        with pytest.raises(InvalidPage):
            await anext(events)


async def test_the_default_of_the_node_applies_on_a_worker_before_and_after_a_replay() -> None:
    reads: list[int | None] = []

    @flotilla.workflow
    async def counts() -> None:
        await record(None)
        for number in range(8):
            await flotilla.checkpoint("own", number, keep_last=1)
            await flotilla.checkpoint("read", number)
            if number == 3:
                reads.append(await flotilla.latest("read", int))
        await go.receive()
        await record(None, range(5, 8))

    async with node_with(http="127.0.0.1:0", keep_values=2) as node:
        assert node.http_address
        async with worker_with(node.http_address, counts) as worker:
            run = await worker.start(counts)
            await until_waiting(run)
            assert await run.checkpoints("count") == [3, 4]
            await redeploy(run)
            await run.signal(go, True)
            await run.result()
            assert set(reads) == {3}
            assert len(reads) > 1
            await assert_keeps(run, [6, 7])
            assert await run.checkpoints("own") == [7]
            assert await run.checkpoints("read") == [3, 4, 5, 6, 7]


@flotilla.step
async def read_count() -> int | None:
    return await flotilla.latest("count", int)


async def test_a_step_on_a_worker_reads_the_value_that_the_function_has_just_written() -> None:
    @flotilla.workflow
    async def reads_back() -> list[int | None]:
        reads = []
        for number in range(40):
            await flotilla.checkpoint("count", number)
            reads.append(await read_count())
        return reads

    with stock_node() as address:
        async with worker_with(address, reads_back) as worker:
            for run in [await worker.start(reads_back) for _ in range(16)]:
                assert await run.result() == list(range(40))


async def test_a_reader_can_skip_dropped_values_and_a_browser_is_notified() -> None:
    @flotilla.workflow
    async def outruns() -> None:
        await flotilla.emit(-1)
        await go.receive()
        await record(2)

    with stock_node() as address:
        async with worker_with(address, outruns) as worker:
            run = await worker.start(outruns, id="a")
            events = run.stream(after="~")
            first = await anext(events)
            await run.signal(go, True)
            await run.result()
            assert [event.value async for event in events] == [3, 4]
            headers = {"Accept": "text/event-stream", "Last-Event-ID": first.position}
            request = urllib.request.Request(f"http://{address}/v1/workflows/a/stream", headers=headers)
            with await asyncio.to_thread(urllib.request.urlopen, request) as response:
                assert b"event: dropped\ndata: {}\n\nid: 1.4\ndata: 3\n" in response.read()


async def test_a_history_replays_although_only_the_handler_of_a_retried_failure_wrote_a_value() -> None:
    errors = [ValueError("down")]

    @flotilla.step
    async def call() -> None:
        if errors:
            raise errors.pop()

    @flotilla.workflow
    async def reporting() -> None:
        await flotilla.checkpoint("state", "started")
        try:
            await call()
        except Exception:
            await flotilla.checkpoint("state", "failing")
            await flotilla.checkpoint("state", "failed")
            raise

    async with node_with(reporting) as node:
        run = await node.start(reporting)
        with pytest.raises(flotilla.FlotillaError, match="down"):
            await run.result()
        await run.retry()
        await run.result()
        await testing.replay([reporting], await run.history())


@pytest.mark.parametrize("strict", [False, True])
async def test_a_retry_that_reads_a_dropped_value_is_reported(strict: bool) -> None:
    errors = [ValueError("down")]

    @flotilla.step
    async def call() -> None:
        if errors:
            raise errors.pop()

    @flotilla.workflow(strict=strict)
    async def pricing() -> int | None:
        await flotilla.checkpoint("price", 10, keep_last=1)
        try:
            await call()
        except Exception:
            await flotilla.checkpoint("price", 0, keep_last=1)
            raise
        return await flotilla.latest("price", int)

    async with node_with(pricing) as node:
        run = await node.start(pricing)
        with pytest.raises(flotilla.FlotillaError, match="down"):
            await run.result()
        await run.retry()
        if strict:
            assert "whose value 0 was dropped" in await until_paused(run)
            await run.resume(accept=True)
        assert await run.result() == 10
        assert "after its value was dropped" in str((await run.describe()).get("warnings"))


async def test_a_step_of_a_fork_is_not_retried_for_a_dropped_value() -> None:
    attempts = []

    @flotilla.step(retry=flotilla.Retry(attempts=2))
    async def page() -> None:
        attempts.append(None)
        await flotilla.checkpoint("cursor", (await flotilla.latest("cursor", int) or 0) + 1, keep_last=1)

    @flotilla.workflow
    async def paging() -> None:
        for _ in range(3):
            await page()

    async with node_with(paging) as node:
        run = await node.start(paging)
        await run.result()
        with pytest.raises(flotilla.FlotillaError, match="dropped before the fork"):
            await (await run.fork("page#1")).result()
        assert len(attempts) == 4


async def test_a_reader_of_checkpoints_gets_no_gap_and_no_empty_page_while_values_are_dropped() -> None:
    @flotilla.workflow
    async def counting() -> None:
        for number in range(3000):
            await flotilla.checkpoint("many", number, keep_last=150)
            await flotilla.checkpoint("few", number, keep_last=3)

    async with node_with(counting) as node:
        run = await node.start(counting, id="a")
        values = await until(lambda: run.checkpoints("few", int))
        while values[-1] < 2999:
            values = await run.checkpoints("many", int)
            assert values == list(range(values[0], values[-1] + 1))
            page = await node.request("GET", "/v1/workflows/a/checkpoints/few", query={"limit": 1})
            assert len(page["checkpoints"]) == 1
