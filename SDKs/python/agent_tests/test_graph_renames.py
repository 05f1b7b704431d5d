"""A deploy renames what a recorded step or tool has named, or the node of a step."""

import asyncio
import collections
import dataclasses
import operator
from typing import Annotated, TypedDict

import pydantic
import pytest
from langchain_core.messages import AIMessage, ToolMessage
from langgraph.func import task
from langgraph.graph import END, START, MessagesState, StateGraph
from langgraph.prebuilt import ToolNode, ToolRuntime
from langgraph.types import Command, Send

import flotilla
from flotilla.langgraph import tool
from shops import deploy, deployed, echo, events_of, evict, reason_for_pause
from test_step_nodes import final_state, nothing, sequence

pytestmark = pytest.mark.flotilla


def deployment(build, before, after, input=dict):
    async def body(settings, wait):
        await build(settings["name"]).compile().ainvoke(input())
        await wait()
        return []

    return deployed({"name": before}, {"name": after}, body)


def with_update(key):
    return sequence(TypedDict("State", {key: int}), flotilla.step(lambda state: {key: 20}, name="redeem"))


def with_model(key):
    globals()["State"] = schema = pydantic.create_model("State", __module__=__name__, **{key: (int, 0)})
    return sequence(schema, flotilla.step(lambda state: schema(**{key: 20}), name="redeem"))


def with_goto(name):
    return sequence(dict, flotilla.step(lambda state: Command(goto=name), name="route")).add_node(name, nothing)


def with_router(name):
    router = flotilla.step(lambda state: [Send(name, {})], name="route")
    return sequence(dict, nothing).add_node(name, nothing).add_conditional_edges("0", router)


def with_tool(key):
    @tool
    async def redeem(runtime: ToolRuntime) -> Command:
        """Redeems."""
        return Command(update={key: 20, "messages": [ToolMessage("done", tool_call_id=runtime.tool_call_id)]})

    call = {"role": "assistant", "content": "", "tool_calls": [{"name": "redeem", "args": {}, "id": "call"}]}
    schema = TypedDict("State", MessagesState.__annotations__ | {key: int})
    return sequence(schema, lambda state: {"messages": [call]}, ToolNode([redeem]))


def with_tuple(key):
    step = flotilla.step(lambda state: (Command(), {key: 20}), name="redeem")
    return sequence(TypedDict("State", {key: int}), step)


def caller_of(step):
    async def call(state):
        return await step(state)

    return call


def with_called_step(key):
    return sequence(TypedDict("State", {key: int}), caller_of(flotilla.step(lambda state: {key: 20}, name="redeem")))


def with_send(key):
    router = flotilla.step(lambda state: [Send("apply", {key: 20})], name="route")
    builder = sequence(TypedDict("State", {key: int}), nothing).add_node("apply", nothing)
    return builder.add_conditional_edges("0", router)


@pytest.mark.parametrize(
    "build", [with_update, with_model, with_goto, with_router, with_tool, with_tuple, with_called_step, with_send]
)
async def test_a_run_pauses_if_its_graph_lacks_a_key_or_a_node_that_a_record_names(build):
    async with deployment(build, "discount", "percent") as run:
        assert "names 'discount', which its graph lacks" in await reason_for_pause(run)


async def test_a_key_that_the_graph_has_always_ignored_is_no_rename():
    def build(key):
        return sequence(TypedDict("State", {key: int}), flotilla.step(lambda state: {"ignored": 1}, name="note"))

    async with deployment(build, "old", "new") as run:
        assert await run.result(timeout=30) == []


async def test_a_node_may_move_a_recorded_value_to_its_new_key():
    redeem = flotilla.step(lambda state: {"discount": 20}, name="redeem")

    def build(key):
        async def node(state):
            return {key: (await redeem(1))["discount"]}

        return sequence(TypedDict("State", {key: int}), node)

    async with deployment(build, "discount", "percent") as run:
        assert await run.result(timeout=30) == []


