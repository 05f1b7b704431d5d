"""What a plain tool of LangGraph changes in the state in place, and what callbacks see of it."""

import asyncio
import dataclasses
import io
from typing import Annotated, Any

import pytest
from langchain.agents import AgentState, create_agent
from langchain.agents.middleware import AgentMiddleware
from langchain_core.callbacks import BaseCallbackHandler
from langchain_core.messages import AIMessage, ToolMessage
from langgraph.graph import START, StateGraph
from langgraph.prebuilt import InjectedState, ToolNode, ToolRuntime
from langgraph.types import Command, RetryPolicy, interrupt

import flotilla
from flotilla import _encoding
from flotilla.agents import ApprovalRequest, answer
from flotilla.langgraph import checkpointer, tool
from model_server import call_of
from shops import events_of, result_of, started
from test_langgraph import THREAD, chat

pytestmark = pytest.mark.flotilla


class Merged(AgentState):
    data: Annotated[dict, lambda old, new: old | new]


class Replaced(AgentState):
    data: Annotated[Any, lambda old, new: new]


def editor(name, edit, gets_member=False, ledger=None):
    def returned(data, id):
        edit(data)
        (ledger if ledger is not None else []).append(name)
        return Command(update={"data": data, "messages": [ToolMessage("done", tool_call_id=id)]})

    async def whole(runtime: ToolRuntime) -> Command:
        """Edits."""
        return returned(runtime.state["data"], runtime.tool_call_id)

    async def member(data: Annotated[Any, InjectedState("data")], runtime: ToolRuntime) -> Command:
        """Edits."""
        return returned(data, runtime.tool_call_id)

    return tool(name)(member if gets_member else whole)


async def final_data(schema, make, *tools):
    async def ask(script):
        return (await agent.ainvoke({"messages": [("user", script)], "data": make()}))["data"]

    agent = create_agent(chat(), tools, state_schema=schema)
    return await result_of(ask, " ".join(each.name for each in tools))


@pytest.mark.parametrize("schema", [Merged, Replaced])
@pytest.mark.parametrize("gets_member", [False, True])
async def test_parallel_edits_of_one_member_are_merged(schema, gets_member):
    tools = [editor(name, lambda files, name=name: files.update({name: "new"}), gets_member) for name in "abc"]
    files = await final_data(schema, lambda: dict.fromkeys("abz", "old"), *tools)
    assert files == dict.fromkeys("abc", "new") | {"z": "old"}


async def test_parallel_appends_to_one_member_are_merged():
    tools = [editor(name, lambda cart, name=name: cart.append(name)) for name in "ab"]
    assert sorted(await final_data(Replaced, lambda: ["z"], *tools)) == ["a", "b", "z"]


@pytest.fixture
def hidden_edits(monkeypatch):
    """Lets calls overlap, as if their source did not show their edits."""
    monkeypatch.setattr("flotilla.agents._writers._Search.visit", lambda *_, **__: True)
    _encoding.warn.cache_clear()


@pytest.mark.usefixtures("hidden_edits")
async def test_an_edit_is_kept_if_it_ends_after_that_of_a_later_call(caplog):
    @tool
    async def slow(runtime: ToolRuntime) -> Command:
        """Edits."""
        await has_returned.wait()
        runtime.state["data"].append("slow")
        message = ToolMessage("done", tool_call_id=runtime.tool_call_id)
        return Command(update={"data": runtime.state["data"], "messages": [message]})

    class Release(AgentMiddleware):
        async def awrap_tool_call(self, request, handler):
            result = await handler(request)
            await flotilla.step(release)()
            return result

    async def release() -> None:
        has_returned.set()

    async def ask(script):
        return (await agent.ainvoke({"messages": [("user", script)], "data": []}))["data"]

    has_returned, fast = asyncio.Event(), editor("fast", lambda cart: cart.append("fast"))
    agent = create_agent(chat(), [slow, fast], state_schema=Replaced, middleware=[Release()])
    assert await result_of(ask, "slow fast") == ["fast", "slow"]
    assert "tool 'slow' has edited the state without seeing" in caplog.text
    caplog.clear()


@pytest.mark.usefixtures("hidden_edits")
async def test_parallel_calls_may_set_the_same_flag(caplog):
    tools = [editor(name, lambda data, name=name: data.update({name: 1, "dirty": True})) for name in "ab"]
    assert await final_data(Merged, dict, *tools) == {"a": 1, "b": 1, "dirty": True}
    assert "have both set runtime.data/'dirty'" in caplog.text
    caplog.clear()


