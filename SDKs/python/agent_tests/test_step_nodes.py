"""Steps as the nodes of a graph, and inside those."""

import asyncio
import contextlib
import dataclasses
import functools
import operator
from typing import Annotated, Any, Literal, TypedDict

import pydantic
import pytest
from langchain.agents import create_agent
from langchain.agents.middleware import dynamic_prompt
from langchain_core.messages import AIMessage, AnyMessage, RemoveMessage, SystemMessage, ToolMessage
from langchain_openai import ChatOpenAI
from langgraph._internal._runnable import RunnableCallable
from langgraph.func import task
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.prebuilt import ToolNode, ToolRuntime
from langgraph.runtime import get_runtime
from langgraph.types import Command, RetryPolicy, Send, interrupt

import flotilla
from flotilla import langgraph
from flotilla.langgraph import checkpointer
from shops import deployed, reason_for_pause, result_of
from test_langgraph import THREAD, chat, confirm, output, result_of_node

pytestmark = pytest.mark.flotilla

QUICK = {"initial_interval": 0.01, "jitter": False}


class Order(TypedDict):
    cents: int
    notes: Annotated[list, operator.add]


class Pricing(TypedDict, total=False):
    cents: int
    discount: int


class Parcel(pydantic.BaseModel):
    label: str | None = None
    weight: int | None = None


def sequence(schema, *nodes, **options):
    builder = StateGraph(schema)
    for number, node in enumerate(nodes):
        builder.add_node(str(number), node, **options).add_edge(str(number - 1) if number else START, str(number))
    return builder


async def final_state(builder, input):
    return await result_of(lambda _: builder.compile().ainvoke(input))


@pytest.mark.parametrize("kind", ["plain", "async", "method"])
async def test_a_step_keeps_the_input_schema_of_its_function(kind):
    def coupon(state: Order) -> Pricing:
        return {"discount": 30}

    def charge(state: Pricing) -> Order:
        return {"cents": state["cents"] - state["discount"], "notes": sorted(state)}

    async def async_charge(state: Pricing) -> Order:
        return charge(state)

    class Till:
        @flotilla.step
        async def charge(self, state: Pricing) -> Order:
            return charge(state)

    nodes = {"plain": flotilla.step(charge), "async": flotilla.step(async_charge), "method": Till().charge}
    builder = sequence(Order, coupon, nodes[kind])
    assert await final_state(builder, {"cents": 100}) == {"cents": 70, "notes": ["cents", "discount"]}


async def test_a_step_may_return_a_part_of_its_annotated_state():
    async def note(state: Order) -> Order:
        return {"notes": ["fragile"]}

    assert await final_state(sequence(Order, flotilla.step(note)), {"cents": 1}) == {"cents": 1, "notes": ["fragile"]}


async def labelled(state, label="A"):
    return Parcel(label=label)


@pytest.mark.parametrize(
    "node",
    [
        flotilla.step(labelled),
        flotilla.step(lambda state: labelled(state), name="decorated"),
        functools.partial(flotilla.step(labelled), label="A"),
    ],
)
async def test_a_returned_model_updates_only_the_fields_that_it_has_set(node):
    assert await final_state(sequence(Parcel, node), {"weight": 2}) == {"label": "A", "weight": 2}


async def test_a_step_may_return_messages():
    async def replace(state: MessagesState) -> MessagesState:
        return {"messages": [RemoveMessage(state["messages"][0].id), AIMessage("summary")]}

    state = await final_state(sequence(MessagesState, flotilla.step(replace)), {"messages": [("user", "hello")]})
    assert [(each["type"], each["content"]) for each in state["messages"]] == [("ai", "summary")]


@pytest.mark.parametrize("prompt", ["old", "new"])
@pytest.mark.parametrize(
    ("update", "kept"),
    [
        (lambda state: {"messages": [*state["messages"], AIMessage("found")]}, ["prompt", "hello", "found"]),
        (lambda state: state, ["prompt", "hello"]),
        (lambda state: Command(update={"messages": [RemoveMessage(state["messages"][0].id)]}), ["hello"]),
    ],
)
async def test_a_past_update_refers_to_the_messages_of_the_deployed_code(update, kept, prompt):
    async def body(settings, wait):
        state = await graph.ainvoke({"messages": [settings["system"], ("user", "hello")]})
        await wait()
        return [each.text for each in state["messages"]]

    graph = sequence(MessagesState, flotilla.step(update, name="update")).compile()
    # Each process draws other IDs for the messages of a module.
    async with deployed({"system": SystemMessage("old")}, {"system": SystemMessage(prompt)}, body) as run:
        assert await run.result(timeout=30) == [prompt if each == "prompt" else each for each in kept]


