"""Handlers of signals and updates, and the client's handles of updates."""

import asyncio
import gc
import traceback
import weakref
from dataclasses import dataclass

import pytest

import flotilla
from support import echo, node_with, redeploy, result_of, until, until_paused, until_waiting

pytestmark = pytest.mark.flotilla

number = flotilla.Signal("number", int)
close = flotilla.Signal("close", None)
deposit = flotilla.Update("deposit", int, int)


@flotilla.error
@dataclass
class BadAmount(Exception):
    reason: str


def positive(amount: int) -> None:
    if amount <= 0:
        raise BadAmount("not positive")


@flotilla.workflow
async def account() -> int:
    total, closed = 0, asyncio.Event()

    @deposit.handle(validator=positive)
    async def add(amount: int) -> int:
        nonlocal total
        if await echo(amount) > 100:
            raise BadAmount("too much")
        total += amount
        return total

    number.handle(add)
    close.handle(closed.set)
    await closed.wait()
    await flotilla.wait_for_handlers(stop=True)
    return total


@pytest.mark.parametrize("replay_always", [False, True])
async def test_a_sender_gets_the_result_or_the_error_of_a_handler(simulate, replay_always) -> None:
    async with simulate([account], nodes=1, replay_always=replay_always) as sim:
        run = await sim.start(account)
        assert await run.update(deposit, 5) == 5
        for amount, reason in (0, "not positive"), (101, "too much"):
            with pytest.raises(flotilla.Rejected) as caught:
                await run.update(deposit, amount)
            assert caught.value.cause == BadAmount(reason)
        with pytest.raises(flotilla.Rejected, match="expected int"):
            await run.update("deposit", "five")
        await run.signal(number, 2)
        await run.signal(close, None)
        assert await run.result() == 7


def test_a_blocking_client_gets_an_answer_later_and_a_refusal_at_once() -> None:
    with flotilla.BlockingNode([account], memory=True) as node:
        run = node.start(account)
        sent = run.start_update(deposit, 5)
        assert sent.result() == run.get_update(deposit, sent.id).result(timeout=0) == 5
        before = run.history()["events"]
        with pytest.raises(flotilla.Rejected):
            run.start_update(deposit, 0)
        assert run.history()["events"] == before
        with pytest.raises(flotilla.NotFound):
            run.get_update(deposit, "unsent").result(timeout=0)
        with pytest.raises(flotilla.TimedOut):
            run.checkpoint("none", timeout=0)


async def test_a_wait_for_an_answer_or_a_checkpoint_can_time_out_and_be_repeated(simulate) -> None:
    @flotilla.workflow
    async def slow() -> None:
        request = await deposit.receive()
        await flotilla.checkpoint("stage", await close.receive())
        await request.reply(1)
        await flotilla.checkpoint("stage", await number.receive())

    async with simulate([slow], nodes=1) as sim:
        run = await sim.start(slow)
        sent = await run.start_update(deposit, 1)
        for wait in sent.result(timeout=0.1), run.checkpoint("stage", timeout=0.1):
            with pytest.raises(flotilla.TimedOut):
                await wait
        assert await asyncio.gather(run.checkpoint("stage"), sent.result(), run.signal(close, None)) == [None, 1, None]
        await run.signal(number, 2)
        await run.result()
        assert await run.checkpoint("stage", int) == 2
        with pytest.raises(flotilla.WrongState):
            await run.checkpoint("other")


async def test_the_update_that_ends_the_function_gets_its_answer(simulate) -> None:
    @flotilla.workflow
    async def once() -> None:
        done = asyncio.Event()
        deposit.handle(lambda amount: done.set() or amount)
        await done.wait()

    async with simulate([once], nodes=1) as sim:
        run = await sim.start(once)
        assert await run.update(deposit, 3) == 3
        await run.result()


async def test_a_handler_outlasts_its_registration_and_is_cancelled_at_the_end(simulate) -> None:
    cleaned = []

    @flotilla.workflow
    async def impatient() -> None:
        async def wait(amount: int) -> None:
            try:
                await asyncio.sleep(3600)
            finally:
                await flotilla.step(cleaned.append)(amount)

        async def register(_: int) -> None:
            deposit.handle(wait)

        await flotilla.map(register, [1])
        await close.receive()

    async with simulate([impatient], nodes=1) as sim:
        run = await sim.start(impatient)
        sent = await run.start_update(deposit, 3)
        await run.signal(close, None)
        await run.result()
        with pytest.raises(flotilla.WrongState, match="has not answered"):
            await sent.result()
    assert cleaned == [3]


