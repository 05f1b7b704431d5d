"""The Python snippets of docs/guides. test_manual.py compares the marked regions with the pages."""

import asyncio
from datetime import timedelta
from unittest.mock import ANY, AsyncMock, call

import pytest

import flotilla

shop = AsyncMock()
approval = flotilla.Signal("approval", str)


@pytest.fixture(autouse=True)
def fresh_shop():
    shop.reset_mock(side_effect=True)
    shop.charge.return_value = "receipt"


class CardRefused(Exception):
    pass


@flotilla.step
async def notify(receipt: str) -> None:
    await shop.notify(receipt)


@flotilla.step
async def refund(order: str) -> None:
    await shop.refund(order)


@flotilla.step
async def ship(order: str) -> None:
    await shop.ship(order)


# snippet: define
@flotilla.step
async def charge(order: str) -> str:
    return await shop.charge(order, key=flotilla.current_step().idempotency_key)


@flotilla.workflow(version=1)
async def checkout(order: str) -> str:
    receipt = await charge(order)
    await asyncio.sleep(3600)
    await notify(receipt)
    return receipt
    # end snippet


async def test_a_workflow_runs_its_steps(simulate):
    async with simulate([checkout]) as node:
        # snippet: define
        # In a client:
        run = await node.start(checkout, "kettle", id="order-17")
        receipt = await run.result()
        # end snippet
    assert shop.mock_calls == [call.charge("kettle", key=ANY), call.notify(receipt)]


@pytest.fixture
def execute(simulate):
    """Runs a function as a workflow, and returns its result."""

    async def execute(function, input=None):
        workflow = flotilla.workflow(function)
        async with simulate([workflow]) as node:
            return await (await node.start(workflow, input)).result()

    return execute


@pytest.mark.flotilla
async def test_keyed_steps_pay_each_person(execute):
    @flotilla.step
    async def pay(person: str, amount: int) -> None:
        await shop.pay(person, amount)

    async def payroll(owed: dict[str, int]) -> None:
        # snippet: key
        for person, amount in sorted(owed.items()):
            await pay.options(key=person)(person, amount)
        # end snippet

    await execute(payroll, {"ann": 1, "bob": 2})
    assert shop.pay.mock_calls == [call("ann", 1), call("bob", 2)]


@pytest.mark.flotilla
async def test_a_second_attempt_resumes_from_the_heartbeat(execute):
    # snippet: heartbeat
    @flotilla.step(retry=flotilla.Retry(attempts=5, heartbeat_timeout=30))
    async def copy(blocks: int) -> None:
        step = flotilla.current_step()
        for block in range(step.last_progress(int) or 0, blocks):
            await shop.copy(block)
            step.heartbeat(block + 1)
        # end snippet

    async def backup() -> None:
        await copy(2)

    shop.copy.side_effect = [None, OSError(), None]
    await execute(backup)
    assert shop.copy.mock_calls == [call(0), call(1), call(1)]


@pytest.mark.flotilla
async def test_a_map_tolerates_one_failure(execute):
    @flotilla.step
    async def resize(photo: str) -> str:
        return photo[0]

    async def album(photos: list[str]) -> list[str]:
        # snippet: map
        results = await flotilla.map(resize, photos, concurrency=4, tolerates=1)
        thumbnails = results.get()
        # end snippet
        return thumbnails

    assert await execute(album, ["cat", "", "dog"]) == ["c", "d"]


@pytest.mark.flotilla
async def test_a_poll_ends_at_the_accepted_result(execute):
    @flotilla.step
    async def track(parcel: str) -> str:
        return await shop.track(parcel)

    async def delivery(parcel: str) -> str | None:
        # snippet: poll
        state = await flotilla.poll(lambda: track(parcel), every=30, attempts=100, until=lambda s: s == "shipped")
        # end snippet
        return state

    shop.track.side_effect = ["packed", "shipped"]
    assert await execute(delivery, "parcel") == "shipped"


@pytest.mark.flotilla
async def test_a_refused_card_is_not_retried(execute):
    async def payment(order: str) -> str:
        # snippet: retry
        policy = flotilla.Retry(attempts=5, attempt_timeout=10, total_timeout=300, never=(CardRefused,))
        receipt = await charge.options(retry=policy)(order)
        # end snippet
        return receipt

    shop.charge.side_effect = [OSError(), CardRefused()]
    with pytest.raises(flotilla.RunFailed):
        await execute(payment, "kettle")
    assert shop.charge.call_count == 2


@pytest.mark.flotilla
async def test_a_timeout_ends_a_wait(execute):
    async def review() -> str:
        try:
            # snippet: timeout
            async with asyncio.timeout(3600):  # raises TimeoutError
                approver = await approval.receive()
            # end snippet
        except TimeoutError:
            return "nobody"
        return approver

    assert await execute(review) == "nobody"


