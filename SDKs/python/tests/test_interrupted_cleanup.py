"""Cleanup that a second cancellation or an earlier timeout would interrupt."""

import asyncio
import contextlib

import pytest

import flotilla
from flotilla._execution import Execution

pytestmark = pytest.mark.flotilla

go = flotilla.Signal("go", None)
effects = []


@flotilla.step
async def note(effect: str) -> None:
    effects.append(effect)


async def limited() -> None:
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(20):
            await go.receive()


WAITS = {
    "sleep": lambda: asyncio.sleep(20),
    "helper": lambda: asyncio.gather(asyncio.sleep(20)),
    "limited": limited,
    "event": lambda: asyncio.Event().wait(),
    "signal": go.receive,
}
ENDLESS = ("event", "signal")


async def work(wait: str) -> None:
    try:
        await asyncio.sleep(999)
    finally:
        await WAITS[wait]()
        await note("released")


async def in_task(wait: str) -> None:
    await asyncio.create_task(work(wait))


@flotilla.workflow
async def pair(wait: str, shape: str) -> None:
    with contextlib.suppress(TimeoutError):
        async with contextlib.nullcontext() if shape == "plain" else flotilla.compensating(), asyncio.timeout(10):
            await asyncio.gather(asyncio.sleep(999), (in_task if shape == "task" else work)(wait))
    if shape == "open":
        await note("after")
        await go.receive()


@flotilla.workflow
async def single(wait: str, shape: str) -> None:
    with contextlib.suppress(TimeoutError):
        if shape == "wait_for":
            await asyncio.wait_for(work(wait), 10)
        async with asyncio.timeout(10):
            await (in_task if shape == "task" else work)(wait)
    if shape != "plain":
        await note("after")
        await go.receive()


@pytest.mark.parametrize("replay_always", [False, True])
@pytest.mark.parametrize("wait", WAITS)
@pytest.mark.parametrize("workflow", [pair, single], ids=["pair", "single"])
async def test_cleanup_finishes_unless_it_may_wait_forever(simulate, caplog, workflow, wait, replay_always) -> None:
    async with simulate([workflow], nodes=1, replay_always=replay_always) as sim:
        for shape in ("plain", "task", "saga" if workflow is pair else "wait_for"):
            effects.clear()
            caplog.clear()
            run = await sim.start(workflow.bind(wait, shape))
            await sim.advance(5)
            if workflow is single:
                await run.cancel()
            await sim.advance(40)
            assert effects == ([] if wait in ENDLESS else ["released"]), shape
            assert (await run.describe())["status"] == ("completed" if workflow is pair else "cancelled"), shape
            assert ("may wait forever" in caplog.text) == (wait in ENDLESS), shape


@pytest.mark.parametrize("workflow", [pair, single], ids=["pair", "single"])
async def test_a_history_with_interrupted_cleanup_replays_unchanged(simulate, monkeypatch, workflow) -> None:
    effects.clear()
    async with simulate([workflow], nodes=1, replay_always=True) as sim:
        with monkeypatch.context() as old:
            old.setattr(Execution, "takes_patch", lambda *_: False, raising=False)
            run = await sim.start(workflow.bind("sleep", "open"))
            await sim.advance(5)
            if workflow is single:
                await run.cancel()
            await sim.advance(10)
        await run.signal(go)
        await sim.advance(40)
        assert (effects, (await run.describe())["status"]) == (["after"], "completed")
