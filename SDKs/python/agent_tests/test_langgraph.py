"""The features of LangGraph and LangChain in a workflow."""

import asyncio
import importlib
import sys
from typing import Any

import openai
import pytest
from langchain.agents import create_agent
from langchain.agents.middleware import HumanInTheLoopMiddleware
from langchain_core.documents import Document
from langchain_core.language_models import GenericFakeChatModel
from langchain_core.messages import HumanMessage, ToolMessage, messages_to_dict
from langchain_openai import ChatOpenAI
from langgraph.checkpoint.memory import InMemorySaver
from langgraph.config import get_stream_writer
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.prebuilt import ToolNode, ToolRuntime, tools_condition
from langgraph.runtime import get_runtime
from langgraph.store.memory import InMemoryStore
from langgraph.types import Command, RetryPolicy, TimeoutPolicy, interrupt
from pydantic import BaseModel, Field

import flotilla
from flotilla.agents import ToolCall
from flotilla.langgraph import checkpointer, model, tool
from model_server import ModelServer
from shops import echo, events_of, refusal_of, replayed_in_reverse, result_of, started

pytestmark = pytest.mark.flotilla
THREAD = {"configurable": {"thread_id": "1"}}


class Ticket(BaseModel):
    order: str


def chat(name: str = "mock") -> ChatOpenAI:
    return model(ChatOpenAI(model=name))


def confirm() -> str:
    """Asks."""
    return interrupt("Sure?")


def graph_with(*tools: Any) -> Any:
    bound = chat().bind_tools(tools)

    async def think(state: MessagesState) -> Any:
        get_stream_writer()("thinking")
        return {"messages": [await bound.ainvoke(state["messages"])]}

    graph = StateGraph(MessagesState).add_node(think, retry_policy=RetryPolicy(retry_on=openai.BadRequestError))
    graph.add_node(ToolNode(tools, handle_tool_errors=True)).add_conditional_edges("think", tools_condition)
    return graph.add_edge(START, "think").add_edge("tools", "think").compile(checkpointer())


def output(graph: Any, **options: Any) -> Any:
    async def ask(script: str) -> Any:
        return (await graph.ainvoke({"messages": [("user", script)]}, THREAD, **options))["messages"][-1].content

    return ask


async def test_an_interrupt_keeps_its_id_and_does_not_repeat_a_parallel_tool() -> None:
    charges = []

    @tool
    def charge() -> str:
        """Charges."""
        charges.append(1)
        return "charged"

    graph = graph_with(charge, tool(confirm, inline=True))

    async def ask(script: str) -> Any:
        id = await echo((await graph.ainvoke({"messages": [("user", script)]}, THREAD))["__interrupt__"][0].id)
        return messages_to_dict((await graph.ainvoke(Command(resume={id: "yes"}), THREAD))["messages"])

    assert (await result_of(ask, "charge confirm"))[-1]["data"]["content"] == "Done: charged, yes"
    assert charges == [1]


async def test_create_agent_works_with_middleware_commands_and_structured_output() -> None:
    expert = output(create_agent(chat()))

    @tool
    async def pick(order: str, runtime: ToolRuntime[Ticket]) -> Command:
        """Picks."""
        runtime.context.order = order
        return Command(update={"messages": [ToolMessage(await expert("hello"), tool_call_id=runtime.tool_call_id)]})

    review = HumanInTheLoopMiddleware({"pick": True})
    agent = create_agent(chat(), [pick], middleware=[review], response_format=Ticket, checkpointer=checkpointer())

    async def ask(script: str) -> Any:
        await agent.ainvoke({"messages": [("user", script)]}, THREAD)
        ticket = Ticket(order="")
        state = await agent.ainvoke(Command(resume={"decisions": [{"type": "approve"}]}), THREAD, context=ticket)
        return [ticket.order, state["structured_response"].order, messages_to_dict(state["messages"])]

    async with started(ask, "pick;Ticket") as run:
        assert (await run.result(timeout=30))[:2] == ["A1", "A1"]
        assert [each.arguments for each in await events_of(run, ToolCall)] == [{"order": "A1"}]