@pytest.mark.parametrize("added", [{}, {"note": int}])
async def test_a_graph_may_ignore_the_keys_of_another(added):
    async def body(settings, wait):
        state = {"first": 1, "second": 2}
        builders = [sequence(TypedDict("State", {key: int, **settings}), nothing) for key in state]
        results = [await each.compile().ainvoke(state) for each in builders]
        await wait()
        return results

    async with deployed({}, added, body) as run:
        assert await run.result(timeout=30) == [{"first": 1}, {"second": 2}]


async def test_a_key_counts_as_renamed_although_another_graph_keeps_it():
    async def body(settings, wait):
        await sequence(TypedDict("State", {"discount": int, "total": int}), nothing).compile().ainvoke({})
        await with_called_step(settings["key"]).compile(name=settings["key"]).ainvoke({})
        await wait()
        return []

    async with deployed({"key": "discount"}, {"key": "percent"}, body) as run:
        assert "names 'discount', which its graph lacks" in await reason_for_pause(run)


async def test_a_dict_between_commands_is_an_item_of_a_state_without_keys():
    step = flotilla.step(lambda state: [Command(goto=END), {"cents": 1}], name="add")
    schema = Annotated[list, lambda old, new: operator.add(old, [new])]
    assert await final_state(sequence(schema, step), "start") == ["start", {"cents": 1}]


@pytest.fixture
def ledger():
    return []


@pytest.fixture
def step_named(ledger):
    return lambda name: flotilla.step(lambda state: ledger.append(name), name=name)


@pytest.fixture
def graph_of(step_named):
    """Takes nodes such as `charge`, or `node:step`. A slash separates them from those of a subgraph at the end."""

    def build(text):
        own, _, inner = text.partition("/")
        nodes = [(each.partition(":")[0], step_named(each.rpartition(":")[2])) for each in own.split()]
        if inner:
            name, _, inner = inner.partition(" ")
            nodes.append((name, build(inner).compile()))
        return StateGraph(dict).add_sequence(nodes).add_edge(START, nodes[0][0])

    return build


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("node:redeem", "node:redeem_coupon"),
        ("redeem", "redeem_coupon"),
        ("redeem ship", "audit redeem:redeem_coupon ship"),
        ("/billing redeem", "/payment redeem_coupon"),
        ("check redeem", "check /payment redeem_coupon"),
        ("check /payment redeem", "check redeem_coupon"),
    ],
)
async def test_a_run_pauses_before_it_repeats_a_renamed_step(before, after, ledger, graph_of):
    async with deployment(graph_of, before, after) as run:
        assert "name='redeem'" in await reason_for_pause(run)
    assert ledger.count("redeem") == 1 and "redeem_coupon" not in ledger


@pytest.mark.parametrize("shape", ["nodes", "router", "two graphs", "tasks"])
async def test_a_deploy_may_add_a_step_before_a_recorded_one(shape, ledger, graph_of, step_named, caplog):
    async def body(settings, wait):
        first = f"{settings['added']} redeem"

        async def caller(state):
            for name in [*first.split(), "charge"]:
                await task(step_named(name))(1)

        builders = {
            "nodes": [graph_of(f"{first} charge")],
            "router": [graph_of(first).add_conditional_edges("redeem", router)],
            "two graphs": [graph_of(first), graph_of("charge")],
            "tasks": [sequence(dict, caller)],
        }
        for builder in builders[shape]:
            await builder.compile().ainvoke({})
        await wait()
        return []

    router = flotilla.step(lambda state: ledger.append("charge") or END, name="charge")
    async with deployed({"added": ""}, {"added": "audit"}, body) as run:
        await run.result(timeout=30)
    assert ledger == ["redeem", "charge", "audit"]
    caplog.clear()


