"""The events of all adapters, and the batching of tokens."""

import asyncio
import contextlib
import copy
import json
import math
from collections.abc import AsyncIterator, Callable, Iterator
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any, Literal

from .._differences import walk
from .._encoding import warn
from .._records import Stream
from ._aliases import fill, parts_of

_BATCH_SECONDS = 0.1
#: Whether this is an inline tool whose data readers must not see. Its delegates would show them.
is_muted = ContextVar("flotilla.is_muted", default=False)
_BATCH_MAX = 8_000


@dataclass(frozen=True)
class Text:
    """A piece of a model's answer."""

    text: str
    type: Literal["text"] = "text"


@dataclass(frozen=True)
class ToolCall:
    """A tool has started."""

    call_id: str
    name: str
    arguments: Any
    type: Literal["tool_call"] = "tool_call"


@dataclass(frozen=True)
class ToolResult:
    """A tool has ended."""

    call_id: str
    name: str
    #: The start of the result as text, or the class of the exception.
    result: str
    is_error: bool = False
    type: Literal["tool_result"] = "tool_result"


@dataclass(frozen=True)
class ApprovalRequest:
    """A tool call waits for `answer`."""

    #: The ID for `answer`. It is no secret.
    id: str
    call_id: str
    name: str
    arguments: Any
    #: The awakeable's token, which is masked for readers.
    token: str = field(repr=False)
    type: Literal["approval_request"] = "approval_request"


@dataclass(frozen=True)
class ApprovalAnswer:
    """A request was answered, or has expired. It is true if the call was approved."""

    id: str
    approved: bool
    #: The reason for a denial, which the model receives.
    reason: str
    type: Literal["approval_answer"] = "approval_answer"

    def __bool__(self) -> bool:
        return self.approved


Event = Text | ToolCall | ToolResult | ApprovalRequest | ApprovalAnswer

#: The stream of a run's agents.
events: Stream[Event] = Stream("agent", Event)


def _joined(text: str) -> str:
    units = text.encode("utf-16", "surrogatepass")
    try:
        return units.decode("utf-16")
    except UnicodeDecodeError:
        warn("a model or a tool has returned text with a lone surrogate, which is recorded as U+FFFD")
        return units.decode("utf-16", "replace")


def well_formed(plain: Any) -> Any:
    """Joins the surrogates in JSON, since some servers split an emoji across chunks. A lone one becomes U+FFFD."""
    if isinstance(plain, str):
        return plain if plain.isascii() else _joined(plain)
    if isinstance(plain, dict):
        return {well_formed(key): well_formed(item) for key, item in plain.items()}
    return [*map(well_formed, plain)] if isinstance(plain, list) else plain


def without_iterators(value: object) -> object:
    """Names each iterator or file in a value, which its conversion to JSON would use up."""
    if isinstance(value, Iterator):
        return type(value).__name__
    if (parts := parts_of(value)) and any(isinstance(part, Iterator) for _, part in walk(value)):
        parts = {key: without_iterators(item) for key, item in parts.items()}
        return fill(copy.copy(value), parts, value)
    return value


def with_sorted_sets(value: object) -> object:
    """Turns the sets in dicts, lists and tuples into lists, whose order is the same in each process."""
    if isinstance(value, set | frozenset):
        return sorted(map(with_sorted_sets, value), key=repr)
    if type(value) is dict:
        return {key: with_sorted_sets(item) for key, item in value.items()}
    return [*map(with_sorted_sets, value)] if isinstance(value, list | tuple) else value


def has_large_number(plain: object) -> bool:
    """Whether parsed JSON has a number that the engine refuses to record."""
    if isinstance(plain, dict | list):
        return any(map(has_large_number, plain.values() if isinstance(plain, dict) else plain))
    if isinstance(plain, float):
        return not math.isfinite(plain)
    return isinstance(plain, int) and not -(2**63) <= plain < 2**64


def recordable(plain: Any) -> Any:
    """Turns the numbers that the engine refuses into text."""
    if not has_large_number(plain):
        return plain
    if isinstance(plain, dict):
        return {key: recordable(item) for key, item in plain.items()}
    return [*map(recordable, plain)] if isinstance(plain, list) else json.dumps(plain)


@contextlib.contextmanager
def muting(mutes: bool) -> Iterator[None]:
    """Sets `is_muted` for a block, if asked to."""
    outer = is_muted.get()
    is_muted.set(outer or mutes)
    try:
        yield
    finally:
        is_muted.set(outer)


async def emit_text(text: str) -> None:
    """Emits text in events of a bounded size, unless readers must not see it."""
    for start in () if is_muted.get() else range(0, len(text), _BATCH_MAX):
        await events.emit(Text(text[start : start + _BATCH_MAX]))


@contextlib.asynccontextmanager
async def text_writer() -> AsyncIterator[Callable[[str], None]]:
    """In a step: yields a function that takes tokens. It emits the first at once, and then ten batches a second."""
    pending: list[str] = []
    has_news, is_closed = asyncio.Event(), asyncio.Event()

    def write(token: str) -> None:
        if token:
            pending.append(token)
            has_news.set()

    async def send() -> None:
        while pending or not is_closed.is_set():
            await has_news.wait()
            has_news.clear()
            text = "".join(pending)
            pending.clear()
            if "\ud800" <= text[-1:] <= "\udbff" and not is_closed.is_set():
                text, pending[:] = text[:-1], text[-1]
            await emit_text(well_formed(text))
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_BATCH_SECONDS):
                    await is_closed.wait()

    sender = asyncio.create_task(send())
    try:
        yield write
        is_closed.set()
        has_news.set()
        await sender
    finally:
        sender.cancel()
        await asyncio.gather(sender, return_exceptions=True)
