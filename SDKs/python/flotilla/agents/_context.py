"""Records what a tool changes in the application's context object, because a replay does not run the tool."""

import contextlib
import dataclasses
import typing
from typing import Any

from .._decoding import convert, decoder, parse
from .._encoding import encode
from ..errors import Unencodable


class Changes:
    """Compares the public members of a context that have JSON. Others, such as clients, are left alone."""

    def __init__(self, context: Any) -> None:
        self._context = context
        self._before: dict[str, bytes] | None = None

    def _members(self) -> dict[Any, Any]:
        if isinstance(context := self._context, list | dict):
            return {"items": context} if isinstance(context, list) else dict(context)
        if dataclasses.is_dataclass(context) and not hasattr(context, "__dict__"):
            return {field.name: getattr(context, field.name, None) for field in dataclasses.fields(context)}
        return {name: item for name, item in getattr(context, "__dict__", {}).items() if not name.startswith("_")}

    def _encoded(self) -> dict[str, bytes]:
        encoded = {}
        for name, item in self._members().items():
            with contextlib.suppress(Unencodable):
                encoded[name] = encode(item)
        return encoded

    def _decoded(self, name: str, plain: object) -> Any:
        try:
            decode = decoder(typing.get_type_hints(type(self._context))[name])
        except (KeyError, NameError, TypeError):
            return plain
        return convert(decode, plain)

    def begin(self) -> None:
        """Marks the start of an attempt."""
        if self._before is None:
            self._before = self._encoded()

    def recorded(self) -> dict[str, Any]:
        """Returns each changed member as a list of its value, which is empty if the member was removed."""
        before, members = self._before or {}, self._members()
        changes: dict[str, Any] = {name: [] for name in before if name not in members}
        for name, encoded in self._encoded().items():
            if before.get(name) != encoded:
                changes[name] = [plain := parse(encoded)]
                with contextlib.suppress(ValueError):
                    if isinstance(name, str) and self._decoded(name, plain) == members[name]:
                        continue
                raise Unencodable(
                    f"a tool has changed {name!r} of its context to a value that a replay cannot restore; make the "
                    "context a dataclass, and annotate that field with its type"
                )
        return changes

    def apply(self, changes: dict[str, Any]) -> None:
        """Repeats recorded changes, unless the tool has made them to this very object."""
        if self._before is not None:
            return
        context = self._context
        for name, values in changes.items():
            if not values:
                (context if isinstance(context, dict) else vars(context)).pop(name, None)
                continue
            old, new = self._members().get(name), self._decoded(name, values[0])
            # The workflow may hold the collection by another name.
            if isinstance(old, list) and isinstance(new, list):
                old[:] = new
            elif isinstance(old, dict | set) and isinstance(old, type(new)):
                old.clear()
                old.update(new)
            elif isinstance(context, dict):
                context[name] = new
            else:
                object.__setattr__(context, name, new)