async def test_a_fallback_sees_the_models_own_error(server: ModelServer) -> None:
    server.failures = [(404, {})]
    first, spare = (chat(name).with_structured_output(Ticket) for name in ("mock", "spare"))
    chain = first.with_fallbacks([spare], exceptions_to_handle=(openai.NotFoundError,)) | (lambda each: each.order)
    assert await result_of(chain.ainvoke, "hello") == "A1"
    assert [each["model"] for each in server.requests] == ["mock", "spare"]


async def test_a_graph_streams_and_retries_a_node(server: ModelServer) -> None:
    graph, server.failures = graph_with(), [(400, {})]

    async def ask(script: str) -> Any:
        parts = graph.astream({"messages": [("user", script)]}, THREAD, stream_mode=["custom", "messages"])
        return [part if mode == "custom" else part[0].content async for mode, part in parts]

    assert await result_of(ask, "hello") == ["thinking", "thinking", "Done: "]


async def test_steps_can_be_nodes() -> None:
    @flotilla.step
    def plain(state: Ticket) -> dict[str, str]:
        return {"order": state.order + str(flotilla.current_step().attempt)}

    @flotilla.step
    async def last(state: Ticket) -> Ticket:
        return state

    graph = StateGraph(Ticket).add_sequence([("plain", plain), ("last", last)]).add_edge(START, "plain").compile()
    assert await result_of(lambda order: graph.ainvoke({"order": order}), "A") == {"order": "A1"}


async def test_the_model_learns_of_invalid_arguments() -> None:
    @tool
    def count(number: int) -> None:
        """Counts."""

    ask = output(create_agent(chat(), [count]))
    assert await result_of(ask, "count") == await ask("count")


async def test_a_cancellation_that_becomes_text_still_stops_the_graph(server: ModelServer) -> None:
    async with started(output(graph_with(tool(confirm, needs_approval=True))), "confirm") as run:
        await events_of(run, count=1)
        await run.cancel()
        with pytest.raises(flotilla.RunCancelled):
            await run.result(timeout=30)
    assert len(server.requests) == 1


async def test_what_a_replay_would_repeat_is_refused(server: ModelServer) -> None:
    async def block(script: str) -> None:
        wrapped.invoke(script)

    wrapped = chat()
    assert "await ainvoke" in await refusal_of(block)
    assert "flotilla.langgraph.model" in await refusal_of(output(create_agent(ChatOpenAI(model="mock"))))
    assert "checkpointer()" in await refusal_of(output(create_agent(chat(), checkpointer=InMemorySaver())))
    store = InMemoryStore()
    assert "this store" in await refusal_of(lambda key: store.aget(("notes",), key))
    assert server.requests == []
    assert "flotilla.langgraph.tool" in await refusal_of(output(graph_with(confirm)), "confirm")
    with pytest.raises(flotilla.RunFailed, match="inline=True"):
        await result_of(output(create_agent(chat(), [tool(confirm)])), "confirm")
    with pytest.raises(flotilla.WrongState, match="needs approval"):
        await tool(confirm, needs_approval=True).ainvoke({})


@pytest.fixture
def pay(request) -> Any:
    payments = []

    @tool(at_most_once=hasattr(request, "param"))
    async def pay(order: str) -> str:
        """Pays."""
        payments.append(order)
        return f"{order}:{len(payments)}"

    return pay


async def result_of_node(body: Any) -> Any:
    """Runs a graph of one node, and answers its interrupts with their numbers."""

    async def node(state: Any) -> Any:
        return {"result": await body()}

    builder = StateGraph(dict).add_node(node, retry_policy=RetryPolicy(retry_on=ValueError))
    graph = builder.add_edge(START, "node").compile(checkpointer())

    async def ask(_: str) -> Any:
        state, count = await graph.ainvoke({}, THREAD), 0
        while "__interrupt__" in state:
            state = await graph.ainvoke(Command(resume=str(count := count + 1)), THREAD)
        return state["result"]

    return await result_of(ask)


@pytest.mark.parametrize("pay", ["at most once"], indirect=True)
async def test_a_resumed_node_makes_each_direct_call_once(pay: Any) -> None:
    @tool(inline=True)
    async def checked(order: str) -> str:
        """Pays and asks."""
        return f"{await pay.ainvoke({'order': order})} {confirm()}"

    async def body() -> Any:
        return [await each.ainvoke({"order": "A"}) for each in (pay, checked, checked, pay)]

    assert await result_of_node(body) == ["A:1", "A:2 1", "A:3 2", "A:4"]


