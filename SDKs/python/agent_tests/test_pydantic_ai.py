"""The features of pydantic-ai in a workflow."""

import contextlib
import dataclasses
import sys
from typing import Any

import pytest
from fastmcp.client.transports import StdioTransport
from pydantic import BaseModel
from pydantic_ai import (
    Agent,
    DeferredToolRequests,
    ModelMessagesTypeAdapter,
    RunContext,
    Tool,
    ToolReturn,
    UsageLimitExceeded,
    UsageLimits,
)
from pydantic_ai.capabilities import HandleDeferredToolCalls, ModelFallback
from pydantic_ai.mcp import MCPToolset
from pydantic_ai.toolsets import AbstractToolset, DynamicToolset, FunctionToolset

import flotilla
import mcp_shop
from flotilla import _encoding
from flotilla.pydantic_ai import Durability, ToolOptions
from model_server import ModelServer
from shops import echo, events_of, refusal_of, result_of, started

pytestmark = pytest.mark.flotilla
MODEL = "openai-chat:mock"


class Ticket(BaseModel):
    order: str


def refund() -> str:
    return "refunded"


def shop(*capabilities: Any, **options: Any) -> Agent[Any, Any]:
    return Agent(MODEL, name="shop", capabilities=capabilities or [Durability()], **options)


def output(agent: Agent[Any, Any], **options: Any) -> Any:
    async def ask(script: str) -> Any:
        return (await agent.run(script, **options)).output

    return ask


async def test_structured_output_and_messages_with_their_times_and_ids_replay(server: ModelServer) -> None:
    agent = shop(output_type=Ticket, tools=[refund], instructions=lambda: "Be brief.")

    async def ask(script: str) -> Any:
        saved = await echo(ModelMessagesTypeAdapter.dump_python((await agent.run(script)).new_messages(), mode="json"))
        result = await agent.run(script, message_history=ModelMessagesTypeAdapter.validate_python(saved))
        return [result.output.order, result.all_messages_json().decode()]

    assert (await result_of(ask, "refund;final_result"))[0] == "A1"
    assert len(server.requests) == 4
    # A real clock moves between a run and its replays.
    workflow = flotilla.workflow(ask, strict=True)
    async with flotilla.Node([workflow], memory=True, replay_always=True) as node:
        assert (await (await node.start(workflow, "refund;final_result")).result(timeout=30))[0] == "A1"
    assert len(server.requests) == 8


@pytest.mark.parametrize("inline", [False, True])
async def test_parallel_delegates_keep_their_usage_and_their_changes(inline: bool) -> None:
    expert = shop()

    async def consult(ctx: RunContext[dict[str, list[int]]]) -> str:
        ctx.deps["consulted"].append(1)
        return (await expert.run("hello", usage=ctx.usage)).output

    agent = shop(Durability(tools={"consult": ToolOptions(inline=inline)}), tools=[consult])

    async def ask(script: str) -> Any:
        result = await agent.run(script, deps=(deps := {"consulted": []}))
        return [result.usage.requests, deps["consulted"]]

    assert await result_of(ask, "consult consult") == [4, [1, 1]]


async def test_a_fallback_sees_the_models_own_error(server: ModelServer) -> None:
    server.failures = [(503, {})]
    agent = shop(ModelFallback("openai-chat:spare"), Durability(retry=flotilla.Retry(1)))
    assert await result_of(output(agent), "hello") == "Done: "
    assert [each["model"] for each in server.requests] == ["mock", "spare"]


@pytest.mark.parametrize("is_dynamic", [False, True])
async def test_an_mcp_toolset_runs_in_steps(is_dynamic: bool, caplog: pytest.LogCaptureFixture) -> None:
    mcp = MCPToolset(StdioTransport(sys.executable, [mcp_shop.__file__], keep_alive=False), id="mcp")
    toolset = DynamicToolset(lambda _: mcp, id="dynamic", per_run_step=False) if is_dynamic else mcp
    assert await result_of(output(shop(toolsets=[toolset])), "stock") == "Done: plenty"
    assert ("for each step in spite of per_run_step" in caplog.text) == is_dynamic
    caplog.clear()


async def test_run_stream_and_an_event_handler_work() -> None:
    kinds = []

    async def handle(ctx: Any, events: Any) -> None:
        kinds.extend([event.event_kind async for event in events])

    agent = shop(Durability(event_stream_handler=handle), tools=[refund])

    async def ask(script: str) -> str:
        async with agent.run_stream(script) as result:
            return await result.get_output()

    assert await result_of(ask, "refund") == "Done: refunded"
    assert (kinds.count("function_tool_call"), kinds.count("part_start")) == (1, 2)


async def test_deferred_requests_as_output_are_left_to_the_application() -> None:
    agent = shop(tools=[Tool(refund, requires_approval=True)], output_type=[str, DeferredToolRequests])

    async def ask(script: str) -> int:
        return len((await agent.run(script)).output.approvals)

    assert await result_of(ask, "refund") == 1


async def test_a_resume_token_is_that_of_an_awakeable() -> None:
    async def hand_out(ctx: Any, requests: DeferredToolRequests, token: str) -> None:
        await flotilla.checkpoint("asked", [token, requests.approvals[0].tool_call_id])

    agent = shop(HandleDeferredToolCalls(hand_out), Durability(), tools=[Tool(refund, requires_approval=True)])
    async with started(output(agent), "refund") as run:
        token, call = await run.checkpoint("asked")
        await run._session.resolve(token, {"approvals": {call: True}})
        assert await run.result(timeout=30) == "Done: refunded"


