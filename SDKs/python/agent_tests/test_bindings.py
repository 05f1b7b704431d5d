"""A node runs again, and calls tools of one name that are bound to different customers."""

import collections
import contextvars
import dataclasses
import functools

import pytest
from langchain.agents import create_agent
from langchain_core.runnables import RunnableConfig
from langchain_core.tools import BaseTool
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.types import Command, RetryPolicy, interrupt

import flotilla
from flotilla import _encoding
from flotilla.langgraph import checkpointer, tool
from shops import result_of
from test_langgraph import THREAD, chat

pytestmark = pytest.mark.flotilla
ledger = collections.UserList()
kept = functools.partial(tool, at_most_once=True)


def credited(name):
    ledger.append(name)
    return name


class Account:
    def __init__(self, handle):
        self.handle, self.calls = handle, 0

    def credit(self) -> str:
        """Credits."""
        return credited(self.handle)


class Client(Account):
    def __del__(self):
        pass


class Credit(BaseTool):
    name: str = "credit"
    description: str = "Credits."
    customer: str

    def _run(self) -> str:
        return credited(self.customer)


@dataclasses.dataclass
class Customer:
    name: str


def closure(read):
    def credit() -> str:
        """Credits."""
        return credited(read())

    return kept(credit)


def with_object(name):
    customer = Customer(name)
    return closure(lambda: customer.name)


tenant = contextvars.ContextVar("tenant")


def current_tenant():
    return tenant.get()


@kept
def credit_tenant() -> str:
    """Credits."""
    return credited(current_tenant())


def with_variable(name):
    tenant.set(name)
    return credit_tenant


@kept
def credit_labelled(config: RunnableConfig) -> str:
    """Credits."""
    return credited(config["metadata"]["customer"])


TEMPLATE = kept(Credit(customer=""))
DECLARED = {name: kept(Credit(customer=name)) for name in ("ann", "bob", "cy")}
TOOLS = {
    "text": lambda name: closure(lambda: name),
    "object": with_object,
    "client": lambda name: kept(Client(name).credit),
    "method": lambda name: kept(Account(name).credit),
    "field": lambda name: kept(Credit(customer=name)),
    "module": DECLARED.get,
    "copy": lambda name: TEMPLATE.model_copy(update={"customer": name}),
    "deep copy": lambda name: TEMPLATE.model_copy(update={"customer": name}, deep=True),
    "copy with a function": lambda name: credit_tenant.model_copy(update={"func": Account(name).credit}),
    "variable": with_variable,
    "metadata": lambda name: credit_labelled.with_config(metadata={"customer": name}),
}


def resumed(tool_for, first, second):
    async def ask(_):
        async def pay(state):
            results = [await tool_for(name).ainvoke({}) for name in next(runs)]
            interrupt("Continue?")
            return {"messages": [" ".join(results)]}

        runs = iter([first, second])
        graph = StateGraph(MessagesState).add_node(pay).add_edge(START, "pay").compile(checkpointer())
        await graph.ainvoke({"messages": []}, THREAD)
        return (await graph.ainvoke(Command(resume=True), THREAD))["messages"][-1].content

    ledger.clear()
    return ask


@pytest.mark.parametrize("kind", TOOLS)
async def test_each_customer_gets_its_own_result_and_no_call_repeats(kind):
    assert await result_of(resumed(TOOLS[kind], ["ann", "bob"], ["bob", "ann", "cy"])) == "bob ann cy"
    assert ledger == ["ann", "bob", "cy"]


@pytest.mark.parametrize("kind", TOOLS)
async def test_a_tool_with_another_binding_cannot_take_the_place_of_a_call(kind):
    with pytest.raises(flotilla.RunFailed, match="pass a customer as an argument"):
        await result_of(resumed(TOOLS[kind], ["ann"], ["bob"]))
    assert ledger == ["ann"]


def reading(variable, wraps=False):
    def decorated(function):
        @functools.wraps(function)
        def wrapper():
            return credited(variable.get())

        return wrapper

    def tool_for(name):
        if name != "nobody":
            variable.set(name)
        return declared

    declared = kept(decorated(Account("").credit)) if wraps else closure(lambda: variable.get())
    return tool_for


READERS = {
    "request": reading(contextvars.ContextVar("request_user")),
    "log": reading(contextvars.ContextVar("log_group")),
    "closure": reading(contextvars.ContextVar("tenant", default="nobody")),
    "decorator": reading(contextvars.ContextVar("tenant"), wraps=True),
}


