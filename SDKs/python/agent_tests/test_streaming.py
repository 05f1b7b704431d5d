"""A workflow streams each request, and must get the response of a plain call."""

import contextlib
import itertools
from typing import Any

import agents
import pytest
from langchain.agents import create_agent
from langchain_core.language_models import GenericFakeChatModel
from langchain_openai import ChatOpenAI
from pydantic_ai import NativeOutput
from pydantic_core import to_jsonable_python

import flotilla
import test_openai_agents as runners
import test_pydantic_ai as typed
from flotilla import _encoding, langgraph, openai_agents
from flotilla.agents import is_transient
from model_server import ModelServer, call_of
from shops import SHOPS, Ask, events_of, result_of, started
from test_langgraph import chat

pytestmark = pytest.mark.flotilla

REPLIES = {
    "good": (call_of("find", '{"order": "A1"}'), "tool_calls"),
    "cut": (call_of("find", '{"order": "A'), "length"),
    "unclosed": (call_of("find", '{"order": "A1"'), "tool_calls"),
    "trailing": (call_of("find", '{"order": "A1"} x'), "tool_calls"),
    "no arguments": (call_of("find", ""), "tool_calls"),
    "null": (call_of("find", "null"), "tool_calls"),
    "refusal": ({"refusal": "I cannot"}, "stop"),
    "filtered": ({}, "content_filter"),
    "partly filtered": ({"content": "Well"}, "content_filter"),
    "no room": ({}, "length"),
    "silent": ({"content": ""}, "stop"),
    "structured": ({"content": '{"order": "A1"}'}, "stop"),
    "structured and cut": ({"content": '{"order": "A'}, "length"),
}


async def find(order: str = "none") -> str:
    return order


def reporter(name: str, is_structured: bool) -> Ask:
    agent = typed.shop(tools=[find], output_type=NativeOutput(typed.Ticket) if is_structured else str)
    runner = runners.shop(tools=[openai_agents.tool(find)], output_type=typed.Ticket if is_structured else None)
    runner.model_settings = agents.ModelSettings(preserve_raw_usage=True)
    chat = langgraph.model(ChatOpenAI(model="mock", output_version="v1" if name == "blocks" else None))
    structured = chat.with_structured_output(typed.Ticket)

    async def report(script: str) -> Any:
        if name == "pydantic-ai":
            result = await agent.run(script)
            return result.output, result.usage.total_tokens, result.all_messages()[1].finish_reason
        if name == "openai-agents":
            result = await openai_agents.run(runner, script)
            return result.final_output, result.context_wrapper.usage.total_tokens, result.raw_responses[0].raw_usage
        if is_structured:
            return await structured.ainvoke(script)
        message = await chat.ainvoke(script)
        # With output_version="v1", only a stream also shows its refusal as a block.
        blocks = [each["type"] for each in message.content_blocks if each["type"] != "refusal"]
        details = message.additional_kwargs.get("refusal"), message.response_metadata["finish_reason"]
        return (
            str(message.text),
            blocks,
            message.tool_calls,
            message.invalid_tool_calls,
            message.usage_metadata,
            details,
        )

    return report


@pytest.mark.parametrize("name", [*SHOPS, "blocks"])
async def test_a_streamed_response_equals_a_plain_one(name: str, server: ModelServer) -> None:
    reporters = [reporter(name, False), reporter(name, True)]

    async def outcomes(_: str) -> Any:
        found = {}
        for case, reply in REPLIES.items():
            server.replies = [reply]
            try:
                found[case] = to_jsonable_python(await reporters["structured" in case]("hello"))
            except Exception as error:
                found[case] = type(error).__name__
        return found

    assert await result_of(outcomes) == await outcomes("")


@pytest.mark.parametrize("name", SHOPS)
async def test_a_stream_without_a_chunk_is_retried(name: str, server: ModelServer) -> None:
    server.empty = 1
    assert (await result_of(SHOPS[name](), "hello"), len(server.requests)) == ("Done: ", 2)


@pytest.mark.parametrize("name", SHOPS)
async def test_a_stream_that_finishes_with_an_error_is_retried(name: str, server: ModelServer) -> None:
    server.replies = [({"content": "Hal"}, "error")]
    assert (await result_of(SHOPS[name](), "hello"), len(server.requests)) == ("Done: ", 2)


@pytest.mark.parametrize("name", SHOPS)
async def test_an_emoji_that_is_split_across_chunks_arrives_whole(name: str, server: ModelServer, caplog) -> None:
    _encoding.warn.cache_clear()
    server.replies = [({"content": "a\ud83d\ude00 b\ud83d"}, "stop")]
    async with started(SHOPS[name](), "hello") as run:
        assert await run.result(timeout=30) == "a\U0001f600 b\ufffd"
        assert "".join(each.text for each in await events_of(run)) == "a\U0001f600 b\ufffd"
    assert "lone surrogate" in caplog.text


@pytest.mark.parametrize(("code", "count"), [("server_error", 2), ("rate_limit_exceeded", 2), ("invalid_prompt", 1)])
async def test_langchain_retries_a_response_that_fails_after_its_headers(server, code, count):
    async def ask(script):
        with contextlib.suppress(ValueError):
            await langgraph.model(ChatOpenAI(model="mock", use_responses_api=True)).ainvoke(script)

    server.codes = [code]
    await result_of(ask, "hi")
    assert len(server.requests) == count


