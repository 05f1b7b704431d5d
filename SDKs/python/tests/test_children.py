"""The cancellation of children."""

import asyncio
import contextlib

import pytest

import flotilla
from support import until_waiting


@flotilla.workflow
async def tidy() -> None:
    try:
        await flotilla.Signal("never").receive()
    finally:
        await asyncio.sleep(60)


async def cancel() -> None:
    await (await flotilla.start_child(tidy, id="child")).cancel()


async def cancel_without_waiting() -> None:
    child = await flotilla.start_child(tidy, id="child")
    await child.cancel(wait=False)
    with pytest.raises(flotilla.RunCancelled):
        await child.result()


async def time_out() -> None:
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(5):
            await flotilla.child(tidy, id="child", cancel_with_caller=True)


async def lose_a_race_during_the_start() -> None:
    task = asyncio.create_task(flotilla.child(tidy, id="child", cancel_with_caller=True))
    await flotilla.now()
    task.cancel()
    await asyncio.wait([task])


async def cancel_in_cleanup() -> None:
    child = await flotilla.start_child(tidy, id="child")
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(5):
            try:
                await flotilla.shield(asyncio.sleep(10))
            finally:
                await child.cancel()


async def time_out_during_the_start() -> None:
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0.001):
            await flotilla.child(tidy, id="child", cancel_with_caller=True)


@pytest.mark.parametrize(
    "function",
    [
        cancel,
        cancel_without_waiting,
        time_out,
        lose_a_race_during_the_start,
        cancel_in_cleanup,
        time_out_during_the_start,
    ],
)
async def test_the_parent_continues_after_the_cleanup_of_its_child(simulate, function) -> None:
    parent = flotilla.workflow(function)
    async with simulate([parent, tidy], nodes=1) as sim:
        await (await sim.start(parent)).result()
        assert (await sim.get_run("child").describe())["status"] == "cancelled"


async def test_a_cancelled_run_waits_for_the_cleanup_of_its_child(simulate) -> None:
    @flotilla.workflow
    async def parent() -> None:
        await flotilla.child(tidy, id="child", cancel_with_caller=True)

    async with simulate([parent, tidy], nodes=1) as sim:
        run = await sim.start(parent)
        await sim.advance(1)
        await until_waiting(run)
        await run.cancel()
        with pytest.raises(flotilla.RunCancelled):
            await run.result()
        assert (await sim.get_run("child").describe())["status"] == "cancelled"


async def test_a_timeout_cancels_two_children_in_branches(simulate) -> None:
    @flotilla.workflow
    async def parent() -> None:
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(5), asyncio.TaskGroup() as group:
                for id in "ab":
                    group.create_task(flotilla.child(tidy, id=id, when_parent_ends="abandon", cancel_with_caller=True))

    async with simulate([parent, tidy], nodes=1) as sim:
        await (await sim.start(parent)).result()
        assert [(await sim.get_run(id).describe())["status"] for id in "ab"] == ["cancelled"] * 2


def test_start_child_refuses_to_cancel_with_its_caller() -> None:
    with pytest.raises(TypeError, match=r"use flotilla\.child, in branches"):
        asyncio.run(flotilla.start_child(tidy, cancel_with_caller=True))
