"""One agent serves several customers in turn, and an operator retries the failure of the first."""

import asyncio
import collections
import contextlib
import dataclasses
from typing import Any

import agents
import pydantic_ai
import pytest
from langchain.agents import create_agent
from langchain_core.runnables import RunnableConfig
from langgraph.prebuilt import ToolRuntime
from pydantic_ai.toolsets import DynamicToolset, FunctionToolset

import flotilla
import test_langgraph as graphs
import test_openai_agents as runners
import test_pydantic_ai as typed
from flotilla import langgraph, openai_agents
from flotilla.agents import ApprovalRequest, answer, approval
from flotilla.pydantic_ai import Durability, ToolOptions
from model_server import call_of
from shops import SHOPS, echo, events_of, evict, reason_for_pause

pytestmark = pytest.mark.flotilla

NAMES = ["ann", "bob", "cy"]
SERVED = ["bob", "cy", "ann"]


@dataclasses.dataclass
class Customer:
    name: str
    log: list[str]


class Batch:
    def __init__(self, framework: str, guard: str = "") -> None:
        self.framework, self.guard, self.prompt = framework, guard, "Be brief."
        # The tools capture this object, and the log would warn of a change in a plain list.
        self.sent, self.asked, self.pauses, self.outages = (collections.UserList() for _ in range(4))

    async def deliver(self, name: str) -> str:
        self.sent.append(name)
        return f"sent to {name}"

    async def ask(self, script: str, customer: Customer) -> str:
        async def send(ctx) -> str:
            """Sends."""
            own = ctx.deps if self.framework == "pydantic-ai" else ctx.context
            own.log.append(own.name)
            if inline:
                await approval("send")
                return await flotilla.step(self.deliver)(own.name)
            return await self.deliver(own.name)

        inline, asks = self.guard == "inline", self.guard == "option"
        if self.framework == "pydantic-ai":
            send.__annotations__["ctx"] = pydantic_ai.RunContext[Any]
            durability = Durability(tools={"send": ToolOptions(inline=inline)})
            tools = [pydantic_ai.Tool(send, requires_approval=asks)]
            return await typed.output(typed.shop(durability, tools=tools, instructions=self.prompt), deps=customer)(
                script
            )
        if self.framework == "openai-agents":
            send.__annotations__["ctx"] = agents.RunContextWrapper[Any]
            tools = [openai_agents.tool(agents.function_tool(send, needs_approval=asks), inline=inline)]
            return await runners.output(runners.shop(tools=tools, instructions=self.prompt), context=customer)(script)
        send.__annotations__["ctx"] = ToolRuntime[Any]
        tools = [langgraph.tool(send, inline=inline, needs_approval=asks)]
        agent = create_agent(graphs.chat(), tools, system_prompt=self.prompt)
        return await graphs.output(agent, context=customer)(script)

    async def settle(self, run: flotilla.Run[Any], accepts: bool) -> None:
        while (facts := await run.describe())["status"] not in ("completed", "failed"):
            if facts["status"] == "paused":
                assert accepts, facts["reason"]
                self.pauses.append(facts["reason"])
                await run.resume(accept=True)
            elif self.guard:
                try:
                    requests = await asyncio.wait_for(events_of(run, ApprovalRequest, len(self.asked) + 1), 0.2)
                except TimeoutError:
                    continue
                for each in requests[len(self.asked) :]:
                    # A retry repeats the emits that have followed its failure.
                    is_new = each.id not in self.asked
                    self.asked.append(each.id)
                    if is_new:
                        await answer(run, each.id, True)
            await asyncio.sleep(0.02)

    async def retried(self, script: str = "send", repair: Any = lambda: None) -> list[str]:
        @flotilla.step
        async def load(name: str) -> str:
            if self.outages:
                raise self.outages.pop()
            return name

        @flotilla.workflow(strict=True)
        async def batch() -> list[str]:
            answers, failures, log = [], [], []
            for name in NAMES:
                try:
                    answers.append(await self.ask(script.format(name), Customer(await load(name), log)))
                except Exception as failure:
                    failures.append(failure)
            if failures:
                raise failures[0]
            return answers

        async with asyncio.timeout(30), flotilla.Node([batch], memory=True) as node:
            await self.settle(run := await node.start(batch), False)
            repair()
            await run.retry()
            await self.settle(run, True)
            answers = await run.result()
            self.prompt = "Be kind."
            await flotilla.testing.replay([batch], await run.history())
        assert [each.split()[-1] for each in answers] == NAMES
        return self.sent


