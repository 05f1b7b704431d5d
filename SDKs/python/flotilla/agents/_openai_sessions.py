"""The sessions of the OpenAI Agents SDK, whose storage a retry or a fork does not rewind."""

import collections
import functools
import itertools
from collections.abc import Iterator
from typing import Any

import agents

from .._execution import in_workflow
from ..errors import WrongState
from ._calls import Options, record

_CALL, _OUTPUT = "function_call", "function_call_output"


def _key(item: Any) -> list[Any]:
    return [item.get("type"), item.get("call_id")]


def _keys(items: list[Any]) -> list[list[Any]]:
    """Numbers the items of each kind that are no calls. Their content may differ in a replay."""
    numbers = collections.defaultdict[object, Iterator[int]](itertools.count)
    kinds = [(each.get("type"), each.get("role")) for each in items]
    return [
        _key(each) if "call_id" in each else [kind[0], f"{kind[1]} {next(numbers[kind])}"]
        for each, kind in zip(items, kinds, strict=True)
    ]


class DurableSession(agents.SessionABC):
    """Reads and writes another session in steps."""

    def __init__(self, inner: agents.Session) -> None:
        self._inner = inner
        self.session_id, self.session_settings = inner.session_id, getattr(inner, "session_settings", None)

    async def _call(self, method: str, *args: object) -> Any:
        body = functools.partial(getattr(self._inner, method), *args)
        return await (record(f"session:{method}", body, Options(), self.session_id) if in_workflow() else body())

    async def get_items(self, limit: int | None = None) -> Any:
        return await self._call("get_items", limit)

    async def add_items(self, items: list[agents.TResponseInputItem]) -> None:
        if not in_workflow():
            return await self._inner.add_items(items)
        name = "session:add_items"
        while items:
            written = await record(name, functools.partial(self._write, items), Options(), self.session_id)
            # A failed agent saves only its finished calls. After a retry, that record stands for this write.
            items = [each for each, key in zip(items, _keys(items), strict=True) if key not in written]
            name = "session:add_rest"
        return None

    async def _write(self, items: list[Any]) -> list[Any]:
        keys = _keys(items)
        # An approval puts a call and its output into separate writes.
        if answered := [id for kind, id in keys if kind == _OUTPUT and [_CALL, id] not in keys]:
            stored = await self._inner.get_items()
            if stored[-len(items) :] == items:
                return keys
            latest = {id: kind for kind, id in map(_key, stored)}
            if any(latest.get(id) == _OUTPUT for id in answered):
                raise WrongState(
                    f"session '{self.session_id}' already has this call's output; a fork does not rewind it"
                )
        await self._inner.add_items(items)
        return keys

    async def pop_item(self) -> Any:
        return await self._call("pop_item")

    async def clear_session(self) -> None:
        await self._call("clear_session")