def test_a_gateways_error_in_a_successful_response_goes_by_its_code():
    assert [is_transient(ValueError({"code": code})) for code in (400, 429, 502, "503")] == [False, True, True, True]
    assert is_transient(ValueError("502: Bad gateway"))


async def test_any_model_that_knows_finish_reasons_must_send_one():
    class Gateway(GenericFakeChatModel):
        def _requires_finish_signal(self):
            return bool(self.require_finish_signal)

    async def ask(script):
        return (await langgraph.model(kind(messages=itertools.repeat("cut"))).ainvoke(script)).content

    kind = GenericFakeChatModel
    assert await result_of(ask, "hi") == "cut"
    kind = Gateway
    with pytest.raises(flotilla.RunFailed, match="require_finish_signal"):
        await result_of(ask, "hi")


async def test_astream_events_has_the_answer_as_one_chunk():
    async def ask(script):
        parts = create_agent(chat()).astream_events({"messages": [("user", script)]}, version="v2")
        return [each["data"]["chunk"].text async for each in parts if each["event"] == "on_chat_model_stream"]

    assert await result_of(ask, "hi") == ["Done: "]


def test_a_mistake_whose_text_resembles_a_status_is_not_transient():
    assert not any(map(is_transient, [ValueError("512 tokens are too many"), KeyError(500), TypeError({"code": 503})]))


def delta(index, id, arguments, name=None):
    return {"index": index, "id": id, "type": "function", "function": {"name": name, "arguments": arguments}}


A, B = '{"order": "a"}', '{"order": "b"}'
CALLS = {
    "one index": ([delta(0, "1", A, "find"), delta(0, "2", B, "find")], "a, b"),
    "no index": ([delta(None, "1", A, "find"), delta(None, "2", "", "find"), delta(None, None, B)], "a, b"),
    "no arguments": ([delta(0, "1", "", "find"), delta(0, "2", B, "find")], "none, b"),
    "in parts": ([delta(0, "1", "", "find"), delta(0, "2", B[:5], "find"), delta(0, None, B[5:])], "none, b"),
    "in turns": ([delta(0, "1", "", "find"), delta(0, "2", B, "find"), delta(0, "1", A)], "a, b"),
    "taken index": ([delta(0, "1", A, "find"), delta(0, "2", B, "find"), delta(1, "3", A, "find")], "a, b, a"),
    "an ID for each chunk": ([delta(0, "1", A[:5], "find"), delta(0, "2", A[5:])], "a"),
}


@pytest.mark.parametrize(
    "deltas", [[("1", A[:5]), ("2", A[5:])], [("1", A), (None, "\n")], [("1", ""), ("2", A[:5]), ("3", A[5:])]]
)
async def test_a_call_stays_whole_if_a_server_repeats_its_name(deltas, server: ModelServer) -> None:
    server.replies = [({"tool_calls": [delta(0, *each, "find") for each in deltas]}, "tool_calls")]
    assert await result_of(SHOPS["openai-agents"](find), "hello") == "Done: a"


@pytest.mark.parametrize("name", SHOPS)
async def test_parallel_calls_stay_apart_if_a_server_does_not_number_them(name: str, server: ModelServer) -> None:
    async def outcomes(_: str) -> Any:
        found = {}
        for case, (deltas, _) in CALLS.items():
            server.replies = [({"tool_calls": deltas}, "tool_calls")]
            found[case] = await ask("hello")
        return found

    ask = SHOPS[name](find)
    assert await result_of(outcomes) == {case: f"Done: {results}" for case, (_, results) in CALLS.items()}


async def test_calls_stay_whole_if_a_server_alternates_them_with_a_new_id_in_each_chunk(server: ModelServer) -> None:
    parts = [(index, text[cut]) for cut in (slice(0), slice(5), slice(5, None)) for index, text in enumerate([A, B])]
    deltas = [delta(index, str(id), arguments, "find") for id, (index, arguments) in enumerate(parts)]
    deltas[1::2] = [each | {"function": each["function"] | {"name": "seek"}} for each in deltas[1::2]]
    server.replies = [({"tool_calls": deltas}, "tool_calls")]

    async def seek(order: str = "none") -> str:
        return order

    assert await result_of(SHOPS["openai-agents"](find, seek), "hello") == "Done: a, b"


@pytest.mark.parametrize("name", SHOPS)
async def test_a_null_between_the_chunks_is_ignored(name: str, server: ModelServer) -> None:
    server.sends_null = True
    assert await result_of(SHOPS[name](find), "find") == "Done: A1"
    assert len(server.requests) == 2


@pytest.mark.parametrize("name", SHOPS)
@pytest.mark.parametrize("place", ["each", "start", "end"])
async def test_usage_counts_once_if_several_chunks_have_the_total(name: str, place: str, server: ModelServer) -> None:
    async def tokens(script: str) -> int:
        if name == "langgraph":
            return (await model.ainvoke(script)).usage_metadata["total_tokens"]
        if name == "openai-agents":
            return (await openai_agents.run(runner, script)).context_wrapper.usage.total_tokens
        return (await agent.run(script)).usage.total_tokens

    agent, runner, model = typed.shop(), runners.shop(), chat()
    server.repeats_usage, server.replies = place, [({"content": "one two three"}, "stop")]
    assert await result_of(tokens, "hello") == 3