@pytest.mark.parametrize("wait", [lambda: asyncio.Event().wait(), close.receive, lambda: asyncio.sleep(3600)])
@pytest.mark.parametrize("error", [flotilla.RunFailed, flotilla.RunCancelled])
async def test_the_function_cleans_up_after_a_failed_handler_or_a_cancellation(simulate, wait, error) -> None:
    cleaned = []
    note = flotilla.step(cleaned.append)

    @flotilla.workflow
    async def waiting() -> None:
        number.handle(positive)
        try:
            async with flotilla.compensating() as saga:
                saga.undo(note, "undo")
                await wait()
        finally:
            await note("first")
            await note("second")

    async with simulate([waiting], nodes=1) as sim:
        run = await sim.start(waiting)
        await until_waiting(run)
        await (run.cancel() if error is flotilla.RunCancelled else run.signal(number, 0))
        with pytest.raises(error) as caught:
            await run.result()
    assert cleaned == ["undo", "first", "second"]
    assert error is flotilla.RunCancelled or caught.value.cause == BadAmount("not positive")


async def test_mistakes_in_a_registration_are_reported_at_once() -> None:
    @flotilla.workflow
    async def mistaken() -> None:
        number.handle(positive)
        with pytest.raises(flotilla.DuplicateStep):
            number.handle(positive)
        with pytest.raises(TypeError, match="cannot be async"):
            deposit.handle(abs, validator=echo.function)
        with pytest.raises(TypeError, match="only one input"):
            deposit.handle(lambda a, b: 0)

    await result_of(mistaken)


@pytest.mark.parametrize(
    "validator, message", [(lambda: False, "False"), (echo, "call a step"), (lambda: number.handle(abs), "cannot make")]
)
async def test_a_validator_that_returns_false_or_makes_a_call_rejects(simulate, validator, message) -> None:
    @flotilla.workflow
    async def guarded() -> None:
        await close.receive()
        deposit.handle(abs, validator=validator)
        await close.receive()

    async with simulate([guarded], nodes=1) as sim:
        run = await sim.start(guarded)
        early = await run.start_update(deposit, 1)
        await run.signal(close, None)
        for answer in early.result, lambda: run.update(deposit, 1):
            with pytest.raises(flotilla.Rejected, match=message):
                await answer()


async def test_a_backlog_is_validated_and_handled_in_order_although_defaults_are_recorded(simulate) -> None:
    @flotilla.Update.declare
    def withdraw(cents: int, note: str = "none") -> int: ...

    @flotilla.workflow
    async def wallet() -> None:
        taken = []
        await close.receive()

        @withdraw.handle(validator=lambda cents, note: sum(taken) + cents <= 10)
        def take(cents: int, note: str) -> int:
            taken.append(cents)
            return sum(taken)

        await close.receive()

    async with simulate([wallet], nodes=1) as sim:
        run = await sim.start(wallet)
        sent = [await run.start_update(withdraw.bind(*each)) for each in [(6,), (5, "rent"), (1, "tea")]]
        await run.signal(close, None)
        first, second, third = await asyncio.gather(*(each.result() for each in sent), return_exceptions=True)
        assert (first, type(second), third) == (6, flotilla.Rejected, 7)


async def test_many_messages_do_not_nest_and_suggest_continuing_as_new() -> None:
    depths = set()

    @flotilla.workflow
    async def counter(count: int) -> tuple[int, int]:
        @number.handle
        def add() -> None:
            nonlocal count
            count += 1
            stack = [frame.f_code.co_name for frame, _ in traceback.walk_stack(None)]
            depths.add((stack.index("drain"), asyncio.current_task().scope.outer.number))

        await flotilla.condition(lambda: flotilla.should_continue_as_new() or count == 2100)
        await flotilla.wait_for_handlers(stop=True)
        if flotilla.should_continue_as_new():
            await flotilla.continue_as_new(count)
        return count, flotilla.current_run().execution

    async with node_with(counter) as node:
        run = await node.start(counter, 0)
        for _ in range(21):
            await asyncio.gather(*(run.signal(number, 1) for _ in range(100)))
        assert await run.result() == (2100, 2)
    assert len(depths) == 1


