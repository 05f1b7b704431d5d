"""Tasks and subgraphs that a resumed node starts in another order."""

import asyncio
import itertools

import pytest
from langchain.agents import create_agent
from langgraph.func import entrypoint, task
from langgraph.types import Command, interrupt

import flotilla
from flotilla.langgraph import checkpointer, tool
from shops import echo, result_of
from test_langgraph import THREAD, chat

pytestmark = pytest.mark.flotilla


async def answered(body):
    """Runs `body` as a node, and approves only "b". Returns its result and the questions."""

    async def ask(_):
        asked, state = [], await graph.ainvoke({}, THREAD)
        while questions := state.get("__interrupt__"):
            asked += [each.value for each in questions]
            state = await graph.ainvoke(Command(resume={each.id: each.value == "b" for each in questions}), THREAD)
        return state["result"], sorted(asked)

    @entrypoint(checkpointer=checkpointer())
    async def graph(_):
        return {"result": await body()}

    return await result_of(ask)


@task
async def review(name, *_):
    return f"{'paid' if interrupt(name) else 'denied'} {name}"


@task
async def draft(name):
    await flotilla.sleep(5 if name == "a" else 1)
    return name


async def test_a_task_gets_its_own_result_and_answer():
    async def branch(name):
        return await review(await draft(name))

    assert await answered(lambda: asyncio.gather(branch("a"), branch("b"))) == [["denied a", "paid b"], ["a", "b"]]


async def test_a_task_gets_no_other_answer_although_its_branch_repeats_a_step():
    async def first():
        return await review(await draft("a"))

    async def second():
        return await review(await echo("b"))

    assert await answered(lambda: asyncio.gather(first(), second())) == [["denied a", "paid b"], ["a", "b"]]


async def test_a_subgraph_gets_its_own_state():
    @tool(at_most_once=True)
    def a() -> str:
        """Pays."""
        return paid.append("a") or "paid a"

    @tool(at_most_once=True)
    def b() -> str:
        """Pays."""
        return paid.append("b") or "paid b"

    async def branch(name):
        state = await agent.ainvoke({"messages": [("user", await draft(name))]})
        return state["messages"][-1].text

    async def body():
        results = await asyncio.gather(branch("a"), branch("b"))
        interrupt("end")
        return results

    agent, paid = create_agent(chat(), [a, b]), []
    assert await answered(body) == [["Done: paid a", "Done: paid b"], ["end"]]
    assert sorted(paid) == ["a", "b"]


@pytest.mark.parametrize("is_parallel", [False, True])
async def test_a_task_whose_input_has_the_time_continues_as_in_langgraph(is_parallel):
    async def branch(name):
        return await review(name, await flotilla.uuid())

    async def body():
        return await asyncio.gather(branch("a"), branch("b")) if is_parallel else [await branch("a"), await branch("b")]

    assert await answered(body) == [["denied a", "paid b"], ["a", "b"]]


async def test_a_node_fails_if_a_new_task_has_taken_the_result_of_another():
    async def body():
        names = ["a"] if next(runs) % 2 == 0 else ["c", "a"]
        results = [await draft(name) for name in names]
        interrupt("end")
        return results

    runs = itertools.count()
    with pytest.raises(flotilla.RunFailed, match="another input"):
        await answered(body)
