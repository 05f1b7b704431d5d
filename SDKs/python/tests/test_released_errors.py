"""Version 0.2.0 recorded less of an error that workflow code had changed or wrapped."""

import json
from pathlib import Path

import pytest

import flotilla
from released_errors import CardRefused, branching, charge, failing, histories
from support import node_with

pytestmark = pytest.mark.flotilla

RELEASED = json.loads(Path(__file__).with_name("released_errors.json").read_text())


@pytest.mark.parametrize("case", RELEASED)
async def test_a_released_run_replays_with_the_error_that_it_had(case):
    await flotilla.testing.replay([failing, branching], RELEASED[case])


async def test_a_new_run_replays_with_its_changed_error():
    for case, history in (await histories()).items():
        await flotilla.testing.replay([failing, branching], history)
        assert "NoneType" not in json.dumps(history)
        if "changed" in case:
            assert "changed" in history["workflow"]["failure"]["message"]


@pytest.mark.parametrize("length", [900, 3_000, 20_000])
async def test_a_new_run_replays_with_a_long_changed_message(length):
    @flotilla.workflow
    async def wordy() -> None:
        try:
            await charge()
        except CardRefused as error:
            error.args = ("語" * length,)
            raise

    async with node_with(wordy) as node:
        with pytest.raises(flotilla.RunFailed):
            await (run := await node.start(wordy)).result()
        await flotilla.testing.replay([wordy], await run.history())
