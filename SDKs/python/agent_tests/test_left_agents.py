"""Agents that still run when the code beside them fails, interrupts or returns."""

import asyncio
import contextlib

import pytest
from langchain_core.runnables import RunnableLambda
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.types import Command, interrupt

import flotilla
from flotilla import langgraph
from shops import SHOPS, echo

pytestmark = pytest.mark.flotilla


class Bank:
    """Its transfer ends only when the code beside it has."""

    def __init__(self, name):
        self.ledger = []

        async def transfer() -> str:
            self.ledger.append("debit")
            while "other" not in self.ledger:
                await asyncio.sleep(0.01)
            # An interruption would arrive now.
            await asyncio.sleep(0.2)
            self.ledger.append("credit")
            return "done"

        @flotilla.step
        async def other() -> None:
            while "debit" not in self.ledger:
                await asyncio.sleep(0.01)
            self.ledger += ["other"] if "other" not in self.ledger else []

        self.ask, self.other = SHOPS[name](transfer, at_most_once=True), other

    async def ledger_after(self, body):
        flow = flotilla.workflow(body)
        async with asyncio.timeout(30), flotilla.Node([flow], memory=True) as node:
            with contextlib.suppress(flotilla.RunFailed):
                await (run := await node.start(flow)).result()
            await flotilla.testing.replay([flow], await run.history())
        return self.ledger

    def batch(self, end):
        async def one(script):
            if script:
                return await self.ask(script)
            await self.other()
            return end()

        return RunnableLambda(one).abatch(["transfer", ""])


def fail():
    raise ValueError("declined")


def graph_of(node, saver=None):
    return StateGraph(MessagesState).add_node("clerk", node).add_edge(START, "clerk").compile(saver)


@pytest.mark.parametrize("end", [fail, str])
@pytest.mark.parametrize("name", SHOPS)
async def test_the_end_of_a_workflow_lets_the_tool_of_a_running_agent_finish(name, end):
    async def flow() -> None:
        tasks.append(asyncio.create_task(bank.ask("transfer")))
        await bank.other()
        end()

    bank, tasks = Bank(name), []
    assert await bank.ledger_after(flow) == ["debit", "other", "credit"]


@pytest.mark.parametrize("is_agent_in_task", [False, True])
@pytest.mark.parametrize("name", SHOPS)
async def test_continuing_as_new_lets_the_tool_of_a_running_agent_finish(name, is_agent_in_task):
    async def start_over():
        await bank.other()
        await flotilla.continue_as_new(True)

    async def flow(is_next: bool = False) -> None:
        if not is_next:
            first, second = (bank.ask("transfer"), start_over())[:: 1 if is_agent_in_task else -1]
            tasks.append(asyncio.create_task(first))
            await second

    bank, tasks = Bank(name), []
    assert await bank.ledger_after(flow) == ["debit", "other", "credit"]


async def test_a_cancellation_in_the_cleanup_of_continue_as_new_interrupts_a_tool():
    async def flow(is_next: bool = False) -> None:
        if not is_next:
            task = asyncio.create_task(bank.ask("transfer"))
            try:
                await bank.other()
                await flotilla.continue_as_new(True)
            finally:
                task.cancel()
                await asyncio.wait([task])

    bank = Bank("pydantic-ai")
    assert await bank.ledger_after(flow) == ["debit", "other"]


@pytest.mark.parametrize("is_in_node", [False, True])
async def test_a_batch_fails_only_after_the_tools_of_its_other_inputs(is_in_node):
    @flotilla.step
    async def handle() -> None:
        bank.ledger.append("handled")

    async def clerk(_):
        await bank.batch(fail)

    async def flow() -> None:
        with contextlib.suppress(ValueError):
            await (graph_of(clerk).ainvoke({"messages": []}) if is_in_node else clerk(None))
        await handle()

    bank = Bank("langgraph")
    assert await bank.ledger_after(flow) == ["debit", "other", "credit", "handled"]


async def test_a_batch_interrupts_only_after_its_other_inputs():
    async def clerk(_):
        answers.append(await bank.batch(lambda: interrupt("Sure?")))

    async def flow() -> None:
        graph, config = graph_of(clerk, langgraph.checkpointer()), {"configurable": {"thread_id": "1"}}
        await graph.ainvoke({"messages": []}, config)
        await graph.ainvoke(Command(resume="yes"), config)
        await echo(1)

    bank, answers = Bank("langgraph"), []
    assert await bank.ledger_after(flow) == ["debit", "other", "credit"]
    assert answers[0] == ["Done: done", "yes"]


async def test_the_other_tasks_of_a_workflow_do_not_continue_while_its_end_waits_for_a_tool():
    async def repeat():
        while True:
            await bank.ask("transfer")

    async def late():
        await flotilla.sleep(0.1)
        ledger.append("late")

    async def flow() -> None:
        tasks.append(asyncio.create_task(repeat()))
        await bank.other()
        tasks.append(asyncio.create_task(late()))

    bank, tasks = Bank("pydantic-ai"), []
    ledger = bank.ledger
    assert await bank.ledger_after(flow) == ["debit", "other", "credit"]
