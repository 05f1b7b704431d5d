"""A session of the OpenAI Agents SDK, after a crash between a write and its record, or after a retry."""

import asyncio
import contextlib

import agents
import openai
import pytest

import flotilla
import test_openai_agents as runners
from flotilla import openai_agents
from shops import started
from test_agent_runs import Till

pytestmark = pytest.mark.flotilla


class Stalling(agents.SQLiteSession):
    """Hangs in one of its writes, before or after that has had its effect."""

    def __init__(self, number, has_effect):
        super().__init__("ann")
        self.remaining, self.has_effect, self.stalled = number, has_effect, asyncio.Event()

    async def write(self, write, *args):
        self.remaining -= 1
        if self.remaining or self.has_effect:
            result = await write(*args)
        if not self.remaining:
            self.stalled.set()
            await asyncio.Event().wait()
        return result

    async def add_items(self, items):
        await self.write(super().add_items, items)

    async def pop_item(self):
        return await self.write(super().pop_item)


async def after_crash(ask, memory):
    async with started(ask, "hello") as run:
        await memory.stalled.wait()
        await run._session.crash(1)
        await run._session.restart(1)
        return await run.result(timeout=30)


@pytest.mark.parametrize("has_effect", [False, True])
@pytest.mark.parametrize("number", [1, 2])
async def test_a_session_gets_each_message_once(server, number, has_effect):
    async def ask(script):
        await openai_agents.run(runners.shop(), script, session=openai_agents.session(memory))

    server.replies = [({"content": "Hello."}, "stop")]
    with contextlib.closing(Stalling(number, has_effect)) as memory:
        await after_crash(ask, memory)
        assert [each["role"] for each in await memory.get_items()] == ["user", "assistant"]


async def test_an_interrupted_pop_does_not_take_a_second_item(server):
    async def ask(_):
        with pytest.raises(flotilla.OutcomeUnknown):
            await openai_agents.session(memory).pop_item()

    with contextlib.closing(Stalling(2, True)) as memory:
        await memory.add_items([{"role": "user", "content": text} for text in "ab"])
        await after_crash(ask, memory)
        assert await memory.get_items() == [{"role": "user", "content": "a"}]


@pytest.mark.parametrize("reads", [False, True])
async def test_an_equal_message_after_a_restart_is_no_repeat(server, reads):
    async def ask(_):
        session = openai_agents.session(memory)
        if reads:
            await session.get_items()
        for _ in range(2):
            await session.add_items([message])

    message = {"role": "user", "content": "ok"}
    with contextlib.closing(Stalling(2, False)) as memory:
        await memory.add_items([message])
        await after_crash(ask, memory)
        assert await memory.get_items() == [message] * 3


async def test_a_limited_read_does_not_make_an_equal_message_a_repeat(server):
    async def ask(_):
        await (session := openai_agents.session(memory)).get_items(1)
        await session.add_items([message])

    message = {"role": "user", "content": "ok"}
    with contextlib.closing(Stalling(2, False)) as memory:
        await memory.add_items([message] * 2)
        await after_crash(ask, memory)
        assert await memory.get_items() == [message] * 3


async def test_a_session_keeps_each_call_with_its_reasoning_after_a_retry(server):
    @openai_agents.tool
    @agents.function_tool(failure_error_function=None)
    async def book() -> None:
        while "tool:look" not in [each["name"] for each in (await (await runs).describe())["steps"]]:
            await asyncio.sleep(0.01)
        if errors:
            raise errors.pop()

    @openai_agents.tool
    async def look() -> None:
        pass

    @flotilla.workflow
    async def chat() -> None:
        await openai_agents.run(agent, "hi", session=openai_agents.session(memory))

    def items(name):
        call = {"type": "function_call", "id": name, "call_id": name, "name": name, "arguments": "{}"}
        return [{"type": "reasoning", "id": f"to {name}", "summary": []}, call]

    server.outputs, errors = [items("book") + items("look")], [ConnectionError()]
    runs = asyncio.get_running_loop().create_future()
    with contextlib.closing(agents.SQLiteSession("ann")) as memory:
        async with asyncio.timeout(30), openai.AsyncOpenAI() as client, flotilla.Node([chat], memory=True) as node:
            model = openai_agents.model(agents.OpenAIResponsesModel("mock", client), stream=False)
            agent = runners.shop(tools=[book, look]).clone(model=model)
            runs.set_result(run := await node.start(chat))
            with pytest.raises(flotilla.RunFailed):
                await run.result()
            await run.retry()
            await run.result()
        stored = [each["id"] for each in await memory.get_items() if each.get("type") in ("reasoning", "function_call")]
    assert stored == ["to look", "look", "to book", "book"]


async def test_a_session_has_the_result_of_a_tool_that_finishes_after_a_cancellation(server):
    async def ask(script):
        await openai_agents.run(agent, script, session=openai_agents.session(memory))

    agent = runners.shop(tools=[openai_agents.tool((till := Till()).pay, at_most_once=True)])
    with contextlib.closing(agents.SQLiteSession("ann")) as memory:
        async with started(ask, "A1") as run:
            await till.began.wait()
            await run.cancel()
            till.may_end.set()
            with pytest.raises(flotilla.RunCancelled):
                await run.result(timeout=30)
        assert [each.get("output") for each in await memory.get_items()] == [None, None, "paid"]
    assert len(server.requests) == 1
