"""Workflows that change or wrap an error. Run with the SDK of version 0.2.0, this prints `released_errors.json`."""

import asyncio
import contextlib
import json

import flotilla

ONCE = flotilla.Retry(attempts=1)


@flotilla.error
class CardRefused(Exception):
    pass


class CardExpired(CardRefused):
    pass


@flotilla.step
async def charge() -> None:
    raise CardRefused("no funds")


@flotilla.step(retry=ONCE)
async def call_bank() -> None:
    raise CardRefused("closed")


async def fail(how: str) -> None:
    if how == "subclass":
        raise CardExpired("in May")
    try:
        if "task" in how:
            await flotilla.task("look", queue="empty", queue_timeout=0.01, retry=ONCE)
        await (call_bank() if "call" in how else charge())
    except (CardRefused, flotilla.StepFailed) as error:
        if "wrapped" in how:
            raise RuntimeError("gave up") from error
        if "cause" in how:
            raise error.cause or error from None
        error.args = ("changed",)
        raise


@flotilla.workflow
async def failing(how: str) -> None:
    if "map" in how:
        (await flotilla.map(fail, [how])).get()
    await fail(how)


@flotilla.workflow
async def branching(how: str) -> None:
    try:
        async with flotilla.compensating() as saga:
            saga.undo(call_bank)
            await fail(how)
    except flotilla.CompensationFailed as failed:
        await flotilla.now(f"{type(failed.cause).__name__} {getattr(failed.cause, 'args', '')}")
        raise


async def histories() -> dict[str, object]:
    cases = [(failing, how) for how in ("changed", "changed in map", "cause of call")]
    cases += [(branching, how) for how in ("changed", "wrapped", "wrapped call", "wrapped task", "subclass")]
    found = {}
    async with flotilla.Node([failing, branching], memory=True) as node:
        for workflow, how in cases:
            run = await node.start(workflow, how)
            with contextlib.suppress(flotilla.RunFailed):
                await run.result()
            found[f"{workflow.name}, {how}"] = await run.history()
    return found


if __name__ == "__main__":
    print(json.dumps(asyncio.run(histories())))
