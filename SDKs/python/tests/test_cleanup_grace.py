"""Cleanup that a second cancellation or an earlier timeout would interrupt."""

import asyncio
import contextlib

import pytest

import flotilla

pytestmark = pytest.mark.flotilla

go = flotilla.Signal("go", None)
effects = {}


@pytest.fixture(autouse=True)
def _forget_effects() -> None:
    effects.clear()


@flotilla.step
async def note(effect: str) -> None:
    effects.setdefault(flotilla.current_run().id, []).append(effect)


async def outcome(run) -> list[str]:
    return [*effects.get(run.id, []), (await run.describe())["status"]]


@flotilla.workflow
async def endless() -> None:
    await go.receive()


async def limited() -> None:
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(20):
            await go.receive()


async def poll() -> None:
    for _ in range(999):
        await asyncio.sleep(25)


async def unmet() -> None:
    with contextlib.suppress(flotilla.TimedOut):
        await flotilla.condition(lambda: False, timeout=20)


FINITE = {
    "sleep": lambda: asyncio.sleep(20),
    "named": lambda: flotilla.sleep(20),
    "helper": lambda: asyncio.gather(asyncio.sleep(20)),
    "limited": limited,
    "condition": unmet,
}
ENDLESS = {
    "event": lambda: asyncio.Event().wait(),
    "signal": go.receive,
    "poll": poll,
    "heartbeat": lambda: asyncio.gather(poll(), go.receive()),
    "child": lambda: flotilla.child(endless),
}


async def work(wait: str) -> None:
    try:
        await asyncio.sleep(999)
    finally:
        await (FINITE | ENDLESS)[wait]()
        await note("released")


async def shaped(wait: str, shape: str) -> None:
    async with asyncio.timeout(15 if shape == "nested" else None):
        await (asyncio.create_task(work(wait)) if shape == "task" else work(wait))


@flotilla.workflow(strict=True)
async def pair(wait: str, shape: str) -> None:
    with contextlib.suppress(TimeoutError):
        async with contextlib.nullcontext() if shape == "plain" else flotilla.compensating(), asyncio.timeout(10):
            await asyncio.gather(asyncio.sleep(999), shaped(wait, shape))
    if shape == "open":
        await note("timed out")
        await go.receive()


@flotilla.workflow(strict=True)
async def single(wait: str, shape: str) -> None:
    try:
        if shape == "wait_for":
            await asyncio.wait_for(work(wait), 10)
        async with asyncio.timeout(10):
            await (asyncio.gather(work("sleep"), work(wait)) if shape == "gather" else shaped(wait, shape))
    except TimeoutError:
        await note("timed out")
    if shape == "open":
        await go.receive()


@pytest.mark.parametrize("replay_always", [False, True])
@pytest.mark.parametrize("shape", ["plain", "task", "saga", "nested"])
async def test_a_second_cancellation_waits_a_minute_for_cleanup(simulate, caplog, shape, replay_always) -> None:
    async with simulate([pair, endless], nodes=1, replay_always=replay_always) as sim:
        runs = {wait: await sim.start(pair.bind(wait, shape)) for wait in FINITE | ENDLESS}
        await sim.advance(65)
        for wait, run in runs.items():
            assert (await outcome(run) == ["released", "completed"]) == (wait in FINITE), wait
        assert "grace period" not in caplog.text
        await sim.advance(10)
        for wait in ENDLESS:
            assert await outcome(runs[wait]) == ["completed"], wait
            assert f"({runs[wait].id}) has outlasted its grace period" in caplog.text, wait


@pytest.mark.parametrize("replay_always", [False, True])
@pytest.mark.parametrize("shape", ["plain", "task", "wait_for"])
async def test_an_earlier_timeout_waits_a_minute_for_cleanup(simulate, caplog, shape, replay_always) -> None:
    async with simulate([single, endless], nodes=1, replay_always=replay_always) as sim:
        runs = {wait: await sim.start(single.bind(wait, shape)) for wait in FINITE | ENDLESS}
        await sim.advance(5)
        for run in runs.values():
            await run.cancel()
        await sim.advance(70)
        # A task that has not got the run's cancellation gets it from its next step.
        interrupted = [["timed out", "completed"]] + ([] if shape == "plain" else [["cancelled"]])
        for wait, run in runs.items():
            assert await outcome(run) in (interrupted if wait in ENDLESS else [["released", "cancelled"]]), wait
            assert (f"({run.id}) has outlasted its grace period" in caplog.text) == (wait in ENDLESS), wait


async def test_a_timeout_still_limits_the_cleanup_that_its_gather_leaves_behind(simulate) -> None:
    async with simulate([single], nodes=1, replay_always=True) as sim:
        run = await sim.start(single.bind("poll", "gather"))
        await sim.advance(5)
        await run.cancel()
        await sim.advance(70)
        assert await outcome(run) == ["released", "cancelled"]


