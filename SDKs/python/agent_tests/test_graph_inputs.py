"""What tells a graph's calls apart, and what they must leave intact."""

import asyncio
import io
from typing import Any

import pydantic
import pytest
from langchain.agents import create_agent
from langchain_core.caches import InMemoryCache
from langchain_core.language_models import GenericFakeChatModel
from langchain_core.tools import StructuredTool
from pydantic_core import to_jsonable_python

import flotilla
from flotilla.agents import ApprovalRequest, answer, approval, update_transcript
from flotilla.agents._events import without_iterators
from flotilla.agents._langgraph_streams import _joined
from flotilla.langgraph import model, tool
from shops import events_of, evict, reason_for_pause, result_of, started
from test_langgraph import chat, output

pytestmark = pytest.mark.flotilla

history = flotilla.Transcript("history", str)


class Urgent(pydantic.BaseModel):
    order: str


class Spam(Urgent):
    pass


async def test_requests_that_differ_only_in_their_schema_do_not_swap_their_answers():
    @flotilla.workflow
    async def triage() -> None:
        for schema in schemas:
            await chat().with_structured_output(schema).ainvoke("hello")
        await approval("end")

    schemas = [Urgent, Spam]
    async with asyncio.timeout(10), flotilla.Node([triage], memory=True) as node:
        await events_of(run := await node.start(triage), ApprovalRequest, 1)
        await evict(run)
        schemas.reverse()
        await run.resume()
        assert "has taken the answer" in await reason_for_pause(run)


async def test_a_direct_call_gets_iterators_files_and_bytes_intact():
    @tool
    async def send(to: list[str], files: list[Any], data: bytes) -> str:
        """Sends."""
        return f"{to} {files[0].read()} {len(data)}"

    async def ask(_: str) -> str:
        return await send.ainvoke({"to": map(str.upper, "ab"), "files": [io.BytesIO(b"x")], "data": b"\x89PNG"})

    assert await result_of(ask) == "['A', 'B'] b'x' 4"


@pytest.mark.parametrize("overlaps", [True, False])
async def test_a_transcript_may_be_read_and_updated_in_different_nodes(overlaps):
    async def turn(text: str, meanwhile: Any = None) -> None:
        items = await asyncio.create_task(history.read())
        if meanwhile:
            await meanwhile
        await asyncio.create_task(update_transcript(history, [f"summary of {len(items)}", text]))

    async def ask(_: str) -> list[str]:
        await turn("a")
        await turn("b", turn("c") if overlaps else None)
        return await history.read()

    if overlaps:
        with pytest.raises(flotilla.RunFailed, match="would erase"):
            await result_of(ask)
    else:
        assert await result_of(ask) == ["summary of 2", "b"]


async def test_an_update_does_not_erase_what_an_inline_tool_has_appended():
    @tool(inline=True)
    async def note() -> None:
        """Notes."""
        await history.append("note")

    async def ask(_: str) -> None:
        items = await history.read()
        await output(create_agent(chat(), [note]))("note")
        await update_transcript(history, [*items, "answer"])

    with pytest.raises(flotilla.RunFailed, match="would erase"):
        await result_of(ask)


async def test_a_new_conversation_may_follow_the_clear_of_another_task():
    @tool(inline=True)
    async def forget() -> None:
        """Forgets."""
        await history.clear()

    async def ask(_: str) -> list[str]:
        await update_transcript(history, ["system", "first"])
        await output(create_agent(chat(), [forget]))("forget")
        await update_transcript(history, ["system", "second"])
        return await history.read()

    assert await result_of(ask) == ["system", "second"]


@pytest.mark.parametrize(("kept", "start"), [([], 0), (["system"], 0), ([], 1)])
async def test_an_update_does_not_bring_back_what_an_inline_tool_has_cleared(kept, start):
    @tool(inline=True)
    async def forget() -> None:
        """Forgets."""
        await history.clear()
        await history.append(*await history.read(), *kept)

    async def ask(_: str) -> None:
        await history.append("system", "secret")
        items = await history.read()
        await output(create_agent(chat(), [forget]))("forget")
        await update_transcript(history, [*items[start:], "answer"])

    with pytest.raises(flotilla.RunFailed, match="would erase"):
        await result_of(ask)


