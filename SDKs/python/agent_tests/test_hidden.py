"""What an application hides from its users must not reach the readers of the run's stream."""

import agents
import pytest
from langchain.agents import create_agent
from langchain.agents.middleware import PIIMiddleware, wrap_model_call
from langchain_core.messages import AIMessage

import test_langgraph as graphs
import test_openai_agents as runners
from flotilla import openai_agents
from flotilla.agents import Text, ToolCall, ToolResult
from flotilla.langgraph import tool
from model_server import call_of
from shops import SHOPS, events_of, started

pytestmark = pytest.mark.flotilla


async def customer(order: str) -> str:
    """Returns a customer."""
    return "ann@example.com"


async def shown(ask):
    async with started(ask, "customer") as run:
        await run.result()
        events = await events_of(run)
    fields = {Text: "text", ToolCall: "arguments", ToolResult: "result"}
    return [getattr(each, fields[type(each)]) for each in events]


@pytest.mark.parametrize("name", SHOPS)
async def test_a_tool_that_does_not_stream_shows_only_that_it_ran(name):
    assert (await shown(SHOPS[name](customer, stream=False)))[:2] == [None, ""]


async def test_readers_get_the_answer_that_middleware_has_redacted(server):
    redacting = PIIMiddleware("email", apply_to_output=True, apply_to_tool_results=True)
    agent = create_agent(graphs.chat(), [tool(customer)], middleware=[redacting])
    server.replies = [(call_of("customer", '{"order": "A"}'), ""), ({"content": "Ask bob@example.com"}, "stop")]
    assert await shown(graphs.output(agent)) == [None, "", "Ask [REDACTED_EMAIL]"]


async def test_an_agent_with_the_tag_nostream_shows_no_data():
    agent = create_agent(graphs.chat(), [tool(customer)]).with_config(tags=["nostream"])
    assert await shown(graphs.output(agent)) == [None, ""]


async def test_a_result_that_a_guardrail_may_reject_is_not_shown():
    @agents.tool_output_guardrail
    def private(data):
        return agents.ToolGuardrailFunctionOutput.reject_content("private")

    guarded = openai_agents.tool(agents.function_tool(customer, tool_output_guardrails=[private]))
    assert "ann@" not in str(await shown(runners.output(runners.shop(tools=[guarded]))))


@pytest.mark.parametrize("is_bound", [False, True])
async def test_a_model_with_the_tag_nostream_shows_no_text(is_bound):
    tags = {"tags": ["nostream"]}
    chat = graphs.chat().with_config(tags) if is_bound else graphs.chat().model_copy(update=tags)
    assert await shown(graphs.output(create_agent(chat))) == []


async def test_readers_get_a_redacted_answer_that_other_middleware_has_rebuilt(server):
    @wrap_model_call
    async def signed(request, handler):
        return AIMessage((await handler(request)).result[0].text + ". Bye")

    agent = create_agent(graphs.chat(), middleware=[signed, PIIMiddleware("email", apply_to_output=True)])
    server.replies = [({"content": "Ask bob@example.com"}, "stop")]
    assert await shown(graphs.output(agent)) == ["Ask [REDACTED_EMAIL]. Bye"]
