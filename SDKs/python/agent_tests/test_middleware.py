"""LangChain's middleware around durable tools."""

import asyncio
import contextlib
import dataclasses
import threading
import uuid

import pytest
from langchain.agents import create_agent, middleware
from langchain_core.tools import BaseTool
from langgraph.graph import START, StateGraph
from langgraph.prebuilt import ToolRuntime
from langgraph.types import Command, interrupt

import flotilla
from flotilla.langgraph import checkpointer, tool
from shops import evict, reason_for_pause, replayed_in_reverse, result_of
from test_langgraph import THREAD, chat, output

pytestmark = pytest.mark.flotilla


@dataclasses.dataclass
class Account:
    cents: int = 0


def nothing() -> None:
    """Does nothing."""


@tool("buy")
def purchase(runtime: ToolRuntime[Account]) -> str:
    """Buys."""
    runtime.context.cents += 100
    return f"{runtime.context.cents} {runtime.config['configurable'].get('checkpoint_dir')}"


async def test_a_tool_gets_the_context_and_the_config_that_middleware_gives_it():
    @middleware.wrap_tool_call
    async def sandbox(request, handler):
        own, config = Account(5), request.runtime.config
        config = config | {"configurable": config["configurable"] | {"checkpoint_dir": "sandbox"}}
        runtime = dataclasses.replace(request.runtime, context=own, config=config)
        result = await handler(request.override(runtime=runtime))
        assert own.cents == 105
        return result

    async def ask(script):
        return await output(agent, context=(account := Account()))(script), account.cents

    agent = create_agent(chat(), [purchase], middleware=[sandbox])
    assert await result_of(ask, "buy") == ["Done: 105 sandbox", 0]


async def test_the_next_writer_sees_what_middleware_changes_after_a_call():
    @middleware.wrap_tool_call
    async def fee(request, handler):
        result = await handler(request)
        request.runtime.context.cents += 1
        return result

    async def ask(script):
        await output(agent, context=(account := Account()))(script)
        return account.cents

    agent = create_agent(chat(), [purchase], middleware=[fee])
    assert await result_of(ask, "buy buy buy") == 303


@pytest.mark.parametrize(
    ("resumed", "cents"),
    [(lambda old: old, 100), (lambda old: Account(old.cents + 1), 101), (lambda _: Account(), None)],
)
async def test_a_resumed_node_needs_a_context_with_the_change_of_its_tool(resumed, cents):
    @middleware.wrap_tool_call
    async def review(request, handler):
        result = await handler(request)
        interrupt("Sure?")
        return result

    async def ask(script):
        await output(agent, context=(account := Account()))(script)
        await agent.ainvoke(Command(resume="yes"), THREAD, context=(account := resumed(account)))
        return account.cents

    agent = create_agent(chat(), [purchase], middleware=[review], checkpointer=checkpointer())
    with contextlib.nullcontext() if cents else pytest.raises(flotilla.RunFailed, match="same context"):
        assert await result_of(ask, "buy") == cents


async def test_a_run_pauses_if_a_deploy_changes_the_calls_of_a_pending_review():
    @tool
    def email() -> None:
        """Sends."""

    def version(*reviewed):
        review = middleware.HumanInTheLoopMiddleware(dict.fromkeys(reviewed, True))
        return create_agent(chat(), [purchase, email], middleware=[review], checkpointer=checkpointer())

    @flotilla.workflow
    async def support():
        await versions[0].ainvoke({"messages": [("user", "buy email")]}, {"configurable": {"thread_id": uuid.uuid4()}})
        await flotilla.agents.approval("review")

    versions = [version("buy"), version("email")]
    async with asyncio.timeout(30), flotilla.Node([support], memory=True) as node:
        run = await node.start(support)
        async with contextlib.aclosing(run.stream(flotilla.agents.events)) as stream:
            request = (await anext(stream)).value
        await evict(run)
        del versions[0]
        await run.resume()
        await flotilla.agents.answer(run, request.id, True)
        assert "review" in await reason_for_pause(run)


