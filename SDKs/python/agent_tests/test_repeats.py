"""Code around a tool that runs again, and delegates inside a step."""

import asyncio
import contextlib
import itertools
import threading
import time

import agents
import pydantic
import pytest
from langchain.agents import create_agent, middleware
from langchain_core.chat_history import InMemoryChatMessageHistory
from langchain_core.runnables import RunnableLambda, RunnableWithMessageHistory
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.runtime import get_runtime
from langgraph.types import Command

import flotilla
import test_langgraph as graphs
import test_openai_agents as runners
from flotilla import _attempts, _encoding, openai_agents
from flotilla.agents import ApprovalRequest, update_transcript
from flotilla.langgraph import checkpointer, tool
from model_server import call_of
from shops import SHOPS, events_of, evict, reason_for_pause, refusal_of, result_of, started
from test_decisions import answer_first

pytestmark = pytest.mark.flotilla


class Bank:
    """A payment that ends only after a parallel lookup has failed once."""

    def __init__(self, at_most_once=True):
        self.payments, self.release, errors = 0, asyncio.Event(), [ValueError("down")]
        has_started = asyncio.Event()

        @tool(at_most_once=at_most_once)
        async def pay() -> str:
            """Pays."""
            self.payments += 1
            has_started.set()
            await self.release.wait()
            return "paid"

        @tool
        async def look() -> str:
            """Looks."""
            await has_started.wait()
            if errors:
                raise errors.pop()
            self.release.set()
            return "seen"

        self.tools = {"pay": pay, "look": look}

    def agent(self, **options):
        return create_agent(graphs.chat(), [*self.tools.values()], **options)


async def test_a_nodes_retry_waits_for_its_running_tool():
    async def body():
        calls = (await chat.ainvoke("pay look")).tool_calls
        return [each.content for each in await asyncio.gather(*(bank.tools[c["name"]].ainvoke(c) for c in calls))]

    chat = graphs.chat().bind_tools([*(bank := Bank()).tools.values()])
    assert (await graphs.result_of_node(body), bank.payments) == (["paid", "seen"], 1)


@pytest.mark.parametrize("at_most_once", [False, True])
async def test_a_failed_graph_resumes_with_the_result_of_a_cancelled_sibling(at_most_once):
    @flotilla.step
    async def release() -> None:
        bank.release.set()

    @middleware.wrap_tool_call
    async def watch(request, handler):
        try:
            return await handler(request)
        except asyncio.CancelledError:
            await release()
            raise

    async def shop(script):
        with contextlib.suppress(ValueError):
            await graphs.output(agent)(script)
        return (await agent.ainvoke(None, graphs.THREAD))["messages"][-1].content

    agent = (bank := Bank(at_most_once)).agent(checkpointer=checkpointer(), middleware=[watch])
    assert (await result_of(shop, "pay look"), bank.payments) == ("Done: paid, seen", 1)


@pytest.mark.parametrize("wrapper", ["retry", "fallback", "middleware", "later failure"])
async def test_an_agent_that_starts_over_does_not_repeat_an_at_most_once_tool(wrapper):
    @tool(inline=True)
    async def delegate() -> str:
        """Delegates."""
        return await graphs.output(agent)("pay; look")

    agent = (bank := Bank()).agent()
    bank.release.set()
    outer, script = {
        "retry": (agent.with_retry(), "pay; look"),
        "fallback": (agent.with_fallbacks([agent]), "pay; look"),
        "middleware": (
            create_agent(graphs.chat(), [delegate], middleware=[middleware.ToolRetryMiddleware()]),
            "delegate",
        ),
        "later failure": ((agent | (lambda _: int("x"))).with_retry(), "pay"),
    }[wrapper]
    with pytest.raises(flotilla.RunFailed, match="at-most-once tool 'pay'"):
        await result_of(graphs.output(outer), script)
    assert bank.payments == 1


