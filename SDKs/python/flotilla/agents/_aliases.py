"""Restores a value into the objects that a tool has changed, because the workflow may hold them by other names."""

import dataclasses
from collections.abc import Iterator
from typing import Any

from pydantic import BaseModel


def _parts(value: Any) -> dict[Any, Any] | None:
    if isinstance(value, dict):
        return dict(value)
    if isinstance(value, list) or type(value) is tuple:
        return dict(enumerate(value))
    if isinstance(value, BaseModel):
        return dict(vars(value))
    if dataclasses.is_dataclass(value):
        return {field.name: getattr(value, field.name, None) for field in dataclasses.fields(value)}
    return {} if isinstance(value, set) else None


def _walk(value: object, path: str, ancestors: tuple[int, ...] = ()) -> Iterator[tuple[str, object]]:
    if id(value) not in ancestors and (parts := _parts(value)) is not None:
        yield path, value
        for key, item in parts.items():
            yield from _walk(item, f"{path}/{key!r}", (*ancestors, id(value)))


class Aliases:
    """The containers in a context before a call, by their paths."""

    def __init__(self, members: dict[str, Any]) -> None:
        self._objects = {path: each for name, item in members.items() for path, each in _walk(item, name)}

    def moves(self, name: str, value: object) -> dict[str, str | None]:
        """Returns the former path of each object that has moved, and None for a new one that has replaced another."""
        paths = {id(each): path for path, each in self._objects.items()}
        return {
            path: paths.get(id(each))
            for path, each in _walk(value, name)
            if self._objects.get(path) is not each and (path in self._objects or id(each) in paths)
        }

    def restore(self, path: str, new: Any, moves: dict[str, Any]) -> Any:
        """Returns a value that equals `new`, made of the objects that the tool has kept."""
        if (parts := _parts(new)) is None:
            return new
        parts = {key: self.restore(f"{path}/{key!r}", item, moves) for key, item in parts.items()}
        old = self._objects.get(moves.get(path, path))
        target = old if isinstance(old, type(new)) else new
        if isinstance(target, tuple):
            return tuple(parts.values())
        if isinstance(target, list):
            target[:] = parts.values()
        elif isinstance(target, dict | set):
            content: Any = parts if isinstance(target, dict) else list(new)
            target.clear()
            target.update(content)
        else:
            if isinstance(target, BaseModel):
                target.model_fields_set.update(key for key, item in parts.items() if vars(target).get(key) != item)
                parts["__pydantic_extra__"] = new.model_extra
            for key, item in parts.items():
                object.__setattr__(target, key, item)
        return target
