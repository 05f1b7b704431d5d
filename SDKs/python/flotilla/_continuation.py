"""The end of an execution that continues as new."""

from collections.abc import Iterable
from contextvars import ContextVar

from ._loop import Branch

#: Whether the current task runs inside a `shield`, so that the end of the execution waits for it.
is_shielded = ContextVar("flotilla.is_shielded", default=False)


class Continuation:
    """Knows which tasks are already unwinding. Another cancellation would interrupt their cleanup."""

    def __init__(self, branches: Iterable[Branch]) -> None:
        #: The tasks that have called `continue_as_new`.
        self.callers: set[Branch] = set()
        #: Whether one of them has ended, and so has cancelled the function.
        self.ends_main = False
        self._cancellations = {branch: branch.cancelling() for branch in branches}

    def is_unwinding(self, branch: Branch) -> bool:
        """Whether a task is a caller, or was cancelled after the call."""
        return branch in self.callers or branch.cancelling() > self._cancellations.get(branch, 0)
