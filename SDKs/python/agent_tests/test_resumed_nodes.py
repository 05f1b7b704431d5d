"""A node that runs again must give each branch its own answers."""

import asyncio
import contextlib
import uuid
from typing import Annotated

import pytest
from langchain.agents import create_agent
from langchain_core.tools import InjectedToolArg
from langgraph.graph import START, StateGraph
from langgraph.types import Command, TimeoutPolicy, interrupt

import flotilla
from flotilla.agents import ApprovalRequest, answer
from flotilla.langgraph import checkpointer, tool
from model_server import call_of
from shops import echo, events_of, evict, reason_for_pause, refusal_of, replayed_in_reverse, result_of
from test_langgraph import THREAD, chat, confirm, output, result_of_node
from test_repeats import Bank

pytestmark = pytest.mark.flotilla


def graph_of(node, saver=None):
    return StateGraph(dict).add_node("node", node).add_edge(START, "node").compile(saver)


async def test_branches_continue_in_the_order_in_which_their_calls_first_ended():
    @tool(inline=True)
    async def wait(seconds: int) -> None:
        """Waits."""
        await asyncio.sleep(seconds)

    async def branch(seconds):
        await wait.ainvoke({"seconds": seconds})
        return (await nested.ainvoke({"seconds": seconds}))["seconds"]

    async def body():
        return [*await asyncio.gather(branch(20), branch(10)), confirm()]

    nested = graph_of(lambda state: state)
    assert await result_of_node(body) == [20, 10, "1"]


@pytest.mark.parametrize("saver", [None, False, checkpointer()], ids=["inherited", "none", "own"])
async def test_a_nested_agent_pays_once_whatever_its_checkpointer(saver):
    async def body():
        await agent.ainvoke({"messages": [("user", "pay")]}, {"configurable": {"thread_id": "own"}} if saver else None)
        confirm()

    agent = (bank := Bank()).agent(checkpointer=saver)
    bank.release.set()
    with contextlib.nullcontext() if saver is None else pytest.raises(flotilla.RunFailed, match="at-most-once"):
        await result_of_node(body)
    assert bank.payments == 1


async def test_another_injected_argument_or_model_makes_another_call():
    @tool(inline=True)
    async def notify(user: Annotated[str, InjectedToolArg]) -> str:
        """Notifies."""
        return user

    async def shop(_):
        async def node(state):
            told = await notify.ainvoke({"user": name})
            return {"seen": [told, (await chats[name].ainvoke("hi")).response_metadata["model_name"], confirm()]}

        name, graph = "ann", graph_of(node, checkpointer())
        await graph.ainvoke({}, THREAD)
        name = "bob"
        return (await graph.ainvoke(Command(resume="yes"), THREAD))["seen"]

    chats = {name: chat(name) for name in ("ann", "bob")}
    assert await result_of(shop) == ["bob", "bob", "yes"]


async def test_a_failed_node_asks_the_model_again_when_its_graph_continues(server):
    async def node(state):
        return {"number": int((await model.ainvoke("hi")).content)}

    async def shop(script):
        with contextlib.suppress(ValueError):
            await output(graph)(script)
        return await graph.ainvoke(None, THREAD)

    server.replies = [({"content": "many"}, "stop"), ({"content": "7"}, "stop")]
    model, graph = chat(), graph_of(node, checkpointer())
    assert await result_of(shop) == {"number": 7}


@pytest.fixture
def payments():
    return []


@pytest.fixture
def pay(payments):
    @tool(at_most_once=True)
    async def pay(order: str, user: Annotated[str, InjectedToolArg] = "") -> str:
        """Pays."""
        payments.append(order + user)
        return "paid"

    return pay


@pytest.mark.parametrize("is_one_node", [True, False])
async def test_an_update_of_the_state_does_not_pay_again_for_a_new_call(pay, payments, is_one_node):
    async def node(state):
        await pay.ainvoke((await bound.ainvoke("pay")).tool_calls[0])
        confirm()

    async def shop(script):
        state = await graph.ainvoke({"messages": [("user", script)]}, THREAD)
        await graph.aupdate_state(THREAD, {"messages": state["messages"][:2]})
        await graph.ainvoke(Command(resume="yes"), THREAD)

    agent = create_agent(chat(), [pay, tool(confirm, inline=True)], checkpointer=checkpointer())
    bound, graph = chat().bind_tools([pay]), graph_of(node, checkpointer()) if is_one_node else agent
    with pytest.raises(flotilla.RunFailed, match="at-most-once"):
        await result_of(shop, "pay confirm")
    assert payments == ["A1"]


