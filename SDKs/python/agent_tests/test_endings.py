"""A deploy that changes where or how a past run of an agent has ended."""

import asyncio
import contextlib
import contextvars
import uuid

import agents
import pytest
from langchain.agents import create_agent
from langgraph.func import entrypoint, task
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.types import RetryPolicy
from pydantic import BaseModel, Field
from pydantic_ai import ModelRetry, NativeOutput, UsageLimits

import flotilla
import test_openai_agents as runners
from flotilla import langgraph, openai_agents
from flotilla.agents import ApprovalRequest, answer
from shops import deploy, deployed, echo, events_of, reason_for_pause, result_of
from test_langgraph import THREAD, chat
from test_pydantic_ai import shop

pytestmark = pytest.mark.flotilla


def quote() -> str:
    """Quotes."""
    return "900"


async def validated(ends_early):
    def check(text: str) -> str:
        if text == "900" and not ends_early:
            raise ModelRetry("too much")
        return text

    with flotilla.allow_io():
        (agent := shop()).output_validator(check)
    await agent.run("hello")


async def stopped(ends_early):
    behaviour = "stop_on_first_tool" if ends_early else "run_llm_again"
    await openai_agents.run(runners.shop(tools=[RUNNER_QUOTE], tool_use_behavior=behaviour), "quote")


async def returned_directly(ends_early):
    with flotilla.allow_io():
        agent = create_agent(chat(), [GRAPH_QUOTE.model_copy(update={"return_direct": ends_early})])
    await agent.ainvoke({"messages": [("user", "quote")]})


RUNNER_QUOTE, GRAPH_QUOTE = openai_agents.tool(agents.function_tool(quote)), langgraph.tool(quote)


@pytest.mark.parametrize("ended_early", [False, True])
@pytest.mark.parametrize("ask", [validated, stopped, returned_directly])
async def test_a_run_pauses_if_a_past_agent_would_end_with_another_answer(ask, ended_early, server, caplog):
    async def body(settings, wait):
        await ask(settings["ends_early"])
        await wait()
        return []

    server.replies = [({"content": each}, "stop") for each in ("900", "100")] if ask is validated else []
    async with deployed({"ends_early": ended_early}, {"ends_early": not ended_early}, body) as run:
        assert "its outcome may differ" in await reason_for_pause(run)
        assert len(server.requests) == (1 if ended_early else 2)
    caplog.clear()


async def test_a_retry_may_let_a_finished_graph_continue():
    @langgraph.tool
    async def stock() -> str:
        """Fails once."""
        if errors:
            raise errors.pop()
        return "3"

    async def clerk(_):
        await model.ainvoke("hello")
        try:
            await stock.ainvoke({})
        except ConnectionError as error:
            failures.get().append(error)
            return {}
        return {"messages": [await model.ainvoke("thanks")]}

    @flotilla.workflow
    async def flow() -> None:
        failures.set(failed := [])
        await graph.ainvoke({"messages": []})
        if failed:
            raise failed[0]

    model, errors, failures = chat(), [ConnectionError()], contextvars.ContextVar("failures")
    graph = graph_of(clerk)
    async with asyncio.timeout(30), flotilla.Node([flow], memory=True) as node:
        with pytest.raises(flotilla.RunFailed):
            await (run := await node.start(flow)).result()
        await run.retry()
        await run.result()


def graph_of(node):
    return StateGraph(MessagesState).add_node("clerk", node).add_edge(START, "clerk").compile()


@pytest.mark.parametrize("ended_early", [False, True])
async def test_a_run_pauses_for_a_past_agent_in_a_node_that_still_waits(ended_early, server, caplog):
    async def body(settings, wait):
        async def clerk(_):
            await validated(settings["ends_early"])
            await wait()
            went_on.append(True)

        await graph_of(clerk).ainvoke({"messages": []})
        return []

    server.replies, went_on = [({"content": each}, "stop") for each in ("900", "100")], []
    async with deployed({"ends_early": ended_early}, {"ends_early": not ended_early}, body) as run:
        assert "its outcome may differ" in await reason_for_pause(run)
    assert not went_on
    caplog.clear()


async def test_the_independent_requests_of_a_node_may_have_another_order(server):
    async def body(settings, wait):
        async def clerk(_):
            for each in settings["customers"]:
                await model.ainvoke(f"hello {each}")

        await graph_of(clerk).ainvoke({"messages": []})
        await wait()
        return []

    model = chat()
    async with deployed({"customers": "abc"}, {"customers": "cba"}, body) as run:
        await run.result()
    assert len(server.requests) == 3


