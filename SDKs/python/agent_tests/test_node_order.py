"""A node runs again, and continues where it has stopped instead of repeating its calls."""

import collections

import pytest
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.types import Command, RetryPolicy, interrupt

import flotilla
from flotilla.langgraph import checkpointer, tool
from shops import result_of
from test_langgraph import THREAD

pytestmark = pytest.mark.flotilla
ledger = collections.UserList()


@tool
def charge(amount: int) -> None:
    """Charges. The second call fails if its amount is odd."""
    ledger.append(amount)
    if len(ledger) == 2 and amount % 2:
        raise ConnectionError


@pytest.fixture(autouse=True)
def empty_ledger():
    ledger.clear()


async def run_twice(node):
    graph = StateGraph(MessagesState).add_node("pay", node, retry_policy=RetryPolicy(initial_interval=0.01))
    graph = graph.add_edge(START, "pay").compile(checkpointer())
    if "__interrupt__" in await graph.ainvoke({"messages": []}, THREAD):
        await graph.ainvoke(Command(resume=True), THREAD)


@pytest.mark.parametrize(
    ("amounts", "interrupts"),
    [([10, 500, 10], True), ([10, 10], True), ([10, 21, 10], False), ([11, 11], False)],
)
async def test_a_later_equal_call_is_not_taken_for_a_finished_one(amounts, interrupts):
    async def ask(_):
        async def pay(state):
            while todo:
                if interrupts and len(todo) == len(amounts) - 1:
                    interrupt("Go on?")
                await charge.ainvoke({"amount": todo[0]})
                todo.pop(0)

        todo = list(amounts)
        await run_twice(pay)

    with pytest.raises(flotilla.RunFailed, match="may be another call of tool 'charge'"):
        await result_of(ask)


async def test_a_call_with_new_arguments_may_precede_a_finished_one_again():
    async def ask(_):
        async def pay(state):
            await charge.ainvoke({"amount": next(stamps)})
            await charge.ainvoke({"amount": 10})
            interrupt("Go on?")
            await charge.ainvoke({"amount": 10})

        stamps = iter([2, 4])
        await run_twice(pay)

    await result_of(ask)
    assert ledger == [2, 10, 4, 10]


async def test_a_call_in_a_chain_cannot_follow_the_interrupt_that_it_has_preceded():
    async def ask(_):
        async def pay(state):
            if not todo:
                interrupt("Go on?")
            await charge.with_retry().ainvoke({"amount": 10})
            if todo:
                todo.pop()
                interrupt("Go on?")

        todo = [10]
        await run_twice(pay)

    with pytest.raises(flotilla.RunFailed, match="may be another call"):
        await result_of(ask)


@pytest.mark.parametrize("is_bound", [False, True])
async def test_a_batch_repeats_only_its_failed_call_until_that_succeeds(is_bound):
    def deliver(name: str) -> None:
        """Sends."""
        ledger.append(name)
        if name == "ann" and ledger.count(name) < 3:
            raise ConnectionError

    def bound(name):
        def send() -> None:
            """Sends."""
            deliver(name)

        return tool(send).ainvoke({})

    async def pay(state):
        errors = []
        for name in "ann", "bob":
            try:
                await (bound(name) if is_bound else send.ainvoke({"name": name}))
                await send.ainvoke({"name": f"log {name}"})
            except ConnectionError as error:
                errors.append(error)
        if errors:
            raise errors[0]

    send = tool(deliver)
    await result_of(lambda _: run_twice(pay))
    assert ledger == ["ann", "bob", "log bob", "ann", "ann", "log ann"]
