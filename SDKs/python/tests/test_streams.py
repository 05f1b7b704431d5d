"""The sources of events, retractions, and the stacks of failed attempts."""

import dataclasses

import pytest

import flotilla
from support import node_and_worker_with, node_with, result_of

pytestmark = pytest.mark.flotilla


def refuse(message: str) -> None:
    raise ValueError(message)


@flotilla.step(retry=flotilla.Retry(2, delay=0))
async def model() -> None:
    await flotilla.emit(attempt := flotilla.current_step().attempt)
    if attempt == 1:
        refuse("busy")


@flotilla.workflow
async def chat() -> None:
    await flotilla.emit(0)
    await model()


def test_only_a_reader_that_asks_gets_retractions() -> None:
    with flotilla.BlockingNode([chat], memory=True) as node:
        run = node.start(chat)
        own, failed, retraction, kept = run.stream(retractions=True)
        assert (own.step, own.attempt_id, failed.step, kept.step) == (None, None, "model#0", "model#0")
        assert retraction == flotilla.Retraction(failed.attempt_id, "model#0", "1.2")
        assert kept.attempt_id != failed.attempt_id
        assert list(run.stream()) == [own, failed, kept]
        # The first page has no events.
        assert list(run.stream(after=failed.position)) == [kept]
        assert list(run.stream(after=retraction.position, retractions=True)) == [kept]
        value, position, recorded_at = dataclasses.astuple(kept)
        assert kept == flotilla.StreamEvent(value, position, recorded_at)


async def test_a_step_cannot_close_a_stream() -> None:
    @flotilla.step
    async def close() -> str:
        with pytest.raises(flotilla.WrongState) as refusal:
            await flotilla.close_stream()
        return str(refusal.value)

    @flotilla.workflow
    async def closes() -> str:
        return await close()

    assert "close_stream" in await result_of(closes)


@pytest.mark.parametrize("host", [node_with, node_and_worker_with])
async def test_the_history_has_the_innermost_frames_beside_the_recorded_error(host) -> None:
    def descend(depth: int) -> None:
        return (lambda: descend(depth - 1))() if depth else refuse("語" * 5_000)

    @flotilla.step(retry=flotilla.Retry(2, delay=0))
    def deep() -> None:
        descend(30)

    @flotilla.workflow
    async def fails() -> None:
        await deep()

    async with host(fails) as node:
        with pytest.raises(flotilla.FlotillaError):
            await (await node.start(fails, id="a")).result()
        history = await node.request("GET", "/v1/workflows/a/history?values=1")
    (step,) = [event for event in history["events"] if event["name"] == "deep"]
    stacks = [error["stack"] for error in step.pop("errors")]
    assert ["in refuse" in stack and len(stack.encode()) < 4_000 for stack in stacks] == [True, True]
    assert "in refuse" not in str(history)