@pytest.mark.parametrize("renamed", [True, False])
async def test_a_rollback_pauses_a_run_only_if_it_has_run_the_renamed_step(renamed, ledger, step_named, caplog):
    settings = collections.UserDict(name="charge")

    async def wait(state):
        await flotilla.agents.approval("deploy")

    @flotilla.workflow
    async def order() -> None:
        step = step_named(settings["name"])
        await sequence(dict, *([wait, step, wait] if renamed else [wait, wait, step])).compile().ainvoke({})

    async with asyncio.timeout(30), flotilla.Node([order], memory=True) as node:
        run = await node.start(order)
        for count, name in enumerate(["pay", "charge"], 1):
            request = (await events_of(run, flotilla.agents.ApprovalRequest, count))[-1]
            await evict(run)
            settings["name"] = name
            await flotilla.agents.answer(run, request.id, True)
            await run.resume()
        if renamed:
            assert "name='pay'" in await reason_for_pause(run)
        else:
            await run.result()
    assert ledger == ["pay" if renamed else "charge"]


def graphs_in_turn(graph_of, before, after):
    async def body(settings, wait):
        for number, text in enumerate(settings["graphs"]):
            await graph_of(text).compile(name=f"graph {number}").ainvoke({})
        await wait()
        return []

    return deployed({"graphs": before}, {"graphs": after}, body)


@pytest.mark.parametrize(("before", "after"), [("pack", "pack audit"), ("pack audit", "pack")])
async def test_a_changed_graph_is_not_compared_with_the_next_one(before, after, ledger, graph_of, caplog):
    async with graphs_in_turn(graph_of, [before, "ship"], [after, "ship"]) as run:
        await run.result(timeout=30)
    assert sorted(ledger) == ["audit", "pack", "ship"]
    caplog.clear()


async def test_a_deploy_may_remove_a_graph_before_others(ledger, graph_of):
    async def body(settings, wait):
        for builder in [*settings["first"], graph_of("fetch")]:
            await builder.compile().ainvoke({})
        await wait()
        return [await graph_of("mail").compile().ainvoke({})]

    async with deployed({"first": [sequence(dict, nothing)]}, {"first": []}, body) as run:
        await run.result(timeout=30)
    assert ledger == ["fetch", "mail"]


async def test_a_step_counts_as_renamed_although_another_graph_keeps_its_name(ledger, graph_of):
    async with graphs_in_turn(graph_of, ["charge", "charge"], ["charge", "charge:pay"]) as run:
        assert "name='charge'" in await reason_for_pause(run)
    assert ledger == ["charge", "charge"]


async def test_a_graph_after_a_retry_is_not_compared_with_that_of_the_failure():
    failures = [ValueError("declined")]

    @flotilla.step
    async def charge() -> None:
        if failures:
            raise failures.pop()

    def run_with(key):
        return sequence(TypedDict("State", {key: int}), nothing).compile().ainvoke({"order": 1, "email": 2})

    @flotilla.workflow
    async def order() -> dict:
        try:
            await charge()
        except flotilla.StepFailed:
            await run_with("email")
            raise
        return await run_with("order")

    async with asyncio.timeout(30), flotilla.Node([order], memory=True) as node:
        run = await node.start(order)
        with pytest.raises(flotilla.RunFailed):
            await run.result()
        await run.retry()
        assert await run.result() == {"order": 1}


async def test_a_path_map_may_lead_a_recorded_label_to_another_node():
    def build(target):
        router = flotilla.step(lambda state: "refund", name="route")
        return sequence(dict, nothing).add_node(target, nothing).add_conditional_edges("0", router, {"refund": target})

    async with deployment(build, "refund", "issue_refund") as run:
        assert await run.result(timeout=30) == []


async def test_the_function_of_a_router_may_be_renamed_if_its_step_keeps_its_name(caplog):
    def build(name):
        def route(state):
            return END

        route.__name__ = name
        return sequence(dict, nothing).add_conditional_edges("0", flotilla.step(route, name="route"))

    async with deployment(build, "route", "choose") as run:
        assert await run.result(timeout=30) == []


