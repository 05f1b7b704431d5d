"""What no layer of a framework may do: hide an error of the engine, or abort a tool because another has failed."""

import asyncio
from typing import Any

import agents
import pydantic_ai
import pytest
from langchain.agents import create_agent, middleware
from langgraph.graph import START, StateGraph
from langgraph.types import RetryPolicy
from pydantic_ai.capabilities import AbstractCapability

import flotilla
import test_langgraph as graphs
import test_openai_agents as runners
import test_pydantic_ai as typed
from flotilla import langgraph, openai_agents
from flotilla.agents import ApprovalRequest, Text, ToolResult, approval
from flotilla.pydantic_ai import Durability, ToolOptions
from model_server import ModelServer
from shops import SHOPS, Ask, events_of, started

pytestmark = pytest.mark.flotilla


class Till:
    def __init__(self) -> None:
        self.log: list[str] = []
        self.began, self.may_end = asyncio.Event(), asyncio.Event()

        # The mock passes this name as each argument, which makes it a delegate's script.
        async def A1(order: str) -> str:
            """Pays."""
            self.log.append("began")
            self.began.set()
            if self.log == ["began"]:
                await self.may_end.wait()
            self.log.append("paid")
            return "paid"

        self.pay = A1


class Forgiving(AbstractCapability[Any]):
    async def on_tool_execute_error(self, ctx: Any, **details: Any) -> str:
        return "failed"


def node_of(call: Any, **options: Any) -> Ask:
    async def node(state: Any) -> None:
        await call("A1")

    graph = StateGraph(dict).add_node(node, **options).add_edge(START, "node").compile()
    return lambda _: graph.ainvoke({})


def layered(layer: str, pay: Any, at_most_once: bool = True) -> Ask:
    tool = langgraph.tool(pay, at_most_once=at_most_once)
    durability = Durability(tools={"A1": ToolOptions(at_most_once=at_most_once)})
    retry = RetryPolicy(initial_interval=0.01, jitter=False)

    def runner(**options: Any) -> Any:
        return runners.shop(tools=[openai_agents.tool(agents.function_tool(pay, **options), at_most_once=at_most_once)])

    return {
        "middleware": lambda: graphs.output(
            create_agent(graphs.chat(), [tool], middleware=[middleware.ToolRetryMiddleware()])
        ),
        "handle_tool_errors": lambda: graphs.output(graphs.graph_with(tool)),
        "with_retry": lambda: tool.with_retry(wait_exponential_jitter=False).ainvoke,
        "with_fallbacks": lambda: tool.with_fallbacks([tool]).ainvoke,
        "retried step": lambda: node_of(flotilla.step(pay, at_most_once=True), retry_policy=retry),
        "as_tool": lambda: runners.output(runners.shop(tools=[runner().as_tool("A1", "Asks.")])),
        "error hook": lambda: typed.output(typed.shop(Forgiving(), durability, tools=[pay])),
        "langgraph": lambda: node_of(tool.ainvoke, timeout=0.3, retry_policy=retry),
        "openai-agents": lambda: runners.output(runner(timeout=0.3)),
        "pydantic-ai": lambda: typed.output(typed.shop(durability, tools=[pydantic_ai.Tool(pay, timeout=0.01)])),
        "attempt_timeout": lambda: graphs.output(
            graphs.graph_with(langgraph.tool(pay, at_most_once=True, retry=flotilla.Retry(1, attempt_timeout=0.3)))
        ),
    }[layer]()


@pytest.mark.parametrize(
    "layer",
    ["middleware", "handle_tool_errors", "with_retry", "with_fallbacks", "retried step", "as_tool", "error hook"],
)
async def test_an_unknown_outcome_ends_the_agent_but_not_the_next_one(layer: str) -> None:
    ask = layered(layer, (till := Till()).pay)
    other = SHOPS["langgraph"]()

    async def careful(script: str) -> Any:
        try:
            return await ask(script)
        except flotilla.OutcomeUnknown:
            return ["unknown", await other("hello")]

    async with started(careful, "A1;A1") as run:
        await till.began.wait()
        await run._session.crash(1)
        await run._session.restart(1)
        assert await run.result(timeout=30) == ["unknown", "Done: "]
    assert till.log == ["began"]


async def test_a_result_that_cannot_be_recorded_is_not_retried() -> None:
    calls = []

    async def A1() -> str:
        """Reads."""
        calls.append(1)
        return "x" * 5_000_000

    async with started(layered("middleware", A1, at_most_once=False), "A1") as run:
        with pytest.raises(flotilla.RunFailed, match="resultTooLarge"):
            await run.result(timeout=30)
    assert calls == [1]


@pytest.mark.parametrize("layer", [*SHOPS, "attempt_timeout"])
async def test_a_timeout_leaves_the_outcome_of_an_at_most_once_tool_unknown(layer: str) -> None:
    async with started(layered(layer, (till := Till()).pay), "A1;A1") as run:
        with pytest.raises(flotilla.RunFailed, match="outcomeUnknown"):
            await run.result(timeout=30)
    assert till.log == ["began"]


@pytest.mark.parametrize("layer", SHOPS)
async def test_another_tool_may_run_again_after_a_timeout(layer: str) -> None:
    async with started(layered(layer, (till := Till()).pay, at_most_once=False), "A1;A1") as run:
        await run.result(timeout=30)
    assert till.log == ["began", "began", "paid"]


@pytest.mark.parametrize("name", SHOPS)
async def test_the_workflow_can_interrupt_a_tool(name: str) -> None:
    ask = SHOPS[name]((till := Till()).pay, at_most_once=True)

    async def impatient(script: str) -> bool:
        task = asyncio.create_task(ask(script))
        await flotilla.Signal("stop").receive()
        task.cancel()
        await asyncio.wait([task])
        return task.cancelled()

    async with started(impatient, "A1") as run:
        await till.began.wait()
        await run.signal("stop", None)
        assert await run.result(timeout=30) is True
    assert till.log == ["began"]


