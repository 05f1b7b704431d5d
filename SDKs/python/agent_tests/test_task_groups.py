"""A running tool, when a group, a saga or a map cancels its agent because other code has ended."""

import asyncio
import contextlib
import gc

import pytest

import flotilla
import test_openai_agents as runners
from flotilla import _encoding, openai_agents
from shops import SHOPS, started
from test_agent_runs import Till, node_of

pytestmark = pytest.mark.flotilla


async def sibling():
    try:
        await flotilla.Signal("fail").receive()
        raise flotilla.Rejected("no")
    finally:
        await flotilla.checkpoint("ended", True)


async def as_task(ask):
    async with asyncio.TaskGroup() as group:
        group.create_task(ask())
        group.create_task(sibling())


async def as_body(ask):
    async with asyncio.TaskGroup() as group:
        group.create_task(sibling())
        await asyncio.gather(ask())


async def in_saga(ask):
    async with flotilla.compensating():
        await asyncio.gather(ask(), sibling())


async def with_limit(ask):
    await as_task(lambda: asyncio.wait_for(ask(), 600))


async def in_map(ask):
    (await flotilla.map(lambda each: each(), [ask, sibling])).get()


async def in_nested_maps(ask):
    await in_map(lambda: flotilla.map(lambda each: each(), [ask]))


async def in_a_map_of_a_group(ask):
    await as_task(lambda: flotilla.map(lambda each: each(), [ask]))


async def alone_in_a_group(ask):
    async with asyncio.TaskGroup() as group:
        group.create_task(ask())


async def beside_a_handler(ask):
    async def refuse():
        await flotilla.checkpoint("ended", True)
        raise flotilla.Rejected("no")

    flotilla.Signal("fail").handle(refuse)
    try:
        await ask()
    finally:
        await flotilla.checkpoint("ended", True)


async def end_sibling(run, till, end):
    await till.began.wait()
    await (run.cancel() if end == "cancel" else run.signal("fail", None))
    await run.checkpoint("ended")
    # These writes follow the turn in which the agent is cancelled.
    for _ in range(2):
        with contextlib.suppress(flotilla.WrongState):
            await run.signal("unused", None)


@pytest.mark.parametrize("name", SHOPS)
@pytest.mark.parametrize("end", ["cancel", "fail"])
@pytest.mark.parametrize("code", [as_task, as_body, in_saga, with_limit, in_map, in_nested_maps, in_a_map_of_a_group])
async def test_a_running_tool_finishes(code, end, name):
    ask = SHOPS[name]((till := Till()).pay, at_most_once=True)
    async with started(lambda script: code(lambda: ask(script)), "A1;A1") as run:
        await end_sibling(run, till, end)
        till.may_end.set()
        with pytest.raises(flotilla.RunCancelled if end == "cancel" else flotilla.RunFailed):
            await run.result(timeout=30)
    assert till.log == ["began", "paid"]


@pytest.mark.parametrize("code", [as_task, in_map, beside_a_handler])
async def test_a_running_tool_finishes_in_an_inner_group(code):
    ask = SHOPS["openai-agents"]((till := Till()).pay, at_most_once=True)
    async with started(lambda script: code(lambda: alone_in_a_group(lambda: ask(script))), "A1") as run:
        await end_sibling(run, till, "fail")
        till.may_end.set()
        with pytest.raises(flotilla.RunFailed):
            await run.result(timeout=30)
    assert till.log == ["began", "paid"]


async def fail_map_and_pass_time(run, till):
    await end_sibling(run, till, "fail")
    await run._session.skip(601)
    await end_sibling(run, till, "fail")
    till.may_end.set()
    with pytest.raises(flotilla.RunFailed):
        await run.result(timeout=30)


async def test_the_timeout_of_one_agent_in_a_failed_map_does_not_interrupt_another():
    async def work():
        async with asyncio.TaskGroup() as group:
            group.create_task(asks[0]("A1"))
            async with asyncio.timeout(600):
                await asks[1]("A1")

    till, limited = Till(), Till()
    asks = [SHOPS["openai-agents"](each.pay) for each in (till, limited)]
    async with started(lambda _: in_map(work)) as run:
        await limited.began.wait()
        await fail_map_and_pass_time(run, till)
    assert (limited.log, till.log) == (["began"], ["began", "paid"])


