"""A deploy changes the route that a graph has already taken."""

import asyncio
import collections
import enum
import operator
import uuid
from typing import Annotated, Literal, TypedDict

import pytest
from langchain.agents import create_agent, middleware
from langchain_core.runnables import RunnableLambda
from langgraph.graph import END, START, StateGraph
from langgraph.types import Command, Send, interrupt

import flotilla
import test_langgraph as graphs
from flotilla.langgraph import checkpointer, tool
from shops import deploy, deployed, events_of, evict, reason_for_pause, result_of
from test_graph_renames import caller_of
from test_step_nodes import nothing

pytestmark = pytest.mark.flotilla


class Order(TypedDict, total=False):
    amount: int
    done: Annotated[list, operator.add]


@pytest.fixture
def ledger():
    return []


def shop(ledger, first=nothing, names=("refund", "reject")):
    builder = StateGraph(Order).add_node("review", first).add_edge(START, "review")
    for name in names:
        step = flotilla.step(lambda amount, name=name: ledger.append((name, amount)), name=name)

        async def node(state, step=step):
            await step(state["amount"])
            return {"done": [step.name]}

        builder.add_node(name, node)
    return builder


def by_router(ledger, target):
    return shop(ledger).add_conditional_edges("review", lambda state: target)


def by_runnable(ledger, target):
    return shop(ledger).add_conditional_edges("review", RunnableLambda(lambda state: target, name="route"))


def by_entry(ledger, target):
    return shop(ledger).add_conditional_edges(START, lambda state: target).add_edge("review", END)


def by_command(ledger, target):
    return shop(ledger, lambda state: Command(goto=target))


def by_declared_command(ledger, target):
    def review(state) -> Command[Literal["refund", "reject", "__end__"]]:
        return Command(goto=target)

    return shop(ledger, review)


def by_send(ledger, target):
    return shop(ledger).add_conditional_edges("review", lambda state: [Send(target, state)])


def by_edge(ledger, target):
    return shop(ledger).add_edge("review", target)


def by_label(ledger, target):
    router = flotilla.step(lambda state: "label", name="route")
    builder = shop(ledger, flotilla.step(nothing, name="review"))
    return builder.add_conditional_edges("review", router, {"label": target})


def by_step(ledger, target):
    router = flotilla.step(lambda state: target, name="route")
    return shop(ledger, flotilla.step(nothing, name="review")).add_conditional_edges("review", router)


def after_step(ledger, target):
    return shop(ledger, flotilla.step(nothing, name="review")).add_conditional_edges("review", lambda state: target)


def by_installed_router(ledger, target):
    def router(state):
        return target

    router.__module__ = "pytest"
    return shop(ledger).add_conditional_edges("review", router)


def without_the_other_node(ledger, target):
    return shop(ledger, names=[target]).add_conditional_edges("review", lambda state: target)


def in_subgraph(ledger, target):
    return StateGraph(Order).add_node("inner", by_router(ledger, target).compile()).add_edge(START, "inner")


def by_handoff(ledger, target):
    inner = StateGraph(Order).add_node("leave", lambda state: Command(goto=target, graph=Command.PARENT))
    return shop(ledger, inner.add_edge(START, "leave").compile())


def deployment(before, after, amounts=(80,)):
    async def body(settings, wait):
        graph = settings["builder"].compile()
        results = await asyncio.gather(*(graph.ainvoke({"amount": each}) for each in amounts))
        await wait()
        return [each["done"] for each in results]

    return deployed({"builder": before}, {"builder": after}, body)


@pytest.mark.parametrize(
    ("before", "after"),
    [
        *((each, each) for each in (by_router, by_runnable, by_command, by_send, by_edge, in_subgraph)),
        *((each, each) for each in (by_label, by_installed_router, by_handoff)),
        (by_router, without_the_other_node),
        (by_edge, by_router),
        (by_router, by_edge),
        (by_router, by_command),
        (by_command, by_edge),
        (by_step, after_step),
    ],
)
async def test_a_run_pauses_before_it_takes_another_route(ledger, before, after):
    async with deployment(before(ledger, "refund"), after(ledger, "reject")) as run:
        assert "after node 'review', a graph has continued with 'refund', and now" in await reason_for_pause(run)
    assert ledger == [("refund", 80)]


