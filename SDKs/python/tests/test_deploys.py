"""Strict mode, and the check before a deploy."""

import asyncio
import contextlib
import functools
import itertools
import time
from collections.abc import Callable
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

import flotilla
from flotilla.testing import UnsafeDeploy, check_deploy, simulation
from support import echo, node_with, redeploy, result_of, stock_node, until, until_paused, until_waiting

pytestmark = pytest.mark.flotilla

proceed = flotilla.Signal("proceed")
finish = flotilla.Signal("finish")


def recorder() -> tuple[list[str], Any]:
    effects: list[str] = []

    @flotilla.step
    async def effect(what: str) -> None:
        effects.append(what)

    return effects, effect


@pytest.mark.parametrize("strict", ["workflow", "node"])
async def test_a_new_step_before_the_end_of_the_history_pauses_a_strict_run(strict: str) -> None:
    (effects, effect), added = recorder(), []

    @flotilla.workflow(strict=strict == "workflow")
    async def ordering() -> None:
        if added:
            await effect("added")
        await echo(1)
        await proceed.receive()

    async with node_with(ordering, strict_replay=strict == "node") as node:
        await redeploy(run := await node.start(ordering), lambda: added.append(True))
        assert "strict mode" in await until_paused(run)
    assert effects == []


@pytest.mark.parametrize("kind", [NameError, AttributeError, ModuleNotFoundError, TypeError])
@pytest.mark.parametrize("path", ["plain", "saga", "group", "other task"])
async def test_a_bug_pauses_a_strict_run_once_and_before_any_undo_step(kind: type[Exception], path: str) -> None:
    effects, effect = recorder()

    async def fail() -> None:
        await echo(1)
        raise kind("ammount")

    async def hold() -> None:
        async with flotilla.compensating() as saga:
            saga.undo(effect, "undo")
            if path == "group":
                async with asyncio.TaskGroup() as group:
                    group.create_task(fail())
            await (proceed.receive() if path == "other task" else fail())

    @flotilla.workflow(strict=True)
    async def ordering() -> None:
        _holder = asyncio.create_task(hold()) if path == "other task" else None
        await (hold() if path in ("saga", "group") else fail())

    async with node_with(ordering) as node:
        reason = await until_paused(run := await node.start(ordering))
        assert kind.__name__ in reason
        assert "in fail" in reason
        assert effects == []
        await run.resume(accept=True)
        with pytest.raises(flotilla.RunFailed, match="ammount"):
            await run.result()
    assert effects == ([] if path == "plain" else ["undo"])


async def test_a_bug_that_another_exception_wraps_pauses_a_strict_run() -> None:
    @flotilla.workflow(strict=True)
    async def ordering() -> None:
        raise RuntimeError("shipping has failed") from NameError("ammount")

    async with node_with(ordering) as node:
        assert "strict mode" in await until_paused(await node.start(ordering))


async def test_an_error_that_a_deploy_adds_to_a_task_pauses_the_run_before_it_is_awaited() -> None:
    (effects, effect), prices = recorder(), {"kettle": 1}

    async def fulfil() -> None:
        await effect(f"ship {prices['kettle']}")

    @flotilla.workflow
    async def ordering() -> None:
        async with flotilla.compensating() as saga:
            saga.undo(effect, "refund")
            task = asyncio.create_task(fulfil())
            await proceed.receive()
            await task

    async with node_with(ordering) as node:
        await redeploy(run := await node.start(ordering), prices.clear)
        await run.signal(proceed, None)
        assert "KeyError" in await until_paused(run)
    assert effects == ["ship 1"]


async def test_a_running_step_is_recorded_before_a_bug_pauses_the_run() -> None:
    effects, is_fixed, is_charging = [], [], asyncio.Event()

    @flotilla.step
    async def charge() -> None:
        effects.append("charge")
        is_charging.set()
        await asyncio.sleep(0.5)

    @flotilla.step
    async def prepare() -> None:
        await is_charging.wait()

    @flotilla.workflow(strict=True)
    async def ordering() -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(charge())
            await prepare()
            if not is_fixed:
                raise NameError("ammount")

    async with node_with(ordering) as node:
        await until_paused(run := await node.start(ordering))
        is_fixed.append(True)
        await run.resume()
        await run.result()
    assert effects == ["charge"]