@pytest.mark.parametrize(
    ("kind", "first", "second"),
    [*((kind, "ann", "bob") for kind in READERS), ("closure", "nobody", "bob"), ("closure", "ann", "nobody")],
)
async def test_a_call_cannot_get_the_result_of_one_that_has_read_another_variable(kind, first, second):
    assert await result_of(resumed(READERS[kind], [first, "bob"], [first, "bob"])) == f"{first} bob"
    with pytest.raises(flotilla.RunFailed, match="captured variable"):
        await result_of(resumed(READERS[kind], [first], [second]))
    assert ledger == [first]


async def test_a_variable_counts_with_the_value_that_it_has_at_the_call():
    def tool_for(name):
        if name == "ann":
            session.set({})
        session.get()["name"] = name
        return declared

    session = contextvars.ContextVar("session")
    declared = closure(lambda: session.get()["name"])
    assert await result_of(resumed(tool_for, ["ann", "bob"], ["ann", "bob"])) == "ann bob"
    assert ledger == ["ann", "bob"]
    with pytest.raises(flotilla.RunFailed, match="captured variable"):
        await result_of(resumed(tool_for, ["ann", "bob"], ["ann", "cy"]))


async def test_a_variable_counts_whole_although_the_tool_names_one_of_its_keys():
    def tool_for(name):
        headers.set({"tenant": "shop", "customer": name})
        return declared

    headers = contextvars.ContextVar("headers")
    declared = closure(lambda: headers.get()["tenant"] + str(headers.get()))
    with pytest.raises(flotilla.RunFailed, match="captured variable"):
        await result_of(resumed(tool_for, ["ann"], ["bob"]))


@pytest.mark.parametrize("name", ["request_id", "log_fields", "attempt_number"])
async def test_another_label_for_the_log_makes_no_other_call(name, caplog):
    assert await result_of(resumed(reading(contextvars.ContextVar(name)), ["r1"], ["r2"])) == "r1"
    assert ledger == ["r1"]
    caplog.clear()


@pytest.mark.parametrize("kind", ["variable", "metadata"])
async def test_the_log_names_other_surroundings_that_a_remembered_tool_does_not_seem_to_read(kind, caplog):
    def tool_for(name):
        if kind == "variable":
            tenant.set(name)
        return DECLARED["ann"].with_config(metadata={"customer": name} if kind == "metadata" else {})

    _encoding.warn.cache_clear()
    assert await result_of(resumed(tool_for, ["ann"], ["bob"])) == "ann"
    assert f"another {'tenant' if kind == 'variable' else 'customer'!r} than tool 'credit' has got" in caplog.text
    caplog.clear()


@pytest.mark.parametrize("is_inline", [False, True])
async def test_another_tool_of_a_module_is_called_although_it_has_the_same_name(is_inline, caplog):
    tools = {name: tool(Credit(customer=name), inline=is_inline) for name in ("ann", "bob")}
    assert await result_of(resumed(tools.get, ["ann"], ["bob"])) == "bob"
    caplog.clear()


async def test_an_inline_tool_may_assign_a_variable_of_the_workflow():
    async def ask(script):
        async def credit() -> str:
            """Credits."""
            nonlocal spent
            spent += 10
            return "ann"

        spent, own = 0, tool(credit, inline=True)
        await resumed(lambda _: own, ["ann"], ["ann"])(script)
        return spent

    assert await result_of(ask) == 10


async def test_a_change_inside_a_captured_object_makes_no_other_call():
    def tool_for(_):
        account.calls += 1
        return kept(account.credit)

    account = Account("ann")
    assert await result_of(resumed(tool_for, ["ann"], ["ann"])) == "ann"
    assert ledger == ["ann"]


@pytest.mark.parametrize("is_retry", [False, True])
async def test_a_tool_may_capture_what_its_node_gets_or_builds(is_retry):
    async def pay(state, config, runtime):
        helper = create_agent(chat(), [])

        def credit() -> str:
            """Credits."""
            return credited(bool(state["messages"] and config and runtime and helper))

        await kept(credit).ainvoke({})
        if is_retry and runtime.execution_info.node_attempt == 1:
            raise ConnectionError
        interrupt("Continue?")

    async def ask(_):
        await graph.ainvoke({"messages": ["hello"]}, THREAD)
        await graph.ainvoke(Command(resume=True, update={"messages": ["yes"]}), THREAD)

    ledger.clear()
    graph = StateGraph(MessagesState).add_node(pay, retry_policy=RetryPolicy(initial_interval=0.01))
    graph = graph.add_edge(START, "pay").compile(checkpointer())
    await result_of(ask)
    assert ledger == [True]
