"""A node runs again, and continues where it has stopped instead of repeating its calls."""

import collections
import contextlib

import pytest
from langchain_core.messages import HumanMessage
from langgraph.func import task
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.runtime import get_runtime
from langgraph.types import Command, RetryPolicy, interrupt
from pydantic import BaseModel, Field, SecretStr

import flotilla
from flotilla import _encoding
from flotilla.langgraph import checkpointer, tool
from shops import result_of
from test_langgraph import THREAD, chat

pytestmark = pytest.mark.flotilla
ledger = collections.UserList()


@flotilla.step
def book(amount: int) -> None:
    """Charges. The second call fails if its amount is odd."""
    ledger.append(amount)
    if len(ledger) == 2 and amount % 2:
        raise ConnectionError


@tool
def charge(amount: int) -> None:
    """Charges."""
    book(amount)


@tool(inline=True)
async def kept(amount: int) -> None:
    """Charges, and keeps its result in a retry."""
    await book(amount)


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
                    interrupt("Continue?")
                await kept.ainvoke({"amount": todo[0]})
                todo.pop(0)

        todo = list(amounts)
        await run_twice(pay)

    with pytest.raises(flotilla.RunFailed, match="may be another call of tool 'kept'"):
        await result_of(ask)


async def test_a_call_with_new_arguments_may_precede_a_finished_one_again():
    async def ask(_):
        async def pay(state):
            await kept.ainvoke({"amount": next(stamps)})
            await kept.ainvoke({"amount": 10})
            interrupt("Continue?")
            await kept.ainvoke({"amount": 10})

        stamps = iter([2, 4])
        await run_twice(pay)

    await result_of(ask)
    assert ledger == [2, 10, 4, 10]


async def test_a_call_in_a_chain_cannot_follow_the_interrupt_that_it_has_preceded():
    async def ask(_):
        async def pay(state):
            if not todo:
                interrupt("Continue?")
            await kept.with_retry().ainvoke({"amount": 10})
            if todo:
                todo.pop()
                interrupt("Continue?")

        todo = [10]
        await run_twice(pay)

    with pytest.raises(flotilla.RunFailed, match="may be another call"):
        await result_of(ask)


@pytest.mark.parametrize("is_bound", [False, True])
async def test_a_batch_of_inline_tools_repeats_only_its_failed_call_until_that_succeeds(is_bound):
    @flotilla.step
    def deliver(name: str) -> None:
        """Sends."""
        ledger.append(name)
        if name == "ann" and ledger.count(name) < 3:
            raise ConnectionError

    def bound(name):
        async def send() -> None:
            """Sends."""
            await deliver(name)

        return tool(send, inline=True).ainvoke({})

    async def pay(state):
        errors = []
        for name in "ann", "bob":
            try:
                await (bound(name) if is_bound else send.ainvoke({"name": name}))
                await send.ainvoke({"name": f"log {name}"})
            except Exception as error:
                errors.append(error)
        if errors:
            raise errors[0]

    @tool(inline=True)
    async def send(name: str) -> None:
        """Sends."""
        await deliver(name)

    await result_of(lambda _: run_twice(pay))
    assert ledger == ["ann", "bob", "log bob", "ann", "ann", "log ann"]


async def test_a_retry_repeats_the_direct_call_that_its_node_has_undone():
    @tool
    def act(what: str) -> None:
        """Acts."""
        ledger.append(what)
        if ledger == ["reserve", "charge"]:
            raise ConnectionError

    async def pay(state):
        await act.ainvoke({"what": "reserve"})
        try:
            await act.ainvoke({"what": "charge"})
        finally:
            await act.ainvoke({"what": "release"})

    await result_of(lambda _: run_twice(pay))
    assert ledger == ["reserve", "charge", "release"] * 2


async def test_a_retry_asks_the_model_again_after_a_direct_call_has_rejected_its_answer(server):
    async def pay(state, runtime):
        await chat().ainvoke("hello")
        await charge.ainvoke({"amount": 10})
        if runtime.execution_info.node_attempt == 1:
            raise ConnectionError

    await result_of(lambda _: run_twice(pay))
    assert len(server.requests) == 2