@pytest.mark.parametrize("target", ["refund", "reject"])
@pytest.mark.parametrize("renamed", ["node", "graph"])
async def test_a_route_is_compared_although_a_deploy_renames_its_node_or_its_graph(ledger, renamed, target):
    async def body(settings, wait):
        builder = shop(ledger).add_node(settings["node"], nothing).add_edge("review", settings["node"])
        graph = builder.add_conditional_edges(settings["node"], lambda state: settings["target"])
        result = await graph.compile(name=settings["graph"]).ainvoke({"amount": 80})
        await wait()
        return result["done"]

    before = {"node": "decide", "graph": "claims", "target": "refund"}
    async with deployed(before, {renamed: "other", "target": target}, body) as run:
        if target == "refund":
            assert await run.result(timeout=30) == ["refund"]
        else:
            assert "continued with 'refund'" in await reason_for_pause(run)
    assert ledger == [("refund", 80)]


async def test_a_new_destination_that_calls_another_tool_is_no_renamed_one(ledger):
    def build(name):
        async def function() -> None:
            """Pays."""
            ledger.append(name)

        function.__name__ = name
        pay = tool(function)

        async def node(state):
            await pay.ainvoke({})

        return shop(ledger, names=[]).add_node(name, node).add_conditional_edges("review", lambda state: name)

    async with deployment(build("refund"), build("voucher")) as run:
        assert "now would with 'voucher'" in await reason_for_pause(run)
    assert ledger == ["refund"]


@pytest.mark.parametrize("step", ["refund", "voucher"])
@pytest.mark.parametrize("form", ["direct", "generator", "subgraph", "called subgraph"])
async def test_a_new_destination_counts_as_renamed_only_if_it_calls_the_steps_of_the_former(ledger, form, step):
    def build(name, step_name):
        class Steps:
            pay = flotilla.step(lambda item: ledger.append(step_name), name=step_name)
            log = flotilla.step(lambda: None, name="log")

        async def direct(state):
            await Steps.pay(1)
            await Steps.log()

        async def node(state):
            await asyncio.gather(*(Steps.pay(each) for each in [1]))

        inner = StateGraph(Order).add_node(node).add_edge(START, "node").compile()

        async def caller(state):
            await inner.ainvoke(state)

        own = {"direct": direct, "generator": node, "subgraph": inner, "called subgraph": caller}[form]
        # An untouched node has the step `refund` too.
        builder = shop(ledger, names=[]).add_node("cancel", caller_of(flotilla.step(nothing, name="refund")))
        return builder.add_node(name, own).add_conditional_edges("review", lambda state: name)

    async with deployment(build("refund", "refund"), build("compensate", step)) as run:
        if step == "refund":
            assert await run.result(timeout=30) == [[]]
        else:
            assert "now would with 'compensate'" in await reason_for_pause(run)
    assert ledger == ["refund"]


@pytest.mark.parametrize("is_swapped", [False, True])
@pytest.mark.parametrize("chooser", ["sender", "branch"])
async def test_branches_may_change_their_order_but_not_their_destinations(ledger, chooser, is_swapped):
    def build(amounts, refunded):
        def target(state):
            return "refund" if state["amount"] == refunded else "reject"

        def send(state):
            items = [{"amount": each, "content": "the same"} for each in amounts]
            return [Send(target(each) if chooser == "sender" else "sort", each) for each in items]

        builder = shop(ledger).add_node("sort", lambda state: Command(goto=Send(target(state), state)))
        return builder.add_conditional_edges("review", send)

    async with deployment(build([1, 9], 1), build([1, 9], 9) if is_swapped else build([9, 1], 1)) as run:
        if is_swapped:
            assert "has continued with other items" in await reason_for_pause(run)
        else:
            await run.result(timeout=30)
    assert sorted(ledger) == [("refund", 1), ("reject", 9)]


