"""The features of the OpenAI Agents SDK in a workflow."""

import asyncio
import contextlib
import sys
import types
import unittest.mock
import uuid
from datetime import datetime
from pathlib import Path
from typing import Any
from zoneinfo import ZoneInfo

import agents
import openai
import pydantic
import pytest
from agents.mcp import MCPServerStdio
from agents.tracing.processors import BatchTraceProcessor
from pydantic import BaseModel

import flotilla
import mcp_shop
from flotilla.agents import ApprovalRequest, answer
from flotilla.openai_agents import mcp_server, model, run, session, tool
from model_server import ModelServer, call_of
from shops import events_of, evict, refusal_of, replayed_in_reverse, result_of, started

pytestmark = pytest.mark.flotilla
agents.set_default_openai_api("chat_completions")
agents.set_trace_processors([])


class Ticket(BaseModel):
    order: str


async def refund() -> str:
    return "refunded"


def shop(name: str = "shop", **options: Any) -> agents.Agent[Any]:
    return agents.Agent(name=name, model=model("mock", stream=name == "shop"), **options)


def output(agent: agents.Agent[Any], **options: Any) -> Any:
    async def ask(script: str) -> Any:
        return (await run(agent, script, **options)).final_output

    return ask


async def test_a_handoff_a_guardrail_and_structured_output_replay(server: ModelServer) -> None:
    @agents.input_guardrail
    async def check(ctx: Any, agent: Any, input: Any) -> agents.GuardrailFunctionOutput:
        return agents.GuardrailFunctionOutput((await run(judge, "hello")).final_output, input == "rude")

    judge, agent = shop("judge"), shop(handoffs=[shop("billing", output_type=Ticket)], input_guardrails=[check])
    assert await result_of(output(agent), "transfer_to_billing") == {"order": "A1"}
    assert len(server.requests) == 3
    with pytest.raises(flotilla.RunFailed, match="InputGuardrailTripwireTriggered"):
        await result_of(output(agent), "rude")


async def test_the_responses_api_gets_the_same_items_in_a_workflow_as_outside(server: ModelServer) -> None:
    async with openai.AsyncOpenAI(base_url=server.url) as client:
        ask = output(shop(tools=[tool(refund)]).clone(model=model(agents.OpenAIResponsesModel("mock", client))))
        assert await result_of(ask, "hello") == await ask("hello") == "refunded"
    assert server.requests[1]["input"] == server.requests[3]["input"]


async def test_a_delegate_asks_for_approval() -> None:
    # The mock's argument is the delegate's script.
    expert = shop(tools=[tool(agents.function_tool(refund, name_override="A1", needs_approval=True))])
    async with started(output(shop(tools=[expert.as_tool("expert", "Asks.")])), "expert") as handle:
        (request,) = await events_of(handle, ApprovalRequest, 1)
        await answer(handle, request.id, True)
        assert await handle.result(timeout=30) == "Done: Done: refunded"


async def test_a_delegate_whose_approved_tool_fails_does_not_ask_again() -> None:
    @agents.function_tool(name_override="A1", needs_approval=True, failure_error_function=None)
    def pay() -> None:
        raise ConnectionError("down")

    async with started(output(shop(tools=[shop(tools=[tool(pay)]).as_tool("expert", "Asks.")])), "expert") as handle:
        (request,) = await events_of(handle, ApprovalRequest, 1)
        await answer(handle, request.id, True)
        assert "error occurred" in await handle.result(timeout=10)
        assert len(await events_of(handle, ApprovalRequest)) == 1


async def test_a_retry_does_not_change_the_class_of_a_tools_error() -> None:
    @agents.function_tool(failure_error_function=None)
    def pay() -> None:
        raise KeyError

    async def ask(script: str) -> None:
        with pytest.raises(agents.UserError):
            await run(shop(tools=[tool(pay, retry=flotilla.Retry(attempts=2))]), script)

    await result_of(ask, "pay")


async def test_a_change_of_a_context_without_fields_is_refused_with_its_remedy() -> None:
    class Counter:
        pass

    @tool
    def add(ctx: agents.RunContextWrapper[Any]) -> None:
        ctx.context.total = 1

    with pytest.raises(flotilla.RunFailed, match="use a dataclass"):
        await result_of(output(shop(tools=[add]), context=Counter()), "add")