async def test_another_timer_of_a_failed_map_does_not_interrupt_the_tool():
    async def work():
        asyncio.get_running_loop().call_later(600, lambda: None)
        await ask("A1")

    ask = SHOPS["openai-agents"]((till := Till()).pay, at_most_once=True)
    async with started(lambda _: in_map(work)) as run:
        await fail_map_and_pass_time(run, till)
    assert till.log == ["began", "paid"]


@pytest.mark.parametrize("depth", [1, 2])
@pytest.mark.parametrize("code", [as_task, in_saga, in_map])
async def test_the_running_tool_of_a_delegate_finishes(code, depth):
    agent = runners.shop(tools=[openai_agents.tool((till := Till()).pay, at_most_once=True)])
    for _ in range(depth):
        agent = runners.shop(tools=[agent.as_tool("A1", "Asks.")])
    async with started(lambda script: code(lambda: runners.output(agent)(script)), "A1") as run:
        await end_sibling(run, till, "fail")
        till.may_end.set()
        with pytest.raises(flotilla.RunFailed):
            await run.result(timeout=30)
    assert till.log == ["began", "paid"]


@pytest.mark.parametrize("name", SHOPS)
async def test_a_running_tool_finishes_after_a_handler_has_failed_and_the_log_names_it(name, caplog):
    _encoding.warn.cache_clear()
    ask = SHOPS[name]((till := Till()).pay, at_most_once=True)
    async with started(lambda script: beside_a_handler(lambda: ask(script)), "A1;A1") as run:
        await end_sibling(run, till, "fail")
        till.may_end.set()
        with pytest.raises(flotilla.RunFailed):
            await run.result(timeout=30)
    assert till.log == ["began", "paid"]
    assert "tool 'A1' finishes although its agent has failed" in caplog.text


async def detached(ask):
    await asyncio.wait([asyncio.create_task(ask())])


async def detached_in_map(ask):
    await in_map(lambda: detached(ask))


async def in_a_handler(ask):
    async def start():
        await ask()

    flotilla.Signal("start").handle(start)
    await flotilla.checkpoint("handling", True)
    await beside_a_handler(asyncio.Event().wait)


@pytest.mark.parametrize(
    ("code", "is_wait_for", "name"),
    [
        *((in_map, False, name) for name in SHOPS),
        *(
            (code, is_wait_for, "langgraph")
            for code in (beside_a_handler, in_a_handler)
            for is_wait_for in (False, True)
        ),
        (in_map, True, "openai-agents"),
        (detached_in_map, False, "openai-agents"),
    ],
)
async def test_a_timeout_inside_a_cancelled_scope_interrupts_the_tool(code, is_wait_for, name):
    async def limited():
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(None if is_wait_for else 600):
                await (asyncio.wait_for(ask("A1"), 600) if is_wait_for else ask("A1"))

    ask = SHOPS[name]((till := Till()).pay)
    async with started(lambda _: code(limited)) as run:
        if code is in_a_handler:
            await run.checkpoint("handling")
            await run.signal("start", None)
        await end_sibling(run, till, "fail")
        await run._session.skip(600)
        with pytest.raises(flotilla.RunFailed):
            await run.result(timeout=30)
    assert till.log == ["began"]


async def test_the_timeout_of_an_inline_tool_holds_after_its_map_has_failed():
    async def A1(order: str) -> None:
        async with asyncio.timeout(600):
            await flotilla.step(till.pay)(order)

    till, ask = Till(), SHOPS["openai-agents"](A1, inline=True)
    async with started(lambda script: in_map(lambda: ask(script)), "A1") as run:
        await end_sibling(run, till, "fail")
        await run._session.skip(600)
        with pytest.raises(flotilla.RunFailed):
            await run.result(timeout=30)
    assert till.log == ["began"]


async def after_a_caught_failure(ask):
    async def refuse():
        raise flotilla.Rejected("no")

    with contextlib.suppress(ExceptionGroup):
        async with asyncio.TaskGroup() as group:
            group.create_task(refuse())
            await asyncio.Event().wait()
    await ask()


@pytest.mark.parametrize("name", SHOPS)
async def test_an_agent_in_its_own_task_ends_with_the_item_of_a_failed_map(name, server):
    async def work(script):
        with contextlib.suppress(flotilla.Rejected):
            await in_map(lambda: detached(lambda: ask(script)))
        await asyncio.wait(asyncio.all_tasks() - {asyncio.current_task()})

    ask = SHOPS[name]((till := Till()).pay)
    async with started(work, "A1;A1") as run:
        await end_sibling(run, till, "fail")
        till.may_end.set()
        await run.result(timeout=30)
    assert (till.log, len(server.requests)) == (["began", "paid"], 1)