async def test_a_resumed_node_asks_again_with_another_system_prompt(server: ModelServer) -> None:
    async def write(state: Ticket) -> None:
        await writer.ainvoke([("system", state.order), ("user", "hello")])
        confirm()

    writer = chat()
    graph = StateGraph(Ticket).add_node(write).add_edge(START, "write").compile(checkpointer())

    async def ask(_: str) -> None:
        await graph.ainvoke({"order": "French"}, THREAD)
        await graph.ainvoke(Command(resume="yes", update={"order": "German"}), THREAD)

    await result_of(ask)
    assert [each["messages"][0]["content"] for each in server.requests] == ["French", "German"]


@pytest.mark.parametrize("pay", ["at most once"], indirect=True)
async def test_the_branches_of_a_resumed_node_keep_their_results_of_equal_calls(pay: Any, server: ModelServer) -> None:
    @tool(inline=True)
    async def wait(seconds: float) -> None:
        """Waits."""
        await asyncio.sleep(seconds)

    async def branch(seconds: float) -> list[str]:
        await wait.ainvoke({"seconds": seconds})
        return [await pay.ainvoke({"order": "A"}), (await writer.ainvoke("hello")).content]

    async def body() -> None:
        seen.append(await asyncio.gather(branch(0.5), branch(0)))
        confirm()

    seen, writer, server.replies = [], chat(), [({"content": text}, "stop") for text in ("one", "two")]
    await result_of_node(body)
    assert len(seen) > 1
    assert seen == [seen[0]] * len(seen)


async def test_a_resumed_node_keeps_the_answer_of_a_fallback(pay: Any, server: ModelServer) -> None:
    bound, server.failures = chat().bind_tools([pay]).with_fallbacks([chat("spare").bind_tools([pay])]), [(404, {})]

    async def body() -> Any:
        return [(await pay.ainvoke((await bound.ainvoke("pay")).tool_calls[0])).content, confirm()]

    assert (await result_of_node(body), len(server.requests)) == (["A1:1", "1"], 2)


async def test_a_retried_node_asks_again_only_after_its_last_tool(pay: Any, server: ModelServer) -> None:
    bound = chat().bind_tools([pay])

    async def body() -> Any:
        paid = await pay.ainvoke((await bound.ainvoke("pay")).tool_calls[0])
        await bound.ainvoke("report")
        if get_runtime().execution_info.node_attempt == 1:
            raise ValueError
        return paid.content

    assert await result_of_node(body) == "A1:1"
    assert [each["messages"][0]["content"] for each in server.requests] == ["pay", "report", "report"]


async def test_a_node_may_reuse_the_id_of_a_call(pay: Any) -> None:
    async def body() -> Any:
        call = {"type": "tool_call", "id": "0", "name": "pay", "args": {"order": "A"}}
        return [(await pay.ainvoke(call)).content for _ in range(2)]

    assert await result_of_node(body) == ["A:1", "A:2"]


async def test_a_replay_in_another_order_gives_each_call_its_result(pay: Any) -> None:
    assert await replayed_in_reverse(pay.ainvoke, "A", "B") == {"A": "A:1", "B": "B:2"}


async def test_the_jitter_of_with_retry_replays(server: ModelServer) -> None:
    server.failures = [(400, {})]
    assert await result_of((chat().with_retry() | (lambda each: each.content)).ainvoke, "hello") == "Done: "


async def test_an_idle_timeout_uses_the_time_of_the_workflow() -> None:
    async def node(state: Any) -> None:
        await flotilla.sleep(200)

    graph = StateGraph(dict).add_node(node, timeout=TimeoutPolicy(idle_timeout=90)).add_edge(START, "node").compile()
    with pytest.raises(flotilla.RunFailed, match="NodeTimeoutError"):
        await result_of(lambda _: graph.ainvoke({}))


@pytest.mark.parametrize("is_interrupt", [True, False])
async def test_a_failed_tool_repeats_for_a_retry_but_not_for_an_interrupt(is_interrupt: bool) -> None:
    calls = []

    @tool
    async def send() -> None:
        """Sends."""
        calls.append(1)
        if len(calls) == 1:
            raise ValueError

    async def body() -> None:
        try:
            await send.ainvoke({"type": "tool_call", "id": "0", "name": "send", "args": {}})
        except ValueError:
            if not is_interrupt:
                raise
        confirm()

    await result_of_node(body)
    assert len(calls) == (1 if is_interrupt else 2)


