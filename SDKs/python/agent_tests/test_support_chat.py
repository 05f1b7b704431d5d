"""The workflow of the example `support_chat`."""

import asyncio
import contextlib
import importlib
from pathlib import Path

import pytest

import flotilla

pytestmark = pytest.mark.flotilla


@pytest.fixture
def example(monkeypatch):
    monkeypatch.setenv("SUPPORT_MODEL", "mock")
    monkeypatch.syspath_prepend(Path(__file__).parents[1] / "examples")
    return importlib.import_module("support_chat.conversation")


async def test_a_chat_answers_the_next_question_after_the_error_of_a_tool(example, monkeypatch, caplog):
    def look_up(order):
        raise LookupError(order)

    monkeypatch.setattr(example.agent._function_toolset.tools["look_up"].function_schema, "function", look_up)
    async with asyncio.timeout(30), flotilla.Node([example.support_chat], memory=True) as node:
        run, notes = await node.start(example.support_chat), []
        for each in "look_up", "hello":
            await run.signal(example.questions, each)
        async with contextlib.aclosing(run.stream(example.shown)) as stream:
            async for event in stream:
                notes += [event.value.type] if event.value.type in ("question", "failure", "text") else []
                if "text" in notes:
                    break
        assert notes == ["question", "failure", "question", "text"]
        await run.cancel()
        with pytest.raises(flotilla.RunCancelled):
            await run.result()
    caplog.clear()
