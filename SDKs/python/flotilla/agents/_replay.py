"""State and IDs that each execution of a workflow rebuilds, in the same order."""

import asyncio
import hashlib
import itertools
import json
import uuid
from collections.abc import Callable
from typing import TypeVar

from pydantic_core import to_jsonable_python

from .._encoding import warn
from .._execution import required

T = TypeVar("T")

#: Other code may keep the loop busy while a task waits for it to become idle.
YIELDS_MAX = 1_000


def local(key: object, create: Callable[[], T]) -> T:
    """Returns the running execution's value for a key."""
    execution = required("an agent's state")
    if (values := execution.agent_state) is None:
        values = execution.agent_state = {}
    if key not in values:
        values[key] = create()
    value: T = values[key]
    return value


def count(kind: str) -> int:
    """Returns how many IDs of a kind the execution has drawn before."""
    return next(local(kind, itertools.count))


def retried_failures() -> list[float]:
    """Returns the times of the failures that operators have retried, in the order of those retries."""
    return [each / 1e9 for each in required("an agent").facts.get("retriedFailures", ())]


def is_undone(time: float, retries: int) -> bool:
    """Whether a retry has undone a failure before a record, which was made at that time and after so many retries."""
    return any(each <= time for each in retried_failures()[retries:])


def warn_of_run(id: str, event: str) -> None:
    """Logs what an operator may have to check in each run. A hint about the code appears only once."""
    warn(f"in run {id!r}, {event}")


async def settled() -> None:
    """Returns when all other tasks of the execution wait."""
    for _ in range(YIELDS_MAX):
        if not required("a tool")._ready:
            return
        await asyncio.sleep(0)


def stable_id(kind: str) -> uuid.UUID:
    """Returns a unique ID without a record, for frameworks that cannot await one."""
    info = required("an agent's ID").info
    return uuid.uuid5(uuid.NAMESPACE_OID, f"{info.id}/{info.run_id}/{info.execution}/{kind}/{count(kind)}")


def digest(value: object) -> str:
    """Identifies a call by all of a value. A step's fingerprint only samples a large one."""
    plain = to_jsonable_python(value, bytes_mode="base64", fallback=lambda each: type(each).__name__)
    return hashlib.sha256(json.dumps(plain, sort_keys=True).encode()).hexdigest()[:16]
