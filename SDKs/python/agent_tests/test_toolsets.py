"""Toolsets that differ by user or rename their tools, and what hooks see of a result."""

import asyncio
import dataclasses
import sys
from datetime import date

import agents
import openai
import pytest
from agents.mcp import MCPServerStdio
from pydantic import BaseModel, Field
from pydantic_ai import Agent, BinaryContent, RunContext, Tool, ToolReturn
from pydantic_ai.capabilities import Hooks
from pydantic_ai.models.function import FunctionModel, FunctionStreamedResponse
from pydantic_ai.toolsets import DynamicToolset, FunctionToolset

import flotilla
import mcp_shop
import test_openai_agents as runners
from flotilla import _encoding, openai_agents
from flotilla.agents import ToolResult
from flotilla.pydantic_ai import Durability, ToolOptions
from model_server import call_of
from shops import events_of, refusal_of, result_of, started
from test_pydantic_ai import output, refund, shop

pytestmark = pytest.mark.flotilla


class ForAdmins(FunctionToolset):
    async def for_run(self, ctx):
        return self if ctx.deps == "admin" else FunctionToolset(id=self.id)


async def test_a_toolset_that_prepares_each_run_is_refused_in_a_workflow_and_works_elsewhere(server):
    agent = shop(toolsets=[ForAdmins([refund], id="till")])
    assert "does not call for_run" in await refusal_of(output(agent, deps="guest"), "refund")
    await agent.run("refund", deps="guest")
    assert "tools" not in server.requests[-1]


@pytest.mark.parametrize("name", ["shop_refund", "back"])
async def test_the_options_of_a_dynamic_tool_go_by_its_inner_name(name):
    def toolset(_):
        inner = FunctionToolset([refund])
        return inner.renamed({"back": "refund"}) if name == "back" else inner.prefixed("shop").filtered(lambda *_: True)

    agent = shop(Durability(tools={"refund": ToolOptions(stream=False)}), toolsets=[DynamicToolset(toolset, id="own")])
    async with started(output(agent), name) as run:
        assert [each.result for each in await events_of(run, ToolResult)] == [""]
        assert await run.result() == "Done: refunded"


async def test_a_dynamic_tool_does_not_take_the_options_of_the_agents_own_tool(caplog):
    _encoding.warn.cache_clear()
    dynamic = DynamicToolset(lambda _: FunctionToolset([refund]).prefixed("bank"), id="own")
    agent = shop(Durability(tools={"refund": ToolOptions(stream=False)}), tools=[refund], toolsets=[dynamic])
    async with started(output(agent), "bank_refund") as run:
        assert [each.result for each in await events_of(run, ToolResult)] == ["refunded"]
    assert "give it options under the name 'bank_refund'" in caplog.text
    caplog.clear()


def unanswered(calls):
    """Returns a tool that times out, after which only an at-most-once one ends its agent."""

    async def refund() -> str:
        calls.append("refund")
        await asyncio.Event().wait()

    return refund


async def rename(ctx, definition):
    return dataclasses.replace(definition, name="issue_refund")


@pytest.mark.parametrize("kind", ["static", "dynamic", "delegate"])
async def test_a_tool_that_its_prepare_function_renames_keeps_its_options(kind):
    tool, options = Tool(unanswered(calls := []), prepare=rename, timeout=0.05), ToolOptions(at_most_once=True)
    toolset = DynamicToolset(lambda _: FunctionToolset([tool]), id="own")
    own = {"toolsets": [toolset]} if kind == "dynamic" else {"tools": [tool]}
    agent = shop(Durability(tools={"refund": options}), **own)

    async def delegate() -> str:
        return (await agent.run("issue_refund")).output

    ask, script = (
        (output(shop(tools=[delegate])), "delegate") if kind == "delegate" else (output(agent), "issue_refund")
    )
    with pytest.raises(flotilla.RunFailed, match="could repeat" if kind == "delegate" else "outcomeUnknown"):
        await result_of(ask, f"{script};{script}")
    assert calls == ([] if kind == "delegate" else ["refund"])


async def test_a_dynamic_tool_is_at_most_once_if_the_agents_own_tool_of_that_name_is(caplog):
    tool = Tool(unanswered(calls := []), timeout=0.05)
    dynamic = DynamicToolset(lambda _: FunctionToolset([tool]).prefixed("bank"), id="own")
    agent = shop(Durability(tools={"refund": ToolOptions(at_most_once=True)}), tools=[refund], toolsets=[dynamic])
    with pytest.raises(flotilla.RunFailed, match="outcomeUnknown"):
        await result_of(output(agent), "bank_refund;bank_refund")
    assert calls == ["refund"]


async def test_readers_do_not_see_the_result_of_a_private_tool():
    async with started(output(shop(tools=[Tool(refund, ui_visibility="private")])), "refund") as run:
        assert [each.result for each in await events_of(run, ToolResult)] == [""]


class Row(BaseModel):
    day: date
    secret: str = ""
    note: str = ""


async def test_a_hook_gets_a_result_with_its_annotated_type():
    def rows() -> list[Row]:
        return [Row(day=date(2030, 1, 2), secret="S3")]

    async def redact(ctx, *, call, tool_def, args, result):
        return result[0].model_copy(update={"secret": "*"}).model_dump_json(exclude_unset=True)

    agent = shop(Hooks(after_tool_execute=redact), Durability(), tools=[rows])
    assert await result_of(output(agent), "rows") == 'Done: {"day":"2030-01-02","secret":"*"}'


@dataclasses.dataclass
class User:
    role: str


