"""Converts exceptions to and from the errors of the protocol."""

import asyncio
import contextlib
import dataclasses
import signal
import traceback
from collections.abc import Callable, Iterator
from typing import Any, TypeVar, overload

from ._decoding import convert, decoder, parse
from ._encoding import encode
from .errors import Failure, FlotillaError, RunCancelled

E = TypeVar("E", bound=type[Exception])

BRANCH_CANCELLED = "branchCancelled"
_MESSAGE_MAX = 16_000
_ORIGIN = "_flotilla_origin"

_by_code = {kind.code: kind for kind in FlotillaError.__subclasses__()}
_by_name: dict[str, type[Exception]] = {}
_names: dict[type[BaseException], str] = {}


@overload
def error(kind: E, /, *, name: str | None = None) -> E: ...
@overload
def error(*, name: str) -> Callable[[E], E]: ...
def error(kind: E | None = None, /, *, name: str | None = None) -> E | Callable[[E], E]:
    """Registers an exception class, so that it can be restored from a history.

    A step without a retry policy then raises it as itself. Elsewhere it is the `cause` of a `FlotillaError`.
    The fields of a dataclass are recorded. For other classes, `args` and the public attributes are recorded as JSON.
    """

    def register(kind: E) -> E:
        label = name or kind.__name__
        known = _by_name.get(label, kind)
        if (known.__module__, known.__qualname__) != (kind.__module__, kind.__qualname__):
            raise ValueError(f"{known!r} is already registered as {label!r}; pass another name")
        _by_name[label], _names[kind] = kind, label
        return kind

    return register if kind is None else register(kind)


def _text(problem: BaseException) -> str:
    try:
        text = str(problem)
    except Exception:
        text = "<str() failed>"
    return text[:_MESSAGE_MAX].encode(errors="backslashreplace").decode()


def describe(problem: BaseException) -> bytes:
    """Returns the payload for an exception. This never fails."""
    kind = type(problem)
    members: dict[str, object] = {"type": _names.get(kind, kind.__name__), "message": _text(problem)}
    if isinstance(problem, asyncio.CancelledError):
        members["code"] = BRANCH_CANCELLED
    elif kind in _names:
        value: object = problem
        if not dataclasses.is_dataclass(kind):
            value = {name: item for name, item in vars(problem).items() if name[0] != "_"} | {"args": problem.args}
        # Without its value, the error is still recorded by type and message.
        with contextlib.suppress(FlotillaError):
            return encode(members | {"value": value})
    elif isinstance(problem, FlotillaError):
        members["code"] = problem.code
    return encode(members)


def _restore(cause: dict[str, Any] | None) -> BaseException | None:
    if cause is None or (kind := _by_name.get(cause["type"])) is None:
        return None
    try:
        if dataclasses.is_dataclass(kind):
            record: Exception = convert(decoder(kind), cause["value"])
            record.args = record.args or tuple(getattr(record, field.name) for field in dataclasses.fields(kind))
            return record
        # The parameters of __init__ often differ from `args`.
        restored, members = kind.__new__(kind), dict(cause["value"])
        restored.args = tuple(members.pop("args", ()))
        vars(restored).update(members)
        return restored
    except (ValueError, TypeError):
        # The class has changed since the error was recorded.
        return None


def exception(members: dict[str, Any]) -> BaseException:
    """Returns the exception for an error of the library."""
    code, failure = members["code"], members.get("failure")
    if code == BRANCH_CANCELLED:
        return asyncio.CancelledError()
    cause = _restore(failure.get("cause")) if failure else None
    if cause is not None and members.get("isOwn"):
        return cause
    result = _by_code.get(code, FlotillaError)(members["message"])
    result.code, result.cause, result.has_already_run = code, cause, members.get("hasAlreadyRun", False)
    if failure:
        result.failure = Failure(failure["type"], failure["message"])
    return result


def from_payload(payload: bytes) -> BaseException:
    """Returns the exception in a frame's payload."""
    return exception(parse(payload))


def _leaves(problem: BaseException) -> Iterator[BaseException]:
    if isinstance(problem, BaseExceptionGroup):
        for member in problem.exceptions:
            yield from _leaves(member)
    else:
        yield problem


def decisive(problem: BaseException) -> BaseException:
    """Returns what stands for an exception group in the history: its first failure, or else the cancellation."""
    return min(_leaves(problem), key=lambda leaf: isinstance(leaf, RunCancelled))


def set_origin(problem: BaseException, call: int) -> None:
    """Notes the call that raised an exception, which tells an operator's retry what to redo."""
    vars(problem)[_ORIGIN] = call


def is_expiry(problem: BaseException) -> bool:
    """Whether an exception comes from `asyncio.timeout` or `asyncio.wait_for`."""
    return type(problem) is TimeoutError and isinstance(problem.__cause__, asyncio.CancelledError)


def is_interrupt(problem: BaseException) -> bool:
    """Whether an exception is meant for the process, and only happened to hit the code that was running."""
    if not isinstance(problem, SystemExit):
        return isinstance(problem, KeyboardInterrupt)
    handlers = {getattr(signal.getsignal(number), "__code__", None) for number in signal.Signals}
    return any(frame.f_code in handlers for frame, _ in traceback.walk_tb(problem.__traceback__))


def origin(problem: BaseException, last_expired: int) -> tuple[int, bool]:
    """Returns the call whose failure led to an exception, or 0, and whether the exception is that failure."""
    link: BaseException | None = problem
    seen = set()
    while link is not None and id(link) not in seen:
        seen.add(id(link))
        link = decisive(link)
        if call := vars(link).get(_ORIGIN):
            return call, link is problem
        if is_expiry(link):
            return last_expired, False
        link = link.__cause__ or link.__context__
    return 0, False


def trace(problem: BaseException) -> str:
    """Returns an exception's traceback as text, which keeps no frames alive."""
    return "".join(traceback.format_exception(problem)).rstrip()[-_MESSAGE_MAX:]


def add_note(problem: BaseException, note: str) -> None:
    """Like `add_note`, but also for a frozen dataclass."""
    vars(problem).setdefault("__notes__", []).append(note)
