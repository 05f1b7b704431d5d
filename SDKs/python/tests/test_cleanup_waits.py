"""Cleanup that cancels children or waits for handlers."""

import asyncio

import pytest

import flotilla

pytestmark = pytest.mark.flotilla

block = flotilla.Signal("block", None)
fail = flotilla.Signal("fail", None)


@flotilla.workflow
async def sleeper() -> None:
    try:
        await asyncio.sleep(9_999)
    finally:
        await asyncio.sleep(1)


@pytest.mark.parametrize("replay_always", [False, True])
@pytest.mark.parametrize("wait", ["children", "handlers"])
@pytest.mark.parametrize("cause", ["cancel", "timeout", "handler"])
async def test_a_wait_in_cleanup_leaves_the_cancellation_to_the_next_call(simulate, cause, wait, replay_always) -> None:
    effects = []

    @flotilla.step
    async def note(effect: str) -> None:
        effects.append(effect)

    @flotilla.workflow
    async def order() -> None:
        # A timeout does not reach the handler, so that one has to end by itself.
        block.handle(lambda: asyncio.sleep(30) if cause == "timeout" else asyncio.Event().wait())
        fail.handle(lambda: int("x"))
        children = [await flotilla.start_child(sleeper, name=name) for name in "ab"]
        async with asyncio.timeout(5 if cause == "timeout" else None):
            try:
                # A shield delays a cancellation as a running step does.
                await flotilla.shield(asyncio.sleep(20))
            finally:
                for child in children:
                    await (child.cancel() if wait == "children" else flotilla.wait_for_handlers())
                await note("released")
            await note("after")

    async with simulate([order, sleeper], nodes=1, replay_always=replay_always) as sim:
        run = await sim.start(order, signal=(block, None))
        await sim.advance(5)
        if cause != "timeout":
            await (run.cancel() if cause == "cancel" else run.signal(fail, None))
        await sim.advance(60)
        assert effects == ["released"]
        assert (await run.describe())["status"] == ("cancelled" if cause == "cancel" else "failed")
