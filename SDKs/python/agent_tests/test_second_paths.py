"""The options of tools and models hold on the less usual paths of their frameworks too."""

import asyncio
import collections
import contextlib
import dataclasses
import sys
import types

import agents
import openai
import pytest
from agents.mcp import MCPServerStdio
from fastmcp import Client
from fastmcp.client.transports import StdioTransport
from langchain.agents import create_agent
from langchain_openai import ChatOpenAI
from pydantic_ai import CustomEvent, RunContext, Tool
from pydantic_ai.capabilities import HandleDeferredToolCalls
from pydantic_ai.toolsets import FunctionToolset

import flotilla
import mcp_shop
import test_langgraph as graphs
import test_openai_agents as runners
from flotilla import _encoding, langgraph, openai_agents
from flotilla.agents._retries import check_finish
from flotilla.pydantic_ai import Durability, ToolOptions
from model_server import call_of
from shops import SHOPS, refusal_of, result_of, started
from test_pydantic_ai import output, refund, shop

pytestmark = pytest.mark.flotilla
ONCE = {"refund": ToolOptions(at_most_once=True)}


@dataclasses.dataclass(kw_only=True)
class Finished(CustomEvent):
    pass


@pytest.mark.parametrize("name", ["pydantic-ai", "openai-agents", "langgraph"])
async def test_an_answer_that_has_broken_off_is_retried_without_streaming(name, server):
    ask = {
        "pydantic-ai": lambda: output(shop(Durability(stream=False))),
        "openai-agents": lambda: runners.output(runners.shop().clone(model=runners.model("mock", stream=False))),
        "langgraph": lambda: (langgraph.model(ChatOpenAI(model="mock"), stream=False) | (lambda m: m.content)).ainvoke,
    }[name]()
    server.replies = [({"content": "Half an ans"}, "error")]
    assert await result_of(ask, "hello") == "Done: "


async def test_a_failed_response_with_an_unknown_code_is_retried(server):
    server.codes = ["internal_error"]
    model = openai_agents.model(agents.OpenAIProvider(use_responses=True).get_model("mock"))
    assert await result_of(runners.output(agents.Agent("shop", model=model)), "hello") == "Done: "


async def test_a_policy_for_the_approval_of_mcp_tools_lets_them_run():
    async with MCPServerStdio({"command": sys.executable, "args": [mcp_shop.__file__]}, name="shop") as mcp:
        config = {"tool_needs_approval": lambda *_: False}
        agent = runners.shop(mcp_servers=[openai_agents.mcp_server(mcp)], mcp_config=config)
        assert await result_of(runners.output(agent), "stock") == "Done: plenty"


async def test_each_attempt_gets_the_arguments_that_an_approval_policy_has_seen(server):
    async def needs_approval(*_):
        return False

    @openai_agents.tool(retry=flotilla.Retry(2))
    @agents.function_tool(needs_approval=needs_approval)
    async def pay(orders: list[str]) -> None:
        seen.append(orders.pop())
        if len(seen) == 1:
            raise ConnectionError

    seen, server.replies = collections.UserList(), [(call_of("pay", '{"orders": ["A", "B"]}'), "")]
    await result_of(runners.output(runners.shop(tools=[pay])), "pay")
    assert seen == ["B", "B"]


async def test_a_wrapped_session_in_memory_is_refused():
    async def ask(_):
        openai_agents.session(lambda: types.SimpleNamespace(underlying_session=memory))

    with contextlib.closing(agents.SQLiteSession("ann")) as memory:
        assert "in memory" in await refusal_of(ask)


async def test_an_at_most_once_tool_cannot_opt_out_of_its_step():
    async def refund() -> None:
        pass

    agent = shop(Durability(tools=ONCE), tools=[Tool(refund, durable=False)])
    assert "remove its durable=False" in await refusal_of(output(agent), "refund")


async def test_a_prefix_does_not_hide_the_at_most_once_tool_of_a_delegate():
    async def delegate() -> str:
        return await output(billing)("till_refund")

    billing = shop(Durability(tools=ONCE), toolsets=[FunctionToolset([refund], id="till").prefixed("till")])
    with pytest.raises(flotilla.RunFailed, match="at-most-once tool 'refund' could repeat"):
        await result_of(output(shop(tools=[delegate])), "delegate")


async def test_the_timeout_of_a_delegates_at_most_once_tool_leaves_its_outcome_unknown():
    async def refund() -> None:
        await asyncio.Event().wait()

    async def delegate() -> str:
        return await output(billing)("refund")

    billing = shop(Durability(tools=ONCE), tools=[Tool(refund, timeout=0.05)])
    agent = shop(Durability(tools={"delegate": ONCE["refund"]}), tools=[delegate])
    with pytest.raises(flotilla.RunFailed, match="outcomeUnknown"):
        await result_of(output(agent), "delegate")