@pytest.mark.parametrize("name", SHOPS)
@pytest.mark.parametrize(("end", "payer"), [("cancel", "delegate"), ("fail", "delegate"), ("fail", "step")])
async def test_a_running_tool_outlasts_the_end_of_its_sibling(name: str, end: str, payer: str) -> None:
    till = Till()
    inner = SHOPS[name](till.pay, at_most_once=True) if payer == "delegate" else flotilla.step(till.pay)

    async def pay() -> None:
        await inner("A1;A1")
        await flotilla.Signal("never").receive()

    async def wait() -> None:
        try:
            await flotilla.Signal("fail").receive()
            # The OpenAI SDK gives any error to the model that is not fatal.
            raise (flotilla.WrongState if name == "openai-agents" else flotilla.Rejected)("no")
        finally:
            await flotilla.checkpoint("ended", True)

    async with started(SHOPS[name](pay, wait, inline=True), "pay wait") as run:
        await till.began.wait()
        await (run.cancel() if end == "cancel" else run.signal("fail", None))
        await (run.checkpoint("ended") if end == "cancel" else events_of(run, ToolResult, 1))
        # This write follows the turn in which the framework has cancelled its tasks.
        await run.signal("unused", None)
        till.may_end.set()
        with pytest.raises(flotilla.RunCancelled if end == "cancel" else flotilla.RunFailed):
            await run.result(timeout=30)
    assert till.log == ["began", "paid"]


@pytest.mark.parametrize("layer", ["retry", "fallback", "own"])
async def test_middleware_cannot_turn_a_cancellation_into_an_answer(layer: str, server: ModelServer) -> None:
    @middleware.wrap_model_call
    async def again(request: Any, handler: Any) -> Any:
        try:
            return await handler(request)
        except Exception:
            return await handler(request)

    layers = {"retry": middleware.ModelRetryMiddleware(), "fallback": middleware.ModelFallbackMiddleware(graphs.chat())}
    ask, server.stalls = graphs.output(create_agent(graphs.chat(), middleware=[layers.get(layer, again)])), True
    answers = []

    async def noted(script: str) -> None:
        answers.append(await ask(script))

    async with started(noted, "hello") as run:
        await events_of(run, Text, 1)
        await run.cancel()
        with pytest.raises(flotilla.RunCancelled):
            await run.result(timeout=30)
    assert (answers, len(server.requests)) == ([], 1)


async def test_a_cancelled_node_may_use_models_and_agents_as_cleanup(server: ModelServer) -> None:
    chat, ask = graphs.chat(), SHOPS["langgraph"]()

    async def polite(name: str) -> None:
        try:
            await approval(name)
        except flotilla.RunCancelled:
            await ask("goodbye")
            await chat.ainvoke("goodbye")
            raise

    async with started(node_of(polite)) as run:
        await events_of(run, ApprovalRequest, 1)
        await run.cancel()
        with pytest.raises(flotilla.RunCancelled):
            await run.result(timeout=30)
    assert len(server.requests) == 2


async def test_the_reader_of_a_graph_is_no_part_of_its_run() -> None:
    async def lose(_: str) -> None:
        raise flotilla.OutcomeUnknown("lost")

    graph, failing = graphs.graph_with(), node_of(lose)

    async def read(script: str) -> Any:
        async for _ in graph.astream({"messages": [("user", script)]}, graphs.THREAD):
            break
        with pytest.raises(flotilla.OutcomeUnknown):
            await failing(script)
        return await graphs.output(graph)(script)

    async with started(read, "hello") as run:
        assert await run.result(timeout=30) == "Done: "


@pytest.mark.parametrize("name", SHOPS)
async def test_an_inline_tool_may_handle_its_own_unknown_outcome(name: str) -> None:
    step = flotilla.step((till := Till()).pay, at_most_once=True)

    async def pay() -> str:
        try:
            return await step("A1")
        except flotilla.OutcomeUnknown:
            return "checked"

    async with started(SHOPS[name](pay, inline=True), "pay") as run:
        await till.began.wait()
        await run._session.crash(1)
        await run._session.restart(1)
        assert await run.result(timeout=30) == "Done: checked"


@pytest.mark.parametrize("shop", SHOPS.values())
async def test_a_tool_that_is_interrupted_while_its_result_is_emitted_does_not_run_again(shop, monkeypatch):
    async def charge() -> str:
        charges.append(1)
        return "charged"

    async def slow_emit(event):
        await emit(event)
        if isinstance(event, flotilla.agents.ToolResult) and not is_emitting.is_set():
            is_emitting.set()
            await asyncio.Event().wait()

    @flotilla.step
    async def flaky() -> None:
        await is_emitting.wait()
        if errors:
            raise errors.pop()

    @flotilla.workflow(strict=True)
    async def both() -> str:
        answer = asyncio.create_task(ask("charge"))
        try:
            await flaky()
        except Exception:
            answer.cancel()
            await asyncio.wait([answer])
            raise
        return await answer

    ask, charges, errors, is_emitting, emit = (
        shop(charge),
        [],
        [ValueError()],
        asyncio.Event(),
        flotilla.agents.events.emit,
    )
    monkeypatch.setattr(flotilla.agents.events, "emit", slow_emit)
    async with asyncio.timeout(30), flotilla.Node([both], memory=True) as node:
        run = await node.start(both)
        with pytest.raises(flotilla.RunFailed):
            await run.result()
        await run.retry()
        assert await run.result() == "Done: charged"
    assert charges == [1]
