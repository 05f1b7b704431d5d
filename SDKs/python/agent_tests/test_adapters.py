"""What all three adapters do alike."""

import asyncio
import json
import math
import re
import socket
import threading
from pathlib import Path
from typing import Any

import agents
import pytest
from langchain_openai import ChatOpenAI

import flotilla
import test_openai_agents as runners
import test_pydantic_ai as typed
from flotilla.agents import ApprovalRequest, Text, ToolCall, ToolResult, answer, events
from flotilla.langgraph import model
from flotilla.pydantic_ai import Durability
from model_server import ModelServer, call_of
from shops import SHOPS, events_of, evict, replayed_in_reverse, result_of, started
from transcript_recipes import RECIPES

pytestmark = pytest.mark.flotilla


@pytest.fixture(params=SHOPS)
def shop(request: pytest.FixtureRequest) -> Any:
    return SHOPS[request.param]


async def test_plain_tools_run_in_parallel_on_threads_and_emit_events(shop: Any, server: ModelServer) -> None:
    both = threading.Barrier(2)

    def lookup(order: str) -> str:
        both.wait(20)
        return f"found {order}"

    async with started(shop(lookup), "lookup lookup") as run:
        assert await run.result(timeout=30) == "Done: found A1, found A1"
        assert "".join(each.text for each in await events_of(run, Text)) == "Done: found A1, found A1"
        calls, results = await events_of(run, ToolCall), await events_of(run, ToolResult)
    assert [(each.name, each.arguments) for each in calls] == [("lookup", {"order": "A1"})] * 2
    assert set(results) == {ToolResult(each.call_id, "lookup", "found A1") for each in calls}
    assert len(server.requests) == 2


async def test_the_model_reads_the_same_result_in_a_workflow_as_outside(shop: Any) -> None:
    async def think() -> dict[str, Any]:
        return {"reasoning": 1.0, "answer": (2, None)}

    ask = shop(think)
    assert await result_of(ask, "think") == await ask("think")


async def test_each_call_has_its_own_approval_which_survives_a_replay(shop: Any, server: ModelServer) -> None:
    refunds = []

    async def refund(order: str) -> str:
        refunds.append(order)
        return "refunded"

    async with started(shop(refund), "refund refund") as run:
        first, second = await events_of(run, ApprovalRequest, 2)
        assert (first.name, first.arguments, refunds) == ("refund", {"order": "A1"}, [])
        await evict(run)
        await run.resume()
        await answer(run, second.id, False, "only once")
        await answer(run, first.id, True)
        assert await run.result(timeout=30) in ("Done: refunded, only once", "Done: only once, refunded")
    assert (refunds, len(server.requests)) == (["A1"], 2)


@pytest.mark.parametrize(("script", "event"), [("", Text), ("refund", ApprovalRequest), ("wait;wait", ToolCall)])
async def test_a_cancelled_agent_stops_and_may_run_again_as_cleanup(
    shop: Any, script: str, event: type, server: ModelServer
) -> None:
    async def refund() -> None:
        raise AssertionError

    async def wait() -> None:
        await flotilla.Signal("never").receive()

    ask, server.stalls = shop(refund, wait, inline=True), not script

    async def politely(script: str) -> None:
        try:
            await ask(script)
        except flotilla.RunCancelled:
            await ask("goodbye")
            raise

    async with started(politely, script or "hello") as run:
        await events_of(run, event, 1)
        await run.cancel()
        with pytest.raises(flotilla.RunCancelled):
            await run.result(timeout=30)
    assert [each["messages"][-1]["content"] for each in server.requests] == [script or "hello", "goodbye"]


async def test_a_model_waits_for_retry_after_and_stops_at_a_permanent_error(shop: Any, server: ModelServer) -> None:
    ask, server.failures = shop(), [(429, {"Retry-After": "100"}), (503, {}), (400, {})]

    async def timed(script: str) -> Any:
        start = await flotilla.now()
        try:
            await ask(script)
        except Exception as error:
            return [error.status_code, (await flotilla.now() - start).total_seconds() >= 100]

    assert await result_of(timed, "hello") == [400, True]
    assert len(server.requests) == 3