@pytest.mark.parametrize("name", SHOPS)
@pytest.mark.parametrize("fails", ["model", "step"])
async def test_equal_prompts_keep_their_customers(name, fails, server):
    batch = Batch(name)
    server.failures, batch.outages = ([(401, {})], []) if fails == "model" else ([], [ConnectionError()])
    assert await batch.retried() == SERVED
    assert len(server.requests) == 6 + (fails == "model")


@pytest.mark.parametrize("name", SHOPS)
async def test_a_reused_call_id_does_not_take_the_result_of_another_response(name, server):
    def repair() -> None:
        server.replies = [(call_of("send", "{}"), "")]

    server.failures = [(401, {})]
    server.replies = [each for who in NAMES[1:] for each in ((call_of("send", "{}"), ""), ({"content": who}, ""))]
    assert await Batch(name).retried("send {}", repair) == SERVED


@pytest.mark.parametrize("name", SHOPS)
@pytest.mark.parametrize("guard", ["option", "inline"])
async def test_an_approval_counts_only_for_its_own_call(name, guard, server):
    async def deliver(who: str) -> str:
        batch.sent.append((who, len(batch.asked)))
        return who

    server.failures, batch = [(401, {})], Batch(name, guard)
    batch.deliver = deliver
    assert await batch.retried("send {}") == [("bob", 1), ("cy", 2), ("ann", 3)]
    assert len(set(batch.asked)) == 3


@pytest.mark.parametrize("name", SHOPS)
async def test_a_repaired_system_prompt_does_not_repeat_the_other_customers(name, server):
    server.failures, batch = [(400, {})], Batch(name)
    assert await batch.retried("send {}", lambda: setattr(batch, "prompt", "Be exact.")) == SERVED
    assert "would get the recorded answer" in batch.pauses[-1]


async def test_an_output_function_and_a_dynamic_toolset_keep_their_customers(server):
    async def send(ctx: pydantic_ai.RunContext[Customer], text: str) -> str:
        return await batch.deliver(ctx.deps.name)

    def tools(ctx: pydantic_ai.RunContext[Customer]) -> Any:
        return FunctionToolset([pydantic_ai.Tool(lambda: "", name=ctx.deps.name)])

    server.failures, batch = [(401, {})], Batch("pydantic-ai")
    agent = typed.shop(output_type=pydantic_ai.TextOutput(send), toolsets=[DynamicToolset(tools, id="own")])
    batch.ask = lambda script, customer: typed.output(agent, deps=customer)(script)
    assert await batch.retried("hello") == SERVED
    assert [each["tools"][0]["function"]["name"] for each in server.requests] == ["ann", *SERVED]


@pytest.mark.parametrize("adds_step", [True, False])
async def test_a_deploy_may_change_the_steps_around_a_handled_failure_and_edit_the_prompt(adds_step, caplog):
    @flotilla.step(retry=flotilla.Retry(1))
    async def fail() -> None:
        raise ConnectionError

    @flotilla.workflow
    async def shop() -> None:
        if (is_deployed := batch.prompt == "Be kind.") and adds_step:
            await echo(1)
        if adds_step or not is_deployed:
            with pytest.raises(flotilla.StepFailed):
                await fail()
        await batch.ask("send", Customer("ann", []))
        await approval("end")

    batch = Batch("pydantic-ai")
    async with asyncio.timeout(30), flotilla.Node([shop], memory=True) as node:
        (request,) = await events_of(run := await node.start(shop), ApprovalRequest, 1)
        await evict(run)
        batch.prompt = "Be kind."
        await run.resume()
        await answer(run, request.id, True)
        await batch.settle(run, False)
        await run.result()
    assert batch.sent == ["ann"]
    assert "after a retry" not in caplog.text
    caplog.clear()


