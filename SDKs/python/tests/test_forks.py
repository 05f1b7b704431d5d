"""What a fork or a retried run keeps of its history."""

import asyncio
import time

import pytest

import flotilla
from support import echo, node_with, redeploy

pytestmark = pytest.mark.flotilla

proceed = flotilla.Signal("proceed")


def failing_once():
    outcomes = [ConnectionError()]

    @flotilla.step
    async def charge():
        if outcomes:
            raise outcomes.pop()

    return charge


async def retried(node, workflow):
    with pytest.raises(flotilla.RunFailed):
        await (run := await node.start(workflow)).result()
    await run.retry()
    return run


async def values_after_replay(run):
    await redeploy(run)
    await run.signal(proceed, None)
    return [event.value async for event in run.stream()]


async def test_a_retried_run_emits_a_value_that_the_handler_of_its_failure_has_emitted_too():
    charge = failing_once()

    @flotilla.workflow
    async def paying():
        try:
            await charge()
        finally:
            await flotilla.emit("tried")
        await proceed.receive()

    async with node_with(paying) as node:
        assert await values_after_replay(await retried(node, paying)) == ["tried", "tried"]


async def test_a_fork_of_a_retried_run_emits_each_value_once():
    charge = failing_once()

    @flotilla.workflow
    async def paying():
        try:
            await charge()
        except flotilla.StepFailed:
            await flotilla.emit("failed")
            raise
        await echo(None)
        await flotilla.emit("paid")
        await proceed.receive()
        await flotilla.emit("shipped")

    async with node_with(paying) as node:
        await values_after_replay(run := await retried(node, paying))
        assert await values_after_replay(await run.fork("echo")) == ["paid", "shipped"]


async def test_the_replay_of_a_retried_run_ends_although_no_call_takes_the_records_of_its_handler():
    charge = failing_once()

    @flotilla.workflow
    async def paying():
        try:
            await charge()
        except flotilla.StepFailed:
            await echo("alert")
            raise
        return flotilla.is_replaying()

    async with node_with(paying) as node:
        assert await (await retried(node, paying)).result() is False


async def test_the_tokens_in_the_values_that_a_fork_keeps_lead_to_the_fork():
    links = flotilla.Stream("links", str)

    @flotilla.step
    async def remind(token: str) -> None:
        await links.emit(f"/again/{token}?now")

    @flotilla.workflow
    async def review() -> bool:
        decision = await flotilla.awakeable("decision", bool)
        await links.emit(decision.token)
        await remind(decision.token)
        await echo(1)
        await links.close()
        return await decision.result()

    async with node_with(review) as node:
        run = await node.start(review)
        own = [each.value async for each in run.stream(links)]
        fork = await run.fork("echo", id="a fork with a long name")
        token, link = [each.value async for each in fork.stream(links)]
        assert link == f"/again/{token}?now"
        await node.resolve(token, True)
        await node.resolve(own[0], False)
        assert [await fork.result(timeout=10), await run.result(timeout=10)] == [True, False]


async def test_a_fork_that_sends_its_token_again_waits_for_a_new_answer():
    @flotilla.workflow
    async def approving():
        answer = await flotilla.awakeable("approval")
        await flotilla.now()
        await flotilla.emit(await echo(answer.token))
        return await answer.result()

    async def result_after(answer, run):
        await node.resolve((await anext(run.stream())).value, answer)
        return await run.result()

    async with node_with(approving) as node:
        assert await result_after("no", run := await node.start(approving)) == "no"
        assert await result_after("yes", await run.fork("echo")) == "yes"


@pytest.mark.parametrize("is_received", [False, True])
async def test_a_fork_does_not_inherit_an_answer_that_came_during_the_step_that_it_repeats(is_received):
    @flotilla.step
    async def ask(token: str):
        await node.resolve(token, flotilla.current_run().id)

    @flotilla.workflow
    async def approving():
        answer = await flotilla.awakeable("approval")
        await flotilla.now()
        await ask(answer.token)
        return await answer.result() if is_received or flotilla.current_run().id == "fork" else None

    async with node_with(approving) as node:
        await (run := await node.start(approving, id="source")).result()
        assert await (await run.fork("ask", id="fork")).result(timeout=10) == "fork"


async def test_a_fork_does_not_apply_an_inherited_update_again():
    deposit = flotilla.Update("deposit", int, int)

    @flotilla.workflow
    async def saving():
        total = 0
        async for request in deposit:
            total += request.input
            await request.reply(total)
            await flotilla.emit(await echo(total))

    async with node_with(saving) as node:
        await (run := await node.start(saving)).update(deposit, 5, id="first")
        await anext(run.stream())
        fork = await run.fork("echo")
        assert await fork.update(deposit, 5, id="first") == 5
        assert await fork.update(deposit, 1, id="second") == 6


