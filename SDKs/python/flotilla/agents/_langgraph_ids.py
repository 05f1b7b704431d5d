"""Replaces the random IDs of LangChain and LangGraph with ones that hold in a replay and in a fork."""

import asyncio
import functools
import importlib
import re
import uuid
import weakref
from collections.abc import Iterator
from contextvars import ContextVar
from typing import Any

from langchain_core.messages import BaseMessage
from langgraph.checkpoint.base.id import uuid6

from .._execution import in_workflow, required
from ._aliases import parts_of
from ._decisions import decisions
from ._replay import count, digest, local, stable_id

#: The content of the message that gets the next ID.
_subject: ContextVar[object] = ContextVar("flotilla.subject", default=None)
#: The messages of the write that gets its IDs.
_written: ContextVar[object] = ContextVar("flotilla.written", default=None)
#: Stands for the nodes that have led to the checkpoint which gets the next ID.
_path: ContextVar[object] = ContextVar("flotilla.path", default="")
#: The messages that have got an ID in a workflow. A cached one keeps that in later executions.
_stamped = weakref.WeakValueDictionary[int, BaseMessage]()

#: The ID of a message starts with so many digits of the seed, and that of a checkpoint ends with those of its path.
_SEED_DIGITS, _PATH_DIGITS = 8, 12
_DEPTH_MAX = 8
_ID = re.compile("(lc_)?[0-9a-f-]{36}")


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
    seed = _seeds()[-1]
    id = uuid.UUID(seed.hex[:_SEED_DIGITS] + uuid.uuid5(seed, f"{kind} {count(kind)}").hex[_SEED_DIGITS:])
    _known_ids().add(str(id))
    return id


def _known_ids() -> set[str]:
    return local("message IDs", set)


def _bare(id: object) -> str:
    return str(id).removeprefix("lc_")


def _own_ids_in(value: object, prefix: str, seen: set[int], depth: int = 0) -> Iterator[str]:
    if isinstance(value, BaseMessage):
        value = None if _stamped.get(id(value)) is value else value.id
    if isinstance(value, str) and _ID.fullmatch(value) and _bare(value).startswith(prefix):
        yield _bare(value)
    elif depth < _DEPTH_MAX and id(value) not in seen and not isinstance(value, type) and (parts := parts_of(value)):
        seen.add(id(value))
        for each in parts.values():
            yield from _own_ids_in(each, prefix, seen, depth + 1)


def check_message_ids(given: object, is_new_thread: bool) -> None:
    """LangGraph would append a message with an ID that earlier code has drawn, instead of replacing its own."""
    unknown = set(_own_ids_in(given, _seeds()[-1].hex[:_SEED_DIGITS], set())) - _known_ids()
    _known_ids().update(unknown)
    if unknown and not is_new_thread:
        required("a graph").doubt(
            f"no message has the ID '{min(unknown)}' any more, because a deploy, a clock or a random value has changed "
            "its text, so an edit would add a message; roll back, and give such messages IDs of your own"
        )


def checkpoint_id(*args: Any, **kwargs: Any) -> uuid.UUID:
    """These IDs must increase. With its path, one that a client has kept cannot name another checkpoint."""
    if not is_replayed():
        return uuid6(*args, **kwargs)
    return uuid.UUID(f"{count('checkpoint'):08x}{_seeds()[-1].hex[-12:]}{digest(_path.get())[:_PATH_DIGITS]}")


def _path_after(parent: Any) -> object:
    """The start of a version counts the steps, and its end is random."""
    nodes = ((name, seen) for name, seen in parent["versions_seen"].items() if not name.startswith("__"))
    steps = {name: sorted(str(each).partition(".")[0] for each in seen.values()) for name, seen in nodes}
    return parent["id"][-_PATH_DIGITS:], steps


def _with(variable: ContextVar[object], value: object, function: Any, *args: Any, **kwargs: Any) -> Any:
    token = variable.set(value)
    try:
        return function(*args, **kwargs)
    finally:
        variable.reset(token)


def _install_paths() -> None:
    loop, main, algo = (
        vars(importlib.import_module(f"langgraph.pregel.{name}")) for name in ("_loop", "main", "_algo")
    )
    create, derive = loop["create_checkpoint"], algo["_xxhash_str"]

    def create_known(parent: Any, *args: Any, **kwargs: Any) -> Any:
        return _with(_path, _path_after(parent) if in_workflow() else "", create, parent, *args, **kwargs)

    def task_id(checkpoint: bytes, *parts: Any) -> Any:
        # Without the path, the ID of an interrupt outlasts the rename of an earlier node.
        return derive(checkpoint[: -_PATH_DIGITS // 2] if in_workflow() else checkpoint, *parts)

    loop["create_checkpoint"] = main["create_checkpoint"] = create_known
    algo["_xxhash_str"] = task_id


def install() -> None:
    """Tells `message_id` and `checkpoint_id` what they are drawn for."""
    _install_paths()
    writes = vars(importlib.import_module("langgraph.pregel._messages"))
    build, complete, draw = BaseMessage.__init__, writes["_channel_value_with_message_ids"], writes["_new_id"]

    @functools.wraps(build)
    def build_known(self: BaseMessage, content: Any = None, *args: Any, **kwargs: Any) -> None:
        subject = type(self).__name__, content or kwargs.get("content_blocks")
        _with(_subject, subject, build, self, content, *args, **kwargs)
        if self.id and not kwargs.get("id") and in_workflow():
            _stamped[id(self)] = self

    def complete_known(spec: object, value: object, *args: Any) -> Any:
        items = writes["_unwrap"](value)[1]
        for each in (items if isinstance(items, list) else [items]) if in_workflow() else ():
            if isinstance(each, BaseMessage):
                _known_ids().add(_bare(each.id))
        return _with(_written, items, complete, spec, value, *args)

    def draw_known(input_ids: object = None, index: int = 0) -> Any:
        item = items[index] if isinstance(items := _written.get(), list) else items
        if isinstance(item, BaseMessage) and in_workflow():
            _stamped[id(item)] = item
        return _with(_subject, getattr(item, "content", item), draw, input_ids, index)

    BaseMessage.__init__ = build_known  # type: ignore[method-assign]
    writes.update(_channel_value_with_message_ids=complete_known, _new_id=draw_known)
