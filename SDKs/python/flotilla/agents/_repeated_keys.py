"""Keeps the idempotency key of a failed tool call or step that a framework repeats. Each repeat is a new step."""

import contextlib
import dataclasses
from collections.abc import Iterator
from contextvars import ContextVar
from typing import NamedTuple

from .. import _attempts, _failures
from .._encoding import warn
from .._error_classes import causes
from .._execution import required
from .._loop import Scope
from ._decisions import decisions, starting_call
from ._errors import CallFailed
from ._replay import count, digest, local

#: A call's node and the chains around it, each with the number of its attempt.
_Attempts = tuple[tuple[object, int], ...]
_NUMBERS = "_flotilla_failed_calls"


class DirectCall(NamedTuple):
    """A call that no model has made. An equal one repeats it only in a later attempt of a node or a chain."""

    identity: object
    #: That of its node, or None.
    task: object
    attempts: _Attempts


@dataclasses.dataclass(eq=False)
class _Failure:
    call: object
    attempts: _Attempts
    #: The name of the record that may hold the key, and which use of that name it is.
    record: tuple[str, int]
    #: It is empty if the failure has not recorded it.
    key: str
    #: It is empty unless this execution has run the step.
    seen_key: str
    #: Its error has this too. A reference would keep that error's frames alive.
    number: int
    scope: Scope | None
    #: Whether another call of the same attempt has started after it.
    is_followed: bool = False

    def may_be_undone(self) -> bool:
        """A receiver would drop the repeat of a call that cleanup has undone."""
        scope = self.scope
        while scope is not None and not (scope.kind == "failing saga" and scope.has_undos):
            scope = scope.outer
        return self.number in _cleaned_up() or scope is not None

    async def record_key(self) -> None:
        """Keeps that of an attempt which has ended without recording it, as by a timeout."""
        if not self.key:
            self.key = await decisions().fixed(self.record[0], self.seen_key, self.record[1])


def _recent_failures() -> list[_Failure]:
    return local("recent failures", list)


def _unfollowed() -> dict[object, list[_Failure]]:
    return local("latest failures", dict)


def _cleaned_up() -> set[int]:
    return local("failures with cleanup", set)


def note_cleanup(handled: BaseException) -> None:
    """Precedes a step that workflow code calls while it handles an error."""
    _cleaned_up().update(number for each in _failures.chain(handled) for number in vars(each).get(_NUMBERS, ()))


async def record_keys() -> None:
    """Precedes the backoff of a retry, during which the run may be evicted."""
    while failures := _recent_failures():
        await failures.pop().record_key()


direct_call: ContextVar[DirectCall | None] = ContextVar("flotilla.direct_call", default=None)


def own_part() -> str:
    """In a step: returns its key without the run, which a fork replaces."""
    attempt = _attempts.current.get()
    return attempt.key.decode().partition("/")[2] if attempt else ""


def _is_retried(failed: _Attempts, own: _Attempts) -> bool:
    """Whether a node or a chain around both calls has started over between them."""
    differences = (pair for pair in zip(failed, own, strict=False) if pair[0] != pair[1])
    return next((old[0] is new[0] and old[1] < new[1] for old, new in differences), False)


class Repeats:
    """One step of a call."""

    def __init__(self, kind: str, name: str, arguments: str, agent: object, direct: DirectCall | None) -> None:
        self._kind, self._name, self._attempts = kind, name, direct.attempts if direct else ()
        self._call = (agent, direct.identity, direct.task) if direct else starting_call.get()
        #: Stands for the present attempt of the call's node or chain.
        self._run = (direct.task, self._attempts) if direct else None
        for each in _unfollowed().pop(self._run, ()) if direct else ():
            each.is_followed = True
        #: Those with equal arguments that nothing has repeated.
        self._failures = local("failed calls", dict[object, list[_Failure]])
        self._group = kind, name, arguments
        failures = self._failures.get(self._group, [])
        earlier = [
            each
            for each in failures
            if each.call == self._call and (not direct or _is_retried(each.attempts, self._attempts))
        ]
        # A chain repeats its latest call, and a node starts with its first.
        in_chain = [each for each in earlier if each.attempts[:1] == self._attempts[:1]]
        if repeated := next(iter(in_chain[-1:] + earlier), None):
            failures.remove(repeated)
        self._may_repeat = bool(repeated or (direct and failures))
        self._repeated = repeated = None if repeated and repeated.may_be_undone() else repeated
        self._key, self._seen_key = repeated.key if repeated else "", ""

    async def find_key(self) -> None:
        """Precedes the step."""
        if (failure := self._repeated) is not None:
            await failure.record_key()
            self._key = failure.key

    def inherit_key(self) -> None:
        """In the step: precedes the function."""
        attempt = _attempts.current.get()
        assert attempt is not None
        check = attempt.check_key

        def check_and_warn() -> None:
            if check is not None:
                check()
            warn(f"{self._kind} '{self._name}' has failed, and {doubt}")

        if self._key:
            attempt.key = attempt.key.partition(b"/")[0] + b"/" + self._key.encode()
            doubt = (
                "its retry keeps its idempotency key, although another call has followed; "
                "if that has undone its effect, make that call in an except block or a saga"
            )
        else:
            doubt = (
                "an equal call runs with another idempotency key; "
                f"if that is a retry, give the {self._kind} a retry of its own, or pass it a key"
            )
        if (self._repeated and self._repeated.is_followed) if self._key else self._may_repeat:
            attempt.check_key = check_and_warn
        self._seen_key = own_part()

    @contextlib.contextmanager
    def noting_failure(self) -> Iterator[None]:
        """Encloses the step."""
        execution = required("a tool")
        scope = execution.branch().scope
        try:
            yield
        except BaseException as problem:
            links = [each for link in causes(problem) for each in (link, getattr(link, "cause", None))]
            key = self._key or next((each.key for each in links if isinstance(each, CallFailed)), "")
            seen = self._seen_key or (self._repeated.seen_key if self._repeated else "")
            if not execution.is_over:
                record = f"key:{digest([self._group, execution.time()])}"
                failure = _Failure(
                    self._call, self._attempts, (record, count(record)), key, seen, count("failure"), scope
                )
                vars(problem).setdefault(_NUMBERS, []).append(failure.number)
                self._failures.setdefault(self._group, []).append(failure)
                _recent_failures().append(failure)
                if self._kind == "step":
                    _unfollowed().setdefault(self._run, []).append(failure)
            raise