@flotilla.step
async def extend(messages: list[AnyMessage]) -> list[AnyMessage]:
    return [*messages, AIMessage("found")]


@flotilla.step
async def first_id(state) -> str:
    return state["messages"][0].id


async def extending(state):
    return {"messages": await extend(state["messages"])}


async def removing(state):
    return {"messages": [RemoveMessage(await first_id(state=state))]}


async def after_deploy(node, *prompts):
    async def body(settings, wait):
        state = await graph.ainvoke({"messages": [*settings["prompts"], ("user", "hello")]})
        await wait()
        return [each.text for each in state["messages"]]

    graph, before = sequence(MessagesState, node).compile(), {"prompts": [SystemMessage("old")]}
    async with deployed(before, {"prompts": [*map(SystemMessage, prompts)]}, body) as run:
        return await (run.result(timeout=30) if len(prompts) == 1 else reason_for_pause(run))


@pytest.mark.parametrize("prompt", ["old", "new"])
@pytest.mark.parametrize(("node", "texts"), [(extending, ["old", "hello", "found"]), (removing, ["hello"])])
async def test_the_result_of_a_step_inside_a_node_has_the_present_ids_of_its_messages(node, texts, prompt):
    assert await after_deploy(node, prompt) == texts


class Outbox(MessagesState):
    sent: Any


@pytest.mark.parametrize("kind", [list, set, dict.fromkeys])
@pytest.mark.parametrize("caller", ["step", "tool"])
async def test_an_update_has_the_present_ids_of_the_messages_that_it_names(caller, kind):
    def deliver(state):
        return {"sent": kind([state["messages"][0].id])}

    async def send(runtime: ToolRuntime) -> Command:
        """Sends."""
        return Command(update=deliver(runtime.state) | {"messages": [ToolMessage("sent", tool_call_id="call")]})

    async def body(settings, wait):
        call = AIMessage("", tool_calls=[{"name": "send", "args": {}, "id": "call"}])
        state = await graph.ainvoke({"messages": [settings["greeting"], call]})
        await wait()
        return [[*state["sent"]] == [state["messages"][0].id]]

    graph = sequence(Outbox, flotilla.step(deliver) if caller == "step" else ToolNode([langgraph.tool(send)])).compile()
    async with deployed({"greeting": SystemMessage("hi")}, {"greeting": SystemMessage("hi")}, body) as run:
        assert await run.result(timeout=30) == [True]


async def test_a_new_message_has_the_present_id_of_the_one_that_it_answers():
    def reply(state):
        return {"messages": [AIMessage("yes", additional_kwargs={"reply_to": state["messages"][0].id})]}

    async def body(settings, wait):
        first, second = (await graph.ainvoke({"messages": [settings["greeting"]]}))["messages"]
        await wait()
        return [second.additional_kwargs["reply_to"] == first.id]

    graph = sequence(MessagesState, flotilla.step(reply)).compile()
    async with deployed({"greeting": SystemMessage("hi")}, {"greeting": SystemMessage("hi")}, body) as run:
        assert await run.result(timeout=30) == [True]


def with_edited_message(kind):
    async def body(settings, wait):
        state = await graph.ainvoke({"messages": [settings["first"]]})
        await wait()
        return [state["sent"] == state["messages"][0].id]

    graph = sequence(Outbox, flotilla.step(lambda state: {"sent": state["messages"][0].id}, name="send")).compile()
    return deployed({"first": kind("old")}, {"first": kind("new")}, body)


async def test_a_run_pauses_if_an_update_names_a_message_that_a_deploy_has_replaced():
    async with with_edited_message(AIMessage) as run:
        assert "refers to a message" in await reason_for_pause(run)