async def test_a_retry_does_not_repeat_an_object_call_whose_reply_is_forgotten():
    counter = flotilla.Object("counter", initial=0)

    @counter.method
    def add(count: flotilla.State[int], amount: int) -> None:
        count.value += amount

    @flotilla.step
    async def prepare():
        # This stands for an attempt whose node was lost before it had recorded the reply.
        await node.call(add, "page", 1, id=flotilla.current_step().idempotency_key.replace("prepare", "counter.add"))
        # An object drops all but 1,000 replies after every 500 calls.
        for _ in range(16):
            await asyncio.gather(*(node.call(add, "page", 0) for _ in range(100)))

    @flotilla.workflow
    async def counting():
        await prepare()
        await flotilla.call(add, "page", 1)

    async with node_with(counting, counter) as node:
        run = await retried(node, counting)
        with pytest.raises(flotilla.RunFailed, match="outcomeUnknown"):
            await run.result()
        assert await node.state(counter, "page") == 1


async def test_a_fork_starts_the_timeout_around_its_step_over():
    @flotilla.workflow
    async def shipping() -> str:
        async with asyncio.timeout(60):
            await echo(1)
            await flotilla.sleep(1)
        return "shipped"

    async with flotilla.testing.Simulation([shipping]) as sim:
        await (run := await sim.start(shipping)).result()
        await sim.advance(120)
        assert await (await run.fork("echo")).result() == "shipped"


async def test_a_fork_warns_that_it_keeps_the_cleanup_of_a_retried_failure():
    outages = [OSError("down")]

    @flotilla.step
    async def charge() -> None:
        if outages:
            raise outages.pop()

    @flotilla.workflow
    async def charging() -> None:
        try:
            await charge()
        finally:
            await echo("unlock")

    async with node_with(charging) as node:
        with pytest.raises(flotilla.RunFailed):
            await (run := await node.start(charging)).result()
        await run.retry()
        await run.result()
        assert "echo#0 out of order" in str((await (await run.fork("charge")).describe()).get("warnings"))


@pytest.mark.parametrize("fails", [False, True])
async def test_a_fork_keeps_the_answer_to_an_archived_or_failed_step(fails):
    @flotilla.step
    async def ask(token: str) -> str:
        await node.resolve(token, "yes")
        if fails:
            raise ValueError("sent, but not confirmed")
        return "x" * 40_000

    @flotilla.workflow
    async def approving():
        answer = await flotilla.awakeable("approval")
        await asyncio.gather(ask(answer.token), return_exceptions=True)
        await echo(1)
        return await answer.result()

    async with node_with(approving) as node:
        await (run := await node.start(approving)).result()
        assert await (await run.fork("echo")).result(timeout=10) == "yes"


async def test_a_fork_of_a_busy_run_has_the_values_of_every_step_that_it_inherits():
    has_failed, is_forked = asyncio.Event(), asyncio.Event()

    @flotilla.step(retry=flotilla.Retry(attempts=2, max_delay=0.01))
    async def charge():
        if outcomes:
            raise outcomes.pop()
        has_failed.set()
        await is_forked.wait()

    @flotilla.step
    async def announce(number: int):
        await has_failed.wait()
        await flotilla.emit(number)

    async def announce_all():
        for number in range(60):
            await announce(number)

    @flotilla.step
    async def prepare():
        # A long history widens the time between a fork's read of its source and its command.
        for _ in range(1_500):
            await flotilla.checkpoint("padding", "x" * 1_000)

    @flotilla.workflow
    async def busy():
        await prepare()
        await asyncio.gather(charge(), announce_all())

    outcomes = [ConnectionError()]
    async with node_with(busy) as node:
        run = await node.start(busy)
        await has_failed.wait()
        forks = [await run.fork("charge") for _ in range(8)]
        is_forked.set()
        for fork in forks:
            assert [event.value async for event in fork.stream()] == list(range(60))


async def test_a_fork_from_a_step_that_a_timeout_has_cancelled_starts_that_timeout_over():
    @flotilla.step
    async def ship() -> str:
        if is_broken:
            await asyncio.Event().wait()
        return "shipped"

    @flotilla.workflow
    async def shipping() -> str:
        async with asyncio.timeout(1):
            return await ship()

    is_broken = True
    async with flotilla.Node([shipping], memory=True) as node:
        with pytest.raises(flotilla.RunFailed):
            await (run := await node.start(shipping)).result()
        is_broken = False
        assert await (await run.fork("ship")).result() == "shipped"


