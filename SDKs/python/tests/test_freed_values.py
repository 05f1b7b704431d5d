"""An idle process never runs the cycle collector, so a run's values must be freed without it."""

import asyncio
import contextlib
import gc
import logging
import weakref
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass

import pytest

import flotilla
from support import node_with, until, until_waiting

pytestmark = pytest.mark.flotilla

Body = Callable[[], Awaitable[object]]


@dataclass
class Value:
    name: str


@flotilla.step
async def load() -> Value:
    return Value("result")


@flotilla.step
async def refuse() -> None:
    raise ValueError("refused")


@pytest.fixture(autouse=True)
def without_collector() -> Iterator[None]:
    gc.disable()
    # pytest keeps log records, and their tracebacks.
    logging.disable()
    yield
    logging.disable(logging.NOTSET)
    gc.enable()


async def directly(body: Body) -> None:
    await body()


async def in_task(body: Body) -> None:
    task = asyncio.ensure_future(body())
    await task


async def in_gather(body: Body) -> None:
    await asyncio.gather(body(), body())


async def in_group(body: Body) -> None:
    async with asyncio.TaskGroup() as group:
        group.create_task(directly(body))


async def in_timeout(body: Body) -> None:
    async with asyncio.timeout(3_600):
        await body()


async def in_saga(body: Body) -> None:
    async with flotilla.compensating() as saga:
        saga.undo(load)
        await body()


async def in_shield(body: Body) -> None:
    await flotilla.shield(body())


async def in_map(body: Body) -> None:
    (await flotilla.map(lambda _: body(), [1, 2])).get()


async def after_failed_step(body: Body) -> None:
    with contextlib.suppress(Exception):
        await refuse()
    await body()


async def after_cancelled_task(body: Body) -> None:
    task = asyncio.ensure_future(body())
    await load()
    task.cancel()
    await body()


PLACES = [directly, in_task, in_gather, in_group, in_timeout, in_saga, in_shield, in_map]
ENDS: dict[str, Body] = {
    "evicted in receive": flotilla.Signal("go").receive,
    "evicted in sleep": lambda: asyncio.sleep(600),
    "evicted in condition": lambda: flotilla.condition(lambda: False),
    "completed": load,
    "failed": refuse,
}


@pytest.mark.parametrize("end", ENDS)
@pytest.mark.parametrize("place", [*PLACES, after_failed_step, after_cancelled_task])
async def test_the_values_of_an_evicted_or_finished_run_are_freed_without_the_collector(
    place: Callable[[Body], Awaitable[None]], end: str
) -> None:
    alive: weakref.WeakValueDictionary[str, Value] = weakref.WeakValueDictionary()
    loop, ended = asyncio.get_running_loop(), asyncio.Event()

    @flotilla.workflow
    async def holding(input: Value) -> list[Value]:
        values = [input, await load(), Value("local")]
        alive.update({each.name: each for each in values})

        async def body() -> list[Value]:
            await ENDS[end]()
            return values

        try:
            await place(body)
            return values
        finally:
            loop.call_soon(ended.set)

    async with node_with(holding, evict_after=0.02) as node:
        run = await node.start(holding, Value("input"))
        await ended.wait()
        if not end.startswith("evicted"):
            with contextlib.suppress(flotilla.FlotillaError):
                await run.result()
        await run.describe()
        assert list(alive) == []


async def test_a_run_that_fails_with_a_shared_exception_does_not_disturb_another_that_has_caught_it() -> None:
    shared, go = ValueError("shared"), flotilla.Signal("go", None)

    @flotilla.workflow
    async def raising(catches: bool) -> bool:
        try:
            raise shared
        except ValueError:
            if not catches:
                raise
        await go.receive()
        return catches

    async with node_with(raising) as node:
        waiting = await node.start(raising, True)
        await until_waiting(waiting)
        failing = await node.start(raising, False)
        with pytest.raises(flotilla.FlotillaError):
            await failing.result()
        await waiting.signal(go, None)
        assert await waiting.result()


@pytest.mark.parametrize("outcome", ["returns", "raises"])
async def test_the_argument_of_a_step_on_a_thread_is_freed_without_the_collector(outcome: str) -> None:
    arguments: list[weakref.ref[Value]] = []

    @flotilla.step
    def use(value: Value) -> None:
        arguments.append(weakref.ref(value))
        if value.name == "raises":
            raise ValueError("refused")

    @flotilla.workflow
    async def passing(input: Value) -> None:
        with contextlib.suppress(flotilla.StepFailed):
            await use(input)

    async def is_freed() -> bool:
        return arguments[0]() is None

    async with node_with(passing) as node:
        await (await node.start(passing, Value(outcome))).result()
        await until(is_freed)
