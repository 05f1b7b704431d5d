"""The idempotency key of a tool call or a step that its framework repeats."""

import asyncio
import contextlib

import pytest
from langchain.agents import create_agent
from langchain.agents.middleware import AgentMiddleware, ToolRetryMiddleware
from langchain_core.runnables import RunnableLambda
from langgraph.func import task
from langgraph.graph import END, START, StateGraph
from langgraph.types import RetryPolicy

import flotilla
from flotilla import _encoding
from flotilla.langgraph import checkpointer, tool
from shops import deployed, evict, result_of
from test_langgraph import THREAD, chat, output

pytestmark = pytest.mark.flotilla


def charging(keys, error=ConnectionError, failures=2):
    @tool
    async def charge() -> str:
        """Loses its first answers."""
        keys.append(flotilla.current_step().idempotency_key)
        if len(keys) <= failures:
            raise error("lost")
        return "paid"

    return charge


def retrying(charge):
    return output(create_agent(chat(), [charge], middleware=[ToolRetryMiddleware(initial_delay=0.01)]))


async def test_retry_middleware_keeps_the_key_and_the_models_next_call_has_another():
    await result_of(retrying(charging(keys := [])), "charge;charge")
    assert keys[0] == keys[1] == keys[2] != keys[3]


@pytest.mark.parametrize(
    "chain", [lambda tool: tool, lambda tool: tool | str, lambda tool: tool.with_retry(stop_after_attempt=2) | str]
)
async def test_the_retry_of_a_chain_keeps_the_key(chain):
    charge = charging(keys := [])
    await result_of(lambda _: chain(charge).with_retry().ainvoke({}))
    assert keys == keys[:1] * 3


def graph_of(node):
    policy = RetryPolicy(initial_interval=0.01)
    graph = StateGraph(dict).add_node(node, retry_policy=policy).add_edge(START, node.__name__).compile()
    return lambda _: graph.ainvoke({})


async def test_the_retry_of_a_node_keeps_the_key():
    async def pay(_):
        await charge.ainvoke({})

    charge = charging(keys := [])
    await result_of(graph_of(pay))
    assert keys == keys[:1] * 3


@pytest.mark.parametrize("is_node", [False, True])
async def test_a_later_call_of_workflow_code_has_its_own_key(is_node, caplog):
    async def monthly(_):
        for _ in range(2):
            with contextlib.suppress(ConnectionError):
                await charge.ainvoke({})

    charge = charging(keys := [])
    _encoding.warn.cache_clear()
    await result_of(graph_of(monthly) if is_node else monthly)
    assert len({*keys}) == 2
    assert "with another idempotency key" in caplog.text
    caplog.clear()


@flotilla.error
class DeclinedError(Exception):
    pass


async def test_a_registered_error_keeps_the_key():
    await result_of(retrying(charging(keys := [], DeclinedError)), "charge;charge")
    assert keys[0] == keys[1] == keys[2] != keys[3]


@pytest.mark.parametrize("is_of_node", [False, True])
async def test_a_timeout_keeps_the_key(is_of_node):
    @tool(retry=None if is_of_node else flotilla.Retry(attempts=1, attempt_timeout=0.3))
    async def charge() -> str:
        """Never gives its first answer."""
        keys.append(flotilla.current_step().idempotency_key)
        if len(keys) == 1:
            await asyncio.Event().wait()
        return "paid"

    async def pay(_):
        await charge.ainvoke({})

    @flotilla.workflow
    async def flow() -> None:
        await graph.ainvoke({})

    keys, policy = [], RetryPolicy(initial_interval=0.01, retry_on=Exception)
    graph = StateGraph(dict).add_node(pay, retry_policy=policy, timeout=1 if is_of_node else None)
    graph = graph.add_edge(START, "pay").compile()
    async with flotilla.Node([flow], memory=True) as node:
        await (await node.start(flow)).result(timeout=30)
    assert keys == keys[:1] * 2