@pytest.mark.parametrize("order", [1, -1])
async def test_such_a_fork_does_not_repeat_an_at_most_once_step_that_the_timeout_has_interrupted(order):
    @flotilla.step(at_most_once=True)
    async def charge() -> None:
        charges.append("charge")
        await asyncio.Event().wait()

    @flotilla.step
    async def ship() -> None:
        await asyncio.Event().wait()

    @flotilla.workflow
    async def shipping() -> None:
        async with asyncio.timeout(1):
            await asyncio.gather(*(each() for each in [charge, ship][::order]))

    charges = []
    async with flotilla.Node([shipping], memory=True) as node:
        with pytest.raises(flotilla.RunFailed):
            await (run := await node.start(shipping)).result()
        with pytest.raises(flotilla.RunFailed):
            await (await run.fork("ship")).result()
    assert charges == ["charge"]


@pytest.mark.parametrize("limits", [(1, 60), (60, 1), (1, 1)])
@pytest.mark.parametrize("before", ["a step", "a child", "a running child"])
async def test_such_a_fork_restarts_nested_timeouts_and_repeats_no_earlier_work(limits, before):
    @flotilla.step
    async def pack() -> None:
        effects.append("pack")

    @flotilla.step
    async def ship() -> None:
        if is_broken:
            await asyncio.Event().wait()
        effects.append("ship")

    @flotilla.workflow
    async def packing() -> None:
        await pack()
        if before == "a running child":
            await proceed.receive()

    @flotilla.workflow
    async def shipping() -> None:
        if before == "a running child":
            await flotilla.start_child(packing, when_parent_ends="abandon")
        else:
            await (pack() if before == "a step" else flotilla.child(packing))
        async with asyncio.timeout(limits[0]), asyncio.timeout(limits[1]):
            await ship()

    effects, is_broken = [], True
    async with flotilla.Node([shipping, packing], memory=True) as node:
        with pytest.raises(flotilla.RunFailed):
            await (run := await node.start(shipping)).result()
        is_broken = False
        await (await run.fork("ship")).result(timeout=10)
    assert effects == ["pack", "ship"]


async def test_a_fork_restarts_a_timeout_that_has_expired_while_its_step_ran_to_its_end():
    @flotilla.step
    def pack() -> None:
        effects.append("pack")
        while is_slow and not flotilla.current_step().is_cancelled:
            time.sleep(0.01)

    @flotilla.step
    def ship() -> None:
        effects.append("ship")

    @flotilla.workflow
    async def shipping() -> None:
        async with asyncio.timeout(2):
            await pack()
            await ship()

    effects, is_slow = [], True
    async with flotilla.Node([shipping], memory=True) as node:
        with pytest.raises(flotilla.RunFailed):
            await (run := await node.start(shipping)).result()
        is_slow = False
        await (await run.fork("pack")).result(timeout=10)
    assert effects == ["pack", "pack", "ship"]


async def test_such_a_fork_warns_of_a_step_that_a_saga_has_undone():
    @flotilla.step
    async def note(effect: str) -> None:
        if is_broken and effect == "ship":
            await asyncio.Event().wait()
        effects.append(effect)

    @flotilla.workflow
    async def shipping() -> None:
        async with asyncio.timeout(1), flotilla.compensating() as saga:
            saga.undo(note.options(name="refund"), "refund")
            await note.options(name="charge")("charge")
            await note.options(name="ship")("ship")

    effects, is_broken = [], True
    async with flotilla.Node([shipping], memory=True) as node:
        with pytest.raises(flotilla.RunFailed):
            await (run := await node.start(shipping)).result()
        is_broken = False
        await (fork := await run.fork("ship")).result(timeout=10)
        assert "from charge#0 on, which its source has undone" in (await fork.describe())["warnings"][0]
        effects.clear()
        await (await run.fork("charge")).result(timeout=10)
    assert effects == ["charge", "ship"]


async def test_a_fork_from_a_cancelled_step_keeps_what_has_followed_another_timeout():
    @flotilla.step
    async def ship() -> None:
        await asyncio.Event().wait()

    @flotilla.workflow
    async def shipping() -> int:
        task = asyncio.create_task(ship())
        await asyncio.wait([task], timeout=1)
        deposit = await flotilla.Signal("deposit", int).receive()
        task.cancel()
        await asyncio.wait([task])
        return deposit

    async with flotilla.testing.Simulation([shipping]) as sim:
        run = await sim.start(shipping)
        await sim.advance(2)
        await run.signal("deposit", 100)
        await run.result()
        assert await (await run.fork("ship")).result(timeout=10) == 100
