"""Parallel tools of one LangGraph node get the answers to their own interrupts."""

import asyncio
import random

import pytest
from langchain_core.messages import AIMessage
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.prebuilt import ToolNode
from langgraph.types import Command, interrupt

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
