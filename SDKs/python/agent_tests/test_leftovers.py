"""The approvals and the tools that a node leaves behind."""

import asyncio
import contextlib
import dataclasses
import http.server
import threading
import types
from typing import Annotated

import httpx
import pydantic
import pytest
from langchain.agents.structured_output import ToolStrategy
from langchain_core.documents import Document
from langchain_core.messages import ToolMessage
from langchain_core.runnables import RunnableLambda
from langchain_core.tools import InjectedToolCallId
from langgraph.graph import START, StateGraph
from langgraph.prebuilt import InjectedState, ToolNode
from langgraph.types import Command, RetryPolicy, Send

import flotilla
from flotilla.agents import ApprovalAnswer, approval
from flotilla.langgraph import checkpointer, tool
from shops import events_of, evict, reason_for_pause, refusal_of, result_of, started
from test_langgraph import THREAD, chat, confirm, graph_with, output

pytestmark = pytest.mark.flotilla


@pytest.mark.parametrize("is_inline", [False, True])
@pytest.mark.parametrize("end", ["fallback", "new input"])
async def test_an_approval_is_withdrawn_when_the_graph_drops_its_call(end, is_inline):
    @tool(needs_approval=not is_inline, inline=is_inline)
    async def refund() -> None:
        """Refunds."""
        if is_inline:
            await approval("refund")

    @tool(inline=True)
    async def other() -> None:
        """Ends the node."""
        await asyncio.sleep(1)
        confirm() if end == "new input" else int("fails")

    async def node(state):
        if "script" in state:
            message = await chat().bind_tools([refund, other]).ainvoke(state["script"])
            await tools.ainvoke({"messages": [message]})
        return {}

    async def ask(script):
        await graph.ainvoke({"script": script}, THREAD)
        if end == "new input":
            await graph.ainvoke({}, THREAD)
        await flotilla.Signal("end").receive()

    tools = ToolNode([refund, other]).with_fallbacks([RunnableLambda(lambda _: {})], exceptions_to_handle=(ValueError,))
    graph = StateGraph(dict).add_node(node).add_edge(START, "node").compile(checkpointer())
    async with started(ask, "refund other") as run:
        async with asyncio.timeout(10):
            (answer,) = await events_of(run, ApprovalAnswer, 1)
        assert "withdrawn" in answer.reason
        await run.signal("end", None)
        await run.result(timeout=30)


async def result_with_retries(node, timeout):
    @flotilla.workflow
    async def trip() -> dict:
        return await graph.ainvoke({})

    retry = RetryPolicy(max_attempts=30, initial_interval=0.01, backoff_factor=1, jitter=False)
    graph = StateGraph(dict).add_node(node, timeout=timeout, retry_policy=retry).add_edge(START, "node").compile()
    async with asyncio.timeout(60), flotilla.Node([trip], memory=True) as host:
        return await (await host.start(trip)).result()


async def test_the_retry_of_a_node_that_has_timed_out_gets_the_result_of_its_plain_tool():
    calls, attempts, may_end = [], set(), threading.Event()

    @tool
    def book() -> str:
        """Books."""
        calls.append("book")
        may_end.wait(30)
        return "booked"

    @flotilla.step
    async def release() -> None:
        may_end.set()

    async def node(_, runtime):
        attempts.add(runtime.execution_info.node_attempt)
        if len(attempts) > 2:
            await release()
        return {"result": await book.ainvoke({})}

    assert await result_with_retries(node, 0.5) == {"result": "booked"}
    assert calls == ["book"]


async def test_a_replaced_inline_tool_gives_up_the_contexts_lock():
    @tool(inline=True)
    async def wait() -> None:
        """Waits."""
        await flotilla.Signal("never").receive()

    @tool
    async def look() -> str:
        """Looks."""
        return "found"

    async def ask(script):
        context = types.SimpleNamespace(lock=asyncio.Lock())
        await output(graph, context=context)(script)
        return await output(graph, context=context)("look")

    graph = graph_with(tool(confirm, inline=True), wait, look)
    assert await result_of(ask, "confirm wait") == "Done: found"


async def test_input_to_another_graph_on_the_same_thread_withdraws_nothing():
    @tool(inline=True)
    async def refund() -> str:
        """Refunds."""
        return (await approval("refund", timeout=5)).reason

    @tool(inline=True)
    async def other() -> None:
        """Interrupts."""
        await asyncio.sleep(1)
        confirm()

    async def ask(script):
        await output(graph)(script)
        await output(graph_with(refund))("hi")
        return (await graph.ainvoke(Command(resume="yes"), THREAD))["messages"][-1].content

    graph = graph_with(refund, other)
    assert "not approved in time" in await result_of(ask, "refund other")


async def test_the_retry_of_a_node_interrupts_a_stalled_tool_in_a_chain():
    calls = []

    @tool
    async def book() -> str:
        """Books."""
        calls.append("book")
        if len(calls) == 1:
            await asyncio.Event().wait()
        return "booked"

    async def node(_):
        return {"result": await book.with_retry().ainvoke({})}

    assert await result_with_retries(node, 1) == {"result": "booked"}


