"""A framework's own settings keep their effect in a workflow, or are refused."""

import asyncio
import contextlib
import dataclasses
import datetime
import decimal
import sys
import zoneinfo

import agents
import httpx
import pydantic
import pytest
from fastmcp.client.transports import StdioTransport
from langchain.agents import create_agent
from langchain_core.language_models import FakeListChatModel
from langchain_core.runnables import RunnableConfig
from langchain_core.tools import StructuredTool
from langgraph.config import get_stream_writer
from langgraph.graph import START, StateGraph
from langgraph.prebuilt import ToolRuntime
from langgraph.types import Command, RetryPolicy
from pydantic_ai import Agent, ConcurrencyLimiter, DeferredToolRequests, RunContext, Tool
from pydantic_ai.capabilities import ModelFallback
from pydantic_ai.mcp import MCPToolset
from pydantic_ai.models.function import FunctionModel

import flotilla
import mcp_shop
import test_langgraph as graphs
import test_openai_agents as runners
import test_pydantic_ai as typed
from flotilla import langgraph, openai_agents
from flotilla.langgraph import tool
from flotilla.openai_agents import model
from flotilla.pydantic_ai import Durability, ToolOptions
from model_server import call_of
from shops import events_of, evict, reason_for_pause, refusal_of, result_of

pytestmark = pytest.mark.flotilla


@pytest.mark.parametrize("limit", [{"max_concurrency": 1}, {"max_tool_concurrency": ConcurrencyLimiter(1)}])
async def test_a_limit_that_runs_would_share_is_refused(limit):
    assert "queue" in await refusal_of(typed.output(typed.shop(**limit)), "hi")


async def test_a_handler_in_a_step_cannot_change_the_dependencies():
    @dataclasses.dataclass
    class Seen:
        kinds: list[str]

    async def handler(ctx, events):
        ctx.deps.kinds += [each.event_kind async for each in events]

    agent = Agent("openai-chat:mock", name="shop", capabilities=[Durability(event_stream_handler=handler)])
    with pytest.raises(flotilla.RunFailed, match=r"'kinds' of ctx\.deps"):
        await result_of(lambda script: agent.run(script, deps=Seen([])), "hi")


async def test_a_tool_cannot_change_the_metadata():
    async def flag(ctx: RunContext[None]) -> None:
        ctx.metadata["escalate"] = True

    agent = typed.shop(tools=[flag])
    with pytest.raises(flotilla.RunFailed, match=r"'escalate' of ctx\.metadata"):
        await result_of(lambda script: agent.run(script, metadata={"escalate": False}), "flag")


async def test_the_output_type_of_one_run_takes_its_approvals():
    async def refund() -> None: ...

    async def ask(script):
        return len((await agent.run(script, output_type=[str, DeferredToolRequests])).output.approvals)

    agent = typed.shop(tools=[Tool(refund, requires_approval=True)])
    assert await result_of(ask, "refund") == 1


async def test_a_named_model_comes_from_the_runs_provider(server):
    class Gateway(agents.OpenAIProvider):
        def get_model(self, name):
            return super().get_model(f"private-{name}")

    await result_of(runners.output(runners.shop(), run_config=agents.RunConfig(model_provider=Gateway())), "hi")
    assert [each["model"] for each in server.requests] == ["private-mock"]


async def test_a_response_that_fails_on_the_server_is_retried_until_it_is_rejected(server):
    server.codes = ["server_error", "invalid_prompt"]
    agent = agents.Agent(name="shop", model=model(agents.OpenAIProvider(use_responses=True).get_model("mock")))
    with pytest.raises(flotilla.RunFailed, match="invalid_prompt"):
        await result_of(runners.output(agent), "hi")
    assert len(server.requests) == 2


@pytest.mark.parametrize("hints", [{}, {"return": Command}])
async def test_a_step_inside_a_node_cannot_return_a_command(hints):
    async def route(state):
        return Command(goto="ship")

    async def node(state):
        return await flotilla.step(route)(state)

    route.__annotations__ = hints
    builder = StateGraph(dict).add_node("route", node).add_node("ship", lambda state: state)
    with pytest.raises(flotilla.RunFailed, match="build the Command"):
        await result_of(graphs.output(builder.add_edge(START, "route").compile()))


