"""The Python snippets of the guides on messages and children. See test_guides.py."""

import asyncio
from datetime import timedelta

import pytest

import flotilla

# snippet: signal
approval = flotilla.Signal("approval", str)
# end snippet


async def test_a_signal_reaches_the_run(simulate):
    @flotilla.workflow
    async def review() -> str:
        # snippet: signal
        # In the workflow:
        approver = await approval.receive(timeout=timedelta(days=1))  # raises TimedOut
        # end snippet
        return approver

    async with simulate([review]) as node:
        run = await node.start(review, id="order-17")
        # snippet: signal
        # In a client:
        await node.get_run("order-17").signal(approval, "ann", sender="desk", number=1)
        # end snippet
        assert await run.result() == "ann"


async def test_a_query_sees_an_update(simulate):
    # snippet: update
    change_quantity = flotilla.Update("change_quantity", int, int)
    state = flotilla.Query("state", None, int)
    # end snippet

    @flotilla.workflow
    async def cart(quantity: int) -> None:
        # snippet: update
        # In the workflow:
        state.answer(lambda: quantity)
        request = await change_quantity.receive()
        if request.input > 0:
            quantity = request.input
            await request.reply(quantity)
        else:
            await request.reject("not a quantity")
        # end snippet

    async with simulate([cart]) as node:
        run = await node.start(cart, 1)
        # snippet: update
        # In a client:
        changed = await run.update(change_quantity, 12, id="u-5")
        now = await run.query(state)
        # end snippet
        assert changed == now == 12


@pytest.mark.flotilla
async def test_a_token_resolves_an_awakeable():
    tokens = asyncio.Queue()

    @flotilla.step
    async def send_invoice(token: str) -> None:
        tokens.put_nowait(token)

    @flotilla.workflow
    async def invoice() -> int:
        # snippet: awakeable
        # In the workflow:
        payment = await flotilla.awakeable("payment", int, timeout=600)
        await send_invoice(payment.token)
        paid = await payment.result()
        # end snippet
        return paid

    async with flotilla.Node([invoice], memory=True) as node:
        run = await node.start(invoice)
        token = await asyncio.wait_for(tokens.get(), 60)
        # snippet: awakeable
        # In a client:
        await node.resolve(token, 4200)
        # end snippet
        assert await run.result() == 4200


async def test_a_client_reads_a_stream(simulate):
    # snippet: stream
    progress = flotilla.Stream("progress", int)
    # end snippet

    @flotilla.workflow
    async def import_file() -> None:
        # snippet: stream
        # In the workflow, or in a step:
        await progress.emit(17)
        # end snippet

    shown = []
    show = shown.append
    async with simulate([import_file]) as node:
        run = await node.start(import_file)
        # snippet: stream
        # In a client:
        async for event in run.stream(progress):
            show(event.value)
        # end snippet
    assert shown == [17]


async def test_a_parent_signals_its_child_and_gets_its_result(simulate):
    @flotilla.workflow
    async def ship_order(order: str) -> str:
        return f"{order} for {await approval.receive()}"

    @flotilla.workflow
    async def parent(order: str) -> str:
        # snippet: child
        shipping = await flotilla.start_child(ship_order, order, when_parent_ends="cancel")
        await approval.send(shipping.id, "ann")  # or to any other run
        parcel = await shipping.result()
        # end snippet
        return parcel

    async with simulate([parent, ship_order]) as node:
        assert await (await node.start(parent, "kettle")).result() == "kettle for ann"


async def test_the_next_execution_gets_the_balance(simulate):
    deposit, batch_size = flotilla.Signal("deposit", int), 1

    @flotilla.workflow
    async def account(balance: int) -> int:
        if balance:
            return balance
        # snippet: continue
        for _ in range(batch_size):
            balance += await deposit.receive()
        await flotilla.continue_as_new(balance)
        # end snippet

    async with simulate([account]) as node:
        assert await (await node.start(account, 0, signal=(deposit, 5))).result() == 5
