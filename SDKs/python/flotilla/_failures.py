"""Converts exceptions to and from the errors of the protocol."""

import asyncio
import dataclasses
import inspect
import os
import signal
import traceback
import types
from collections.abc import Iterable, Iterator
from typing import Any

from . import _error_classes as _classes
from ._decoding import DecodingError, parse
from ._encoding import encode, present, warn
from .errors import Failure, FlotillaError, RunCancelled, WorkflowCodeError

BRANCH_CANCELLED = "branchCancelled"
_MESSAGE_MAX = 16_000
_STACK_MAX = 2_000
_STACK_BYTES_MAX = 3_900
_STACK_MESSAGE_MAX = 500
_ORIGIN = "_flotilla_origin"
_CAUSE_OF = "_flotilla_cause_of"
_HIDDEN = "_flotilla_hidden"
_SNAPSHOT = "_flotilla_snapshot"
_REPORTED = "_flotilla_reported"
_REQUEST = "_flotilla_request"
_CODE = "$code"
_BUGS = (NameError, AttributeError, ImportError, TypeError, WorkflowCodeError)
#: The start of the paths of the SDK's own files.
SDK_FOLDER = os.path.dirname(__file__) + os.sep

_by_code = {kind.code: kind for kind in FlotillaError.__subclasses__()}
#: The errors with which Flotilla itself ends an attempt.
_LAST_ATTEMPT = {f"WorkflowError.{code}": _by_code[code] for code in ("stepTimedOut", "unencodable", "resultTooLarge")}


def _text(problem: BaseException) -> str:
    try:
        text = str(problem)
        if not text and not problem.args and dataclasses.is_dataclass(problem):
            # Only positional arguments reach `args`.
            shown = [getattr(problem, field.name, None) for field in dataclasses.fields(problem) if field.repr]
            text = str(Exception(*shown))
    except Exception:
        text = "<str() failed>"
    return text[:_MESSAGE_MAX].encode(errors="backslashreplace").decode()


def describe(problem: BaseException, stack: str | None = None, is_bug: bool = False, has_value: bool = True) -> bytes:
    """Returns the payload for an exception. This never fails."""
    members: dict[str, object] = {"type": _classes.name_of(type(problem)), "message": _text(problem)}
    if stack is not None:
        members["stack"] = stack
    if is_bug:
        members["isBug"] = True
    if isinstance(problem, asyncio.CancelledError):
        members["code"] = BRANCH_CANCELLED
    elif isinstance(problem, FlotillaError) and not _classes.is_registered(problem):
        members["code"] = problem.code
    elif has_value and (value := _classes.value_of(problem, *_causes_of_calls(problem))) is not None:
        members["value"] = value
    return encode(members)


def _causes_of_calls(problem: BaseException) -> list[BaseException]:
    calls = (link for link in _classes.causes(problem) if isinstance(link, FlotillaError))
    return [cause for call in calls if isinstance(cause := getattr(call, "cause", None), BaseException)]


def describe_work(problem: BaseException, has_stack: bool = False) -> bytes:
    """Like `describe`, but keeps the `cause` of a failed call that a step or a query handler passes on."""
    # The engine would cut off the end, which has the innermost frames.
    shown = stack(problem).encode()[-_STACK_BYTES_MAX:].decode(errors="ignore") if has_stack else None
    call = next((link for link in _classes.causes(problem) if isinstance(link, FlotillaError)), None)
    if call is None or call.cause is None or (value := _classes.value_of(problem, call.cause)) is None:
        return describe(problem, shown)
    name = _classes.name_of(type(problem))
    if call is problem and not _classes.is_registered(problem):
        # The engine would drop a value beside a code.
        name, value[_CODE] = f"WorkflowError.{call.code}", call.code
    return encode({"type": name, "message": _text(problem), "value": value} | present(stack=shown))


def exception(members: dict[str, Any]) -> BaseException:
    """Returns the exception for an error of the library, without its `cause` if that does not decode."""
    match members:
        case {"code": "rejected", "failure": {"cause": {"value": dict(value)}}} if _CODE in value:
            # A query handler has passed this error on.
            members = members | {"isOwn": True}
    try:
        return recorded(members)
    except DecodingError:
        return recorded(members | {"failure": members["failure"] | {"cause": None}})