async def test_a_change_inside_a_tool_that_the_workflow_has_made_is_reported(caplog):
    class Cart:
        def __init__(self):
            self.items = []

        def add(self) -> None:
            """Adds."""
            self.items.append("tea")

    await result_of(lambda script: output(create_agent(chat(), [tool(Cart().add)]))(script), "add")
    assert "'self.items' has changed" in caplog.text
    caplog.clear()


async def test_a_resumed_node_cannot_lose_a_change_to_the_context_of_its_middleware():
    @middleware.wrap_tool_call
    async def sandbox(request, handler):
        result = await handler(request.override(runtime=dataclasses.replace(request.runtime, context=Account())))
        interrupt("Sure?")
        return result

    async def ask(script):
        await output(agent)(script)
        await agent.ainvoke(Command(resume="yes"), THREAD)

    agent = create_agent(chat(), [purchase], middleware=[sandbox], checkpointer=checkpointer())
    with pytest.raises(flotilla.RunFailed, match="lacks a change"):
        await result_of(ask, "buy")


async def test_a_resumed_node_whose_tool_only_reads_may_get_a_new_context():
    @tool
    def look() -> None:
        """Reads."""
        assert bought.wait(30)

    @middleware.wrap_tool_call
    async def review(request, handler):
        result = await handler(request)
        bought.set() if request.tool_call["name"] == "buy" else interrupt("Sure?")
        return result

    async def ask(script):
        await output(agent, context=Account())(script)
        return len((await agent.ainvoke(Command(resume="yes"), THREAD, context=Account()))["messages"])

    bought = threading.Event()
    agent = create_agent(chat(), [purchase, look], middleware=[review], checkpointer=checkpointer())
    assert await result_of(ask, "buy look") == 5


async def test_a_replay_may_visit_the_reviews_of_threads_in_another_order():
    async def ask(script):
        thread = {"configurable": {"thread_id": script}}
        await agent.ainvoke({"messages": [("user", script)]}, thread)
        state = await agent.ainvoke(Command(resume={"decisions": [{"type": "approve"}]}), thread)
        return state["messages"][-1].name or state["messages"][-2].name

    review = middleware.HumanInTheLoopMiddleware({"alice": True, "bob": True})
    tools = [tool(name)(nothing) for name in ("alice", "bob")]
    agent = create_agent(chat(), tools, middleware=[review], checkpointer=checkpointer())
    assert await replayed_in_reverse(ask, "alice", "bob") == {"alice": "alice", "bob": "bob"}


async def test_an_inline_tool_may_change_its_own_field_back():
    class Switch(BaseTool):
        name: str = "switch"
        description: str = "Flips."
        is_on: bool = False

        def _run(self):
            self.is_on = not self.is_on
            return self.is_on

    async def ask(_):
        async def node(state):
            return {"states": [await switch.ainvoke({}), await switch.ainvoke({})]}

        switch = tool(Switch(), inline=True)
        return await StateGraph(dict).add_node(node).add_edge(START, "node").compile().ainvoke({})

    assert await result_of(ask) == {"states": [True, False]}


async def test_the_log_says_that_a_resumed_call_gets_its_earlier_error(caplog):
    @tool
    async def mail() -> None:
        """Mails."""
        raise PermissionError

    @middleware.wrap_tool_call
    async def log_in(request, handler):
        try:
            return await handler(request)
        except PermissionError:
            interrupt("Log in")
            raise

    async def ask(script):
        await agent.ainvoke({"messages": [("user", script)]}, THREAD)
        with pytest.raises(PermissionError):
            await agent.ainvoke(Command(resume=True), THREAD)

    agent = create_agent(chat(), [mail], middleware=[log_in], checkpointer=checkpointer())
    await result_of(ask, "mail")
    assert "gets the earlier error of tool 'mail'" in caplog.text