async def test_an_eviction_frees_the_state_of_handlers_without_the_collector() -> None:
    states = []

    class State:
        async def wait(self) -> None:
            states.append(weakref.ref(self))
            await close.receive()

    @flotilla.workflow
    async def idle() -> None:
        number.handle(State().wait)
        await asyncio.Event().wait()

    async def is_freed() -> bool:
        return bool(states) and states[0]() is None

    gc.disable()
    try:
        async with node_with(idle, evict_after=0.05) as node:
            await node.start(idle, signal=(number, 1))
            await until(is_freed)
    finally:
        gc.enable()


@pytest.mark.parametrize("bug, reason", [(lambda: None.missing, "AttributeError"), (lambda: open(__file__), "files")])  # noqa: SIM115
async def test_a_bug_in_a_handler_pauses_a_strict_run_until_it_is_fixed(bug, reason) -> None:
    @flotilla.workflow(strict=True)
    async def buggy() -> None:
        deposit.handle(bug)
        await close.receive()

    async with node_with(buggy) as node:
        run = await node.start(buggy)
        sent = await run.start_update(deposit, -1)
        assert reason in await until_paused(run)
        bug = abs
        await run.resume()
        assert await sent.result() == 1


@pytest.mark.parametrize("message, reason", [(number, "KeyError"), (deposit, "rejects it")], ids=["signal", "update"])
async def test_a_handler_that_fails_only_in_a_replay_pauses_the_run(message, reason) -> None:
    prices = {1: 1}

    @flotilla.workflow
    async def changed() -> None:
        message.handle(lambda item: flotilla.checkpoint("price", prices[item]))
        await close.receive()

    async with node_with(changed) as node:
        run = await node.start(changed)
        await (run.signal if message is number else run.update)(message, 1)
        await run.checkpoint("price")
        await redeploy(run, prices.clear)
        await run.signal(close, None)
        assert reason in await until_paused(run)


@pytest.mark.parametrize("around", [lambda wait: wait, flotilla.shield])
async def test_cleanup_that_waits_for_a_handler_ends_after_another_has_failed(simulate, around, caplog) -> None:
    @flotilla.workflow
    async def waiting() -> None:
        closed = asyncio.Event()
        number.handle(positive)
        close.handle(closed.set)
        try:
            await asyncio.sleep(3600)
        finally:
            await around(closed.wait())

    async with simulate([waiting], nodes=1) as sim:
        run = await sim.start(waiting, signal=(number, 0))
        with pytest.raises(flotilla.RunFailed, match="not positive"):
            await run.result(timeout=5)
    assert "cleanup of workflow waiting" in caplog.text


@pytest.mark.parametrize("around", [asyncio.ensure_future, flotilla.shield])
async def test_cleanup_gets_the_lock_of_a_blocked_task_after_a_handler_has_failed(simulate, around, caplog) -> None:
    effects = []
    note = flotilla.step(effects.append)

    @flotilla.workflow
    async def locking() -> None:
        lock = asyncio.Lock()

        async def locked(work) -> None:
            async with lock:
                await work()

        holder = asyncio.create_task(locked(asyncio.Event().wait))
        number.handle(positive)
        try:
            await asyncio.sleep(3600)
        finally:
            await around(locked(lambda: note("clean")))
            holder.cancel()

    async with simulate([locking], nodes=1) as sim:
        run = await sim.start(locking, signal=(number, 0))
        with pytest.raises(flotilla.RunFailed, match="not positive"):
            await run.result(timeout=5)
    assert effects == ["clean"]
    assert "cleanup of workflow" not in caplog.text


async def test_a_handler_may_take_its_arguments_only_by_keyword(simulate) -> None:
    @flotilla.Update.declare
    def move(source: str, target: str = "b") -> str: ...

    @flotilla.Update.declare
    def drop(source: str) -> str: ...

    handlers = [
        lambda *, target, source: source + target,
        lambda target, *, source: source + target,
        lambda **named: named["source"] + named["target"],
    ]

    @flotilla.workflow
    async def mover(index: int) -> None:
        move.handle(handlers[index], validator=handlers[index])
        drop.handle(lambda *, source: source)
        await close.receive()

    async with simulate([mover], nodes=1) as sim:
        for index in range(len(handlers)):
            run = await sim.start(mover, index)
            assert [await run.update(each.bind("a")) for each in (move, drop)] == ["ab", "a"]