async def test_a_retry_keeps_the_calls_before_an_answered_interrupt():
    async def pay(state):
        await kept.ainvoke({"amount": 10})
        interrupt("Continue?")
        await kept.ainvoke({"amount": 21})

    await result_of(lambda _: run_twice(pay))
    assert ledger == [10, 21, 21]


@pytest.mark.parametrize("setting", ["temperature", "seed"])
async def test_a_resumed_node_makes_another_request_with_other_settings(setting, server):
    async def ask(_):
        async def pay(state):
            await chat().bind(**{setting: next(values)}).ainvoke("hello")
            interrupt("Continue?")

        values = iter([0, 1])
        await run_twice(pay)

    await result_of(ask)
    assert [each[setting] for each in server.requests] == [0, 1]


async def test_a_retry_continues_a_list_of_equal_direct_calls():
    async def ask(_):
        async def pay(state):
            while todo:
                await charge.ainvoke({"amount": todo[0]})
                todo.pop(0)

        todo = [10, 21, 10]
        await run_twice(pay)

    await result_of(ask)
    assert ledger == [10, 21, 21, 10]


async def test_a_failed_direct_call_repeats_after_an_interrupt():
    async def pay(state):
        await kept.ainvoke({"amount": 10})
        try:
            await charge.ainvoke({"amount": 21})
        except ConnectionError:
            interrupt("Fix the card")

    await result_of(lambda _: run_twice(pay))
    assert ledger == [10, 21, 21]


async def test_the_log_names_a_kept_call_that_its_node_may_have_undone(caplog):
    async def pay(state):
        await kept.ainvoke({"amount": 10})
        try:
            await charge.ainvoke({"amount": 21})
        except ConnectionError:
            await charge.ainvoke({"amount": -10})
            raise

    _encoding.warn.cache_clear()
    await result_of(lambda _: run_twice(pay))
    assert "keeps the result of tool 'kept'" in caplog.text
    caplog.clear()


async def test_a_retry_keeps_the_direct_call_that_a_kept_one_depends_on():
    @tool
    def quote() -> int:
        """Quotes."""
        return next(prices)

    async def pay(state):
        await kept.ainvoke({"amount": await quote.ainvoke({})})
        await charge.ainvoke({"amount": 21})

    prices = iter([10, 12])
    await result_of(lambda _: run_twice(pay))
    assert ledger == [10, 21, 21]


async def test_a_failure_before_the_first_call_of_a_resumed_node_repeats_nothing():
    async def ask(_):
        async def pay(state):
            if next(runs) == 2:
                raise ConnectionError
            await kept.ainvoke({"amount": 10})
            interrupt("Continue?")

        runs = iter([1, 2, 3])
        await run_twice(pay)

    await result_of(ask)
    assert ledger == [10]


class Card(BaseModel):
    number: SecretStr
    holder: str = Field("", exclude=True)


@pytest.mark.parametrize("second", [{"number": "2222"}, {"number": "1111"}, {"number": "1111", "holder": "bob"}])
async def test_a_resumed_node_tells_arguments_apart_by_what_their_json_hides(second):
    @tool(at_most_once=True)
    def debit(card: Card) -> None:
        """Debits."""
        ledger.append(card.number.get_secret_value())

    async def ask(_):
        async def pay(state):
            await debit.ainvoke({"card": Card(**next(cards))})
            interrupt("Continue?")

        cards = iter([{"number": "1111"}, second])
        await run_twice(pay)

    is_same = second == {"number": "1111"}
    with contextlib.nullcontext() if is_same else pytest.raises(flotilla.RunFailed, match="runs again"):
        await result_of(ask)
    assert ledger == ["1111"]


async def test_the_generated_id_of_a_message_or_a_request_makes_no_other_call():
    @tool(at_most_once=True)
    def summarize(messages: list[HumanMessage]) -> None:
        """Summarizes."""
        ledger.append(len(messages))

    async def pay(state):
        await summarize.ainvoke({"messages": [HumanMessage("hello")]})
        await chat().bind(extra_headers={"X-Request": str(await flotilla.uuid())}).ainvoke("hello")
        interrupt("Continue?")
        await charge.ainvoke({"amount": 10})

    await result_of(lambda _: run_twice(pay))
    assert ledger == [1, 10]


