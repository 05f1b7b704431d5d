"""The recorded changes of a context, after an operator's retry or a deploy."""

import asyncio
import collections
import dataclasses
import uuid

import agents
import pytest
from langchain.agents import create_agent
from langgraph.prebuilt import ToolRuntime
from pydantic_ai import RunContext

import flotilla
import test_langgraph as graphs
import test_openai_agents as runners
import test_pydantic_ai as typed
from flotilla import _encoding, langgraph, openai_agents
from flotilla.agents import ApprovalRequest, answer, approval
from flotilla.agents._bases import undone
from shops import deployed, events_of, evict, reason_for_pause, result_of

pytestmark = pytest.mark.flotilla


@dataclasses.dataclass
class Policy:
    limit: int
    refunds: int = 0


@dataclasses.dataclass
class Account:
    left: int = 30
    tries: int = 0
    policy: Policy = dataclasses.field(default_factory=lambda: Policy(0))
    notes: dict[str, str] = dataclasses.field(default_factory=dict)


def shop(framework, pay, names):
    """Returns a function that calls the named tools at once. Each passes its name and the account to `pay`."""

    def tool(name):
        async def typed_tool(ctx: RunContext[Account]) -> None:
            pay(name, ctx.deps)

        async def runner_tool(ctx: agents.RunContextWrapper[Account]) -> None:
            pay(name, ctx.context)

        async def graph_tool(runtime: ToolRuntime[Account]) -> None:
            """Pays."""
            pay(name, runtime.context)

        if framework == "openai-agents":
            return openai_agents.tool(
                agents.function_tool(runner_tool, name_override=name, failure_error_function=None)
            )
        typed_tool.__name__ = name
        return typed_tool if framework == "pydantic-ai" else langgraph.tool(name)(graph_tool)

    tools, script = [*map(tool, names)], " ".join(names)
    if framework == "pydantic-ai":
        agent = typed.shop(tools=tools, deps_type=Account)
        return lambda account: agent.run(script, deps=account)
    if framework == "openai-agents":
        agent = runners.shop(tools=tools)
        return lambda account: openai_agents.run(agent, script, context=account)
    agent = create_agent(graphs.chat(), tools, context_schema=Account)
    return lambda account: agent.ainvoke({"messages": [("user", script)]}, context=account)


@pytest.mark.parametrize("strict", [False, True])
@pytest.mark.parametrize("failing", ["a", "b", "bc"])
@pytest.mark.parametrize("framework", ["pydantic-ai", "openai-agents", "langgraph"])
async def test_a_retried_call_sees_the_changes_of_those_that_had_waited_for_it(framework, failing, strict, caplog):
    def pay(name, account):
        account.tries += name in down and failing == "a"
        if name in down:
            raise ConnectionError
        if account.left >= 10:
            account.left -= 10
            paid.append(name)

    @flotilla.workflow(strict=strict)
    async def payments() -> int:
        await ask(account := Account())
        return account.left + account.tries

    ask, down, paid = shop(framework, pay, "abcd"), set(failing), []
    async with asyncio.timeout(30), flotilla.Node([payments], memory=True) as node:
        with pytest.raises(flotilla.RunFailed):
            await (run := await node.start(payments)).result()
        down.clear()
        for _ in failing:
            await run.retry()
            while (facts := await run.describe())["status"] == "running":
                await asyncio.sleep(0.01)
            if facts["status"] != "failed":
                break
        assert facts["status"] == "completed", facts
        assert (await run.result(), len(paid), len(set(paid))) == (0, 3, 3)
        await flotilla.testing.replay([payments], await run.history())
    if failing == "bc":
        # The events of the second failure are in the stream already, and now match the records of the first.
        caplog.get_records("call")[:] = [each for each in caplog.records if "took the record" not in each.getMessage()]


@pytest.mark.parametrize("framework", ["pydantic-ai", "openai-agents", "langgraph"])
async def test_a_replay_keeps_an_added_key_of_a_changed_member_and_warns_of_an_edited_one(framework, caplog):
    def pay(name, account):
        account.policy.refunds += 1
        account.notes["last"] = name
        del account.notes["first"]

    @flotilla.workflow
    async def payments() -> list[object]:
        await ask(account := Account(policy=Policy(limit), notes=dict(notes)))
        await approval("end")
        return [account.policy.limit, account.policy.refunds, account.notes]

    _encoding.warn.cache_clear()
    ask, limit, notes = shop(framework, pay, "a"), 1000, {"first": "", "fax": ""}
    async with asyncio.timeout(30), flotilla.Node([payments], memory=True) as node:
        (request,) = await events_of(run := await node.start(payments), ApprovalRequest, 1)
        await evict(run)
        limit, notes = 50, {"first": "", "fax": "", "email": ""}
        await run.resume()
        await answer(run, request.id, True)
        assert await run.result() == [1000, 1, {"last": "a", "fax": "", "email": ""}]
    assert "policy/'limit' of an agent's context differs" in caplog.text
    caplog.clear()