async def test_a_tool_may_write_to_the_graphs_custom_stream():
    @tool
    async def report(runtime: ToolRuntime) -> str:
        """Reports."""
        runtime.stream_writer("half")
        get_stream_writer()("all")
        return "reported"

    async def ask(script):
        parts = agent.astream({"messages": [("user", script)]}, stream_mode=["custom", "values"])
        return [part async for _, part in parts][-1]["messages"][-1].content

    agent = create_agent(graphs.chat(), [report])
    assert await result_of(ask, "report") == "Done: reported"


async def test_a_tool_cannot_change_the_configuration():
    @tool
    async def note(config: RunnableConfig) -> None:
        """Notes."""
        config["configurable"]["notes"].append(1)

    with pytest.raises(flotilla.RunFailed, match="'notes'"):
        await result_of(lambda _: note.ainvoke({}, {"configurable": {"notes": []}}))


async def test_the_default_retry_policy_of_a_node_sees_the_status_of_a_tools_error():
    @tool
    async def fetch() -> int:
        """Fetches."""
        response = httpx.Response(statuses.pop(), request=httpx.Request("GET", "http://127.0.0.1"))
        return response.raise_for_status().status_code

    async def node(state):
        return {"status": await fetch.ainvoke({})}

    statuses, builder = [200, 503], StateGraph(dict).add_node(node, retry_policy=RetryPolicy())
    graph = builder.add_edge(START, "node").compile()
    assert await result_of(lambda _: graph.ainvoke({})) == {"status": 200}


async def test_a_request_for_several_choices_is_not_streamed(server):
    await result_of(graphs.chat().bind(n=2).ainvoke, "hi")
    assert not server.requests[0].get("stream")


async def test_a_cancellation_ends_a_request_whose_client_has_swallowed_it():
    class Stubborn(FakeListChatModel):
        async def _agenerate(self, *args, **kwargs):
            has_started.set()
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.Event().wait()
            await asyncio.Event().wait()

    @flotilla.workflow
    async def support() -> None:
        await chat.ainvoke("hi")

    has_started, chat = asyncio.Event(), langgraph.model(Stubborn(responses=[]), stream=False)
    async with flotilla.Node([support], memory=True) as node:
        run = await node.start(support)
        await has_started.wait()
        await run.cancel()
        with pytest.raises(flotilla.RunCancelled):
            await run.result(timeout=8)


async def test_a_replay_needs_no_key_and_writes_no_edited_prompt_to_the_session(monkeypatch):
    @flotilla.workflow
    async def chat() -> None:
        items = [{"role": "system", "content": prompts[-1]}, {"role": "user", "content": "hi"}]
        await openai_agents.run(runners.shop(), items, session=openai_agents.session(memory))
        await flotilla.agents.approval("end")

    prompts = ["Be brief."]
    with contextlib.closing(agents.SQLiteSession("ann")) as memory:
        async with asyncio.timeout(30), flotilla.Node([chat], memory=True) as node:
            (request,) = await events_of(run := await node.start(chat), flotilla.agents.ApprovalRequest, 1)
            before = await memory.get_items()
            await evict(run)
            prompts.append("Be kind.")
            monkeypatch.delenv("OPENAI_API_KEY")
            await run.resume()
            await flotilla.agents.answer(run, request.id, True)
            await run.result(timeout=8)
        assert await memory.get_items() == before


