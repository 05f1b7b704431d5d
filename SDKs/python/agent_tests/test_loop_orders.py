"""What belongs to one customer of a loop, if a replay visits them in another order."""

import asyncio
import collections
import uuid
from typing import Annotated

import agents
import pydantic
import pytest
from langchain.agents import create_agent
from langchain.agents.structured_output import ProviderStrategy
from langchain_core.runnables import RunnableParallel
from langchain_core.tools import InjectedToolArg
from langgraph.graph import START, MessagesState, StateGraph
from pydantic_ai import NativeOutput, RunContext, Tool
from pydantic_ai.capabilities import HandleDeferredToolCalls

import flotilla
import test_openai_agents as runners
from flotilla import _encoding, langgraph, openai_agents
from flotilla.agents import ApprovalRequest, answer, approval
from flotilla.langgraph import checkpointer
from flotilla.pydantic_ai import Durability
from model_server import call_of
from shops import deploy, deployed, echo, events_of, evict, reason_for_pause
from test_langgraph import chat
from test_pydantic_ai import shop

pytestmark = pytest.mark.flotilla
BEFORE, AFTER = {"customers": ["bob", "ann"]}, {"customers": ["ann", "bob"]}


def by_customer(ask):
    """Returns a body that returns the results of the first execution, and those of the replay."""

    async def body(settings, wait):
        own = {each: await ask(each) for each in settings["customers"]}
        first = await echo(dict(sorted(own.items())))
        await wait()
        return [first, own]

    return body


class Ticket(pydantic.BaseModel):
    order: str
    id: str = pydantic.Field(default_factory=lambda: uuid.uuid4().hex)


@pytest.mark.parametrize("name", ["pydantic-ai", "openai-agents", "langgraph"])
async def test_equal_outputs_keep_their_own_defaults(name, server):
    async def ask(customer):
        if name == "pydantic-ai":
            return (await typed.run(customer)).output.id
        if name == "openai-agents":
            return (await openai_agents.run(runner, customer)).final_output.id
        return (await graph.ainvoke({"messages": [("user", customer)]}))["structured_response"].id

    agents.set_default_openai_api("chat_completions")
    typed, runner = shop(output_type=NativeOutput(Ticket)), runners.shop(output_type=Ticket)
    graph = create_agent(chat(), [], response_format=ProviderStrategy(Ticket))
    server.replies = [({"content": '{"order": "A1"}'}, "stop")] * 2
    async with deployed(BEFORE, AFTER, by_customer(ask)) as run:
        first, replayed = await run.result()
    assert first == replayed


@pytest.mark.parametrize("method", ["ainvoke", "aupdate_state"])
async def test_a_run_pauses_if_a_thread_lacks_the_checkpoint_to_continue_from(method):
    def thread(name, **others):
        return {"configurable": {"thread_id": name, **others}}

    async def greet(customer):
        await graph.ainvoke({"messages": [("user", customer)]}, thread(customer))
        return (await graph.aget_state(thread(customer))).config["configurable"]["checkpoint_id"]

    async def body(settings, wait):
        first, _ = await by_customer(greet)(settings, wait)
        config, update = thread("ann", checkpoint_id=first["ann"]), {"messages": []}
        await (graph.ainvoke(update, config) if method == "ainvoke" else graph.aupdate_state(config, update))
        return []

    graph = StateGraph(MessagesState).add_node("rest", lambda _: None).add_edge(START, "rest").compile(checkpointer())
    async with deployed(BEFORE, AFTER, body) as run:
        assert "lacks checkpoint" in await reason_for_pause(run)


async def reversed_after(ask, decide):
    """Returns the results of a loop that is reversed after `decide` has answered both customers."""

    @flotilla.workflow
    async def loop() -> dict:
        results = {each: await ask(each) for each in customers}
        await approval("end")
        return results

    customers = ["bob", "ann"]
    async with asyncio.timeout(15), flotilla.Node([loop], memory=True) as node:
        await decide(run := await node.start(loop))
        async for event in run.stream(flotilla.agents.events):
            if isinstance(request := event.value, ApprovalRequest) and request.name == "end":
                await evict(run)
                customers.reverse()
                await run.resume()
                await answer(run, request.id, True)
        return await run.result()


