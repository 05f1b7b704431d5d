"""A fork keeps the request of an approval, but not an answer that has followed its step."""

import asyncio

import pytest

import flotilla
from flotilla.agents import ApprovalAnswer, ApprovalRequest, answer, approval
from flotilla.testing import Simulation
from shops import echo, events_of

pytestmark = pytest.mark.flotilla


@flotilla.workflow
async def refund() -> bool:
    async def lookup() -> None:
        await flotilla.Signal("look").receive()
        await echo("order")

    verdict, _ = await asyncio.gather(approval("refund", timeout=3600), lookup())
    return verdict.approved


async def test_a_fork_asks_again_if_the_deadline_of_its_source_has_passed():
    async with Simulation([refund]) as node:
        source = await node.start(refund)
        (request,) = await events_of(source, ApprovalRequest, 1)
        await source.signal("look", None)
        await node.advance(60)
        await answer(source, request.id, True)
        assert await source.result(timeout=30)
        await node.advance(7200)
        fork = await source.fork("echo")
        first, second = await events_of(fork, ApprovalRequest, 2)
        assert first.id == request.id != second.id
        assert "made again" in (await events_of(fork, ApprovalAnswer, 1))[0].reason
        await answer(fork, second.id, True)
        assert await fork.result(timeout=30)


async def test_a_fork_keeps_a_timeout_that_has_preceded_its_step():
    async with Simulation([refund]) as node:
        source = await node.start(refund)
        await events_of(source, ApprovalRequest, 1)
        await node.advance(7200)
        await source.signal("look", None)
        assert not await source.result(timeout=30)
        fork = await source.fork("echo")
        assert not await fork.result(timeout=30)
        assert len(await events_of(fork, ApprovalRequest)) == 1
