"""Cleanup steps run when a run is cancelled or continues as new."""

import asyncio
import contextlib
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

import pytest

import flotilla
from flotilla import _cleanup
from flotilla.testing import replay
from support import echo, node_with, redeploy, until, until_waiting

pytestmark = pytest.mark.flotilla

effects: list[str] = []
proceed = flotilla.Signal("proceed")


@pytest.fixture(autouse=True)
def _forget_effects() -> None:
    effects.clear()


@flotilla.step
async def effect(what: str) -> None:
    await asyncio.sleep(0.01)
    effects.append(what)


@flotilla.step
async def work() -> None:
    """Returns after its run was cancelled."""
    effects.append("work")
    while not flotilla.current_step().is_cancelled:
        await asyncio.sleep(0.01)


async def cancel_during_work(node: flotilla.Node, workflow: Any) -> flotilla.Run[Any]:
    async def is_working() -> bool:
        return "work" in effects

    run = await node.start(workflow)
    await until(is_working)
    await run.cancel()
    return run


async def release() -> None:
    await effect("unlock")
    await effect("notify")


async def with_finally() -> None:
    try:
        await work()
    finally:
        await effect("unlock")
        await effect("notify")


async def with_helper() -> None:
    try:
        return await work()
    finally:
        await release()


async def with_error() -> None:
    with contextlib.suppress(LookupError):
        try:
            await work()
            raise LookupError
        finally:
            await release()


async def with_manager() -> None:
    @contextlib.asynccontextmanager
    async def locked() -> AsyncIterator[None]:
        yield
        await release()

    async with locked():
        await work()


@pytest.mark.parametrize("replay_always", [False, True])
@pytest.mark.parametrize("body", [with_finally, with_helper, with_error, with_manager])
async def test_cleanup_runs_once_if_the_cancel_arrived_during_the_last_step(
    body: Callable[[], Awaitable[None]], replay_always: bool
) -> None:
    @flotilla.workflow(strict=True)
    async def locking() -> None:
        await body()
        await effect("too late")

    async with node_with(locking, replay_always=replay_always) as node:
        run = await cancel_during_work(node, locking)
        with pytest.raises(flotilla.RunCancelled):
            await run.result()
        await replay([locking], await run.history())
    assert effects == ["work", "unlock", "notify"]


async def test_a_cleanup_step_that_raises_the_cancellation_itself_is_not_repeated() -> None:
    @flotilla.step
    async def give_up() -> None:
        await work()
        raise flotilla.RunCancelled("given up")

    @flotilla.workflow
    async def locking() -> None:
        try:
            await echo(1)
        finally:
            await give_up()

    async with node_with(locking) as node:
        with pytest.raises(flotilla.RunCancelled):
            await (await cancel_during_work(node, locking)).result()
    assert effects == ["work"]


