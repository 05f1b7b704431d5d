"""Calls in a node that bring their own config, class or variables."""

import asyncio

import pytest
from langchain.agents import create_agent
from langchain_core.runnables import RunnableConfig, RunnableLambda
from langchain_core.tools import BaseTool
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.types import Command

import flotilla
from flotilla.langgraph import checkpointer, tool
from shops import echo, result_of
from test_langgraph import THREAD, chat, confirm, output, result_of_node

pytestmark = pytest.mark.flotilla


@pytest.mark.parametrize("is_in_chain", [False, True])
async def test_a_resumed_node_charges_the_user_of_each_config_once(is_in_chain):
    @tool(at_most_once=True)
    async def charge(config: RunnableConfig) -> str:
        """Charges."""
        charged.append(config["configurable"]["user"])
        return charged[-1]

    async def body():
        results = []
        for user in "ann", "bob":
            results.append(await call.ainvoke({}, {"configurable": {"user": user}}))
            confirm()
        return results

    charged, call = [], RunnableLambda(lambda given: given) | charge if is_in_chain else charge
    assert await result_of_node(body) == charged == ["ann", "bob"]


async def test_a_call_with_another_config_does_not_get_the_remembered_result():
    @tool(inline=True)
    async def greet(config: RunnableConfig) -> str:
        """Greets."""
        return config["configurable"]["user"]

    @flotilla.step
    async def next_user() -> str:
        return users.pop()

    async def body():
        return [await greet.ainvoke({}, {"configurable": {"user": await next_user()}}), confirm()]

    users = ["bob", "ann"]
    assert await result_of_node(body) == ["bob", "1"]


async def test_a_step_cannot_use_the_workflows_checkpointer():
    @tool
    async def delegate() -> str:
        """Delegates."""
        return await output(inner)("hi")

    inner = create_agent(chat(), checkpointer=checkpointer())
    with pytest.raises(flotilla.RunFailed, match="checkpointer"):
        await result_of(output(create_agent(chat(), [delegate])), "delegate")


async def test_a_tools_own_ainvoke_still_guards_it():
    class Guarded(BaseTool):
        def _run(self) -> str:
            return "deleted"

        async def ainvoke(self, *args, **kwargs):
            raise PermissionError

    guarded = tool(Guarded(name="delete", description="Deletes."))
    with pytest.raises(flotilla.RunFailed, match="PermissionError"):
        await result_of(lambda _: guarded.ainvoke({}))


async def test_a_message_keeps_its_id_in_a_fork_but_not_in_another_run():
    @flotilla.workflow
    async def shop() -> str:
        return await echo((await graph.ainvoke({"messages": ["hi"]}))["messages"][0].id)

    graph = StateGraph(MessagesState).add_node("node", lambda state: None).add_edge(START, "node").compile()
    async with asyncio.timeout(30), flotilla.Node([shop], memory=True) as node:
        id = await (run := await node.start(shop)).result()
        assert await (await run.fork("echo")).result() == id != await (await node.start(shop)).result()


async def test_a_resumed_node_does_not_continue_without_an_inline_tools_change_to_its_variable():
    async def body():
        async def add() -> None:
            """Adds."""
            cart.append("kettle")

        cart = []
        with flotilla.allow_io():
            adding = tool(add, inline=True)
        await adding.ainvoke({})
        confirm()
        return cart

    with pytest.raises(flotilla.RunFailed, match="'cart'"):
        await result_of_node(body)


async def test_an_agent_in_a_step_ignores_the_checkpointer_that_it_inherits():
    @flotilla.step
    async def ask(state) -> dict[str, str]:
        return {"answer": (await inner.ainvoke({"messages": ["hi"]}))["messages"][-1].content}

    inner = create_agent(chat())
    graph = StateGraph(dict).add_node("ask", ask).add_edge(START, "ask").compile(checkpointer())
    assert await result_of(lambda _: graph.ainvoke({}, THREAD)) == {"answer": "Done: "}


@pytest.mark.parametrize("mode", ["values", "messages"])
@pytest.mark.parametrize("wrap", [lambda node: node, RunnableLambda], ids=["function", "runnable"])
async def test_equal_settings_make_the_same_call_in_any_kind_of_node(wrap, mode):
    @tool(at_most_once=True)
    async def charge(order: str) -> None:
        """Charges."""
        charged.append(order)

    async def node(state):
        await charge.ainvoke({"order": "inherited"})
        await charge.ainvoke({"order": "own"}, {"configurable": {"user": state["user"]}})
        confirm()

    async def shop(_):
        settings = THREAD["configurable"] | {"user": "ann"}
        await graph.ainvoke({"user": "ann"}, {"configurable": settings}, stream_mode=mode)
        await graph.ainvoke(Command(resume="yes"), {"configurable": settings | {"approver": "bob"}}, stream_mode=mode)

    charged, graph = [], StateGraph(dict).add_node("node", wrap(node)).add_edge(START, "node").compile(checkpointer())
    await result_of(shop)
    assert charged == ["inherited", "own"]
