"""Errors that workflow code wraps, unwraps or passes on."""

import asyncio
import json
from dataclasses import dataclass

import pytest

import flotilla
from flotilla import _failures
from support import echo, node_with, result_of, until_waiting

pytestmark = pytest.mark.flotilla

ONCE = flotilla.Retry(attempts=1)


@flotilla.error
@dataclass
class NoneLeft(Exception):
    item: str


@flotilla.step(retry=ONCE)
async def reserve() -> None:
    raise NoneLeft("tea")


@flotilla.step(retry=ONCE)
async def refund() -> None:
    raise OSError("the bank is closed")


async def directly(body):
    await body()


async def in_saga(body):
    async with flotilla.compensating() as saga:
        saga.undo(echo, 1)
        await body()


async def in_map(body):
    (await flotilla.map(lambda _: body(), [1])).get()


async def in_tolerant_map(body):
    await flotilla.map(lambda _: body(), [1], tolerates=1)


async def in_group(body):
    async with asyncio.TaskGroup() as group:
        group.create_task(in_saga(body))


async def in_shield(body):
    await flotilla.shield(body())


async def failure_of(call):
    try:
        await call
    except flotilla.StepFailed as error:
        return error


@pytest.mark.parametrize("scope", [directly, in_map, in_shield])
async def test_a_retry_redoes_the_step_whose_cause_the_workflow_has_raised(scope):
    problems = [NoneLeft("tea")]

    @flotilla.step(retry=ONCE)
    async def pick() -> None:
        if problems:
            raise problems.pop()

    async def body():
        if error := await failure_of(pick()):
            await echo("sorry")
            raise error.cause

    @flotilla.workflow
    async def order() -> None:
        await scope(body)

    async with node_with(order) as node:
        run = await node.start(order)
        with pytest.raises(flotilla.RunFailed) as raised:
            await run.result()
        assert (raised.value.failure.type, raised.value.cause) == ("NoneLeft", NoneLeft("tea"))
        await run.retry()
        await run.result()


@pytest.mark.parametrize("how", ["unchanged", "changed", "wrapped", "new"])
async def test_a_failed_compensation_has_the_error_of_its_block_as_its_cause(how):
    seen = []

    @flotilla.workflow
    async def order() -> None:
        try:
            async with flotilla.compensating() as saga:
                saga.undo(refund)
                error = await failure_of(reserve())
                if how == "wrapped":
                    raise RuntimeError("gave up") from error
                if how == "changed":
                    error.cause.item = "milk"
                raise {"unchanged": error, "changed": error.cause, "new": NoneLeft("milk")}[how]
        except flotilla.CompensationFailed as failed:
            seen.append(failed.cause)
            raise

    with pytest.raises(flotilla.RunFailed) as raised:
        await result_of(order)
    assert [*seen, raised.value.cause] == [NoneLeft("milk" if how in ("changed", "new") else "tea")] * 2


@pytest.mark.parametrize("how", ["unchanged", "wrapped", "cause", "wrapped cause"])
async def test_a_run_keeps_the_failure_of_its_task(how):
    @flotilla.workflow
    async def order() -> None:
        error = await failure_of(flotilla.task("look", queue="empty", queue_timeout=0.01, retry=ONCE))
        error = error.cause if "cause" in how else error
        if "wrapped" in how:
            raise RuntimeError("gave up") from error
        raise error

    with pytest.raises(flotilla.RunFailed) as raised:
        await result_of(order)
    assert isinstance(raised.value.cause, flotilla.TaskFailure)
    assert raised.value.cause.type == "QueueTimeout"


async def test_a_query_that_raises_the_failure_of_a_step_keeps_its_cause():
    @flotilla.workflow
    async def order() -> None:
        error = await failure_of(reserve())

        def status():
            raise error

        flotilla.Query("status").answer(status)

    async with node_with(order) as node:
        await (run := await node.start(order)).result()
        with pytest.raises(flotilla.StepFailed) as raised:
            await run.query("status")
        assert raised.value.cause == NoneLeft("tea")


async def test_a_query_that_calls_pytest_fail_leaves_the_node_running():
    @flotilla.workflow
    async def order() -> None:
        flotilla.Query("status").answer(lambda: pytest.fail("not expected"))

    async with node_with(order) as node:
        await (run := await node.start(order)).result()
        with pytest.raises(flotilla.Rejected, match="not expected"):
            await run.query("status")
        await (await node.start(order)).result()


@pytest.mark.parametrize("scope", [in_saga, in_map, in_tolerant_map, in_group])
async def test_a_wrapped_cancellation_that_leaves_a_scope_cancels_the_run(scope):
    async def body():
        try:
            await asyncio.sleep(1000)
        except flotilla.RunCancelled as error:
            raise NoneLeft("tea") from error

    @flotilla.workflow
    async def order() -> None:
        await scope(body)

    async with node_with(order) as node:
        await until_waiting(run := await node.start(order))
        await run.cancel()
        with pytest.raises(flotilla.RunCancelled):
            await run.result()


@pytest.mark.parametrize("has_more_steps", [False, True])
async def test_a_run_whose_map_has_tolerated_a_wrapped_cancellation_keeps_replaying(has_more_steps):
    is_linked = False

    async def body():
        try:
            await asyncio.sleep(1000)
        except flotilla.RunCancelled as error:
            # Without the link, this records what version 0.2.0 did.
            raise NoneLeft("tea") from (error if is_linked else None)

    @flotilla.workflow
    async def order() -> None:
        await in_tolerant_map(body)
        if has_more_steps:
            await flotilla.shield(echo(1))

    async with node_with(order) as node:
        await until_waiting(run := await node.start(order))
        await run.cancel()
        await run.result()
        history = await run.history()
    is_linked = True
    await flotilla.testing.replay([order], history)


@pytest.mark.parametrize("is_retryable", [False, True])
def test_a_task_failure_is_recorded_again_with_all_that_swift_decodes(is_retryable):
    value = {"type": "Busy", "message": "later", "isRetryable": is_retryable}
    failure = {"type": "Busy", "message": "later", "cause": {"type": "TaskFailure", "value": value}}
    error = _failures.recorded({"code": "stepFailed", "message": "", "failure": failure})
    assert json.loads(_failures.describe(error.cause))["value"] == value