@pytest.mark.parametrize("mistake", ["session", "file"])
async def test_a_delegates_mistake_pauses_the_run_instead_of_becoming_text(mistake, tmp_path, caplog):
    def instructions(context, agent):
        return (tmp_path / "prompt").write_text("Be brief.") and "Be brief."

    @flotilla.workflow
    async def support() -> None:
        await openai_agents.run(runners.shop(tools=[delegate]), "expert")

    with contextlib.closing(agents.SQLiteSession("ann")) as memory:
        expert = runners.shop(instructions=instructions if mistake == "file" else None)
        delegate = expert.as_tool("expert", "Asks.", session=memory if mistake == "session" else None)
        async with asyncio.timeout(30), flotilla.Node([support], memory=True) as node:
            reason = await reason_for_pause(await node.start(support))
    caplog.clear()
    assert ("session" if mistake == "session" else "instructions") in reason


async def test_the_plain_runner_refuses_a_model_without_a_wrapper(server):
    reason = await refusal_of(lambda script: agents.Runner.run(agents.Agent(name="guard", model="mock"), script))
    assert ("openai_agents.model" in reason, server.requests) == (True, [])


async def test_a_huge_integer_passes_between_the_model_and_a_tool(server):
    async def count(number: int) -> int:
        return number

    server.replies = [(call_of("count", f'{{"number": {2**70}}}'), "")]
    assert await result_of(runners.output(runners.shop(tools=[openai_agents.tool(count)])), "count") == f"Done: {2**70}"


async def test_a_dict_that_would_come_back_as_a_file_is_refused():
    async def fetch() -> list[dict[str, str]]:
        return [{"kind": "binary", "data": "aGk=", "media_type": "text/plain", "owner": "ann"}]

    with pytest.raises(flotilla.RunFailed, match="as a file"):
        await result_of(typed.output(typed.shop(tools=[fetch])), "fetch")


async def test_an_agent_that_a_workflow_enters_leaves_its_toolsets_to_the_steps():
    async def ask(script):
        async with agent:
            return (await agent.run(script)).output

    agent = typed.shop(toolsets=[MCPToolset(StdioTransport(sys.executable, [mcp_shop.__file__]), id="mcp")])
    assert await result_of(ask, "hi") == "Done: "


async def test_a_tools_timeout_does_not_include_its_wait_for_the_contexts_lock():
    @dataclasses.dataclass
    class Desk:
        lock: asyncio.Lock

    def declare(name):
        async def work() -> str:
            await asyncio.sleep(0.2)
            return "ok"

        return openai_agents.tool(agents.function_tool(work, name_override=name, timeout=3))

    @flotilla.workflow
    async def shop() -> str:
        return await runners.output(agent, context=Desk(asyncio.Lock()))(" ".join(names))

    agent = runners.shop(tools=[*map(declare, names := [f"t{number}" for number in range(16)])])
    async with asyncio.timeout(60), flotilla.Node([shop], memory=True) as node:
        assert (await (await node.start(shop)).result()).count("ok") == len(names)


async def test_a_result_keeps_a_type_that_prints_like_its_json():
    def price() -> decimal.Decimal:
        return decimal.Decimal("19.90")

    agent = runners.shop(tools=[openai_agents.tool(price)])

    async def ask(script):
        return type((await openai_agents.run(agent, script)).new_items[1].output).__name__

    assert await result_of(ask, "price") == "Decimal"


async def test_each_attempt_of_a_tool_gets_its_arguments_as_the_model_sent_them(server):
    seen = []

    async def send(to: list[str]) -> None:
        seen.append([*to])
        to.pop()
        assert len(seen) > 1

    agent = typed.shop(Durability(tools={"send": ToolOptions(retry=flotilla.Retry(2))}), tools=[send])
    server.replies = [(call_of("send", '{"to": ["a", "b"]}'), "")]
    await result_of(typed.output(agent), "hi")
    assert seen == [["a", "b"]] * 2


async def test_a_model_by_name_gets_the_default_settings_of_that_name(server):
    await agents.Runner.run(agents.Agent(name="shop", model="gpt-5.4"), "hi")
    await result_of(runners.output(agents.Agent(name="shop", model=model("gpt-5.4", stream=False))), "hi")
    assert server.requests[0] == server.requests[1]
    assert "verbosity" in str(server.requests[0])


class Invoice(pydantic.BaseModel):
    due: datetime.datetime