async def test_an_update_of_the_state_does_not_repeat_the_tool_of_an_interrupted_node():
    async def node(state):
        await bank.tools["pay"].ainvoke({})
        graphs.confirm()

    async def shop(script):
        await graphs.output(graph)(script)
        await graph.aupdate_state(graphs.THREAD, {"messages": [("user", "more")]})
        await graph.ainvoke(Command(resume="yes"), graphs.THREAD)

    (bank := Bank()).release.set()
    graph = StateGraph(MessagesState).add_node(node).add_edge(START, "node").compile(checkpointer())
    with pytest.raises(flotilla.RunFailed, match="at-most-once"):
        await result_of(shop)
    assert bank.payments == 1


async def test_each_run_of_a_node_gets_an_inline_tools_unchanged_result():
    @tool(inline=True)
    async def items() -> list[int]:
        """Lists."""
        return [1]

    async def body():
        (found := await items.ainvoke({})).append(2)
        return [*found, graphs.confirm(), graphs.confirm()]

    assert await graphs.result_of_node(body) == [1, 2, "1", "2"]


@pytest.mark.parametrize(
    ("name", "options"), [*((name, {"at_most_once": True}) for name in SHOPS), ("openai-agents", {"guarded": "pay"})]
)
async def test_a_delegate_in_a_step_refuses_what_it_cannot_guarantee(name, options):
    async def pay() -> None:
        payments.append(1)

    async def delegate() -> None:
        with contextlib.suppress(Exception):
            await inner("pay")

    payments, inner = [], SHOPS[name](pay, **options)
    with pytest.raises(flotilla.RunFailed, match="inline=True"):
        await result_of(SHOPS[name](delegate), "delegate")
    assert payments == []


@pytest.mark.parametrize("name", SHOPS)
async def test_a_change_of_a_captured_variable_is_reported(name, caplog):
    async def shop(script):
        async def note() -> None:
            found.append(1)

        found, note.__name__ = [], script
        with flotilla.allow_io():
            ask = SHOPS[name](note)
        await ask(script)

    await result_of(shop, name)
    assert "variable 'found'" in caplog.text
    caplog.clear()


async def test_a_session_in_the_workflows_memory_is_refused():
    async def shop(script):
        memory = openai_agents.session(lambda: stack.enter_context(contextlib.closing(agents.SQLiteSession("a"))))
        await openai_agents.run(runners.shop(), script, session=memory)

    with contextlib.ExitStack() as stack:
        assert "in memory" in await refusal_of(shop)


@pytest.mark.parametrize("elsewhere", [0, 2])
async def test_a_transcript_keeps_its_items_if_their_replacement_is_too_large(elsewhere):
    async def shop(_):
        await flotilla.Transcript("other").append(*["x" * 2**20] * elsewhere)
        await (transcript := flotilla.Transcript("chat")).append("kept")
        with pytest.raises(flotilla.ResultTooLarge):
            await update_transcript(transcript, ["x" * 2**20] * (3 - elsewhere))
        return await transcript.read()

    assert await result_of(shop) == ["kept"]


@pytest.mark.parametrize("wrap", [lambda chain: chain.with_retry(), lambda chain: chain.with_fallbacks([chain])])
async def test_a_chain_that_starts_over_cannot_pay_with_other_arguments(wrap):
    @tool(at_most_once=True)
    async def pay(order: str) -> None:
        """Pays."""
        payments.append(order)

    async def shop(_):
        async def act(_):
            await pay.ainvoke({"order": orders.pop()})
            raise ValueError

        orders = ["a", "A"]
        await wrap(RunnableLambda(act)).ainvoke("")

    payments = []
    with pytest.raises(flotilla.RunFailed, match="at-most-once"):
        await result_of(shop)
    assert payments == ["A"]


