"""Requests for approval that a failure withdraws, or that a deploy changes."""

import asyncio
import time

import pytest

import flotilla
from flotilla import _attempts
from flotilla.agents import ApprovalAnswer, ApprovalRequest, Text, ToolResult, answer, approval, events
from shops import echo, events_of, evict, openai_shop, pydantic_shop, reason_for_pause, started

pytestmark = pytest.mark.flotilla


async def in_gather(fail):
    await asyncio.gather(fail(), approval("pay"))


async def in_group(fail):
    async with asyncio.TaskGroup() as group:
        group.create_task(fail())
        group.create_task(approval("pay"))


async def in_map(fail):
    async def item(number: int) -> None:
        await (approval("pay") if number else fail())

    (await flotilla.map(item, [0, 1])).get()


async def beside_a_handler(fail):
    flotilla.Signal("go", None).handle(fail)
    await approval("pay")


def failing(errors, has_asked):
    @flotilla.step
    async def flaky() -> None:
        await has_asked.wait()
        if errors:
            raise errors.pop()

    async def fail() -> None:
        await flaky()

    return fail


@pytest.mark.parametrize("code", [in_gather, in_group, in_map, beside_a_handler])
async def test_a_retry_asks_again_whatever_has_withdrawn_the_request(code):
    @flotilla.workflow(strict=True)
    async def shop() -> None:
        await code(failing(errors, has_asked))

    errors, has_asked = [ValueError()], asyncio.Event()
    async with asyncio.timeout(30), flotilla.Node([shop], memory=True) as node:
        (request,) = await events_of(run := await node.start(shop), count=1)
        if code is beside_a_handler:
            await run.signal("go", None)
        has_asked.set()
        with pytest.raises(flotilla.RunFailed):
            await run.result()
        await run.retry()
        assert (await events_of(run, ApprovalRequest, 2))[1].id == request.id
        await answer(run, request.id, True)
        await run.result()
        assert [each.approved for each in await events_of(run, ApprovalAnswer)] == [False, True]
        await flotilla.testing.replay([shop], await run.history())


@pytest.mark.parametrize("failures", [1, 2])
async def test_an_answer_to_a_withdrawn_request_does_not_count_after_a_retry(failures):
    @flotilla.step
    async def clean_up() -> None:
        if not errors:
            is_cleaning.set()
            await has_answered.wait()

    @flotilla.workflow
    async def shop() -> bool:
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(failing(errors, has_asked)())
                asking = group.create_task(approval("pay"))
        except ExceptionGroup as failure:
            await clean_up.options(name=f"clean up {str(failure.exceptions[0])[-1]}")()
            raise
        return asking.result().approved

    errors = [ValueError(number) for number in range(failures)]
    has_asked, is_cleaning, has_answered = asyncio.Event(), asyncio.Event(), asyncio.Event()
    async with asyncio.timeout(30), flotilla.Node([shop], memory=True) as node:
        (request,) = await events_of(run := await node.start(shop), count=1)
        has_asked.set()
        for _ in range(failures - 1):
            with pytest.raises(flotilla.RunFailed):
                await run.result()
            await run.retry()
        await is_cleaning.wait()
        await answer(run, request.id, True)
        has_answered.set()
        with pytest.raises(flotilla.RunFailed):
            await run.result()
        await run.retry()
        await answer(run, (await events_of(run, ApprovalRequest, failures + 1))[-1].id, False)
        assert await run.result() is False
        await flotilla.testing.replay([shop], await run.history())


@pytest.mark.parametrize("remedy", ["roll back", "accept"])
async def test_a_run_pauses_if_a_replay_asks_about_other_arguments(remedy):
    @flotilla.workflow
    async def shop() -> bool:
        return (await approval("refund", arguments)).approved

    arguments = {"order": "A1"}
    async with asyncio.timeout(30), flotilla.Node([shop], memory=True) as node:
        (request,) = await events_of(run := await node.start(shop), count=1)
        await evict(run)
        arguments["cents"] = 5
        for _ in range(2):
            await run.resume()
            assert "other arguments" in await reason_for_pause(run)
        if remedy == "roll back":
            del arguments["cents"]
        await run.resume(accept=remedy == "accept")
        if remedy == "accept":
            request = (await events_of(run, ApprovalRequest, 2))[1]
        assert request.arguments == arguments
        await answer(run, request.id, True)
        assert await run.result()
        assert (await events_of(run))[-1] == ApprovalAnswer(request.id, True, "")


