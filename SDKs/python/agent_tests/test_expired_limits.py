"""An operator continues a run that a framework's own time limit has failed."""

import asyncio
import itertools

import agents
import pytest
from langgraph.graph import START, StateGraph
from langgraph.types import RetryPolicy

import flotilla
import test_openai_agents as runners
import test_pydantic_ai as typed
from flotilla import langgraph, openai_agents
from shops import deployed

pytestmark = pytest.mark.flotilla

LIMIT = 1.5


def graph_of(charge, **options):
    async def pay(_):
        await wrapped.ainvoke({})

    wrapped = langgraph.tool(charge)
    return StateGraph(dict).add_node(pay, **options).add_edge(START, "pay").compile()


def of_node(charge, **options):
    graph = graph_of(charge, timeout=LIMIT, **options)
    return lambda: graph.ainvoke({})


def of_retried_node(charge):
    return of_node(charge, retry_policy=RetryPolicy(max_attempts=2, initial_interval=0.01, retry_on=Exception))


def of_graph_step(charge):
    (graph := graph_of(charge)).step_timeout = LIMIT
    return lambda: graph.ainvoke({})


def of_pydantic_run(charge):
    agent = typed.shop(tools=[charge])
    return lambda: agent.run("charge", timeout=LIMIT)


def of_openai_tool(charge):
    declared = agents.function_tool(charge, timeout=LIMIT, timeout_behavior="raise_exception")
    agent = runners.shop(tools=[openai_agents.tool(declared)])
    return lambda: openai_agents.run(agent, "charge")


@pytest.mark.parametrize(
    ("limited", "is_forked"),
    [
        *itertools.product([of_node, of_retried_node, of_openai_tool], [False, True]),
        # These two compute their deadlines from the clock.
        (of_graph_step, True),
        (of_pydantic_run, False),
    ],
)
async def test_a_retry_or_a_fork_redoes_the_call_that_a_limit_has_interrupted(limited, is_forked):
    async def charge() -> str:
        """Hangs until it is fixed."""
        if is_broken:
            await asyncio.Event().wait()
        calls.append("charge")
        return "paid"

    @flotilla.workflow
    async def flow() -> None:
        await ask()

    ask, is_broken, calls = limited(charge), True, []
    async with asyncio.timeout(30), flotilla.Node([flow], memory=True) as node:
        with pytest.raises(flotilla.RunFailed):
            await (run := await node.start(flow)).result()
        is_broken = False
        if is_forked:
            run = await run.fork("tool:charge")
        else:
            await run.retry()
        await run.result()
    assert calls == ["charge"]


@pytest.mark.parametrize("is_forked", [False, True])
async def test_a_retry_or_a_fork_redoes_the_request_that_a_models_timeout_has_interrupted(is_forked, server):
    @flotilla.workflow
    async def flow() -> str:
        return (await openai_agents.run(agent, "hello")).final_output

    agent, server.stalls = runners.shop(model_settings=agents.ModelSettings(timeout=LIMIT)), True
    async with asyncio.timeout(30), flotilla.Node([flow], memory=True) as node:
        with pytest.raises(flotilla.RunFailed):
            await (run := await node.start(flow)).result()
        server.stalls = False
        if is_forked:
            run = await run.fork("model")
        else:
            await run.retry()
        assert await run.result() == "Done: "


async def test_a_deploy_may_remove_the_timeout_that_a_past_call_has_reached():
    async def charge() -> str:
        """Hangs."""
        await asyncio.Event().wait()

    async def body(settings, wait):
        answer = (await openai_agents.run(shops[settings["limit"]], "charge")).final_output
        await wait()
        return [answer]

    tools = {each: openai_agents.tool(agents.function_tool(charge, timeout=each)) for each in (0.1, None)}
    shops = {limit: runners.shop(tools=[each]) for limit, each in tools.items()}
    async with deployed({"limit": 0.1}, {"limit": None}, body) as run:
        assert "timed out after 0.1 seconds" in (await run.result())[0]
