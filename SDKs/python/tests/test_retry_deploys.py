"""A deploy before a retry or a fork is checked like any other."""

import asyncio
import dataclasses

import pytest

import flotilla
from support import echo, node_with, redeploy, until

pytestmark = pytest.mark.flotilla


class Bank:
    """Declines bob until the deploy, after the others in `awaited` have been paid."""

    def __init__(self, *awaited):
        self.paid, self.is_deployed = [], False

        @flotilla.step
        async def pay(name: str, currency: str = "") -> str:
            async def have_others_paid():
                return {*awaited} <= {*self.paid}

            if name == "bob" and not self.is_deployed:
                await until(have_others_paid)
                await asyncio.sleep(0.2 if awaited else 0)
                raise ValueError("declined")
            self.paid.append(name)
            return name

        self.pay = pay

    async def deploy_and_retry(self, run):
        with pytest.raises(flotilla.RunFailed):
            await run.result()
        self.is_deployed = True
        await run.retry()


async def reason_for_pause(run):
    async def stopped():
        return facts if (facts := await run.describe())["status"] in ("paused", "completed", "failed") else None

    facts = await until(stopped)
    assert facts["status"] == "paused"
    return facts["reason"]


@dataclasses.dataclass
class Price:
    cents: int = 42


@dataclasses.dataclass
class Renamed:
    amount: int = 0


def quote(kind):
    async def quote():
        return Price()

    quote.__annotations__["return"] = kind
    return flotilla.step(quote)()


EDITS = {
    "other arguments": lambda is_new: echo("amy" if is_new else "ann"),
    "another duration": lambda is_new: flotilla.sleep(0.02 if is_new else 0.01),
    "ignores the member 'cents'": lambda is_new: quote(Renamed if is_new else Price),
    "got other items": lambda is_new: flotilla.map(echo, [2, 1] if is_new else [1, 2]),
}


@pytest.mark.parametrize("reason", EDITS)
async def test_an_edit_before_a_retried_failure_pauses_a_strict_run(reason):
    bank = Bank()

    @flotilla.workflow(strict=True)
    async def payroll() -> str:
        await EDITS[reason](bank.is_deployed)
        try:
            return await bank.pay("bob")
        finally:
            await echo.options(name="close")(0)

    async with node_with(payroll) as node:
        await bank.deploy_and_retry(run := await node.start(payroll))
        assert reason in await reason_for_pause(run)
        assert bank.paid == []
        await run.resume(accept=True)
        assert await run.result() == "bob"


async def test_a_strict_run_checks_the_calls_between_two_retried_failures():
    bank, retries = Bank(), []

    @flotilla.step
    async def connect() -> None:
        if not retries:
            raise ValueError("down")

    @flotilla.workflow(strict=True)
    async def payroll() -> None:
        try:
            await connect()
            await bank.pay("amy" if bank.is_deployed else "ann")
            await bank.pay("bob")
        finally:
            await echo(0)

    async with node_with(payroll) as node:
        with pytest.raises(flotilla.RunFailed):
            await (run := await node.start(payroll)).result()
        retries.append(True)
        await run.retry()
        await bank.deploy_and_retry(run)
        assert "other arguments" in await reason_for_pause(run)


async def test_a_strict_run_lets_a_deploy_fix_the_arguments_of_the_failed_call():
    bank = Bank()

    @flotilla.workflow(strict=True)
    async def payroll() -> None:
        try:
            await bank.pay("ann")
            await bank.pay("bob", "EUR" if bank.is_deployed else "")
        finally:
            await echo(0)

    async with node_with(payroll) as node:
        await bank.deploy_and_retry(run := await node.start(payroll))
        await run.result()
    assert bank.paid == ["ann", "bob"]


