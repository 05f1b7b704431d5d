"""LangChain's batches, caches, chunks and error handlers in a workflow."""

import asyncio
import functools
import pickle
from datetime import date

import pytest
from langchain.agents import create_agent
from langchain.agents.middleware import ToolRetryMiddleware
from langchain_core.caches import InMemoryCache
from langchain_core.language_models import FakeListLLM, GenericFakeChatModel
from langchain_core.messages import AIMessageChunk, ToolMessage
from langchain_core.output_parsers import JsonOutputParser
from langchain_core.outputs import ChatGenerationChunk
from langchain_core.runnables import RunnableConfig, RunnableLambda, RunnableParallel
from langchain_openai import ChatOpenAI
from langgraph.checkpoint.memory import InMemorySaver
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.prebuilt import ToolRuntime
from langgraph.types import Command, interrupt
from pydantic import BaseModel

import flotilla
from flotilla.agents import ApprovalRequest, ToolCall
from flotilla.langgraph import checkpointer, model, tool
from model_server import call_of
from shops import events_of, evict, reason_for_pause, refusal_of, result_of, started
from test_langgraph import THREAD, chat, output

pytestmark = pytest.mark.flotilla


async def test_a_failed_input_of_a_retried_batch_does_not_get_the_result_of_another():
    async def work(name):
        if name == "b":
            raise ValueError(name)
        return name

    async def ask(_):
        batch = RunnableLambda(work).with_retry(stop_after_attempt=1).abatch(["a", "b"], return_exceptions=True)
        return [*map(repr, await batch)]

    assert await result_of(ask) == ["'a'", "ValueError('b')"]


async def test_an_at_most_once_tool_does_not_repeat_for_a_result_without_json():
    @tool(at_most_once=True)
    async def pay(runtime: ToolRuntime) -> ToolMessage:
        """Pays."""
        ledger.append("pay")
        return ToolMessage("paid", tool_call_id=runtime.tool_call_id, additional_kwargs={"receipt": object()})

    ledger, retrying = [], ToolRetryMiddleware(initial_delay=0.01, jitter=False)
    with pytest.raises(flotilla.RunFailed, match="cannot be recorded"):
        await result_of(output(create_agent(chat(), [pay], middleware=[retrying])), "pay")
    assert ledger == ["pay"]


async def test_a_tools_message_keeps_a_date():
    @tool
    async def pay() -> ToolMessage:
        """Pays."""
        return ToolMessage("paid", tool_call_id="call", additional_kwargs={"day": date(2030, 1, 2)})

    async def ask(_):
        message = await pay.ainvoke({"type": "tool_call", "name": "pay", "args": {}, "id": "call"})
        return message.additional_kwargs["day"].year

    assert await result_of(ask) == 2030


async def test_a_cache_does_not_complete_a_truncated_tool_call(server):
    class Pickling(InMemoryCache):
        async def aupdate(self, prompt, llm_string, generations):
            self.update(prompt, llm_string, pickle.loads(pickle.dumps(generations)))

    async def ask(script):
        return [len((await cached.ainvoke(script)).tool_calls) for _ in range(2)]

    cached, server.replies = (
        model(ChatOpenAI(model="mock", cache=Pickling())),
        [(call_of("pay", '{"sum":12'), "length")],
    )
    assert (await result_of(ask, "pay"), len(server.requests)) == ([0, 0], 1)


async def test_a_model_streams_a_chunk():
    async def ask(script):
        (chunk,) = [each async for each in chat().astream(script)]
        return (AIMessageChunk("") + chunk).content

    assert await result_of(ask, "hello") == await result_of(output(create_agent(chat())), "hello")


