"""Calls of steps that workflow code does not await."""

import asyncio

import pytest

import flotilla
from support import echo, node_with, redeploy, result_of, until

pytestmark = [pytest.mark.flotilla, pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")]


def statement():
    echo(1)


def through_a_helper():
    (lambda: echo(value=1))()


def as_a_condition():
    if not echo(False):
        raise ValueError


async def stopped(run):
    async def check():
        description = await run.describe()
        return description["status"] in ("paused", "completed", "failed") and description

    return await until(check)


@pytest.mark.parametrize("is_first", [True, False])
@pytest.mark.parametrize("drop", [statement, through_a_helper, as_a_condition])
async def test_a_dropped_call_pauses_the_run_before_its_next_step(drop, is_first):
    shipped = []

    @flotilla.step
    async def ship() -> None:
        shipped.append(1)

    @flotilla.workflow
    async def order() -> None:
        if not is_first:
            await echo(0)
        drop()
        await ship()

    async with node_with(order) as node:
        run = await node.start(order)
        assert "step 'echo' was called without await" in (await stopped(run)).get("reason", "")
        await run.resume()
        assert ((await stopped(run))["status"], shipped) == ("paused", [])
        await run.resume(accept=True)
        await run.result()
    assert shipped == [1]


async def test_a_run_that_has_passed_a_dropped_call_continues():
    drops = []

    @flotilla.workflow
    async def order() -> None:
        if drops:
            statement()
        await echo(0)
        await flotilla.Signal("go").receive()

    async with node_with(order) as node:
        await redeploy(run := await node.start(order), lambda: drops.append(1))
        await run.signal("go", None)
        assert (await stopped(run))["status"] == "completed"


async def test_a_workflow_may_close_cancel_or_skip_a_call():
    @flotilla.workflow(strict=True)
    async def order() -> int:
        echo(1).close()
        asyncio.create_task(echo(2)).cancel()
        calls = [echo(3)]
        calls.clear()
        calls.extend(map(echo, [4]))
        for call in [*calls, echo(5)]:
            if found := await call:
                break
        return found

    assert await result_of(order) == 4


async def test_a_workflow_may_remove_a_call_that_it_has_stored():
    @flotilla.workflow
    async def order() -> None:
        calls = {"mail": echo(1), "text": echo(2)}
        calls.pop("text")
        await asyncio.gather(*calls.values())

    async with node_with(order) as node:
        assert (await stopped(await node.start(order)))["status"] == "completed"


async def test_a_plain_helper_of_a_view_gets_the_results_that_it_uses():
    sent = []

    @flotilla.step
    def mail(text):
        sent.append(text)

    @flotilla.step
    def stock():
        return 0

    def buy():
        mail(text="hello")
        left = stock()
        if stock() in (1, 2) or stock() == sent or stock() not in (0, 1):
            return None
        return ["sold" if stock() else "refused", "sold" if left else "refused", stock() == 0, f"{stock():>1}"]

    assert buy() == ["refused", "refused", True, "0"]
    assert sent == ["hello"]


async def test_a_plain_helper_of_a_view_can_hand_on_calls_to_await():
    @flotilla.step
    def double(number):
        return 2 * number

    def prepare():
        calls = [double(1)]
        calls.extend(map(double, [2]))
        last = double(3)
        if last:
            calls.append(last)
        return calls

    assert await asyncio.gather(*prepare(), (lambda: double(4))()) == [2, 4, 6, 8]


async def test_a_def_step_runs_as_a_callback_of_the_loop():
    sent = []
    asyncio.get_running_loop().call_soon(flotilla.step(lambda text: sent.append(text)), "hello")
    await asyncio.sleep(0)
    assert sent == ["hello"]


@pytest.mark.parametrize("step", [echo, flotilla.step(lambda value: value, name="echo")])
async def test_a_call_outside_workflows_is_logged_only_if_it_is_dropped(step, caplog):
    step(1).close()
    (task := asyncio.create_task(step(2))).cancel()
    await asyncio.wait([task])
    with pytest.raises(asyncio.CancelledError):
        task.result()
    del task
    await asyncio.sleep(0)
    assert (await step(3), caplog.messages) == (3, [])
    step(4)
    assert [each.levelname for each in caplog.records] == ["ERROR"]
    assert "step 'echo'" in caplog.text


async def test_a_step_without_a_result_fails_if_it_returns_lazy_work():
    @flotilla.step
    def send() -> None:
        return map(print, "a")

    @flotilla.workflow
    async def order() -> None:
        await send()

    with pytest.raises(flotilla.RunFailed):
        await result_of(order)