async def test_a_new_input_may_pay_after_an_update_of_the_state(pay, payments):
    async def shop(script):
        await agent.ainvoke({"messages": [("user", script)]}, THREAD)
        await agent.aupdate_state(THREAD, {"messages": [("assistant", "Never mind.")]}, as_node="model")
        await output(agent)("pay")

    agent = create_agent(chat(), [pay, tool(confirm, inline=True)], checkpointer=checkpointer())
    await result_of(shop, "pay confirm")
    assert payments == ["A1", "A1"]


async def test_a_changed_injected_argument_does_not_pay_again(pay, payments):
    async def body():
        await pay.ainvoke({"order": "A", "user": users.pop()})
        confirm()

    users = ["bob", "ann"]
    with pytest.raises(flotilla.RunFailed, match="injected"):
        await result_of_node(body)
    assert payments == ["Aann"]


async def test_a_branch_may_pay_for_another_user_after_its_interrupt(pay, payments):
    async def late():
        confirm()
        await pay.ainvoke({"order": "A", "user": "bob"})

    await result_of_node(lambda: gathered(late(), pay.ainvoke({"order": "A", "user": "ann"})))
    assert payments == ["Aann", "Abob"]


async def gathered(*branches):
    for each in await asyncio.gather(*branches, return_exceptions=True):
        if isinstance(each, BaseException):
            raise each


async def test_a_nested_agent_does_not_pay_again_with_other_arguments(pay, payments, server):
    async def body():
        await agent.ainvoke({"messages": [("user", "pay")]})
        confirm()

    agent, done = create_agent(chat(), [pay], checkpointer=False), ({"content": "ok"}, "stop")
    server.replies = [(call_of("pay", '{"order":"A"}'), ""), done, (call_of("pay", '{"order":"a"}'), ""), done]
    with pytest.raises(flotilla.RunFailed, match="at-most-once"):
        await result_of_node(body)
    assert payments == ["A"]


async def test_a_new_request_leaves_another_branch_its_answer(pay, payments, server):
    async def summarize():
        confirm()
        await model.ainvoke([("system", "summarize"), ("user", "pay")])

    async def act():
        await pay.ainvoke((await bound.ainvoke([("system", "act"), ("user", "pay")])).tool_calls[0])

    bound = (model := chat()).bind_tools([pay])
    await result_of_node(lambda: gathered(summarize(), act()))
    assert (len(server.requests), payments) == (2, ["A1"])


async def test_an_idle_timeout_is_refused_because_it_cannot_see_a_steps_progress():
    async def node(state):
        await model.ainvoke("hi")

    model = chat()
    builder = StateGraph(dict).add_node(node, timeout=TimeoutPolicy(idle_timeout=3))
    assert "idle_timeout" in await refusal_of(output(builder.add_edge(START, "node").compile()))


@pytest.mark.parametrize("mode", ["values", "messages"])
async def test_the_answer_to_an_interrupt_whose_id_a_deploy_has_changed_waits_for_the_rollback(mode, caplog):
    def ask(state):
        return {"answer": confirm()}

    @flotilla.workflow
    async def review() -> str:
        graph = deployed[-1]
        await graph.ainvoke({}, THREAD, stream_mode=mode)
        await flotilla.emit((await graph.aget_state(THREAD)).interrupts[0].id)
        return (await graph.ainvoke(Command(resume={await answers.receive(): "yes"}), THREAD)).get("answer", "lost")

    longer = StateGraph(dict).add_sequence([("added", lambda state: state), ("node", ask)]).add_edge(START, "added")
    answers, deployed = flotilla.Signal("answer", str), [graph_of(ask, checkpointer())]
    async with asyncio.timeout(30), flotilla.Node([review], memory=True) as node:
        run = await node.start(review)
        async with contextlib.aclosing(run.stream()) as stream:
            id = (await anext(stream)).value
        await run.pause()
        deployed.append(longer.compile(checkpointer()))
        await run.signal(answers, id)
        await run.resume()
        assert "interrupt" in await reason_for_pause(run)
        deployed.pop()
        await run.resume()
        assert await run.result() == "yes"
    caplog.clear()


