"""The Python snippets on handlers, interceptors and facts about a run. See test_guides.py."""

import asyncio
import contextlib
from unittest.mock import AsyncMock, Mock

import pytest

import flotilla
from support import echo as book

deposit = flotilla.Update("deposit", int, int)
close = flotilla.Signal("close", None)


# snippet: handlers
@flotilla.workflow
async def account(balance: int) -> int:
    closed = asyncio.Event()
    close.handle(closed.set)

    def validate(cents: int) -> None:
        if cents <= 0:
            raise ValueError("not an amount")

    @deposit.handle(validator=validate)
    async def add(cents: int) -> int:
        nonlocal balance
        await book(cents)
        balance += cents
        return balance

    await flotilla.condition(lambda: closed.is_set() or flotilla.should_continue_as_new())
    await flotilla.wait_for_handlers(stop=not closed.is_set())
    if not closed.is_set():
        await flotilla.continue_as_new(balance)
    return balance
    # end snippet


async def test_a_client_gets_the_answer_of_a_handler_later(simulate):
    async with simulate([account], nodes=1) as node:
        run = await node.start(account, 0)
        # snippet: start_update
        sent = await run.start_update(deposit, 30)  # raises Rejected
        # Later, in any process:
        balance = await run.get_update(deposit, sent.id).result(timeout=60)
        # end snippet
        await run.signal(close, None)
        assert balance == await run.result() == 30


@pytest.mark.flotilla
async def test_a_run_reads_its_headers_and_facts_inside_an_interceptor():
    log = Mock()

    @flotilla.workflow
    async def checkout(order: str) -> list:
        # snippet: headers
        # In the workflow, a handler or a step:
        tenant = flotilla.headers().get("tenant")
        # end snippet
        # snippet: facts
        run = flotilla.current_run()
        day = (run.scheduled_at or run.started_at).date()
        origin = run.parent_id or run.started_by
        # end snippet
        await flotilla.checkpoint("stage", "paid")
        return [tenant, day == run.started_at.date(), origin]

    # snippet: interceptor
    @contextlib.contextmanager
    def report_errors(call: flotilla.InterceptedCall):
        if call.is_outgoing:
            call.headers["origin"] = "shop"
        try:
            yield
        except Exception:
            log.exception("%s %s has failed", call.kind, call.name)
            raise

    node = flotilla.Node([checkout], memory=True, interceptors=[report_errors])
    # end snippet
    async with node:
        # snippet: headers
        # In a client:
        run = await node.start(checkout, "kettle", headers={"tenant": "acme"})
        # end snippet
        # snippet: await_checkpoint
        stage = await run.checkpoint("stage", str, timeout=30)
        # end snippet
        assert (stage, await run.result()) == ("paid", ["acme", True, None])
        with pytest.raises(flotilla.NotFound):
            await node.get_run("absent").signal(close, None)
    log.exception.assert_called_once()


async def test_a_parent_cancels_its_children(simulate):
    @flotilla.workflow
    async def ship_order(order: str) -> None:
        await close.receive()

    @flotilla.workflow
    async def parent(order: str) -> None:
        # snippet: cancel_child
        shipping = await flotilla.start_child(ship_order, order)
        await shipping.cancel()  # waits for its cleanup

        async with asyncio.timeout(300):  # cancels the child, too
            await flotilla.child(ship_order, order, cancel_with_caller=True)
        # end snippet

    async with simulate([parent, ship_order], nodes=1) as node:
        with pytest.raises(flotilla.RunFailed):
            await (await node.start(parent, "kettle")).result()
        assert await node.count_runs(status="cancelled") == 2


async def test_an_error_chooses_the_delay(simulate):
    class RateLimited(Exception):
        seconds = 3600

    shop = AsyncMock()
    shop.charge.side_effect = [RateLimited(), "receipt"]

    # snippet: retry_after
    def delay(error: BaseException) -> float | None:
        return error.seconds if isinstance(error, RateLimited) else None

    @flotilla.step(retry=flotilla.Retry(attempts=5, retry_after=delay))
    async def charge(order: str) -> str:
        return await shop.charge(order)
        # end snippet

    @flotilla.workflow
    async def checkout() -> float:
        await charge("kettle")
        return (await flotilla.now() - flotilla.current_run().started_at).total_seconds()

    async with simulate([checkout], nodes=1) as node:
        assert await (await node.start(checkout)).result() >= 3600


async def test_handlers_take_turns(simulate):
    @flotilla.workflow
    async def ledger() -> list[int]:
        trace: list[int] = []

        async def book(cents: int) -> int:
            trace.append(cents)
            await asyncio.sleep(3600)
            trace.append(cents)
            return cents

        # snippet: turns
        turn = asyncio.Lock()

        @deposit.handle
        async def add(cents: int) -> int:
            async with turn:
                return await book(cents)
                # end snippet

        await asyncio.sleep(86400)
        return trace

    async with simulate([ledger], nodes=1) as node:
        run = await node.start(ledger)
        for cents in (1, 2):
            await run.start_update(deposit, cents)
        assert await run.result() == [1, 1, 2, 2]
