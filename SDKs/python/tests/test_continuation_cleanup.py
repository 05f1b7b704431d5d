"""Cleanup that waits for a message does not keep a run from continuing as new."""

import asyncio

import pytest

import flotilla
from support import echo, node_with, redeploy, until, until_paused

pytestmark = pytest.mark.flotilla

ack = flotilla.Signal("ack")


@pytest.mark.parametrize("wait", ["open", "open without a limit", "new", "condition"])
async def test_cleanup_continues_after_a_wait_for_a_message(wait, caplog):
    unlocked = []

    @flotilla.step
    async def unlock(reason: str) -> None:
        unlocked.append(reason)

    async def clean_up():
        try:
            if wait == "condition":
                await flotilla.condition(lambda: False)
            await ack.receive(timeout=None if wait == "open without a limit" else 3600)
        except TimeoutError:
            await unlock("timeout")
        except flotilla.FlotillaError:
            await unlock("refusal")

    @flotilla.workflow
    async def locking(is_next: bool) -> None:
        if is_next:
            return
        branch = asyncio.ensure_future(flotilla.shield(clean_up())) if wait.startswith("open") else None
        try:
            await echo(1)
            await flotilla.continue_as_new(True)
        finally:
            if branch is None:
                await flotilla.shield(clean_up())

    async with node_with(locking) as node:
        await (await node.start(locking, False, id="a")).result(timeout=10)
        await flotilla.testing.replay([locking], await node.get_run("a~1").history())
    assert unlocked == ["timeout" if wait in ("open", "new") else "refusal"]
    assert "cleanup could not wait" in caplog.text


async def test_cleanup_gets_the_answer_of_its_awakeable_and_the_lock_of_a_listener():
    answers = []

    @flotilla.step
    async def ask(token: str) -> None:
        await node.resolve(token, "paid")

    @flotilla.step
    async def note(answer: str) -> None:
        answers.append(answer)

    async def listen(lock, is_ending):
        async with lock:
            await is_ending.wait()
            await ack.receive()

    async def clean_up(lock):
        async with lock:
            payment = await flotilla.awakeable("payment")
            await ask(payment.token)
            await note(await payment.result(timeout=3600))

    @flotilla.workflow
    async def paying(is_next: bool) -> None:
        if is_next:
            return
        lock, is_ending = asyncio.Lock(), asyncio.Event()
        listener = asyncio.create_task(listen(lock, is_ending))
        try:
            await flotilla.continue_as_new(True)
        finally:
            is_ending.set()
            await flotilla.shield(clean_up(lock))
            listener.cancel()

    async with node_with(paying) as node:
        await (await node.start(paying, False)).result(timeout=10)
    assert answers == ["paid"]


@pytest.mark.parametrize("last_policy", ["always", "ifUnsuccessful"])
async def test_every_signal_with_start_is_handled_although_each_successor_continues_as_new(last_policy):
    handled, are_sent = [], asyncio.Event()

    @flotilla.step
    async def handle(number: int) -> None:
        await are_sent.wait()
        handled.append(number)

    @flotilla.workflow
    async def handling(is_wrapping_up: bool) -> None:
        if not is_wrapping_up:
            await handle(await ack.receive())
            await flotilla.continue_as_new(True)

    async with node_with(handling) as node:
        for number, policy in enumerate(["always"] * 3 + [last_policy]):
            run = await node.start(
                handling, False, id="a", signal=(ack, number), options=flotilla.StartOptions(reuse_id=policy)
            )
        are_sent.set()
        await run.result()
    assert handled == [0, 1, 2, 3]


async def test_a_rollback_to_an_announced_continuation_does_not_drop_a_later_signal():
    batch = [1]

    @flotilla.workflow
    async def batching() -> None:
        try:
            for _ in range(batch[-1]):
                await ack.receive()
            await flotilla.continue_as_new()
        finally:
            await flotilla.shield(flotilla.sleep(3600))

    async def has(text):
        return text in str(await run.describe())

    async def has_two_receipts():
        return sum(event["kind"] == "receipt" for event in (await run.history())["events"]) == 2

    async with node_with(batching) as node:
        run = await node.start(batching, signal=(ack, 1))
        await until(lambda: has("$continuing"))
        await redeploy(run, lambda: batch.append(3))
        await run.signal(ack, 2)
        await until(has_two_receipts)
        await redeploy(run, lambda: batch.append(1))
        assert "the last 1 of the run's signals" in await asyncio.wait_for(until_paused(run), 10)