async def test_a_failed_agent_does_not_block_the_payment_of_another_order():
    @tool(at_most_once=True)
    async def pay(order: str) -> None:
        """Pays."""
        payments.append(order)

    async def act(state):
        await pay.ainvoke(state)
        raise KeyError

    async def body():
        for order in "AB":
            with contextlib.suppress(KeyError):
                await graph.ainvoke({"order": order})

    payments, graph = [], StateGraph(dict).add_node(act).add_edge(START, "act").compile()
    await graphs.result_of_node(body)
    assert payments == ["A", "B"]


@pytest.mark.parametrize("action", ["retry", "fork"])
async def test_a_session_holds_each_call_and_output_once_after_an_intervention(action):
    @flotilla.step
    async def flaky() -> None:
        if errors:
            raise errors.pop()

    @openai_agents.tool(inline=True)
    @agents.function_tool(failure_error_function=None)
    async def late() -> None:
        await flotilla.agents.approval("late")
        await flaky()

    @openai_agents.tool
    @agents.function_tool(needs_approval=action == "fork")
    async def pay() -> str:
        return "paid"

    @flotilla.workflow
    async def chat(script: str) -> None:
        await openai_agents.run(agent, script, session=openai_agents.session(memory))

    errors, agent = [ConnectionError()], runners.shop(tools=[pay, late])
    with contextlib.closing(agents.SQLiteSession("ann")) as memory:
        async with asyncio.timeout(30), flotilla.Node([chat], memory=True) as node:
            run = await node.start(chat, script := "pay late" if action == "retry" else "pay")
            while action == "retry" and "tool:pay" not in [each["name"] for each in (await run.describe())["steps"]]:
                await asyncio.sleep(0.01)
            await answer_first(run, True)
            if action == "retry":
                with pytest.raises(flotilla.RunFailed):
                    await run.result()
                await run.retry()
            await run.result()
            if action == "fork":
                with pytest.raises(flotilla.RunFailed, match="already"):
                    await (await run.fork("tool:pay")).result()
        kinds = [each["type"] for each in await memory.get_items() if "call_id" in each]
    assert kinds == ["function_call", "function_call_output"] * len(script.split())


async def test_a_session_keeps_the_text_of_a_response_whose_tool_needed_a_retry(server):
    @flotilla.step
    async def flaky() -> None:
        if errors:
            raise errors.pop()

    @openai_agents.tool(inline=True)
    @agents.function_tool(failure_error_function=None)
    async def late() -> None:
        await flotilla.agents.approval("late")
        await flaky()

    @openai_agents.tool
    async def pay() -> str:
        return "paid"

    @flotilla.workflow
    async def chat() -> None:
        await openai_agents.run(agent, "hi", session=openai_agents.session(memory))

    calls = [call_of(name, "{}")["tool_calls"][0] | {"index": n, "id": name} for n, name in enumerate(["pay", "late"])]
    server.replies = [({"content": "I will pay.", "tool_calls": calls}, "tool_calls")]
    errors, agent = [ConnectionError()], runners.shop("quiet", tools=[pay, late])
    with contextlib.closing(agents.SQLiteSession("ann")) as memory:
        async with asyncio.timeout(30), flotilla.Node([chat], memory=True) as node:
            run = await node.start(chat)
            while "tool:pay" not in [each["name"] for each in (await run.describe())["steps"]]:
                await asyncio.sleep(0.01)
            await answer_first(run, True)
            with pytest.raises(flotilla.RunFailed):
                await run.result()
            await run.retry()
            await run.result()
        assert str(await memory.get_items()).count("I will pay.") == 1


@pytest.mark.filterwarnings("ignore::DeprecationWarning", "ignore::PendingDeprecationWarning")
async def test_a_message_history_that_outlives_the_execution_is_refused():
    history = InMemoryChatMessageHistory()
    chain = RunnableWithMessageHistory(graphs.chat(), lambda _: history)
    assert "Transcript" in await refusal_of(lambda text: chain.ainvoke(text, {"configurable": {"session_id": "1"}}))
    assert history.messages == []


