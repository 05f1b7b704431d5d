"""Notices reordered customers whose objects differ only in an ID that a method may assign.

A fingerprint cannot hold such an ID, because a replay does not restore it. So each object's first value is recorded.
"""

from collections.abc import Awaitable, Callable
from typing import Any, NamedTuple

from .._encoding import warn
from .._execution import required
from ._decisions import decisions
from ._replay import digest, local


class ChangingID(NamedTuple):
    """A member of an object without JSON."""

    holder: object
    path: str
    value: object


async def checking_order(step: str, ids: list[ChangingID], call: str, start: Callable[[], Awaitable[Any]]) -> Any:
    """Starts a step that reads those IDs. `call` is the digest of its arguments and of its other IDs."""
    for holder, path, value in ids:
        key = f"ID:{digest([step, path])}"
        # The entries keep the holders alive, so that their identities stay unique.
        if id(holder) in (seen := local(("holders", key), dict[int, object])):
            continue
        seen[id(holder)] = holder
        own, displaced = digest(value), local(("displaced", key), set[tuple[str, str]])
        # The last member tells a new record from that of an unchanged object with an equal ID.
        first = await decisions().fixed(key, [own, call, (own, call) in displaced], len(seen) - 1)
        recorded, recorded_call, was_displaced = first
        if (own, call) in displaced and (recorded != own or was_displaced):
            required("a step").doubt(
                f"step '{step}' reads {path!r} of objects that were recorded in another order, so one customer may get "
                "the results of another; that is right only if a step has changed those IDs"
            )
        if recorded != own and recorded_call == call:
            displaced.add((recorded, call))
            warn(
                f"step '{step}' reads {path!r}, which had another value when it was recorded; "
                "that suits an object that a step has changed, but not a loop that has reached another customer"
            )
    return await start()