@pytest.mark.parametrize("is_step", [False, True])
async def test_a_tool_is_retried_by_its_options_or_by_those_of_its_step(shop: Any, is_step: bool) -> None:
    async def flaky(order: str) -> int:
        if (attempt := flotilla.current_step().attempt) < 3:
            raise ConnectionError
        return attempt

    retry = flotilla.Retry(3, retry_if=lambda error: isinstance(error, ConnectionError))
    ask = shop(flotilla.step(flaky, retry=retry)) if is_step else shop(flaky, retry=retry)
    assert await result_of(ask, "flaky") == "Done: 3"


async def test_an_interrupted_at_most_once_tool_ends_the_agent(shop: Any, server: ModelServer) -> None:
    charges = asyncio.Queue[None]()

    async def charge() -> None:
        charges.put_nowait(None)
        await asyncio.Event().wait()

    async with started(shop(charge, at_most_once=True), "charge;charge") as run:
        await events_of(run, ToolCall, 1)
        await charges.get()
        await run._session.crash(1)
        await run._session.restart(1)
        with pytest.raises(flotilla.RunFailed, match="outcomeUnknown"):
            await run.result(timeout=30)
        assert [each.result for each in await events_of(run, ToolResult)] == ["OutcomeUnknown"]
    assert (charges.qsize(), len(server.requests)) == (0, 1)


@pytest.mark.parametrize("name", SHOPS)
async def test_the_code_of_a_guide_runs(name: str, capsys: pytest.CaptureFixture[str]) -> None:
    # This selects the mock's API.
    SHOPS[name]()
    names: dict[str, Any] = {"__name__": __name__}
    for page in name, "agents":
        text = (Path(__file__).parents[3] / f"docs/python/{page}.md").read_text()
        exec("\n".join(re.findall(r"```python\n(.*?)```", text, re.DOTALL)), names)
    async with asyncio.timeout(60):
        await names["main"]()
    assert "Done: refunded A1" in capsys.readouterr().out


async def test_the_code_of_the_guide_to_interrupts_runs(capsys: pytest.CaptureFixture[str]) -> None:
    text, names = (Path(__file__).parents[3] / "docs/python/interrupts.md").read_text(), {"__name__": __name__}
    exec("\n".join(re.findall(r"```python\n(.*?)```", text, re.DOTALL)), names)
    async with asyncio.timeout(60):
        await names["main"]()
    assert capsys.readouterr().out == "Ship to Elm Street 1?\nElm Street 2\n"


