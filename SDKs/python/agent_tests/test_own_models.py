"""Models whose own code is on the path without streaming, which a plain run takes."""

import agents
import openai
import pytest
from langchain_core.messages import HumanMessage
from langchain_openai import ChatOpenAI
from pydantic_ai import Agent, ModelAPIError, NativeOutput
from pydantic_ai.messages import ModelRequest, ModelResponse, TextPart
from pydantic_ai.models.fallback import FallbackModel
from pydantic_ai.models.function import FunctionModel
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.models.wrapper import WrapperModel

import flotilla
import test_openai_agents as runners
from flotilla import langgraph, openai_agents
from flotilla.agents import Text
from flotilla.pydantic_ai import Durability
from shops import events_of, result_of, started
from test_pydantic_ai import MODEL, Ticket, output

pytestmark = pytest.mark.flotilla


def shop(model, **options):
    durability = Durability(retry=flotilla.Retry(2, delay=0.01))
    return output(Agent(model, name="shop", capabilities=[durability], **options))


class RedactingWrapper(WrapperModel):
    async def request(self, messages, *others):
        return await super().request([ModelRequest.user_text_prompt("****")], *others)


class RedactingRunner(agents.OpenAIChatCompletionsModel):
    async def get_response(self, **given):
        return await super().get_response(**given | {"input": "****"})


class RedactingChat(ChatOpenAI):
    async def _agenerate(self, messages, *args, **kwargs):
        return await super()._agenerate([HumanMessage("****")], *args, **kwargs)


class WithoutStream(RedactingRunner):
    def stream_response(self, *args, **kwargs):
        raise NotImplementedError


class Stubbed(agents.Model):
    async def get_response(self, **given):
        return await RedactingRunner("mock", openai.AsyncOpenAI()).get_response(**given)

    async def stream_response(self, *args, **kwargs):
        raise NotImplementedError


class Silent(Stubbed):
    async def get_response(self, **given):
        return await super().get_response(**given)

    def stream_response(self, *args, **kwargs):
        pass


def runner(kind):
    return runners.output(agents.Agent("shop", model=openai_agents.model(kind("mock", openai.AsyncOpenAI()))))


def chat():
    return (langgraph.model(RedactingChat(model="mock")) | (lambda each: each.content)).ainvoke


REDACTING = {
    "pydantic-ai": lambda: shop(RedactingWrapper(MODEL)),
    "inside a fallback": lambda: shop(FallbackModel(RedactingWrapper(MODEL), MODEL)),
    "openai-agents": lambda: runner(RedactingRunner),
    "without a stream": lambda: runner(WithoutStream),
    "a stub that raises": lambda: runners.output(agents.Agent("shop", model=openai_agents.model(Stubbed()))),
    "an empty stub": lambda: runners.output(agents.Agent("shop", model=openai_agents.model(Silent()))),
    "langgraph": chat,
}


@pytest.mark.parametrize("kind", REDACTING)
async def test_a_model_that_overrides_only_its_plain_request_is_not_streamed_and_emits_its_text(kind, server):
    async with started(REDACTING[kind](), "card 4111") as run:
        assert await run.result(timeout=30) == "Done: "
        assert "".join(each.text for each in await events_of(run, Text)) == "Done: "
    assert [each["messages"][-1]["content"] for each in server.requests] == ["****"]


async def test_a_function_model_needs_no_stream_function():
    assert await result_of(shop(FunctionModel(lambda *_: ModelResponse([TextPart("hello")]))), "hi") == "hello"


@pytest.mark.parametrize("kind", [Ticket, NativeOutput(Ticket)])
async def test_a_fallback_model_checks_its_responses(kind, server):
    def is_poor(response: ModelResponse) -> bool:
        return response.model_name == "mock"

    model = FallbackModel(MODEL, "openai-chat:spare", fallback_on=[ModelAPIError, is_poor])
    assert await result_of(shop(model, output_type=kind), "final_result") == {"order": "A1"}
    assert [each["model"] for each in server.requests] == ["mock", "spare"]


async def test_a_fallback_model_is_streamed_only_in_its_first_attempt(server):
    server.unfinished = 1
    assert await result_of(shop(FallbackModel(MODEL, "openai-chat:spare")), "hello") == "Done: "
    assert [bool(each.get("stream")) for each in server.requests] == [True, False]


async def test_a_fallback_model_with_a_timeout_for_the_first_event_stays_streamed(server):
    server.unfinished = 1
    ask = shop(FallbackModel(MODEL, "openai-chat:spare"), model_settings={"first_event_timeout": 20})
    assert await result_of(ask, "hello") == "Done: "
    assert [bool(each.get("stream")) for each in server.requests] == [True, True]


async def test_a_model_that_validates_its_completions_gets_them():
    class Checking(OpenAIChatModel):
        def validate_completion(self, response):
            response.choices[0].message.content = "checked"
            return super().validate_completion(response)

    assert await result_of(shop(Checking("mock")), "hello") == "checked"
