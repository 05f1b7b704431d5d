"""A tool's delegate makes requests, and the tool then fails or crosses a limit."""

import collections
import contextlib

import agents
import pytest
from pydantic_ai import RunContext, RunUsage, UsageLimitExceeded, UsageLimits, capture_run_messages

import flotilla
import test_openai_agents as runners
from flotilla import openai_agents
from flotilla.pydantic_ai import Durability, ToolOptions
from shops import result_of
from test_pydantic_ai import shop

pytestmark = pytest.mark.flotilla


@pytest.mark.parametrize("is_output", [False, True])
@pytest.mark.parametrize("failures", [1, 2])
async def test_the_usage_of_failed_attempts_is_kept(failures, is_output, server):
    async def consult(ctx: RunContext, order: str) -> str:
        await expert.run("hello", usage=ctx.usage)
        attempts.append(order)
        if len(attempts) <= failures:
            raise ConnectionError
        return "advice"

    async def ask(script):
        with contextlib.suppress(ConnectionError):
            await agent.run(script, usage=(usage := RunUsage()))
        return usage.requests

    expert, attempts = shop(), collections.UserList()
    durability = Durability(tools={"consult": ToolOptions(retry=flotilla.Retry(2, delay=0.01))})
    agent = shop(durability, output_type=consult) if is_output else shop(durability, tools=[consult])
    assert await result_of(ask, "final_result" if is_output else "consult") == len(server.requests)


async def test_a_failed_tool_of_the_openai_sdk_keeps_the_usage_that_it_has_added(server):
    @openai_agents.tool
    @agents.function_tool
    async def consult(ctx: agents.RunContextWrapper) -> str:
        ctx.usage.add((await openai_agents.run(runners.shop("expert"), "hello")).context_wrapper.usage)
        raise ConnectionError

    async def ask(script):
        return (await openai_agents.run(runners.shop(tools=[consult]), script)).context_wrapper.usage.requests

    assert await result_of(ask, "consult") == len(server.requests) == 3


async def test_the_messages_get_the_result_of_a_tool_whose_delegate_crosses_a_limit():
    async def book(ctx: RunContext) -> str:
        for _ in range(3):
            await expert.run("hello", usage=ctx.usage)
        return "booked"

    async def ask(script):
        with capture_run_messages() as messages, pytest.raises(UsageLimitExceeded):
            await agent.run(script, usage_limits=UsageLimits(total_tokens_limit=8))
        return [each.content for each in messages[-1].parts if each.part_kind == "tool-return"]

    expert, agent = shop(), shop(tools=[book])
    assert await result_of(ask, "book") == ["booked"]


@flotilla.error
class Unsold(Exception):
    def __init__(self, rows: list[int]) -> None:
        self.rows = rows


async def test_a_registered_error_stays_whole_and_the_log_names_its_lost_usage(caplog):
    async def sell(ctx: RunContext) -> None:
        await expert.run("hello", usage=ctx.usage)
        raise Unsold([*range(2000)])

    async def ask(script):
        with pytest.raises(Unsold) as raised:
            await agent.run(script)
        return raised.value.rows

    expert, agent = shop(), shop(tools=[sell])
    assert await result_of(ask, "sell") == [*range(2000)]
    assert "lost the usage" in caplog.text
    caplog.clear()
