"""The sessions of the OpenAI Agents SDK, whose storage a retry or a fork does not rewind."""

import collections
import copy
import functools
import inspect
import itertools
from collections.abc import Awaitable, Callable, Iterator
from typing import Any

import agents
from agents.memory.session import _get_session_wrapper

from .._attempts import current_step
from .._execution import in_workflow
from .._guard import allow_io
from .._shield import shield
from ..errors import RunCancelled, WrongState
from ._calls import Options, record, refuse
from ._context import own_context
from ._replay import count, local

_Wrapper = agents.RunContextWrapper[Any] | None

_CALL, _OUTPUT = "function_call", "function_call_output"


def _key(item: Any) -> list[Any]:
    return [item.get("type"), item.get("call_id")]


def _keys(items: list[Any]) -> list[list[Any]]:
    """Identifies the items of a write, of which a failed agent saves only some. Texts may differ in a replay."""
    kinds, following = [], None
    for each in reversed(items):
        # Reasoning belongs to the next item, and its own ID may be omitted.
        if each.get("type") != "reasoning":
            following = each.get("role") or each.get("call_id") or each.get("id")
        kinds.append((each.get("type"), following))
    numbers = collections.defaultdict[object, Iterator[int]](itertools.count)
    return [
        _key(each) if "call_id" in each else [kind[0], f"{kind[1]} {next(numbers[kind])}"]
        for each, kind in zip(items, reversed(kinds), strict=True)
    ]


def _ends() -> dict[str, list[Any]]:
    """Returns the last items of the sessions that the workflow has read, by their IDs."""
    return local("ends of sessions", dict)


class DurableSession(agents.SessionABC):
    """Reads and writes another session in steps."""

    def __init__(self, inner: agents.Session, turn: str = "", question: object = None) -> None:
        self._inner, self.session_settings = inner, getattr(inner, "session_settings", None)
        self._turn, self._question = turn, question

    def for_turn(self, question: object) -> "DurableSession":
        """Gives an agent's steps names of their own. After a retry, those of a failed one must not answer another's."""
        if self._turn:
            return self
        marked = DurableSession(self._inner, f":{count(f'session:{self.session_id}') + 1}", question)
        marked.session_settings = self.session_settings
        return marked

    @property  # type: ignore[misc]
    def __class__(self) -> type:
        """The SDK cleans the items for OpenAI's own storage, which it recognizes by its class."""
        is_remote = isinstance(self._inner, agents.OpenAIConversationsSession)
        return agents.OpenAIConversationsSession if is_remote else DurableSession

    @property
    def session_id(self) -> str:
        if in_workflow() and isinstance(self._inner, agents.OpenAIConversationsSession) and not self._inner._session_id:
            refuse("a replay would start another conversation; create it in a step, and pass its conversation_id")
        return self._inner.session_id

    @session_id.setter
    def session_id(self, value: str) -> None:
        self._inner.session_id = value

    def __getattr__(self, name: str) -> Any:
        # The SDK looks for optional methods, which would do I/O in the workflow.
        raise AttributeError(f"a durable session has no '{name}'; open the session in a step, and use it there")

    def close(self) -> Any:
        """Like the session's own method. In a workflow, an asynchronous one is a step."""
        close: Any = getattr(self._inner, "close", lambda: None)
        if inspect.iscoroutinefunction(close):
            return self._call("close", None)
        with allow_io():
            return close()

    async def _plain(self, method: str, wrapper: _Wrapper, *args: object) -> Any:
        given = {"wrapper": wrapper} if _get_session_wrapper(self._inner, wrapper) is not None else {}
        return await getattr(self._inner, method)(*args, **given)

    async def _record(self, name: str, body: Callable[[_Wrapper], Awaitable[Any]], wrapper: _Wrapper) -> Any:
        """Like a tool, a session that takes the run's context gets a copy."""
        wrapper = _get_session_wrapper(self._inner, wrapper)

        async def attempt() -> Any:
            if (own := copy.copy(wrapper)) is not None:
                own.context = own_context.get()
            return await body(own)

        identity = self.session_id, self._question
        # A repeated pop would take another item.
        options = Options(at_most_once=name == "pop_item")
        return await record(f"session:{name}{self._turn}", attempt, options, identity, wrapper and wrapper.context)

    async def _call(self, method: str, wrapper: _Wrapper, *args: object) -> Any:
        if not in_workflow():
            return await self._plain(method, wrapper, *args)
        _ends().pop(self.session_id, None)
        return await self._record(method, lambda own: self._plain(method, own, *args), wrapper)

    async def get_items(self, limit: int | None = None, *, wrapper: _Wrapper = None) -> Any:
        items = await self._call("get_items", wrapper, limit)
        if in_workflow() and limit != 0:
            _ends()[self.session_id] = copy.deepcopy(items)
        return items

    async def add_items(self, items: list[agents.TResponseInputItem], *, wrapper: _Wrapper = None) -> None:
        if not in_workflow():
            await self._plain("add_items", wrapper, items)
            return
        name, end = "add_items", _ends().pop(self.session_id, None)
        while items:
            written = await self._add(name, items, end, wrapper)
            if end is not None:
                end = end + [each for each, key in zip(items, _keys(items), strict=True) if key in written]
            # A failed agent saves only its finished calls. After a retry, that record stands for this write.
            items = [each for each, key in zip(items, _keys(items), strict=True) if key not in written]
            name = "add_rest"
        if end is not None:
            _ends()[self.session_id] = end

    async def _add(self, name: str, items: list[Any], end: list[Any] | None, wrapper: _Wrapper) -> Any:
        write = functools.partial(self._record, name, functools.partial(self._write, items, end), wrapper)
        try:
            return await write()
        except RunCancelled as error:
            # These tools have had their effects. Without their results, a later turn would call them again.
            if not error.has_already_run and any(each.get("type") == _OUTPUT for each in items):
                await shield(write())
            raise

    async def _write(self, items: list[Any], end: list[Any] | None, wrapper: _Wrapper) -> list[Any]:
        keys = _keys(items)
        # A read may have been limited, so it shows nothing if the session ends in the same way after this write.
        if end is not None and current_step().may_be_duplicate and (end + items)[-len(end) :] != end:
            # A crash may have come between this write and its record.
            stored = await self._plain("get_items", wrapper, len(end + items))
            if stored == end + items:
                return keys
        # An approval puts a call and its output into separate writes.
        if answered := [id for kind, id in keys if kind == _OUTPUT and [_CALL, id] not in keys]:
            stored = await self._plain("get_items", wrapper)
            if stored[-len(items) :] == items:
                return keys
            latest = {id: kind for kind, id in map(_key, stored)}
            if any(latest.get(id) == _OUTPUT for id in answered):
                raise WrongState(
                    f"session '{self.session_id}' already has this call's output; a fork does not rewind it"
                )
        await self._plain("add_items", wrapper, items)
        return keys

    async def pop_item(self, *, wrapper: _Wrapper = None) -> Any:
        return await self._call("pop_item", wrapper)

    async def clear_session(self, *, wrapper: _Wrapper = None) -> None:
        if in_workflow() and isinstance(self._inner, agents.OpenAIConversationsSession):
            refuse("a replay would keep the ID of the deleted conversation; delete it in a step, and use a new one")
        await self._call("clear_session", wrapper)
