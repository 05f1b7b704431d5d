"""An operator's retry of branches that have failed together."""

import asyncio
import contextlib

import pytest

import flotilla
from flotilla.testing import replay
from support import echo, node_with, until, until_paused

pytestmark = pytest.mark.flotilla

BRANCHES = 3


async def with_gather(branch):
    await asyncio.gather(*(branch(number) for number in range(BRANCHES)))


async def with_group(branch):
    async with asyncio.TaskGroup() as group:
        for number in range(BRANCHES):
            group.create_task(branch(number))


async def with_map(branch):
    (await flotilla.map(branch, range(BRANCHES))).get()


@pytest.mark.parametrize("fan_out", [with_gather, with_group, with_map])
@pytest.mark.parametrize("handles", [False, True])
async def test_one_retry_redoes_the_failures_that_no_branch_has_handled(fan_out, handles):
    shipped, releases = [], []
    is_down = True

    @flotilla.step
    async def ship(number: int) -> None:
        if is_down:
            raise ValueError("down")
        shipped.append(number)

    @flotilla.step
    async def release() -> None:
        async def have_all_failed():
            return len(releases) >= BRANCHES

        releases.append(1)
        await until(have_all_failed)

    async def branch(number):
        try:
            await ship(number)
        except flotilla.StepFailed:
            if not handles or number != 1:
                raise
        finally:
            await release()

    @flotilla.workflow
    async def order() -> None:
        await fan_out(branch)

    async with node_with(order) as node:
        run = await node.start(order)
        with pytest.raises(flotilla.RunFailed):
            await run.result()
        is_down = False
        await run.retry()
        await asyncio.wait_for(run.result(), 60)
        await replay([order], await run.history())
    assert sorted(shipped) == ([0, 2] if handles else [0, 1, 2])


async def with_failing_body(branch):
    async with asyncio.TaskGroup() as group:
        group.create_task(branch(1))
        group.create_task(branch(2))
        await branch(0)


@pytest.mark.parametrize(
    ("fan_out", "cleans_up"),
    [(with_gather, False), (with_gather, True), (with_group, False), (with_group, True), (with_failing_body, False)],
)
async def test_a_retry_after_a_bug_redoes_the_steps_that_it_has_cancelled(fan_out, cleans_up):
    shipped, started = [], []
    has_bug = True

    @flotilla.step
    async def load() -> None:
        async def have_others_started():
            return {1, 2} <= {*started}

        await until(have_others_started)

    @flotilla.step
    async def ship(number: int) -> None:
        started.append(number)
        if has_bug or number < 0:
            await asyncio.Event().wait()
        shipped.append(number)

    async def branch(number):
        if number:
            return await ship(number)
        await load()
        if has_bug:
            raise KeyError("prise")

    @flotilla.workflow
    async def order() -> None:
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(ship(-1), 0.1)
        await echo(0)
        try:
            await fan_out(branch)
        finally:
            if cleans_up:
                await echo(1)

    async with node_with(order) as node:
        run = await node.start(order)
        with pytest.raises(flotilla.RunFailed):
            await run.result()
        has_bug, before = False, len(started)
        await run.retry()
        await asyncio.wait_for(run.result(), 20)
        await replay([order], await run.history())
    assert sorted(shipped) == sorted(started[before:]) == [1, 2]


@pytest.mark.parametrize("is_deliberate", [False, True])
async def test_a_retry_after_a_bug_keeps_the_cancellation_of_an_at_most_once_step(is_deliberate):
    started, has_bug = [], True

    @flotilla.step
    async def load() -> None:
        async def have_others_started():
            return len(started) >= 2

        await until(have_others_started)

    @flotilla.step
    async def wait(name: str) -> None:
        started.append(name)
        if has_bug:
            await asyncio.Event().wait()

    @flotilla.workflow
    async def order() -> None:
        async with asyncio.TaskGroup() as group:
            charge = group.create_task(wait.options(name="charge", at_most_once=True)("charge"))
            group.create_task(wait("ship"))
            await load()
            if is_deliberate:
                charge.cancel()
                await asyncio.wait([charge])
            if has_bug:
                raise KeyError("prise")

    async with node_with(order) as node:
        with pytest.raises(flotilla.RunFailed):
            await (run := await node.start(order)).result()
        has_bug = False
        await run.retry()
        if is_deliberate:
            await run.result()
        else:
            assert "charge#0 was cancelled with its branch" in await until_paused(run)
        assert started.count("charge") == 1
        if not is_deliberate:
            await (await run.fork("charge")).result()
            assert started.count("charge") == 2


