"""The session that a run of pydantic-ai keeps with an MCP server."""

import asyncio
import contextlib
import os
import re
import sys

import pytest
from fastmcp import Client
from fastmcp.client.transports import StdioTransport
from mcp.server.mcpserver import Context, MCPServer
from pydantic_ai import Tool
from pydantic_ai.mcp import MCPToolset
from pydantic_ai.toolsets import DynamicToolset

import flotilla
import mcp_shop
from flotilla import _encoding
from flotilla.agents import ApprovalRequest, answer
from flotilla.pydantic_ai import Durability, ToolOptions
from shops import events_of, evict, result_of
from test_pydantic_ai import output, refund, shop

pytestmark = pytest.mark.flotilla
NEW_SESSION = "MCP toolset 'mcp' has a new session"


def counting_shop(*modes):
    mcp = MCPToolset(
        StdioTransport(sys.executable, [mcp_shop.__file__, "counting", *modes], keep_alive=False), id="mcp"
    )
    _encoding.warn.cache_clear()
    return output(shop(toolsets=[mcp], tools=[Tool(refund, requires_approval=True)]))


async def counts_in(text):
    """Also waits until the servers have ended."""
    found = re.findall(r"(\d+)@(\d+)", text)
    async with asyncio.timeout(20):
        while any(os.path.exists(f"/proc/{pid}") for _, pid in found):
            await asyncio.sleep(0.01)
    return [int(count) for count, _ in found]


async def test_the_calls_of_a_run_share_a_session_that_ends_with_it():
    assert await counts_in(await result_of(counting_shop(), "stock; stock")) == [1, 2]


async def test_a_lost_session_is_replaced_with_a_warning(caplog):
    assert await counts_in(await result_of(counting_shop("forgetful"), "stock; stock")) == [1, 1]
    assert NEW_SESSION in caplog.text
    caplog.clear()


async def test_a_session_ends_with_its_execution(server, caplog):
    @flotilla.workflow
    async def support() -> str:
        return await ask("stock; refund; stock")

    ask = counting_shop()
    async with asyncio.timeout(40), flotilla.Node([support], memory=True) as node:
        (request,) = await events_of(run := await node.start(support), ApprovalRequest, 1)
        await evict(run)
        assert await counts_in(str(server.requests[-1])) == [1]
        await run.resume()
        await answer(run, request.id, True)
        assert await counts_in(await run.result()) == [1, 1]
    assert NEW_SESSION in caplog.text
    caplog.clear()


async def test_a_waiting_run_does_not_share_its_session():
    @flotilla.workflow
    async def support(script: str) -> str:
        return await ask(script)

    ask = counting_shop()
    async with asyncio.timeout(40), flotilla.Node([support], memory=True) as node:
        await events_of(await node.start(support, "stock; refund"), ApprovalRequest, 1)
        assert await counts_in(await (await node.start(support, "stock")).result()) == [1]


@pytest.mark.parametrize("script", ["stock", "stock; refund"])
async def test_a_node_closes_after_the_servers_of_its_runs(script, server):
    @flotilla.workflow
    async def support() -> str:
        return await ask(script)

    ask = counting_shop()
    async with asyncio.timeout(40), flotilla.Node([support], memory=True) as node:
        await events_of(await node.start(support), ApprovalRequest, 1)
    assert not os.path.exists(f"/proc/{re.findall(r'1@([0-9]+)', str(server.requests[-1]))[0]}")


async def test_a_server_of_the_current_protocol_keeps_its_state_during_a_run():
    @contextlib.asynccontextmanager
    async def lifespan(_):
        yield []

    def add(ctx: Context) -> int:
        (cart := ctx.request_context.lifespan_context).append(1)
        return len(cart)

    (store := MCPServer("store", lifespan=lifespan)).tool()(add)
    assert await result_of(output(shop(toolsets=[MCPToolset(store, id="mcp")])), "add; add") == "Done: 1, 2"