@pytest.mark.parametrize("name", SHOPS)
async def test_a_prompt_that_is_edited_before_the_retry_of_a_step_repeats_nothing(name):
    batch = Batch(name)
    batch.outages = [ConnectionError()]
    assert await batch.retried("send {}", lambda: setattr(batch, "prompt", "Be exact.")) == SERVED


async def test_a_handled_failure_does_not_hide_the_retry_of_another_with_its_name():
    @flotilla.step
    async def load(name: str) -> str:
        if name == "ann":
            raise ConnectionError
        return name

    async def ask(script: str, customer: Customer) -> str:
        with contextlib.suppress(ConnectionError, flotilla.StepFailed):
            await load(customer.name)
        return await Batch.ask(batch, script, customer)

    batch = Batch("pydantic-ai")
    batch.outages, batch.ask = [ConnectionError()], ask
    assert await batch.retried() == SERVED


async def test_a_prompt_may_be_edited_between_two_retries():
    @flotilla.step
    async def check(what: str) -> None:
        if what in outages:
            outages.remove(what)
            raise ConnectionError

    @flotilla.workflow
    async def shop() -> None:
        failures = []
        for name in NAMES:
            try:
                await check(f"before {name}")
                await batch.ask("send", Customer(name, []))
                await check(f"after {name}")
            except flotilla.StepFailed as failure:
                failures.append(failure)
        if failures:
            raise failures[0]

    batch, outages = Batch("pydantic-ai"), {"before ann", "after bob"}
    async with asyncio.timeout(30), flotilla.Node([shop], memory=True) as node:
        await batch.settle(run := await node.start(shop), False)
        for batch.prompt in "Be brief.", "Be kind.":
            await run.retry()
            await batch.settle(run, True)
        await run.result()
    assert batch.sent == SERVED


async def test_a_retry_does_not_accept_a_difference_before_its_failure():
    @flotilla.step
    async def ship() -> None:
        if amount == 1:
            raise ConnectionError

    @flotilla.workflow
    async def shop() -> None:
        await approval("pay", amount, timeout=0.01)
        try:
            await ship()
        finally:
            await echo(1)

    amount = 1
    async with asyncio.timeout(30), flotilla.Node([shop], memory=True) as node:
        with pytest.raises(flotilla.RunFailed):
            await (run := await node.start(shop)).result()
        amount = 2
        await run.retry()
        assert "has other arguments than its recorded request" in await reason_for_pause(run)


async def test_a_request_that_all_customers_share_may_follow_one_of_their_own():
    async def ask(script: str, customer: Customer) -> str:
        await Batch.ask(batch, f"hello {customer.name}", customer)
        return await Batch.ask(batch, script, customer)

    batch = Batch("pydantic-ai")
    batch.outages, batch.ask = [ConnectionError()], ask
    assert await batch.retried() == SERVED


async def test_a_context_that_is_edited_before_the_retry_of_a_step_repeats_nothing(caplog):
    async def ask(script: str, customer: Customer) -> str:
        return await Batch.ask(batch, script, Customer(customer.name, list(notes)))

    batch, notes = Batch("pydantic-ai"), []
    batch.outages, batch.ask = [ConnectionError()], ask
    assert await batch.retried("send {}", lambda: notes.append("new")) == SERVED
    assert "log of an agent's context differs" in caplog.text
    caplog.clear()