@pytest.mark.usefixtures("hidden_edits")
async def test_parallel_edits_of_one_value_are_refused():
    tools = [editor(name, lambda budget: budget.update(left=budget["left"] - 6)) for name in "ab"]
    with pytest.raises(flotilla.RunFailed, match="both changed 'data' of the state"):
        await final_data(Replaced, lambda: {"left": 10}, *tools)


@pytest.mark.parametrize("error", [ValueError, None])
async def test_a_node_that_runs_again_keeps_each_edit_once(error):
    async def ask(script):
        async def act(state):
            updates = await node.ainvoke(state)
            if errors:
                raise errors.pop()
            return updates if error or interrupt("Sure?") else None

        async def think(state):
            return {"messages": [await chat().bind_tools(tools).ainvoke(state["messages"])]}

        errors, node = [error()] if error else [], ToolNode(tools)
        graph = StateGraph(Replaced).add_node(think).add_node(act, retry_policy=RetryPolicy(retry_on=ValueError))
        graph = graph.add_edge(START, "think").add_edge("think", "act").compile(checkpointer())
        state = await graph.ainvoke({"messages": [("user", script)], "data": ["z"]}, THREAD)
        return (state if error else await graph.ainvoke(Command(resume=True), THREAD))["data"]

    ledger = []
    tools = [editor(name, lambda cart, name=name: cart.append(name), ledger=ledger) for name in "ab"]
    assert (sorted(await result_of(ask, "a b")), sorted(ledger)) == (["a", "b", "z"], ["a", "b"])


class Basket:
    def __init__(self):
        self.items, self._notes = [], []


class Table:
    """Stands for a data frame."""

    def __array__(self):
        raise NotImplementedError

    def __repr__(self):
        return f"{self._rows} rows"

    def __init__(self):
        self._rows = 3


def changer(change):
    @tool
    async def edit(runtime: ToolRuntime) -> str:
        """Edits."""
        change(runtime.state["data"])
        return "done"

    return edit


@pytest.mark.parametrize(
    ("make", "change"),
    [
        (io.StringIO, lambda data: data.write("a")),
        (Table, lambda data: vars(data).update(_rows=2)),
        (lambda: {"baskets": [Basket()]}, lambda data: data["baskets"][0].items.append(1)),
    ],
)
async def test_a_change_inside_a_shared_object_is_refused(make, change):
    with pytest.raises(flotilla.RunFailed, match="in place"):
        await final_data(Replaced, make, changer(change))


async def test_the_log_names_a_changed_private_attribute(caplog):
    async def ask(script):
        await agent.ainvoke({"messages": [("user", script)], "data": Basket()})

    _encoding.warn.cache_clear()
    agent = create_agent(chat(), [changer(lambda data: data._notes.append(1))], state_schema=Replaced)
    await result_of(ask, "edit")
    assert "_notes of the Basket in 'data' has changed while tool 'edit' ran" in caplog.text
    caplog.clear()


@pytest.mark.parametrize("inline", [False, True])
async def test_a_callback_can_refuse_a_tool(inline):
    class Guard(BaseCallbackHandler):
        raise_error = True

        def on_tool_start(self, serialized, *args, **details):
            raise PermissionError(serialized["name"])

    @tool(inline=inline)
    async def delete() -> None:
        """Deletes."""
        ledger.append("delete")

    async def ask(script):
        with pytest.raises(PermissionError, match="delete"):
            await agent.ainvoke({"messages": [("user", script)]}, {"callbacks": [Guard()]})

    agent, ledger = create_agent(chat(), [delete]), []
    await result_of(ask, "delete")
    assert ledger == []


async def test_a_graphs_events_have_the_start_and_the_end_of_a_plain_tool():
    @tool
    async def look(order: str) -> str:
        """Looks."""
        return "seen"

    async def ask(script):
        events = agent.astream_events({"messages": [("user", script)]})
        start, end = [each async for each in events if each["name"] == "look"]
        return [start["event"], start["data"]["input"], end["event"], end["data"]["output"].content]

    agent = create_agent(chat(), [look])
    assert await result_of(ask, "look") == ["on_tool_start", {"order": "A1"}, "on_tool_end", "seen"]


@dataclasses.dataclass
class User:
    name: str


