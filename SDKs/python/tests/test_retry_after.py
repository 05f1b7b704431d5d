"""A delay that a step's error chooses."""

import math
from datetime import timedelta

import pytest

import flotilla

HOUR = 3600


@flotilla.error
class SlowDown(Exception):
    pass


@pytest.mark.parametrize(
    "delay, attempts, hours",
    [(timedelta(hours=5), 2, 5), (-1, 2, 0), (None, 2, 1), (math.nan, 2, 1), ("soon", 2, 1), (math.inf, 1, 0)],
)
async def test_a_valid_delay_replaces_the_backoff_within_the_total_timeout(simulate, delay, attempts, hours) -> None:
    retry = flotilla.Retry(2, HOUR, max_delay=HOUR, jitter=0, total_timeout=9 * HOUR, retry_after=lambda _: delay)

    @flotilla.step(retry=retry)
    def call() -> None:
        raise SlowDown(flotilla.current_step().attempt)

    @flotilla.workflow
    async def throttled() -> None:
        with pytest.raises(flotilla.InvalidInput, match="only for steps"):
            await flotilla.task("resize", retry=retry)
        await call()

    async with simulate([throttled], nodes=1) as sim:
        began = await sim.now()
        with pytest.raises(flotilla.RunFailed) as caught:
            await (await sim.start(throttled)).result()
        assert (type(caught.value.cause), caught.value.cause.args) == (SlowDown, (attempts,))
        assert round((await sim.now() - began) / timedelta(hours=1)) == hours