async def test_a_recorded_result_that_no_longer_fits_its_type_pauses_the_run():
    class Receipt(pydantic.BaseModel):
        @pydantic.model_validator(mode="after")
        def check(self):
            assert not is_changed
            return self

    def charge() -> Receipt:
        return Receipt()

    is_changed = False
    async with started(SHOPS["openai-agents"](charge, refund), "charge;refund", replays=False) as run:
        await events_of(run, ApprovalRequest, 1)
        await evict(run)
        is_changed = True
        await run.resume()
        assert "result of tool 'charge'" in await reason_for_pause(run)


def refund() -> None:
    """Refunds."""


@pytest.mark.parametrize("name", SHOPS)
async def test_a_timeout_arrives_after_a_plain_tool_has_ended(name, monkeypatch):
    monkeypatch.setattr(_attempts, "_THREAD_SECONDS", 0)
    has_begun, may_end, order = threading.Event(), threading.Event(), []

    def book() -> None:
        """Books."""
        has_begun.set()
        while not flotilla.current_step().is_cancelled:
            may_end.wait(0.01)
        # A step that does not wait for this thread lets the workflow continue at once.
        may_end.wait(1)
        order.append("book")

    @flotilla.step
    async def begun() -> None:
        await asyncio.to_thread(has_begun.wait)

    @flotilla.step
    async def undo() -> None:
        order.append("undo")
        may_end.set()

    @flotilla.workflow
    async def trip() -> None:
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(None) as timeout:
                waiting = asyncio.ensure_future(begun())
                waiting.add_done_callback(lambda _: timeout.reschedule(0))
                await ask("book")
        await undo()

    ask = SHOPS[name](book)
    async with asyncio.timeout(60), flotilla.Node([trip], memory=True) as node:
        await (await node.start(trip)).result()
    assert order == ["book", "undo"]


@pytest.mark.parametrize("window", [1, 10])
async def test_a_turn_does_not_erase_one_that_has_ended_since_it_read_the_transcript(window):
    transcript = flotilla.Transcript("messages", str)

    async def turn(seconds):
        items = await transcript.read()
        await asyncio.sleep(seconds)
        await update_transcript(transcript, [*items, f"turn {seconds}"][-window:])

    async def ask(_):
        await turn(0)
        await asyncio.gather(turn(1), turn(2))

    with pytest.raises(flotilla.RunFailed, match="since it was read"):
        await result_of(ask)


async def test_a_summary_may_follow_an_update_in_a_helper_task():
    transcript = flotilla.Transcript("messages", str)

    async def ask(_):
        await flotilla.shield(update_transcript(transcript, [*await transcript.read(), "one", "two"]))
        await update_transcript(transcript, ["summary"])
        return await transcript.read()

    assert await result_of(ask) == ["summary"]


@pytest.mark.parametrize("name", SHOPS)
@pytest.mark.parametrize("options", [{}, {"at_most_once": True}, {"inline": True}])
async def test_only_a_tool_that_cannot_repeat_may_call_an_at_most_once_step(name, options):
    @flotilla.step(at_most_once=True)
    async def charge():
        charges.append(1)

    async def pay() -> str:
        await charge()
        return "paid"

    charges = []
    with contextlib.nullcontext() if options else pytest.raises(flotilla.RunFailed, match="step 'charge'"):
        await result_of(SHOPS[name](pay, **options), "pay")
    assert len(charges) == len(options)


@pytest.mark.parametrize("asks_model", [True, False])
async def test_the_retry_of_a_node_does_not_repeat_a_failed_at_most_once_tool(asks_model):
    @tool(at_most_once=True)
    async def charge() -> None:
        """Charges."""
        charges.append(1)
        raise ValueError("the response is lost")

    async def body() -> object:
        if asks_model:
            return await charge.ainvoke((await graphs.chat().bind_tools([charge]).ainvoke("charge")).tool_calls[0])
        return await charge.ainvoke(
            {"type": "tool_call", "name": "charge", "args": {}, "id": str(await flotilla.uuid())}
        )

    charges = []
    with pytest.raises(flotilla.RunFailed):
        await graphs.result_of_node(body)
    assert charges == [1]


