"""A graph has the same state whether or not its nodes are steps, also if they share and edit its objects."""

import collections
import copy
import dataclasses
import datetime
import enum
import operator
from typing import Annotated, Any, TypedDict
from zoneinfo import ZoneInfo

import pydantic
import pytest
from langchain_core.documents import Document
from langchain_core.messages import HumanMessage
from langgraph.func import task
from langgraph.graph import START, StateGraph, add_messages
from langgraph.types import Command, Send
from pydantic_core import to_jsonable_python

import flotilla
from shops import result_of
from test_step_nodes import sequence

pytestmark = pytest.mark.flotilla


class Billing(TypedDict, total=False):
    invoices: Any
    current: Any
    log: Annotated[list, operator.add]


@dataclasses.dataclass
class PlainBilling:
    invoices: Any
    log: Annotated[list, operator.add]
    current: Any = None


class BillingModel(pydantic.BaseModel):
    invoices: Any
    log: Annotated[list, operator.add]
    current: Any = None


def pick(state):
    return {"current": state["invoices"][1]}


def pick_in_command(state):
    return Command(update=pick(state))


def create(state):
    return {"current": (new := {"tries": 0}), "invoices": [*state["invoices"], new]}


def select(state):
    return {"current": [each for each in state["invoices"] if isinstance(each, Document)]}


def pass_on(state):
    return state


def pay(state):
    state["current"]["tries"] += 1
    return state


def mark(state):
    state["current"][0].metadata["is read"] = True
    return {"current": state["current"], "invoices": state["invoices"]}


def void(state):
    state.log[0]["is void"] = True
    return type(state)(invoices=[], log=[{"id": 2}])


def send(state):
    return [Send("pay", {"current": state["invoices"][1]})]


def new_state():
    return {"invoices": [Document("terms"), {"tries": 0}], "log": [{"id": 1}]}


async def check(build):
    expected = to_jsonable_python(await build(lambda node: node).compile().ainvoke(new_state()))
    graph = build(flotilla.step).compile()
    assert await result_of(lambda _: graph.ainvoke(new_state())) == expected


@pytest.mark.parametrize("is_editor_a_step", [False, True])
@pytest.mark.parametrize(
    "nodes", [(pick, pay), (pick_in_command, pay), (create, pay), (select, mark), (pick, pass_on, pay)]
)
async def test_an_object_that_a_step_returns_stays_that_of_the_state(nodes, is_editor_a_step):
    *others, editor = nodes
    await check(lambda wrap: sequence(Billing, *map(wrap, others), wrap(editor) if is_editor_a_step else editor))


async def test_an_object_that_a_router_sends_stays_that_of_the_state():
    await check(lambda wrap: sequence(Billing, lambda state: None).add_node(pay).add_conditional_edges("0", wrap(send)))


@pytest.mark.parametrize("schema", [PlainBilling, BillingModel])
async def test_an_edit_is_kept_if_the_step_returns_an_instance_of_the_state(schema):
    await check(lambda wrap: sequence(schema, wrap(void)))


class Job(pydantic.BaseModel):
    tries: int = 0
    _is_locked: bool = False


def count_try(job):
    members = job if isinstance(job, dict) else vars(job)
    members["tries"] += 1
    members.pop("lease", None)


def log_try(job):
    count_try(job)
    return {"log": [job]}


def fan_out(node, jobs):
    def retry(state):
        return [Send("work", each) for each in state["invoices"] if dict(each)["tries"] < 2]

    builder = sequence(Billing, lambda state: {"invoices": jobs()}, lambda state: None).add_node("work", node)
    return builder.add_conditional_edges("1", retry).add_edge("work", "1")


@pytest.mark.parametrize("node", [count_try, log_try])
@pytest.mark.parametrize("job", [Job, lambda: {"tries": 0, "lease": "old"}])
async def test_an_assignment_reaches_the_object_that_a_router_has_sent(job, node):
    await check(lambda wrap: fan_out(wrap(node), lambda: [job(), job()]))