async def test_the_log_names_a_repeat_whose_key_an_eviction_has_lost(caplog):
    class Waiting(AgentMiddleware):
        async def awrap_tool_call(self, request, handler):
            with contextlib.suppress(DeclinedError):
                return await handler(request)
            await flotilla.agents.approval("deploy")
            return await handler(request)

    async def body(*_):
        return [await ask("charge")]

    _encoding.warn.cache_clear()
    ask = output(create_agent(chat(), [charging(keys := [], DeclinedError, 1)], middleware=[Waiting()]))
    async with deployed({}, {}, body) as run:
        await run.result()
    assert len({*keys}) == 2
    assert ["with another idempotency key" in each for each in caplog.messages if "key" in each] == [True]
    caplog.clear()


async def test_a_later_chain_does_not_take_the_key_of_one_that_has_given_up(caplog):
    async def monthly(_):
        for _ in range(2):
            with contextlib.suppress(ConnectionError):
                await charge.with_retry(stop_after_attempt=2).ainvoke({})

    charge = charging(keys := [])
    await result_of(graph_of(monthly))
    assert keys[0] == keys[1] != keys[2]
    caplog.clear()


async def test_a_graph_that_continues_after_an_error_keeps_the_key_of_the_models_call():
    async def ask(script):
        with contextlib.suppress(ConnectionError):
            await agent.ainvoke({"messages": [("user", script)]}, THREAD)
        await agent.ainvoke(None, THREAD)

    agent = create_agent(chat(), [charging(keys := [], failures=1)], checkpointer=checkpointer())
    await result_of(ask, "charge")
    assert keys == keys[:1] * 2


@pytest.mark.parametrize("error", [ConnectionError, DeclinedError])
async def test_the_retry_of_a_chain_does_not_take_the_key_of_a_call_before_that_chain(error, caplog):
    @tool
    async def lookup() -> dict:
        """Fails once."""
        if errors:
            raise errors.pop()
        return {}

    async def monthly(_):
        with contextlib.suppress(error):
            await charge.ainvoke({})
        await (lookup | charge).with_retry().ainvoke({})

    charge, errors = charging(keys := [], error, 1), [ConnectionError()]
    await result_of(graph_of(monthly))
    assert len({*keys}) == 2
    caplog.clear()


def paying(keys, failures=2, **options):
    @flotilla.step(**options)
    def pay(state):
        keys.append(flotilla.current_step().idempotency_key)
        if len(keys) <= failures:
            raise ConnectionError("lost")
        return {}

    return pay


def caller_of(step):
    async def call(state):
        return await step(state)

    return call


@pytest.mark.parametrize("at_most_once", [False, True])
@pytest.mark.parametrize("place", ["node", "call", "task"])
async def test_a_retry_policy_keeps_the_key_of_a_failed_step_and_the_next_run_has_another(place, at_most_once):
    pay = paying(keys := [], at_most_once=at_most_once)
    retried = task(pay, retry_policy=RetryPolicy(initial_interval=0.01))
    graph = graph_of({"node": pay, "call": caller_of(pay), "task": caller_of(retried)}[place])

    async def twice(script):
        return [await graph(script), await graph(script)]

    await result_of(twice)
    assert keys[0] == keys[1] == keys[2] != keys[3]


async def test_equal_steps_of_one_attempt_have_their_own_keys():
    async def pay_twice(state):
        results = await asyncio.gather(pay(state), pay(state), return_exceptions=True)
        if isinstance(results[0], Exception):
            raise results[0]
        return {}

    pay = paying(keys := [])
    await result_of(graph_of(pay_twice))
    assert keys[0] != keys[1] and sorted(keys[:2]) == sorted(keys[2:])