async def test_accepting_drops_the_stale_records_of_all_branches() -> None:
    (effects, effect), rounds = recorder(), [1, 2]

    @flotilla.workflow
    async def notifying() -> None:
        for number in list(rounds):
            if number == 2:
                await echo(1)
                await proceed.receive()
            await flotilla.map(lambda item, number=number: effect(f"{item}{number}"), "ab")

    async with node_with(notifying) as node:
        await redeploy(run := await node.start(notifying), lambda: rounds.remove(1))
        await run.signal(proceed, None)
        await until_paused(run)
        await run.resume(accept=True)
        await run.result()
    assert sorted(effects) == ["a1", "a2", "b1", "b2"]


SIBLINGS = ["group task", "group body", "body of the group", "map", "map with until", "running step"]


def with_sibling(path: str, fault: Callable[[], object], effect: Any, strict: bool) -> flotilla.Workflow[None, None]:
    """Returns a workflow in which `fault` runs after the signal `proceed`, beside a task that has work to undo."""

    async def fail() -> None:
        await proceed.receive()
        fault()

    async def hold() -> None:
        async with flotilla.compensating() as saga:
            saga.undo(effect, "undo")
            if path == "running step":
                await hold_on()
            await finish.receive()

    @flotilla.step
    async def hold_on() -> None:
        await asyncio.sleep(0.3)

    @flotilla.workflow(strict=strict)
    async def ordering() -> None:
        if path.startswith("map"):
            limits = {"until": 2, "tolerates": 2} if path == "map with until" else {}
            (await flotilla.map(lambda index: fail() if index else hold(), [0, 1], **limits)).get()
        elif path == "finally":
            holder = asyncio.create_task(hold())
            try:
                await fail()
            finally:
                holder.cancel()
        else:
            first, second = (fail, hold) if path == "body of the group" else (hold, fail)
            async with asyncio.TaskGroup() as group:
                group.create_task(first())
                await (second() if "body" in path else group.create_task(second()))

    return ordering


def typo() -> None:
    raise AttributeError("ammount")


def read_file() -> None:
    Path(__file__).read_text()


@pytest.mark.parametrize("fault", [typo, read_file])
@pytest.mark.parametrize("path", SIBLINGS)
async def test_a_fault_pauses_the_run_before_siblings_are_cancelled(path: str, fault: Callable[[], None]) -> None:
    (effects, effect), faults = recorder(), [fault]
    ordering = with_sibling(path, lambda: [each() for each in faults], effect, strict=fault is typo)
    async with node_with(ordering) as node:
        await until_waiting(run := await node.start(ordering), 1 if path == "running step" else 2)
        await run.signal(proceed, None)
        assert f"in {fault.__name__}" in await until_paused(run)
        faults.clear()
        await run.resume()
        await run.signal(finish, None)
        await run.result()
    assert effects == []


@pytest.mark.parametrize("strict", [True, False])
@pytest.mark.parametrize("path", [*SIBLINGS, "finally"])
async def test_a_bug_cancels_siblings_after_one_acceptance_or_in_a_lenient_run(path: str, strict: bool) -> None:
    effects, effect = recorder()
    async with node_with(ordering := with_sibling(path, typo, effect, strict)) as node:
        await until_waiting(run := await node.start(ordering), 1 if path == "running step" else 2)
        await run.signal(proceed, None)
        if strict:
            assert "the function has thrown AttributeError: ammount" in await until_paused(run)
            assert effects == []
            await run.resume(accept=True)
        with pytest.raises(flotilla.RunFailed, match="ammount"):
            await run.result()
    assert effects == ["undo"]


@pytest.mark.parametrize("path", ["map", "gather"])
async def test_a_swallowed_bug_pauses_a_strict_run(path: str) -> None:
    async def fail(item: int) -> None:
        await echo(item)
        typo()

    @flotilla.workflow(strict=True)
    async def ordering() -> None:
        await (
            flotilla.map(fail, [1], tolerates=1) if path == "map" else asyncio.gather(fail(1), return_exceptions=True)
        )

    async with node_with(ordering) as node:
        run = await node.start(ordering)
        assert "in typo" in await until_paused(run)
        await run.resume(accept=True)
        await run.result()


async def test_a_swallowed_bug_does_not_disturb_the_replay_of_a_lenient_run() -> None:
    counter = itertools.count()

    async def fail() -> None:
        raise TypeError(next(counter))

    @flotilla.workflow
    async def ordering() -> None:
        await asyncio.gather(fail(), return_exceptions=True)

    async with simulation([ordering]) as sim:
        await (await sim.start(ordering)).result()