async def test_an_assignment_to_a_private_attribute_of_a_sent_object_is_refused():
    graph = fan_out(flotilla.step(lambda job: setattr(job, "_is_locked", True), name="lock"), lambda: [Job()])
    with pytest.raises(flotilla.RunFailed, match="_is_locked"):
        await result_of(lambda _: graph.compile().ainvoke({}))


async def test_two_branches_cannot_both_count_in_one_sent_object(caplog):
    graph = fan_out(flotilla.step(count_try), lambda: [Job()] * 2)
    with pytest.raises(flotilla.RunFailed, match="cannot be merged"):
        await result_of(lambda _: graph.compile().ainvoke({}))
    caplog.clear()


async def test_the_log_names_a_private_attribute_that_a_step_has_assigned_in_the_state(caplog):
    step = flotilla.step(lambda state: setattr(state["current"], "_is_locked", True), name="lock")
    await result_of(lambda _: sequence(Billing, step).compile().ainvoke({"current": Job()}))
    assert "_is_locked has changed while step 'lock' ran" in caplog.text
    caplog.clear()


class Patch(pydantic.BaseModel):
    tries: int = 0
    note: str = ""


async def test_only_the_assigned_field_of_a_sent_model_counts_as_set():
    async def ask(script):
        graph = fan_out(flotilla.step(lambda job: setattr(job, "tries", 2), name="patch"), lambda: [Patch()])
        return (await graph.compile().ainvoke({}))["invoices"][0].model_dump(exclude_unset=True)

    assert await result_of(ask) == {"tries": 2}


async def test_a_step_may_keep_anything_in_an_argument_that_was_built_for_its_call():
    def measure(page):
        page["body"], page["file"] = "x" * 5_000_000, object()
        return {"current": len(page["body"])}

    def build(wrap):
        builder = sequence(Billing, lambda state: None).add_node("work", wrap(measure))
        return builder.add_conditional_edges("0", lambda state: [Send("work", {"url": "a"})])

    await check(build)


async def test_an_assignment_of_the_present_value_is_no_edit():
    def normalize(state):
        state["current"].note = state["current"].note.lower()

    await check(lambda wrap: sequence(Billing, lambda state: {"current": Patch()}, wrap(normalize)))


class Priority(enum.StrEnum):
    HIGH = "high"


def rotate(state):
    state["current"].move_to_end(next(iter(state["current"])))
    return {"current": state["current"]}


def rotate_copy(state):
    return rotate({"current": state["current"].copy()})


def parse(state):
    state["current"]["ann"] = Priority(state["current"]["ann"])
    return {"current": state["current"]}


@pytest.mark.parametrize("node", [rotate, rotate_copy, parse])
async def test_an_edit_of_only_an_order_or_a_type_reaches_the_graph(node):
    def start(state):
        return {"current": collections.OrderedDict(ann="high", bob="low")}

    await check(lambda wrap: sequence(Billing, start, wrap(node), lambda state: {"log": [repr(state["current"])]}))


async def test_an_edit_of_only_a_type_is_refused_if_the_update_lacks_it():
    graph = sequence(Billing, flotilla.step(lambda state: parse(state) and None, name="parse")).compile()
    with pytest.raises(flotilla.RunFailed, match="has changed its input in place, and its result lacks 'current'"):
        await result_of(lambda _: graph.ainvoke({"current": {"ann": "high"}}))


@dataclasses.dataclass(frozen=True)
class Ticket:
    priority: Any


class Names(list):
    pass


NOON = datetime.datetime(2030, 1, 1, 12, tzinfo=datetime.UTC)
#: A value, and another with the same JSON.
LOOKALIKES = [
    ("high", Priority.HIGH),
    (Ticket("high"), Ticket(Priority.HIGH)),
    (collections.deque([1]), collections.deque([1], 3)),
    (collections.defaultdict(int), collections.defaultdict(list)),
    (NOON, NOON.astimezone(ZoneInfo("UTC"))),
    (["ann"], Names(["ann"])),
]