class Gateway(StdioTransport):
    aclose = StdioTransport.close


@pytest.mark.filterwarnings("ignore:`langchain.mcp` is in beta")
@pytest.mark.parametrize("is_once", [False, True])
async def test_langchain_does_not_give_the_lost_answer_of_an_mcp_server_to_its_model(is_once):
    from langchain.mcp import MCPAdapter

    async with contextlib.aclosing(Gateway(sys.executable, [mcp_shop.__file__, "gateway"])) as transport:
        client = Client(transport)
        (stock,) = await MCPAdapter(client).list_tools()
        wrapped = langgraph.tool(stock, at_most_once=is_once, retry=None if is_once else flotilla.Retry(3))
        asking = result_of(graphs.output(create_agent(graphs.chat(), [wrapped])), "stock")
        if is_once:
            with pytest.raises(flotilla.RunFailed, match="outcomeUnknown"):
                await asking
        else:
            assert await asking == "Done: plenty"


async def test_a_handler_with_a_token_takes_the_approvals_although_it_follows_durability():
    async def hand_out(ctx, requests, token):
        await flotilla.checkpoint("asked", [token, requests.approvals[0].tool_call_id])

    agent = shop(Durability(), HandleDeferredToolCalls(hand_out), tools=[Tool(refund, requires_approval=True)])
    async with started(output(agent), "refund") as run:
        token, call = await asyncio.wait_for(run.checkpoint("asked"), 20)
        await run._session.resolve(token, {"approvals": {call: True}})
        assert await run.result(timeout=30) == "Done: refunded"


@pytest.mark.parametrize("database", [None, "", ":memory:"])
async def test_a_session_of_sqlalchemy_in_memory_is_refused(database):
    async def ask(_):
        engine = types.SimpleNamespace(url=types.SimpleNamespace(drivername="sqlite+aiosqlite", database=database))
        openai_agents.session(lambda: types.SimpleNamespace(_engine=engine))

    assert "in memory" in await refusal_of(ask)


async def test_a_session_can_be_closed_and_names_the_way_to_its_other_methods(tmp_path):
    async def ask(script):
        memory = openai_agents.session(lambda: agents.SQLiteSession("ann", tmp_path / "chat.db"))
        result = await openai_agents.run(runners.shop(), script, session=memory)
        memory.close()
        with pytest.raises(AttributeError, match="in a step"):
            memory.store_run_usage(result)
        return result.final_output

    assert await result_of(ask, "hello") == "Done: "


async def test_a_tool_with_an_output_type_returns_that_class():
    @openai_agents.tool
    @agents.function_tool(output_type=runners.Ticket)
    def look():
        return runners.Ticket(order="A1")

    async def ask(script):
        model = openai_agents.model(agents.OpenAIResponsesModel("mock", openai.AsyncOpenAI()))
        agent = agents.Agent(
            "shop", model=model, tools=[look], output_type=runners.Ticket, tool_use_behavior="stop_on_first_tool"
        )
        return (await openai_agents.run(agent, script)).final_output.order

    assert await result_of(ask, "look") == "A1"


@pytest.mark.parametrize("reason", ["ERROR", "TIMEOUT"])
def test_the_failures_among_coheres_finish_reasons_are_retried(reason):
    with pytest.raises(ConnectionError):
        check_finish(reason)


async def test_an_output_function_may_emit_events_in_a_replay_too():
    async def note(ctx, event):
        ctx.deps.append(1)

    async def announcing(ctx: RunContext, order: str) -> str:
        await ctx.emit(Finished())
        return order

    async def ask(script):
        await agent.run(script, deps=(seen := []))
        return seen

    agent = shop(output_type=announcing)
    agent.on_event(Finished)(note)
    assert await result_of(ask, "final_result") == [1]


async def test_the_log_names_a_failed_tool_that_loses_its_enqueued_message(caplog):
    async def look(ctx: RunContext) -> str:
        ctx.enqueue("hurry")
        raise ConnectionError

    _encoding.warn.cache_clear()
    with pytest.raises(flotilla.RunFailed):
        await result_of(output(shop(tools=[look])), "look")
    assert "tool 'look' has raised an error, and loses" in caplog.text
    caplog.clear()


async def test_a_bare_nan_reaches_the_model_of_pydantic_ai_as_it_does_outside_a_workflow():
    def ratio() -> float:
        return float("nan")

    ask = SHOPS["pydantic-ai"](ratio)
    assert await result_of(ask, "ratio") == await ask("ratio") == "Done: null"
