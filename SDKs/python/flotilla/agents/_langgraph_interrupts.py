"""Records the IDs of interrupts. They derive from step numbers, which shift if a deploy adds a node or middleware."""

from collections.abc import Iterable

from ._calls import refuse
from ._decisions import decisions
from ._replay import local


class InterruptIDs:
    """The IDs of one execution, and those that the first execution had in their place."""

    def __init__(self) -> None:
        self._own: set[str] = set()
        self._first: set[str] = set()
        self._unrecorded: list[str] = []

    def note(self, ids: Iterable[str]) -> None:
        """Takes the IDs of a node's interrupts."""
        new = [each for each in ids if each not in self._own]
        self._own.update(new)
        self._unrecorded += new

    async def record(self) -> None:
        """Precedes each output of a graph, which may show an ID to a user."""
        while self._unrecorded:
            self._first.add(await decisions().fixed("interrupt", self._unrecorded.pop(0)))

    def check(self, answered: Iterable[str]) -> None:
        """LangGraph would drop an answer to an ID that it does not know."""
        for each in answered:
            if each in self._first and each not in self._own:
                refuse(f"a deploy has changed the ID of interrupt '{each}'; finish this run on the former code")


def interrupt_ids() -> InterruptIDs:
    """Returns those of the running execution."""
    return local("interrupt IDs", InterruptIDs)