async def test_a_crash_does_not_extend_the_grace_period(simulate) -> None:
    async with simulate([pair], nodes=1) as sim:
        run = await sim.start(pair.bind("event", "saga"))
        await sim.advance(40)
        await sim.crash(1)
        await sim.restart(1)
        await sim.advance(35)
        assert await outcome(run) == ["completed"]


async def test_cleanup_that_begins_later_gets_its_whole_grace_period(simulate) -> None:
    async def attempt(limit: int, wait: str) -> None:
        with contextlib.suppress(TimeoutError):
            async with flotilla.compensating(), asyncio.timeout(limit):
                await asyncio.gather(asyncio.sleep(999), work(wait))

    @flotilla.workflow(strict=True)
    async def both() -> None:
        await asyncio.gather(attempt(1, "poll"), attempt(55, "sleep"))

    async with simulate([both], nodes=1, replay_always=True) as sim:
        run = await sim.start(both)
        await sim.advance(80)
        assert await outcome(run) == ["released", "completed"]


async def test_a_spared_task_starts_no_work_after_its_cleanup(simulate) -> None:
    async def background() -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(1):
                await work("sleep")
        effects[flotilla.current_run().id] = ["too late"]

    @flotilla.workflow
    async def leaves() -> None:
        await asyncio.wait([asyncio.create_task(background())], timeout=5)

    async with simulate([leaves], nodes=1) as sim:
        run = await sim.start(leaves)
        await sim.advance(30)
        assert await outcome(run) == ["released", "completed"]


async def test_a_spared_task_may_run_a_step_only_while_it_handles_its_cancellation(simulate) -> None:
    async def background() -> None:
        try:
            await work("sleep")
        except asyncio.CancelledError:
            await note("stopped")
        await note("too late")

    @flotilla.workflow
    async def leaves() -> None:
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(asyncio.gather(asyncio.sleep(999), background()), 5)

    async with simulate([leaves], nodes=1) as sim:
        run = await sim.start(leaves)
        await sim.advance(30)
        assert await outcome(run) == ["released", "stopped", "completed"]


async def test_the_handler_of_a_cancellation_may_set_a_timeout_and_catch_it(simulate) -> None:
    async def background() -> None:
        try:
            await asyncio.sleep(999)
        except asyncio.CancelledError:
            try:
                async with asyncio.timeout(10):
                    await go.receive()
            except TimeoutError:
                await note("forced")
            await note("released")
        await note("too late")

    @flotilla.workflow
    async def leaves() -> None:
        task = asyncio.create_task(background())
        await asyncio.sleep(1)
        task.cancel()
        await asyncio.sleep(1)

    async with simulate([leaves], nodes=1) as sim:
        run = await sim.start(leaves)
        await sim.advance(30)
        assert await outcome(run) == ["forced", "released", "completed"]


async def test_a_task_that_has_survived_a_cancellation_is_not_spared(simulate) -> None:
    async def supervise() -> None:
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.sleep(999)
        while True:
            async with asyncio.TaskGroup() as group:
                group.create_task(poll())

    @flotilla.workflow
    async def leaves() -> None:
        task = asyncio.create_task(supervise())
        await asyncio.sleep(1)
        task.cancel()
        await asyncio.sleep(1)

    async with simulate([leaves], nodes=1) as sim:
        run = await sim.start(leaves)
        await sim.advance(5)
        assert await outcome(run) == ["completed"]


@pytest.mark.parametrize("workflow", [pair, single], ids=["pair", "single"])
async def test_a_history_with_interrupted_cleanup_replays_unchanged(simulate, monkeypatch, workflow) -> None:
    async with simulate([workflow], nodes=1, replay_always=True) as sim:
        with monkeypatch.context() as old:
            old.setattr("flotilla._cleanup_grace.Grace._applies", lambda *_: False)
            run = await sim.start(workflow.bind("sleep", "open"))
            await sim.advance(5)
            if workflow is single:
                await run.cancel()
            await sim.advance(10)
        await run.signal(go)
        await sim.advance(40)
        assert await outcome(run) == ["timed out", "completed"]


async def test_a_run_whose_patch_the_engine_declines_sets_no_timer(simulate, monkeypatch, caplog) -> None:
    @flotilla.workflow(strict=True)
    async def grouped() -> None:
        async with flotilla.compensating(), asyncio.timeout(10), asyncio.TaskGroup() as group:
            group.create_task(asyncio.sleep(999))
            group.create_task(work("poll"))

    async with simulate([grouped], nodes=1) as sim:
        with monkeypatch.context() as old:
            old.setattr("flotilla._cleanup_grace.Grace._applies", lambda *_: False)
            run = await sim.start(grouped)
            await sim.advance(4)
            await run.cancel()
            await sim.advance(8)
        await sim.crash(1)
        await sim.restart(1)
        await sim.advance(75)
        assert await outcome(run) == ["running"]
        assert "grace period" not in caplog.text