@pytest.mark.parametrize("names", [("ann", "bob", "cat", "dan"), ("bob", "cat", "dan"), ("bob", "cat")])
@pytest.mark.parametrize(("drops", "edits"), [(True, True), (True, False), (False, True)])
async def test_a_deploy_that_drops_the_failed_one_of_parallel_calls_repeats_no_other(names, drops, edits):
    others = [each for each in names if each != "bob"]
    bank = Bank(*others)

    @flotilla.workflow
    async def payroll() -> list[str]:
        currency = "EUR" if bank.is_deployed and edits else ""
        return await asyncio.gather(*(bank.pay(x, currency) for x in (others if bank.is_deployed and drops else names)))

    async with node_with(payroll) as node:
        await bank.deploy_and_retry(run := await node.start(payroll))
        if drops and edits:
            assert "moved to the place of a dropped one" in await reason_for_pause(run)
        else:
            assert await run.result() == (others if drops else [*names])
    assert sorted(bank.paid) == (others if drops else [*names])


@pytest.mark.parametrize(("strict", "names"), [(False, ("ann", "bob", "cat")), (True, ("bob", "cat"))])
async def test_a_dropped_call_is_noticed_if_the_others_began_after_its_failure(strict, names):
    bank = Bank()

    @flotilla.workflow(strict=strict)
    async def payroll() -> None:
        async def pay(name):
            async with turn:
                await bank.pay(name, "EUR" if bank.is_deployed else "")

        turn, payees = asyncio.Semaphore(), [each for each in names if each != "bob" or not bank.is_deployed]
        for outcome in await asyncio.gather(*map(pay, payees), return_exceptions=True):
            if outcome:
                raise outcome

    async with node_with(payroll) as node:
        await bank.deploy_and_retry(run := await node.start(payroll))
        assert "moved to the place of a dropped one" in await reason_for_pause(run)
    assert bank.paid.count("cat") == 1


@pytest.mark.parametrize("vain_retries", [0, 1])
async def test_a_deploy_may_edit_a_failed_call_whose_cleanup_has_its_name(vain_retries):
    bank = Bank()

    @flotilla.workflow
    async def payroll() -> None:
        await flotilla.Signal("start").receive()
        try:
            await bank.pay("bob", "EUR" if bank.is_deployed else "")
        finally:
            await bank.pay("cat")

    async with node_with(payroll) as node:
        await (run := await node.start(payroll)).signal("start", None)
        for _ in range(vain_retries):
            with pytest.raises(flotilla.RunFailed):
                await run.result()
            await run.retry()
        await bank.deploy_and_retry(run)
        await run.result(timeout=30)
    assert bank.paid == ["cat", "bob"]


async def test_workers_that_have_continued_after_a_failure_keep_their_records():
    bank = Bank()

    @flotilla.workflow
    async def payroll() -> None:
        async def work(worker):
            while names:
                try:
                    await bank.pay(names.pop(0), worker)
                except flotilla.StepFailed as problem:
                    problems.append(problem)

        names, problems = ["ann", "bob", "cat", "dan", "eve"], []
        await asyncio.gather(work("first"), work("second"))
        if problems:
            raise problems[0]

    async with node_with(payroll) as node:
        await bank.deploy_and_retry(run := await node.start(payroll))
        await run.result(timeout=30)
    assert sorted(bank.paid) == ["ann", "bob", "cat", "dan", "eve"]


@pytest.mark.parametrize("accepts", [False, True])
async def test_an_earlier_pause_does_not_let_a_retry_repeat_the_steps_that_followed_its_failure(accepts):
    bank, proceed, has_bug = Bank(), flotilla.Signal("proceed"), []

    @flotilla.workflow
    async def payroll() -> None:
        if not has_bug:
            await echo("first")
        await echo.options(name="later")(0)
        if has_bug:
            await echo("other")
        await proceed.receive()
        try:
            await bank.pay("bob")
        finally:
            await bank.pay("cat", "EUR" if bank.is_deployed else "")

    async with node_with(payroll) as node:
        await redeploy(run := await node.start(payroll), lambda: has_bug.append(True))
        assert "came earlier" in await reason_for_pause(run)
        if not accepts:
            has_bug.clear()
        await run.resume(accept=accepts)
        await run.signal(proceed, None)
        await bank.deploy_and_retry(run)
        assert "between a failure and its retry" in await reason_for_pause(run)
        assert bank.paid == ["cat", "bob"]
        await run.resume(accept=True)
        await run.result(timeout=30)