async def test_what_a_replay_would_repeat_is_refused(server: ModelServer) -> None:
    class Own(AbstractToolset[None]):
        id = "own"
        get_tools = call_tool = None

    assert "DynamicToolset" in await refusal_of(output(shop(toolsets=[Own()])))
    assert "no such tool" in await refusal_of(output(shop(Durability(tools={"typo": ToolOptions()}), tools=[refund])))
    assert "Durability" in await refusal_of(output(Agent(MODEL)), "hello")
    with pytest.raises(flotilla.RunFailed, match="cannot be added at runtime"):
        await result_of(output(shop(), toolsets=[FunctionToolset([refund])]))
    assert server.requests == []


@pytest.mark.parametrize("name", ["stock", "shop_stock"])
async def test_a_lost_mcp_server_leaves_an_outcome_unknown_by_either_name_of_its_tool(name: str) -> None:
    mcp = MCPToolset(StdioTransport(sys.executable, [mcp_shop.__file__, "exit"], keep_alive=False), id="mcp")
    agent = shop(Durability(tools={name: ToolOptions(at_most_once=True)}), toolsets=[mcp.prefixed("shop")])
    with pytest.raises(flotilla.RunFailed, match="outcomeUnknown"):
        await result_of(output(agent), "shop_stock")


async def test_an_inline_tool_with_a_prefix_emits_its_events() -> None:
    toolset = FunctionToolset([refund], id="till").prefixed("till")
    agent = shop(Durability(tools={"refund": ToolOptions(inline=True)}), toolsets=[toolset])
    async with started(output(agent), "till_refund") as run:
        assert [each.result for each in await events_of(run, flotilla.agents.ToolResult)] == ["refunded"]


async def test_the_timeout_of_an_inline_tool_is_refused() -> None:
    agent = shop(Durability(tools={"refund": ToolOptions(inline=True)}), tools=[Tool(refund, timeout=5)])
    assert "flotilla.timeout" in await refusal_of(output(agent), "refund")


@pytest.mark.parametrize("result", [b"abc", {"files": [b"abc", b"\xff"]}, ToolReturn((b"abc",))])
async def test_the_bytes_of_a_tool_reach_the_model_as_they_do_outside_a_workflow(result: object) -> None:
    def read() -> object:
        return result

    ask = output(shop(tools=[read]))
    assert await result_of(ask, "read") == await ask("read")


@pytest.mark.parametrize("change", ["edit", "replace"])
async def test_only_an_inline_tool_may_change_the_messages(change: str) -> None:
    def forget(ctx: RunContext[None]) -> str:
        if change == "edit":
            ctx.messages[2].parts[0].content = "removed"
        else:
            ctx.messages[2].parts = [dataclasses.replace(ctx.messages[2].parts[0], content="removed")]
        return "ok"

    async def ask(script: str) -> Any:
        with pytest.raises(flotilla.WrongState, match=r"ctx\.messages"):
            await shop(tools=[refund, forget]).run(script)
        inline = shop(Durability(tools={"forget": ToolOptions(inline=True)}), tools=[refund, forget])
        return (await inline.run(script)).all_messages_json().decode()

    assert "refunded" not in (await result_of(ask, "refund;forget")).partition("Done")[0]


async def test_parallel_delegates_share_a_limit_of_requests(server: ModelServer) -> None:
    async def consult(ctx: RunContext[None]) -> None:
        with contextlib.suppress(UsageLimitExceeded):
            await expert.run("refund;" * 20, usage=ctx.usage, usage_limits=UsageLimits(request_limit=8))

    async def ask(script: str) -> int:
        return (await agent.run(script)).usage.requests

    expert = Agent(MODEL, tools=[refund])
    agent = shop(tools=[Tool(consult, name=name) for name in ("first", "second", "third")])
    # As outside a workflow, each delegate may have one request in flight when the limit is reached.
    assert await result_of(ask, "first second third") == len(server.requests) <= 8 + 2 + 1


async def test_a_result_without_equality_is_no_change_of_the_messages() -> None:
    @dataclasses.dataclass(eq=False)
    class Receipt:
        cents: int

    async def pay() -> Receipt:
        return Receipt(1)

    agent = shop(Durability(tools={"pay": ToolOptions(inline=True)}), tools=[pay, refund])
    assert "refunded" in await result_of(output(agent), "pay;refund")


async def test_the_log_names_a_tool_that_adds_another(caplog: pytest.LogCaptureFixture) -> None:
    def unlock() -> None:
        toolset.add_function(refund)

    toolset = FunctionToolset([unlock], id="till")
    await result_of(output(shop(toolsets=[toolset])), "unlock")
    assert "changed while its tool 'unlock' ran" in caplog.text
    caplog.clear()


async def test_the_log_names_options_for_an_unknown_tool_beside_a_dynamic_toolset(caplog) -> None:
    dynamic = DynamicToolset(lambda _: FunctionToolset([refund]), id="own")
    agent = shop(Durability(tools={"refnud": ToolOptions(), "refund": ToolOptions()}), toolsets=[dynamic])
    _encoding.warn.cache_clear()
    await result_of(output(agent), "hello")
    assert "options for ['refnud']" in caplog.text
    caplog.clear()


async def test_a_tool_whose_result_contains_itself_is_not_retried():
    def lookup() -> dict:
        calls.append(result := {})
        result["self"] = result
        return result

    async def ask(script):
        with pytest.raises(flotilla.Unencodable):
            await agent.run(script)

    calls = []
    agent = shop(Durability(tools={"lookup": ToolOptions(retry=flotilla.Retry(3))}), tools=[lookup])
    await result_of(ask, "lookup")
    assert len(calls) == 1