@pytest.mark.parametrize("path", ["finally", "saga"])
async def test_a_bug_in_the_cleanup_for_continue_as_new_pauses_a_strict_run(path: str) -> None:
    (effects, effect), faults = recorder(), [typo]

    async def hold() -> None:
        async with flotilla.compensating() if path == "saga" else contextlib.nullcontext():
            try:
                await finish.receive()
            finally:
                for fault in faults:
                    fault()
                await effect("release")

    @flotilla.workflow(strict=True)
    async def ordering(is_last: bool) -> None:
        if is_last:
            return
        _holder = asyncio.create_task(hold())  # noqa: RUF006
        await echo(1)
        await flotilla.continue_as_new(True)

    async with node_with(ordering) as node:
        run = await node.start(ordering, False)
        assert "in typo" in await until_paused(run)
        faults.clear()
        await run.resume()
        await run.result()
    assert effects == ["release"]


@pytest.mark.parametrize(
    "path", ["task", "gather", "in group", "awaited", "tolerated", "lone item", "serial", "inside"]
)
async def test_a_refusal_that_cancels_no_sibling_can_be_caught(path: str) -> None:
    async def read(item: int = 0) -> None:
        await echo(item)
        with contextlib.suppress(flotilla.WorkflowCodeError) if path == "inside" else contextlib.nullcontext():
            read_file() if item == 0 else await echo(item)

    @flotilla.workflow
    async def reading() -> None:
        try:
            if path == "task":
                await asyncio.create_task(read())
            elif path == "gather":
                await asyncio.gather(read(), read(1), return_exceptions=True)
            elif path in ("in group", "awaited"):
                async with asyncio.TaskGroup() as group:
                    task = group.create_task(read())
                    if path == "awaited":
                        await task
            else:
                limits = {"tolerated": {"tolerates": 1}, "serial": {"concurrency": 1}}.get(path, {})
                (await flotilla.map(read, [0] if path == "lone item" else [0, 1], **limits)).get()
        except* flotilla.WorkflowCodeError:
            pass

    await result_of(reading)


@pytest.mark.parametrize("strict", [True, False])
@pytest.mark.parametrize("path", ["missing", "unknown", "surplus", "method", "undo"])
async def test_arguments_that_do_not_fit_a_step_pause_a_strict_run_before_the_call(path: str, strict: bool) -> None:
    effects, effect = recorder()

    class Shop:
        @flotilla.step
        async def ship(self, what: str) -> None:
            pass

    @flotilla.workflow(strict=strict)
    async def ordering() -> None:
        async with flotilla.compensating() as saga:
            saga.undo(effect, what="undo")
            await Shop.ship(shop := Shop(), "fits")
            if path == "undo":
                saga.undo(effect, "never", amount=3)
                return
            calls = {
                "missing": lambda: effect(),
                "unknown": lambda: effect("never", amount=3),
                "surplus": lambda: effect("never", 3),
                "method": lambda: shop.ship("never", 3),
            }
            await calls[path]()

    async with node_with(ordering) as node:
        run = await node.start(ordering)
        if strict:
            reason = await until_paused(run)
            assert "do not fit" in reason
            assert "in ordering" in reason
            assert effects == []
            await run.resume(accept=True)
        with contextlib.nullcontext() if path == "undo" else pytest.raises(flotilla.RunFailed, match="TypeError"):
            await run.result()
    assert effects == ([] if path == "undo" else ["undo"])


async def test_a_decorator_may_supply_an_argument_of_a_step_in_a_strict_run() -> None:
    async def look_up(connection: str, key: str) -> str:
        return connection + key

    @flotilla.step
    @functools.wraps(look_up)
    async def connected(key: str) -> str:
        return await look_up("a", key)

    @flotilla.workflow(strict=True)
    async def reading() -> str:
        return await connected("b") + await flotilla.step(functools.partial(look_up, "c"))(key="d")

    assert await result_of(reading) == "abcd"


@flotilla.error
class WrongKind(TypeError):
    pass


@pytest.mark.parametrize("source", ["lenient run", "step", "registered error", "other error"])
async def test_other_errors_still_fail_a_run(source: str) -> None:
    @flotilla.step
    async def broken() -> None:
        raise TypeError

    @flotilla.workflow(strict=source != "lenient run")
    async def ordering() -> None:
        if source == "step":
            await broken()
        raise {"registered error": WrongKind, "other error": ValueError}.get(source, TypeError)

    async with node_with(ordering) as node:
        with pytest.raises(flotilla.RunFailed):
            await (await node.start(ordering)).result()