@pytest.mark.parametrize("place", ["edit", "result", "task"])
@pytest.mark.parametrize(("old", "new"), LOOKALIKES, ids=lambda each: type(each).__name__)
async def test_a_value_with_the_same_json_arrives(old, new, place):
    @flotilla.step
    def edit(state):
        if place == "result":
            return {"current": {"value": new}}
        state["current"]["value"] = new
        return {"current": state["current"]}

    async def caller(state):
        return await task(edit)(state)

    async def ask(script):
        graph = sequence(Billing, caller if place == "task" else edit).compile()
        value = (await graph.ainvoke({"current": {"value": copy.copy(old)}}))["current"]["value"]
        return [type(value).__name__, repr(value)]

    assert await result_of(ask) == [type(new).__name__, repr(new)]


async def test_a_task_that_edits_its_argument_returns_a_plain_dict():
    async def caller(state):
        return {"current": type(await task(flotilla.step(pay))({"current": {"tries": 0}})).__name__}

    assert (await result_of(lambda _: sequence(Billing, caller).compile().ainvoke({})))["current"] == "dict"


class Alarm(pydantic.BaseModel):
    priority: Priority = "high"


def raise_alarm(state):
    return {"current": Alarm()}


@pytest.mark.filterwarnings("ignore:Pydantic serializer")
async def test_a_step_may_return_a_model_with_text_in_the_field_of_an_enum():
    await check(lambda wrap: sequence(Billing, wrap(raise_alarm)))


@pytest.mark.parametrize("value", [float("nan"), NOON.astimezone(ZoneInfo("Europe/Paris"))])
async def test_an_edit_of_a_sent_object_is_refused_if_its_record_would_differ(value):
    def work(job):
        job["tries"], job["score"] = 2, value

    graph = fan_out(flotilla.step(work), lambda: [{"tries": 0}])
    with pytest.raises(flotilla.RunFailed, match="change a copy"):
        await result_of(lambda _: graph.compile().ainvoke({}))


class Notes(TypedDict):
    log: Annotated[list, operator.add]
    messages: Annotated[list, add_messages]
    drafts: list


@pytest.mark.parametrize(
    ("start", "update", "lacking"),
    [
        (["log"], lambda state: state, "log"),
        (["messages", "drafts"], lambda state: {"drafts": state["drafts"], "messages": []}, "messages"),
        (["messages", "drafts"], lambda state: {"drafts": state["drafts"], "messages": state["drafts"]}, None),
    ],
)
async def test_an_edit_of_a_message_reaches_each_list_that_holds_it_or_is_refused(start, update, lacking):
    @flotilla.step
    def redact(state):
        state[start[-1]][-1].content = "redacted"
        return update(state)

    async def texts(_):
        message = HumanMessage("secret", id="1")
        state = await sequence(Notes, redact).compile().ainvoke({key: [message] for key in start})
        return [each.content for key in start for each in state[key]]

    if lacking is None:
        assert await result_of(texts) == ["redacted", "redacted"]
    else:
        with pytest.raises(flotilla.RunFailed, match=f"message of '{lacking}'"):
            await result_of(texts)


async def test_a_step_may_edit_a_message_that_only_its_send_holds():
    @flotilla.step
    def work(state):
        state["messages"][0].content = "trimmed"
        return {"messages": state["messages"]}

    async def texts(_):
        builder = StateGraph(Notes).add_node(work)
        builder.add_conditional_edges(START, lambda state: [Send("work", {"messages": [HumanMessage(" trimmed ")]})])
        return [each.content for each in (await builder.compile().ainvoke({"messages": ["earlier"]}))["messages"]]

    assert await result_of(texts) == ["earlier", "trimmed"]
