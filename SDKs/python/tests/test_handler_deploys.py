"""Deploys and rollbacks under runs that have handled messages."""

import pytest

import flotilla
from support import echo, node_with, redeploy, until_paused

pytestmark = pytest.mark.flotilla

add = flotilla.Signal("add", int)
close = flotilla.Signal("close", None)
pay = flotilla.Update("pay", int, None)


async def test_a_deploy_does_not_run_the_steps_of_a_rejected_update() -> None:
    limits, paid = [100], []

    @flotilla.workflow
    async def account() -> None:
        @pay.handle
        async def on_pay(cents: int) -> None:
            if cents > limits[-1]:
                raise ValueError("over the limit")
            await flotilla.step(paid.append)(cents)

        await close.receive()

    async with node_with(account) as node:
        run = await node.start(account)
        with pytest.raises(flotilla.Rejected):
            await run.update(pay, 500)
        await redeploy(run, lambda: limits.append(1000))
        assert "rejected" in await until_paused(run)
        assert paid == []
        limits.pop()
        await run.resume()
        await run.update(pay, 5)
    assert paid == [5]


async def test_a_strict_run_does_not_return_without_the_messages_of_a_removed_handler() -> None:
    signals = [add]

    @flotilla.workflow(strict=True)
    async def account() -> list[int]:
        seen = []
        for signal in signals:
            signal.handle(seen.append)
        await close.receive()
        return seen

    async with node_with(account) as node:
        await redeploy(run := await node.start(account, signal=(add, 1)), signals.clear)
        await run.signal(close, None)
        assert "signals to 'add'" in await until_paused(run)


async def test_a_rolled_back_patch_does_not_release_a_condition_early() -> None:
    patches = ["check"]

    @flotilla.workflow
    async def cart() -> list[int]:
        items = []

        @add.handle
        async def on_add(item: int) -> None:
            if patches and await flotilla.patched("check"):
                await echo(item)
            items.append(item)

        await flotilla.condition(lambda: len(items) == 2)
        return await echo(list(items))

    async with node_with(cart) as node:
        await redeploy(run := await node.start(cart, signal=(add, 1)), patches.clear)
        await run.signal(add, 2)
        assert "took the patch" in await until_paused(run)
        patches.append("check")
        await run.resume()
        assert await run.result(timeout=30) == [1, 2]