async def test_a_deploy_may_edit_a_system_prompt_that_an_update_names():
    async with with_edited_message(SystemMessage) as run:
        assert await run.result(timeout=30) == [True]


async def test_equal_results_for_other_messages_keep_their_ids():
    async def node(state):
        first = state["messages"][0]
        saved = flotilla.step(lambda messages: first.id, name="save")
        assert [await saved([each]) for each in state["messages"]] == [first.id] * 2

    await final_state(sequence(MessagesState, node), {"messages": [("user", "a"), ("user", "b")]})


async def test_a_task_keeps_the_arguments_that_are_named_like_injected_ones():
    async def describe(title, runtime, writer, config):
        return [title, runtime, writer, config]

    async def body():
        return await task(flotilla.step(describe))("Alien", runtime=117, writer="O'Bannon", config={"hd": True})

    assert await result_of_node(body) == ["Alien", 117, "O'Bannon", {"hd": True}]


async def test_a_run_pauses_if_a_deploy_leaves_open_which_message_a_step_has_named():
    assert "the result of step 'first_id' refers to a message" in await after_deploy(removing, "new", "other")


async def nothing(state):
    return state


async def test_the_id_of_a_message_does_not_identify_a_call():
    describe = flotilla.step(nothing)._describer.describe
    first, second, other = (describe(([SystemMessage(text, id=id)],), {}) for text, id in ("a1", "a2", "b1"))
    assert first == second != other


async def test_an_edit_in_place_reaches_the_graph_as_it_does_without_a_step():
    def note(state):
        state["notes"].append("fragile")
        state["cents"] += 1
        return state

    plain = await sequence(Order, note).compile().ainvoke({"cents": 1, "notes": ["new"]})
    builder = sequence(Order, flotilla.step(note))
    assert await result_of(lambda _: builder.compile().ainvoke({"cents": 1, "notes": ["new"]})) == plain


@pytest.mark.parametrize("has_policy", [False, True])
async def test_a_replay_has_the_edit_of_a_message_that_a_failed_attempt_has_made_too(has_policy):
    @flotilla.step(retry=None if has_policy else flotilla.Retry(2, delay=0.01))
    def cap(state):
        (message := state["messages"][-1]).tool_calls[0]["args"]["cents"] = 100
        if failures:
            raise failures.pop()
        return {"messages": [message]}

    async def ask(_):
        message = AIMessage("", tool_calls=[{"name": "refund", "args": {"cents": 5_000}, "id": "call"}])
        return (await builder.compile().ainvoke({"messages": [message]}))["messages"][0].tool_calls[0]["args"]

    failures = [ConnectionError("no")]
    builder = sequence(MessagesState, cap, retry_policy=RetryPolicy(**QUICK) if has_policy else None)
    assert await result_of(ask) == {"cents": 100}


@pytest.mark.parametrize(("fails", "named"), [(False, "node"), (True, "node"), (False, "graph")])
async def test_a_node_does_not_take_the_record_of_another_with_its_function(fails, named):
    def notifier(channel):
        async def send(state):
            ledger.append(channel)
            if fails:
                raise ConnectionError("no")

        return flotilla.step(send)

    async def body(settings, wait):
        names = {"node": "send", "graph": None, named: (channel := settings["channel"])}
        builder = StateGraph(dict).add_node(names["node"], nodes[channel]).add_edge(START, names["node"])
        with contextlib.suppress(ConnectionError):
            await builder.compile(name=names["graph"]).ainvoke({})
        await wait()

    ledger, nodes = [], {each: notifier(each) for each in ("email", "sms")}
    async with deployed({"channel": "email"}, {"channel": "sms"}, body) as run:
        assert "recorded for node 'email" in await reason_for_pause(run)
    assert ledger == ["email"]


@pytest.mark.parametrize("is_async", [False, True])
async def test_a_step_may_use_its_config_and_its_writer_while_the_graph_streams(is_async):
    def think(state, config, writer, runtime):
        writer("thinking")
        runtime.stream_writer("thinking")
        return {"messages": [ChatOpenAI(model="mock").invoke(state["messages"], config)]}

    async def async_think(state, config):
        return {"messages": [await chat().ainvoke(state["messages"], config)]}

    async def ask(script):
        parts = graph.astream({"messages": [("user", script)]}, THREAD, stream_mode=["custom", "messages"])
        return [part if mode == "custom" else part[0].text async for mode, part in parts]

    graph = sequence(MessagesState, flotilla.step(async_think if is_async else think)).compile(checkpointer())
    assert await result_of(ask, "hello") == ["Done: "]


