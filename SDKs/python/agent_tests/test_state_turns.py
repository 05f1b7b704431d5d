"""The order of parallel tools of LangGraph that edit the state in place."""

import asyncio
import dataclasses
import operator
from typing import Annotated, Any

import pydantic
import pytest
from langchain.agents import AgentState, create_agent
from langchain.agents.middleware import wrap_tool_call
from langchain_core.messages import AIMessage, ToolMessage
from langgraph.graph import START, StateGraph
from langgraph.prebuilt import ToolNode, ToolRuntime
from langgraph.runtime import get_runtime
from langgraph.types import Command, interrupt

import flotilla
from flotilla.langgraph import checkpointer, tool
from shops import result_of
from test_graph_states import Merged, Replaced, editor, final_data
from test_langgraph import THREAD, chat

pytestmark = pytest.mark.flotilla


@pytest.mark.parametrize("gets_member", [False, True])
async def test_a_call_sees_the_edits_of_earlier_ones(gets_member):
    def refund(paid):
        if sum(paid) < 100:
            paid.append(60)

    assert await final_data(Replaced, list, *(editor(name, refund, gets_member) for name in "abc")) == [60, 60]


async def test_a_call_that_only_reads_waits_for_an_earlier_edit():
    @tool
    async def count(runtime: ToolRuntime) -> None:
        """Counts."""
        seen.append(len(runtime.state["data"]))

    seen = []
    await final_data(Replaced, list, editor("add", lambda cart: cart.append(1)), count)
    assert seen == [1]


async def test_calls_that_return_new_values_overlap():
    def searcher(name):
        async def search(runtime: ToolRuntime) -> Command:
            """Searches."""
            await barrier.wait()
            found = {name: len(runtime.state["data"]) + len(runtime.state["messages"][-1].tool_calls)}
            return Command(update={"data": found, "messages": [ToolMessage("ok", tool_call_id=runtime.tool_call_id)]})

        return tool(name)(search)

    barrier = asyncio.Barrier(2)
    assert await final_data(Merged, dict, *map(searcher, "ab")) == {"a": 2, "b": 2}


async def test_an_edit_is_kept_if_the_update_is_a_changed_copy():
    def adder(name):
        async def add(runtime: ToolRuntime) -> Command:
            """Adds."""
            (order := runtime.state["data"])["items"].append(name)
            message = ToolMessage("ok", tool_call_id=runtime.tool_call_id)
            return Command(update={"data": order | {"status": "edited"}, "messages": [message]})

        return tool(name)(add)

    order = await final_data(Replaced, lambda: {"items": []}, *map(adder, "abc"))
    assert order == {"items": ["a", "b", "c"], "status": "edited"}


async def test_an_update_that_only_equals_the_edited_member_lacks_later_edits():
    class Added(AgentState):
        data: Annotated[list, operator.add]

    async def add(runtime: ToolRuntime) -> Command:
        """Adds."""
        runtime.state["data"].append("x")
        return Command(update={"data": ["x"], "messages": [ToolMessage("done", tool_call_id=runtime.tool_call_id)]})

    # As in LangGraph, each call adds its item twice.
    assert await final_data(Added, list, tool("a")(add), tool("b")(add)) == ["x"] * 4


async def test_a_redone_edit_follows_those_that_have_waited_for_it():
    def flaky(cart):
        if errors:
            raise errors.pop()
        cart.append("a")

    async def act(state):
        calls = [{"name": name, "args": {}, "id": name} for name in "ab"]
        each = [node.ainvoke({**state, "messages": [AIMessage("", tool_calls=[call])]}) for call in calls]
        for outcome in await asyncio.gather(*each, return_exceptions=True):
            if isinstance(outcome, Exception):
                raise outcome
        return {"data": state["data"]}

    @flotilla.workflow
    async def shop() -> list[str]:
        return (await graph.ainvoke({"messages": [], "data": []}))["data"]

    errors, node = [ConnectionError()], ToolNode([editor("a", flaky), editor("b", lambda cart: cart.append("b"))])
    graph = StateGraph(Replaced).add_node(act).add_edge(START, "act").compile()
    async with asyncio.timeout(30), flotilla.Node([shop], memory=True) as host:
        with pytest.raises(flotilla.RunFailed):
            await (run := await host.start(shop)).result()
        await run.retry()
        assert await run.result() == ["b", "a"]


def update(runtime, **members):
    return Command(update=members | {"messages": [ToolMessage("ok", tool_call_id=runtime.tool_call_id)]})


def calling(*names):
    return [AIMessage("", tool_calls=[{"name": name, "args": {}, "id": str(n)} for n, name in enumerate(names)])]


@dataclasses.dataclass
class Till:
    cents: int = 0
    lock: object = None


@tool
async def buy(runtime: ToolRuntime[Till]) -> Command:
    """Changes the state and the context."""
    runtime.state["data"].append("book")
    runtime.context.cents += 10
    return update(runtime, data=runtime.state["data"])


async def test_a_delegate_that_holds_the_lock_does_not_wait_for_a_later_edit():
    @tool
    async def count(runtime: ToolRuntime[Till]) -> int:
        """Reads."""
        return len(runtime.state["data"])

    @tool(inline=True)
    async def delegate(runtime: ToolRuntime[Till]) -> str:
        """Delegates."""
        state = await inner.ainvoke({"messages": [("user", "count")], "data": runtime.state["data"]})
        return state["messages"][-1].text

    async def ask(script):
        state = await agent.ainvoke({"messages": [("user", script)], "data": []}, context=Till(lock=asyncio.Lock()))
        return [state["data"], state["messages"][2].text]

    inner, agent = (create_agent(chat(), tools, state_schema=Replaced) for tools in ([count], [delegate, buy]))
    assert await result_of(ask, "delegate buy") == [["book"], "Done: 0"]