async def test_retry_middleware_does_not_delay_a_cancellation(server):
    @flotilla.workflow
    async def support() -> None:
        await graphs.output(agent)("hello")

    agent = create_agent(graphs.chat(), middleware=[middleware.ModelRetryMiddleware(initial_delay=600)])
    server.stalls = True
    async with asyncio.timeout(10), flotilla.Node([support], memory=True) as node:
        await events_of(run := await node.start(support), flotilla.agents.Text, 1)
        await run.cancel()
        with pytest.raises(flotilla.RunCancelled):
            await run.result()


async def test_the_retry_of_a_node_may_correct_the_arguments_of_an_at_most_once_tool():
    @tool(at_most_once=True)
    async def charge(amount: int) -> int:
        """Charges."""
        return amount

    async def body() -> object:
        return await charge.ainvoke({"amount": "ten" if get_runtime().execution_info.node_attempt == 1 else 10})

    assert await graphs.result_of_node(body) == 10


async def test_a_clock_in_the_prompt_does_not_keep_a_test_replaying(caplog):
    @flotilla.workflow
    async def shop() -> str:
        return await ask(f"at {next(clock)}")

    ask, clock = SHOPS["openai-agents"](), itertools.count()
    async with flotilla.Node([shop], memory=True, replay_always=True) as node:
        assert await (await node.start(shop)).result(timeout=20) == "Done: "
    caplog.clear()


@pytest.mark.parametrize("at_most_once", [False, True])
async def test_an_added_question_does_not_make_an_edited_one_repeat_its_tool(at_most_once, caplog):
    async def pay() -> None:
        payments.append(True)

    @flotilla.workflow
    async def shop() -> None:
        for question in questions:
            await ask(question)
        await flotilla.agents.approval("end")

    ask, questions, payments = SHOPS["openai-agents"](pay, at_most_once=at_most_once), ["pay today"], []
    async with asyncio.timeout(30), flotilla.Node([shop], memory=True) as node:
        await events_of(run := await node.start(shop), ApprovalRequest, 1)
        await evict(run)
        questions = ["hello", "pay tomorrow"]
        await run.resume()
        assert "step model#2 is new before the recorded step" in await reason_for_pause(run)
    assert len(payments) == 1
    caplog.clear()


async def test_a_deploy_that_adds_a_first_agent_pauses_the_run(caplog):
    async def pay() -> None:
        payments.append(True)

    @flotilla.workflow
    async def shop() -> None:
        for name in names:
            await ask(f"pay {name}")
        await flotilla.agents.approval("end")

    ask, names, payments = SHOPS["langgraph"](pay), "ab", []
    async with asyncio.timeout(30), flotilla.Node([shop], memory=True) as node:
        await events_of(run := await node.start(shop), ApprovalRequest, 1)
        await evict(run)
        names = "zab"
        await run.resume()
        assert "recorded for another response" in await reason_for_pause(run)
    assert len(payments) == 2
    caplog.clear()


async def test_added_middleware_does_not_retry_a_failure_that_the_model_has_seen(caplog):
    async def pay() -> None:
        """Pays."""
        payments.append(True)
        raise ConnectionError

    @flotilla.workflow
    async def shop() -> None:
        retrying = middleware.ToolRetryMiddleware(max_retries=retries, initial_delay=0.01, jitter=False)
        await graphs.output(create_agent(graphs.chat(), [tool(pay)], middleware=[retrying]))("pay")
        await flotilla.agents.approval("end")

    retries, payments = 0, []
    async with asyncio.timeout(30), flotilla.Node([shop], memory=True) as node:
        await events_of(run := await node.start(shop), ApprovalRequest, 1)
        await evict(run)
        retries = 1
        await run.resume()
        assert "for a call of tool 'pay'" in await reason_for_pause(run)
    assert len(payments) == 1
    # The engine warns of the added backoff.
    caplog.clear()