async def test_equal_approvals_are_told_apart_by_their_call_ids(caplog):
    async def ask(customer):
        return bool(await approval("refund", {"amount": 50}, call_id=customer))

    async def decide(run):
        for count in 1, 2:
            request = (await events_of(run, ApprovalRequest, count))[-1]
            await answer(run, request.id, request.call_id == "bob")

    assert await reversed_after(ask, decide) == {"bob": True, "ann": False}
    # The engine warns of the other order.
    caplog.clear()


async def test_a_wait_for_a_token_belongs_to_its_response(server):
    async def hand_out(ctx, requests, token):
        await asked.put((token, requests.approvals[0].tool_call_id))

    async def ask(customer):
        return (await agent.run(customer)).all_messages()[2].parts[0].content

    async def decide(run):
        for is_approved in True, False:
            token, call = await asked.get()
            await run._session.resolve(token, {"approvals": {call: is_approved}})

    asked, refund = asyncio.Queue(), Tool(lambda: "refunded", name="refund", requires_approval=True)
    agent = shop(Durability(), HandleDeferredToolCalls(hand_out), tools=[refund])
    server.replies = [(call_of("refund", "{}"), ""), ({"content": "done"}, "")] * 2
    assert await reversed_after(ask, decide) == {"bob": "refunded", "ann": "The tool call was denied."}


async def test_a_new_request_does_not_take_the_event_of_an_open_one(caplog):
    @flotilla.workflow
    async def loop() -> list:
        return [bool(await approval(f"refund {each}")) for each in customers]

    customers = ["bob", "ann"]
    async with asyncio.timeout(10), flotilla.Node([loop], memory=True) as node:
        await events_of(run := await node.start(loop), ApprovalRequest, 1)
        await evict(run)
        customers.reverse()
        await run.resume()
        requests = await events_of(run, ApprovalRequest, 2)
        assert [each.name for each in requests] == ["refund bob", "refund ann"]
    caplog.clear()


async def half_done(ask):
    """Returns the reason for the pause of a loop that is reversed after its first customer."""

    async def body(settings, wait):
        for place, each in enumerate(settings["customers"]):
            await ask(each)
            if not place:
                await wait()
        return []

    async with deployed(BEFORE, AFTER, body) as run:
        return await reason_for_pause(run)


@pytest.mark.parametrize(
    "context",
    [
        lambda c: f"{c} Lee",
        lambda c: ord(c[0]),
        lambda c: {"orderId": ord(c[0])},
        lambda c: {"tenant_id": "own", "email": c},
        lambda c: {"tenant_id": "own", "order_id": c},
        lambda c: f"{c} Inc.",
        lambda c: {"sender": {"email": "shop"}, "order_id": f"2027-01-05-{c}"},
        lambda c: f"Bank of New York {c}",
        lambda c: {"user_id": 7, "recipient": {"email": c}},
        lambda c: {"tenant_id": 7, "patient_name": c},
        lambda c: {"username": c, "language": "en"},
        lambda c: {"shop": "own", "customer": {"name": c}},
    ],
)
async def test_a_run_pauses_before_a_request_takes_the_answer_for_another_context(context, server):
    def send(ctx: RunContext) -> None:
        pass

    agent = shop(tools=[send])
    assert "another context" in await half_done(lambda each: agent.run("send", deps=context(each)))
    assert len(server.requests) == 2


async def test_a_run_pauses_before_a_request_takes_the_answer_for_another_user_of_a_config(server):
    agent, question = create_agent(chat(), []), {"messages": [("user", "hi")]}
    reason = await half_done(lambda each: agent.ainvoke(question, {"configurable": {"user_id": each}}))
    assert "another context" in reason
    assert len(server.requests) == 1


async def test_a_run_pauses_before_it_repeats_a_request_whose_answer_another_has_taken(server):
    model = chat()
    assert "has taken the answer" in await half_done(lambda each: model.ainvoke([("system", each), ("user", "hi")]))
    assert len(server.requests) == 1


async def test_a_deploy_may_edit_a_setting_beside_the_customer():
    async def body(settings, wait):
        await agent.run("hello", deps={"customer": "ann", "tone": settings["tone"], "request_id": settings["tone"]})
        await wait()
        return []

    agent = shop()
    async with deployed({"tone": "plain"}, {"tone": "polite"}, body) as run:
        await run.result()


async def panel(settings, wait):
    def reviewer(role):
        return (lambda text: [("system", role), ("user", text)]) | chat() | (lambda answer: answer.content)

    answers = await RunnableParallel({each: reviewer(each) for each in settings["roles"]}).ainvoke("hi")
    await wait()
    return [*answers.values()]