@pytest.mark.parametrize("wrap", [lambda step: step, caller_of])
async def test_a_failed_step_keeps_its_key_across_an_eviction_during_the_backoff(wrap):
    policy = RetryPolicy(initial_interval=2, jitter=False)
    builder = StateGraph(dict).add_node("pay", wrap(paying(keys := [], 1)), retry_policy=policy)

    @flotilla.workflow
    async def order() -> None:
        await builder.compile().ainvoke({})

    builder.add_edge(START, "pay")
    async with asyncio.timeout(30), flotilla.Node([order], memory=True) as node:
        run = await node.start(order)
        await evict(run)
        await run.resume()
        await run.result()
    assert keys == keys[:1] * 2


@pytest.mark.parametrize("cleanup", ["saga", "handler", "empty saga"])
async def test_a_step_that_cleanup_may_have_undone_gets_another_key(cleanup, caplog):
    refund = flotilla.step(lambda: None, name="refund")

    async def order(state):
        try:
            async with flotilla.compensating() as saga:
                if cleanup == "saga":
                    saga.undo(refund)
                return await pay(state)
        except flotilla.StepFailed:
            if cleanup == "handler":
                await refund()
            raise

    _encoding.warn.cache_clear()
    pay = paying(keys := [], 1)
    await result_of(graph_of(order))
    assert (keys[0] != keys[1]) == ("another idempotency key" in caplog.text) == (cleanup != "empty saga")
    caplog.clear()


class Account:
    def __init__(self, keys):
        self.keys = keys

    @flotilla.step
    def credit(self):
        self.keys.append(flotilla.current_step().idempotency_key)
        if len(self.keys) == 1:
            raise ConnectionError("lost")


@pytest.mark.parametrize("difference", ["object", "middle of a list", "owner"])
async def test_a_step_with_other_arguments_does_not_take_the_key(difference, caplog):
    async def order(state):
        number = next(attempts)
        if difference == "owner":
            return await accounts[number].credit()
        return await pay(accounts[number] if difference == "object" else [0] * 50 + [number] + [0] * 50)

    async def ask(script):
        nonlocal attempts
        attempts = iter(range(2))
        return await graph_of(order)(script)

    pay, attempts = paying(keys := [], 1), iter(())
    accounts = [Account(keys), Account(keys)]
    await result_of(ask)
    assert keys[0] != keys[1]
    caplog.clear()


async def test_a_router_with_another_state_does_not_take_the_key(caplog):
    pay = paying(keys := [], 1)
    router = flotilla.step(lambda state: pay.function(state) or END, name="route")

    async def ask(script):
        attempts, policy = iter(range(2)), RetryPolicy(initial_interval=0.01)
        builder = StateGraph(dict).add_node("count", lambda state: {"attempt": next(attempts)}, retry_policy=policy)
        return await builder.add_edge(START, "count").add_conditional_edges("count", router).compile().ainvoke({})

    await result_of(ask)
    assert keys[0] != keys[1]
    caplog.clear()


async def test_the_retry_of_a_chain_outside_a_graph_keeps_the_key_of_a_step():
    chain = RunnableLambda(caller_of(paying(keys := []))).with_retry()
    await result_of(lambda _: chain.ainvoke({}))
    assert keys == keys[:1] * 3


async def test_retry_middleware_keeps_the_key_of_a_step_in_an_inline_tool():
    async def charge() -> str:
        """Pays."""
        return str(await pay({}))

    pay = paying(keys := [])
    await result_of(retrying(tool(charge, inline=True)), "charge;charge")
    assert keys[0] == keys[1] == keys[2] != keys[3]


async def test_the_log_names_a_kept_key_if_another_step_has_followed_the_failure(caplog):
    async def order(state):
        (result,) = await asyncio.gather(pay(state), return_exceptions=True)
        if isinstance(result, Exception):
            await flotilla.step(lambda: None, name="refund")()
            raise result

    _encoding.warn.cache_clear()
    pay = paying(keys := [], 1)
    await result_of(graph_of(order))
    assert keys[0] == keys[1] and "if that has undone" in caplog.text
    caplog.clear()
