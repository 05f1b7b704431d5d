"""Parallel tools of one LangGraph node get the answers to their own interrupts."""

import asyncio
import random

import pytest
from langchain_core.messages import AIMessage
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.prebuilt import ToolNode
from langgraph.types import Command, interrupt

import flotilla
from flotilla.langgraph import checkpointer, tool
from shops import result_of
from test_langgraph import THREAD

pytestmark = pytest.mark.flotilla


@pytest.mark.parametrize("by_id", [False, True])
@pytest.mark.parametrize("seed", range(6))
async def test_each_question_is_asked_once_and_gets_its_own_answer(seed, by_id):
    dice = random.Random(seed)
    delays = {name: [dice.choice([0, 0, 1, 3]) for _ in range(dice.randint(1, 3))] for name in "ABC"}
    questions = [f"{name}{number}" for name in delays for number in range(len(delays[name]))]
    waits = [dice.choice([0, 0, 2, 9]) for _ in questions]

    @tool(inline=True)
    async def confirm(name: str) -> str:
        """Asks."""
        answers = []
        for number, seconds in enumerate(delays[name]):
            await asyncio.sleep(seconds)
            answers.append(interrupt(f"{name}{number}"))
        return " ".join(answers)

    async def ask(_):
        calls = [{"name": "confirm", "args": {"name": name}, "id": name} for name in delays]
        state, asked = await graph.ainvoke({"messages": [AIMessage("", tool_calls=calls)]}, THREAD), {}
        for seconds in waits:
            [question] = state["__interrupt__"]
            asked[question.id] = question.value
            await asyncio.sleep(seconds)
            state = await graph.ainvoke(
                Command(resume={question.id: question.value} if by_id else question.value), THREAD
            )
        return sorted(asked.values()), " ".join(each.content for each in state["messages"][1:]).split()

    graph = StateGraph(MessagesState).add_node(ToolNode([confirm])).add_edge(START, "tools").compile(checkpointer())
    assert await result_of(ask) == [questions, questions]


async def answered(tools, answers):
    """Runs the tools in one node, and answers without IDs. Returns the questions and the results."""
    graph = StateGraph(MessagesState).add_node(ToolNode(tools)).add_edge(START, "tools").compile(checkpointer())
    calls = [{"name": each.name, "args": {}, "id": each.name} for each in tools]
    state, asked = await graph.ainvoke({"messages": [AIMessage("", tool_calls=calls)]}, THREAD), []
    for answer in answers:
        asked.append(state["__interrupt__"][0].value)
        state = await graph.ainvoke(Command(resume=answer), THREAD)
    return asked, [each.content for each in state["messages"][1:]]


def asking(name, delays, is_nested=False, **options):
    """Returns a tool that sleeps before its question, for the next of `delays` in each run."""

    async def ask() -> str:
        """Asks."""
        await asyncio.sleep(delays.pop(0) if delays else 0)
        if is_nested:
            return (await nested.ainvoke({}))["answer"]
        return str(interrupt(name, **options))

    nested = StateGraph(dict).add_node("ask", lambda _: {"answer": interrupt(name)}).add_edge(START, "ask").compile()
    return tool(name, inline=True)(ask)


@pytest.mark.parametrize("is_nested", [False, True])
async def test_a_delegate_does_not_take_the_answer_to_a_sibling(is_nested):
    async def ask(_):
        return await answered([asking("email", [0, 2], is_nested), asking("delete", [1], True)], ["yes", "no"])

    assert await result_of(ask) == [["email", "delete"], ["yes", "no"]]


async def test_a_question_is_asked_again_if_its_saved_answer_is_invalid():
    async def ask(_):
        tools = [asking("amount", [0, 2], response_schema=int), asking("email", [1])]
        return await answered(tools, ["much", "yes", 5])

    assert await result_of(ask) == [["amount", "email", "amount"], ["5", "yes"]]


async def test_a_call_that_changes_whenever_its_node_resumes_does_not_ask_forever():
    async def ask(_):
        async def node(state):
            await confirm.ainvoke({"type": "tool_call", "name": "confirm", "args": {}, "id": ids.pop()})

        ids, confirm = [*"12345"], asking("confirm", [])
        graph = StateGraph(dict).add_node(node).add_edge(START, "node").compile(checkpointer())
        await graph.ainvoke({}, THREAD)
        while ids:
            await graph.ainvoke(Command(resume="yes"), THREAD)

    with pytest.raises(flotilla.RunFailed, match="ID and arguments"):
        await result_of(ask)
