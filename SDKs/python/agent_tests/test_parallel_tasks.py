"""Tasks and subgraphs that a resumed node starts in another order."""

import asyncio
import contextlib
import itertools

import pytest
from langchain.agents import create_agent
from langgraph.func import entrypoint, task
from langgraph.types import Command, interrupt

import flotilla
from flotilla import _encoding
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

    # The question of the first branch ends the resumed node before the second has read its answer.
    assert await answered(lambda: asyncio.gather(first(), second())) == [["denied a", "paid b"], ["a", "b", "b"]]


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


@pytest.fixture
def changed_inputs(caplog):
    """Returns a function that expects the warning for those."""

    def check():
        assert caplog.messages
        assert all("with another input" in each or "has failed" in each for each in caplog.messages)
        caplog.clear()

    _encoding.warn.cache_clear()
    return check


@pytest.mark.parametrize("is_parallel", [False, True])
async def test_a_task_whose_input_has_the_time_continues_as_in_langgraph(is_parallel, changed_inputs):
    async def branch(name):
        return await review(name, await flotilla.uuid())

    async def body():
        await create_agent(chat(), []).ainvoke({"messages": [("user", "hello")]})
        return await asyncio.gather(branch("a"), branch("b")) if is_parallel else [await branch("a"), await branch("b")]

    assert await answered(body) == [["denied a", "paid b"], ["a", "b"]]
    changed_inputs()


async def test_a_task_continues_although_the_inline_tool_around_it_has_other_arguments():
    @tool(inline=True)
    async def order(id: str) -> str:
        """Orders."""
        return await review("b")

    async def body():
        return await order.ainvoke({"id": str(await flotilla.uuid())})

    assert await answered(body) == ["paid b", ["b"]]


async def test_a_list_that_has_lost_its_finished_work_gives_no_task_an_earlier_result():
    async def body():
        return [await (review if name == "b" else draft)(name) for name in ("abc" if next(runs) % 2 == 0 else "bc")]

    runs = itertools.count()
    assert await answered(body) == [["paid b", "c"], ["b"]]


async def test_a_new_task_does_not_take_the_place_of_one_whose_branch_sleeps():
    async def first():
        await flotilla.sleep(0 if next(runs) % 2 else 9)
        return await draft("c")

    async def second():
        await flotilla.sleep(1)
        return await draft("b"), interrupt("end")

    runs = itertools.count()
    assert await answered(lambda: asyncio.gather(first(), second())) == [["c", ["b", False]], ["end"]]


async def test_a_branch_continues_after_its_graph_has_handled_the_failure_of_another():
    @task
    async def book():
        async def fail():
            raise LookupError

        async def confirm():
            confirmed.append(await draft(await draft("b")))

        await asyncio.gather(fail(), confirm())

    async def body():
        with contextlib.suppress(LookupError):
            await book()
        await flotilla.sleep(9)

    confirmed = []
    await answered(body)
    assert {*confirmed} == {"b"}


async def test_a_node_fails_if_a_new_task_has_taken_the_result_of_another(changed_inputs):
    async def body():
        names = ["a"] if next(runs) % 2 == 0 else ["c", "a"]
        results = [await draft(name) for name in names]
        interrupt("end")
        return results

    runs = itertools.count()
    with pytest.raises(flotilla.RunFailed, match="another input"):
        await answered(body)
    changed_inputs()


async def test_workers_that_share_out_items_differently_get_the_results_of_those_items(changed_inputs):
    @task
    async def work(name, _):
        await flotilla.sleep(9 if name == "a" else 1)
        return name

    async def body():
        async def worker():
            while names:
                name = names.pop(0)
                results[name] = await work(name, await flotilla.uuid())

        names, results = [*"abcdef"], {}
        await asyncio.gather(worker(), worker())
        interrupt("end")
        return results

    assert await answered(body) == [{name: name for name in "abcdef"}, ["end"]]
    changed_inputs()


async def test_the_tasks_of_one_branch_keep_their_order_whatever_their_inputs_share(changed_inputs):
    @task
    async def work(name, *_):
        return name

    async def body():
        draws = [(1, 3), (2, 4)][:: -1 if next(runs) % 2 else 1]
        results = [await work(name, *drawn) for name, drawn in zip("ab", draws, strict=True)]
        interrupt("end")
        return results

    runs = itertools.count()
    assert await answered(body) == [["a", "b"], ["end"]]
    changed_inputs()