async def test_a_redone_step_may_lead_to_a_request_before_a_recorded_one():
    @flotilla.step
    async def load(order: str) -> str:
        if errors:
            raise errors.pop()
        return order

    @flotilla.workflow
    async def batch() -> None:
        failures = []
        for order in "ab":
            try:
                await approval("pay", {"orders": [await load(order)]})
            except flotilla.StepFailed as failure:
                failures.append(failure)
        if failures:
            raise failures[0]

    errors = [ValueError()]
    async with asyncio.timeout(30), flotilla.Node([batch], memory=True) as node:
        await answer(run := await node.start(batch), (await events_of(run, count=1))[0].id, True)
        with pytest.raises(flotilla.RunFailed):
            await run.result()
        await run.retry()
        second = (await events_of(run, ApprovalRequest, 2))[1]
        await answer(run, second.id, True)
        await run.result()
    assert second.arguments == {"orders": ["a"]}


async def test_no_event_after_a_retry_takes_the_record_of_a_failed_tools_event():
    async def stock() -> None:
        while not begun:
            await asyncio.sleep(0.01)
        if errors:
            raise errors.pop()

    @flotilla.step
    def lookup() -> None:
        begun.append(attempt := _attempts.current.get())
        deadline = time.monotonic() + 20
        while not attempt.is_aborted and time.monotonic() < deadline:
            time.sleep(0.01)

    async def refund() -> bool:
        await lookup()
        await events.emit(Text("Found."))
        return bool(await approval("pay"))

    @flotilla.workflow
    async def shop() -> bool:
        return (await asyncio.gather(ask("stock"), refund()))[1]

    begun, errors, ask = [], [ConnectionError()], pydantic_shop(stock)
    async with asyncio.timeout(10), flotilla.Node([shop], memory=True) as node:
        run = await node.start(shop)
        with pytest.raises(flotilla.RunFailed):
            await run.result()
        await run.retry()
        (request,) = await events_of(run, ApprovalRequest, 1)
        await answer(run, request.id, True)
        assert await run.result()
        assert [each.approved for each in await events_of(run, ApprovalAnswer)] == [True]
        assert Text("Found.") in await events_of(run, Text)


async def test_a_fork_does_not_repeat_the_events_of_a_failed_tool():
    async def stock() -> None:
        raise ConnectionError

    @flotilla.workflow
    async def flow() -> None:
        await ask("stock")
        await echo(1)

    ask = openai_shop(stock)
    async with asyncio.timeout(30), flotilla.Node([flow], memory=True) as node:
        run = await node.start(flow)
        await run.result()
        await (fork := await run.fork("echo")).result()
        assert len(await events_of(fork, ToolResult)) == 1


async def test_the_request_that_a_fork_shows_can_be_answered_before_its_replay(caplog):
    @flotilla.workflow
    async def flow() -> bool:
        if is_forked:
            await flotilla.Signal("replay", None).receive()
        asking = asyncio.create_task(approval("pay"))
        await flotilla.Signal("go", None).receive()
        await echo(1)
        return (await asking).approved

    is_forked = False
    async with asyncio.timeout(30), flotilla.Node([flow], memory=True) as node:
        run = await node.start(flow)
        (request,) = await events_of(run, ApprovalRequest, 1)
        await evict(run)
        await run.resume()
        await run.signal("go")
        while "echo" not in str(await run.history()):
            await asyncio.sleep(0.01)
        await answer(run, request.id, False)
        assert not await run.result()
        is_forked = True
        fork = await run.fork("echo")
        assert [each.id for each in await events_of(fork, ApprovalRequest, 1)] == [request.id]
        await answer(fork, request.id, True)
        is_forked = False
        await evict(fork)
        await fork.resume(accept=True)
        assert await fork.result()
    # The wait that holds the fork back is a change of its code.
    caplog.clear()


async def test_an_answer_that_is_no_boolean_denies_the_request():
    async def ask(_):
        return (await flotilla.agents.approval("refund")).reason

    async with started(ask) as run:
        (request,) = await events_of(run, flotilla.agents.ApprovalRequest, 1)
        await run._session.request("POST", f"/v1/awakeables/{request.token}", {"value": "true"})
        assert "not a boolean" in await run.result(timeout=30)
