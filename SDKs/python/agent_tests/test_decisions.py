"""Deploys that change how an agent treats a recorded tool call."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from typing import Any

import agents
import pydantic_ai
import pytest
from langchain.agents import create_agent, middleware
from pydantic_ai.toolsets import FunctionToolset

import flotilla
import shops
import test_langgraph as graphs
import test_openai_agents as runners
import test_pydantic_ai as typed
from flotilla import langgraph, openai_agents
from flotilla.agents import ApprovalRequest, answer
from flotilla.pydantic_ai import Durability, ToolOptions
from model_server import ModelServer, call_of
from shops import SHOPS, Ask, events_of, evict, reason_for_pause, started

pytestmark = pytest.mark.flotilla
each_framework = pytest.mark.parametrize("name", SHOPS)
paid: list[object] = []


@flotilla.step
async def charge(order: object) -> str:
    paid.append(order)
    return "paid"


async def look() -> str:
    return "seen"


def version(name: str, kind: type = str, called: str = "pay", asks: bool = False, **options: Any) -> Ask:
    async def pay(order: kind) -> str:
        return await charge(order)

    pay.__name__ = called
    return SHOPS[name](pay, look, guarded=called if asks else "", **options)


@contextlib.asynccontextmanager
async def deployed(old: Ask, new: Ask, verdict: object = None, script: str = "pay") -> AsyncIterator[Any]:
    """Deploys after the first of two questions, or during its approval if the verdict is "pending"."""

    @flotilla.workflow
    async def chat() -> list[str]:
        try:
            first = await code(script)
        except agents.ModelBehaviorError:
            first = "unknown"
        await flotilla.checkpoint("answered", True)
        await flotilla.Signal("next").receive()
        return [first, await code(script)]

    code = old
    paid.clear()
    async with asyncio.timeout(30), flotilla.Node([chat], memory=True) as node:
        run = await node.start(chat)
        if verdict == "pending":
            await events_of(run, ApprovalRequest, 1)
        else:
            if verdict is not None:
                await answer_first(run, verdict)
            await run.checkpoint("answered")
        await evict(run)
        code = new
        await run.resume()
        await run.signal("next", None)
        yield run


async def answer_first(run: flotilla.Run[Any], approved: Any) -> None:
    await answer(run, (await events_of(run, ApprovalRequest, 1))[0].id, approved, "no")


@each_framework
@pytest.mark.parametrize(("verdict", "inline"), [(False, False), (False, True), (True, False), ("pending", False)])
async def test_an_approval_holds_after_a_deploy_has_removed_it(name: str, verdict: object, inline: bool) -> None:
    async with deployed(version(name, asks=True, inline=inline), version(name, inline=inline), verdict) as run:
        if verdict == "pending":
            await answer_first(run, False)
        assert await run.result() == ["Done: paid" if verdict is True else "Done: no", "Done: paid"]
        assert len(await events_of(run, ApprovalRequest)) == 1
    assert len(paid) == 1 + (verdict is True)


@each_framework
async def test_an_added_approval_applies_only_to_later_calls(name: str) -> None:
    async with deployed(version(name), version(name, asks=True), script="look pay") as run:
        await answer_first(run, False)
        assert await run.result() == ["Done: seen, paid", "Done: seen, no"]
    assert len(paid) == 1


@each_framework
@pytest.mark.parametrize(
    ("old", "new", "payments"),
    [
        ({"called": "other"}, {}, 0),
        ({"called": "other"}, {"asks": True}, 0),
        ({}, {"called": "other"}, 1),
        ({}, {"inline": True}, 1),
        ({"inline": True}, {}, 1),
        ({"inline": True, "kind": int}, {"inline": True}, 0),
        ({"inline": True}, {"inline": True, "kind": int}, 1),
    ],
    ids=["added", "added with approval", "renamed", "to inline", "from inline", "loosened", "tightened"],
)
async def test_another_treatment_of_a_past_call_pauses_the_run(
    name: str, old: Any, new: Any, payments: int, server: ModelServer
) -> None:
    server.replies = [(call_of("pay", '{"order": "A1"}'), "tool_calls")]
    async with deployed(version(name, **old), version(name, **new)) as run:
        assert "call of tool 'pay'" in await reason_for_pause(run)
    assert len(paid) == payments


@each_framework
async def test_a_loosened_schema_does_not_start_a_past_step(name: str) -> None:
    async with deployed(version(name, int), version(name)) as run:
        if name == "pydantic-ai":
            assert "call of tool 'pay'" in await reason_for_pause(run)
        else:
            assert [each == "Done: paid" for each in await run.result()] == [False, True]
    assert len(paid) == (name != "pydantic-ai")


@each_framework
async def test_a_removed_guardrail_does_not_start_the_call_that_it_has_stopped(name: str) -> None:
    async def pay(order: str) -> str:
        """Pays."""
        return await charge(order)

    def veto(ctx: Any, order: str) -> None:
        raise pydantic_ai.ModelRetry("no")

    if name == "langgraph":
        review = [middleware.HumanInTheLoopMiddleware({"pay": True})]
        saver = langgraph.checkpointer()
        old = graphs.output(create_agent(graphs.chat(), [langgraph.tool(pay)], middleware=review, checkpointer=saver))
    elif name == "openai-agents":
        guard = agents.ToolInputGuardrail(lambda _: agents.ToolGuardrailFunctionOutput.reject_content("no"))
        guarded = agents.function_tool(pay, tool_input_guardrails=[guard])
        old = runners.output(runners.shop(tools=[openai_agents.tool(guarded)]))
    else:
        old = typed.output(typed.shop(tools=[pydantic_ai.Tool(pay, args_validator=veto)]))
    async with deployed(old, version(name)) as run:
        assert "call of tool 'pay'" in await reason_for_pause(run)
    assert paid == []


@pytest.mark.parametrize("is_removed", [False, True])
@pytest.mark.parametrize("name", ["openai-agents", "pydantic-ai"])
async def test_a_call_stays_blocked_while_its_sibling_waits_for_approval(name: str, is_removed: bool) -> None:
    async def pay(order: str) -> str:
        """Pays."""
        return await charge(order)

    class Guard(pydantic_ai.capabilities.AbstractCapability):
        async def before_tool_execute(self, ctx, *, call, tool_def, args):
            if call.tool_name == "pay":
                raise pydantic_ai.exceptions.SkipToolExecution("no")
            return args

    def build(is_guarded: bool) -> Ask:
        if name == "pydantic-ai":
            tools = [pay, pydantic_ai.Tool(look, requires_approval=True)]
            return typed.output(typed.shop(*[Guard()] * is_guarded, Durability(), tools=tools))
        guard = agents.ToolInputGuardrail(lambda _: agents.ToolGuardrailFunctionOutput.reject_content("no"))
        tools = [
            agents.function_tool(pay, tool_input_guardrails=[guard] * is_guarded),
            agents.function_tool(look, needs_approval=True),
        ]
        return runners.output(runners.shop(tools=[*map(openai_agents.tool, tools)]))

    paid.clear()
    async with shops.deployed(
        {"ask": build(True)}, {"ask": build(not is_removed)}, lambda settings, _: in_list(settings["ask"]("pay look"))
    ) as run:
        if is_removed:
            assert "call of tool 'pay'" in await reason_for_pause(run)
        else:
            await run.result(timeout=30)
    assert paid == []


async def in_list(answer: Any) -> list[Any]:
    return [await answer]


async def test_a_handler_may_approve_more_calls_after_a_deploy() -> None:
    async def pay(order: str) -> str:
        """Pays."""
        return await charge(order)

    def build(*names: str) -> Ask:
        def handle(ctx, requests):
            approved = (each for each in requests.approvals if each.tool_name in names)
            return pydantic_ai.DeferredToolResults(approvals={each.tool_call_id: True for each in approved})

        tools = [pydantic_ai.Tool(each, requires_approval=True) for each in (pay, look)]
        handler = pydantic_ai.capabilities.HandleDeferredToolCalls(handle)
        return typed.output(typed.shop(handler, Durability(), tools=tools))

    async with deployed(build("pay"), build("pay", "look"), True, "pay look") as run:
        await run.result(timeout=30)
    assert len(paid) == 2


async def test_handoffs_that_follow_approvals_have_their_own_targets() -> None:
    async def ask(script: str) -> list[str]:
        tools = [openai_agents.tool(agents.function_tool(look, needs_approval=True))]
        agent = runners.shop(tools=tools, handoffs=[runners.shop("eu"), runners.shop("us")])
        return [(await openai_agents.run(agent, f"look transfer_to_{each}")).last_agent.name for each in ("eu", "us")]

    async with started(ask, "") as run:
        for count in 1, 2:
            await answer(run, (await events_of(run, ApprovalRequest, count))[-1].id, True)
        assert await run.result(timeout=30) == ["eu", "us"]


async def test_a_deploy_may_remove_the_approval_beside_a_filtered_handoff() -> None:
    def build(asks: bool) -> Ask:
        tools = [openai_agents.tool(agents.function_tool(look, needs_approval=asks))]
        handoff = agents.handoff(runners.shop("eu"), input_filter=lambda data: data.clone(new_items=()))
        return runners.output(runners.shop(tools=tools, handoffs=[handoff]))

    async with deployed(build(True), build(False), True, "look transfer_to_eu") as run:
        while (status := (await run.describe())["status"]) == "running":
            await asyncio.sleep(0.01)
    assert status == "completed"


@pytest.mark.parametrize("target", ["eu", "us"])
async def test_a_handoff_keeps_its_target(target: str) -> None:
    async def body(settings: Any, wait: Any) -> list[str]:
        handoff = agents.handoff(runners.shop(settings["target"]), tool_name_override="billing")
        result = await openai_agents.run(runners.shop(handoffs=[handoff]), "billing")
        await wait()
        return [result.last_agent.name]

    async with shops.deployed({"target": "eu"}, {"target": target}, body) as run:
        if target == "eu":
            assert await run.result(timeout=30) == ["eu"]
        else:
            assert "a past handoff has led to 'eu'" in await reason_for_pause(run)


@pytest.mark.parametrize("source", ["delegate", "predicate", "inline predicate"])
async def test_a_denial_holds_for_a_delegate_and_after_a_change_of_a_predicate(source: str) -> None:
    def build(asks: bool) -> Ask:
        if source == "delegate":
            return runners.output(runners.shop(tools=[runners.shop().as_tool("look", "Asks.", needs_approval=asks)]))
        toolset = FunctionToolset([look], id="till").approval_required(lambda *_: asks)
        durability = Durability(tools={"look": ToolOptions(inline="inline" in source)})
        return typed.output(typed.shop(durability, toolsets=[toolset]))

    async with deployed(build(True), build(False), False, "look") as run:
        assert [each == "Done: no" for each in await run.result()] == [True, False]


@pytest.mark.parametrize("script", ["pay", "look pay"])
@pytest.mark.parametrize("inline", [False, True])
async def test_a_tightened_rule_of_a_toolset_applies_only_to_later_calls(inline: bool, script: str) -> None:
    async def pay(order: str) -> str:
        return await charge(order)

    def build(asks: bool) -> Ask:
        toolset = FunctionToolset([pay], id="till").approval_required(lambda *_: asks)
        durability = Durability(tools={"pay": ToolOptions(inline=inline)})
        return typed.output(typed.shop(durability, tools=[look], toolsets=[toolset]))

    async with deployed(build(False), build(True), script=script) as run:
        await answer_first(run, False)
        assert [each.rpartition(" ")[2] for each in await run.result()] == ["paid", "no"]
    assert len(paid) == 1


async def test_a_fork_from_the_model_request_follows_the_new_code(server: ModelServer) -> None:
    server.replies = [(call_of("pay", '{"order": "A1"}'), "tool_calls"), ({"content": "none"}, "stop")] * 2
    async with deployed(version("langgraph", called="other"), version("langgraph")) as run:
        await reason_for_pause(run)
        await (await run.fork("model")).checkpoint("answered")
    assert len(paid) == 1


async def test_a_retry_of_the_run_starts_the_call_that_a_failure_has_prevented() -> None:
    errors = [ConnectionError()]

    async def flaky() -> str:
        if errors:
            raise errors.pop()
        return "ok"

    agent = typed.shop(tools=[pydantic_ai.Tool(flaky, sequential=True), look])
    workflow = flotilla.workflow(typed.output(agent))
    async with flotilla.Node([workflow], memory=True) as node:
        run = await node.start(workflow, "flaky look")
        with pytest.raises(flotilla.RunFailed):
            await run.result(timeout=30)
        await run.retry()
        assert await run.result(timeout=30) == "Done: ok, seen"


@pytest.mark.parametrize("verdict", [None, "pending"], ids=["added", "removed"])
async def test_a_changed_approval_pauses_an_agent_with_a_session(verdict: object) -> None:
    def remembering(asks: bool) -> Ask:
        agent = runners.shop(tools=[openai_agents.tool(agents.function_tool(look, needs_approval=asks))])
        return runners.output(agent, session=openai_agents.session(memory))

    with contextlib.closing(agents.SQLiteSession("ann")) as memory:
        async with deployed(remembering(bool(verdict)), remembering(not verdict), verdict, "look") as run:
            assert "call of tool 'look'" in await reason_for_pause(run)


async def test_a_changed_approval_pauses_parallel_calls_that_share_a_context() -> None:
    def sharing(asks: bool) -> Ask:
        tools = [agents.function_tool(look, needs_approval=asks), agents.function_tool(look, name_override="peek")]
        return runners.output(runners.shop(tools=[*map(openai_agents.tool, tools)]), context={"seen": []})

    async with deployed(sharing(False), sharing(True), script="look peek") as run:
        assert "call of tool 'look'" in await reason_for_pause(run)


async def test_the_verdict_of_a_removed_guard_does_not_become_the_answer(server: ModelServer) -> None:
    @agents.input_guardrail(run_in_parallel=False)
    async def screen(context: Any, agent: Any, input: Any) -> agents.GuardrailFunctionOutput:
        await openai_agents.run(guard, input)
        return agents.GuardrailFunctionOutput(None, False)

    guard, server.replies = runners.shop().clone(name="guard"), [({"content": "not spam"}, "stop")]
    old, new = runners.output(runners.shop(input_guardrails=[screen])), runners.output(runners.shop())
    async with deployed(old, new, script="hello") as run:
        assert await run.result() == ["Done: ", "Done: "]


@each_framework
async def test_readers_learn_that_a_timeout_has_withdrawn_a_request_for_approval(name: str) -> None:
    async def shop(script: str) -> None:
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(ask(script), 3_600)

    ask = version(name, asks=True)
    async with started(shop, "pay") as run:
        await run.result(timeout=7_200)
        request, outcome = await events_of(run)
    assert (outcome.id, outcome.approved) == (request.id, False)


async def test_a_fork_from_a_tool_may_approve_a_parallel_call_that_was_denied_later() -> None:
    @flotilla.workflow
    async def chat() -> str:
        return await ask("look pay")

    ask = version("pydantic-ai", asks=True)
    async with asyncio.timeout(30), flotilla.Node([chat], memory=True) as node:
        await answer_first(run := await node.start(chat), False)
        assert await run.result() == "Done: seen, no"
        await answer_first(fork := await run.fork("tool:look"), True)
        assert await fork.result(timeout=10) == "Done: seen, paid"


@each_framework
async def test_a_cancelled_run_withdraws_its_request_for_approval(name: str) -> None:
    async def shop(script: str) -> None:
        with contextlib.suppress(flotilla.RunCancelled):
            await ask(script)
        await flotilla.shield(flotilla.Signal("end", int).receive())

    ask = version(name, asks=True)
    async with started(shop, "pay", replays=False) as run:
        (request,) = await events_of(run, count=1)
        await run.cancel()
        assert not (await events_of(run, count=2))[1].approved
        with pytest.raises(flotilla.AlreadyCompleted, match="withdrawn"):
            await answer(run, request.id, True)


async def test_a_rollback_resumes_a_delegate_whose_tool_a_deploy_has_renamed(server, caplog):
    def boss(called):
        async def pay() -> str:
            return await charge(None)

        declared = agents.function_tool(pay, name_override=called, needs_approval=True)
        billing = runners.shop(tools=[openai_agents.tool(look), openai_agents.tool(declared)])
        return runners.output(runners.shop(tools=[billing.as_tool("billing", "Bills.")]))

    @flotilla.workflow
    async def chat() -> str:
        return await versions[-1]("hello")

    paid.clear()
    versions, server.replies = [boss("pay")], [(call_of("billing", '{"input": "look;pay"}'), "tool_calls")]
    async with asyncio.timeout(30), flotilla.Node([chat], memory=True) as node:
        await events_of(run := await node.start(chat), ApprovalRequest, 1)
        await evict(run)
        versions.append(boss("issue"))
        await run.resume()
        await reason_for_pause(run)
        versions.pop()
        await run.resume()
        await answer_first(run, True)
        assert await run.result() == "Done: Done: seen, paid"
    assert len(paid) == 1
    caplog.clear()