async def test_a_tool_keeps_its_changes_and_the_type_of_its_result_after_an_approval() -> None:
    @tool
    @agents.function_tool(needs_approval=True)
    def pick(ctx: agents.RunContextWrapper[Ticket], order: str) -> Ticket:
        ctx.context.order = order
        ctx.usage.add(agents.Usage(requests=5))
        return Ticket(order="B2")

    agent = shop(tools=[pick], tool_use_behavior="stop_on_first_tool", output_type=Ticket)

    async def ask(script: str) -> Any:
        result = await run(agent, script, context=(ticket := Ticket(order="")))
        return [ticket.order, result.final_output.order, result.context_wrapper.usage.requests, result.to_input_list()]

    async with started(ask, "pick") as handle:
        await answer(handle, (await events_of(handle, ApprovalRequest, 1))[0].id, True)
        assert (await handle.result(timeout=30))[:3] == ["A1", "B2", 6]


async def test_the_error_function_gets_a_tools_own_error() -> None:
    @tool
    @agents.function_tool(failure_error_function=lambda ctx, error: repr(error))
    def lookup(order: str) -> None:
        raise KeyError(order)

    assert await result_of(output(shop(tools=[lookup])), "lookup") == "Done: KeyError('A1')"


async def test_a_cancellation_stops_the_plain_runner_too(server: ModelServer) -> None:
    @flotilla.step(retry=flotilla.Retry(1, cancel_with_run=True))
    async def wait() -> None:
        await flotilla.checkpoint("waiting", True)
        await flotilla.sleep(600)

    agent = shop(tools=[tool(wait)])
    async with started(lambda script: agents.Runner.run(agent, script), "wait") as handle:
        await handle.checkpoint("waiting")
        await handle.cancel()
        with pytest.raises(flotilla.RunCancelled):
            await handle.result(timeout=30)
    assert len(server.requests) == 1


async def test_a_session_gets_each_item_once(tmp_path: Path, server: ModelServer) -> None:
    agent, opened = shop(), []

    async def ask(script: str) -> None:
        memory = session(lambda: opened.append(agents.SQLiteSession("ann", tmp_path / "db")) or opened[-1])
        await run(agent, script, session=memory)
        await run(agent, script, session=memory)

    await result_of(ask, "hello")
    assert (len(await opened[0].get_items()), len(server.requests[1]["messages"])) == (4, 3)
    for each in opened:
        each.close()


async def test_an_mcp_server_runs_in_steps() -> None:
    async with MCPServerStdio({"command": sys.executable, "args": [mcp_shop.__file__]}) as mcp:
        assert "mcp_server" in await refusal_of(output(shop(mcp_servers=[mcp])))
        assert "plenty" in await result_of(output(shop(mcp_servers=[mcp_server(mcp)])), "stock")


async def test_the_events_of_an_mcp_call_have_the_id_of_its_approval() -> None:
    async with MCPServerStdio({"command": sys.executable, "args": [mcp_shop.__file__]}, require_approval=True) as mcp:
        agent = shop(mcp_servers=[mcp_server(mcp)])
        async with started(output(agent), "stock") as running:
            (request,) = await events_of(running, ApprovalRequest, 1)
            await answer(running, request.id, True)
            await running.result(timeout=30)
            shown = await events_of(running, flotilla.agents.ToolCall | flotilla.agents.ToolResult)
    assert [each.call_id for each in shown] == [request.call_id] * 2


class Customer(pydantic.BaseModel):
    name: str
    password_hash: str = pydantic.Field(repr=False)


@pytest.mark.parametrize("inline", [False, True])
@pytest.mark.parametrize("is_listed", [False, True])
async def test_readers_do_not_see_the_fields_that_a_result_hides_from_the_model(inline: bool, is_listed: bool) -> None:
    async def lookup() -> Customer | list[Customer]:
        customer = Customer(name="ann", password_hash="secret")
        return [customer] if is_listed else customer

    async with started(output(shop(tools=[tool(lookup, inline=inline)])), "lookup") as run:
        (shown,) = await events_of(run, flotilla.agents.ToolResult)
    assert shown.result == ("[Customer(name='ann')]" if is_listed else "name='ann'")


@pytest.mark.parametrize("inline", [False, True])
async def test_readers_see_only_the_parts_of_a_structured_result_that_the_model_gets(inline: bool) -> None:
    async def lookup() -> dict:
        return {"type": "text", "text": "found", "internal": "secret"}

    async with started(output(shop(tools=[tool(lookup, inline=inline)])), "lookup") as run:
        (shown,) = await events_of(run, flotilla.agents.ToolResult)
    assert shown.result == '[{"type":"input_text","text":"found"}]'