async def test_a_run_whose_cleanup_an_earlier_release_has_skipped_replays_as_it_ran(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    @flotilla.workflow(strict=True)
    async def locking() -> None:
        try:
            await with_finally()
        finally:
            await effect("outer")
            await proceed.receive()

    monkeypatch.setattr(_cleanup, "is_running", lambda: False)
    monkeypatch.setattr("flotilla._fingerprints.Describer.describe", lambda *_: b"")
    async with node_with(locking) as node:
        await redeploy(run := await cancel_during_work(node, locking), monkeypatch.undo)
        await run.signal(proceed, None)
        with pytest.raises(flotilla.RunCancelled):
            await run.result()
    assert effects == ["work", "outer"]


async def test_a_finished_run_whose_last_cleanup_step_was_skipped_still_replays(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    locking = flotilla.workflow(with_finally)
    with monkeypatch.context() as earlier:
        earlier.setattr(_cleanup, "is_running", lambda: False)
        async with node_with(locking) as node:
            run = await cancel_during_work(node, locking)
            with pytest.raises(flotilla.RunCancelled):
                await run.result()
            history = await run.history()
    await replay([locking], history)


async def test_only_finally_blocks_and_aexit_count_as_cleanup() -> None:
    wrong = []

    async def expect(is_cleanup: bool) -> bool:
        await asyncio.sleep(0)
        if _cleanup.is_running() != is_cleanup:
            wrong.append(sys._getframe(1).f_lineno)
        return False

    async def blocks(error: Exception | None) -> None:
        while await expect(False):
            pass
        try:
            await expect(False)
            if error:
                raise error
        except KeyError:
            await expect(False)
            try:
                return
            finally:
                await expect(True)
        except:  # noqa: E722
            await expect(False)
        else:
            await expect(False)
        finally:
            await expect(True)
            try:
                async with contextlib.AsyncExitStack() as stack:
                    stack.push_async_callback(expect, True)
                    [await expect(True) for _ in range(2)]
                raise OSError
            except OSError:
                await expect(True)
        try:
            raise ExceptionGroup("all", [OSError()])
        except* OSError:
            await expect(False)
        async with contextlib.AsyncExitStack() as stack:
            stack.push_async_callback(expect, True)
            await expect(False)
        await expect(False)

    for error in (None, KeyError(), ValueError()):
        await blocks(error)
    assert wrong == []


@pytest.mark.parametrize("replay_always", [False, True])
@pytest.mark.parametrize("caller", ["main", "awaited task", "background task", "group", "gather", "map", "shield"])
async def test_continue_as_new_unwinds_every_task(
    caller: str, replay_always: bool, caplog: pytest.LogCaptureFixture
) -> None:
    async def hold(name: str, steps: int) -> None:
        try:
            async with flotilla.compensating() as saga:
                saga.undo(effect, f"undo {name}")
                await asyncio.sleep(3_600)
        finally:
            for _ in range(steps):
                await echo(name)
            await effect(f"finally {name}")

    async def go_on(_: object = None) -> None:
        try:
            async with flotilla.compensating() as saga:
                saga.undo(effect, "undo caller")
                await echo(1)
                await flotilla.continue_as_new(True)
        except Exception:
            await effect("swallowed")
        finally:
            await effect("finally caller")
        await effect("too late")

    @flotilla.workflow
    async def looping(is_next: bool) -> list[str]:
        if is_next:
            return sorted(effects)
        try:
            if caller == "gather":
                await asyncio.gather(hold("a", 0), hold("b", 3), go_on())
            if caller == "group":
                async with asyncio.TaskGroup() as group:
                    _tasks = [group.create_task(each) for each in (hold("a", 0), hold("b", 3), go_on())]
            _tasks = [asyncio.create_task(each) for each in (hold("a", 0), hold("b", 3))]
            if caller == "background task":
                _tasks.append(asyncio.create_task(go_on()))
                await proceed.receive()
            if caller == "map":
                await flotilla.map(go_on, [1])
            if caller == "shield":
                await flotilla.shield(go_on())
            await (go_on() if caller == "main" else asyncio.create_task(go_on()))
        finally:
            await effect("finally main")
        return []

    async with node_with(looping, replay_always=replay_always) as node:
        result = await (await node.start(looping, False)).result()
    assert result == ["finally a", "finally b", "finally caller", "finally main", "undo a", "undo b"]
    assert [each.getMessage() for each in caplog.records if each.name == "flotilla"] == []


async def test_a_task_that_receives_during_the_cleanup_does_not_interrupt_it() -> None:
    async def listen(is_ending: asyncio.Event) -> None:
        await is_ending.wait()
        await proceed.receive()

    @flotilla.workflow
    async def looping(is_next: bool) -> None:
        if is_next:
            return await proceed.receive()
        async with asyncio.TaskGroup() as group:
            group.create_task(listen(is_ending := asyncio.Event()))
            try:
                await flotilla.continue_as_new(True)
            finally:
                is_ending.set()
                await release()

    async with node_with(looping) as node:
        await (await node.start(looping, False, signal=(proceed, None))).result()
    assert effects == ["unlock", "notify"]


@pytest.mark.parametrize("joiner", ["group", "gather"])
async def test_the_first_task_that_ends_does_not_interrupt_the_cleanup_of_the_others(joiner: str) -> None:
    async def hold(steps: int) -> None:
        with contextlib.suppress(flotilla.RunCancelled) if steps == 3 else contextlib.nullcontext():
            try:
                await proceed.receive()
            finally:
                for number in range(steps):
                    await asyncio.sleep(0.01)
                    await asyncio.gather(asyncio.wait_for(effect(f"{steps}.{number}"), 60))
        # The cancellation comes after the cleanup.
        await asyncio.Event().wait()

    @flotilla.workflow
    async def holding() -> None:
        if joiner == "gather":
            await asyncio.gather(hold(1), hold(2), hold(3))
        async with asyncio.TaskGroup() as group:
            for steps in (1, 2, 3):
                group.create_task(hold(steps))

    async with node_with(holding) as node:
        await until_waiting(run := await node.start(holding), 3)
        await run.cancel()
        with pytest.raises(flotilla.RunCancelled):
            await run.result()
    assert sorted(effects) == ["1.0", "2.0", "2.1", "3.0", "3.1", "3.2"]


async def test_a_task_that_only_waits_for_cancelled_tasks_gets_the_cancellation_at_its_next_step() -> None:
    @flotilla.workflow
    async def shipping() -> None:
        await asyncio.wait([asyncio.create_task(proceed.receive())])
        await effect("ship")

    async with node_with(shipping) as node:
        await until_waiting(run := await node.start(shipping))
        await run.cancel()
        with pytest.raises(flotilla.RunCancelled):
            await run.result()
    assert effects == []


@pytest.mark.parametrize("joiner", ["group", "gather"])
async def test_a_running_step_finishes_although_its_sibling_gets_the_cancellation_first(joiner: str) -> None:
    @flotilla.step
    async def charge() -> None:
        await work()
        await asyncio.sleep(0.2)

    async def pay(saga: flotilla.Compensation) -> None:
        await charge()
        saga.undo(effect, "refund")
        await effect("receipt")

    @flotilla.workflow
    async def paying() -> None:
        async with flotilla.compensating() as saga:
            if joiner == "gather":
                await asyncio.gather(pay(saga), proceed.receive())
            async with asyncio.TaskGroup() as group:
                group.create_task(pay(saga))
                group.create_task(proceed.receive())

    async with node_with(paying) as node:
        run = await cancel_during_work(node, paying)
        with pytest.raises(flotilla.RunCancelled):
            await run.result()
    assert effects == ["work", "refund"]


@pytest.mark.parametrize("is_inside_cleanup", [False, True])
async def test_a_timeout_during_a_step_that_completes_skips_all_but_the_cleanup_after_it(is_inside_cleanup):
    effects = []

    @flotilla.step
    async def act(name: str) -> None:
        if name == "work":
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.Event().wait()
        effects.append(name)

    async def locked():
        async with asyncio.timeout(2):
            try:
                await act("work")
            finally:
                await act("flush")
                await act("release")
            await act("more")

    @flotilla.workflow
    async def job() -> None:
        with contextlib.suppress(TimeoutError):
            try:
                if not is_inside_cleanup:
                    await locked()
            finally:
                if is_inside_cleanup:
                    await locked()

    async with flotilla.Node([job], memory=True) as node:
        await (await node.start(job)).result()
    assert effects == ["work", "flush", "release"]


async def with_wait_for():
    try:
        await work()
    finally:
        await asyncio.wait_for(release(), 30)


async def with_gather():
    try:
        await work()
    finally:
        await asyncio.gather(release())


async def with_handler():
    with contextlib.suppress(LookupError):
        try:
            await work()
            raise LookupError
        except Exception as error:
            if error.args == ():
                await release()
            raise


async def with_group():
    try:
        await work()
    finally:
        async with asyncio.TaskGroup() as group:
            group.create_task(release())


async def with_task_that_outlives_cleanup():
    async def poll():
        await work()
        await effect("poll")

    try:
        await echo(1)
    finally:
        task = asyncio.create_task(poll())
    await task


async def with_handler_for_stopped_task():
    task = asyncio.create_task(proceed.receive())
    await work()
    task.cancel()
    try:
        await asyncio.gather(task)
    except flotilla.RunCancelled as error:
        await release()
        if error.args:
            raise


async def with_saga_in_cleanup():
    try:
        await asyncio.wait([asyncio.create_task(work()), asyncio.create_task(proceed.receive())])
    finally:
        async with flotilla.compensating() as saga:
            saga.undo(effect, "lock")
            await release()


async def with_fallback():
    try:
        await work()
        raise LookupError
    except LookupError as error:
        await effect("fallback")
        if error.args:
            raise


async def with_background_task():
    task = asyncio.create_task(proceed.receive())
    try:
        await work()
    finally:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


@pytest.mark.parametrize(
    ("body", "cleans"),
    [
        (with_wait_for, 1),
        (with_gather, 1),
        (with_handler, 1),
        (with_group, 1),
        (with_handler_for_stopped_task, 1),
        (with_saga_in_cleanup, 1),
        (with_task_that_outlives_cleanup, 0),
        (with_fallback, 0),
        (with_background_task, 0),
    ],
)
async def test_only_cleanup_runs_after_a_cancel_in_common_patterns(body, cleans):
    @flotilla.workflow(strict=True)
    async def locking() -> None:
        await body()
        await effect("too late")

    async with node_with(locking) as node:
        run = await cancel_during_work(node, locking)
        with pytest.raises(flotilla.RunCancelled):
            await run.result()
        await replay([locking], await run.history())
    assert effects == ["work"] + ["unlock", "notify"] * cleans


async def in_wait():
    await asyncio.wait([asyncio.create_task(proceed.receive())])


async def in_nested_wait():
    await asyncio.create_task(in_wait())


async def in_queue():
    queue = asyncio.Queue()
    queue.put_nowait(1)
    worker = asyncio.create_task(proceed.receive())
    await queue.join()
    worker.cancel()


async def in_timeout():
    async with asyncio.timeout(86400):
        await in_queue()


async def in_wait_for():
    await asyncio.wait_for(in_queue(), 86400)


async def in_map():
    await flotilla.map(lambda _: in_queue(), [1, 2])


@pytest.mark.parametrize("has_saga", [False, True])
@pytest.mark.parametrize("body", [in_wait, in_nested_wait, in_queue, in_timeout, in_wait_for, in_map])
async def test_a_cancel_that_reaches_only_the_tasks_ends_the_run_as_cancelled(body, has_saga):
    @flotilla.workflow(strict=True)
    async def ordering() -> None:
        async with flotilla.compensating() if has_saga else contextlib.nullcontext() as saga:
            if saga:
                saga.undo(effect, "refund")
            await body()

    async with node_with(ordering) as node:
        await until_waiting(run := await node.start(ordering))
        await run.cancel()
        with pytest.raises(flotilla.RunCancelled):
            await asyncio.wait_for(run.result(), 20)
        await replay([ordering], await run.history())
    assert effects == ["refund"] * has_saga


@pytest.mark.parametrize("wrap", [lambda cleanup: cleanup, asyncio.gather])
async def test_a_task_group_lets_a_finally_block_end_when_a_sibling_gets_the_cancellation(wrap):
    is_cleaning = []

    async def locked():
        try:
            await work()
        finally:
            is_cleaning.append(True)
            await wrap(release())

    async def sibling():
        await flotilla.shield(flotilla.condition(lambda: is_cleaning))
        await effect("too late")

    @flotilla.workflow(strict=True)
    async def locking() -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(locked())
            group.create_task(sibling())

    async with node_with(locking) as node:
        run = await cancel_during_work(node, locking)
        with pytest.raises(flotilla.RunCancelled):
            await run.result()
    assert effects == ["work", "unlock", "notify"]


async def test_a_timeout_during_the_last_step_of_a_saga_does_not_skip_the_finally_block_around_it():
    @flotilla.step
    async def stubborn() -> None:
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.Event().wait()

    @flotilla.workflow(strict=True)
    async def locking() -> None:
        async with asyncio.timeout(1):
            try:
                async with flotilla.compensating():
                    await stubborn()
            finally:
                await release()

    async with node_with(locking) as node:
        await (await node.start(locking)).result()
    assert effects == ["unlock", "notify"]


async def test_a_cleanup_step_that_fails_before_a_continuation_is_reported():
    @flotilla.step
    async def release():
        raise OSError("unreachable")

    @flotilla.workflow
    async def looping(left: int):
        if left:
            try:
                await flotilla.continue_as_new(0)
            finally:
                await release()

    async with node_with(looping) as node:
        await (await node.start(looping, 1, id="loop")).result()
        assert "release#0 has failed" in str((await node.get_run("loop~1").describe())["warnings"])


@pytest.mark.parametrize("has_next_step", [False, True])
async def test_stopping_a_task_that_the_cancellation_has_ended_skips_no_cleanup(has_next_step):
    @flotilla.workflow
    async def order() -> None:
        async with flotilla.compensating() as saga:
            reminder = asyncio.create_task(asyncio.sleep(3600))
            try:
                await work()
            finally:
                reminder.cancel()
                with contextlib.suppress(asyncio.CancelledError):
                    await reminder
                await effect("unlock")
            saga.undo(effect, "refund")
            if has_next_step:
                await effect("ship")

    async with node_with(order) as node:
        run = await cancel_during_work(node, order)
        with pytest.raises(flotilla.RunCancelled):
            await run.result()
        await replay([order], await run.history())
    assert effects == ["work", "unlock", "refund"]


async def test_a_stopped_task_still_raises_the_cancellation_of_its_run():
    @flotilla.workflow
    async def order() -> None:
        reminder = asyncio.create_task(asyncio.sleep(3600))
        try:
            await work()
            reminder.cancel()
            await reminder
        except flotilla.RunCancelled:
            await effect("unlock")
            raise

    async with node_with(order) as node:
        with pytest.raises(flotilla.RunCancelled):
            await (await cancel_during_work(node, order)).result()
    assert effects == ["work", "unlock"]


async def test_a_group_does_not_swallow_the_cancellation_that_a_stopped_task_raises():
    async def pack():
        reminder = asyncio.create_task(asyncio.sleep(3600))
        await work()
        reminder.cancel()
        try:
            await reminder
        except (asyncio.CancelledError, flotilla.RunCancelled):
            await effect("unlock")
            with contextlib.suppress(flotilla.RunCancelled):
                await asyncio.sleep(1)
            raise

    @flotilla.workflow
    async def order() -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(pack())
        await effect("ship")

    async with node_with(order) as node:
        with pytest.raises(flotilla.RunCancelled):
            await (await cancel_during_work(node, order)).result()
    assert effects == ["work", "unlock"]


async def stop(task: asyncio.Task[Any]) -> None:
    task.cancel()
    await task


async def stopping_a_reminder() -> None:
    reminder = asyncio.create_task(asyncio.sleep(3600))
    await work()
    await stop(reminder)


async def reraising_from_a_reminder() -> None:
    reminder = asyncio.create_task(asyncio.sleep(3600))
    await work()
    reminder.cancel()
    try:
        await reminder
    except asyncio.CancelledError:
        raise


async def stopping_a_running_task() -> None:
    async def pack() -> None:
        try:
            await asyncio.sleep(0)
        finally:
            await stop(reminder)

    reminder = asyncio.create_task(asyncio.sleep(3600))
    await work()
    packing = asyncio.create_task(pack())
    await asyncio.sleep(0)
    await stop(packing)


async def stopping_an_ended_task() -> None:
    await asyncio.wait([packing := asyncio.create_task(reraising_from_a_reminder())])
    await stop(packing)


async def stopping_in_a_saga() -> None:
    async with flotilla.compensating() as saga:
        saga.undo(echo, 1)
        await stopping_a_reminder()


STOPPERS = [
    stopping_a_reminder,
    reraising_from_a_reminder,
    stopping_a_running_task,
    stopping_an_ended_task,
    stopping_in_a_saga,
]


async def effects_of_cancelled(workflow: Any) -> list[str]:
    async with node_with(workflow) as node:
        run = await cancel_during_work(node, workflow)
        with pytest.raises(flotilla.RunCancelled):
            await run.result()
        await replay([workflow], await run.history())
    return effects


@pytest.mark.parametrize("pack", STOPPERS)
async def test_a_group_raises_the_cancellation_that_its_member_got_from_a_stopped_task(pack):
    @flotilla.workflow
    async def order() -> None:
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(pack())
        except* flotilla.RunCancelled:
            await effect("refund")
            raise

    assert await effects_of_cancelled(order) == ["work", "refund"]


@pytest.mark.parametrize("pack", STOPPERS)
async def test_stopping_a_task_in_another_function_skips_no_cleanup(pack):
    @flotilla.workflow
    async def order() -> None:
        with contextlib.suppress(asyncio.CancelledError):
            await pack()
        await flotilla.shield(effect("unlock"))
        await effect("ship")

    assert await effects_of_cancelled(order) == ["work", "unlock"]