@pytest.mark.parametrize("roles", [["style", "legal"], ["style"]])
async def test_a_run_pauses_if_parallel_requests_may_get_each_others_answers(roles):
    async with deployed({"roles": ["security", "style"]}, {"roles": roles}, panel) as run:
        assert "same messages" in await reason_for_pause(run)


async def test_a_deploy_may_edit_the_system_prompt_of_one_of_those():
    async with deployed({"roles": ["security", "style"]}, {"roles": ["Security", "style"]}, panel) as run:
        await run.result()


async def test_a_run_pauses_before_an_edited_request_takes_the_answer_for_another_context():
    async def body(settings, wait):
        for place, each in enumerate(settings["customers"]):
            await agent.run(each + settings["tone"], deps={"customer": each})
            if not place:
                await wait()
        return []

    agent = shop()
    async with deployed(BEFORE | {"tone": ""}, AFTER | {"tone": "!"}, body) as run:
        assert "another context" in await reason_for_pause(run)


async def test_the_log_names_a_request_that_matches_by_its_order(caplog):
    async def body(settings, wait):
        await agent.run(settings["question"])
        await wait()
        return []

    agent = shop()
    _encoding.warn.cache_clear()
    async with deployed({"question": "hi"}, {"question": "hello"}, body) as run:
        await run.result()
    assert "has other messages than its record" in caplog.text


async def test_a_deploy_may_edit_a_system_prompt_in_the_context():
    async def body(settings, wait):
        await agent.run("hello", deps={"greeting": settings["text"], "prompt": settings["text"][3:]})
        await wait()
        return []

    agent = shop()
    async with deployed({"text": "Be brief."}, {"text": "Be polite."}, body) as run:
        await run.result()


async def test_an_operator_may_accept_that_an_edited_prompt_equals_a_former_one():
    async def body(settings, wait):
        for turn in range(2):
            await agent.run("hello", instructions=f"You have {settings['turns'] - turn} turns left.")
            if not turn:
                await wait()
        return []

    agent = shop()
    async with deployed({"turns": 2}, {"turns": 3}, body) as run:
        assert "has taken the answer" in await reason_for_pause(run)
        await run.resume(accept=True)
        await run.result()


@pytest.mark.parametrize("is_parallel", [False, True])
async def test_a_replay_may_have_another_time_in_its_system_prompts(is_parallel):
    async def body(settings, wait):
        runs = [agent.run("hello", instructions=f"It is {each} o'clock.") for each in settings["hours"]]
        _ = await asyncio.gather(*runs) if is_parallel else [await each for each in runs]
        await wait()
        return []

    agent = shop()
    async with deployed({"hours": [1, 2]}, {"hours": [3, 4] if is_parallel else [2, 2]}, body) as run:
        await run.result()


async def test_a_retry_may_correct_a_name_in_the_context_of_a_failed_request(server):
    @flotilla.workflow
    async def flow() -> None:
        await agent.run("hello", deps=dict(settings))

    agent, settings, server.failures = shop(), collections.UserDict(deployment_name="gtp"), [(404, {})]
    async with asyncio.timeout(30), flotilla.Node([flow], memory=True) as node:
        run = await node.start(flow)
        with pytest.raises(flotilla.RunFailed):
            await run.result()
        settings["deployment_name"] = "gpt"
        await run.retry()
        await run.result()


@pytest.mark.parametrize("context", [lambda c: {"who": c}, lambda c: {"user": "own", "order_id": c}])
async def test_a_run_pauses_before_it_repeats_the_work_for_a_context_without_a_customer(context, server):
    agent = shop()
    assert "would now repeat" in await half_done(lambda each: agent.run("hello", deps=context(each)))
    assert len(server.requests) == 1


@pytest.mark.parametrize(
    "context",
    [
        lambda s: f"Be {s}.",
        lambda s: f"2027-01-0{len(s)}",
        lambda s: {"tone": s},
        lambda s: {"tenant_id": 7, "index_name": s},
        lambda s: {"customer_id": 7, "support": {"email": s}},
        lambda s: {"customer_id": 7, "company_name": s},
    ],
)
async def test_the_log_names_a_request_with_an_edited_setting(context, caplog):
    async def body(settings, wait):
        await agent.run("hello", deps=context(settings["text"]))
        await wait()
        return []

    agent = shop()
    _encoding.warn.cache_clear()
    async with deployed({"text": "plain"}, {"text": "polite"}, body) as run:
        await run.result()
    assert "another context" in caplog.text