def guard(refuses):
    return lambda *_: agents.GuardrailFunctionOutput(None, tripwire_triggered=refuses)


async def with_input_guardrail(refuses):
    screen = agents.InputGuardrail(guard(refuses), run_in_parallel=False)
    await openai_agents.run(runners.shop(input_guardrails=[screen]), "hello")


async def with_output_guardrail(refuses):
    await openai_agents.run(runners.shop(output_guardrails=[agents.OutputGuardrail(guard(refuses))]), "hello")


async def with_turns(refuses):
    await openai_agents.run(runners.shop(tools=[RUNNER_QUOTE]), "quote", max_turns=1 if refuses else 9)


async def with_request_limit(refuses):
    await QUOTER.run("quote", usage_limits=UsageLimits(request_limit=1 if refuses else 9))


async def with_no_request(refuses):
    await QUOTER.run("hello", usage_limits=UsageLimits(request_limit=0 if refuses else 9))


class Small(BaseModel):
    amount: int = Field(le=100)


class Large(BaseModel):
    amount: int


async def with_schema(refuses):
    await QUOTER.run("hello", output_type=NativeOutput(Small if refuses else Large), retries=0)


async def with_check_in_node(refuses):
    async def clerk(_):
        await MODEL.ainvoke("hello")
        if refuses:
            raise ValueError("too much")
        await MODEL.ainvoke("thanks")

    await graph_of(clerk).ainvoke({"messages": []})


async def with_agent_in_node(refuses):
    async def clerk(_):
        with contextlib.suppress(agents.AgentsException):
            await with_output_guardrail(refuses)

    await graph_of(clerk).ainvoke({"messages": []})


REFUSALS = [with_input_guardrail, with_output_guardrail, with_turns, with_request_limit, with_no_request, with_schema]
REFUSALS += [with_check_in_node]
QUOTER = MODEL = None


@pytest.fixture
def refusing(server, ask, monkeypatch):
    monkeypatch.setitem(globals(), "QUOTER", shop(tools=[quote]))
    monkeypatch.setitem(globals(), "MODEL", chat())
    server.replies = [({"content": '{"amount": 900}'}, "stop")] if ask is with_schema else []
    return ask


@pytest.mark.parametrize(("before", "after"), [(False, True), (True, False), (True, True)])
@pytest.mark.parametrize("ask", [*REFUSALS, with_agent_in_node])
async def test_a_run_pauses_if_a_handled_failure_of_a_past_agent_would_come_or_go(refusing, before, after, server):
    async def body(settings, wait):
        with contextlib.suppress(Exception):
            await refusing(settings["refuses"])
        counts.append(len(server.requests))
        await wait()
        return []

    counts = []
    async with deployed({"refuses": before}, {"refuses": after}, body) as run:
        if before == after:
            await run.result()
        else:
            assert "its outcome may differ" in await reason_for_pause(run)
    assert len(server.requests) == counts[0]


@pytest.mark.parametrize("cleans_up", [False, True])
@pytest.mark.parametrize("ask", REFUSALS)
async def test_a_retry_continues_an_agent_whose_failure_has_ended_the_run(refusing, cleans_up, caplog):
    @flotilla.workflow(strict=True)
    async def flow() -> None:
        try:
            await refusing(settings["refuses"])
        except Exception:
            if cleans_up:
                await echo("sorry")
            raise
        await flotilla.agents.approval("deploy")

    settings = {"refuses": True}
    async with asyncio.timeout(30), flotilla.Node([flow], memory=True) as node:
        with pytest.raises(flotilla.RunFailed):
            await (run := await node.start(flow)).result()
        settings["refuses"] = False
        await run.retry()
        if cleans_up:
            assert "echo" in await reason_for_pause(run)
            await run.resume(accept=True)
        await deploy(run, lambda: None)
        await run.result()
    caplog.clear()


@pytest.mark.parametrize("ask", REFUSALS)
async def test_a_retry_continues_an_agent_whose_failure_in_a_handler_has_ended_the_run(refusing, caplog):
    @flotilla.workflow
    async def flow() -> None:
        async def answer(_):
            await refusing(settings["refuses"])
            done.set()

        done = asyncio.Event()
        question.handle(answer)
        await done.wait()

    settings, question = {"refuses": True}, flotilla.Signal("question", str)
    async with asyncio.timeout(30), flotilla.Node([flow], memory=True) as node:
        await (run := await node.start(flow)).signal(question, "")
        with pytest.raises(flotilla.RunFailed):
            await run.result()
        settings["refuses"] = False
        await run.retry()
        await run.result(timeout=10)
    caplog.clear()


