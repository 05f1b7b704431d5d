"""Keeps the order of a context's changes after an operator's retry.

The calls that waited for a failed call's turn may have run, and their records build on its changes. So the redone call
repeats those changes, takes a turn behind these calls, and then undoes its changes.
"""

from typing import Any

from .._execution import required
from ._context import Changes
from ._context_locks import ContextLock
from ._decisions import decisions
from ._replay import count, local, retried_failures


class Turn:
    """The turn of a call that may change its context, or the state of its graph."""

    def __init__(self, lock: ContextLock, tool: str, identity: str, context: object) -> None:
        self._lock, self._tool, self._context = lock, tool, context
        self._call = f"{identity}:{count(f'turn:{identity}')}"

    async def note_failure(self, changes: Changes) -> None:
        """Follows the failure of the call's step, before the turn ends."""
        if self._lock.has_waiters():
            # `give_way` finds one call for each retry.
            required("a tool").redoes_siblings = False
            await decisions().fixed(_key(required("a tool").time()), [self._call, changes.applied], 0)

    async def give_way(self) -> bool:
        """Precedes the step. Returns whether the call has waited for another turn."""
        known, has_waited = local("overtaken calls", dict[float, Any]), False
        for time in dict.fromkeys(retried_failures()):
            if time not in known:
                known[time] = await decisions().fixed(_key(time), None, 0)
            if known[time] and known[time][0] == self._call:
                (failed := Changes(self._context)).apply(known[time][1])
                applied = Changes(self._context)
                await self._lock.requeue()
                if doubts := failed.undo(applied):
                    required("a tool").doubt(
                        f"tool '{self._tool}' has changed {doubts[0]} of its context before it failed, and later code "
                        "has changed that too; if you accept, the tool runs again, and that change stays, except "
                        "that it is subtracted from a number"
                    )
                has_waited = True
        return has_waited


def _key(time: float) -> str:
    return f"overtaken:{time:.6f}"