class CartState(MessagesState):
    cart: list[str]


@pytest.mark.parametrize("reports", ["nothing", "message", "cart"])
async def test_a_tool_changes_the_state_only_by_a_command(reports: str) -> None:
    @tool(retry=flotilla.Retry(2, delay=0.001))
    async def add(runtime: ToolRuntime) -> Any:
        """Adds."""
        (cart := runtime.state["cart"]).append("kettle")
        if flotilla.current_step().attempt == 1:
            raise ConnectionError
        message = ToolMessage("ok", tool_call_id=runtime.tool_call_id)
        update = {"messages": [message]} | ({"cart": cart} if reports == "cart" else {})
        return "ok" if reports == "nothing" else Command(update=update)

    agent = create_agent(chat(), [add], state_schema=CartState)

    async def ask(script: str) -> list[str]:
        return (await agent.ainvoke({"cart": [], "messages": [("user", script)]}))["cart"]

    if reports == "cart":
        assert await result_of(ask, "add") == ["kettle"]
    else:
        with pytest.raises(flotilla.RunFailed, match="return a Command"):
            await result_of(ask, "add")


async def test_a_retried_node_does_not_repeat_the_at_most_once_tool_of_a_nested_agent() -> None:
    @tool(at_most_once=True)
    async def charge() -> None:
        """Charges."""
        charges.append(1)

    async def body() -> None:
        await inner.ainvoke({"messages": [("user", "charge")]})
        raise ValueError

    charges, inner = [], create_agent(chat(), [charge])
    with pytest.raises(flotilla.RunFailed, match="nested graph"):
        await result_of_node(body)
    assert charges == [1]


class Order(BaseModel):
    refunded: int = Field(0, alias="alreadyRefunded")


async def test_a_result_that_would_come_back_changed_is_refused() -> None:
    @tool
    async def load() -> Command:
        """Loads."""
        return Command(update={"order": Order(alreadyRefunded=40)})

    async def ask(_: str) -> None:
        await load.ainvoke({})

    with pytest.raises(flotilla.RunFailed, match=r"result\.update\.order\.refunded"):
        await result_of(ask)


async def test_an_artifact_keeps_its_documents() -> None:
    @tool
    async def search() -> ToolMessage:
        """Searches."""
        return ToolMessage("found", artifact=[Document("kettle")], tool_call_id="call")

    async def ask(_: str) -> str:
        return (await search.ainvoke({})).artifact[0].page_content

    assert await result_of(ask) == "kettle"


async def test_a_streamed_answer_has_the_usage_and_the_finish_reason_of_a_plain_one() -> None:
    async def ask(script: str) -> Any:
        result = await chat().agenerate([[HumanMessage(script)]])
        answer = result.generations[0][0]
        totals = [each["token_usage"]["total_tokens"] for each in (result.llm_output, answer.message.response_metadata)]
        return [totals, answer.message.usage_metadata["total_tokens"], answer.generation_info["finish_reason"]]

    assert await result_of(ask, "hello") == await ask("hello")


async def test_a_store_that_a_replay_would_find_empty_is_refused() -> None:
    async def ask(script: str) -> None:
        InMemoryStore()

    assert "outside the workflow" in await refusal_of(ask)


async def test_a_module_that_a_workflow_imports_may_create_a_store(tmp_path, monkeypatch) -> None:
    async def ask(script: str) -> str:
        return type(importlib.import_module("notes").store).__name__

    (tmp_path / "notes.py").write_text("from langgraph.store.memory import InMemoryStore\nstore = InMemoryStore()\n")
    monkeypatch.syspath_prepend(tmp_path)
    try:
        assert await result_of(ask) == "InMemoryStore"
    finally:
        sys.modules.pop("notes", None)


async def test_a_stream_without_usage_has_no_details_to_combine() -> None:
    async def ask(script: str) -> Any:
        return (await model(Counting(messages=iter(["hello"]))).ainvoke(script)).content

    class Counting(GenericFakeChatModel):
        def _combine_llm_outputs(self, outputs):
            return {"total": sum(each["token_usage"]["total_tokens"] for each in outputs if each is not None)}

    assert await result_of(ask) == "hello"
