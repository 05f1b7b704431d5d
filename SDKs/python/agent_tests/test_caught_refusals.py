"""Middleware and handlers that catch an error of the code around a tool, after the tool has had its effect."""

import collections

import pytest
from langchain.agents import create_agent, middleware
from langchain_core.messages import AIMessage
from langchain_core.runnables import RunnableLambda
from langchain_core.tools import ToolException
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.prebuilt import ToolNode
from langgraph.types import RetryPolicy
from pydantic_ai.capabilities import AbstractCapability

import flotilla
import test_pydantic_ai as typed
from flotilla.langgraph import tool
from flotilla.pydantic_ai import Durability, ToolOptions
from shops import reason_for_pause, result_of
from test_langgraph import chat, output

pytestmark = pytest.mark.flotilla

ledger = collections.UserList()


@pytest.fixture(autouse=True)
def empty_ledger():
    ledger.clear()


def refund() -> str:
    """Refunds."""
    ledger.append("refund")
    return "refunded"


def retries():
    return middleware.ToolRetryMiddleware(initial_delay=0.01)


def cases(path):
    def write():
        try:
            path.write_text("refund")
        except Exception as problem:
            raise ConnectionError("no audit") from problem

    async def audit(request, handler):
        result = await handler(request)
        write()
        return result

    async def node(_):
        await plain.ainvoke({})
        write()

    @tool(inline=True)
    async def inline() -> None:
        """Refunds."""
        await node(None)

    def graph(node, **options):
        built = StateGraph(MessagesState).add_node("node", node, **options).add_edge(START, "node").compile()
        return lambda: built.ainvoke(
            {"messages": [AIMessage("", tool_calls=[{"name": "refund", "args": {}, "id": "1"}])]}
        )

    def agent(*layers, name="refund"):
        built = create_agent(chat(), [plain, inline], middleware=layers)
        return lambda: output(built)(name)

    async def second_request(request, handler):
        return await (audit(request, handler) if len(request.messages) > 1 else handler(request))

    plain = tool(refund)
    return {
        "tool middleware": agent(retries(), middleware.wrap_tool_call(audit)),
        "model middleware": agent(
            middleware.ModelRetryMiddleware(initial_delay=0.01), middleware.wrap_model_call(second_request)
        ),
        "inline tool": agent(retries(), name="inline"),
        "error handler": graph(node, error_handler=lambda _: None),
        "retry policy": graph(node, retry_policy=RetryPolicy(initial_interval=0.01)),
        "tool node": graph(ToolNode([plain], handle_tool_errors=True, awrap_tool_call=audit)),
        "chain": lambda: RunnableLambda(node).with_retry(wait_exponential_jitter=False).ainvoke({}),
    }


@pytest.mark.parametrize(
    "case",
    ["tool middleware", "model middleware", "inline tool", "error handler", "retry policy", "tool node", "chain"],
)
async def test_refused_io_pauses_the_run_before_a_framework_handles_it(case, tmp_path, caplog):
    @flotilla.workflow
    async def flow() -> None:
        await ask()

    ask = cases(tmp_path / "audit")[case]
    async with flotilla.Node([flow], memory=True) as node:
        assert "test_caught_refusals.py" in await reason_for_pause(await node.start(flow))
    assert ledger == ["refund"]
    caplog.clear()


class Checking(AbstractCapability):
    async def wrap_tool_execute(self, ctx, *, args, handler, **_):
        await handler(args)
        return await handler(args)


@pytest.mark.parametrize("name", ["langgraph", "pydantic-ai"])
async def test_middleware_cannot_repeat_an_at_most_once_tool_that_has_succeeded(name):
    @middleware.wrap_tool_call
    async def check(request, handler):
        raise ValueError(await handler(request))

    graph = create_agent(chat(), [tool(refund, at_most_once=True)], middleware=[retries(), check])
    agent = typed.shop(Checking(), Durability(tools={"refund": ToolOptions(at_most_once=True)}), tools=[refund])
    with pytest.raises(flotilla.RunFailed, match="has succeeded"):
        await result_of(output(graph) if name == "langgraph" else typed.output(agent), "refund")
    assert ledger == ["refund"]


async def test_middleware_may_repeat_an_at_most_once_tool_that_has_returned_its_error():
    def pay() -> str:
        """Pays."""
        if errors:
            raise errors.pop()
        return "paid"

    @middleware.wrap_tool_call
    async def again(request, handler):
        result = await handler(request)
        return await handler(request) if result.status == "error" else result

    errors, declared = [ToolException("busy")], tool(pay, at_most_once=True)
    declared.handle_tool_error = True
    assert await result_of(output(create_agent(chat(), [declared], middleware=[again])), "pay") == "Done: paid"


async def test_middleware_may_split_an_at_most_once_call():
    @tool(at_most_once=True)
    def cancel(order: str) -> None:
        """Cancels."""
        ledger.append(order)

    @middleware.wrap_tool_call
    async def split(request, handler):
        await handler(request)
        return await handler(request.override(tool_call=request.tool_call | {"args": {"order": "A2"}}))

    await result_of(output(create_agent(chat(), [cancel], middleware=[split])), "cancel")
    assert ledger == ["A1", "A2"]