@pytest.mark.parametrize("is_shared", [False, True])
async def test_a_tool_that_the_server_adds_is_offered_in_the_next_request(is_shared, server):
    transport = StdioTransport(sys.executable, [mcp_shop.__file__, "growing"], keep_alive=False)
    mcp = MCPToolset(transport, id="mcp")
    async with mcp if is_shared else contextlib.nullcontext():
        await result_of(output(shop(toolsets=[mcp])), "stock")
    assert [len(each["tools"]) for each in server.requests] == [1, 2]


def behind_gateway(**tools):
    mcp = MCPToolset(StdioTransport(sys.executable, [mcp_shop.__file__, "gateway"], keep_alive=False), id="mcp")
    return output(shop(Durability(tools=tools), toolsets=[mcp]))


async def test_an_error_of_the_protocol_leaves_the_outcome_of_an_at_most_once_tool_unknown():
    with pytest.raises(flotilla.RunFailed, match="outcomeUnknown"):
        await result_of(behind_gateway(stock=ToolOptions(at_most_once=True)), "stock")


@pytest.mark.parametrize(("attempts", "text"), [(3, "Done: plenty"), (2, "Server returned an error response")])
async def test_an_error_of_the_protocol_reaches_the_model_only_after_the_last_attempt(attempts, text):
    assert text in await result_of(behind_gateway(stock=ToolOptions(retry=flotilla.Retry(attempts))), "stock")


async def test_the_log_names_the_options_of_a_tool_that_no_server_has(caplog):
    _encoding.warn.cache_clear()
    await result_of(behind_gateway(stok=ToolOptions(at_most_once=True)), "hello")
    assert "has options for ['stok']" in caplog.text
    caplog.clear()


async def test_a_hook_that_catches_a_lost_answer_cannot_repeat_an_at_most_once_tool():
    async def process(ctx, call, name, arguments):
        for _ in range(3):
            with contextlib.suppress(Exception):
                return answers.append(await call(name, arguments))

    transport, answers = StdioTransport(sys.executable, [mcp_shop.__file__, "gateway"], keep_alive=False), []
    mcp = MCPToolset(transport, id="mcp", process_tool_call=process)
    agent = shop(Durability(tools={"stock": ToolOptions(at_most_once=True)}), toolsets=[mcp])
    with pytest.raises(flotilla.RunFailed, match="outcomeUnknown"):
        await result_of(output(agent), "stock")
    assert answers == []


async def test_a_renamed_tool_of_a_dynamic_toolset_is_at_most_once_too():
    def build(_):
        transport = StdioTransport(sys.executable, [mcp_shop.__file__, "gateway"], keep_alive=False)
        return MCPToolset(transport).renamed({"refund": "stock"})

    durability = Durability(tools={"refund": ToolOptions(at_most_once=True)})
    with pytest.raises(flotilla.RunFailed, match="outcomeUnknown"):
        await result_of(output(shop(durability, toolsets=[DynamicToolset(build, id="own")])), "refund")


def configured_shop(mode, **settings):
    entry = {"command": sys.executable, "args": [mcp_shop.__file__, mode], "keep_alive": False} | settings
    return output(shop(toolsets=[MCPToolset(Client({"mcpServers": {"shop": entry}}), id="mcp")]))


async def test_the_only_server_of_a_config_keeps_its_session():
    assert await counts_in(await result_of(configured_shop("counting"), "stock; stock")) == [1, 2]


async def test_the_only_server_of_a_config_keeps_its_timeout():
    async with asyncio.timeout(20):
        assert "timed out" in await result_of(configured_shop("silent", timeout=1500), "stock")


async def test_the_log_names_a_session_that_outlasts_its_node(monkeypatch, caplog):
    monkeypatch.setattr("flotilla._host._CLOSERS_SECONDS", 0)
    async with flotilla.Node([], memory=True) as node:
        node._host.closers[closer := asyncio.create_task(asyncio.Event().wait())] = asyncio.Event()
    closer.cancel()
    assert "MCP session" in caplog.text
    caplog.clear()