@pytest.mark.parametrize("target", ["refund", "reject"])
@pytest.mark.parametrize("is_parallel", [False, True])
async def test_a_retry_does_not_excuse_the_route_of_another_graph(ledger, is_parallel, target):
    errors, settings = [ConnectionError("down")], collections.UserDict(target="refund")

    @flotilla.step(retry=flotilla.Retry(attempts=1))
    async def check(amount: int) -> None:
        if amount == 1 and errors:
            raise errors.pop()

    async def review(state):
        for _ in range(state["amount"]):
            await check(state["amount"])

    def router(state):
        return END if state["amount"] == 1 else settings["target"]

    @flotilla.workflow
    async def batch() -> None:
        graph = shop(ledger, review).add_conditional_edges("review", router).compile()
        groups = [[1, 3]] if is_parallel else [[1], [3]]
        first, _ = [
            result
            for amounts in groups
            for result in await graph.abatch([{"amount": each} for each in amounts], return_exceptions=True)
        ]
        if isinstance(first, Exception):
            raise first

    async with asyncio.timeout(30), flotilla.Node([batch], memory=True) as node:
        run = await node.start(batch)
        with pytest.raises(flotilla.RunFailed):
            await run.result()
        settings.update(target=target)
        await run.retry()
        if target == "refund":
            await run.result()
        else:
            assert "continued with 'refund'" in await reason_for_pause(run)
    assert ledger == [("refund", 3)]


async def test_a_new_destination_that_leads_elsewhere_is_no_renamed_one(ledger):
    def build(gate, target):
        return by_router(ledger, gate).add_node(gate, nothing).add_edge(gate, target)

    async with deployment(build("approve", "refund"), build("decline", "reject")) as run:
        assert "now would with 'decline'" in await reason_for_pause(run)
    assert ledger == [("refund", 80)]


async def test_an_added_node_does_not_excuse_a_route_through_an_existing_one(ledger):
    def build(target):
        return by_router(ledger, target).add_edge("refund", "reject")

    async with deployment(build("reject"), build("log").add_node("log", nothing).add_edge("log", "refund")) as run:
        assert "continued with 'reject'" in await reason_for_pause(run)
    assert ledger == [("reject", 80)]


async def test_a_run_pauses_before_it_takes_another_entry(ledger):
    async with deployment(by_entry(ledger, "refund"), by_entry(ledger, "reject")) as run:
        assert "after node '__start__'" in await reason_for_pause(run)
    assert ledger == [("refund", 80)]


@pytest.mark.parametrize("build", [by_router, by_declared_command])
@pytest.mark.parametrize(("before", "after"), [(END, "refund"), ("refund", END)])
async def test_a_run_pauses_if_its_graph_would_end_at_another_place(ledger, build, before, after):
    async with deployment(build(ledger, before), build(ledger, after)) as run:
        assert f"continued with '{before}', and now would with '{after}'" in await reason_for_pause(run)
    assert len(ledger) == (before != END)


async def test_an_operator_may_accept_the_other_route(ledger, caplog):
    async with deployment(by_router(ledger, "refund"), by_router(ledger, "reject")) as run:
        await reason_for_pause(run)
        await run.resume(accept=True)
        while len(ledger) < 2:
            await asyncio.sleep(0.01)
    assert ledger == [("refund", 80), ("reject", 80)]
    caplog.clear()


def claims(ledger, settings):
    """Its graph ends with the step `mail`, and an approval follows."""
    mail = flotilla.step(lambda: ledger.append("mail"), name="mail")

    @flotilla.workflow
    async def claim() -> list:
        builder = shop(ledger, names=["refund", "reject", "voucher"])
        graph = builder.add_conditional_edges("review", lambda state: settings["target"]).compile()
        result = await graph.ainvoke({"amount": 80})
        await mail()
        await flotilla.agents.approval("close")
        return result["done"]

    return claim


@pytest.mark.parametrize("later", ["reject", "voucher"])
async def test_an_acceptance_covers_only_the_route_of_its_own_deploy(ledger, later, caplog):
    settings = collections.UserDict(target="refund")
    async with asyncio.timeout(30), flotilla.Node([claim := claims(ledger, settings)], memory=True) as node:
        run = await node.start(claim)
        (request,) = await events_of(run, flotilla.agents.ApprovalRequest, 1)
        await evict(run)
        settings.update(target="reject")
        await run.resume()
        await reason_for_pause(run)
        await run.resume(accept=True)
        while len(ledger) < 3:
            await asyncio.sleep(0.01)
        await evict(run)
        settings.update(target=later)
        await run.resume()
        if later == "reject":
            await flotilla.agents.answer(run, request.id, True)
            assert await run.result() == ["reject"]
        else:
            assert "now would with 'voucher'" in await reason_for_pause(run)
    assert ledger == [("refund", 80), "mail", ("reject", 80)]
    caplog.clear()


