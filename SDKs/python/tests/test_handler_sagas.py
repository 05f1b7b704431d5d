"""Handlers that are registered inside a compensating block."""

import asyncio
import contextlib

import pytest

import flotilla
from support import node_with

pytestmark = pytest.mark.flotilla

add = flotilla.Update("add", str, str)
close = flotilla.Signal("close", None)
fail = flotilla.Signal("fail", None)


@pytest.mark.parametrize("end", ["error", "cancel", "handler", "continue"])
async def test_a_failed_saga_lets_the_step_of_its_handler_finish_and_undoes_it(end) -> None:
    effects, started, released = [], asyncio.Event(), asyncio.Event()

    @flotilla.step
    async def note(effect: str) -> None:
        if effect == "+b":
            started.set()
            while not released.is_set():
                with contextlib.suppress(asyncio.CancelledError):
                    await released.wait()
        effects.append(effect)

    @flotilla.workflow
    async def cart(is_first: bool) -> None:
        if not is_first:
            return
        async with flotilla.compensating() as saga:

            @add.handle
            async def reserve(item: str) -> str:
                await note("+" + item)
                saga.undo(note, "-" + item)
                return item

            fail.handle(lambda: int("x"))
            try:
                await close.receive()
                if end == "continue":
                    await flotilla.continue_as_new(False)
                raise ValueError("declined")
            finally:
                await flotilla.shield(flotilla.checkpoint("failing", True))

    async with node_with(cart) as node:
        run = await node.start(cart, True)
        await run.update(add, "a")
        await run.start_update(add, "b")
        await started.wait()
        await (run.cancel() if end == "cancel" else run.signal(fail if end == "handler" else close, None))
        await run.checkpoint("failing")
        released.set()
        with contextlib.suppress(flotilla.RunFailed, flotilla.RunCancelled):
            await run.result()
    assert effects == ["+a", "+b", "-b"] + ([] if end == "continue" else ["-a"])


async def test_the_next_attempt_of_nested_sagas_gets_the_later_messages_after_a_crash(simulate) -> None:
    effects = []
    note = flotilla.step(effects.append)

    async def attempt(name: str) -> None:
        async def reserve(item: str) -> str:
            outer.undo(note, name + item)
            try:
                await asyncio.Event().wait()
            finally:
                await flotilla.shield(close.receive())

        with contextlib.suppress(ValueError):
            async with flotilla.compensating() as outer:
                async with flotilla.compensating():
                    add.handle(reserve)
                    await fail.receive()
                raise ValueError("declined")

    @flotilla.workflow
    async def cart() -> None:
        await attempt("1")
        await attempt("2")

    async with simulate([cart], nodes=1) as sim:
        run = await sim.start(cart)
        await run.start_update(add, "a")
        await run.signal(fail, None)
        await run.start_update(add, "b")
        await sim.crash(node := (await sim.running_nodes())[0])
        await sim.restart(node)
        assert effects == []
        for signal in close, fail, close:
            await run.signal(signal, None)
        await run.result()
    assert effects == ["1a", "2b"]


async def test_a_successful_saga_removes_its_handler_and_lets_a_running_one_finish(simulate) -> None:
    undone = []
    release = flotilla.step(undone.append)

    async def attempt(name: str) -> None:
        async with flotilla.compensating() as saga:

            @add.handle
            async def reserve(item: str) -> str:
                await asyncio.sleep(20)
                saga.undo(release, item)
                return name + item

            await asyncio.sleep(5)

    @flotilla.workflow
    async def cart() -> None:
        for name in "12":
            await attempt(name)
            await asyncio.sleep(60)

    async with simulate([cart], nodes=1) as sim:
        run = await sim.start(cart)
        assert [await run.update(add, item) for item in "ab"] == ["1a", "2b"]
        await run.result()
    assert undone == []


async def test_a_saga_inside_a_shield_refuses_only_the_handlers_of_signals(simulate) -> None:
    async def cleanup() -> None:
        close.handle(lambda: None)
        async with flotilla.compensating():
            add.handle(lambda item: item)
            fail.handle(lambda: None)

    @flotilla.workflow
    async def cart() -> None:
        async with flotilla.compensating():
            with pytest.raises(flotilla.WrongState, match=r"signal 'fail'.*inside a shield"):
                await flotilla.shield(cleanup())

    async with simulate([cart], nodes=1) as sim:
        await (await sim.start(cart)).result()


async def test_a_handler_from_outside_a_saga_cannot_register_its_undo_steps(simulate) -> None:
    @flotilla.workflow
    async def cart() -> None:
        add.handle(lambda item: saga.undo(flotilla.step(len), item) or item)
        async with flotilla.compensating() as saga:
            await close.receive()

    async with simulate([cart], nodes=1) as sim:
        with pytest.raises(flotilla.Rejected, match="register the handler inside"):
            await (await sim.start(cart)).update(add, "a")


@pytest.mark.parametrize("shields", [0, 1, 3])
async def test_a_wait_for_handlers_does_not_keep_the_cancellation_from_a_blocked_one(simulate, shields) -> None:
    async def wait(depth: int) -> None:
        await (flotilla.shield(wait(depth - 1)) if depth else flotilla.wait_for_handlers())

    @flotilla.workflow
    async def order() -> None:
        close.handle(asyncio.Event().wait)
        try:
            await fail.receive()
        finally:
            await wait(shields)

    async with simulate([order]) as sim:
        run = await sim.start(order, signal=(close, None))
        await sim.advance(5)
        await run.cancel()
        await sim.advance(60)
        assert (await run.describe())["status"] == "cancelled"