@pytest.mark.parametrize("kind", [Invoice, dict])
async def test_a_result_with_a_time_zone_keeps_its_type(kind):
    def bill() -> kind:
        return result

    async def ask(script):
        return (await openai_agents.run(agent, script)).new_items[1].output == result

    result = kind(due=datetime.datetime(2027, 1, 2, tzinfo=datetime.UTC))
    agent = runners.shop(tools=[openai_agents.tool(bill)])
    assert await result_of(ask, "bill")


async def test_the_model_reads_an_error_of_flotilla_that_is_not_fatal():
    def find() -> None:
        raise flotilla.NotFound("no such order")

    assert "error" in await result_of(runners.output(runners.shop(tools=[openai_agents.tool(find)])), "find")


async def test_a_fallback_follows_a_model_whose_attempts_time_out():
    async def stall(messages, info):
        await asyncio.Event().wait()

    durability = Durability(retry=flotilla.Retry(1, attempt_timeout=3), stream=False)
    agent = Agent(FunctionModel(stall), name="shop", capabilities=[ModelFallback("openai-chat:spare"), durability])
    assert await result_of(typed.output(agent), "hi") == "Done: "


def test_a_model_cannot_have_a_heartbeat_timeout():
    with pytest.raises(flotilla.InvalidInput, match="attempt_timeout"):
        Durability(retry=flotilla.Retry(2, heartbeat_timeout=5))


@pytest.mark.parametrize("wrap", [tool, openai_agents.tool])
def test_a_wrapped_tool_keeps_its_options_if_it_is_wrapped_again(wrap):
    def secret() -> None:
        """Hides."""

    wrapped = wrap(secret, stream=False)
    assert wrap(wrapped) is wrapped
    with pytest.raises(flotilla.InvalidInput, match="wrapped already"):
        wrap(wrapped, at_most_once=True)


async def test_the_metadata_of_a_tool_do_not_decide_whether_it_is_wrapped():
    def first() -> bool:
        """Tells where it runs."""
        return flotilla.in_workflow()

    wrapped, other = tool(first), StructuredTool.from_function(first, name="other")
    other.metadata, wrapped.metadata = wrapped.metadata, {"team": "billing"}
    agent = create_agent(graphs.chat(), [wrapped, tool(other, at_most_once=True)])
    assert await result_of(graphs.output(agent), "first") == "Done: false"
    assert await result_of(graphs.output(agent), "other") == "Done: false"
    agent = create_agent(graphs.chat(), [tool(wrapped.model_copy(update={"metadata": {}}))])
    assert await result_of(graphs.output(agent), "first") == "Done: false"


@pytest.mark.parametrize("wrap", [graphs.output, runners.output])
async def test_a_file_name_that_is_not_utf8_does_not_end_the_agent(wrap):
    def find() -> str:
        """Finds."""
        return "caf\udce9"

    is_graph = wrap is graphs.output
    agent = create_agent(graphs.chat(), [tool(find)]) if is_graph else runners.shop(tools=[openai_agents.tool(find)])
    assert await result_of(wrap(agent), "find") == "Done: caf\ufffd"


async def test_a_result_whose_json_masks_a_secret_does_not_come_back_with_the_mask():
    def login() -> pydantic.SecretStr:
        return pydantic.SecretStr("hunter2")

    async def ask(script):
        return type((await openai_agents.run(agent, script)).new_items[1].output).__name__

    agent = runners.shop(tools=[openai_agents.tool(login)])
    assert await result_of(ask, "login") == "str"


@pytest.mark.parametrize(
    "result", [{"tags": {"a", "b"}}, Invoice(due=datetime.datetime(2027, 1, 2, tzinfo=zoneinfo.ZoneInfo("Asia/Tokyo")))]
)
async def test_a_result_whose_text_a_replay_would_change_becomes_that_text(result):
    def find() -> type(result):
        return result

    async def ask(script):
        return (await openai_agents.run(agent, script)).new_items[1].output == str(result)

    agent = runners.shop(tools=[openai_agents.tool(find)])
    assert await result_of(ask, "find")