@pytest.mark.parametrize("ended_early", [False, True])
async def test_a_run_pauses_if_the_routing_of_a_past_graph_has_changed(ended_early):
    async def body(settings, wait):
        async def clerk(_):
            for _ in range(1 if settings["ends_early"] else 2):
                await model.ainvoke("hello")

        await graph_of(clerk).ainvoke({"messages": []})
        await wait()
        return []

    model = chat()
    async with deployed({"ends_early": ended_early}, {"ends_early": not ended_early}, body) as run:
        assert "its outcome may differ" in await reason_for_pause(run)


async def test_an_earlier_retry_does_not_hide_a_changed_ending(caplog):
    @flotilla.step
    async def flaky() -> None:
        if errors:
            raise errors.pop()

    @flotilla.workflow
    async def flow() -> None:
        try:
            await flaky()
        finally:
            await echo("cleaned")
        if settings["ends_early"]:
            await echo("added")
        await stopped(settings["ends_early"])
        await flotilla.agents.approval("deploy")

    errors, settings = [ConnectionError()], {"ends_early": False}
    async with asyncio.timeout(30), flotilla.Node([flow], memory=True) as node:
        with pytest.raises(flotilla.RunFailed):
            await (run := await node.start(flow)).result()
        await run.retry()
        await deploy(run, lambda: settings.update(ends_early=True))
        assert "its outcome may differ" in await reason_for_pause(run)
    caplog.clear()


async def test_a_rollback_recovers_a_graph_that_a_deploy_has_failed_while_it_waited(caplog):
    async def body(settings, wait):
        async def clerk(_):
            await model.ainvoke("hello")
            if settings["is_broken"] and broken:
                raise ValueError("broken")
            await wait()

        await graph_of(clerk).ainvoke({"messages": []}, {"configurable": None})
        return []

    model, broken = chat(), [True]
    async with deployed({"is_broken": False}, {"is_broken": True}, body) as run:
        await reason_for_pause(run)
        broken.clear()
        await run.resume()
        with contextlib.suppress(flotilla.AlreadyCompleted):
            await answer(run, (await events_of(run, ApprovalRequest, 1))[0].id, True)
        await run.result()
    caplog.clear()


async def test_a_retry_continues_the_parallel_agents_that_one_guardrail_has_failed():
    async def asked(steps):
        async def check(*_):
            for each in range(steps):
                await echo([steps, each])
            return guard(settings["refuses"])()

        await openai_agents.run(runners.shop(output_guardrails=[agents.OutputGuardrail(check)]), f"hello {steps}")

    @flotilla.workflow
    async def flow() -> None:
        for each in await asyncio.gather(*map(asked, [9, 0, 18]), return_exceptions=True):
            if each is not None:
                raise each

    settings = {"refuses": True}
    async with asyncio.timeout(30), flotilla.Node([flow], memory=True) as node:
        with pytest.raises(flotilla.RunFailed):
            await (run := await node.start(flow)).result()
        settings["refuses"] = False
        await run.retry()
        await run.result()


async def test_graphs_with_different_inputs_and_numbers_of_requests_may_have_another_order():
    async def body(settings, wait):
        async def clerk(state):
            for each in range(state["order"].int):
                await model.ainvoke(f"hello {state['order']} {each}")

        graph = StateGraph(dict).add_node(clerk).add_edge(START, "clerk").compile()
        for each in settings["orders"]:
            await graph.ainvoke({"order": uuid.UUID(int=each)})
        await wait()
        return []

    model = chat()
    async with deployed({"orders": [1, 2]}, {"orders": [2, 1]}, body) as run:
        await run.result()


@pytest.mark.parametrize("shape", ["named", "node"])
async def test_an_agent_does_not_take_the_answer_of_another_with_the_same_node(shape):
    async def body(settings, wait):
        with flotilla.allow_io():
            graph = create_agent(model, [], name=settings["team"] if shape == "named" else None)
        if shape == "node":
            graph = (
                StateGraph(MessagesState).add_node(settings["team"], graph).add_edge(START, settings["team"]).compile()
            )
        await graph.ainvoke({"messages": [("user", "hello")]})
        await wait()
        return []

    model = chat()
    async with deployed({"team": "triage"}, {"team": "billing"}, body) as run:
        assert "'billing/model' would get an answer that was recorded for 'triage/model'" in await reason_for_pause(run)


