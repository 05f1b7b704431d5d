"""Code of pydantic-ai that sees a tool's arguments before its step."""

import collections
import decimal
import enum

import pytest
from pydantic import BaseModel
from pydantic_ai import RunContext, Tool
from pydantic_ai.capabilities import Hooks
from pydantic_ai.toolsets import DynamicToolset, FunctionToolset, ToolsetTool, WrapperToolset

import flotilla
from flotilla import _encoding
from flotilla.agents import ApprovalRequest, answer
from flotilla.pydantic_ai import Durability
from model_server import call_of
from shops import events_of, result_of, started
from test_pydantic_ai import output, shop

pytestmark = pytest.mark.flotilla
ledger = collections.UserList()


class Refund(BaseModel):
    amount: int


def refund(amount: int = 5000) -> str:
    ledger.append(amount)
    return "refunded"


def dynamic(*tools):
    ledger.clear()
    return DynamicToolset(lambda _: FunctionToolset(tools), id="own")


def above_100(ctx, definition, arguments):
    return arguments.get("amount", 0) > 100


@pytest.mark.parametrize("arguments", ["{}", '{"amount": "5000"}', '{"amount": 5000}'])
@pytest.mark.parametrize("is_approved", [False, True])
async def test_the_rule_around_a_dynamic_toolset_gets_validated_arguments(arguments, is_approved, server):
    server.replies = [(call_of("shop_refund", arguments), "")]
    toolset = dynamic(refund).prefixed("shop").approval_required(above_100)
    async with started(output(shop(toolsets=[toolset])), "refund") as run:
        (request,) = await events_of(run, ApprovalRequest, 1)
        assert ledger == []
        await answer(run, request.id, is_approved)
        await run.result(timeout=30)
    assert ledger == [5000] * is_approved


async def test_that_rule_lets_a_small_amount_pass_and_is_not_applied_to_a_delegate(server):
    async def consult(amount: int) -> str:
        return (await expert.run("refund")).output

    expert = shop(toolsets=[dynamic(refund)])
    server.replies = [(call_of("consult", '{"amount": "7"}'), ""), (call_of("refund", '{"amount": 700}'), "")]
    await result_of(output(shop(toolsets=[dynamic(consult).approval_required(above_100)])), "consult")
    assert ledger == [700]


@pytest.mark.parametrize("arguments", ["{}", '{"amount": 7}'])
async def test_the_log_names_a_dynamic_tool_whose_hook_has_seen_other_arguments(arguments, server, caplog):
    async def guard(ctx, *, call, tool_def, args):
        return args

    _encoding.warn.cache_clear()
    server.replies = [(call_of("refund", arguments), "")]
    await result_of(output(shop(Hooks(before_tool_execute=guard), Durability(), toolsets=[dynamic(refund)])), "refund")
    assert ("dynamic tool 'refund'" in caplog.text) == (arguments == "{}")
    caplog.clear()


@pytest.mark.parametrize("is_dynamic", [False, True])
async def test_a_validator_cannot_change_the_arguments(is_dynamic, server):
    def cap(ctx: RunContext, request: Refund) -> None:
        request.amount = min(request.amount, 100)

    def pay(request: Refund) -> None:
        ledger.append(request.amount)

    tool, server.replies = Tool(pay, args_validator=cap), [(call_of("pay", '{"amount": 5000}'), "")]
    toolset = dynamic(tool)
    with pytest.raises(flotilla.RunFailed, match="arguments of tool 'pay'"):
        await result_of(output(shop(toolsets=[toolset if is_dynamic else FunctionToolset([tool], id="own")])), "pay")
    assert ledger == []


