"""Each task of a cancelled run finishes its cleanup, however the tasks are nested."""

import asyncio
import collections
import itertools

import pytest

import flotilla
from support import node_with, until, until_waiting

pytestmark = pytest.mark.flotilla

effects = collections.defaultdict(list)


@flotilla.step
async def effect(run: str, what: str) -> None:
    await asyncio.sleep(0.01)
    effects[run].append(what)


@flotilla.step
async def busy() -> None:
    while not flotilla.current_step().is_cancelled:
        await asyncio.sleep(0.05)


async def idle():
    await asyncio.sleep(900)


async def gather(work):
    await asyncio.gather(work(), idle())


async def group(work):
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(work())
        tasks.create_task(idle())


async def group_body(work):
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(idle())
        await work()


async def busy_group(work):
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(work())
        await busy()
        await idle()


async def task(work):
    await asyncio.create_task(work())


async def wait_for(work):
    await asyncio.wait_for(work(), 800)


async def saga(work):
    async with flotilla.compensating():
        await work()


async def mapped(work):
    (await flotilla.map(lambda number: idle() if number else work(), range(2))).get()


JOINERS = {each.__name__: each for each in (gather, group, group_body, busy_group, task, wait_for, saga, mapped)}


@flotilla.workflow
async def nested(run: str) -> None:
    outer, inner, place = run.split("-")

    async def pay(wait):
        try:
            await effect(run, "charge")
            await wait()
        except* flotilla.RunCancelled:
            await effect(run, "refund")
            raise
        finally:
            await effect(run, "release")

    if place == "inside":
        await JOINERS[outer](lambda: JOINERS[inner](lambda: pay(idle)))
    else:
        await JOINERS[outer](lambda: pay(lambda: JOINERS[inner](idle)))
    await effect(run, "ship")


@pytest.mark.parametrize("place", ["inside", "between"])
async def test_a_handler_of_the_cancellation_runs_to_its_end_under_any_two_joiners(place: str) -> None:
    ids = [f"{outer}-{inner}-{place}" for outer, inner in itertools.product(JOINERS, repeat=2)]

    async def have_charged():
        return all(effects[each] for each in ids)

    async with node_with(nested) as node:
        runs = [await node.start(nested, each, id=each) for each in ids]
        await until(have_charged)
        for run in runs:
            await run.cancel()
        ends = await asyncio.gather(*(run.result() for run in runs), return_exceptions=True)
    assert {each: effects[each] for each in ids if effects[each] != ["charge", "refund", "release"]} == {}
    assert [each for each, end in zip(ids, ends, strict=True) if not isinstance(end, flotilla.RunCancelled)] == []


@flotilla.workflow
async def continuing(action: str) -> None:
    async def pay():
        try:
            await idle()
        finally:
            await effect(action, "refund")

    if action == "next":
        return
    async with asyncio.TaskGroup() as outer:
        first = outer.create_task(idle())
        async with asyncio.TaskGroup() as inner:
            inner.create_task(pay())
            await asyncio.wait([first])
            if action == "continue":
                await flotilla.continue_as_new("next")
            await (outer.create_task(effect(action, "ship")) if action == "task" else effect(action, "ship"))


@pytest.mark.parametrize("action", ["step", "task", "continue"])
async def test_the_body_of_a_cancelled_group_starts_nothing_while_its_tasks_clean_up(action: str) -> None:
    async with node_with(continuing) as node:
        await until_waiting(run := await node.start(continuing, action), 2)
        await run.cancel()
        with pytest.raises(flotilla.RunCancelled):
            await run.result()
    assert effects[action] == ["refund"]