async def test_a_caught_refusal_pauses_a_strict_run_before_its_next_step(caplog: pytest.LogCaptureFixture) -> None:
    effects, effect = recorder()

    @flotilla.workflow(strict=True)
    async def reading() -> None:
        with contextlib.suppress(Exception):
            Path(__file__).read_text()
        await effect("next")

    async with node_with(reading) as node:
        run = await node.start(reading)
        assert "cannot use files" in await until_paused(run)
        assert effects == []
        assert any(each.name == "flotilla" and "was refused" in each.getMessage() for each in caplog.records)
        await run.resume(accept=True)
        await run.result()


async def test_the_check_before_a_deploy_lists_the_runs_that_would_change_and_executes_nothing() -> None:
    effects, effect = recorder()

    def release(*names: str, version: int = 1) -> flotilla.Workflow[None, None]:
        @flotilla.workflow(version=version)
        async def ordering() -> None:
            for name in names:
                await effect.options(name=name)(name)
            await proceed.receive()

        return ordering

    @flotilla.workflow
    async def waiting() -> None:
        await proceed.receive()

    async def verdicts(*definitions: Any, **settings: Any) -> list[tuple[str, str]]:
        with pytest.raises(UnsafeDeploy) as caught:
            await check_deploy(definitions, address, **settings)
        assert isinstance(caught.value, AssertionError)
        assert caught.value.findings[0]["id"] in caught.value.report == str(caught.value)
        return sorted((each["id"], each["verdict"]) for each in caught.value.findings)

    async with node_with(old := release("charge"), waiting, http="127.0.0.1:0") as node:
        for workflow, id in ((old, "order-1"), (old, "order-2"), (waiting, "other")):
            await until_waiting(await node.start(workflow, id=id))
        address = node.http_address
        assert (await check_deploy([old, waiting], address))["checked"] == 3
        assert (await check_deploy([old], address, types=[old], sample=1))["checked"] == 1
        added = await verdicts(release("verify", "charge"), waiting)
        assert added == [("order-1", "startsNewCall"), ("order-2", "startsNewCall")]
        assert await verdicts(old) == [("other", "parks")]
        assert await verdicts(release(), types=["ordering"]) == [("order-1", "dropsRecord"), ("order-2", "dropsRecord")]
    assert effects == ["charge", "charge"]


async def test_removing_a_patch_that_a_task_has_taken_does_not_give_it_the_value_of_another() -> None:
    (effects, effect), removed = recorder(), []

    async def pay() -> None:
        if not removed:
            await flotilla.patched("ids")
        await effect(payment := str(await flotilla.uuid()))
        await proceed.receive()
        await effect(payment)

    @flotilla.workflow
    async def ordering() -> None:
        await asyncio.gather(pay(), flotilla.uuid())

    async with node_with(ordering) as node:
        await redeploy(run := await node.start(ordering), lambda: removed.append(True))
        await run.signal(proceed, None)
        await run.result()
    assert effects == [effects[0]] * 2


@pytest.mark.parametrize("handler", ["finally", "child", "except", "exit", "shield", "gather", "group", "leftover"])
async def test_a_bug_in_a_replay_pauses_the_run_before_its_handlers_run_a_step(handler: str) -> None:
    (effects, effect), broken = recorder(), []

    async def body() -> None:
        if broken:
            raise NameError("ammount")
        await echo(1)
        await proceed.receive()

    async def hold() -> None:
        try:
            await finish.receive()
        finally:
            await effect("unlock")

    @flotilla.workflow
    async def unlocking(name: str) -> None:
        await effect(name)

    @flotilla.workflow
    async def ordering() -> None:
        await effect("lock")
        async with contextlib.AsyncExitStack() as stack:
            if handler in ("group", "leftover"):
                starter = await stack.enter_async_context(asyncio.TaskGroup()) if handler == "group" else asyncio
                holder = starter.create_task(hold())
                await echo(0)
            if handler == "exit":
                stack.push_async_callback(effect, "unlock")
            try:
                await body()
                if handler == "leftover":
                    await holder
            except Exception:
                if handler == "except":
                    await effect("alarm")
                raise
            finally:
                if handler == "finally":
                    await effect("unlock")
                elif handler == "child":
                    await flotilla.child(unlocking, "unlock")
                elif handler in ("shield", "gather"):
                    await (flotilla.shield if handler == "shield" else asyncio.gather)(effect("unlock"))

    async with node_with(ordering, unlocking) as node:
        await redeploy(run := await node.start(ordering), lambda: broken.append(True))
        assert "ammount" in await until_paused(run)
        assert effects == ["lock"]
        broken.clear()
        await run.resume()
        await run.signal(finish, None)
        await run.signal(proceed, None)
        await run.result()
    assert effects == (["lock"] if handler == "except" else ["lock", "unlock"])