async def resumed(function, at_most_once=False, needs_approval=False, **changes):
    """Returns what a tool gives a node that then interrupts, and is resumed with the changes."""

    async def review(state):
        call = {"name": function.__name__, "args": {}, "id": "call"}
        result = await node.ainvoke({**state, "messages": [AIMessage("", tool_calls=[call])]})
        interrupt("Sure?")
        return {"data": result["messages"][-1].content}

    def config(user):
        return {"configurable": {"thread_id": "1", "user": user}}

    async def ask(_):
        await graph.ainvoke({"messages": [], "data": 1}, config("clerk"), context=User("clerk"))
        resume = Command(resume=True, update={"data": changes.get("data", 1)})
        context = User(changes.get("context", "clerk"))
        return (await graph.ainvoke(resume, config(changes.get("user", "clerk")), context=context))["data"]

    node = ToolNode(
        [tool(function, at_most_once=at_most_once, needs_approval=needs_approval)], handle_tool_errors=False
    )
    graph = StateGraph(Replaced, User).add_node(review).add_edge(START, "review").compile(checkpointer())
    _encoding.warn.cache_clear()
    async with started(ask) as run:
        for request in await events_of(run, ApprovalRequest, 1) if needs_approval else ():
            await answer(run, request.id, True)
        return await run.result(timeout=30)


calls = []


async def describe(runtime: ToolRuntime[User]) -> str:
    """Reads all its inputs."""
    calls.append("describe")
    return f"{runtime.state['data']} {runtime.context.name} {runtime.config['configurable']['user']}"


@pytest.mark.parametrize(
    ("changes", "result"),
    [
        ({}, "1 clerk clerk"),
        ({"data": 5}, "5 clerk clerk"),
        ({"context": "boss"}, "1 boss clerk"),
        ({"user": "boss"}, "1 clerk boss"),
    ],
)
async def test_a_resumed_node_calls_a_tool_again_only_if_its_inputs_have_changed(changes, result, caplog):
    calls.clear()
    assert (await resumed(describe, **changes), len(calls)) == (result, 1 + bool(changes))
    assert ("makes another call" in caplog.text) == bool(changes)
    caplog.clear()


async def test_a_resumed_node_keeps_the_result_of_a_tool_that_does_not_name_the_changed_key(caplog):
    async def count(runtime: ToolRuntime[User]) -> int:
        """Counts."""
        calls.append("count")
        return len(runtime.state["messages"])

    calls.clear()
    assert (await resumed(count, data=5), calls) == ("1", ["count"])
    assert "another 'data' than tool 'count' has got, and keeps its result" in caplog.text
    caplog.clear()


async def test_an_approval_does_not_cover_a_call_with_other_inputs(caplog):
    calls.clear()
    with pytest.raises(flotilla.RunFailed, match="injected argument"):
        await resumed(describe, needs_approval=True, data=5)
    assert calls == ["describe"]
    caplog.clear()


async def test_changed_inputs_refuse_an_at_most_once_tool_only_if_it_reads_them(caplog):
    async def pay(runtime: ToolRuntime[User]) -> str:
        """Pays."""
        calls.append("pay")
        return runtime.tool_call_id

    calls.clear()
    assert await resumed(pay, True, data=5, context="boss", user="boss") == "call"
    with pytest.raises(flotilla.RunFailed, match="injected argument"):
        await resumed(describe, True, data=5)
    assert calls == ["pay", "describe"]
    caplog.clear()


async def test_invalid_arguments_show_the_state_neither_in_the_log_nor_in_the_history(caplog, server):
    class Keyed(AgentState):
        key: str

    @tool
    def whose(order: str, state: Annotated[dict, InjectedState]) -> str:
        """Needs an argument that the model leaves out."""
        return order

    async def ask(script):
        await agent.ainvoke({"messages": [("user", script)], "key": "SESAME"})

    server.replies = [(call_of("whose", "{}"), "tool_calls")]
    agent = create_agent(chat(), [whose], state_schema=Keyed)
    async with started(ask, "whose") as run:
        await run.result(timeout=30)
        history = str(await run.history())
    assert "Field required" in history and "Field required" in caplog.text
    assert "SESAME" not in history + caplog.text


@pytest.mark.parametrize("inline", [False, True])
async def test_a_direct_call_of_a_hidden_tool_does_not_hide_later_text(inline):
    @tool(stream=False, inline=inline)
    async def secret() -> str:
        """Hides."""
        return "hidden"

    async def ask(script):
        await secret.ainvoke({})
        await model.ainvoke(script)

    model = chat()
    async with started(ask, "hello") as run:
        await run.result(timeout=30)
        assert await events_of(run, flotilla.agents.Text)
