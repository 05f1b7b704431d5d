"""Adding or removing `patched` keeps the order in which tasks run."""

import asyncio
from typing import Any

import pytest

import flotilla
from support import echo, node_with, redeploy, result_of

pytestmark = pytest.mark.flotilla


@pytest.mark.parametrize(("before", "after"), [([], ["a"]), (["a"], []), (["a"], ["b", "a", "a", "b"])])
async def test_the_same_task_gets_a_lock_after_a_deploy(before: list[str], after: list[str]) -> None:
    deploys, booked = [before], []

    @flotilla.step
    async def book(guest: str) -> None:
        booked.append(guest)

    @flotilla.workflow
    async def main() -> list[str]:
        lock, seated = asyncio.Lock(), []

        async def reserve(guest: str, changes: list[str]) -> None:
            for change in changes:
                assert await flotilla.patched(change) == (change in before)
            async with lock:
                if not seated:
                    await book(guest)
                    seated.append(guest)

        await asyncio.gather(echo(0), reserve("ann", deploys[-1]), reserve("bob", []))
        await flotilla.Signal("proceed").receive()
        return seated

    async with node_with(main) as node:
        await redeploy(run := await node.start(main), lambda: deploys.append(after))
        await run.signal("proceed", None)
        assert await run.result() == booked == ["ann"]


async def test_a_condition_does_not_see_the_state_at_a_patch() -> None:
    seen = set()

    @flotilla.workflow
    async def main() -> None:
        state = "before"
        waiting = asyncio.create_task(flotilla.condition(lambda: seen.add(state) or state == "after"))
        await echo(0)
        state = "between"
        await flotilla.patched("change")
        state = "after"
        await waiting

    await result_of(main)
    assert seen == {"before", "after"}


async def test_other_tasks_continue_after_a_patch_with_an_invalid_name() -> None:
    @flotilla.workflow
    async def main() -> bool:
        error, value = await asyncio.gather(flotilla.patched("x" * 5_000), echo(1), return_exceptions=True)
        return isinstance(error, flotilla.FlotillaError) and value == 1

    assert await result_of(main)


@pytest.mark.parametrize("answer", [False, True])
async def test_a_patch_that_version_0_2_0_has_recorded_lets_other_tasks_run(answer: bool) -> None:
    order: list[Any] = []

    async def asking() -> None:
        for _ in range(2):
            asyncio.get_running_loop().call_soon(order.append, "sibling")
            order.append(await flotilla.patched("change"))

    @flotilla.workflow
    async def main() -> None:
        await asking()
        await echo(0)

    async with node_with(main) as node:
        await (run := await node.start(main)).result()
        history = await run.history()
    (patch,) = [each for each in history["events"] if each["name"] == "$patched/change"]
    del patch["fingerprint"]
    patch["value"] = answer
    order.clear()
    await flotilla.testing.replay([main], history)
    assert order == ["sibling", answer] * 2