@pytest.mark.parametrize("place", ["in a node", "outside the graph"])
async def test_a_step_that_is_no_longer_a_node_returns_its_recorded_update(place):
    price = flotilla.step(lambda state: {"cents": 70}, name="price")

    async def body(settings, wait):
        builder = sequence(TypedDict("State", {"cents": int}), settings["wrap"](price))
        call = price if settings["place"] == "outside the graph" else builder.compile().ainvoke
        state = await call({"cents": 100})
        await wait()
        return [state]

    async with deployed({"wrap": lambda step: step, "place": ""}, {"wrap": caller_of, "place": place}, body) as run:
        assert await run.result(timeout=30) == [{"cents": 70}]


async def test_a_run_pauses_if_a_step_that_is_no_longer_a_node_has_recorded_more_than_json():
    price = flotilla.step(lambda state: Command(update={"cents": 70}), name="price")
    async with deployment(lambda wrap: sequence(dict, wrap(price)), lambda step: step, caller_of) as run:
        assert "step 'price' was recorded as a node" in await reason_for_pause(run)


@pytest.mark.parametrize("data", [{"flotilla.node": "a", "update": {"cents": 0}}, {"flotilla.node": "a"}])
async def test_outside_data_is_not_taken_for_the_record_of_a_node(data):
    async def body(settings, wait):
        results.append(await echo(data))
        await wait()
        return []

    results = []
    async with deployed({}, {}, body) as run:
        await run.result(timeout=30)
    assert results == [data, data]


@pytest.mark.parametrize("renamed", ["step", "key"])
async def test_an_accepted_rename_does_not_pause_the_run_again(renamed, ledger, step_named, caplog):
    settings = collections.UserDict(step="charge", key="discount")

    @flotilla.workflow
    async def order() -> None:
        redeem = flotilla.step(lambda state: {settings["key"]: 20}, name="redeem")
        schema = TypedDict("State", {settings["key"]: int})
        graph = sequence(schema, caller_of(redeem), step_named(settings["step"])).compile()
        for turn in range(3):
            await graph.ainvoke({})
            await flotilla.agents.approval(f"turn {turn}")

    async with asyncio.timeout(30), flotilla.Node([order], memory=True) as node:
        run = await node.start(order)
        await deploy(run, lambda: settings.update({renamed: "renamed"}))
        assert "nondeterminism" in await reason_for_pause(run)
        await run.resume(accept=True)
        for count in 2, 3:
            request = (await events_of(run, flotilla.agents.ApprovalRequest, count))[-1]
            await evict(run)
            await flotilla.agents.answer(run, request.id, True)
            await run.resume()
        await run.result()
    assert ledger == (["charge", *["renamed"] * 3] if renamed == "step" else ["charge"] * 3)
    caplog.clear()


@pytest.mark.parametrize("added", ["node", "call"])
async def test_a_branch_does_not_get_the_record_of_another_after_an_added_step(added, ledger, caplog):
    bob_has_ended = asyncio.Event()

    @flotilla.step
    async def enrich(state):
        if state["name"] == "ann":
            await bob_has_ended.wait()
        return state | {"is_new": True}

    @flotilla.step
    async def end() -> None:
        bob_has_ended.set()

    async def release(state):
        if "is_new" in state:
            await end()

    mail = flotilla.step(lambda state: ledger.append(state["name"]), name="mail")

    def build(is_new):
        first = [("enrich", enrich if added == "node" else caller_of(enrich))] if is_new else []
        nodes = [*first, ("mail", mail), ("release", release)]
        branch = StateGraph(dict).add_sequence(nodes).add_edge(START, nodes[0][0]).compile()

        async def work(state):
            await branch.ainvoke(state)

        builder = StateGraph(dict).add_node(work)
        return builder.add_conditional_edges(START, lambda state: [Send("work", {"name": n}) for n in ("ann", "bob")])

    async with deployment(build, False, True) as run:
        assert "parallel branch" in await reason_for_pause(run)
    assert sorted(ledger) == ["ann", "bob"]
    caplog.clear()