async def test_a_resumed_node_cannot_change_its_system_prompt_after_a_tool_call(pay, payments):
    async def body():
        answer = await bound.ainvoke([("system", str(await flotilla.uuid())), ("user", "pay")])
        await pay.ainvoke(answer.tool_calls[0])
        confirm()

    bound = chat().bind_tools([pay])
    with pytest.raises(flotilla.RunFailed, match="could repeat"):
        await result_of_node(body)
    assert payments == ["A1"]


@pytest.mark.parametrize("replays", [False, True])
async def test_each_retry_of_a_failed_sibling_asks_for_the_withdrawn_approval_again(replays):
    @flotilla.step
    async def flaky(state) -> None:
        await has_asked.acquire()
        if errors:
            raise errors.pop()

    async def ask(state):
        await guarded.ainvoke({})

    @flotilla.workflow
    async def shop() -> None:
        await builder.compile().ainvoke({})

    @tool(needs_approval=True)
    async def guarded() -> None:
        """Pays."""

    errors, has_asked = [ValueError(), ValueError()], asyncio.Semaphore(0)
    builder = StateGraph(dict).add_node("flaky", flaky).add_node(ask).add_edge(START, "flaky").add_edge(START, "ask")
    async with asyncio.timeout(30), flotilla.Node([shop], memory=True, replay_always=replays) as node:
        (request,) = await events_of(run := await node.start(shop), count=1)
        for count in (3, 5):
            has_asked.release()
            with pytest.raises(flotilla.RunFailed):
                await run.result()
            await run.retry()
            *_, withdrawal, again = await events_of(run, count=count)
            assert (withdrawal.id, withdrawal.approved, again.id) == (request.id, False, request.id)
            assert isinstance(again, flotilla.agents.ApprovalRequest)
        has_asked.release()
        await flotilla.agents.answer(run, request.id, True)
        await run.result()
        assert [each.type for each in await events_of(run)][5:] == ["approval_answer", "tool_call", "tool_result"]


async def test_a_later_node_may_pay_after_an_update_has_answered_for_an_earlier_one(pay, payments):
    async def review(state):
        await pay.ainvoke({"order": "A"})
        confirm()

    async def finish(state):
        await pay.ainvoke({"order": "B"})

    async def shop(_):
        await graph.ainvoke({}, THREAD)
        await graph.aupdate_state(THREAD, {}, as_node="review")
        await graph.ainvoke(None, THREAD)

    graph = StateGraph(dict).add_sequence([review, finish]).add_edge(START, "review").compile(checkpointer())
    await result_of(shop)
    assert payments == ["A", "B"]


@pytest.mark.parametrize("caller", ["model", "node", "inline tool"])
async def test_a_resumed_node_does_not_pay_again_because_the_time_has_changed(pay, payments, caller):
    async def body():
        await asyncio.sleep(1)
        now = str(await flotilla.now())
        await pay.ainvoke((await bound.ainvoke([now, "pay"])).tool_calls[0] if caller == "model" else {"order": now})
        confirm()

    @tool(inline=True)
    async def checkout() -> None:
        """Checks out."""
        await body()

    bound = chat().bind_tools([pay])
    with pytest.raises(flotilla.RunFailed, match="at-most-once tool 'pay'"):
        await result_of_node((lambda: checkout.ainvoke({})) if caller == "inline tool" else body)
    assert len(payments) == 1


async def test_a_resumed_node_may_pay_after_an_inline_tool_that_has_paid(pay, payments):
    @tool(inline=True)
    async def deposit() -> None:
        """Pays a deposit."""
        await pay.ainvoke({"order": "deposit"})

    async def body():
        await deposit.ainvoke({})
        confirm()
        await pay.ainvoke({"order": "rest"})

    await result_of_node(body)
    assert payments == ["deposit", "rest"]


