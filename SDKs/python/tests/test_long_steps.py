"""Steps and waits that outlast a hold, a pause or a deadline."""

import asyncio
import contextlib
import threading
import time

import pytest

import flotilla
from support import echo, eventually, node_with, redeploy, until, until_paused, until_waiting

pytestmark = pytest.mark.flotilla

proceed = flotilla.Signal("proceed")


async def test_throttled_progress_is_recorded_without_a_further_heartbeat():
    async def until_recorded(progress):
        async def check():
            return progress in str((await run.describe())["progress"])

        await asyncio.wait_for(until(check), 10)

    pages = asyncio.Queue()

    @flotilla.step
    async def export():
        while page := await pages.get():
            flotilla.current_step().heartbeat(page)

    @flotilla.workflow
    async def exporting():
        await export()

    async with node_with(exporting) as node:
        run = await node.start(exporting)
        for page in "page one", "page two":
            pages.put_nowait(page)
            await until_recorded(page)
        pages.put_nowait(None)
        await run.result()


async def test_a_resume_takes_back_the_grace_period_of_a_hold():
    attempts, is_resumed = asyncio.Queue(), asyncio.Event()

    @flotilla.step
    async def export():
        attempts.put_nowait(None)
        await is_resumed.wait()
        # This outlasts the grace period.
        await asyncio.sleep(2.5)

    @flotilla.workflow
    async def exporting():
        await export()

    async with node_with(exporting, step_grace_period="2s") as node:
        run = await node.start(exporting)
        await attempts.get()
        await node.request("POST", "/v1/fleet/hold", {})
        await node.request("POST", "/v1/fleet/resume", {})
        is_resumed.set()
        await run.result()
    assert attempts.empty()


async def test_a_hold_names_the_run_of_a_thread_that_has_timed_out_until_it_ends():
    release = threading.Event()

    @flotilla.step(retry=flotilla.Retry(1, attempt_timeout=0.5))
    def charge():
        release.wait(60)

    @flotilla.workflow
    async def paying():
        await charge()

    async def names_nothing():
        return "interruptedRuns" not in await node.request("GET", "/v1/fleet/hold")

    async with node_with(paying) as node:
        run = await node.start(paying)
        with pytest.raises(flotilla.RunFailed):
            await run.result()
        status = await node.request("POST", "/v1/fleet/hold", {})
        release.set()
        assert status.get("interruptedRuns") == [run.id]
        await asyncio.wait_for(until(names_nothing), 10)


async def test_an_at_most_once_attempt_that_is_too_late_to_begin_has_a_known_outcome():
    attempts, is_paused = asyncio.Queue(), asyncio.Event()

    @flotilla.step(at_most_once=True, retry=flotilla.Retry(2, total_timeout=2))
    async def charge():
        attempts.put_nowait(None)
        await is_paused.wait()
        raise ConnectionError

    @flotilla.workflow
    async def paying():
        await charge()

    async with node_with(paying) as node:
        run = await node.start(paying)
        await attempts.get()
        await run.pause()
        is_paused.set()
        # The total timeout expires during the pause.
        await asyncio.sleep(2.1)
        await run.resume()
        with pytest.raises(flotilla.RunFailed, match="too late to begin"):
            await run.result()
    assert attempts.empty()


async def test_the_heartbeats_of_a_cancelled_step_that_finishes_its_work_still_count():
    @flotilla.step(retry=flotilla.Retry(1, heartbeat_timeout=1.5))
    def charge():
        step = flotilla.current_step()
        step.run(node.get_run("run").signal(proceed, None))
        eventually(lambda: step.is_cancelled)
        # The work outlasts the heartbeat timeout.
        for _ in range(40):
            with contextlib.suppress(asyncio.CancelledError):
                step.heartbeat()
            time.sleep(0.05)
        return "paid"

    @flotilla.workflow
    async def paying():
        payment = asyncio.create_task(charge())
        await proceed.receive()
        payment.cancel()
        return await payment

    async with node_with(paying) as node:
        assert await (await node.start(paying, id="run")).result(timeout=20) == "paid"


async def test_the_timeout_of_an_awakeable_precedes_a_later_signal_to_a_paused_run():
    @flotilla.workflow
    async def approving():
        answer = asyncio.create_task((await flotilla.awakeable("approval", timeout=2)).result())
        signal = asyncio.create_task(proceed.receive())
        await asyncio.wait([signal, answer], return_when=asyncio.FIRST_COMPLETED)
        return answer.done() and isinstance(answer.exception(), flotilla.TimedOut)

    async with node_with(approving) as node:
        await until_waiting(run := await node.start(approving), 2)
        await run.pause()
        # The awakeable expires during the pause.
        await asyncio.sleep(2.1)
        await run.signal(proceed, None)
        await run.resume()
        assert await run.result()


async def test_a_run_whose_awakeables_have_swapped_their_tokens_is_paused():
    people = ["ann", "bob"]

    @flotilla.workflow
    async def approving():
        answers = {person: await flotilla.awakeable("approval") for person in people}
        for person in sorted(answers):
            await echo([person, answers[person].token])
        await proceed.receive()

    async with node_with(approving) as node:
        await redeploy(run := await node.start(approving), people.reverse)
        await run.signal(proceed, None)
        assert "token of the awakeable" in await asyncio.wait_for(until_paused(run), 10)