async def test_the_error_handler_of_a_node_can_interrupt():
    async def node(state):
        raise KeyError

    async def handler(state):
        return {"answer": interrupt("What now?")}

    async def ask(_):
        await graph.ainvoke({}, THREAD)
        return await graph.ainvoke(Command(resume="skip"), THREAD)

    graph = StateGraph(dict).add_node(node, error_handler=handler).add_edge(START, "node").compile(checkpointer())
    assert await result_of(ask) == {"answer": "skip"}


async def test_a_streamed_fallback_does_not_repeat_an_at_most_once_tool():
    @tool(at_most_once=True)
    async def pay() -> str:
        """Pays."""
        ledger.append("pay")
        return "paid"

    async def fail(_):
        raise ValueError

    async def ask(_):
        return [each async for each in (pay | RunnableLambda(fail)).with_fallbacks([pay]).astream({})]

    ledger = []
    with pytest.raises(flotilla.RunFailed, match="cannot start over"):
        await result_of(ask)
    assert ledger == ["pay"]


async def test_equal_direct_calls_do_not_swap_the_results_of_their_customers():
    @tool
    async def charge(config: RunnableConfig) -> str:
        """Charges."""
        return config["configurable"]["customer"]

    @flotilla.workflow
    async def loop() -> None:
        for name in order:
            await charge.ainvoke({}, {"configurable": {"customer": name}})
        await flotilla.agents.approval("end")

    order = ["ann", "bob"]
    async with asyncio.timeout(30), flotilla.Node([loop], memory=True) as node:
        await events_of(run := await node.start(loop), ApprovalRequest, 1)
        await evict(run)
        order.reverse()
        await run.resume()
        assert "has taken the answer to a later one" in await reason_for_pause(run)


async def test_a_set_in_a_direct_call_is_shown_in_one_order():
    @tool
    async def tag(names: set[str]) -> None:
        """Tags."""

    async with started(lambda names: tag.ainvoke({"names": set(names)}), "hgfedcba") as run:
        assert (await events_of(run, ToolCall))[0].arguments == {"names": list("abcdefgh")}


@pytest.mark.parametrize("is_inline", [False, True])
@pytest.mark.parametrize("streams", [False, True])
async def test_a_failed_parallel_branch_waits_for_the_tool_of_another(streams, is_inline):
    @tool(inline=is_inline)
    @flotilla.step(at_most_once=True)
    async def pay() -> None:
        """Pays."""
        has_started.set()
        await asyncio.sleep(0.2)
        ledger.append("paid")

    @flotilla.step
    async def check() -> None:
        await has_started.wait()

    async def fail(_):
        await check()
        raise LookupError

    @flotilla.workflow
    async def shop() -> None:
        both = RunnableParallel(paid=pay.with_retry(), checked=fail)
        await (anext(both.astream({})) if streams else both.ainvoke({}))

    has_started, ledger = asyncio.Event(), []
    async with asyncio.timeout(30), flotilla.Node([shop], memory=True) as node:
        with pytest.raises(flotilla.RunFailed):
            await (await node.start(shop)).result()
        assert ledger == ["paid"]


def delegating(saver):
    delegate = create_agent(chat(), [], checkpointer=saver)

    @tool
    async def consult() -> int:
        """Consults."""
        return len((await delegate.ainvoke({"messages": [("user", "hello")]}))["messages"])

    return output(create_agent(chat(), [consult], checkpointer=checkpointer()))


async def test_the_delegate_of_a_plain_tool_does_not_keep_its_parents_thread_in_its_own_checkpointer():
    assert await result_of(delegating(InMemorySaver()), "consult; consult") == "Done: 2, 2"


async def test_the_delegate_of_a_plain_tool_cannot_ask_for_a_thread_of_its_own():
    with pytest.raises(flotilla.RunFailed, match="inline=True"):
        await result_of(delegating(True), "consult")


async def test_a_streamed_parser_of_differences_yields_a_patch():
    async def chained(_):
        return [each async for each in (RunnableLambda(str) | JsonOutputParser(diff=True)).astream('{"a": 1}')]

    assert await result_of(chained) == await chained("")