async def test_a_fork_pauses_if_a_later_deploy_changes_its_route(ledger):
    settings = collections.UserDict(target="refund")
    async with asyncio.timeout(30), flotilla.Node([claim := claims(ledger, settings)], memory=True) as node:
        await events_of(source := await node.start(claim), flotilla.agents.ApprovalRequest, 1)
        await deploy(fork := await source.fork("refund"), lambda: settings.update(target="reject"))
        assert "now would with 'reject'" in await reason_for_pause(fork)
    assert ledger == [("refund", 80), "mail"] * 2


@pytest.mark.parametrize("step", ["refund", "mail"])
async def test_a_fork_may_take_another_route_only_if_it_keeps_no_step_of_the_former(ledger, step, caplog):
    settings = collections.UserDict(target="refund")
    async with asyncio.timeout(30), flotilla.Node([claim := claims(ledger, settings)], memory=True) as node:
        await events_of(source := await node.start(claim), flotilla.agents.ApprovalRequest, 1)
        settings.update(target="reject")
        fork = await source.fork(step)
        if step == "refund":
            await events_of(fork, flotilla.agents.ApprovalRequest, 1)
        else:
            assert "now would with 'reject'" in await reason_for_pause(fork)
    assert ledger[2:] == ([("reject", 80), "mail"] if step == "refund" else [])
    caplog.clear()


@pytest.mark.parametrize("before", [by_router, by_edge, by_command])
@pytest.mark.parametrize("after", [by_router, by_edge, by_command])
async def test_a_deploy_may_change_how_the_same_route_is_chosen(ledger, before, after):
    async with deployment(before(ledger, "refund"), after(ledger, "refund")) as run:
        assert await run.result(timeout=30) == [["refund"]]
    assert ledger == [("refund", 80)]


@pytest.mark.parametrize("build", [by_router, by_edge])
@pytest.mark.parametrize("target", ["refund", END])
async def test_a_deploy_may_add_or_remove_a_node_before_the_rest_of_a_route(ledger, build, target):
    longer = build(ledger, "log").add_node("log", nothing).add_edge("log", target)
    for versions in (longer, build(ledger, target)), (build(ledger, target), longer):
        async with deployment(*versions) as run:
            assert await run.result(timeout=30) == [[] if target == END else [target]]


async def test_a_node_that_has_failed_into_its_handler_has_followed_no_edge(ledger):
    def review(state):
        raise ValueError("unreadable")

    def build():
        builder = shop(ledger).add_node("read", review, error_handler=lambda state: {"done": ["handled"]})
        return builder.add_edge("review", "read").add_edge("read", "refund")

    async with deployment(build(), build().add_node("other", nothing)) as run:
        assert await run.result(timeout=30) == [["handled"]]


@pytest.mark.parametrize("target", ["refund", "reject"])
async def test_the_names_of_nodes_may_be_members_of_an_enum(ledger, target):
    names = enum.Enum("Name", {"A": "refund", "B": "reject"}, type=str)

    def build(target):
        builder = StateGraph(Order).add_node(names.A, nothing).add_node(names.B, nothing)
        return builder.add_conditional_edges(START, lambda state: names(target))

    async with deployment(build("refund"), build(target).add_node("other", nothing)) as run:
        if target == "refund":
            assert await run.result(timeout=30) == [[]]
        else:
            assert "continued with 'refund'" in await reason_for_pause(run)


@pytest.mark.parametrize("is_added", [True, False])
async def test_a_deploy_may_add_or_remove_middleware_that_can_jump(is_added):
    guard = middleware.before_model(can_jump_to=["end"], name="guard")(lambda state, runtime: None)

    async def body(settings, wait):
        result = await create_agent(graphs.chat(), [], middleware=settings["middleware"]).ainvoke({"messages": ""})
        await wait()
        return [len(result["messages"])]

    versions = [{"middleware": []}, {"middleware": [guard]}]
    async with deployed(*versions[:: 1 if is_added else -1], body) as run:
        assert await run.result(timeout=30) == [2]


def in_turn(before, after):
    """Takes the builders and the inputs of each version."""

    async def body(settings, wait):
        results = [(await builder.compile().ainvoke(input))["done"] for builder, input in settings["runs"]]
        await wait()
        return sorted(results)

    return deployed({"runs": before}, {"runs": after}, body)


def by_amount(ledger):
    return shop(ledger).add_conditional_edges("review", lambda state: "refund" if state["amount"] < 50 else "reject")


async def test_graphs_keep_their_routes_if_their_inputs_come_in_another_order(ledger):
    runs = [(by_amount(ledger), {"amount": each}) for each in (20, 80)]
    async with in_turn(runs, runs[::-1]) as run:
        assert await run.result(timeout=30) == [["refund"], ["reject"]]
    assert len(ledger) == 2


