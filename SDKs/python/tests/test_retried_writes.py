"""Streams and checkpoints that a run has written between a failure and an operator's retry."""

import asyncio

import pytest

import flotilla
from flotilla.testing import replay
from support import echo, node_and_worker_with, node_with, redeploy, until, until_waiting

pytestmark = pytest.mark.flotilla

proceed = flotilla.Signal("proceed")


class Order:
    """A workflow whose `ship` fails while `pack` runs."""

    def __init__(self, body):
        self.is_down, self.done = True, "packed"
        handled = []

        @flotilla.step
        async def ship() -> None:
            if self.is_down:
                raise ValueError("down")

        @flotilla.step
        async def pack() -> None:
            async def is_handled():
                return handled

            await until(is_handled)

        async def shipping():
            try:
                await ship()
            except flotilla.StepFailed:
                handled.append(1)
                raise

        @flotilla.workflow
        async def order() -> object:
            result = await body(self, shipping, pack)
            await proceed.receive()
            await echo(1)
            await flotilla.emit("end")
            return result

        self.workflow = order

    async def retried(self, node):
        run = await node.start(self.workflow)
        with pytest.raises(flotilla.RunFailed):
            await run.result()
        self.is_down = False
        await run.retry()
        return run

    async def finish(self, run, warnings=0):
        await run.signal(proceed)
        await run.result()
        assert len((await run.describe()).get("warnings", ())) == warnings
        await replay([self.workflow], await run.history())
        return [event.value async for event in run.stream()]


async def cancelling(order, ship, pack):
    async def packing():
        await flotilla.shield(pack())
        await flotilla.emit(order.done)

    try:
        async with asyncio.TaskGroup() as group:
            group.create_task(packing())
            group.create_task(ship())
    except ExceptionGroup:
        await flotilla.emit("failed")
        await flotilla.emit("sorry")
        raise


async def continuing(order, ship, pack):
    async def shipping():
        try:
            await ship()
        except flotilla.StepFailed:
            await flotilla.emit("failed")
            raise

    async def packing():
        await pack()
        await flotilla.emit(order.done)

    for outcome in await asyncio.gather(shipping(), packing(), return_exceptions=True):
        if outcome is not None:
            raise outcome


@pytest.mark.parametrize("host", [node_with, node_and_worker_with])
@pytest.mark.parametrize(
    ("body", "expected"),
    [(cancelling, ["failed", "sorry", "packed", "end"]), (continuing, ["failed", "packed", "end"])],
)
async def test_a_branch_emits_once_beside_the_handler_of_a_retried_failure(body, expected, host):
    order = Order(body)
    async with host(order.workflow) as node:
        assert await order.finish(await order.retried(node)) == expected


@pytest.mark.parametrize("body", [cancelling, continuing])
async def test_a_later_edit_of_the_value_does_not_shift_the_stream(body):
    async def with_status(order, ship, pack):
        await body(order, ship, pack)
        await flotilla.emit("shipped")

    order = Order(with_status)
    async with node_with(order.workflow) as node:
        run = await order.retried(node)
        await redeploy(run, lambda: setattr(order, "done", "failed"))
        events = await order.finish(run)
    assert [each for each in events if each != "sorry"] == ["failed", "packed", "shipped", "end"]


async def test_a_branch_does_not_read_the_checkpoint_of_the_handler():
    async def body(order, ship, pack):
        async def packing():
            await flotilla.shield(pack())
            await flotilla.checkpoint("status", "packed")

        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(packing())
                group.create_task(ship())
        except ExceptionGroup:
            await flotilla.checkpoint("status", "failed")
            raise
        return await flotilla.latest("status")

    order = Order(body)
    async with node_with(order.workflow) as node:
        await order.finish(run := await order.retried(node))
        assert await run.result() == await run.checkpoint("status") == "packed"


async def test_a_close_by_the_handler_does_not_take_the_place_of_a_value():
    async def body(order, ship, pack):
        try:
            await cancelling(order, ship, pack)
        except ExceptionGroup:
            await flotilla.close_stream()
            raise

    order = Order(body)
    async with node_with(order.workflow) as node:
        assert await order.finish(await order.retried(node)) == ["failed", "sorry", "packed", "end"]


async def test_a_fork_of_the_retried_run_emits_each_value_once_in_all_its_replays():
    order = Order(cancelling)
    async with node_with(order.workflow) as node:
        await order.finish(run := await order.retried(node))
        fork = await run.fork("echo")
        await fork.result()
        await replay([order.workflow], await fork.history())
        assert [event.value async for event in fork.stream()] == ["packed", "end"]


async def test_the_token_that_a_branch_has_emitted_after_the_failure_replays():
    async def body(order, ship, pack):
        async def asking():
            await pack()
            await flotilla.emit((await flotilla.awakeable("answer", bool)).token)

        for outcome in await asyncio.gather(ship(), asking(), return_exceptions=True):
            if outcome is not None:
                raise outcome

    order = Order(body)
    async with node_with(order.workflow) as node:
        await until_waiting(run := await order.retried(node))
        await replay([order.workflow], await run.history())
        assert len(await order.finish(run)) == 2


async def test_a_token_does_not_take_the_place_of_one_that_the_handler_has_emitted():
    async def body(order, ship, pack):
        async def ask(question):
            await flotilla.emit([question, (await flotilla.awakeable(question, bool)).token])

        async def packing():
            await flotilla.shield(pack())
            await ask("gift")

        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(packing())
                group.create_task(ship())
        except ExceptionGroup:
            await ask("refund")
            raise

    order = Order(body)
    async with node_with(order.workflow) as node:
        *questions, _ = await order.finish(await order.retried(node))
    assert [question for question, _ in questions] == ["refund", "gift"]


@pytest.mark.parametrize("follows", ["directly", "a new step", "a handler's step"])
async def test_a_value_does_not_take_the_place_of_one_that_has_reported_a_bug(follows):
    @flotilla.step
    async def alert() -> None:
        pass

    async def body(order, ship, pack):
        await flotilla.emit("begun")
        await echo(0)
        try:
            if order.is_down:
                raise ValueError("bug")
        except ValueError:
            await flotilla.emit("failed")
            raise
        finally:
            if follows == "a handler's step" and order.is_down:
                await alert()
        if follows == "a new step":
            await echo(2)
        await flotilla.emit("packed")
        if follows == "a handler's step":
            await alert()

    order = Order(body)
    async with node_with(order.workflow) as node:
        events = await order.finish(await order.retried(node), warnings=follows == "a new step")
    assert events == ["begun", "failed", "packed", "end"]