@dataclasses.dataclass
class Budget:
    spent: list[int]


@pytest.mark.parametrize(
    "spend",
    [
        lambda state, runtime: runtime.context.spent.append(1),
        lambda state: get_runtime().context.spent.append(1),
        lambda state, config: config["configurable"]["spent"].append(1),
    ],
)
async def test_a_change_of_the_context_or_the_config_is_refused(spend):
    async def ask(_):
        await graph.ainvoke({}, {"configurable": {"spent": []}}, context=Budget([]))

    graph = sequence(dict, flotilla.step(spend, name="spend")).compile()
    with pytest.raises(flotilla.RunFailed, match="a step has changed 'spent'"):
        await result_of(ask)


def scribble(state):
    state["scratch"] = state.pop("cents")
    return {"notes": [state["scratch"]]}


async def test_a_node_may_change_the_dict_that_holds_the_members_of_its_state():
    assert await final_state(sequence(Order, flotilla.step(scribble)), {"cents": 1}) == {"cents": 1, "notes": [1]}
    with pytest.raises(flotilla.RunFailed, match="in place"):
        await final_state(sequence(dict, flotilla.step(lambda state: state.update(cents=2), name="pay")), {"cents": 1})


async def test_an_edit_that_the_update_lacks_is_refused():
    def pay(state):
        state["notes"][25]["paid"] = True
        return {"cents": 0}

    with pytest.raises(flotilla.RunFailed, match="step 'pay' has changed its input in place"):
        await final_state(sequence(Order, flotilla.step(pay)), {"cents": 1, "notes": [{} for _ in range(50)]})


async def test_a_step_may_steer_its_graph():
    async def route(state: Order) -> Command[Literal["ship"]]:
        return Command(goto="ship", update={"cents": 2})

    async def spread(state: Order) -> list[Send]:
        return [Send("note", {"notes": [each]}) for each in "ab"]

    builder = sequence(Order, flotilla.step(route)).add_node("ship", lambda state: None)
    builder.add_node("note", lambda state: state).add_conditional_edges("ship", flotilla.step(spread))
    assert await final_state(builder, {"cents": 1}) == {"cents": 2, "notes": ["a", "b"]}


async def test_a_step_cannot_interrupt():
    builder = sequence(Order, flotilla.step(lambda state: interrupt("Sure?"), name="ask"))
    with pytest.raises(flotilla.RunFailed, match="step 'ask' interrupts its graph"):
        await final_state(builder, {"cents": 1})


async def test_a_hook_of_middleware_may_be_an_async_step(server):
    async def prompt(request) -> str:
        return "Be brief."

    await result_of(output(create_agent(chat(), middleware=[dynamic_prompt(flotilla.step(prompt))])), "hello")
    assert server.requests[0]["messages"][0]["content"] == "Be brief."


class DeclinedError(ValueError):
    pass


@pytest.mark.parametrize("is_node", [False, True])
@pytest.mark.parametrize(
    ("error", "policy", "attempts"),
    [
        (ValueError, {}, 1),
        (ConnectionError, {}, 3),
        (ConnectionResetError, {"retry_on": ConnectionError}, 3),
        (DeclinedError, {"retry_on": [KeyError, DeclinedError]}, 3),
        (ValueError, {"retry_on": ConnectionError}, 1),
    ],
)
async def test_a_retry_policy_judges_the_steps_own_error(error, policy, attempts, is_node):
    @flotilla.step(at_most_once=True)
    async def charge(state):
        ledger.append("charged")
        raise error("no")

    async def caller(state):
        await charge(state)

    ledger = []
    builder = sequence(Order, charge if is_node else caller, retry_policy=RetryPolicy(**QUICK, **policy))
    with pytest.raises(flotilla.RunFailed, match=error.__name__):
        await final_state(builder, {"cents": 1})
    assert len(ledger) == attempts