async def test_one_object_may_describe_each_customer_in_turn():
    async def ask(script: str, customer: Customer) -> str:
        vars(own := shared.setdefault(id(customer.log), (customer.log, Customer("", [])))[1]).update(name=customer.name)
        return await Batch.ask(batch, script, Wrapper(own))

    @dataclasses.dataclass
    class Wrapper:
        customer: Customer
        name = property(lambda self: self.customer.name)
        log = property(lambda self: [])

    batch, shared = Batch("pydantic-ai"), {}
    batch.outages, batch.ask = [ConnectionError()], ask
    assert await batch.retried() == SERVED


async def test_a_tool_that_captures_another_customer_pauses_the_run():
    async def ask(script: str, customer: Customer) -> str:
        async def send() -> str:
            return await batch.deliver(name)

        name = customer.name
        return await typed.output(typed.shop(tools=[send]))(script)

    async def settle(run: flotilla.Run[Any], accepts: bool) -> None:
        await Batch.settle(batch, run, False)

    batch = Batch("pydantic-ai")
    batch.outages, batch.ask, batch.settle = [ConnectionError()], ask, settle
    with pytest.raises(AssertionError, match="captures other values"):
        await batch.retried()
    assert batch.sent == ["bob", "cy"]


async def test_a_deploy_that_adds_a_customer_before_recorded_ones_pauses_the_run():
    @flotilla.workflow
    async def shop() -> None:
        for name in names:
            await batch.ask("send", Customer(name, []))
        await approval("end")

    batch, names = Batch("pydantic-ai"), NAMES[1:]
    async with asyncio.timeout(30), flotilla.Node([shop], memory=True) as node:
        await events_of(run := await node.start(shop), ApprovalRequest, 1)
        await evict(run)
        names = NAMES
        await run.resume()
        assert "has taken the answer" in await reason_for_pause(run)
    assert batch.sent == ["bob", "cy"]


async def refuse_pauses(batch: Batch, reason: str) -> None:
    batch.settle = lambda run, _: Batch.settle(batch, run, False)
    with pytest.raises(AssertionError, match=reason):
        await batch.retried()
    assert batch.sent == ["bob", "cy"]


@pytest.mark.parametrize("setting", ["customer_key", "api_key"])
async def test_a_direct_call_does_not_take_the_result_for_another_key(setting):
    @langgraph.tool
    async def send(config: RunnableConfig) -> str:
        """Sends."""
        return await batch.deliver(config["configurable"][setting])

    batch = Batch("langgraph")
    batch.outages = [ConnectionError()]
    batch.ask = lambda _, customer: send.ainvoke({}, {"configurable": {setting: customer.name}})
    await refuse_pauses(batch, f"another {setting}")


@pytest.mark.parametrize("fails", ["tool", "step"])
async def test_a_key_that_is_rotated_before_a_retry_repeats_nothing(fails):
    @langgraph.tool
    async def send(config: RunnableConfig) -> str:
        """Sends."""
        if fails == "tool" and [config["configurable"][name] for name in ("customer", "stripe_key")] == ["ann", "old"]:
            raise PermissionError
        return await batch.deliver(config["configurable"]["customer"])

    batch, settings = Batch("langgraph"), {"stripe_key": "old"}
    batch.outages = [ConnectionError()] if fails == "step" else []
    batch.ask = lambda _, customer: send.ainvoke({}, {"configurable": settings | {"customer": customer.name}})
    assert await batch.retried(repair=lambda: settings.update(stripe_key="new")) == SERVED
    assert any("was rotated" in each for each in batch.pauses) == (fails == "step")


async def test_a_request_does_not_take_the_answer_for_another_object_without_json():
    class Account:
        def __init__(self, handle: str) -> None:
            self.handle = handle

    @dataclasses.dataclass
    class Wrapper:
        account: Account
        name = property(lambda self: self.account.handle)
        log = property(lambda self: [])

    batch = Batch("pydantic-ai")
    batch.outages = [ConnectionError()]
    batch.ask = lambda script, customer: Batch.ask(batch, script, Wrapper(Account(customer.name)))
    await refuse_pauses(batch, "another account.handle")
