"""Transcripts keep their items across executions, and notice changes of their type."""

import asyncio
from dataclasses import dataclass

import pydantic
import pytest

import flotilla
from support import echo, node_and_worker_with, node_with, redeploy, result_of, until_paused

pytestmark = pytest.mark.flotilla

go = flotilla.Signal("go", bool)


@dataclass
class Old:
    text: str


@dataclass
class Renamed:
    content: str = ""


class Message(pydantic.BaseModel):
    parts: dict[str, str]
    name: str | None = None


@pytest.mark.parametrize("host", [node_with, node_and_worker_with])
async def test_a_megabyte_keeps_its_key_order_and_is_read_without_a_record(host) -> None:
    messages = flotilla.Transcript("messages", Message)
    message = Message(parts={"z": "x" * 1_000, "a": ""})

    @flotilla.workflow
    async def chat(left: int) -> list[str]:
        await messages.append(*[message] * 500)
        if left:
            await flotilla.continue_as_new(left - 1)
        items = await messages.read()
        assert items == [message] * 1_000
        return [*items[0].parts, *items[-1].parts, *items[0].model_fields_set]

    async with host(chat) as node:
        run = await node.start(chat, 1)
        assert await run.result() == ["z", "a", "z", "a", "parts"]
        history = await run.history()
    # It holds the first execution's half.
    assert len(str(history)) < 1_000_000
    await flotilla.testing.replay([chat], history)


async def test_tasks_append_in_call_order_and_a_replay_adds_nothing() -> None:
    numbers = flotilla.Transcript("numbers", int)

    @flotilla.workflow
    async def counts() -> list[int]:
        await numbers.append(-1)
        await numbers.clear()
        await numbers.append()
        await asyncio.gather(*map(numbers.append, range(20)))
        await echo(await numbers.read())
        return await numbers.read()

    assert await result_of(counts, replay_always=True) == list(range(20))


async def test_a_refused_append_changes_nothing() -> None:
    texts = flotilla.Transcript("texts", str)

    @flotilla.step
    async def inside() -> None:
        with pytest.raises(flotilla.WrongState):
            await texts.append("a")

    @flotilla.workflow
    async def misuses() -> list[str]:
        await inside()
        with pytest.raises(flotilla.Unencodable):
            await texts.append("a", Old("b"))
        with pytest.raises(flotilla.ResultTooLarge):
            await texts.append("a", "x" * (4 << 20))
        return await texts.read()

    assert await result_of(misuses) == []


@pytest.mark.parametrize(("changed", "reason"), [(int, "does not decode"), (Renamed, "ignores the member")])
async def test_a_changed_type_pauses_a_strict_run_until_it_is_restored(changed: type, reason: str) -> None:
    types = [Old]

    @flotilla.workflow
    async def chat(is_first: bool) -> str:
        messages = flotilla.Transcript("messages", types[-1])
        if is_first:
            await messages.append(Old("hello"))
            await flotilla.continue_as_new(False)
        (item,) = await messages.read()
        await go.receive()
        return item.text

    async with node_with(chat, strict_replay=True) as node:
        run = await node.start(chat, True)
        await redeploy(run, lambda: types.append(changed))
        text = await until_paused(run)
        assert reason in text
        assert "transcript 'messages'" in text
        types.pop()
        await run.resume()
        await run.signal(go, True)
        assert await run.result() == "hello"