class Name(pydantic.BaseModel):
    name: str


class Account(Name):
    password_hash: str


@pytest.mark.parametrize("inline", [False, True])
async def test_readers_see_only_the_fields_of_a_declared_output_type(inline: bool) -> None:
    async def lookup() -> Name:
        return Account(name="ann", password_hash="secret")

    declared = tool(agents.function_tool(lookup, output_type=Name), inline=inline)
    # Only the Responses API has output types for tools.
    async with openai.AsyncOpenAI() as client:
        agent = shop(tools=[declared]).clone(model=model(agents.OpenAIResponsesModel("mock", client)))
        async with started(output(agent), "lookup") as run:
            (shown,) = await events_of(run, flotilla.agents.ToolResult)
    assert shown.result == '{"name":"ann"}'


async def test_a_trace_is_exported_once() -> None:
    class Exporter(list[Any]):
        export = list.extend

    agents.set_trace_processors([processor := BatchTraceProcessor(exported := Exporter())])
    agents.set_tracing_disabled(False)
    try:
        await result_of(output(shop()), "hello")
    finally:
        agents.set_tracing_disabled(True)
        agents.set_trace_processors([])
        processor.shutdown()
    assert sum(isinstance(each, agents.Trace) for each in exported) == 1


async def test_what_a_replay_would_repeat_is_refused(server: ModelServer) -> None:
    async def stream(script: str) -> None:
        async for _ in agents.Runner.run_streamed(shop(), script).stream_events():
            pass

    assert "tool 'refund'" in await refusal_of(output(shop(tools=[agents.function_tool(refund)])))
    bare = agents.Agent(name="bare")
    assert "agent 'bare'" in await refusal_of(output(shop(handoffs=[agents.handoff(bare)])))
    memory = agents.SQLiteSession("ann")
    assert "session" in await refusal_of(output(shop(), session=memory))
    memory.close()
    assert "run_streamed" in await refusal_of(stream)
    assert server.requests == []


async def test_a_lost_at_most_once_mcp_server_ends_the_agent(server: ModelServer) -> None:
    command = {"command": sys.executable, "args": [mcp_shop.__file__, "exit"]}
    with pytest.raises(flotilla.InvalidInput, match="max_retry_attempts"):
        mcp_server(MCPServerStdio(command, max_retry_attempts=1), at_most_once=True)
    async with MCPServerStdio(command) as mcp:
        with pytest.raises(flotilla.RunFailed, match="outcomeUnknown"):
            await result_of(output(shop(mcp_servers=[mcp_server(mcp, at_most_once=True)])), "stock;stock")
    assert len(server.requests) == 1


async def test_an_at_most_once_mcp_servers_own_error_code_does_not_end_the_agent() -> None:
    async with MCPServerStdio({"command": sys.executable, "args": [mcp_shop.__file__, "empty"]}) as mcp:
        agent = shop(mcp_servers=[mcp_server(mcp, at_most_once=True)])
        assert await result_of(output(agent), "stock") == "Done: An error occurred while running the tool."


async def test_a_retry_leaves_an_mcp_servers_own_error_code_to_the_model() -> None:
    async def counted(*args: Any, **kwargs: Any) -> Any:
        calls.append(args)
        return await call(*args, **kwargs)

    async with MCPServerStdio({"command": sys.executable, "args": [mcp_shop.__file__, "empty"]}) as mcp:
        calls, call, mcp.call_tool = [], mcp.call_tool, counted
        await result_of(output(shop(mcp_servers=[mcp_server(mcp, retry=flotilla.Retry(3, delay=0.01))])), "stock")
    assert len(calls) == 1


async def test_each_mcp_server_gets_its_own_tool_list_in_a_replay() -> None:
    def declare(name: str) -> Any:
        async def list_tools() -> Any:
            return [{"name": name, "inputSchema": {}}]

        return mcp_server(types.SimpleNamespace(name=name, list_tools=list_tools, call_tool=None))

    async def ask(name: str) -> str:
        return (await servers[name].list_tools())[0].name

    servers = {name: declare(name) for name in ("billing", "docs")}
    assert await replayed_in_reverse(ask, *servers) == {"billing": "billing", "docs": "docs"}


async def test_a_tools_retry_leaves_invalid_arguments_to_the_model() -> None:
    @tool(retry=flotilla.Retry(None))
    def lookup(number: int) -> None: ...

    assert "error" in await result_of(output(shop(tools=[lookup])), "lookup")


