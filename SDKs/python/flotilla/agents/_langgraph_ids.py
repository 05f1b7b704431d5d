"""Replaces the random IDs of LangChain and LangGraph with ones that hold in a replay and in a fork."""

import asyncio
import functools
import importlib
import uuid
from contextvars import ContextVar
from typing import Any

from langchain_core.messages import BaseMessage
from langgraph.checkpoint.base.id import uuid6

from .._execution import in_workflow
from ._decisions import decisions
from ._replay import count, digest, local, stable_id

#: The content of the message that gets the next ID.
_subject: ContextVar[object] = ContextVar("flotilla.subject", default=None)
#: The messages of the write that gets its IDs.
_written: ContextVar[object] = ContextVar("flotilla.written", default=None)


def is_replayed() -> bool:
    """Whether this is workflow code that a replay repeats. A query handler has no task."""
    return in_workflow() and asyncio.current_task() is not None


def _seeds() -> list[uuid.UUID]:
    """Returns one that differs in a fork, and then the recorded one."""
    return local("seeds", lambda: [stable_id("seed")])


async def record_seed() -> None:
    """Precedes each run of a graph, and each update of its state."""
    if len(seeds := _seeds()) == 1:
        seeds.append(uuid.UUID(await decisions().fixed("message seed", str(seeds[0]))))


def message_id() -> uuid.UUID:
    """Counts only equal messages, so that a deploy or a cache which builds other ones shifts no ID."""
    if not is_replayed():
        return uuid.uuid4()
    kind = f"message {digest(_subject.get())}"
    return uuid.uuid5(_seeds()[-1], f"{kind} {count(kind)}")


def checkpoint_id(*args: Any, **kwargs: Any) -> uuid.UUID:
    """These IDs must increase. Those of tasks and interrupts derive from them."""
    if not is_replayed():
        return uuid6(*args, **kwargs)
    return uuid.UUID(int=count("checkpoint") << 96 | _seeds()[-1].int >> 32)


def _with(variable: ContextVar[object], value: object, function: Any, *args: Any, **kwargs: Any) -> Any:
    token = variable.set(value)
    try:
        return function(*args, **kwargs)
    finally:
        variable.reset(token)


def install() -> None:
    """Tells `message_id` which message it is drawn for."""
    writes = vars(importlib.import_module("langgraph.pregel._messages"))
    build, complete, draw = BaseMessage.__init__, writes["_channel_value_with_message_ids"], writes["_new_id"]

    @functools.wraps(build)
    def build_known(self: BaseMessage, content: Any = None, *args: Any, **kwargs: Any) -> None:
        subject = type(self).__name__, content or kwargs.get("content_blocks")
        _with(_subject, subject, build, self, content, *args, **kwargs)

    def complete_known(spec: object, value: object, *args: Any) -> Any:
        return _with(_written, writes["_unwrap"](value)[1], complete, spec, value, *args)

    def draw_known(input_ids: object = None, index: int = 0) -> Any:
        item = items[index] if isinstance(items := _written.get(), list) else items
        return _with(_subject, getattr(item, "content", item), draw, input_ids, index)

    BaseMessage.__init__ = build_known  # type: ignore[method-assign]
    writes.update(_channel_value_with_message_ids=complete_known, _new_id=draw_known)