async def test_graphs_keep_their_routes_if_their_contexts_come_in_another_order(ledger):
    def router(state, runtime):
        return "refund" if runtime.context["customer_id"] == "ann" else "reject"

    async def body(settings, wait):
        graph = shop(ledger).add_conditional_edges("review", router).compile()
        results = [await graph.ainvoke({"amount": 80}, context={"customer_id": each}) for each in settings["customers"]]
        await wait()
        return sorted(each["done"] for each in results)

    async with deployed({"customers": ["ann", "bob"]}, {"customers": ["bob", "ann"]}, body) as run:
        assert await run.result(timeout=30) == [["refund"], ["reject"]]


async def test_a_run_pauses_before_a_subgraph_takes_another_route_after_a_breakpoint(ledger):
    async def body(settings, wait):
        inner = by_router(ledger, settings["target"]).compile(interrupt_after=["review"])
        graph = StateGraph(Order).add_node("inner", inner).add_edge(START, "inner").compile(checkpointer())
        for input in {"amount": 80}, None:
            await graph.ainvoke(input, {"configurable": {"thread_id": "1"}})
        await wait()
        return []

    async with deployed({"target": "refund"}, {"target": "reject"}, body) as run:
        assert "continued with 'refund'" in await reason_for_pause(run)
    assert ledger == [("refund", 80)]


@pytest.mark.parametrize("how", ["update", "goto"])
@pytest.mark.parametrize("target", ["refund", "reject", END])
async def test_the_route_that_a_resumption_chooses_is_compared(ledger, how, target):
    async def body(settings, wait):
        config = {"configurable": {"thread_id": "1"}}
        builder = by_router(ledger, settings["target"]) if how == "update" else shop(ledger)
        graph = builder.compile(checkpointer(), interrupt_before=["review"] if how == "update" else [])
        await graph.ainvoke({"amount": 80}, config)
        if how == "update":
            await graph.aupdate_state(config, {"amount": 70}, as_node="review")
        await graph.ainvoke(
            None if how == "update" else Command(goto=settings["target"], update={"amount": 70}), config
        )
        await wait()
        return []

    async with deployed({"target": "refund"}, {"target": target}, body) as run:
        if target == "refund":
            assert await run.result(timeout=30) == []
        else:
            assert f"continued with 'refund', and now would with '{target}'" in await reason_for_pause(run)
    assert ledger == [("refund", 70)]


async def test_a_new_graph_does_not_take_the_route_of_a_past_one_after_a_deploy_has_removed_another(ledger):
    async def body(settings, wait):
        for builder in settings["others"]:
            await builder.compile().ainvoke({})
        first = await by_amount(ledger).compile().ainvoke({"amount": 20})
        await wait()
        return first["done"] + (await by_amount(ledger).compile().ainvoke({"amount": 80}))["done"]

    async with deployed({"others": [by_router(ledger, END)]}, {"others": []}, body) as run:
        assert await run.result(timeout=30) == ["refund", "reject"]


async def test_a_run_pauses_if_a_deploy_changes_both_the_input_and_the_route(ledger):
    before = [(by_router(ledger, "refund"), {"amount": 80})]
    async with in_turn(before, [(by_router(ledger, "reject"), {"amount": 80, "done": ["checked"]})]) as run:
        assert "continued with 'refund'" in await reason_for_pause(run)


async def test_parallel_graphs_keep_their_routes_if_a_deploy_changes_their_order(ledger):
    def build(slow):
        async def review(state):
            for _ in range(200 * (state["amount"] == slow)):
                await asyncio.sleep(0)
            return {}

        return shop(ledger, review).add_conditional_edges(
            "review", lambda s: "refund" if s["amount"] < 50 else "reject"
        )

    async with deployment(build(20), build(80), amounts=(20, 80)) as run:
        assert await run.result(timeout=30) == [["refund"], ["reject"]]
    assert sorted(ledger) == [("refund", 20), ("reject", 80)]