async def test_a_step_that_is_added_to_the_handler_of_an_expected_error_runs() -> None:
    (effects, effect), added = recorder(), []

    @flotilla.workflow
    async def ordering() -> None:
        try:
            int("many")
        except ValueError:
            if added:
                await effect("added")
        await echo(1)
        await proceed.receive()

    async with node_with(ordering) as node:
        await redeploy(run := await node.start(ordering), lambda: added.append(True))
        await run.signal(proceed, None)
        await run.result()
    assert effects == ["added"]


@pytest.mark.parametrize("handler", ["timeout", "results"])
async def test_a_bug_in_a_replay_leaves_no_timer_or_refund_behind(handler: str) -> None:
    (effects, effect), broken = recorder(), []

    async def ship() -> None:
        await effect("charge")
        if broken:
            raise AttributeError("adress")
        await echo(1)

    @flotilla.workflow
    async def ordering() -> None:
        if handler == "results" and any(await asyncio.gather(ship(), return_exceptions=True)):
            await effect("refund")
        try:
            if handler == "timeout":
                await ship()
            await proceed.receive()
        finally:
            async with asyncio.timeout(60):
                await effect("release")

    async with node_with(ordering) as node:
        await redeploy(run := await node.start(ordering), lambda: broken.append(True))
        assert "adress" in await until_paused(run)
        assert (effects, (await run.describe())["timers"]) == (["charge"], [])


async def test_timers_that_became_due_during_a_pause_fire_in_the_order_of_their_deadlines() -> None:
    @flotilla.workflow
    async def waiting() -> int:
        start = await flotilla.now()
        # The timers in between delay the start of the last one in a replay.
        deadlines = [start + timedelta(seconds=each) for each in (6, *[3600] * 998, 5)]
        sleeps = [asyncio.create_task(flotilla.sleep(each)) for each in deadlines]
        done, _ = await asyncio.wait(sleeps, return_when=asyncio.FIRST_COMPLETED)
        return sleeps.index(done.pop())

    async def has_timers() -> bool:
        return len((await run.describe())["timers"]) == 1000

    async with node_with(waiting) as node:
        began, run = time.monotonic(), await node.start(waiting)
        await until(has_timers)
        if time.monotonic() > began + 3:
            pytest.skip("the machine is too slow to pause the run before its timers are due")
        await run.pause()
        await asyncio.sleep(6)
        await run.resume()
        assert await run.result() == 999


@pytest.mark.parametrize("place", ["handler", "gather", "predicate"])
async def test_an_error_that_a_deploy_adds_pauses_the_run_although_no_step_is_left_behind_it(place):
    (effects, effect), prices = recorder(), {"kettle": 1}

    async def price():
        await echo(1)
        return prices["kettle"]

    @flotilla.workflow
    async def ordering() -> None:
        async with flotilla.compensating() as saga:
            saga.undo(effect, "refund")
            await echo(0)
            _task = asyncio.create_task(price()) if place == "handler" else None
            if place == "gather":
                await asyncio.gather(price(), return_exceptions=True)
            signal = asyncio.create_task(proceed.receive())
            await flotilla.condition(lambda: (place != "predicate" or prices["kettle"]) and signal.done())
            await effect("ship")

    async with node_with(ordering) as node:
        await redeploy(run := await node.start(ordering), prices.clear)
        assert "KeyError" in await until_paused(run)
        prices["kettle"] = 1
        await run.resume()
        await run.signal(proceed, None)
        await run.result()
    assert effects == ["ship"]


async def test_a_task_error_that_the_first_execution_had_pauses_no_replay():
    async def fail():
        await echo(1)
        raise KeyError

    @flotilla.workflow(strict=True)
    async def ordering() -> None:
        await asyncio.gather(fail(), return_exceptions=True)
        await echo(2)
        await proceed.receive()

    async with node_with(ordering) as node:
        await redeploy(run := await node.start(ordering), lambda: None)
        await run.signal(proceed, None)
        await run.result()


async def test_a_bug_pauses_a_strict_run_before_a_handler_that_compensates_and_raises_again():
    effects, effect = recorder()

    @flotilla.workflow(strict=True)
    async def ordering() -> None:
        try:
            raise NameError("ammount")
        except Exception:
            await effect("refund")
            raise

    async with node_with(ordering) as node:
        run = await node.start(ordering)
        assert "ammount" in await until_paused(run)
        assert effects == []
        await run.resume(accept=True)
        with pytest.raises(flotilla.RunFailed, match="ammount"):
            await run.result()
    assert effects == ["refund"]


