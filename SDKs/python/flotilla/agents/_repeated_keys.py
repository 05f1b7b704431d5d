"""Keeps the idempotency key of a failed tool call that its framework repeats. Each repeat is a new step."""

import contextlib
from collections.abc import Iterator
from contextvars import ContextVar
from typing import NamedTuple

from .. import _attempts
from .._encoding import warn
from .._error_classes import causes
from ._errors import CallFailed
from ._replay import local


class DirectCall(NamedTuple):
    """A call that no model has made. An equal one repeats it only in another attempt of a node or a chain."""

    identity: object
    attempts: object


direct_call: ContextVar[DirectCall | None] = ContextVar("flotilla.direct_call", default=None)


def own_part() -> str:
    """In a tool's step: returns its key without the run, which a fork replaces."""
    attempt = _attempts.current.get()
    _, mark, rest = (attempt.key.decode() if attempt else "").rpartition("/tool:")
    return mark and mark + rest


class Repeats:
    """One step of a call. The same call of another agent, or of later workflow code, has its own key."""

    def __init__(self, tool: str, identity: object, agent: object) -> None:
        direct = direct_call.get() or DirectCall(identity, None)
        identity, self._attempts = direct.identity, direct.attempts
        self._tool, self._has_agent = tool, agent is not None
        #: The attempts and the keys of the failures that nothing has repeated.
        self._failed = local("failed keys", dict[object, list[tuple[object, str]]])
        self._call = agent, tool, identity
        #: It is empty if the earlier failure has not recorded it.
        self._part: str | None = None
        for failure in self._failed.get(self._call, ()):
            if self._attempts is None or failure[0] != self._attempts:
                self._part = failure[1]
                self._failed[self._call].remove(failure)
                break

    def inherit_key(self) -> None:
        """In the step: precedes the tool."""
        attempt = _attempts.current.get()
        assert attempt is not None
        check = attempt.check_key

        def check_and_warn() -> None:
            if check is not None:
                check()
            warn(
                f"a framework repeats tool '{self._tool}' with another idempotency key, after a timeout or a "
                "registered error; give the tool a retry of its own, or derive the key from the call's ID"
            )

        if self._part:
            attempt.key = attempt.key.removesuffix(own_part().encode()) + self._part.encode()
        elif self._part is not None:
            attempt.check_key = check_and_warn

    @contextlib.contextmanager
    def noting_failure(self) -> Iterator[None]:
        """Encloses the step."""
        try:
            yield
        except BaseException as problem:
            links = [each for link in causes(problem) for each in (link, getattr(link, "cause", None))]
            if self._has_agent:
                parts = (each.key for each in links if isinstance(each, CallFailed))
                self._failed.setdefault(self._call, []).append((self._attempts, self._part or next(parts, "")))
            raise