async def test_an_update_without_a_read_does_not_disable_the_check_of_a_reader():
    async def reader() -> None:
        items = await history.read()
        await flotilla.sleep(2)
        await update_transcript(history, [*items, "mine"])

    async def writer() -> None:
        await flotilla.sleep(1)
        await update_transcript(history, ["other"])

    with pytest.raises(flotilla.RunFailed, match="would erase"):
        await result_of(lambda _: asyncio.gather(reader(), writer()))


async def test_an_old_read_of_another_task_does_not_hinder_a_summary():
    async def ask(_: str) -> list[str]:
        await asyncio.create_task(history.read())
        await update_transcript(history, [*await history.read(), "a"])
        await update_transcript(history, ["summary"])
        return await history.read()

    assert await result_of(ask) == ["summary"]


def test_a_model_with_a_file_still_hides_its_excluded_fields():
    class Upload(pydantic.BaseModel):
        file: Any
        token: str = pydantic.Field(exclude=True)

    assert to_jsonable_python(without_iterators([Upload(file=io.BytesIO(), token="x")])) == [{"file": "BytesIO"}]


async def test_a_task_may_trim_what_its_child_has_stored():
    async def turn() -> None:
        await update_transcript(history, [*await history.read(), "b"])

    async def ask(_: str) -> list[str]:
        await update_transcript(history, ["a"])
        await asyncio.gather(turn())
        await update_transcript(history, ["b"])
        return await history.read()

    assert await result_of(ask) == ["b"]


async def test_an_approval_shows_an_argument_whose_name_langchain_reserves():
    async def subscribe(**arguments: Any) -> str:
        return "ok"

    schema = {"type": "object", "properties": {"callbacks": {"type": "string"}}}
    declared = StructuredTool(name="subscribe", description="Subscribes.", args_schema=schema, coroutine=subscribe)
    async with started(output(create_agent(chat(), [tool(declared, needs_approval=True)])), "subscribe") as run:
        (request,) = await events_of(run, ApprovalRequest, 1)
        await answer(run, request.id, True)
        await run.result()
    assert request.arguments == {"callbacks": "A1"}


@pytest.mark.parametrize(
    ("pieces", "orders"),
    [
        ([("pay", '{"order": "a"}'), ("pay", '{"order": "b"}')], ["a", "b"]),
        ([("pay", ""), (None, '{"order": '), (None, '"a"}'), ("pay", ""), (None, '{"order": "b"}')], ["a", "b"]),
        ([("pay", '{"order": '), (None, '"a"}'), (None, "")], ["a"]),
    ],
)
async def test_streamed_calls_that_share_an_index_and_lack_ids_stay_apart(pieces, orders, server):
    async def pay(order: str) -> str:
        """Pays."""
        paid.append(order)
        return order

    calls = [{"index": 0, "id": "", "function": {"name": name, "arguments": text}} for name, text in pieces]
    server.replies, paid = [({"tool_calls": calls}, "")], []
    await result_of(output(create_agent(chat(), [tool(pay)])))
    assert sorted(paid) == orders


@pytest.mark.parametrize(
    ("pieces", "calls"),
    [
        ([("a", "pay", '{"n":1}')] * 2, [("a", "pay", '{"n":1}')]),
        ([("a", "pay", "{}"), ("a", "pay", '{"n":1}')], [("a", "pay", '{"n":1}')]),
        ([("a", "pay", '{"n": 1}'), ("a", "pay", '{"n":1}'), ("a", "pay", "{}")], [("a", "pay", '{"n":1}')]),
        ([("a", "pay", "{}"), ("a", "mail", "{}")], [("a", "pay", "{}"), ("a", "mail", "{}")]),
        (
            [("a", "pay", ""), (None, None, '{"n":1}'), ("b", "pay", ""), (None, None, '{"n":2}')],
            [("a", "pay", '{"n":1}'), ("b", "pay", '{"n":2}')],
        ),
    ],
)
def test_streamed_calls_with_ids_and_one_index_count_once_each(pieces, calls):
    joined = _joined([{"index": 0, "id": id, "name": name, "args": text} for id, name, text in pieces])
    assert [(each["id"], each["name"], each["args"]) for each in joined] == calls


async def test_a_cached_answer_may_lack_its_usage():
    async def ask(script: str) -> list[str]:
        return [(await cached.ainvoke(script)).content for _ in range(2)]

    cached = model(GenericFakeChatModel(messages=iter(["hello"]), cache=InMemoryCache()), stream=False)
    assert await result_of(ask, "hi") == ["hello", "hello"]