@pytest.mark.parametrize(("is_answered", "expected"), [(False, "reject"), (True, "paused")])
async def test_only_a_route_that_is_not_taken_yet_follows_the_new_code(ledger, is_answered, expected):
    async def body(settings, wait):
        builder = shop(ledger, lambda state: interrupt("ready?") and {})
        graph = builder.add_conditional_edges("review", lambda state: settings["target"]).compile(checkpointer())
        config = {"configurable": {"thread_id": str(uuid.uuid4())}}
        await graph.ainvoke({"amount": 80}, config)
        await (asyncio.sleep(0) if is_answered else wait())
        result = await graph.ainvoke(Command(resume=True), config)
        await (wait() if is_answered else asyncio.sleep(0))
        return result["done"]

    async with deployed({"target": "refund"}, {"target": "reject"}, body) as run:
        if expected == "paused":
            assert "continued with 'refund'" in await reason_for_pause(run)
        else:
            assert await run.result(timeout=30) == [expected]
    assert len(ledger) == 1


async def test_a_retry_may_lead_to_another_route(ledger):
    errors = [ConnectionError("down")]

    @flotilla.step(retry=flotilla.Retry(attempts=1))
    def check(amount: int) -> None:
        if errors:
            raise errors.pop()

    async def review(state):
        try:
            await check(state["amount"])
        except flotilla.StepFailed as problem:
            failures.append(problem)
            return Command(goto="reject")
        return Command(goto="refund")

    failures = []

    @flotilla.workflow
    async def flow() -> list:
        failures.clear()
        result = await shop(ledger, review).compile().ainvoke({"amount": 80})
        if failures:
            raise failures[0]
        return result["done"]

    async with flotilla.Node([flow], memory=True) as node:
        run = await node.start(flow)
        with pytest.raises(flotilla.RunFailed):
            await run.result(timeout=30)
        await run.retry()
        assert await run.result(timeout=30) == ["refund"]


async def test_a_retry_may_resume_a_thread_with_another_route(ledger):
    errors = [ConnectionError("down")]

    @flotilla.step(retry=flotilla.Retry(attempts=1))
    def charge() -> None:
        if errors:
            raise errors.pop()

    @flotilla.workflow
    async def flow() -> None:
        graph, config = shop(ledger).compile(checkpointer()), {"configurable": {"thread_id": "1"}}
        await graph.ainvoke({"amount": 80}, config)
        try:
            await charge()
        except flotilla.StepFailed:
            await graph.ainvoke(Command(goto="reject"), config)
            raise
        await graph.ainvoke(Command(goto="refund"), config)

    async with asyncio.timeout(30), flotilla.Node([flow], memory=True) as node:
        run = await node.start(flow)
        with pytest.raises(flotilla.RunFailed):
            await run.result()
        await run.retry()
        await run.result()
    assert ledger == [("reject", 80), ("refund", 80)]


@pytest.mark.parametrize("is_added", [False, True])
async def test_another_graph_with_the_same_input_does_not_hide_a_changed_route(ledger, is_added):
    check = StateGraph(Order).add_node("check", nothing).add_conditional_edges(START, lambda state: "check")
    others = [(check, {"amount": 80})]
    before, after = ([(by_router(ledger, each), {"amount": 80})] for each in ("refund", "reject"))
    async with in_turn(*((before, others + after) if is_added else (others + before, after))) as run:
        assert "continued with 'refund'" in await reason_for_pause(run)
    assert ledger == [("refund", 80)]


@pytest.mark.parametrize("target", ["refund", "reject"])
async def test_routes_are_compared_although_a_deploy_renames_several_deciding_nodes(ledger, target):
    def build(first, second, target):
        builder = shop(ledger).add_node(first, lambda state: Command(goto=second)).add_edge("review", first)
        return builder.add_node(second, lambda state: Command(goto=target))

    async with deployment(build("a", "b", "refund"), build("sort", "decide", target)) as run:
        if target == "refund":
            assert await run.result(timeout=30) == [["refund"]]
        else:
            assert "now would with 'reject'" in await reason_for_pause(run)
    assert ledger == [("refund", 80)]


async def test_a_resumption_asks_a_failed_router_again(ledger):
    async def ask(script):
        errors = [ConnectionError("down")]

        def router(state):
            if errors:
                raise errors.pop()
            return "refund"

        builder = shop(ledger, lambda state: {"amount": 70}).add_conditional_edges("review", router)
        graph, config = builder.compile(checkpointer()), {"configurable": {"thread_id": "1"}}
        with pytest.raises(ConnectionError):
            await graph.ainvoke({"amount": 80}, config)
        return await graph.ainvoke(None, config)

    assert await result_of(ask) == {"amount": 70, "done": ["refund"]}