@pytest.mark.parametrize("name", SHOPS)
@pytest.mark.parametrize("code", [lambda ask: ask(), detached, after_a_caught_failure, as_task, in_saga, in_map])
async def test_a_map_with_enough_successes_interrupts_the_tool(code, name):
    async def race(script):
        branches = [lambda: code(lambda: ask(script)), flotilla.Signal("win").receive]
        return (await flotilla.map(lambda each: each(), branches, until=1)).values

    ask = SHOPS[name]((till := Till()).pay)
    async with started(race, "A1") as run:
        await (end_sibling(run, till, "fail") if code in (as_task, in_saga, in_map) else till.began.wait())
        await run.signal("win", "first")
        assert await run.result(timeout=30) == ["first"]
    # A task logs an error that nothing has read when it is freed.
    gc.collect()
    assert till.log == ["began"]


@pytest.mark.parametrize("has_failed_before", [False, True])
async def test_a_cancellation_around_a_group_interrupts_the_tool_and_the_log_says_so(has_failed_before, caplog):
    async def refuse():
        raise flotilla.Rejected("no")

    async def work(script):
        with contextlib.suppress(ExceptionGroup):
            async with asyncio.TaskGroup() as group:
                group.create_task(refuse() if has_failed_before else ask(script))
                await asyncio.Event().wait()
        await ask(script)

    async def impatient(script):
        task = asyncio.create_task(work(script))
        await flotilla.Signal("stop").receive()
        task.cancel()
        await asyncio.wait([task])

    _encoding.warn.cache_clear()
    ask = SHOPS["pydantic-ai"]((till := Till()).pay, at_most_once=True)
    async with started(impatient, "A1") as run:
        await till.began.wait()
        await run.signal("stop", None)
        await run.result(timeout=30)
    assert till.log == ["began"]
    assert "at-most-once tool 'A1' was interrupted" in caplog.text


async def after_a_group(ask):
    task = asyncio.create_task(ask())
    with contextlib.suppress(ExceptionGroup):
        await as_body(asyncio.Event().wait)
    await task


async def in_a_waiting_saga(ask):
    async with flotilla.compensating():
        await asyncio.gather(ask(), sibling(), return_exceptions=True)


@pytest.mark.parametrize("name", SHOPS)
@pytest.mark.parametrize("code", [as_task, in_saga, after_a_group, in_a_waiting_saga, in_map, in_nested_maps])
async def test_a_timeout_still_interrupts_the_tool(code, name):
    async def limited(script):
        async def expire():
            await flotilla.Signal("expire").receive()
            limit.reschedule(asyncio.get_running_loop().time())

        with contextlib.suppress(Exception):
            async with asyncio.timeout(None) as limit:
                tasks.append(asyncio.create_task(expire()))
                await code(lambda: ask(script))

    ask, tasks = SHOPS[name]((till := Till()).pay), []
    async with started(limited, "A1") as run:
        await end_sibling(run, till, "fail")
        await run.signal("expire", None)
        await run.result(timeout=10)
    assert till.log == ["began"]


@pytest.mark.parametrize("code", [as_task, in_saga, in_map])
async def test_a_running_tool_finishes_in_the_group_of_a_node(code):
    async def work(script):
        with contextlib.suppress(ExceptionGroup, flotilla.Rejected):
            await code(lambda: ask(script))

    ask = SHOPS["pydantic-ai"]((till := Till()).pay, at_most_once=True)
    async with started(node_of(work)) as run:
        await end_sibling(run, till, "fail")
        till.may_end.set()
        await run.result(timeout=30)
    assert till.log == ["began", "paid"]


async def test_the_limit_of_wait_for_holds_after_the_group_has_failed():
    ask = SHOPS["pydantic-ai"]((till := Till()).pay)
    async with started(lambda script: with_limit(lambda: ask(script)), "A1") as run:
        await end_sibling(run, till, "fail")
        await run._session.skip(600)
        with pytest.raises(flotilla.RunFailed):
            await run.result(timeout=30)
    assert till.log == ["began"]
