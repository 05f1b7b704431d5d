"""Lets running steps end before the program's exit handlers close what they use.

The node cannot simply close first, because such a handler may still call it.
"""

import asyncio
import re
from typing import TYPE_CHECKING

from . import _attempts

if TYPE_CHECKING:
    from ._host import Host

#: A handler may wait for a step without calling the node, and must not wait forever.
HOLD_SECONDS = 10.0
# For a step that ends only when a handler tells it to.
_EXTRA_SECONDS = 1.0
_UNITS = {"ms": 0.001, "s": 1, "m": 60, "h": 3600, "d": 86_400, "w": 604_800}


def grace_seconds(settings: dict[str, object]) -> float:
    """Returns the grace period of a node whose settings the library has accepted."""
    text = str(settings.get("step-grace-period", "10s")).lower()
    return sum(float(number) * _UNITS[unit] for number, unit in re.findall(r"([\d.]+)([a-z]+)", text))


class ExitHold:
    """Keeps new attempts from starting. Its methods run on the host's loop."""

    def __init__(self, host: "Host") -> None:
        self.is_active = False
        self._host = host
        self._held: list[_attempts.Attempt] = []
        self._seconds_left: float | None = None

    def admit(self, attempt: _attempts.Attempt) -> None:
        """Starts an attempt, or holds it back."""
        if not self.is_active:
            attempt.begin()
        elif not attempt.decline():
            self._host.works[attempt.number] = attempt
            self._held.append(attempt)
            attempt.set_queued(True)

    async def drain(self, grace: float) -> None:
        """Begins the hold, and waits for the running attempts."""
        host, began = self._host, self._host.loop.time()
        self.is_active = not host.is_stopping
        host.threads.set_paused(self.is_active)
        while host.failure is None and any(work.is_attempt and not work._is_queued for work in host.works.values()):
            if (waited := host.loop.time() - began) > _EXTRA_SECONDS:
                self._seconds_left = grace - waited + _EXTRA_SECONDS
            if waited >= grace:
                break
            await asyncio.sleep(0.01)

    def release(self) -> None:
        """Starts the held attempts, or hands them over if the host is closing."""
        # An attempt that was sent before the library saw the stop is handed over too.
        self.is_active &= self._host.is_stopping
        held, self._held = self._held, []
        self._host.threads.set_paused(False)
        for attempt in held:
            if not attempt.is_answered and not attempt.decline():
                attempt.set_queued(False)
                attempt.begin()

    def did_begin_stop(self) -> None:
        """Cuts the library's grace period short by what the steps have had."""
        self.release()
        if self._seconds_left is not None:
            self._host.loop.call_later(self._seconds_left, self._give_up)

    def _give_up(self) -> None:
        for work in list(self._host.works.values()):
            if work.is_attempt and not work.decline(has_started=True):
                # The library would record any answer of this attempt.
                self._host.close()