@pytest.mark.flotilla
async def test_a_failed_shipment_is_refunded(execute):
    async def purchase(order: str) -> None:
        # snippet: saga
        async with flotilla.compensating() as saga:
            saga.undo(refund, order)
            await charge(order)
            await ship(order)
        # end snippet

    shop.ship.side_effect = OSError()
    with pytest.raises(flotilla.RunFailed):
        await execute(purchase, "kettle")
    shop.refund.assert_called_once_with("kettle")


async def test_a_cancelled_run_cleans_up(simulate):
    @flotilla.step
    async def release(order: str) -> None:
        await shop.release(order)

    @flotilla.workflow
    async def hold(order: str) -> None:
        # snippet: shield
        try:
            await flotilla.sleep(timedelta(days=7))
        finally:
            await flotilla.shield(release(order))
        # end snippet

    async with simulate([hold]) as node:
        run = await node.start(hold, "kettle", options=flotilla.StartOptions(timeout=60))
        with pytest.raises(flotilla.RunCancelled):
            await run.result()
    shop.release.assert_called_once_with("kettle")


async def test_the_safe_edits_replay_in_strict_mode(simulate):
    @flotilla.step
    async def wrap(order: str) -> None:
        await shop.wrap(order)

    @flotilla.workflow(name="gift", strict=True)
    async def old(order: str) -> str:
        return await charge.options(retry=flotilla.Retry(attempts=2))(order)

    async def extracted(order: str) -> str:
        flotilla.logger.debug("charging")
        return await charge.options(retry=flotilla.Retry(attempts=9, delay=5))(order)

    @flotilla.workflow(name="gift", strict=True)
    async def new(order: str) -> str:
        flotilla.Query("order", None, str).answer(lambda: order)
        # snippet: patch
        if await flotilla.patched("gift-wrap"):
            await wrap(order)
        # end snippet
        return await extracted(order)

    for workflow in old, new:
        async with simulate([workflow]) as node:
            await node.fail_step(charge)
            run = await node.start(workflow, "kettle")
            await run.result()
            await flotilla.testing.replay([new], await run.history())
    shop.wrap.assert_called_once_with("kettle")


@pytest.mark.flotilla
async def test_the_deploy_check_passes_for_unchanged_code():
    async with flotilla.Node([checkout], memory=True, http="127.0.0.1:0") as node:
        await node.start(checkout, "kettle")
        address = node.http_address
        # snippet: check
        await flotilla.testing.check_deploy([checkout], address, sample=20)  # raises UnsafeDeploy
        # end snippet


# snippet: test
async def test_an_order_outlasts_its_sleep_and_a_crash(simulate):  # a fixture of Flotilla's pytest plugin
    async with simulate([checkout]) as sim:
        run = await sim.start(checkout, "kettle")
        await sim.skip(timedelta(minutes=30))
        await sim.crash(1)
        assert await run.result() == "receipt"
        # end snippet


async def test_an_injected_failure_fails_the_run_and_replays(simulate):
    async with simulate([checkout]) as sim:
        # snippet: fail
        await sim.fail_step(charge, times=1, after_effect=True)
        # end snippet
        run = await sim.start(checkout, "kettle")
        with pytest.raises(flotilla.RunFailed):
            await run.result()
        # snippet: replay
        history = await run.history()  # or the path of an exported file
        await flotilla.testing.replay([checkout], history)
        # end snippet
    shop.charge.assert_called_once()


async def test_a_queued_run_completes(simulate):
    async with simulate([checkout]) as node:
        # snippet: queue
        await node.set_queue("orders", concurrency=50, per_key=3, rate="100/1m")
        options = flotilla.StartOptions(queue="orders", key="acme", priority=2, timeout=timedelta(days=1))
        run = await node.start(checkout, "kettle", id="order-7", options=options)
        # end snippet
        assert await run.result() == "receipt"


async def test_a_schedule_is_created(simulate):
    nightly_report = checkout
    async with simulate([nightly_report]) as node:
        # snippet: schedule
        await node.set_schedule("report", nightly_report, "north", cron="30 2 * * *", time_zone="Europe/Berlin")
        # end snippet
        assert (await node.get_schedule("report"))["timeZone"] == "Europe/Berlin"


async def test_an_object_keeps_its_state(simulate):
    # snippet: object
    counter = flotilla.Object("counter", initial=0)

    @counter.method
    def add(count: flotilla.State[int], amount: int) -> int:
        count.value += amount
        return count.value
        # end snippet

    async with simulate([counter]) as node:
        # snippet: object
        # In a client. A workflow uses flotilla.call.
        total = await node.call(add, "page-7", 1, id="request-81")
        known = await node.state(counter, "page-7")
        # end snippet
        assert total == known == 1