async def test_a_step_that_a_deploy_adds_to_later_branches_pauses_no_replay(ledger, step_named):
    settings = collections.UserDict(steps="mail")

    async def wait(state):
        await flotilla.agents.approval("deploy")

    @flotilla.workflow
    async def order() -> None:
        builder, names = sequence(dict, wait), settings["steps"].split()
        for name in names:
            builder.add_node(name, step_named(name))
        builder.add_conditional_edges("0", lambda state: [Send(each, {"name": each}) for each in names])
        await builder.compile().ainvoke({})
        await wait({})

    async with asyncio.timeout(30), flotilla.Node([order], memory=True) as node:
        run = await node.start(order)
        await deploy(run, lambda: settings.update(steps="mail print"))
        request = (await events_of(run, flotilla.agents.ApprovalRequest, 2))[-1]
        await evict(run)
        await flotilla.agents.answer(run, request.id, True)
        await run.resume()
        await run.result()
    assert sorted(ledger) == ["mail", "print"]


async def test_a_deploy_may_add_a_step_to_branches_without_others(ledger, step_named, caplog):
    def build(added):
        builder = sequence(TypedDict("State", {"n": int}), step_named("load")).add_node("work", lambda state: None)
        if added:
            builder.add_node("mail", added)
        sends = [Send(node, {"n": n}) for node in ("work", "mail")[: 1 + bool(added)] for n in range(2)]
        return builder.add_conditional_edges("0", lambda state: sends)

    async with deployment(build, None, step_named("mail")) as run:
        await run.result(timeout=30)
    assert ledger == ["load", "mail", "mail"]
    caplog.clear()


async def test_a_run_pauses_if_the_only_step_of_a_graph_is_renamed_with_that_graph(ledger, graph_of):
    async def body(settings, wait):
        await graph_of(settings["name"]).compile(name=settings["name"]).ainvoke({})
        await wait()
        return []

    async with deployed({"name": "charge"}, {"name": "pay"}, body) as run:
        assert "name='charge'" in await reason_for_pause(run)
    assert ledger == ["charge"]


@pytest.mark.parametrize("place", ["step", "nested", "tool"])
async def test_a_run_pauses_if_a_model_in_a_result_has_a_renamed_field(place, caplog):
    def build(field):
        def model(name, **fields):
            globals()[name] = pydantic.create_model(name, __module__=__name__, **fields)
            return globals()[name]

        invoice = model("Invoice", **{field: (int, 0)})(**{field: 900})
        update = {
            "bill": model("Order", invoice=(type(invoice), ...))(invoice=invoice) if place == "nested" else invoice
        }

        @tool
        async def bill(runtime: ToolRuntime) -> Command:
            """Bills."""
            return Command(update=update | {"messages": [ToolMessage("done", tool_call_id=runtime.tool_call_id)]})

        call = {"role": "assistant", "content": "", "tool_calls": [{"name": "bill", "args": {}, "id": "call"}]}
        node = ToolNode([bill]) if place == "tool" else flotilla.step(lambda state: update, name="bill")
        schema = TypedDict("State", MessagesState.__annotations__ | {"bill": object})
        return sequence(schema, lambda state: {"messages": [call]}, node)

    async with deployment(build, "total", "amount") as run:
        assert "total" in await reason_for_pause(run)
    caplog.clear()


@pytest.mark.parametrize("is_model", [False, True])
@pytest.mark.parametrize("source", ["update", "command", "tool"])
async def test_a_recorded_state_does_not_reset_a_key_that_a_deploy_has_added(source, is_model, caplog):
    def schema_with(added):
        fields = {"messages": (list, None), "reserved": (bool, False)} | dict.fromkeys(added, (str, "USD"))
        if is_model:
            return pydantic.create_model("State", __module__=__name__, **fields)
        schema = dataclasses.make_dataclass("State", [(name, *each) for name, each in fields.items()])
        schema.__module__ = __name__
        return schema

    async def body(settings, wait):
        globals()["State"] = schema = schema_with(settings)

        @flotilla.step
        def reserve(state):
            state.reserved = True
            return Command(update=state) if source == "command" else state

        @tool
        async def book() -> Command:
            """Reserves."""
            return Command(update=schema(messages=[ToolMessage("done", tool_call_id="call")], reserved=True))

        call = AIMessage("", tool_calls=[{"name": "book", "args": {}, "id": "call"}])
        builder = sequence(schema, lambda state: dict(settings), ToolNode([book]) if source == "tool" else reserve)
        state = await builder.compile().ainvoke({"messages": [call] if source == "tool" else []})
        await wait()
        return [state["reserved"], state.get("currency")]

    async with deployed({}, {"currency": "JPY"}, body) as run:
        assert await run.result(timeout=30) == [True, "JPY"]
    caplog.clear()


