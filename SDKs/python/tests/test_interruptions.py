"""Runs that are cancelled, paused or redeployed at a bad moment, and programs that exit during a step."""

import asyncio
import pickle

import pytest

import flotilla
from support import echo, node_with, python, redeploy, result_of, stock_node, until, until_paused, until_waiting

pytestmark = pytest.mark.flotilla

proceed = flotilla.Signal("proceed")
noise = flotilla.Signal("noise")


async def test_a_cancelled_saga_that_gets_a_signal_between_two_workers_still_compensates():
    refunded, begun, is_open = set(), asyncio.Queue(), asyncio.Event()

    @flotilla.step
    async def refund():
        begun.put_nowait(None)
        await is_open.wait()
        refunded.add(flotilla.current_run().id)

    @flotilla.workflow
    async def ordering():
        async with flotilla.compensating() as saga:
            await echo("charge")
            saga.undo(refund)
            await proceed.receive()

    with stock_node() as address:
        async with flotilla.Client(address) as client:
            async with flotilla.WorkflowWorker([ordering], join=address, queue="shop", grace_period=0.1):
                runs = [await client.start(ordering) for _ in range(40)]
                for run in runs:
                    await until_waiting(run)
                    await run.cancel()
                    await begun.get()
            is_open.set()
            for run in runs:
                await run.signal(noise, None)
            async with flotilla.WorkflowWorker([ordering], join=address, queue="shop"):
                await asyncio.gather(*(run.result(timeout=20) for run in runs), return_exceptions=True)
    assert len(refunded) == len(runs)


async def test_a_cancel_precedes_a_later_signal_while_the_run_waits_for_a_worker():
    @flotilla.workflow
    async def waiting():
        await proceed.receive()

    with stock_node() as address:
        async with flotilla.WorkflowWorker([waiting], join=address, queue="shop"):
            pass
        async with flotilla.Client(address) as client:
            # Each round is a race between the worker's threads.
            for _ in range(20):
                await (run := await client.start(waiting)).cancel()
                await run.signal(proceed, None)
                async with flotilla.WorkflowWorker([waiting], join=address, queue="shop"):
                    with pytest.raises(flotilla.RunCancelled):
                        await run.result(timeout=20)


async def test_a_child_that_has_lost_a_race_can_be_awaited_again():
    @flotilla.workflow
    async def bidding(number: int):
        return number

    @flotilla.workflow
    async def racing():
        children = [await flotilla.start_child(bidding, number) for number in range(2)]
        await proceed.receive()
        waits = [asyncio.create_task(child.result()) for child in children]
        await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
        for wait in waits:
            wait.cancel()
        await echo(None)
        return [await child.result() for child in children]

    async with node_with(racing, bidding) as node:
        await until_waiting(run := await node.start(racing))
        await run.signal(proceed, None)
        assert await run.result(timeout=10) == [0, 1]


async def test_a_replay_that_blocks_before_its_last_record_fails_the_check_and_pauses():
    depths = [1]

    @flotilla.workflow
    async def locking():
        lock = asyncio.Lock()
        for _ in range(depths[-1]):
            await lock.acquire()
        await proceed.receive()

    async with node_with(locking, http="127.0.0.1:0") as node:
        await until_waiting(run := await node.start(locking))
        depths.append(2)
        with pytest.raises(Exception, match="never reaches"):
            await flotilla.testing.check_deploy([locking], node.http_address)
        await redeploy(run)
        await run.signal(proceed, None)
        assert "blocks forever" in await until_paused(run)
        depths.append(1)
        await run.resume()
        await run.result(timeout=20)


async def test_the_check_reports_a_patch_that_is_removed_while_a_run_has_its_old_side():
    versions = [1]

    @flotilla.workflow
    async def pricing():
        price = 90 if versions[-1] == 3 or (versions[-1] == 2 and await flotilla.patched("discount")) else 100
        await proceed.receive()
        await proceed.receive()
        return price

    async def has_answer():
        return "discount" in str(await run.history())

    async with node_with(pricing, http="127.0.0.1:0") as node:
        await redeploy(run := await node.start(pricing), lambda: versions.append(2))
        await run.signal(proceed, None)
        await until(has_answer)
        versions.append(3)
        with pytest.raises(Exception, match="old side of the patch 'discount'"):
            await flotilla.testing.check_deploy([pricing], node.http_address)