async def test_a_sessions_limit_bounds_what_a_turn_records(tmp_path: Path) -> None:
    opened = agents.SQLiteSession("ann", tmp_path / "db", session_settings=agents.SessionSettings(limit=1))
    await opened.add_items([{"role": "user", "content": "x" * 5_000_000}, {"role": "assistant", "content": "ok"}])
    try:
        assert await result_of(output(shop(), session=session(opened)), "hi") == "Done: "
    finally:
        opened.close()


async def test_the_prompts_and_resources_of_an_mcp_server_are_steps() -> None:
    async def ask(_: str) -> list[str]:
        prompt, resource = await mcp.get_prompt("greeting"), await mcp.read_resource("shop://terms")
        return [prompt.messages[0].content.text, resource.contents[0].text]

    async with MCPServerStdio({"command": sys.executable, "args": [mcp_shop.__file__]}) as mcp:
        mcp_server(mcp).session.list_prompts = unittest.mock.Mock(wraps=mcp.session.list_prompts)
        assert await result_of(ask) == ["Be kind.", "No refunds."]
        async with started(lambda _: mcp.list_prompts()) as run:
            with pytest.raises(flotilla.RunFailed, match="Method not found"):
                await run.result()
        assert mcp.session.list_prompts.call_count == 1
        assert "MCP" in await refusal_of(lambda _: mcp.session.list_tools())
        assert len(await mcp.list_tools()) == 1


async def test_a_result_is_not_emitted_wherever_its_guardrail_is_set() -> None:
    guards = [agents.tool_output_guardrail(lambda _: agents.ToolGuardrailFunctionOutput.reject_content("blocked"))]
    late = tool(refund)
    late.tool_output_guardrails = guards
    command = {"command": sys.executable, "args": [mcp_shop.__file__]}
    mcp = mcp_server(MCPServerStdio(command, tool_output_guardrails=guards))
    async with mcp, started(output(shop(tools=[late], mcp_servers=[mcp])), "stock refund") as run:
        assert [each.result for each in await events_of(run, flotilla.agents.ToolResult)] == ["", ""]


async def test_the_input_of_a_handoff_keeps_its_defaults(server: ModelServer) -> None:
    class Ticket(pydantic.BaseModel):
        id: uuid.UUID = pydantic.Field(default_factory=uuid.uuid4)

    async def ask(script: str) -> None:
        await output(shop(handoffs=[handoff]))(script)

    tickets = []
    handoff = agents.handoff(
        shop(), tool_name_override="escalate", input_type=Ticket, on_handoff=lambda _, ticket: tickets.append(ticket.id)
    )
    server.replies = [(call_of("escalate", "{}"), "tool_calls")]
    await result_of(ask)
    assert len(tickets) > len(set(tickets)) == 1


async def test_a_tools_timeout_covers_all_its_attempts() -> None:
    @tool(retry=flotilla.Retry(None, delay=1))
    @agents.function_tool(timeout=5)
    async def poll() -> None:
        raise ConnectionError

    assert "timed out" in await result_of(output(shop(tools=[poll])), "poll")


async def test_a_session_that_takes_the_context_gets_it() -> None:
    class ByTenant:
        session_id, session_settings = "chat", None

        async def get_items(self, limit=None, *, wrapper=None):
            return list(stored[wrapper.context["tenant"]])

        async def add_items(self, items, *, wrapper=None):
            stored[wrapper.context["tenant"]] += items

        async def pop_item(self, *, wrapper=None): ...

        async def clear_session(self, *, wrapper=None): ...

    async def ask(script: str) -> None:
        for tenant in "aab":
            await run(shop(), script, session=session(ByTenant()), context={"tenant": tenant})

    stored: dict[str, list[Any]] = {"a": [], "b": []}
    await result_of(ask, "hello")
    await ask("hello")
    assert (len(stored["a"]), len(stored["b"])) == (8, 4)


async def test_a_conversations_session_needs_an_id_and_gets_items_without_made_up_ids() -> None:
    class Stored(agents.OpenAIConversationsSession):
        async def get_items(self, limit=None):
            return []

        async def add_items(self, items):
            written.extend(items)

    written: list[Any] = []
    assert "conversation_id" in await refusal_of(output(shop(), session=session(Stored())))
    await result_of(output(shop(), session=session(Stored(conversation_id="c1"))), "hello")
    assert [each.get("id") for each in written] == [None, None]
    assert "in a step" in await refusal_of(lambda _: session(Stored(conversation_id="c1")).clear_session())