@pytest.mark.parametrize(("reports", "grace"), [(False, "10s"), (True, "10s"), (True, "10ms")])
@pytest.mark.parametrize("names", [("bad", "ann"), ("ann", "bad"), ("ann", "bad", "bob")])
async def test_an_unknown_outcome_does_not_interrupt_the_at_most_once_step_that_a_retry_redoes(names, reports, grace):
    paid, is_down = [], True

    @flotilla.step(at_most_once=True)
    async def pay(name: str) -> None:
        async def have_others_paid():
            return len(paid) == len(names) - 1

        if is_down and name == "bad":
            await until(have_others_paid)
            raise ValueError("down")
        paid.append(name)
        await asyncio.sleep(3600 if is_down else 0.3)

    async def branch(name):
        try:
            await pay(name)
        except flotilla.OutcomeUnknown:
            if reports:
                await echo.options(name=name)(0)
            raise

    @flotilla.workflow
    async def payout() -> None:
        async with asyncio.TaskGroup() as group:
            for name in names:
                group.create_task(branch(name))

    async with node_with(payout, step_grace_period=grace) as node:
        run = await node.start(payout)
        for _ in names:
            with pytest.raises(flotilla.RunFailed):
                await run.result()
            is_down = False
            await run.retry()
            with contextlib.suppress(flotilla.RunFailed):
                await run.result()
                break
        await run.result()
    assert sorted(paid) == sorted([*names, *(each for each in names if each != "bad")])


@pytest.mark.parametrize(("times_out", "attempts"), [(False, 1), (True, 1), (False, 2)])
async def test_a_redone_step_keeps_only_its_own_error_if_an_unknown_outcome_cancels_its_branch(times_out, attempts):
    starts = []

    @flotilla.step(at_most_once=True)
    async def pay(name: str) -> None:
        async def have_both_started():
            return len(starts) >= 2

        starts.append(name)
        await until(have_both_started)
        await asyncio.sleep(3600 if name == "ann" or (times_out and len(starts) > 2) else 0.3)
        raise ValueError("declined")

    @flotilla.step
    async def report() -> None:
        async def is_redone():
            return starts.count("bad") > attempts

        await until(is_redone)

    async def branch(name):
        limit = 5 if times_out and name == "bad" else None
        try:
            await pay.options(retry=flotilla.Retry(attempts, attempt_timeout=limit))(name)
        except flotilla.OutcomeUnknown:
            await report()
            raise

    @flotilla.workflow
    async def payout() -> None:
        async with asyncio.TaskGroup() as group:
            for name in ("bad", "ann"):
                group.create_task(branch(name))

    async with node_with(payout) as node:
        with pytest.raises(flotilla.RunFailed):
            await (run := await node.start(payout)).result()
        await run.retry()
        with pytest.raises(flotilla.RunFailed):
            await run.result()
        message = (await run.describe())["failedSteps"][0]["failure"]["message"]
        assert message == ("the task of the step was cancelled while it ran" if times_out else "declined")


@pytest.mark.parametrize("cause", ["timer", "signal", "cancellation"])
async def test_a_redone_step_that_hangs_beside_a_lost_one_can_be_interrupted(cause):
    starts, interrupted = [], []

    @flotilla.step(at_most_once=True)
    async def pay(name: str) -> None:
        async def have_both_started():
            return len(starts) >= 2

        starts.append(name)
        await until(have_both_started)
        if name == "bad" and len(starts) == 2:
            raise ValueError("declined")
        try:
            await asyncio.sleep(3600)
        finally:
            interrupted.append(name)

    async def is_redone():
        return starts.count("bad") == 2

    @flotilla.step
    async def report() -> None:
        await until(is_redone)

    async def branch(name):
        try:
            await pay(name)
        except flotilla.OutcomeUnknown:
            await report()
            if cause != "cancellation":
                await (asyncio.sleep(0.1) if cause == "timer" else flotilla.Signal("stop").receive())
            raise

    @flotilla.workflow
    async def payout() -> None:
        async with asyncio.TaskGroup() as group:
            for name in ("bad", "ann"):
                group.create_task(branch(name))

    async with node_with(payout, step_grace_period="10ms") as node:
        with pytest.raises(flotilla.RunFailed):
            await (run := await node.start(payout)).result()
        await run.retry()
        await until(is_redone)
        await (run.cancel() if cause == "cancellation" else run.signal("stop", None))
        with pytest.raises((flotilla.RunFailed, flotilla.RunCancelled)):
            await run.result()
    assert interrupted == ["ann", "bad"]