def test_a_workflow_that_catches_everything_does_not_keep_its_process_from_exiting(tmp_path):
    code = """
        import asyncio, flotilla

        @flotilla.workflow
        async def polling():
            await flotilla.emit("started")
            while True:
                try:
                    await asyncio.sleep(60)
                except:
                    pass

        with flotilla.BlockingNode([polling], memory=True) as node:
            next(node.start(polling).stream())
    """
    assert python(code, tmp_path).returncode == 0


def test_a_step_that_catches_the_refusal_of_a_pool_at_the_exit_runs_again(tmp_path):
    code = """
        import asyncio, flotilla, sys

        @flotilla.step
        async def send():
            await flotilla.emit("started")
            while sys.argv[1] == "exit" and not flotilla.current_step().is_closing:
                await asyncio.sleep(0.01)
            try:
                return await asyncio.to_thread(str, "sent")
            except Exception:
                return "not sent"

        @flotilla.workflow
        async def mailing():
            return await send()

        run = flotilla.BlockingNode([mailing], data="data", step_grace_period="1s").start(mailing, id="mail")
        print(next(run.stream()) if sys.argv[1] == "exit" else run.result())
    """
    assert python(code, tmp_path, "exit").returncode == 0
    assert python(code, tmp_path, "wait").stdout == "sent\n"


async def test_calls_that_differ_only_in_their_objects_are_logged(caplog):
    class Account:
        def __init__(self, owner):
            self.owner = owner

        @flotilla.step
        async def debit(self):
            pass

    @flotilla.workflow
    async def billing():
        for owner in "ann", "bob":
            await Account(owner).debit()

    await result_of(billing)
    assert "differ only in self" in caplog.text


async def test_a_step_that_changes_its_argument_is_logged(caplog):
    @flotilla.step
    async def enrich(order):
        order["total"] = 5

    @flotilla.workflow
    async def enriching():
        await enrich({})

    async with node_with(enriching) as node:
        await (await node.start(enriching)).result()
    assert "an argument of step 'enrich' has changed" in caplog.text


def test_a_step_is_pickled_by_its_name_like_a_function():
    assert pickle.loads(pickle.dumps(echo)) is echo


async def test_a_condition_that_holds_does_not_time_out_although_no_time_is_left():
    @flotilla.workflow
    async def checking():
        for _ in range(100):
            await flotilla.condition(lambda: True, timeout=0)
        return "held"

    assert await result_of(checking) == "held"


async def test_answers_that_nothing_waits_for_do_not_fill_the_mailbox():
    @flotilla.workflow
    async def asking():
        await flotilla.emit([(await flotilla.awakeable("offer")).token for _ in range(300)])
        return await proceed.receive()

    async with node_with(asking) as node:
        run = await node.start(asking)
        for token in (await anext(run.stream())).value:
            await node.resolve(token, "x" * 60_000)
        await run.signal(proceed, "done")
        assert await run.result() == "done"


async def test_a_retried_run_emits_all_its_values_and_answers_queries():
    outcomes, state = [ConnectionError()], flotilla.Query("state")

    @flotilla.step
    async def charge():
        if outcomes:
            raise outcomes.pop()

    @flotilla.workflow
    async def paying():
        state.answer(lambda: "open")
        try:
            await charge()
        except flotilla.StepFailed:
            await flotilla.emit("failed")
            await echo("alert")
            raise
        await flotilla.emit("paid")
        await proceed.receive()
        await flotilla.emit("shipped")

    async with node_with(paying) as node:
        with pytest.raises(flotilla.RunFailed):
            await (run := await node.start(paying)).result()
        await run.retry()
        await redeploy(run)
        assert await asyncio.wait_for(run.query(state), 10) == "open"
        await run.signal(proceed, None)
        assert [event.value async for event in run.stream()] == ["failed", "paid", "shipped"]


async def test_a_fork_gets_the_answer_to_an_awakeable_whose_token_was_sent():
    @flotilla.step
    async def ask(token: str):
        await node.resolve(token, "yes")

    @flotilla.workflow
    async def approving():
        answer = await flotilla.awakeable("approval")
        await ask(answer.token)
        await echo(None)
        return await answer.result() if flotilla.current_run().id != "source" else None

    async with node_with(approving) as node:
        await (run := await node.start(approving, id="source")).result()
        assert await (await run.fork("echo")).result(timeout=10) == "yes"
