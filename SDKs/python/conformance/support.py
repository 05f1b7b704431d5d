"""What the conformance workflows share. Tests/Conformance/README.md describes the gates and the ledger."""

import asyncio
import json
import os
from collections.abc import Awaitable
from dataclasses import dataclass, replace
from typing import Any

import flotilla

HOUR = 3_600
MOMENT = 0.05
RUNS_OLD_CODE = "FLOTILLA_CONFORMANCE_OLD_CODE" in os.environ

word = flotilla.Signal("word", str)


@flotilla.error
@dataclass
class Declined(Exception):
    """An error that keeps its type and value in the history."""

    reason: str


class Broken(Exception):
    """An error of which only a description is recorded."""

    def __str__(self) -> str:
        return "broken"


def append_to_ledger(order: str, step: str, key: str, token: int) -> None:
    """Appends a line with one write, so that the lines of several processes do not mix."""
    if path := os.environ.get("FLOTILLA_LEDGER"):
        line = json.dumps({"order": order, "step": step, "key": key, "token": token, "process": os.getpid()})
        with open(path, "ab", buffering=0) as ledger:
            ledger.write(f"{line}\n".encode())


def is_open(label: str) -> bool:
    """Whether the driver has opened a gate of this run."""
    gates = os.environ.get("FLOTILLA_CONFORMANCE_GATES")
    return gates is None or os.path.exists(f"{gates}/{flotilla.current_run().id}.{label}")


@flotilla.step
async def effect(label: str) -> None:
    """Waits for a gate, and then appends to the ledger."""
    while not is_open(label):
        await asyncio.sleep(0.01)
    step = flotilla.current_step()
    append_to_ledger(flotilla.current_run().id, label, step.idempotency_key, step.fencing_token)


@flotilla.step
async def _labelled(label: str) -> str:
    await effect(label)
    return label


async def act(name: str, label: str | None = None) -> str:
    """Runs a step that has one effect and returns its label."""
    return await _labelled.options(name=name)(label or name)


async def outcome(call: Awaitable[object]) -> str:
    """Returns a result as text, or describes Flotilla's error."""
    try:
        return str(await call)
    except flotilla.FlotillaError as error:
        return error.code + (f":{error.cause.reason}" if isinstance(error.cause, Declined) else "")
    except TimeoutError:
        return flotilla.TimedOut.code


async def or_none(call: Awaitable[str]) -> str:
    """Returns "none" for a wait that times out."""
    try:
        return await call
    except TimeoutError:
        return "none"


def quick_retry(attempts: int, **changes: Any) -> flotilla.Retry:
    """Returns a retry policy with a backoff of 10 ms and no jitter."""
    return replace(flotilla.Retry(attempts, delay=0.01, factor=1, jitter=0), **changes)