def recorded(members: dict[str, Any]) -> BaseException:
    """Decodes an error that workflow code receives. Raises `DecodingError` if a registered class does not fit."""
    code, failure = members["code"], members.get("failure")
    if code == BRANCH_CANCELLED:
        return asyncio.CancelledError()
    cause, is_wrapped = _classes.restore(failure.get("cause") if failure else None)
    if cause is not None and members.get("isOwn") and not is_wrapped:
        return cause
    message = members["message"]
    match failure:
        case {"message": text, "cause": {"value": dict(value)}} if _CODE in value and members.get("isOwn"):
            code, message = value[_CODE], text
    result = _by_code.get(code, FlotillaError)(message)
    result.code, result.cause, result.has_already_run = code, cause, members.get("hasAlreadyRun", False)
    if failure:
        result.failure = Failure(failure["type"], failure["message"])
        if code == "stepFailed" and (last := _LAST_ATTEMPT.get(failure["type"])):
            result.cause = last(failure["message"])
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


def bug(problem: BaseException | None) -> BaseException | None:
    """Returns an unreported error of workflow code that is nearly always a bug, also from a group or a cause."""
    for leaf in _leaves(problem) if problem is not None else ():
        link: BaseException | None = leaf
        # The limit ends a cycle of causes.
        for _ in range(100):
            if link is None or vars(link).keys() & {_ORIGIN, _REPORTED}:
                break
            if isinstance(link, _BUGS) and not _classes.is_registered(link):
                return link
            link = link.__cause__
    return None


def mark_reported(problem: BaseException | None) -> None:
    """Keeps a bug that an operator has accepted from pausing the run again on its way out."""
    while (leaf := bug(problem)) is not None:
        vars(leaf)[_REPORTED] = True


def as_request(problem: Exception) -> Exception:
    """Marks an exception with which a task asks its framework for something. A deploy may add that."""
    vars(problem)[_REQUEST] = True
    return problem


def is_request(problem: BaseException) -> bool:
    return _REQUEST in vars(problem)


def wrapped_cancellation(problem: BaseException, seen: frozenset[int] = frozenset()) -> RunCancelled | None:
    """Returns the `RunCancelled` that an exception was raised from. In a group, every member must have one."""
    link: BaseException | None = problem
    while link is not None and id(link) not in seen:
        seen |= {id(link)}
        if isinstance(link, RunCancelled):
            return link
        if isinstance(link, BaseExceptionGroup):
            found = [wrapped_cancellation(member, seen) for member in link.exceptions]
            return None if any(each is None for each in found) else found[0]
        link = link.__cause__
    return None


def chain(problem: BaseException) -> Iterator[BaseException]:
    """Yields an exception and all that led to it. The failure of a call does not come from what was being handled."""
    pending: list[BaseException | None] = [problem]
    seen = set()
    while pending:
        if (link := pending.pop()) is None or id(link) in seen:
            continue
        seen.add(id(link))
        yield link
        if _ORIGIN not in vars(link) and not isinstance(link, asyncio.CancelledError):
            pending.append(link.__cause__ or link.__context__)
        if isinstance(link, BaseExceptionGroup):
            pending += reversed(link.exceptions)


def set_origin(problem: BaseException, call: int) -> None:
    """Notes the call that raised an exception, which tells an operator's retry what to redo."""
    vars(problem)[_ORIGIN] = call
    if (carried := _carried(problem)) is not None and carried is not problem:
        vars(carried)[_CAUSE_OF] = call
    vars(problem)[_SNAPSHOT] = _classes.snapshot(carried)


def _carried(problem: BaseException) -> BaseException | None:
    return problem.cause if isinstance(problem, FlotillaError) and type(problem) in _by_code.values() else problem


def needs_new_record(problem: BaseException) -> bool:
    """Whether a handler has changed a call's failure, so that the recorded one cannot stand for it."""
    carried = _carried(problem)
    if _classes.snapshot(carried) == vars(problem).get(_SNAPSHOT):
        return False
    if carried is not problem:
        # The engine would drop a value beside a code.
        warn(f"a change to the cause of a {type(problem).__name__} is not recorded; raise the cause itself")
    return carried is problem


def has_revised_cause(problem: BaseException) -> bool:
    """Whether version 0.2.0 gave the engine another value for an exception that ends a scope."""
    problem = decisive(problem)
    if _ORIGIN in vars(problem):
        return needs_new_record(problem)
    return not _classes.is_registered_itself(problem) and "value" in parse(describe(problem))


def is_recorded_as(problem: BaseException, failure: dict[str, Any]) -> bool:
    """Whether a run's failure has an exception's type and message."""
    recorded = failure["type"], failure["message"]
    return recorded == (_classes.name_of(type(problem)), _text(problem))


def is_expiry(problem: BaseException) -> bool:
    """Whether an exception comes from `asyncio.timeout` or `asyncio.wait_for`."""
    return type(problem) is TimeoutError and isinstance(problem.__cause__, asyncio.CancelledError)