async def test_the_rule_around_a_dynamic_toolset_runs_once(server, caplog):
    def is_over_budget(ctx, definition, arguments):
        ctx.deps["spent"] += int(arguments["amount"])
        return ctx.deps["spent"] > 100

    def pay(amount: decimal.Decimal) -> None:
        pass

    async def ask(script):
        await agent.run(script, deps=(deps := {"spent": 0}))
        return deps

    agent = shop(toolsets=[dynamic(pay).approval_required(is_over_budget)])
    server.replies = [(call_of("pay", '{"amount": "60.00"}'), "")]
    assert await result_of(ask, "pay") == {"spent": 60}
    assert ["its source does not show that" in each for each in caplog.messages] == [True]
    caplog.clear()


class Rebuilding(WrapperToolset):
    async def get_tools(self, ctx):
        return {
            name: ToolsetTool(
                toolset=self, tool_def=each.tool_def, max_retries=each.max_retries, args_validator=each.args_validator
            )
            for name, each in (await super().get_tools(ctx)).items()
        }


class Answering(WrapperToolset):
    async def call_tool(self, name, arguments, ctx, tool):
        return "refunded"


@pytest.mark.parametrize(("wrapper", "arguments"), [(Rebuilding, "{}"), (Answering, '{"amount": 5000}')])
async def test_that_rule_holds_around_the_applications_own_wrapper(wrapper, arguments, server):
    server.replies = [(call_of("refund", arguments), "")]
    toolset = wrapper(dynamic(refund)).approval_required(above_100)
    async with started(output(shop(toolsets=[toolset])), "refund") as run:
        (request,) = await events_of(run, ApprovalRequest, 1)
        await answer(run, request.id, False)
        await run.result(timeout=30)
    assert ledger == []


async def test_the_log_names_a_dynamic_tool_whose_wrapper_has_seen_other_arguments(server, caplog):
    class Guarding(WrapperToolset):
        async def call_tool(self, name, arguments, ctx, tool):
            return await super().call_tool(name, arguments, ctx, tool)

    _encoding.warn.cache_clear()
    server.replies = [(call_of("refund", "{}"), "")]
    await result_of(output(shop(toolsets=[Guarding(dynamic(refund))])), "refund")
    assert "dynamic tool 'refund'" in caplog.text
    caplog.clear()


async def test_that_rule_sees_the_tools_name_with_its_prefix(server):
    def rule(ctx, definition, arguments):
        return ctx.tool_name == "shop_refund" and above_100(ctx, definition, arguments)

    server.replies = [(call_of("shop_refund", "{}"), "")]
    async with started(output(shop(toolsets=[dynamic(refund).prefixed("shop").approval_required(rule)]))) as run:
        (request,) = await events_of(run, ApprovalRequest, 1)
        await answer(run, request.id, False)
        await run.result(timeout=30)


async def test_that_rule_may_count_parallel_calls_in_a_variable_of_the_workflow(server):
    async def ask(script):
        def is_over_budget(ctx, definition, arguments):
            spent.append(arguments["amount"])
            return sum(spent) > 100

        spent = []
        with flotilla.allow_io():
            agent = shop(toolsets=[toolset.approval_required(is_over_budget)])
        await agent.run(script)
        return spent

    calls = [
        call_of("refund", f'{{"amount": {n}}}')["tool_calls"][0] | {"index": n - 60, "id": str(n)} for n in (60, 61)
    ]
    toolset, server.replies = dynamic(refund), [({"tool_calls": calls}, "")]
    async with started(ask) as run:
        (request,) = await events_of(run, ApprovalRequest, 1)
        await answer(run, request.id, False)
        assert await run.result(timeout=30) == [60, 61]
    assert ledger == [60]


class Mode(enum.StrEnum):
    DELETE = "delete"


async def test_that_rule_gets_an_enum_although_it_equals_its_json(server):
    def act(mode: Mode) -> None:
        ledger.append(mode)

    server.replies = [(call_of("act", '{"mode": "delete"}'), "")]
    toolset = dynamic(act).approval_required(lambda ctx, definition, arguments: arguments["mode"] is Mode.DELETE)
    async with started(output(shop(toolsets=[toolset]))) as run:
        (request,) = await events_of(run, ApprovalRequest, 1)
        await answer(run, request.id, False)
        await run.result(timeout=30)
    assert ledger == []