@pytest.mark.parametrize("is_async", [False, True])
async def test_the_interrupt_of_a_delegate_in_a_plain_tool_is_refused(is_async):
    def blocking() -> None:
        """Delegates."""
        delegate.invoke({})

    async def waiting() -> None:
        """Delegates."""
        await delegate.ainvoke({})

    delegate = StateGraph(dict).add_node("ask", lambda _: confirm()).add_edge(START, "ask").compile()
    with pytest.raises(flotilla.RunFailed, match="inline=True"):
        await result_of(output(graph_with(tool(blocking), tool(waiting))), "waiting" if is_async else "blocking")


async def test_a_thread_without_a_checkpoint_cannot_be_resumed():
    with pytest.raises(flotilla.RunFailed, match="continue_as_new"):
        await result_of(lambda _: graph_with(tool(confirm, inline=True)).ainvoke(Command(resume="yes"), THREAD))


@pytest.mark.parametrize("part", ["message", "call", "object"])
async def test_a_tool_cannot_change_a_shared_part_of_the_state(part):
    class Cart:
        def __init__(self):
            self.items = []

    @tool
    def edit(state: Annotated[dict, InjectedState]) -> None:
        """Edits."""
        if part == "message":
            state["messages"][0].content = "removed"
        elif part == "call":
            state["messages"][0].tool_calls[0]["args"]["note"] = "seen"
        else:
            state["cart"].items.append("tea")

    async def ask(script):
        state = {"messages": [await chat().bind_tools([edit]).ainvoke(script)], "cart": Cart()}
        await StateGraph(dict).add_node(ToolNode([edit])).add_edge(START, "tools").compile().ainvoke(state)

    with pytest.raises(flotilla.RunFailed, match="in place"):
        await result_of(ask, "edit")


async def test_the_input_of_a_graph_may_have_a_field_named_resume():
    @dataclasses.dataclass
    class Application:
        resume: str

    graph = StateGraph(Application).add_node("read", lambda state: {"resume": state.resume.upper()})
    compiled = graph.add_edge(START, "read").compile(checkpointer=flotilla.langgraph.checkpointer())
    assert await result_of(lambda _: compiled.ainvoke(Application("ada"), THREAD)) == {"resume": "ADA"}


@pytest.mark.parametrize("is_sent", [False, True])
async def test_a_handoff_keeps_the_artifacts_of_earlier_messages(is_sent):
    @tool
    def hand_off(call_id: Annotated[str, InjectedToolCallId]) -> Command:
        """Hands off."""
        state = {"messages": [ToolMessage("found", tool_call_id=call_id, artifact=[Document("terms")])]}
        return Command(goto=[Send("other", state)]) if is_sent else Command(update=state)

    async def ask(_):
        command = await hand_off.ainvoke({"type": "tool_call", "id": "1", "name": "hand_off", "args": {}})
        return (command.goto[0].arg if is_sent else command.update)["messages"][0].artifact[0].page_content

    assert await result_of(ask) == "terms"


async def test_a_cyclic_artifact_does_not_repeat_its_tool():
    @tool(retry=flotilla.Retry(3))
    def crawl() -> Command:
        """Crawls."""
        pages.append(pages)
        return Command(update={"pages": pages})

    pages = []
    with pytest.raises(flotilla.RunFailed, match="cannot be recorded"):
        await result_of(lambda _: crawl.ainvoke({}))
    assert len(pages) == 1


class Discount(pydantic.BaseModel):
    percent: str


@pytest.mark.parametrize("deployed", [None, pydantic.create_model("Discount", percent=(int, ...))])
async def test_a_run_pauses_if_the_class_in_a_recorded_command_does_not_fit(monkeypatch, deployed):
    @tool
    def grant() -> Command:
        """Grants."""
        return Command(update={"discount": Discount(percent="half")})

    async def ask(_):
        await grant.ainvoke({})
        await approval("end")

    async with started(ask, replays=False) as run:
        [request] = await events_of(run, flotilla.agents.ApprovalRequest, 1)
        await evict(run)
        monkeypatch.setitem(globals(), "Discount", deployed)
        await run.resume()
        with contextlib.suppress(flotilla.WrongState):
            await flotilla.agents.answer(run, request.id, True)
        assert "Discount" in await reason_for_pause(run)


def test_a_schema_without_a_title_has_the_same_name_in_each_process():
    names = [ToolStrategy({"type": kind}).schema_specs[0].name for kind in ("object", "object", "array")]
    assert names[0] == names[1] != names[2]


async def test_a_node_cannot_use_an_open_connection():
    class Store(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self):
            requests.append(self.path)
            self.wfile.write(b"HTTP/1.1 204 No Content\r\n\r\n")

    def retrieve(state):
        client.get(f"http://127.0.0.1:{store.server_port}")

    requests, graph = [], StateGraph(dict).add_node(retrieve).add_edge(START, "retrieve").compile()
    with http.server.HTTPServer(("127.0.0.1", 0), Store) as store:
        (serving := threading.Thread(target=store.handle_request)).start()
        with httpx.Client(trust_env=False) as client:
            await asyncio.to_thread(retrieve, {})
            chat()
            assert "network" in await refusal_of(lambda _: graph.ainvoke({}))
        serving.join()
    assert len(requests) == 1