def is_interrupt(problem: BaseException) -> bool:
    """Whether an exception is meant for the process, and only happened to hit the code that was running."""
    if not isinstance(problem, SystemExit):
        return isinstance(problem, KeyboardInterrupt)
    # A handler may have uninstalled itself.
    frames = (frame for frame, _ in traceback.walk_tb(problem.__traceback__) if frame.f_back is not None)
    return is_from_signal_handler(problem) or any(map(is_signal_handler, frames))


def is_signal_handler(frame: types.FrameType) -> bool:
    """A handler runs between any two instructions, and gets the frame that it has interrupted."""
    code = frame.f_code
    count = code.co_argcount + code.co_kwonlyargcount + bool(code.co_flags & inspect.CO_VARARGS)
    arguments = [frame.f_locals.get(name) for name in code.co_varnames[:count]]
    return any(each is frame.f_back for item in arguments for each in (item if type(item) is tuple else [item]))


def is_from_signal_handler(problem: BaseException) -> bool:
    """Whether a signal handler has raised an exception."""
    if _ORIGIN in vars(problem) or isinstance(problem, asyncio.CancelledError):
        return False
    return has_signal_handler(frame.f_code for frame, _ in traceback.walk_tb(problem.__traceback__))


def has_signal_handler(stack: Iterable[types.CodeType]) -> bool:
    """Whether one of these functions is installed as a signal handler."""
    handlers = [signal.getsignal(number) for number in signal.Signals]
    codes = {getattr(getattr(each, "func", each), "__code__", None) for each in handlers}
    return not codes.isdisjoint(stack)


def origin(problem: BaseException, last_expired: int) -> tuple[int, bool]:
    """Returns the call whose failure led to an exception, or 0, and whether the exception is that failure."""
    link: BaseException | None = problem
    seen = set()
    while link is not None and id(link) not in seen:
        seen.add(id(link))
        link = decisive(link)
        if call := vars(link).get(_ORIGIN):
            return call, link is problem
        if call := vars(link).get(_CAUSE_OF):
            return call, False
        if is_expiry(link):
            return last_expired, False
        link = link.__cause__ or link.__context__
    return 0, False


def origins(problem: BaseException) -> list[int]:
    """Returns the failed calls behind an exception, or behind the members of a group."""
    return [call for leaf in _leaves(problem) if (call := origin(leaf, 0)[0])]


def hide(problem: BaseException, calls: list[int]) -> None:
    """Notes further failed calls that no code has handled, because this exception has come out in their place."""
    if calls:
        vars(problem)[_HIDDEN] = [*vars(problem).get(_HIDDEN, ()), *calls]


def hidden(problem: BaseException) -> list[int]:
    """Returns those of an exception, and of the ones that it passes on."""
    return [call for link in chain(problem) for call in vars(link).get(_HIDDEN, ())]


def make_printable(problem: BaseException) -> None:
    """Keeps `traceback` from asking an exception's `__getattr__` for its notes, which may raise anything."""
    for link in chain(problem):
        if hasattr(type(link), "__getattr__"):
            vars(link).setdefault("__notes__", [])


def trace(problem: BaseException) -> str:
    """Returns an exception's traceback as text, which keeps no frames alive."""
    return "".join(traceback.format_exception(problem)).rstrip()[-_MESSAGE_MAX:]


def stack(problem: BaseException) -> str:
    """Returns a short traceback: the innermost frames that are not the SDK's, and the start of the message."""
    header = "Traceback (most recent call last):\n"
    text = f"{type(problem).__name__}: {_text(problem)}"[:_STACK_MESSAGE_MAX]
    entries = [each for each in traceback.extract_tb(problem.__traceback__) if not each.filename.startswith(SDK_FOLDER)]
    for index, entry in enumerate(reversed(traceback.format_list(entries))):
        shown, room = entry.encode(errors="backslashreplace").decode(), _STACK_MAX - len(header) - len(text)
        if index and len(shown) > room:
            break
        text = shown[: room - 1].rstrip("\n") + "\n" + text
    return header + text


def summary(problem: BaseException) -> str:
    """Returns an exception and the innermost place of its traceback. The first line is as the engine words it."""
    entries = [each for each in traceback.extract_tb(problem.__traceback__) if not each.filename.startswith(SDK_FOLDER)]
    place = f"\nat {entries[-1].filename}:{entries[-1].lineno} in {entries[-1].name}" if entries else ""
    return f"{type(problem).__name__}: {_text(problem)}{place}"


def add_note(problem: BaseException, note: str) -> None:
    """Like `add_note`, but also for a frozen dataclass."""
    vars(problem).setdefault("__notes__", []).append(note)
