"""The test kit."""

import asyncio
import json
import time
from collections.abc import Callable
from datetime import timedelta
from pathlib import Path

import pytest

import flotilla
from flotilla.testing import ReplayMismatch, Simulation, replay
from support import echo, until_waiting

Simulate = Callable[..., Simulation]


@flotilla.step(retry=flotilla.Retry(3))
async def charge() -> int:
    return flotilla.current_step().attempt


@flotilla.workflow
async def subscription(months: int) -> list[int]:
    attempts = []
    for _ in range(months):
        attempts.append(await charge())
        await asyncio.sleep(30 * 86_400)
    return attempts


@flotilla.workflow
async def unordered() -> None:
    for name in set("abcdefghijklmnop"):
        await echo(name)


async def test_months_pass_at_once_and_steps_fail_on_demand(simulate: Simulate) -> None:
    async with simulate([subscription]) as sim:
        before = await sim.now()
        await sim.fail_step(charge, ConnectionError("down"), times=2, after_effect=True)
        assert await (await sim.start(subscription, 2)).result() == [3, 1]
        assert await sim.now() - before >= timedelta(days=60)


async def test_a_run_survives_crashes_and_a_partition(simulate: Simulate) -> None:
    async with simulate([subscription]) as sim:
        run = await sim.start(subscription, 3)
        await until_waiting(run)
        for node in (1, 2, 3):
            await sim.crash(node, power_loss=True)
            await sim.advance(5)
            await sim.restart(node)
        await sim.partition([1, 2], [3])
        await sim.skip(timedelta(days=31))
        assert await run.result() == [1, 1, 1]
        await sim.stop(1)
        await sim.crash(2)
        assert await sim.running_nodes() == [3]


async def test_a_clock_in_a_steps_argument_is_found_at_the_end(simulate: Simulate) -> None:
    @flotilla.workflow
    async def stamping() -> None:
        await echo(time.time_ns())

    with pytest.raises(ReplayMismatch, match=r"it did echo\(\d+\), but the replay did echo\(\d+\)"):
        async with simulate([stamping]) as sim:
            await (await sim.start(stamping)).result()


async def test_the_order_of_a_set_is_found_under_another_hash_seed(simulate: Simulate) -> None:
    async with simulate([subscription], hash_seed=7) as sim:
        await (await sim.start(subscription, 1)).result()
    with pytest.raises(ReplayMismatch, match=r"PYTHONHASHSEED=7: .* it did echo"):
        async with simulate([unordered], hash_seed=7) as sim:
            await (await sim.start(unordered)).result()


async def test_the_replay_under_another_hash_seed_ignores_modules_of_the_working_folder(
    simulate: Simulate, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "flotilla.py").write_text("raise ImportError('this folder is not in sys.path')")
    monkeypatch.chdir(tmp_path)
    async with simulate([subscription], hash_seed=7) as sim:
        await (await sim.start(subscription, 1)).result()


async def test_cancelled_failed_and_open_runs_pass_the_final_replay(simulate: Simulate) -> None:
    @flotilla.workflow
    async def mixed(kind: str) -> None:
        await flotilla.map(echo, {"a", "b"})
        if kind == "failed":
            raise ValueError
        async with asyncio.timeout(3_600):
            await flotilla.condition(lambda: False)

    async with simulate([mixed], skips_time=False) as sim:
        runs = {kind: await sim.start(mixed, kind) for kind in ("failed", "cancelled", "terminated", "open")}
        await until_waiting(runs["cancelled"])
        await runs["cancelled"].cancel()
        await runs["terminated"].terminate()
        await sim.advance(5)
        statuses = [(await run.describe())["status"] for run in runs.values()]
        assert statuses == ["failed", "cancelled", "terminated", "running"]


async def test_a_recorded_history_rejects_changed_code(simulate: Simulate, tmp_path: Path) -> None:
    async with simulate([subscription]) as sim:
        run = await sim.start(subscription, 1)
        await run.result()
        (tmp_path / "history.json").write_text(json.dumps(await run.history()))

    @flotilla.workflow(name="subscription")
    async def changed(months: int) -> list[int]:
        return [await echo(months)]

    await replay([subscription], tmp_path / "history.json")
    with pytest.raises(ReplayMismatch, match="echo"):
        await replay([changed], tmp_path / "history.json")


async def test_a_wait_for_an_undo_that_always_fails_ends_with_its_error(simulate: Simulate) -> None:
    @flotilla.step
    async def refund() -> None:
        raise KeyError("a broken fake")

    @flotilla.workflow
    async def order() -> None:
        async with flotilla.compensating() as saga:
            saga.undo(refund)
            raise ValueError

    async with simulate([order], nodes=1) as sim:
        with pytest.raises(flotilla.TimedOut, match=r"no progress.*'refund' has failed.*a broken fake"):
            await (await sim.start(order)).result(timeout=60)


async def test_a_restart_refuses_other_code_for_a_version(simulate: Simulate) -> None:
    @flotilla.workflow(name="subscription")
    async def changed() -> None:
        pass

    async with simulate([subscription]) as sim:
        await sim.stop(1)
        with pytest.raises(flotilla.InvalidInput, match="cannot swap"):
            await sim.restart(1, definitions=[changed])
        await sim.restart(1, definitions=[subscription])