async def test_an_operators_retry_redoes_a_failed_node():
    @flotilla.step(retry=flotilla.Retry(2, delay=0.01))
    def charge(state):
        ledger.append("tried")
        if len(ledger) <= 2:
            raise KeyError("no")
        return {"cents": 0}

    @flotilla.workflow(strict=True)
    async def shop():
        return await sequence(Order, charge).compile().ainvoke({"cents": 1})

    ledger = []
    async with flotilla.Node([shop], memory=True) as node:
        run = await node.start(shop)
        with pytest.raises(flotilla.RunFailed, match="KeyError"):
            await run.result(timeout=30)
        await run.retry()
        assert (await run.result(timeout=30))["cents"] == 0


@pytest.fixture
def charge():
    @flotilla.step(at_most_once=True)
    async def charge(order):
        charge.ledger.append(order)

    charge.ledger = []
    return charge


@pytest.mark.parametrize("is_nested", [False, True])
async def test_a_retry_of_a_node_does_not_repeat_an_at_most_once_step(charge, is_nested):
    async def node(state):
        await (sequence(dict, charge).compile().ainvoke({}) if is_nested else charge("A1"))
        raise ConnectionError("no")

    with pytest.raises(flotilla.RunFailed, match="at-most-once"):
        await final_state(sequence(Order, node, retry_policy=RetryPolicy(**QUICK)), {"cents": 1})
    assert len(charge.ledger) == 1


async def test_a_retry_of_a_node_does_not_repeat_an_at_most_once_step_that_has_timed_out():
    @flotilla.step(at_most_once=True, retry=flotilla.Retry(1, attempt_timeout=0.3))
    async def charge(state):
        ledger.append("began")
        await asyncio.Event().wait()

    @flotilla.workflow
    async def shop():
        policy = RetryPolicy(**QUICK, retry_on=Exception)
        await sequence(Order, charge, retry_policy=policy).compile().ainvoke({"cents": 1})

    ledger = []
    async with flotilla.Node([shop], memory=True) as node:
        with pytest.raises(flotilla.RunFailed, match="outcomeUnknown"):
            await (await node.start(shop)).result(timeout=30)
    assert ledger == ["began"]


async def test_a_retry_of_a_node_may_call_an_at_most_once_step_with_another_key(charge):
    async def node(state, runtime):
        await charge.options(key=(attempt := runtime.execution_info.node_attempt))(attempt)
        if attempt == 1:
            raise ConnectionError("no")

    await final_state(sequence(Order, node, retry_policy=RetryPolicy(**QUICK)), {"cents": 1})
    assert charge.ledger == [1, 2]


async def test_a_resumed_node_does_not_repeat_an_at_most_once_step(charge):
    async def body():
        await charge("A1")
        confirm()

    with pytest.raises(flotilla.RunFailed, match="at-most-once step 'charge'"):
        await result_of_node(body)
    assert charge.ledger == ["A1"]


async def test_at_most_once_steps_may_follow_an_interrupt_and_precede_it_in_a_task(charge):
    async def body():
        await task(charge)("deposit")
        confirm()
        for each in "rest", "tip":
            await charge(each)

    await result_of_node(body)
    assert charge.ledger == ["deposit", "rest", "tip"]


async def test_a_loop_of_a_graph_may_pass_an_at_most_once_step_again(charge):
    builder = sequence(Order, charge, lambda state: {"cents": state["cents"] - 1})
    builder.add_conditional_edges("1", lambda state: "0" if state["cents"] else "__end__")
    await final_state(builder, {"cents": 2})
    assert [each["cents"] for each in charge.ledger] == [2, 1]


async def test_a_result_from_before_the_import_of_the_adapter_is_replayed(monkeypatch):
    @flotilla.step
    async def weigh(state) -> Parcel:
        return Parcel(label=None, weight=2)

    async def body(settings, wait):
        with monkeypatch.context() as patches:
            if not settings["has_adapter"]:
                patches.setattr(RunnableCallable, "ainvoke", RunnableCallable.ainvoke.__wrapped__)
            state = await sequence(Parcel, weigh).compile().ainvoke({})
        await wait()
        return [state["weight"]]

    async with deployed({"has_adapter": False}, {"has_adapter": True}, body) as run:
        assert await run.result(timeout=10) == [2]
