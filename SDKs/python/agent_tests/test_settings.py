"""A framework's own settings keep their effect in a workflow, or are refused."""

import dataclasses

import agents
import pytest
from pydantic_ai import Agent, ConcurrencyLimiter, DeferredToolRequests, RunContext, Tool

import flotilla
import test_openai_agents as runners
import test_pydantic_ai as typed
from flotilla.openai_agents import model
from flotilla.pydantic_ai import Durability
from shops import refusal_of, result_of

pytestmark = pytest.mark.flotilla


@pytest.mark.parametrize("limit", [{"max_concurrency": 1}, {"max_tool_concurrency": ConcurrencyLimiter(1)}])
async def test_a_limit_that_runs_would_share_is_refused(limit):
    assert "queue" in await refusal_of(typed.output(typed.shop(**limit)), "hi")


async def test_a_handler_in_a_step_cannot_change_the_dependencies():
    @dataclasses.dataclass
    class Seen:
        kinds: list[str]

    async def handler(ctx, events):
        ctx.deps.kinds += [each.event_kind async for each in events]

    agent = Agent("openai-chat:mock", name="shop", capabilities=[Durability(event_stream_handler=handler)])
    with pytest.raises(flotilla.RunFailed, match=r"'kinds' of ctx\.deps"):
        await result_of(lambda script: agent.run(script, deps=Seen([])), "hi")


async def test_a_tool_cannot_change_the_metadata():
    async def flag(ctx: RunContext[None]) -> None:
        ctx.metadata["escalate"] = True

    agent = typed.shop(tools=[flag])
    with pytest.raises(flotilla.RunFailed, match=r"'escalate' of ctx\.metadata"):
        await result_of(lambda script: agent.run(script, metadata={"escalate": False}), "flag")


async def test_the_output_type_of_one_run_takes_its_approvals():
    async def refund() -> None: ...

    async def ask(script):
        return len((await agent.run(script, output_type=[str, DeferredToolRequests])).output.approvals)

    agent = typed.shop(tools=[Tool(refund, requires_approval=True)])
    assert await result_of(ask, "refund") == 1


async def test_a_named_model_comes_from_the_runs_provider(server):
    class Gateway(agents.OpenAIProvider):
        def get_model(self, name):
            return super().get_model(f"private-{name}")

    await result_of(runners.output(runners.shop(), run_config=agents.RunConfig(model_provider=Gateway())), "hi")
    assert [each["model"] for each in server.requests] == ["private-mock"]


async def test_a_response_that_fails_on_the_server_is_retried_until_it_is_rejected(server):
    server.codes = ["server_error", "invalid_prompt"]
    agent = agents.Agent(name="shop", model=model(agents.OpenAIProvider(use_responses=True).get_model("mock")))
    with pytest.raises(flotilla.RunFailed, match="invalid_prompt"):
        await result_of(runners.output(agent), "hi")
    assert len(server.requests) == 2