async def test_a_retry_does_not_undo_the_failure_that_a_parallel_branch_has_handled():
    async def handling():
        try:
            await with_input_guardrail(settings["refuses"])
        except agents.AgentsException:
            await echo("rejected")

    async def failing():
        async def check(*_):
            for each in range(9):
                await echo(each)
            return guard(settings["refuses"])()

        await openai_agents.run(runners.shop(output_guardrails=[agents.OutputGuardrail(check)]), "hello again")

    @flotilla.workflow
    async def flow() -> None:
        await asyncio.gather(handling(), failing())

    settings = {"refuses": True}
    async with asyncio.timeout(30), flotilla.Node([flow], memory=True) as node:
        with pytest.raises(flotilla.RunFailed):
            await (run := await node.start(flow)).result()
        settings["refuses"] = False
        await run.retry()
        assert "its outcome may differ" in await reason_for_pause(run)


def retried_graph(node, attempts):
    policy = RetryPolicy(max_attempts=attempts, initial_interval=0.01, jitter=False) if attempts else None
    return StateGraph(MessagesState).add_node("clerk", node, retry_policy=policy).add_edge(START, "clerk").compile()


def failing_charge(calls, failures):
    @langgraph.tool
    async def charge() -> str:
        """Loses its first answers."""
        calls.append("charge")
        if len(calls) <= failures:
            raise ConnectionError
        return "paid"

    async def clerk(_):
        await charge.ainvoke({})

    return clerk


@pytest.mark.parametrize(("before", "after"), [(0, 3), (2, 3), (2, 0)])
async def test_a_run_pauses_before_a_past_node_gets_another_number_of_attempts(before, after):
    async def body(settings, wait):
        with contextlib.suppress(ConnectionError):
            await retried_graph(clerk, settings["attempts"]).ainvoke({"messages": []})
        await wait()
        return []

    clerk = failing_charge(calls := [], 2)
    async with deployed({"attempts": before}, {"attempts": after}, body) as run:
        assert "a past run of 'clerk'" in await reason_for_pause(run)
    assert len(calls) == max(before, 1)


async def test_a_policy_may_be_the_fix_for_a_node_that_has_failed_the_run():
    @flotilla.workflow
    async def flow() -> None:
        await retried_graph(clerk, attempts).ainvoke({"messages": []})

    clerk, attempts = failing_charge(calls := [], 3), 0
    async with asyncio.timeout(30), flotilla.Node([flow], memory=True) as node:
        with pytest.raises(flotilla.RunFailed):
            await (run := await node.start(flow)).result()
        attempts = 3
        await run.retry()
        await run.result()
    assert len(calls) == 4


@pytest.mark.parametrize("is_task", [False, True])
async def test_nodes_of_one_name_may_fail_in_another_order(is_task):
    @langgraph.tool
    async def charge(name: str) -> str:
        """Fails once for a flaky name, and always for a bad one."""
        calls.append(name)
        if name == "bad" or calls.count(name) == 1:
            raise ValueError if name == "bad" else ConnectionError
        return "paid"

    async def clerk(name):
        await charge.ainvoke({"name": name if is_task else name["messages"][0].text})

    @entrypoint()
    async def program(name):
        await task(retry_policy=RetryPolicy(initial_interval=0.01, jitter=False))(clerk)(name)

    async def body(settings, wait):
        for name in settings["names"]:
            with contextlib.suppress(ValueError):
                await (program.ainvoke(name) if is_task else retried_graph(clerk, 2).ainvoke({"messages": [name]}))
        await wait()
        return []

    calls = []
    async with deployed({"names": ["flaky", "bad"]}, {"names": ["bad", "flaky"]}, body) as run:
        await run.result()
    assert calls == ["flaky", "flaky", "bad"]


async def test_nodes_that_fail_together_keep_their_errors():
    async def fail(_):
        raise ValueError

    async def ask(_):
        with contextlib.suppress(ValueError):
            await graph.ainvoke({}, THREAD)
        return [str(each.error) for each in (await graph.aget_state(THREAD)).tasks]

    graph = StateGraph(dict).add_node("a", fail).add_node("b", fail).add_edge(START, "a").add_edge(START, "b")
    graph = graph.compile(checkpointer=langgraph.checkpointer())
    assert await result_of(ask) == ["ValueError()"] * 2
