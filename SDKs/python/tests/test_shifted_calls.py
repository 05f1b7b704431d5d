"""A deploy that inserts a call and edits the others of its name moves each of them to the next record."""

import asyncio

import pytest

import flotilla
from support import node_with, redeploy
from test_retry_deploys import reason_for_pause

pytestmark = pytest.mark.flotilla

proceed = flotilla.Signal("proceed")


async def in_turn(pay, names):
    for name in names:
        await pay(name)
    await proceed.receive()


async def together(pay, names):
    await asyncio.gather(*map(pay, names))
    await proceed.receive()


async def in_waiting_branches(pay, names):
    async def branch(name):
        await pay(name)
        await waiting

    waiting = asyncio.ensure_future(proceed.receive())
    await asyncio.gather(*map(branch, names))


class Payroll:
    def __init__(self, shape):
        self.paid, self.names, self.currency = [], ["ann", "bob"], ""

        @flotilla.step
        async def pay(name: str, currency: str) -> None:
            self.paid.append(name)

        @flotilla.workflow
        async def payroll() -> None:
            await shape(lambda name: pay(name, self.currency), self.names)

        self.workflow = payroll

    async def deploy(self, run, **changes):
        await redeploy(run, lambda: vars(self).update(changes))


shapes = pytest.mark.parametrize("shape", [in_turn, together, in_waiting_branches])


@shapes
async def test_a_run_pauses_before_an_edited_call_repeats_behind_an_inserted_one(shape):
    payroll = Payroll(shape)
    async with node_with(payroll.workflow) as node:
        await payroll.deploy(run := await node.start(payroll.workflow), names=["amy", "ann", "bob"], currency="EUR")
        await run.signal(proceed, None)
        assert "other arguments has taken the recorded step pay#1" in await reason_for_pause(run)
        assert payroll.paid == ["ann", "bob"]
        payroll.currency = ""
        await run.resume()
        await run.result(timeout=30)
    assert payroll.paid == ["ann", "bob", "amy"]


@shapes
async def test_an_acceptance_runs_a_call_that_was_appended_to_edited_ones(shape):
    payroll = Payroll(shape)
    async with node_with(payroll.workflow) as node:
        await payroll.deploy(run := await node.start(payroll.workflow), names=["ann", "bob", "cat"], currency="EUR")
        await reason_for_pause(run)
        await run.resume(accept=True)
        await run.signal(proceed, None)
        await run.result(timeout=30)
    assert payroll.paid == ["ann", "bob", "cat"]


@shapes
@pytest.mark.parametrize("changes", [{"names": ["amy", "ann", "bob"]}, {"currency": "EUR"}])
async def test_either_change_alone_continues(shape, changes):
    payroll = Payroll(shape)
    async with node_with(payroll.workflow) as node:
        await payroll.deploy(run := await node.start(payroll.workflow), **changes)
        await run.signal(proceed, None)
        await run.result(timeout=30)
    assert sorted(payroll.paid) == payroll.names
