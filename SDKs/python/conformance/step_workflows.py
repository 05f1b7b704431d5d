"""Steps, their errors, and the other records of a run."""

import asyncio
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any

import flotilla
from support import HOUR, MOMENT, RUNS_OLD_CODE, Broken, Declined, act, effect, is_open, outcome, quick_retry


@dataclass
class Sample:
    text: str
    count: int
    ratio: float
    flags: list[bool]


@flotilla.step
async def echo(sample: Sample) -> Sample:
    await effect("echo")
    return sample


@flotilla.workflow
async def values(sample: Sample) -> Sample:
    echoed = await echo(sample)
    await act("end")
    return echoed


@flotilla.workflow
async def steps() -> list[str]:
    results = [await act("again", "first")]
    flotilla.logger.info("logged by %s.", flotilla.current_run().id)
    results.append(await act("again", "second"))
    await asyncio.sleep(MOMENT)
    for key in ("ann", 7):
        await effect.options(name="pay", key=key)(f"pay-{key}")
    return results


@flotilla.step(retry=quick_retry(3))
async def flaky() -> str:
    step = flotilla.current_step()
    await effect(f"flaky-{step.attempt}")
    progress = step.last_progress(int) or 0
    step.heartbeat(progress + 10)
    if step.attempt != 3:
        raise Declined("busy")
    return f"progress {progress}, trace {step.traceparent.split('-')[1] if step.traceparent else 'none'}"


@flotilla.step
def poll() -> str:
    return "pending"


@flotilla.workflow
async def attempts() -> list[str]:
    result = await flaky()
    polled = await flotilla.poll(poll, every=MOMENT, attempts=2, until=lambda state: state == "ready")
    return [result, polled or "never ready"]


@flotilla.step
async def fail(label: str, reason: str | None) -> str:
    await effect(label.format(attempt=flotilla.current_step().attempt))
    raise Declined(reason) if reason else Broken()


@flotilla.step
def huge() -> str:
    return "x" * 100_000


@flotilla.workflow
async def errors() -> list[str]:
    results = []
    try:
        await fail.options(name="typed")("typed", "funds")
    except Declined as error:
        results.append(error.reason)
    try:
        await fail.options(name="untyped")("untyped", None)
    except flotilla.StepFailed as error:
        results.append(f"{error.code}:{error.failure.message if error.failure else ''}")
    exhausted = fail.options(name="exhausted", retry=quick_retry(2))
    results.append(await outcome(exhausted("exhausted-{attempt}", "busy")))
    permanent = fail.options(name="permanent", retry=quick_retry(5, never=(Declined,)))
    results.append(await outcome(permanent("permanent", "stolen")))
    results.append(await outcome(huge()))
    await act("end")
    return results


@flotilla.step
async def hang() -> str:
    await asyncio.sleep(HOUR)
    return "woke"


@flotilla.workflow
async def step_timeouts() -> list[str]:
    policies = {
        "attempt": quick_retry(2, attempt_timeout=MOMENT),
        "heartbeat": quick_retry(1, heartbeat_timeout=MOMENT),
        "total": quick_retry(1, total_timeout=0.5),
    }
    results = [await outcome(hang.options(name=name, retry=retry)()) for name, retry in policies.items()]
    await act("end")
    return results


@flotilla.step(at_most_once=True)
async def charge() -> str:
    await effect("sent")
    await effect("confirmed")
    return "charged"


@flotilla.workflow
async def at_most_once() -> str:
    result = await outcome(charge())
    await act("end")
    return result


@flotilla.workflow
async def recorded_values() -> list[str]:
    now, random, uuid = await flotilla.now(), await flotilla.random(), await flotilla.uuid()
    await act("middle")
    await flotilla.sleep(now + timedelta(seconds=MOMENT), name="until")
    milliseconds = (now - datetime.fromtimestamp(0, UTC)) // timedelta(milliseconds=1)
    return [str(milliseconds), str(random), str(uuid), flotilla.current_run().run_id]


@flotilla.step
async def stream() -> str:
    await effect("stream")
    for token in "ab":
        await flotilla.emit(token, "tokens")
    await flotilla.checkpoint("inner", 1)
    await flotilla.set_attributes({"inner": "yes"})
    return (await flotilla.attributes()).get("stage", "none")


@flotilla.workflow
async def records() -> list[str]:
    before = await flotilla.latest("stage", str)
    await flotilla.checkpoint("stage", "one")
    await flotilla.emit("started")
    await flotilla.set_attributes({"stage": "one", "clerk": None})
    inside = await stream()
    await flotilla.checkpoint("stage", "two")
    await act("end")
    after = await flotilla.latest("stage", str)
    return [before or "none", inside, after or "none", ",".join(sorted(await flotilla.attributes()))]


@flotilla.step
async def store() -> dict[str, Any]:
    await effect("store")
    return await flotilla.current_step().store(bytes(index % 256 for index in range(100_000)))


@flotilla.step
async def load(reference: dict[str, Any]) -> int:
    await effect("load")
    return sum(await flotilla.current_step().load(reference))


@flotilla.workflow
async def payloads() -> int:
    return await load(await store())


@flotilla.step
async def fragile() -> str:
    await effect("fragile")
    if not is_open("repaired"):
        raise Broken
    return "repaired"


@flotilla.workflow
async def repair(wraps_error: bool) -> str:
    await act("before")
    try:
        return await fragile()
    except flotilla.FlotillaError as error:
        if wraps_error:
            raise Declined("wrapped") from error
        raise


@flotilla.workflow
async def patch() -> str:
    is_new = not RUNS_OLD_CODE and await flotilla.patched("change")
    result = await act("new" if is_new else "old")
    await act("end")
    return result


@flotilla.step
def value() -> int:
    return 1


@flotilla.workflow
async def mismatch() -> str:
    await (act("value") if RUNS_OLD_CODE else value())
    return await act("end")