async def test_the_log_names_a_tool_whose_result_a_failed_graph_lacks(caplog):
    async def charge() -> None:
        has_begun.set()
        while "finishes although" not in caplog.text:
            await asyncio.sleep(0.01)

    async def stock() -> None:
        await has_begun.wait()
        raise ConnectionError

    @flotilla.workflow
    async def shop() -> None:
        with pytest.raises(ConnectionError):
            await ask("charge stock")

    _encoding.warn.cache_clear()
    ask, has_begun = SHOPS["langgraph"](charge, stock), asyncio.Event()
    async with flotilla.Node([shop], memory=True) as node:
        await (await node.start(shop)).result(timeout=20)
    assert "tool 'charge' finishes although its agent has failed" in caplog.text


@pytest.mark.parametrize("action", ["append", "append tuple", "clear", "update"])
@pytest.mark.parametrize("writer", ["handler", "task"])
async def test_a_turn_does_not_undo_the_write_of_a_task_that_began_after_its_read(writer, action, caplog):
    transcript, note = flotilla.Transcript("messages"), flotilla.Signal("note", None)

    async def ask(_):
        async def write() -> None:
            await {
                "append": lambda: transcript.append("note"),
                "append tuple": lambda: transcript.append(("note",)),
                "clear": transcript.clear,
                "update": lambda: update_transcript(transcript, [*items, "note"]),
            }[action]()
            is_written.set()

        await transcript.append("earlier")
        items, is_written = await transcript.read(), asyncio.Event()
        _ = note.handle(write) if writer == "handler" else asyncio.create_task(write())
        await is_written.wait()
        await update_transcript(transcript, [*items, "turn"])

    async with started(ask) as run:
        if writer == "handler":
            await run.signal(note, None)
        with pytest.raises(flotilla.RunFailed, match="since it was read"):
            await run.result(timeout=30)
    caplog.clear()


async def test_a_summary_does_not_erase_an_append_that_is_under_way():
    transcript = flotilla.Transcript("messages", str)

    async def ask(_):
        await transcript.append("earlier")
        await asyncio.gather(update_transcript(transcript, ["summary"]), transcript.append("note"))

    with pytest.raises(flotilla.RunFailed, match="since it was read"):
        await result_of(ask)


async def test_a_summary_may_keep_what_a_helper_task_has_appended():
    transcript = flotilla.Transcript("messages", str)

    async def ask(_):
        await transcript.append("earlier")
        await transcript.read()
        await asyncio.gather(transcript.append("question"))
        await update_transcript(transcript, ["summary", "question"])
        return await transcript.read()

    assert await result_of(ask) == ["summary", "question"]


async def test_a_stopped_agent_waits_for_the_blocking_tool_of_its_delegate():
    def book() -> None:
        """Books."""
        has_begun.set()
        is_stopped.wait(30)
        time.sleep(0.5)
        effects.append("booked")

    @flotilla.step
    async def await_start() -> None:
        await asyncio.to_thread(has_begun.wait, 30)
        is_stopped.set()

    @flotilla.workflow
    async def trip() -> None:
        task = asyncio.create_task(openai_agents.run(outer, "ask"))
        await await_start()
        task.cancel()
        await asyncio.wait([task])
        await flotilla.step(effects.append, name="undo")("undone")

    effects, has_begun, is_stopped = [], threading.Event(), threading.Event()
    inner = runners.shop(tools=[openai_agents.tool(agents.function_tool(book, name_override="A1"))])
    outer = runners.shop(tools=[inner.as_tool("ask", "Asks.")])
    async with flotilla.Node([trip], memory=True) as node:
        await (await node.start(trip)).result(timeout=30)
    assert effects == ["booked", "undone"]