@pytest.mark.parametrize("name", RECIPES)
async def test_the_transcript_of_a_guide_gives_the_model_each_message_once(
    name: str, server: ModelServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def lookup(order: str) -> str:
        """Finds an order."""
        return "found"

    recipe, messages = RECIPES[name](lookup), flotilla.Transcript("messages")
    # A recipe that rewrote the transcript would record all of it in each turn.
    monkeypatch.delattr(flotilla.Transcript, "clear")

    @flotilla.workflow(strict=True)
    async def chat(turn: int) -> None:
        await recipe(messages, await messages.read(), f"lookup {turn}")
        # The wait makes a replay repeat the append.
        await flotilla.sleep(0.001)
        if turn < 2:
            await flotilla.continue_as_new(turn + 1)

    async with flotilla.Node([chat], memory=True, replay_always=True) as node:
        await (await node.start(chat, 0)).result(timeout=30)
    sent = [each["messages"] for each in server.requests]
    assert sent == [sent[-1][:count] for count in (1, 3, 5, 7, 9, 11)]
    expected = [text for turn in range(3) for text in (f"lookup {turn}", None, "found", "Done: found")]
    assert [each.get("content") for each in sent[-1]] == expected[:-1]


@pytest.mark.parametrize("fault", ["crash", "lost connection"])
async def test_the_text_of_an_interrupted_answer_is_retracted(shop: Any, fault: str, server: ModelServer) -> None:
    server.stalls = True
    async with started(shop(), "hello") as run:
        await events_of(run, Text, 1)
        if fault == "crash":
            await run._session.crash(1)
            await run._session.restart(1)
        else:
            server.stalled.shutdown(socket.SHUT_RDWR)
        assert await run.result(timeout=30) == "Done: "
        first, retraction, second = [each async for each in run.stream(events, retractions=True)]
    assert isinstance(retraction, flotilla.Retraction)
    assert first.attempt_id == retraction.attempt_id != second.attempt_id
    assert first.value == second.value == Text("Done: ")


@pytest.mark.parametrize("name", RECIPES)
async def test_the_transcript_of_a_guide_keeps_a_turn_that_shortens_the_history(name: str) -> None:
    def lookup() -> None:
        """Finds an order."""

    recipe, messages = RECIPES[name](lookup, shortens=True), flotilla.Transcript("messages")

    async def chat(script: str) -> str:
        for question in "first", "second", script:
            await recipe(messages, await messages.read(), question)
        return str(script in str(await messages.read()))

    assert await result_of(chat, "transfer_to_next please") == "True"


async def test_a_replay_in_another_order_gives_each_question_its_answer(shop: Any, server: ModelServer) -> None:
    async def lookup() -> str:
        return "found"

    assert await replayed_in_reverse(shop(lookup), "lookup", "hello") == {"lookup": "Done: found", "hello": "Done: "}
    assert len(server.requests) == 3


@pytest.mark.parametrize("tail", [b"", b'data: {"id": "x", "cho\n\n'])
async def test_a_stream_that_ends_early_is_retried(shop: Any, tail: bytes, server: ModelServer) -> None:
    server.unfinished, server.tail = 1, tail
    assert (await result_of(shop(), "hello"), len(server.requests)) == ("Done: ", 2)


@pytest.mark.parametrize("name", SHOPS)
async def test_the_error_names_the_option_for_a_server_without_finish_reasons(name: str, server: ModelServer) -> None:
    server.unfinished = 100
    with pytest.raises(flotilla.RunFailed, match="require_finish_signal=False"):
        await result_of(SHOPS[name](), "hello")
    if name == "openai-agents":
        ask = runners.output(runners.shop().clone(model=runners.model("mock", require_finish_signal=False)))
    elif name == "langgraph":
        ask = (model(ChatOpenAI(model="mock", require_finish_signal=False)) | (lambda each: each.content)).ainvoke
    else:
        ask = typed.output(typed.shop(Durability(require_finish_signal=False)))
    assert await result_of(ask, "hello") == "Done: "


@pytest.mark.parametrize("name", SHOPS)
async def test_a_stream_of_the_responses_api_needs_its_last_event(name: str, server: ModelServer) -> None:
    if name == "openai-agents":
        inner = agents.OpenAIProvider(use_responses=True).get_model("mock")
        ask = runners.output(runners.shop().clone(model=runners.model(inner)))
    elif name == "langgraph":
        ask = (model(ChatOpenAI(model="mock", use_responses_api=True)) | (lambda each: str(each.text))).ainvoke
    else:
        ask = typed.output(typed.shop(), model="openai-responses:mock")
    server.unfinished = 1
    assert (await result_of(ask, "hello"), len(server.requests)) == ("Done: ", 2)


async def test_the_agent_of_the_readme_runs() -> None:
    text = (Path(__file__).parents[3] / "README.md").read_text()
    names: dict[str, Any] = {"__name__": __name__}
    exec(re.findall(r"```python\n(.*?)```", text, re.DOTALL)[1], names)
    async with flotilla.Node([names["support"]], memory=True) as node:
        assert await (await node.start(names["support"], "hello")).result(timeout=30) == "Done: "


@pytest.mark.parametrize("name", RECIPES)
async def test_a_number_beyond_64_bits_passes_a_model_a_tool_and_a_transcript(server, name):
    def track(parcel: int) -> dict:
        """Tracks."""
        return {"next": parcel + 1, "weight": math.nan}

    async def ask(script):
        transcript = flotilla.Transcript("messages", dict)
        for _ in range(2):
            await turn(transcript, await transcript.read(), script)

    turn = RECIPES[name](track)
    server.replies = [(call_of("track", json.dumps({"parcel": 10**22 + 1})), "")]
    await result_of(ask, "hi")
    assert [str(10**22 + 2) in str(each) for each in server.requests] == [False, True, True]


@pytest.mark.parametrize("name", SHOPS)
async def test_an_inline_tool_without_stream_hides_the_data_of_its_delegate(name: str) -> None:
    async def peek() -> str:
        return "a secret"

    async def delegate() -> str:
        return (await inner("peek")).replace("a secret", "nothing")

    inner = SHOPS[name](peek)
    async with started(SHOPS[name](delegate, inline=True, stream=False), "delegate") as run:
        await run.result(timeout=30)
        shown = repr(await events_of(run))
    assert "peek" in shown and "nothing" in "".join(re.findall(r"Text\(text='(.*?)'", shown))
    assert "secret" not in shown
