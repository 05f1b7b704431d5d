"""Concurrency, cancellation and the scopes of a function."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable

import flotilla
from support import HOUR, MOMENT, Broken, Declined, act, effect, or_none, outcome, quick_retry, word


@flotilla.workflow
async def parallel() -> list[str]:
    finished = []

    async def branch(name: str) -> None:
        finished.append(await act(name))

    async with asyncio.TaskGroup() as group:
        for name in ("left", "middle", "right"):
            group.create_task(branch(name))
    await act("end")
    return finished


@flotilla.workflow
async def race() -> str:
    async def slow() -> str:
        await flotilla.sleep(HOUR, name="slow")
        return "slow"

    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(branch) for branch in (act("work"), word.receive(), slow())]
        winner = await next(iter(asyncio.as_completed(tasks)))
        for task in tasks:
            task.cancel()
    await act("end")
    return winner


@flotilla.workflow
async def timeouts() -> list[str]:
    async def protected() -> None:
        await asyncio.sleep(0.2)
        await act("protected")

    async def shielded() -> str:
        async with flotilla.timeout(MOMENT, name="shield"):
            await flotilla.shield(protected())
            return await word.receive()

    async with flotilla.timeout(HOUR, name="met"):
        met = await act("quick")
    missed = await outcome(asyncio.wait_for(word.receive(), MOMENT))
    results = [met, missed, await or_none(word.receive(timeout=MOMENT)), await outcome(shielded())]
    await act("end")
    return results


@flotilla.workflow
async def cancellation() -> str:
    async def branch(name: str) -> None:
        try:
            await flotilla.sleep(HOUR, name=name)
        except flotilla.RunCancelled:
            with contextlib.suppress(flotilla.FlotillaError):
                await act(f"release-{name}")
            raise

    before = await flotilla.is_cancelled()
    errors = await asyncio.gather(branch("left"), branch("right"), return_exceptions=True)
    await act("farewell")
    await flotilla.checkpoint("cancelled", [before, await flotilla.is_cancelled()])
    for error in errors:
        if error:
            raise error
    return "slept"


@flotilla.step
async def watch() -> str:
    await effect("watch")
    while not flotilla.current_step().is_cancelled:
        await asyncio.sleep(0.01)
    return "noticed"


@flotilla.workflow
async def cancelled_step() -> list[str]:
    return [await watch(), await outcome(act("refused")), await act("end")]


@flotilla.step(retry=quick_retry(1))
async def refund(fails: bool) -> None:
    await effect("refund")
    if fails:
        raise Broken


@flotilla.workflow
async def saga(refund_fails: bool) -> str:
    async with flotilla.compensating() as scope:
        await act("reserve")
        scope.undo(effect.options(name="release"), "release")
        await act("charge")
        scope.undo(refund.options(key="card"), refund_fails)
        if (decision := await word.receive()) != "ship":
            raise Declined(decision)
        return "shipped"


@flotilla.workflow
async def maps() -> list[str]:
    async def odd(item: int) -> str:
        label = await act("item", f"item-{item}")
        if item == 2:
            raise Declined("even")
        return label

    async def decline(item: int) -> str:
        raise Declined("always")

    entries = {"b": 2, "a": 1}
    results = [
        await flotilla.map(odd, [1, 2, 3], concurrency=2, tolerates=1),
        await flotilla.map(lambda key: act("entry", f"{key}-{entries[key]}"), entries, name="keyed"),
        await flotilla.map(lambda item: word.receive() if item == 1 else act("quote"), [1, 2], name="enough", until=1),
        await flotilla.map(decline, [1, 2], name="failed", concurrency=1),
    ]
    await act("end")
    return [f"{each.end}:{','.join(each.values)}:{len(each.failures)}" for each in results]


@flotilla.workflow
async def branches() -> list[str]:
    functions: list[Callable[[], Awaitable[str]]] = [lambda: act("north"), lambda: act("south")]
    return (await flotilla.map(lambda function: function(), functions, name="branches")).get()


@flotilla.workflow
async def scopes() -> list[str]:
    async def fail() -> None:
        raise Broken

    async def inside(block: contextlib.AbstractAsyncContextManager[object]) -> None:
        async with block:
            await fail()

    parts: dict[str, Callable[[], Awaitable[None]]] = {
        "timeout": lambda: inside(asyncio.timeout(HOUR)),
        "shield": lambda: flotilla.shield(fail()),
        "compensating": lambda: inside(flotilla.compensating()),
    }
    caught = []
    for name, part in parts.items():
        try:
            await part()
        except Broken:
            caught.append(name)
    await act("end")
    return caught


@flotilla.workflow
async def countdown(left: int) -> int:
    await act("tick", f"tick-{left}")
    if left > 0:
        await flotilla.continue_as_new(left - 1)
    return flotilla.current_run().execution