async def test_a_new_message_does_not_take_the_step_of_one_that_a_strict_run_now_skips():
    (effects, effect), skipped = recorder(), []

    @flotilla.workflow(strict=True)
    async def billing() -> None:
        for number in range(2):
            await proceed.receive()
            if number not in skipped:
                await effect("charge")

    async def has_charged():
        return bool(effects)

    async with node_with(billing) as node:
        run = await node.start(billing)
        await run.signal(proceed, None)
        await until(has_charged)
        await redeploy(run, lambda: skipped.append(0))
        await run.signal(proceed, None)
        assert "before a message" in await until_paused(run)


@pytest.mark.parametrize("strict", [False, True])
async def test_a_changed_argument_does_not_give_its_record_to_an_equal_call_after_a_message(strict):
    (effects, effect), prices = recorder(), ["100"]

    @flotilla.workflow(strict=strict)
    async def billing() -> None:
        await effect(prices[-1])
        await proceed.receive()
        await effect("100")

    async with node_with(billing) as node:
        await redeploy(run := await node.start(billing), lambda: prices.append("90"))
        if strict:
            await until_paused(run)
            await run.resume(accept=True)
        await run.signal(proceed, None)
        await (run.result() if strict else until_paused(run))
    assert effects == ["100"] * (1 + strict)


async def test_a_retry_under_code_that_throws_does_not_undo_a_branch_that_ended_after_the_failure():
    (effects, effect), prices = recorder(), {"kettle": 1}

    @flotilla.step
    async def notify() -> None:
        raise ConnectionError

    @flotilla.workflow
    async def ordering() -> None:
        task = asyncio.create_task(notify())
        await asyncio.sleep(0.5)
        async with flotilla.compensating() as saga:
            await effect("charge")
            saga.undo(effect, "refund")
            await effect(f"ship {prices['kettle']}")
        await task

    async with node_with(ordering) as node:
        run = await node.start(ordering)
        with pytest.raises(flotilla.RunFailed):
            await run.result()
        prices.clear()
        await run.retry()
        assert "KeyError" in await until_paused(run)
    assert effects == ["charge", "ship 1"]


async def test_accepting_a_changed_argument_does_not_accept_a_bug_behind_it():
    (effects, effect), changes = recorder(), []

    @flotilla.workflow(strict=True)
    async def ordering() -> None:
        await echo(len(changes))
        async with flotilla.compensating() as saga:
            saga.undo(effect, "refund")
            if changes:
                raise NameError("ammount")
            await effect("ship")
        await proceed.receive()

    async with node_with(ordering) as node:
        await redeploy(run := await node.start(ordering), lambda: changes.append(True))
        assert "other arguments" in await until_paused(run)
        await run.resume(accept=True)
        assert "ammount" in await until_paused(run)
    assert effects == ["ship"]


@pytest.mark.parametrize("delay", [0, 0.001, 0.3])
async def test_a_strict_retry_of_unchanged_branches_with_cleanup_does_not_pause(delay):
    failures = [OSError("down")]

    @flotilla.step
    async def act(name: str):
        if name == "fail" and failures:
            raise failures.pop()
        await asyncio.sleep(delay)

    async def chain(name):
        for number in range(3):
            await act.options(name=name)(f"{number}")

    @flotilla.workflow(strict=True)
    async def order():
        try:
            async with asyncio.TaskGroup() as group:
                for branch in chain("a"), act("fail"), chain("b"):
                    group.create_task(branch)
        finally:
            await act.options(name="release")("")

    async with node_with(order) as node:
        run = await node.start(order)
        with pytest.raises(flotilla.RunFailed):
            await run.result()
        await run.retry()
        await run.result(timeout=20)


@pytest.mark.parametrize("wrapped", [0, 1])
async def test_a_saga_around_one_task_does_not_swap_its_uuid_with_that_of_another(wrapped):
    sagas, drawn = [], {}

    async def leg(number):
        async with flotilla.compensating() if number in sagas else contextlib.nullcontext():
            value = await flotilla.uuid()
        await echo(number)
        return value

    @flotilla.workflow
    async def booking() -> bool:
        values = await asyncio.gather(*(leg(number) for number in range(3)))
        first = drawn.setdefault("values", values)
        await proceed.receive()
        return first == values

    async with node_with(booking) as node:
        await redeploy(run := await node.start(booking), lambda: sagas.append(wrapped))
        assert "in another order" in await until_paused(run)
        sagas.clear()
        await run.resume()
        await run.signal(proceed, None)
        assert await run.result()