class Priced(pydantic.BaseModel, extra="allow"):
    net: int

    @property
    def total(self):
        return self.net * 2


@pytest.mark.parametrize("is_tool", [False, True])
async def test_a_recorded_model_keeps_its_other_updates_if_a_deploy_adds_a_field(is_tool, caplog):
    async def body(settings, wait):
        fields = dict.fromkeys(settings, (str, ""))
        globals()["Quote"] = quote = pydantic.create_model("Quote", __module__=__name__, __base__=Priced, **fields)

        @tool
        async def book() -> Command:
            """Books without a message."""
            return Command(update=quote(net=50))

        node = ToolNode([book]) if is_tool else flotilla.step(lambda state: quote(net=50, tax=7), name="quote")
        state = await sequence(Order, node).compile().ainvoke({"messages": [call] if is_tool else []})
        await wait()
        return [state.get(key) for key in ("net", "total", "tax", "note")]

    class Order(TypedDict):
        messages: list
        net: int
        total: int
        tax: int
        note: str

    call = AIMessage("", tool_calls=[{"name": "book", "args": {}, "id": "call"}])
    async with deployed({}, {"note": ""}, body) as run:
        assert await run.result(timeout=30) == ([50, None, None, None] if is_tool else [50, 100, 7, None])
    caplog.clear()


def mailing(ledger):
    mail = flotilla.step(lambda state: ledger.append(state["name"]), name="mail")

    def build(letters):
        builder = StateGraph(dict).add_node("mail", mail)
        return builder.add_conditional_edges(START, lambda state: [Send("mail", dict(each)) for each in letters])

    return build


@pytest.mark.parametrize("is_numbered", [False, True])
@pytest.mark.parametrize("names", [("ann", "eve"), ("eve", "bob")])
async def test_an_item_that_replaces_one_of_a_fan_out_does_not_take_its_result(names, is_numbered, ledger, caplog):
    before, after = (
        [{"number": number * is_numbered, "name": name} for number, name in enumerate(each)]
        for each in (("ann", "bob"), names)
    )
    async with deployment(mailing(ledger), before, after) as run:
        assert "another item" in await reason_for_pause(run)
    caplog.clear()


@pytest.mark.parametrize("names", [("ann", "bob"), ("bob", "ann")])
async def test_a_replaced_item_is_noticed_although_the_kept_one_has_no_record(names, ledger, caplog):
    @flotilla.step
    def mail(state):
        ledger.append(state["name"])

    async def body(settings, wait):
        async def gate(state):
            if state["name"] == "ann":
                await flotilla.sleep(0.1)
                await wait()

        branch = StateGraph(dict).add_sequence([gate, mail]).add_edge(START, "gate").compile()
        builder = StateGraph(TypedDict("State", {})).add_node("branch", branch, input_schema=dict)
        builder.add_conditional_edges(START, lambda state: [Send("branch", {"name": each}) for each in settings["to"]])
        await builder.compile().ainvoke({})

    async with deployed({"to": names}, {"to": [each.replace("bob", "eve") for each in names]}, body) as run:
        assert "another item" in await reason_for_pause(run)
    caplog.clear()


async def test_the_items_of_a_fan_out_keep_their_results_if_a_deploy_edits_a_member_of_all(ledger, caplog):
    before, after = ([{"name": name, "text": f"{word} {name}"} for name in ("ann", "bob")] for word in ("hi", "dear"))
    async with deployment(mailing(ledger), before, after) as run:
        await run.result(timeout=30)
    assert sorted(ledger) == ["ann", "bob"]
    caplog.clear()