async def test_a_branch_may_pay_while_another_repeats_the_step_before_its_payment(pay, payments):
    async def early():
        await pay.ainvoke({"order": await echo("A")})

    async def late():
        confirm()
        await pay.ainvoke({"order": "B"})

    await result_of_node(lambda: gathered(early(), late()))
    assert payments == ["A", "B"]


@pytest.mark.parametrize("backup", ["fails", "apologizes"])
async def test_a_retry_repeats_the_failed_request_and_not_that_of_its_fallback(backup, server):
    @flotilla.workflow
    async def shop() -> str:
        try:
            return (await chat("primary").ainvoke([("system", "Answer."), ("user", "hello")])).content
        except Exception:
            with contextlib.suppress(Exception):
                await chat("backup").ainvoke([("system", "Apologize."), ("user", "hello")])
            raise

    server.failures = [(400, {})] * (2 if backup == "fails" else 1)
    async with asyncio.timeout(30), flotilla.Node([shop], memory=True) as node:
        with pytest.raises(flotilla.RunFailed):
            await (run := await node.start(shop)).result()
        await run.retry()
        await run.result()
    assert [each["model"] for each in server.requests] == ["primary", "backup", "primary"]


async def test_a_call_with_a_random_id_ends_if_each_record_causes_a_replay(pay, payments):
    @flotilla.workflow
    async def shop() -> None:
        await pay.ainvoke({"type": "tool_call", "id": uuid.uuid4().hex, "name": "pay", "args": {"order": "A"}})

    async with asyncio.timeout(30), flotilla.Node([shop], memory=True, replay_always=True) as node:
        await (await node.start(shop)).result(timeout=10)
    assert payments == ["A"]


async def test_after_a_retry_no_request_takes_the_record_of_an_error_handler(server):
    @flotilla.workflow(strict=True)
    async def shop() -> None:
        try:
            for name in "draft", "review":
                await chat(name).ainvoke("hello")
        except Exception:
            await chat("apology").ainvoke("hello")
            raise

    server.failures = [(400, {})]
    async with asyncio.timeout(30), flotilla.Node([shop], memory=True) as node:
        with pytest.raises(flotilla.RunFailed):
            await (run := await node.start(shop)).result()
        await run.retry()
        for problem in "would make a new request", "had other arguments":
            assert problem in await reason_for_pause(run)
            await run.resume(accept=True)
        await run.result()
    assert [each["model"] for each in server.requests] == ["draft", "apology", "draft", "review"]


async def test_a_direct_call_does_not_take_the_start_of_another_as_its_approval(payments):
    async def pay(order: str) -> None:
        """Pays."""
        payments.append(order)

    async def ask(order: str) -> object:
        return await (guarded if order == "large" else free).ainvoke({"order": order})

    guarded, free = tool(pay, needs_approval=True), tool(pay)
    await replayed_in_reverse(ask, "small", "large")
    assert payments == ["small", "large"]


@pytest.mark.parametrize(
    ("option", "is_approved"), [("needs_approval", False), ("needs_approval", True), ("at_most_once", True)]
)
async def test_a_direct_call_stays_remembered_after_a_deploy_has_removed_its_option(option, is_approved):
    async def pay() -> str:
        """Pays."""
        paid.append(1)
        return "paid"

    async def node(_):
        try:
            outcome = await versions[-1].ainvoke({})
        except flotilla.Rejected:
            outcome = "denied"
        interrupt("Anything else?")
        return {"outcome": outcome}

    @flotilla.workflow
    async def flow() -> str:
        await graph.ainvoke({}, THREAD)
        await flotilla.checkpoint("asked", True)
        await flotilla.Signal("go").receive()
        return (await graph.ainvoke(Command(resume=True), THREAD))["outcome"]

    paid, versions, graph = [], [tool(pay, **{option: True})], graph_of(node, checkpointer())
    async with asyncio.timeout(30), flotilla.Node([flow], memory=True) as host:
        run = await host.start(flow)
        if option == "needs_approval":
            await answer(run, (await events_of(run, ApprovalRequest, 1))[0].id, is_approved)
        await run.checkpoint("asked")
        await evict(run)
        versions.append(tool(pay))
        await run.resume()
        await run.signal("go", None)
        assert (await run.result(), paid) == (("paid", [1]) if is_approved else ("denied", []))