@pytest.mark.parametrize("is_cancelled_first", [False, True])
async def test_a_cancellation_does_not_run_the_finally_block_of_a_bug(is_cancelled_first: bool) -> None:
    (effects, effect), bugs = recorder(), []

    @flotilla.workflow
    async def ordering() -> None:
        is_shipped = False
        try:
            await echo("charge")
            if bugs:
                raise KeyError("ammount")
            is_shipped = await echo(True)
            await proceed.receive()
        finally:
            if not is_shipped:
                await effect("refund")
            await flotilla.checkpoint("cleaning", True)
            await finish.receive()

    async with node_with(ordering) as node:
        await until_waiting(run := await node.start(ordering))
        if is_cancelled_first:
            await run.cancel()
            await run.checkpoint("cleaning")
        await redeploy(run, lambda: bugs.append(True))
        await until_paused(run)
        if not is_cancelled_first:
            await run.cancel()
            await run.resume()
        assert "KeyError" in await until_paused(run)
        assert effects == []
        bugs.clear()
        await run.signal(finish, None)
        await run.resume()
        with pytest.raises(flotilla.RunCancelled):
            await run.result(timeout=30)
    assert effects == []


@pytest.mark.parametrize("is_in_cleanup", [False, True])
async def test_an_added_patch_does_not_take_the_cancellation_that_a_step_has_outlasted(is_in_cleanup: bool) -> None:
    (effects, effect), patches, has_begun = recorder(), [], asyncio.Event()
    payments = flotilla.Update("payments", None, int)

    @flotilla.step
    async def charge() -> None:
        has_begun.set()
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.Event().wait()

    async def pay(paid: list[bool]) -> None:
        try:
            await charge()
            if patches and not is_in_cleanup:
                await flotilla.patched("audit")
            paid.append(True)
        finally:
            if patches and is_in_cleanup:
                await flotilla.patched("audit")
            await effect("unlock")
        await effect("too late")

    @flotilla.workflow
    async def ordering() -> None:
        paying = asyncio.create_task(pay(paid := []))
        await proceed.receive()
        paying.cancel()
        await asyncio.wait([paying])
        payments.handle(lambda _: len(paid))
        await finish.receive()

    async with node_with(ordering, strict_replay=True) as node:
        run = await node.start(ordering)
        await has_begun.wait()
        await run.signal(proceed, None)
        assert await run.update(payments, None) == 1
        await redeploy(run, lambda: patches.append(True))
        assert await asyncio.wait_for(run.update(payments, None), 30) == 1
    assert effects == ["unlock"]


async def test_a_patch_still_raises_such_a_cancellation_in_a_run_of_an_earlier_version(monkeypatch) -> None:
    @flotilla.step
    async def charge() -> None:
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.sleep(20)

    @flotilla.workflow
    async def ordering() -> bool:
        is_paid = False
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(5):
                await charge()
                await flotilla.patched("audit")
                is_paid = True
        await proceed.receive()
        return is_paid

    # That version described no step, and its `patched` raised like any other call.
    monkeypatch.setattr(type(charge._describer), "describe", lambda *_: b"")
    monkeypatch.setattr(flotilla, "patched", flotilla.now)
    async with simulation([ordering], nodes=1) as fleet:
        run = await fleet.start(ordering)
        await fleet.advance(60)
        await redeploy(run, monkeypatch.undo)
        await run.signal(proceed, None)
        assert await run.result() is False


async def test_the_check_before_a_deploy_reports_a_smaller_batch_in_a_handler():
    effects, effect = recorder()

    def release(size):
        @flotilla.workflow
        async def batching() -> None:
            batch = []

            @proceed.handle
            async def add(item):
                batch.append(item)
                if len(batch) == size:
                    await effect("".join(batch.pop(0) for _ in range(size)))

            await finish.receive()

        return batching

    async with node_with(old := release(2), http="127.0.0.1:0") as node:
        run = await node.start(old)
        for item in "ab":
            await run.signal(proceed, item)
        await until(lambda: asyncio.sleep(0, effects == ["ab"]))
        await until_waiting(run)
        assert (await check_deploy([old], node.http_address))["checked"] == 1
        with pytest.raises(UnsafeDeploy, match="may repeat a part"):
            await check_deploy([release(1)], node.http_address)