async def test_a_run_pauses_before_it_repeats_a_request_although_it_has_had_a_retry(server):
    @flotilla.step(retry=flotilla.Retry(attempts=1))
    async def check() -> None:
        if errors:
            raise errors.pop()

    @flotilla.workflow
    async def loop() -> None:
        try:
            await check()
        finally:
            await echo(len(errors))
        for each in list(order):
            await agent.run("hello", instructions=each)
            await approval("next")

    agent, errors, order = shop(), [ConnectionError()], collections.UserList(["bob", "ann"])
    async with asyncio.timeout(30), flotilla.Node([loop], memory=True) as node:
        run = await node.start(loop)
        with pytest.raises(flotilla.RunFailed):
            await run.result()
        await run.retry()
        await deploy(run, order.reverse)
        assert "would now repeat" in await reason_for_pause(run)
    assert len(server.requests) == 1


def payments(**options):
    """Returns a body for `deployed`, in which workflow code calls a tool itself."""

    @langgraph.tool(**options)
    async def pay(who: str) -> str:
        """Pays."""
        if who == "closed":
            raise LookupError
        return who

    async def body(settings, wait):
        await asyncio.gather(pay.ainvoke({"who": settings["who"]}), return_exceptions=True)
        await wait()
        return []

    return body


@pytest.mark.parametrize("first", ["ann", "closed"])
async def test_a_run_pauses_if_an_at_most_once_call_would_get_the_outcome_for_other_arguments(first, caplog):
    async with deployed({"who": first}, {"who": "bob"}, payments(at_most_once=True)) as run:
        assert "other arguments" in await reason_for_pause(run)
        await run.resume(accept=True)
        await run.result()
    caplog.clear()


async def test_the_log_names_a_direct_call_that_gets_the_outcome_for_other_arguments(caplog):
    _encoding.warn.cache_clear()
    async with deployed({"who": "ann"}, {"who": "bob"}, payments()) as run:
        await run.result()
    assert "tool 'pay' has other arguments" in caplog.text
    caplog.clear()


@pytest.mark.parametrize("changed", ["api_key", "iban"])
async def test_an_injected_argument_of_an_at_most_once_call_pauses_a_run_unless_it_is_a_secret(changed, caplog):
    @langgraph.tool(at_most_once=True)
    async def pay(api_key: Annotated[str, InjectedToolArg], iban: Annotated[str, InjectedToolArg]) -> None:
        """Pays."""

    async def body(settings, wait):
        await pay.ainvoke(dict(settings))
        await wait()
        return []

    async with deployed({"api_key": "old", "iban": "old"}, {changed: "new"}, body) as run:
        assert "other arguments" in await reason_for_pause(run) if changed == "iban" else await run.result() == []
    caplog.clear()


async def test_a_request_does_not_answer_the_failed_call_of_another_customer_with_the_same_id(server, caplog):
    @langgraph.tool(at_most_once=True)
    async def pay(who: str) -> None:
        """Pays."""
        if errors:
            raise errors.pop()
        paid.append(who)

    @flotilla.workflow
    async def loop() -> None:
        failures = []
        for each in ["bob", "ann"]:
            try:
                await agent.ainvoke({"messages": [each]})
            except ConnectionError as error:
                failures.append(error)
        if failures:
            raise failures[0]

    def call(who):
        return call_of("pay", f'{{"who": "{who}"}}'), "tool_calls"

    agent, errors, paid, done = create_agent(chat(), [pay]), [ConnectionError()], [], ({"content": "done"}, "stop")
    server.replies = [call("bob"), call("ann"), call("ann again"), done, done]
    async with asyncio.timeout(30), flotilla.Node([loop], memory=True) as node:
        run = await node.start(loop)
        with pytest.raises(flotilla.RunFailed):
            await run.result()
        await run.retry()
        while (status := (await run.describe())["status"]) in ("running", "paused"):
            await (run.resume(accept=True) if status == "paused" else asyncio.sleep(0.01))
        await run.result()
    assert paid == ["ann", "ann again", "bob"]
    assert [each["messages"][0]["content"] for each in server.requests] == ["bob", "ann", "ann", "ann", "bob"]
    caplog.clear()