async def test_a_reader_of_the_context_follows_the_calls_that_wait_for_the_state():
    @tool
    async def total() -> int:
        """Reads."""
        return get_runtime().context.cents

    async def ask(script):
        return (await agent.ainvoke({"messages": [("user", script)], "data": []}, context=Till()))["messages"][-1].text

    agent = create_agent(chat(), [buy, total], state_schema=Replaced)
    assert await result_of(ask, "buy buy total") == "Done: ok, ok, 20"


async def test_a_redone_change_of_the_context_follows_a_call_that_also_edits_the_state():
    @tool
    async def fee(runtime: ToolRuntime[Till]) -> None:
        """Changes the context."""
        if errors:
            raise errors.pop()
        runtime.context.cents += 1

    async def act(state):
        calls = [node.ainvoke({**state, "messages": calling(name)}) for name in ("fee", "buy")]
        for outcome in await asyncio.gather(*calls, return_exceptions=True):
            if isinstance(outcome, Exception):
                raise outcome

    @flotilla.workflow
    async def shop() -> int:
        await graph.ainvoke({"messages": [], "data": []}, context=(till := Till()))
        return till.cents

    errors, node = [ConnectionError()], ToolNode([fee, buy])
    graph = StateGraph(Replaced).add_node(act).add_edge(START, "act").compile()
    async with asyncio.timeout(30), flotilla.Node([shop], memory=True) as host:
        with pytest.raises(flotilla.RunFailed):
            await (run := await host.start(shop)).result()
        await run.retry()
        assert await run.result() == 11


async def test_calls_that_only_iterate_over_the_state_overlap():
    @tool
    async def search(runtime: ToolRuntime) -> Command:
        """Reads."""
        await barrier.wait()
        hits = []
        for each in runtime.state["data"]["rows"]:
            hits.append(each["id"])
        return update(runtime, data={runtime.tool_call_id: hits})

    barrier = asyncio.Barrier(2)
    assert len(await final_data(Merged, lambda: {"rows": [{"id": 1}]}, search, search)) == 3


class Page(pydantic.BaseModel):
    url: pydantic.HttpUrl
    notes: list[str] = []


async def test_an_edited_model_may_be_returned_as_json():
    @tool
    async def note(runtime: ToolRuntime) -> Command:
        """Edits."""
        (page := runtime.state["data"]).notes.append("seen")
        return update(runtime, data=page.model_dump(mode="json"))

    page = await final_data(Replaced, lambda: Page(url="http://shop/"), note, note)
    assert page["notes"] == ["seen", "seen"]


class Counted(AgentState):
    number: Annotated[int, lambda _, new: new]
    data: Annotated[Any, lambda _, new: new]


async def test_a_call_sees_what_an_earlier_one_has_assigned_in_the_state():
    @tool
    async def add(runtime: ToolRuntime) -> Command:
        """Edits."""
        (state := runtime.state)["number"] += 1
        state.setdefault("data", []).append(state["number"])
        return update(runtime, number=state["number"], data=state["data"])

    async def ask(_):
        state = await graph.ainvoke({"messages": calling("add", "add", "add"), "number": 0})
        return [state["number"], state["data"]]

    graph = StateGraph(Counted).add_node(ToolNode([add])).add_edge(START, "tools").compile()
    assert await result_of(ask) == await ask("") == [3, [1, 2, 3]]


@dataclasses.dataclass
class Budget:
    paid: list[int]

    def refund(self):
        spend(self.paid)


def spend(paid):
    if sum(paid) < 100:
        paid.append(60)


async def test_a_call_sees_what_a_method_of_the_state_has_edited():
    @tool
    async def refund(runtime: ToolRuntime) -> Command:
        """Edits."""
        budget = runtime.state["data"]
        budget.refund()
        return update(runtime, data=budget)

    assert await final_data(Replaced, lambda: Budget([]), refund, refund, refund) == {"paid": [60, 60]}


async def test_a_resumed_call_keeps_the_edit_of_an_earlier_task():
    @wrap_tool_call
    async def review(request, handler):
        result = await handler(request)
        return result if request.tool_call["name"] == "add" or interrupt("Sure?") else None

    async def ask(script):
        await agent.ainvoke({"messages": [("user", script)], "data": [{"done": False}]}, THREAD)
        return (await agent.ainvoke(Command(resume=True), THREAD))["data"]

    add = editor("add", lambda todos: todos.append({"done": False}))
    finish = editor("finish", lambda todos: todos[0].update(done=True))
    agent = create_agent(chat(), [add, finish], state_schema=Replaced, middleware=[review], checkpointer=checkpointer())
    assert await result_of(ask, "add finish") == [{"done": True}, {"done": False}]


@pytest.mark.parametrize("reviewed", ["ab", "b"])
async def test_resumed_calls_keep_each_edit_once_in_any_order(reviewed):
    async def ask(script):
        @wrap_tool_call
        async def review(request, handler):
            await asyncio.sleep(late.count(name := request.tool_call["name"]))
            result = await handler(request)
            return result if name not in reviewed or interrupt("Sure?") else None

        late, tools = ["b"], [editor(name, lambda cart, name=name: cart.append(name)) for name in "ab"]
        agent = create_agent(chat(), tools, state_schema=Replaced, middleware=[review], checkpointer=checkpointer())
        state = await agent.ainvoke({"messages": [("user", script)], "data": []}, THREAD)
        late[0] = "a"
        return (await agent.ainvoke(Command(resume={each.id: True for each in state["__interrupt__"]}), THREAD))["data"]

    assert await result_of(ask, "a b") == ["a", "b"]