async def test_a_structured_result_keeps_its_class() -> None:
    async def look() -> agents.ToolOutputText:
        return agents.ToolOutputText(text="seen")

    ask = output(shop(tools=[tool(look)], tool_use_behavior="stop_on_first_tool"))
    assert await result_of(ask, "look") == await ask("look")


async def test_the_turn_after_a_retry_reads_the_whole_session(tmp_path: Path, server: ModelServer) -> None:
    @agents.function_tool(failure_error_function=None)
    async def flaky() -> str:
        await has_refunded.wait()
        if errors:
            raise errors.pop()
        return "ok"

    class Hooks(agents.RunHooks[Any]):
        async def on_tool_end(self, *_: Any) -> None:
            has_refunded.set()

    @flotilla.workflow(strict=True)
    async def chat() -> None:
        for script in ("refund flaky", "hello"):
            await run(agent, script, session=session(memory), hooks=Hooks())

    errors, has_refunded = [ValueError()], asyncio.Event()
    agent = shop(tools=[tool(refund), tool(flaky)])
    with contextlib.closing(agents.SQLiteSession("ann", tmp_path / "db")) as memory:
        async with asyncio.timeout(30), flotilla.Node([chat], memory=True) as node:
            with pytest.raises(flotilla.RunFailed):
                await (started := await node.start(chat)).result()
            await started.retry()
            await started.result()
    assert [each["role"] for each in server.requests[-1]["messages"]].count("tool") == 2


async def test_a_redone_turn_and_a_later_one_each_store_their_items_once(tmp_path: Path, server: ModelServer) -> None:
    @flotilla.workflow(strict=True)
    async def chat() -> None:
        failures = []
        for script in ("hello", "refund"):
            try:
                await run(shop(tools=[tool(refund)]), script, session=session(memory))
            except openai.BadRequestError as failure:
                failures.append(failure)
        if failures:
            raise failures[0]

    server.failures = [(400, {})]
    with contextlib.closing(agents.SQLiteSession("ann", tmp_path / "db")) as memory:
        async with asyncio.timeout(30), flotilla.Node([chat], memory=True) as node:
            with pytest.raises(flotilla.RunFailed):
                await (started := await node.start(chat)).result()
            await started.retry()
            await started.result()
        stored = [each.get("role", each.get("type")) for each in await memory.get_items()]
    assert stored == ["user", "user", "function_call", "function_call_output", "assistant", "assistant"]


async def test_a_deploy_that_adds_a_write_does_not_repeat_a_removal(tmp_path: Path, caplog) -> None:
    @flotilla.workflow
    async def chat() -> None:
        if added:
            await session(memory).add_items(added)
        await session(memory).pop_item()
        await flotilla.agents.approval("end")

    added = []
    with contextlib.closing(agents.SQLiteSession("ann", tmp_path / "db")) as memory:
        await memory.add_items([{"role": "user", "content": each} for each in "ab"])
        async with asyncio.timeout(30), flotilla.Node([chat], memory=True) as node:
            (request,) = await events_of(started := await node.start(chat), ApprovalRequest, 1)
            await evict(started)
            added.append({"role": "user", "content": "c"})
            await started.resume()
            await answer(started, request.id, True)
            await started.result()
        assert [each["content"] for each in await memory.get_items()] == ["a", "c"]
    assert "is new before the recorded step" in caplog.text
    caplog.clear()


@pytest.mark.parametrize(("reason", "text"), [("", "approval_rejected"), ("too much", "too much")])
async def test_a_denial_without_a_reason_gets_the_text_of_the_runs_formatter(reason: str, text: str) -> None:
    agent = shop(tools=[tool(agents.function_tool(refund, needs_approval=True))])
    config = agents.RunConfig(tool_error_formatter=lambda facts: facts.kind)
    async with started(output(agent, run_config=config), "refund") as handle:
        (request,) = await events_of(handle, flotilla.agents.ApprovalRequest, 1)
        await flotilla.agents.answer(handle, request.id, False, reason)
        assert await handle.result(timeout=30) == f"Done: {text}"


async def test_a_time_with_a_named_zone_becomes_its_text() -> None:
    async def due() -> datetime:
        return datetime(2027, 3, 25, 9, tzinfo=ZoneInfo("Europe/Berlin"))

    async def ask(script: str) -> bool:
        agent = shop(tools=[tool(due)], tool_use_behavior="stop_on_first_tool", output_type=datetime)
        return isinstance((await run(agent, script)).final_output, datetime)

    assert await result_of(ask, "due") is False
