"""A record that no call takes any more does not change the rest of its run."""

import pytest

import flotilla
from support import echo, node_with, redeploy, until_waiting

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
        # This could be a `finally` whose old side is the alert.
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
        assert await run.result() == [False, True, True]