async def test_a_loop_over_a_set_may_register_a_handler_later_after_a_restart():
    (effects, effect), order = recorder(), list("abc")

    @flotilla.workflow
    async def inviting() -> None:
        for name in list(order):
            await effect(name)
            flotilla.Signal(name).handle(lambda text: effect(text))
            await proceed.receive()

    async with node_with(inviting) as node:
        run = await node.start(inviting)
        await run.signal("a", "thanks")
        await until(lambda: asyncio.sleep(0, "thanks" in effects))
        await run.signal(proceed, None)
        await until(lambda: asyncio.sleep(0, "b" in effects))
        await redeploy(run, lambda: order.append(order.pop(0)))
        for _ in range(2):
            await run.signal(proceed, None)
        await run.result(timeout=30)
    assert effects == ["a", "thanks", "b", "c"]


async def test_the_check_names_a_dropped_step_beside_a_patch_that_is_rolled_back() -> None:
    (effects, effect), stage = recorder(), ["good"]

    @flotilla.workflow
    async def ordering() -> None:
        if stage == ["bad"] and await flotilla.patched("wrap"):
            await effect("wrap")
        await echo(1)
        await proceed.receive()
        if stage == ["bad"]:
            await effect("fee")
        await finish.receive()

    async with node_with(ordering, http="127.0.0.1:0") as node:
        await redeploy(run := await node.start(ordering), lambda: stage.__setitem__(0, "bad"))
        await run.signal(proceed, None)
        await until(lambda: echo(effects))
        await until_waiting(run)
        await run.pause()
        stage[0] = "good"
        with pytest.raises(UnsafeDeploy, match=r"no call takes the recorded step effect.*safe only in a rollback"):
            await check_deploy([ordering], node.http_address)


async def test_the_reason_of_a_pause_for_refused_code_begins_with_its_cause() -> None:
    @flotilla.workflow
    async def sleeping() -> None:
        await asyncio.to_thread(time.sleep, 0)

    async with node_with(sleeping) as node:
        reason = await until_paused(await node.start(sleeping))
    assert reason.startswith("nondeterminism: at ")
    assert "declared type" not in reason and "recorded" not in reason


@pytest.mark.parametrize("strict", [False, True])
async def test_a_rollback_pauses_before_it_compensates_without_a_step_that_followed_the_last_signal(strict) -> None:
    (effects, effect), stage = recorder(), ["good"]

    @flotilla.step
    async def fee() -> None:
        effects.append("fee")
        await run.pause()

    def release(is_strict: bool) -> Any:
        @flotilla.workflow(name="ordering", strict=is_strict)
        async def ordering() -> None:
            async with flotilla.compensating() as saga:
                if stage == ["bad"]:
                    await fee()
                saga.undo(effect, "refund")
                await effect("charge")
                await proceed.receive()
                raise ValueError("declined")

        return ordering

    with stock_node() as address:
        async with flotilla.Client(address) as client:
            async with flotilla.WorkflowWorker([release(False)], join=address, queue="shop"):
                await until_waiting(run := await client.start("ordering"))
            stage[0] = "bad"
            await run.signal(proceed, None)
            async with flotilla.WorkflowWorker([release(False)], join=address, queue="shop"):
                await until(lambda: echo("fee" in effects))
            stage[0] = "good"
            async with flotilla.WorkflowWorker([release(strict)], join=address, queue="shop"):
                await run.resume()
                assert "recorded step fee#0" in await reason_or_end(run)
    assert effects == ["charge", "fee"]


async def reason_or_end(run: flotilla.Run[Any]) -> str:
    async def check() -> str:
        facts = await run.describe()
        return facts.get("reason") or facts["status"] if facts["status"] in ("paused", "failed") else ""

    return await until(check)


async def test_a_strict_run_that_has_compensated_says_so_before_it_takes_a_buffered_signal() -> None:
    (effects, effect), stage = recorder(), ["bad"]

    @flotilla.workflow(strict=True)
    async def ordering() -> None:
        with contextlib.suppress(ValueError):
            async with flotilla.compensating() as saga:
                saga.undo(effect, "refund")
                await finish.receive()
                if stage == ["bad"]:
                    raise ValueError("a bug")
                await proceed.receive()
                await effect("ship")
        await flotilla.Signal("never").receive()

    async with node_with(ordering) as node:
        run = await node.start(ordering)
        await run.signal(proceed, None)
        await run.signal(finish, None)
        await until(lambda: echo(effects))
        await until_waiting(run)
        await redeploy(run, lambda: stage.__setitem__(0, "good"))
        assert "had begun to compensate" in await until_paused(run)
