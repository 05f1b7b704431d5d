"""A record that no call takes any more does not change the rest of its run."""

import asyncio

import pytest

import flotilla
from support import echo, node_with, redeploy, until, until_paused, until_waiting

pytestmark = pytest.mark.flotilla

proceed = flotilla.Signal("proceed")


@flotilla.step
async def alert() -> None:
    pass


@pytest.mark.parametrize("removed", ["patch", "step"])
@pytest.mark.parametrize("is_signal_early", [False, True])
async def test_a_later_patch_is_taken_after_a_removal(removed, is_signal_early):
    deployed = []

    @flotilla.workflow
    async def ordering() -> list[bool]:
        if not deployed:
            await (flotilla.patched("gift wrap") if removed == "patch" else alert())
        await echo(1)
        passed = bool(deployed) and await flotilla.patched("passed")
        await proceed.receive()
        return [passed, await flotilla.patched("fraud check")]

    async with node_with(ordering) as node:
        run = await node.start(ordering)
        await until_waiting(run)
        await run.pause()
        deployed.append(True)
        if not is_signal_early:
            await run.resume()
            await until_waiting(run)
        await run.signal(proceed, None)
        if is_signal_early:
            await run.resume()
        assert await run.result() == [False, True]


async def test_a_retried_run_takes_a_later_patch_and_matches_its_unchanged_code():
    outages = [OSError("down")]

    @flotilla.step
    async def charge() -> None:
        if outages:
            raise outages.pop()

    @flotilla.workflow
    async def ordering() -> list[bool]:
        try:
            await charge()
        except Exception:
            await alert()
            raise
        doubtful = await flotilla.patched("doubtful")
        await echo(1)
        first = await flotilla.patched("first")
        await proceed.receive()
        return [doubtful, first, await flotilla.patched("second")]

    async with node_with(ordering) as node:
        run = await node.start(ordering)
        with pytest.raises(flotilla.RunFailed):
            await run.result()
        await run.retry()
        await redeploy(run)
        await flotilla.testing.replay([ordering], await run.history())
        await run.signal(proceed, None)
        assert await run.result() == [True, True, True]
        [warning] = (await run.describe())["warnings"]
        assert "new side of the patch 'doubtful'" in warning


@pytest.mark.parametrize("removed", ["patch", "step"])
async def test_a_removal_after_a_lost_race_does_not_pause_a_strict_run(removed):
    deployed = []

    @flotilla.workflow(strict=True)
    async def racing() -> int:
        loser = asyncio.create_task(flotilla.Signal("never").receive())
        await echo(0)
        loser.cancel()
        if not deployed:
            await (flotilla.patched("gift wrap") if removed == "patch" else alert())
        await echo(1)
        await proceed.receive()
        return await echo(2)

    async with node_with(racing) as node:
        run = await node.start(racing)
        await redeploy(run, lambda: deployed.append(True))
        await run.signal(proceed, None)
        assert await run.result(timeout=10) == 2


@pytest.mark.parametrize("is_map", [False, True])
async def test_a_lower_concurrency_does_not_run_both_sides_of_a_patch(is_map):
    deployed = []

    async def handle(number):
        if number == 0:
            await proceed.receive()
        return await echo("new") if deployed and await flotilla.patched("new") else await alert()

    @flotilla.workflow(strict=True)
    async def handling() -> list[str | None]:
        if is_map:
            return (await flotilla.map(handle, [0, 1], concurrency=1 if deployed else 2)).get()
        return [await handle(0), await handle(1)] if deployed else await asyncio.gather(handle(0), handle(1))

    async with node_with(handling) as node:
        run = await node.start(handling)
        await redeploy(run, lambda: deployed.append(True))
        await run.signal(proceed, None)
        if is_map:
            assert await run.result(timeout=10) == [None, None]
        else:
            assert "reaches the patch 'new'" in await asyncio.wait_for(until_paused(run), 10)


@pytest.mark.parametrize("shape", ["sleep first", "value before", "return"])
async def test_a_rollback_pauses_before_the_old_side_of_a_patch(shape):
    rolled_back = []

    @flotilla.workflow
    async def paying() -> None:
        if not rolled_back:
            if shape == "value before":
                await flotilla.now()
            await flotilla.patched("new")
            await flotilla.sleep(0.01)
            await echo("new")
        elif shape == "value before":
            await alert()
        await proceed.receive()
        if shape == "sleep first":
            await alert()

    async def waits_for_signal():
        return "proceed" in str((await run.describe())["waits"])

    async with node_with(paying) as node:
        run = await node.start(paying)
        await until(waits_for_signal)
        await redeploy(run, lambda: rolled_back.append(True))
        await run.signal(proceed, None)
        assert "took the patch 'new'" in await asyncio.wait_for(until_paused(run), 10)
        assert "alert" not in [step["name"] for step in (await run.describe())["steps"]]


async def test_a_later_patch_is_taken_after_the_removal_of_an_open_wait():
    deployed = []

    @flotilla.workflow
    async def ordering() -> bool:
        await echo(1)
        if not deployed:
            await flotilla.Signal("approval").receive()
        await alert()
        await proceed.receive()
        return await flotilla.patched("fraud check")

    async with node_with(ordering) as node:
        run = await node.start(ordering)
        await redeploy(run, lambda: deployed.append(True))
        await run.signal(proceed, None)
        assert await run.result(timeout=10)
