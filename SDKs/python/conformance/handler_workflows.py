"""Handlers, headers, facts, and the cancellation of children."""

from message_workflows import deposit, number

import flotilla
from support import HOUR, MOMENT, Declined, act, effect, outcome, quick_retry, word


@flotilla.workflow
async def cart(total: int) -> int:
    ending = ""

    @number.handle
    async def add(value: int) -> None:
        nonlocal total
        if value < 0:
            raise Declined("negative")
        await act("add", f"add-{value}")
        total += value

    def validate(amount: int) -> None:
        if amount <= 0:
            raise Declined("not positive")

    @deposit.handle(validator=validate)
    async def book(amount: int) -> int:
        nonlocal total
        await act("book", f"book-{flotilla.headers().get('user', '')}")
        if amount >= 100:
            raise Declined("too much")
        total += amount
        return total

    @word.handle
    def end(text: str) -> None:
        nonlocal ending
        ending = text

    await flotilla.condition(lambda: ending, name="closed")
    await flotilla.wait_for_handlers(stop=True)
    if ending == "continue":
        await flotilla.continue_as_new(total)
    return total


@flotilla.step
async def look() -> str:
    await effect("look")
    return flotilla.headers().get("user", "none")


@flotilla.workflow
async def facts() -> list[str]:
    in_step, now, run = await look(), await flotilla.now(), flotilla.current_run()
    own = [
        "top" if run.parent_id is None else "child",
        flotilla.headers().get("tenant", "none"),
        in_step,
        "started" if run.started_at <= now else "future",
        "direct" if run.scheduled_at is None else "scheduled",
        run.started_by or "anonymous",
        "long" if flotilla.should_continue_as_new() else "short",
    ]
    others = [] if run.parent_id else await flotilla.child(facts, id=f"{run.id}-child", headers={"user": "cy"})
    return [" ".join(own), *others]


@flotilla.workflow
async def tidy() -> str:
    try:
        await flotilla.sleep(HOUR)
    except flotilla.FlotillaError:
        await act("clean")
        raise
    return "woke"


@flotilla.workflow
async def cancel_children() -> list[str]:
    id = flotilla.current_run().id
    first = await flotilla.start_child(tidy, id=f"{id}-first")
    await act("started")
    await first.cancel()

    async def wait_briefly() -> str:
        async with flotilla.timeout(MOMENT):
            return await flotilla.child(tidy, id=f"{id}-second", cancel_with_caller=True)

    outcomes = [await outcome(first.result()), await outcome(wait_briefly())]
    await act("end")
    return outcomes


class Throttled(Exception):
    """The policy of `call` gives this error a short delay."""


@flotilla.step(retry=quick_retry(2, delay=HOUR, max_delay=HOUR, retry_after=lambda _: MOMENT))
async def call() -> int:
    attempt = flotilla.current_step().attempt
    await effect(f"call-{attempt}")
    if attempt == 1:
        raise Throttled
    return attempt


@flotilla.workflow
async def throttled() -> int:
    return await call()