async def test_a_completion_model_is_refused_in_workflow_code():
    assert "call it in a step" in await refusal_of(FakeListLLM(responses=["yes"]).ainvoke)


async def test_a_subgraph_may_keep_its_thread_in_the_checkpointer_of_a_delegate():
    inner = create_agent(chat(), [], checkpointer=True)
    delegate = StateGraph(MessagesState).add_node("inner", inner).add_edge(START, "inner").compile(InMemorySaver())

    @tool
    async def consult() -> int:
        """Consults."""
        state = await delegate.ainvoke({"messages": [("user", "hello")]}, {"configurable": {"thread_id": "own"}})
        return len(state["messages"])

    assert await result_of(output(create_agent(chat(), [consult])), "consult; consult") == "Done: 2, 4"


async def test_a_replay_pauses_if_calls_that_differ_only_in_a_key_have_swapped():
    @tool
    async def balance(config: RunnableConfig) -> str:
        """Reads."""
        return config["configurable"]["customer_key"]

    @flotilla.workflow
    async def shop() -> None:
        for name in names:
            await balance.ainvoke({}, {"configurable": {"customer_key": name}})
        await flotilla.agents.approval("end")

    names = ["ann", "bob"]
    async with asyncio.timeout(30), flotilla.Node([shop], memory=True) as node:
        await events_of(run := await node.start(shop), ApprovalRequest, 1)
        await evict(run)
        names.reverse()
        await run.resume()
        assert "has taken the answer" in await reason_for_pause(run)


class Blocks(GenericFakeChatModel):
    """Streams its answer in blocks, as the integration of Anthropic does for a request with tools."""

    async def _astream(self, *args, **kwargs):
        for block in next(self.messages):
            message = AIMessageChunk([block | {"index": 0}], response_metadata={"model_provider": "anthropic"})
            yield ChatGenerationChunk(message=message)


@pytest.mark.parametrize(
    ("blocks", "content"),
    [
        ([{"type": "text", "text": "APP"}, {"type": "text", "text": "ROVE"}], "APPROVE"),
        (
            [{"type": "tool_use", "id": "t", "input": {}, "partial_json": '{"order": 1}'}],
            [{"type": "tool_use", "id": "t", "input": {"order": 1}, "index": 0}],
        ),
    ],
)
async def test_a_streamed_answer_of_anthropic_has_the_content_of_a_plain_one(blocks, content):
    async def ask(script):
        return (await claude.ainvoke(script)).content

    claude = model(Blocks(messages=iter([blocks])))
    assert await result_of(ask, "hello") == content


async def test_a_known_integration_must_end_its_stream_with_a_finish_reason():
    class ChatGroq(Blocks):
        pass

    cut = model(ChatGroq(messages=iter([[{"type": "text", "text": "The refund is "}]])), retry=flotilla.Retry(1))
    with pytest.raises(flotilla.RunFailed, match="require_finish_signal=False"):
        await result_of(cut.ainvoke, "hello")


class Order(BaseModel):
    cents: int

    @functools.cached_property
    def dollars(self) -> float:
        return self.cents / 100


async def test_a_direct_call_cannot_change_its_argument():
    @tool
    def discount(order: Order) -> None:
        """Discounts."""
        order.cents -= 20

    with pytest.raises(flotilla.RunFailed, match="return the new value"):
        await result_of(lambda _: discount.ainvoke({"order": Order(cents=100)}))


async def test_a_direct_call_may_fill_the_cache_of_its_argument_or_return_it_changed():
    @tool
    def price(order: Order) -> float:
        """Prices."""
        return order.dollars

    @tool
    def discount(order: Order) -> Order:
        """Discounts."""
        order.cents -= 20
        return order

    async def ask(_):
        return await price.ainvoke({"order": await discount.ainvoke({"order": Order(cents=100)})})

    assert await result_of(ask) == 0.8