@pytest.mark.parametrize("is_edited", [False, True])
async def test_a_strict_fork_pauses_if_a_step_that_it_keeps_has_other_arguments(is_edited):
    bank = Bank()

    @flotilla.workflow(strict=True)
    async def payroll() -> str:
        return await echo(await bank.pay("amy" if bank.is_deployed else "ann"))

    async with node_with(payroll) as node:
        await (run := await node.start(payroll)).result()
        bank.is_deployed = is_edited
        fork = await run.fork("echo")
        if is_edited:
            assert "other arguments" in await reason_for_pause(fork)
            await fork.resume(accept=True)
        assert await fork.result(timeout=30) == "ann"
    assert bank.paid == ["ann"]


@pytest.mark.parametrize("strict", [False, True])
@pytest.mark.parametrize("start", [lambda call: call, asyncio.create_task], ids=["awaited", "task"])
async def test_a_branch_that_has_outlived_a_failure_does_not_take_the_record_of_its_handler(strict, start):
    bank, notes, has_failed = Bank(), [], []

    @flotilla.step
    async def notify(text: str) -> None:
        notes.append(text)

    @flotilla.step
    async def outlast() -> None:
        async def is_handled():
            return has_failed

        await until(is_handled)

    @flotilla.workflow(strict=strict)
    async def payroll() -> None:
        async def branch(text):
            await asyncio.shield(slow)
            await notify(text)

        slow = asyncio.create_task(outlast())
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(bank.pay("bob"))
                group.create_task(branch("done"))
        except* flotilla.StepFailed:
            has_failed.append(True)
            await start(branch("failed"))
            raise
        await flotilla.Signal("proceed").receive()

    async with node_with(payroll) as node:
        await bank.deploy_and_retry(run := await node.start(payroll))
        assert "between a failure and its retry" in await reason_for_pause(run)
        await run.resume(accept=True)
        if not strict:
            await redeploy(run)
        await run.signal("proceed", None)
        await run.result(timeout=30)
    assert notes == ["failed", "done"]


@pytest.mark.parametrize("names", [("ann", "bob"), ("ann", "bob", "cat")])
@pytest.mark.parametrize("inserts", [False, True])
async def test_a_deploy_that_inserts_a_parallel_call_before_a_retry_repeats_no_other(names, inserts):
    others = [each for each in names if each != "bob"]
    bank = Bank(*others)

    @flotilla.workflow
    async def payroll() -> None:
        payees = ("amy", *names) if bank.is_deployed and inserts else names
        await asyncio.gather(*(bank.pay(each, "EUR" if bank.is_deployed else "") for each in payees))

    async with node_with(payroll) as node:
        await bank.deploy_and_retry(run := await node.start(payroll))
        if inserts:
            assert "beside the parallel calls" in await reason_for_pause(run)
        else:
            await run.result(timeout=30)
    assert sorted(bank.paid) == (others if inserts else [*names])


@pytest.mark.parametrize("inserts", [False, True])
async def test_a_deploy_that_inserts_a_call_into_a_loop_before_the_failed_step_repeats_no_other(inserts):
    bank = Bank()

    @flotilla.workflow
    async def payroll() -> None:
        for name in ("amy", "ann", "cat") if bank.is_deployed and inserts else ("ann", "cat"):
            await bank.pay(name, "EUR" if bank.is_deployed else "")
        await bank.pay.options(name="close")("bob")

    async with node_with(payroll) as node:
        await bank.deploy_and_retry(run := await node.start(payroll))
        if inserts:
            assert "new before the recorded step close" in await reason_for_pause(run)
        else:
            await run.result(timeout=30)
    assert bank.paid == (["ann", "cat"] if inserts else ["ann", "cat", "bob"])