@pytest.mark.parametrize("place", ["handler", "after", "gather", "waiter"])
async def test_a_spared_task_that_catches_the_error_of_its_cleanup_makes_no_other_call(simulate, place) -> None:
    async def close() -> None:
        async with asyncio.timeout(1):
            try:
                await work("sleep")
            finally:
                raise OSError("close")

    @flotilla.workflow(strict=True)
    async def leaves(other: str) -> None:
        async def background() -> None:
            try:
                try:
                    await (asyncio.create_task(close()) if place == "waiter" else close())
                except OSError:
                    if place == "handler":
                        await go.send(other)
                await (asyncio.gather(go.send(other), note("too late")) if place == "gather" else go.send(other))
            finally:
                await note("closed")

        await asyncio.wait([asyncio.create_task(background())], timeout=5)

    async with simulate([leaves, endless], nodes=1, replay_always=True) as sim:
        other = await sim.start(endless)
        run = await sim.start(leaves, other.id)
        await sim.advance(30)
        assert await outcome(run) == ["released", "closed", "completed"]
        assert await outcome(other) == ["running"]


@pytest.mark.parametrize("is_own", [False, True])
async def test_a_retry_keeps_the_finished_cleanup_of_a_task_like_that_of_the_function(simulate, is_own) -> None:
    failures = [OSError("down")]

    @flotilla.step(retry=flotilla.Retry(attempts=1))
    async def flaky() -> None:
        if failures:
            raise failures.pop()

    @flotilla.workflow(strict=True)
    async def order() -> None:
        task = asyncio.create_task(asyncio.sleep(999) if is_own else work("sleep"))
        try:
            await flaky()
        finally:
            task.cancel()
            if is_own:
                await note("released")

    async with simulate([order], nodes=1) as sim:
        run = await sim.start(order)
        await sim.advance(30)
        assert await outcome(run) == ["released", "failed"]
        await run.retry()
        await sim.advance(30)
        assert await outcome(run) == ["released", "completed"]


@pytest.mark.parametrize("replay_always", [False, True])
async def test_the_cancellation_of_the_run_neither_ends_nor_extends_a_grace_period(simulate, replay_always) -> None:
    async with simulate([pair], nodes=1, replay_always=replay_always) as sim:
        runs = {wait: await sim.start(pair.bind(wait, "open")) for wait in [*FINITE, "signal", "poll", "event"]}
        await sim.advance(20)
        for run in runs.values():
            await run.cancel()
        await sim.advance(5)
        assert not effects
        await runs["signal"].signal(go)
        await sim.advance(10)
        for wait in [*FINITE, "signal"]:
            assert await outcome(runs[wait]) == ["released", "cancelled"], wait
        await sim.advance(40)
        for wait in ("poll", "event"):
            assert await outcome(runs[wait]) == ["cancelled"], wait


@pytest.mark.parametrize("wait", ["sleep", "poll"])
async def test_cleanup_in_the_group_of_a_leftover_task_gets_the_grace_period(simulate, caplog, wait) -> None:
    async def background() -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(shaped(wait, "nested"))
            await asyncio.sleep(25)
            await note("too late")

    @flotilla.workflow(strict=True)
    async def leaves() -> None:
        await asyncio.wait([asyncio.create_task(background())], timeout=20)

    async with simulate([leaves], nodes=1, replay_always=True) as sim:
        run = await sim.start(leaves)
        await sim.advance(85)
        assert await outcome(run) == (["released", "completed"] if wait == "sleep" else ["completed"])
        assert ("grace period" in caplog.text) == (wait == "poll")


@pytest.mark.parametrize("replay_always", [False, True])
@pytest.mark.parametrize("wait", ["sleep", "signal"])
async def test_spared_cleanup_waits_for_a_child_after_a_handler_fails(simulate, caplog, wait, replay_always) -> None:
    @flotilla.workflow
    async def slow() -> None:
        await work(wait)

    async def supervise() -> None:
        child = await flotilla.start_child(slow)
        try:
            await asyncio.sleep(999)
        finally:
            await child.cancel()
            await note("released")

    @flotilla.workflow(strict=True)
    async def order() -> None:
        go.handle(lambda: int("x"))
        async with flotilla.compensating(), asyncio.timeout(2):
            await asyncio.gather(asyncio.sleep(999), supervise())

    async with simulate([order, slow], nodes=1, replay_always=replay_always) as sim:
        run = await sim.start(order)
        await sim.advance(10)
        await run.signal(go)
        await sim.advance(5)
        assert await outcome(run) == ["running"]
        await sim.advance(52)
        assert await outcome(run) == (["released", "failed"] if wait == "sleep" else ["failed"])
        assert ("grace period" in caplog.text) == (wait == "signal")
