"""What `current_run` tells about a run."""

import copy
import dataclasses
import pickle
from datetime import datetime, timedelta

import pytest

import flotilla
from support import result_of, until


@flotilla.step
def look() -> list:
    run = flotilla.current_run()
    return [run.parent_id, run.started_at.timestamp(), run.scheduled_at and run.scheduled_at.hour, run.started_by]


async def test_steps_know_the_parent_the_start_and_the_scheduled_time(simulate) -> None:
    @flotilla.workflow
    async def facts() -> list:
        return [await look(), *([] if flotilla.current_run().parent_id else await flotilla.child(facts))]

    async with simulate([facts], nodes=1) as sim:
        await sim.set_schedule("daily", facts, cron="0 3 * * *")
        await sim.backfill_schedule("daily", (now := await sim.now()) - timedelta(days=1), now)
        fired = await until(lambda: anext(sim.list_runs(workflow=facts), None))
        own, child = await sim.get_run(fired["id"]).result()
    assert own == [None, pytest.approx(datetime.fromisoformat(fired["startedAt"]).timestamp(), abs=0.001), 3, None]
    assert (child[0], child[2]) == (fired["id"], None)


@pytest.mark.flotilla
async def test_a_recorded_run_info_holds_only_the_identity(caplog) -> None:
    @flotilla.workflow
    async def own() -> flotilla.RunInfo:
        return flotilla.current_run()

    info = await result_of(own)
    assert list(dataclasses.asdict(info)) == ["id", "run_id", "workflow", "version", "execution"]
    assert "comes back changed" not in caplog.text
    with pytest.raises(flotilla.WrongState):
        _ = info.parent_id


@pytest.mark.flotilla
async def test_the_variables_and_copies_of_a_run_info_hold_only_the_identity() -> None:
    @flotilla.workflow
    async def own() -> list[list[str]]:
        info = flotilla.current_run()
        return [list(vars(each)) for each in (info, copy.deepcopy(info), pickle.loads(pickle.dumps(info)))]

    assert await result_of(own) == [["id", "run_id", "workflow", "version", "execution"]] * 3