async def test_an_operator_may_accept_an_edit_of_some_items_of_a_fan_out(ledger, caplog):
    before = [{"name": name, "text": f"hi {name}"} for name in ("ann", "bob", "cy")]
    after = [each | {"text": each["text"] + "!" * (each["name"] != "ann")} for each in before]
    async with deployment(mailing(ledger), before, after) as run:
        assert "another item" in await reason_for_pause(run)
        await run.resume(accept=True)
        await run.result(timeout=30)
    assert sorted(ledger) == ["ann", "bob", "cy"]
    caplog.clear()


async def test_a_replaced_item_is_noticed_if_it_is_the_only_one_for_its_node(caplog):
    def build(names):
        builder = StateGraph(dict)
        for node in names:
            builder.add_node(node, flotilla.step(lambda state: None, name=node))
        sends = [Send(node, {"name": name}) for node, name in names.items()]
        return builder.add_conditional_edges(START, lambda state: sends)

    async with deployment(build, {"mail": "ann", "sms": "bob"}, {"mail": "ann", "sms": "eve"}) as run:
        assert "another item" in await reason_for_pause(run)
    caplog.clear()


async def test_a_replaced_item_is_noticed_if_its_neighbors_were_replaced_too(caplog):
    mail = flotilla.step(lambda state: None, name="mail")

    def build(names):
        async def work(state):
            if state["name"] in (names[0], names[3]):
                await sequence(dict, mail).compile().ainvoke(state)

        sends = [Send("work", {"name": name}) for name in names]
        return StateGraph(dict).add_node(work).add_conditional_edges(START, lambda state: sends)

    async with deployment(build, "abcdef", "abXYZf") as run:
        assert "another item" in await reason_for_pause(run)
    caplog.clear()


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ([{"name": "ann"}, {"name": "bob", "trace": 1}], [{"name": "ann"}, {"name": "bob", "trace": 2}]),
        ([{"name": name} for name in "abc"], [{"name": name} for name in "ab"]),
    ],
    ids=["optional member", "dropped item"],
)
async def test_no_item_counts_as_replaced_if_each_takes_its_own_record(before, after, ledger, caplog):
    async with deployment(mailing(ledger), before, after) as run:
        await run.result(timeout=30)
    assert len(ledger) == len(before)
    caplog.clear()


@pytest.mark.parametrize(("before", "after"), [((None, "bob"), (None, "eve")), ((None, "bob"), ("eve", "bob"))])
async def test_a_replaced_item_is_noticed_beside_or_in_place_of_none(before, after, ledger, caplog):
    async with deployment(mailing(ledger), *([{"name": name} for name in each] for each in (before, after))) as run:
        assert "another item" in await reason_for_pause(run)
    caplog.clear()


async def test_a_replaced_item_is_noticed_beside_none_if_it_keeps_its_number(ledger, caplog):
    items = ([{"number": 0, "name": None}, {"number": 1, "name": name}] for name in ("bob", "eve"))
    async with deployment(mailing(ledger), *items) as run:
        assert "another item" in await reason_for_pause(run)
    caplog.clear()


async def test_a_replaced_item_is_noticed_beside_one_with_other_members(caplog):
    def build(name):
        sends = [Send("mail", {"email": "ann"}), Send("mail", {"name": name})]
        builder = StateGraph(dict).add_node("mail", flotilla.step(lambda state: None, name="mail"))
        return builder.add_conditional_edges(START, lambda state: sends)

    async with deployment(build, "bob", "eve") as run:
        assert "another item" in await reason_for_pause(run)
    caplog.clear()


async def test_a_run_pauses_if_a_deploy_edits_the_only_branch_and_adds_one_before_it(ledger, caplog):
    before, after = ([{"name": name, "all": names} for name in names] for names in (["bob"], ["ann", "bob"]))
    async with deployment(mailing(ledger), before, after) as run:
        assert "another parallel branch" in await reason_for_pause(run)
    assert ledger == ["bob"]
    caplog.clear()