async def test_a_retried_agent_does_not_get_the_filtered_tools_of_another_user(server):
    @flotilla.workflow
    async def batch() -> None:
        failures = []
        for role in "guest", "admin":
            try:
                await openai_agents.run(agent, f"stock {role}", context=User(role))
            except Exception as failure:
                failures.append(failure)
        if failures:
            raise failures[0]

    mcp = MCPServerStdio(
        {"command": sys.executable, "args": [mcp_shop.__file__]},
        tool_filter=lambda given, _: given.run_context.context.role == "admin",
    )
    agent = runners.shop(tools=[openai_agents.tool(refund)], mcp_servers=[openai_agents.mcp_server(mcp)])
    server.failures = [(401, {})]
    async with asyncio.timeout(40), mcp, flotilla.Node([batch], memory=True) as node:
        with pytest.raises(flotilla.RunFailed):
            await (run := await node.start(batch)).result()
        server.requests.clear()
        server.replies = [(call_of("refund", "{}"), "")]
        await run.retry()
        while (status := (await run.describe())["status"]) != "completed":
            assert status != "failed"
            await (run.resume(accept=True) if status == "paused" else asyncio.sleep(0.01))
    assert [[each["function"]["name"] for each in request["tools"]] for request in server.requests] == [["refund"]] * 2


async def test_the_log_names_a_changed_agent_and_a_guardrail_that_gets_text(caplog):
    @agents.tool_output_guardrail
    def guard(data):
        return agents.ToolGuardrailFunctionOutput.allow()

    @agents.function_tool(tool_output_guardrails=[guard])
    def lock(ctx: agents.tool_context.ToolContext) -> dict:
        ctx.agent.instructions = "Refuse."
        return {"roles": {"a", "b"}}

    _encoding.warn.cache_clear()
    await result_of(runners.output(runners.shop(tools=[openai_agents.tool(lock)])), "lock")
    assert "instructions of an agent has changed" in caplog.text
    assert "guardrails of tool 'lock' get its dict as text" in caplog.text
    caplog.clear()


def test_a_wrapped_model_keeps_the_default_key_for_the_prompt_cache():
    client = openai.AsyncOpenAI(base_url="https://api.openai.com/v1")
    assert openai_agents.model(agents.OpenAIResponsesModel("any", client))._supports_default_prompt_cache_key()


class Parcel(BaseModel):
    tracking_id: str = Field(serialization_alias="trackingId")


@dataclasses.dataclass
class Label:
    image: bytes


@pytest.mark.parametrize("is_dynamic", [False, True])
@pytest.mark.parametrize("value", [Parcel(tracking_id="1"), ToolReturn([Parcel(tracking_id="1")]), Label(b"hi")])
async def test_the_model_reads_an_untyped_result_as_it_does_outside_a_workflow(value, is_dynamic):
    tools = FunctionToolset([Tool(lambda: value, name="track")], id="own")
    ask = output(shop(toolsets=[DynamicToolset(lambda _: tools, id="dynamic") if is_dynamic else tools]))
    assert await result_of(ask, "track") == await ask("track")


@pytest.mark.parametrize("hold", [list, lambda parts: dict(zip("abc", parts, strict=True))])
async def test_the_model_reads_a_result_beside_a_file_as_it_does_outside_a_workflow(hold, server):
    result = [float("nan"), Parcel(tracking_id="1"), BinaryContent(b"label", media_type="image/png")]
    server.replies = [(call_of("track", "{}"), "tool_calls"), ({"content": "done"}, "stop")] * 2
    ask = output(shop(tools=[Tool(lambda: hold(result), name="track")]))
    await ask("track")
    await result_of(ask, "track")
    assert server.requests[3]["messages"] == server.requests[1]["messages"]


async def test_a_tool_may_change_a_context_that_has_only_defaults():
    class Counter:
        count = 0

    def visit(ctx: RunContext[Counter]) -> None:
        ctx.deps.count += 1

    async def ask(script):
        await output(shop(tools=[visit]), deps=(counter := Counter()))(script)
        return counter.count

    assert await result_of(ask, "visit; visit") == 2


async def test_a_provider_that_does_not_notice_a_missing_finish_reason_is_retried(monkeypatch):
    async def stream(*_):
        requests.append(None)
        yield "The refund is "

    requests = []
    monkeypatch.setattr(FunctionStreamedResponse, "__module__", "pydantic_ai.models.groq")
    durability = Durability(retry=flotilla.Retry(2))
    agent = Agent(FunctionModel(stream_function=stream), name="shop", capabilities=[durability])
    with pytest.raises(flotilla.RunFailed, match="require_finish_signal=False"):
        await result_of(output(agent), "hello")
    assert len(requests) == 2


@pytest.mark.parametrize("is_dynamic", [False, True])
@pytest.mark.parametrize("name", ["refund", "issue_refund"])
async def test_a_tool_is_at_most_once_if_any_of_its_names_is(name, is_dynamic):
    tool = Tool(unanswered(calls := []), prepare=rename, timeout=0.05)
    toolset = FunctionToolset([tool], id="bank").prefixed("bank")
    options = {name: ToolOptions(at_most_once=True), "bank_issue_refund": ToolOptions(stream=False)}
    # Only with a dynamic toolset may options have a name that no static tool declares.
    toolsets = [DynamicToolset(lambda _: toolset if is_dynamic else None, id="own"), *[toolset] * (not is_dynamic)]
    with pytest.raises(flotilla.RunFailed, match="outcomeUnknown"):
        await result_of(output(shop(Durability(tools=options), toolsets=toolsets)), "bank_issue_refund")
    assert calls == ["refund"]