async def test_a_resumed_node_reads_again_through_an_ordinary_tool_and_the_log_says_so(caplog):
    @tool
    def balance() -> int:
        """Reads."""
        return next(balances)

    async def pay(state):
        amount = await balance.ainvoke({})
        interrupt("Continue?")
        await charge.ainvoke({"amount": amount})

    balances = iter([100, 40])
    _encoding.warn.cache_clear()
    await result_of(lambda _: run_twice(pay))
    assert ledger == [40]
    assert "may call tool 'balance' again" in caplog.text
    caplog.clear()


async def test_a_task_keeps_an_ordinary_call_from_repeating_after_an_interrupt():
    @task
    async def deposit():
        await charge.ainvoke({"amount": 10})

    async def pay(state):
        await deposit()
        interrupt("Continue?")
        await charge.ainvoke({"amount": 20})

    await result_of(lambda _: run_twice(pay))
    assert ledger == [10, 20]


async def test_a_resumed_node_continues_a_list_of_equal_ordinary_calls(caplog):
    async def ask(_):
        async def pay(state):
            while todo:
                if len(todo) == 2:
                    interrupt("Continue?")
                await charge.ainvoke({"amount": todo.pop(0)})

        todo = [10, 500, 10]
        await run_twice(pay)

    _encoding.warn.cache_clear()
    await result_of(ask)
    assert ledger == [10, 500, 10]
    assert "may call tool 'charge' again" in caplog.text
    caplog.clear()


async def test_a_resumed_node_keeps_all_ordinary_calls_if_one_precedes_a_kept_one_and_the_log_says_so(caplog):
    async def pay(state):
        await charge.ainvoke({"amount": 10})
        await kept.ainvoke({"amount": 20})
        await charge.ainvoke({"amount": 30})
        interrupt("Continue?")

    _encoding.warn.cache_clear()
    await result_of(lambda _: run_twice(pay))
    assert ledger == [10, 20, 30]
    assert "with the earlier result of tool 'charge'" in caplog.text
    caplog.clear()


async def test_a_resumed_node_may_put_a_new_read_into_its_system_prompt(server, caplog):
    @tool
    def balance() -> int:
        """Reads."""
        return next(balances)

    async def pay(state):
        await chat().ainvoke([("system", f"Balance: {await balance.ainvoke({})}"), ("user", "hello")])
        await charge.ainvoke({"amount": 10})
        interrupt("Continue?")

    balances = iter([100, 40])
    await result_of(lambda _: run_twice(pay))
    assert [each["messages"][0]["content"] for each in server.requests] == ["Balance: 100", "Balance: 40"]
    caplog.clear()


async def test_the_log_names_a_call_that_a_retry_repeats_after_a_kept_read(caplog):
    async def pay(state):
        await charge.ainvoke({"amount": 10})
        await kept.ainvoke({"amount": 20})
        await charge.ainvoke({"amount": 30})
        if get_runtime().execution_info.node_attempt == 1:
            raise ConnectionError

    _encoding.warn.cache_clear()
    await result_of(lambda _: run_twice(pay))
    assert ledger == [10, 20, 30, 30]
    assert "may call tool 'charge' again" in caplog.text
    caplog.clear()


async def test_a_resumed_node_keeps_the_read_before_an_inline_tool_that_interrupts(caplog):
    @tool
    def quote() -> int:
        """Quotes."""
        return next(prices)

    @tool(inline=True)
    async def confirm(amount: int) -> None:
        """Asks, and charges."""
        interrupt(amount)
        await book(amount)

    async def pay(state):
        await confirm.ainvoke({"amount": await quote.ainvoke({})})

    prices = iter([10, 12])
    await result_of(lambda _: run_twice(pay))
    assert ledger == [10]
    caplog.clear()


async def test_a_resumed_node_that_keeps_its_results_does_not_repeat_a_failed_first_try(caplog):
    async def pay(state):
        await charge.ainvoke({"amount": 10})
        await remember.ainvoke({})
        await charge.with_retry(wait_exponential_jitter=False).ainvoke({"amount": 21})
        interrupt("Continue?")

    @tool(at_most_once=True)
    def remember() -> None:
        """Does nothing."""

    await result_of(lambda _: run_twice(pay))
    assert ledger == [10, 21, 21]
    caplog.clear()