@pytest.mark.parametrize(("spends", "kind"), [(False, list), (False, collections.deque), (True, list)])
async def test_a_retry_keeps_a_redone_append_to_a_shared_member_and_pauses_for_a_redone_sum(
    spends, kind, server, caplog
):
    async def pay(ctx: RunContext[dict]) -> None:
        ctx.deps["shared"]["paid"].append(ctx.deps["name"])
        ctx.deps["shared"]["left"] -= 10 * spends

    @flotilla.workflow
    async def batch() -> list[str]:
        shared, failures = {"paid": kind(), "left": 20}, []
        for name in "ann", "bob":
            try:
                await agent.run(f"pay {name}", deps={"name": name, "shared": shared})
            except Exception as failure:
                failures.append(failure)
        if failures:
            raise failures[0]
        return [*shared["paid"]]

    agent, server.failures = typed.shop(tools=[pay]), [(401, {})]
    async with asyncio.timeout(30), flotilla.Node([batch], memory=True) as node:
        with pytest.raises(flotilla.RunFailed):
            await (run := await node.start(batch)).result()
        await run.retry()
        while (facts := await run.describe())["status"] != "completed":
            if facts["status"] == "paused":
                if "would undo" in facts["reason"]:
                    break
                await run.resume(accept=True)
            await asyncio.sleep(0.01)
        assert "shared/'left'" in facts["reason"] if spends else await run.result() == ["ann", "bob"]
    caplog.clear()


async def test_a_retry_pauses_if_a_later_call_has_built_on_the_change_of_the_failed_one():
    def pay(name, account):
        account.left -= 10
        if name in down:
            raise ConnectionError

    @flotilla.workflow
    async def payments() -> int:
        await ask(account := Account())
        return account.left

    ask, down = shop("pydantic-ai", pay, "ab"), {"a"}
    async with asyncio.timeout(30), flotilla.Node([payments], memory=True) as node:
        with pytest.raises(flotilla.RunFailed):
            await (run := await node.start(payments)).result()
        down.clear()
        await run.retry()
        assert "tool 'a' has changed left of its context before it failed" in await reason_for_pause(run)
        await run.resume(accept=True)
        assert await run.result() == 10


async def test_a_replay_keeps_a_drawn_id_and_does_not_append_again_to_a_list_that_outlives_it(caplog):
    def pay(name, account):
        account["cart"]["last"] = name
        account["log"].append(name)

    @flotilla.workflow(strict=True)
    async def payments() -> None:
        await ask(account := {"cart": {"id": uuid.uuid4().hex, uuid.uuid4().hex: 1}, "log": log})
        seen.append(dict(account["cart"]))
        await approval("end")

    ask, log, seen = shop("pydantic-ai", pay, "a"), [], []
    async with asyncio.timeout(30), flotilla.Node([payments], memory=True) as node:
        (request,) = await events_of(run := await node.start(payments), ApprovalRequest, 1)
        await evict(run)
        await run.resume()
        await answer(run, request.id, True)
        await run.result()
    assert (log, seen) == (["a"], [seen[0]] * 2)
    assert "cart/'id', cart/" in caplog.text
    caplog.clear()


@pytest.mark.parametrize("kind", [list, collections.deque])
async def test_a_retry_takes_the_failed_attempts_keys_and_items_out_of_members_that_a_later_call_has_changed(kind):
    def pay(name, account):
        account["notes"][name] = account["notes"].get(name, 0) + 1
        account["log"].append(name)
        if name in down:
            raise ConnectionError

    @flotilla.workflow
    async def payments() -> dict:
        await ask(account := {"notes": {}, "log": kind()})
        return account | {"log": [*account["log"]]}

    ask, down = shop("pydantic-ai", pay, "ab"), {"a"}
    async with asyncio.timeout(30), flotilla.Node([payments], memory=True) as node:
        with pytest.raises(flotilla.RunFailed):
            await (run := await node.start(payments)).result()
        down.clear()
        await run.retry()
        assert await run.result() == {"notes": {"a": 1, "b": 1}, "log": ["b", "a"]}


def test_an_undo_takes_only_its_own_element_out_of_a_set():
    doubts = []
    assert (undone("seen", {"x"}, {"a"}, {"a", "b"}, doubts), doubts) == ({"x", "b"}, [])


@pytest.mark.parametrize(
    "create",
    [
        lambda name: dataclasses.make_dataclass("Deps", [(name, int, 100)], slots=True)(),
        lambda name: type("Deps", (), {name: 100})(),
        lambda name: {name: 100},
        lambda name: {"limits": {name: 100}},
    ],
)
async def test_a_run_pauses_if_a_deploy_renames_a_member_that_a_tool_has_changed(create, caplog):
    def pay(name, account):
        if isinstance(account, dict):
            account.get("limits", account)["budget"] -= 80
        else:
            account.budget -= 80

    async def body(settings, wait):
        await ask(create(settings["name"]))
        await wait()
        return []

    ask = shop("openai-agents", pay, "a")
    async with deployed({"name": "budget"}, {"name": "remaining"}, body) as run:
        assert "renamed" in await reason_for_pause(run)
        await run.resume(accept=True)
        await run.result()
    caplog.clear()


@dataclasses.dataclass
class Prices:
    total: float = 0.5
    count: int = 0


async def test_a_number_keeps_its_type_whatever_its_annotation():
    async def pay(ctx: RunContext[Prices]) -> None:
        ctx.deps.total, ctx.deps.count = 3, 2.0

    async def ask(script):
        await typed.shop(tools=[pay]).run(script, deps=(prices := Prices()))
        return repr(prices)

    assert await result_of(ask, "pay") == "Prices(total=3, count=2.0)"
