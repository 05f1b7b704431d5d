"""Records what a tool changes in the application's context object, because a replay does not run the tool."""

import contextlib
import dataclasses
import typing
from typing import Any

from .._decoding import convert, decoder, parse
from .._encoding import encode
from ..errors import Unencodable, WrongState
from ._aliases import Aliases
from ._replay import local


class Changes:
    """Compares the public members of a context that have JSON. Others, such as clients, are left alone."""

    def __init__(self, context: Any) -> None:
        self._context = context
        self._before: dict[str, bytes] | None = None
        members = self._members()
        self._aliases = Aliases({name: members.get(name) for name in self._encoded()})
        #: The members that may hold a change from an attempt of this call in an earlier execution.
        self._doubtful: set[str] = set()
        self._open: list[Changes] = [] if context is None else local("open calls", list)

    def __enter__(self) -> "Changes":
        self._open.append(self)
        return self

    def __exit__(self, *details: object) -> None:
        self._open.remove(self)

    def _siblings(self) -> list["Changes"]:
        return [each for each in list(self._open) if each is not self and each._context is self._context]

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
        """Describes each changed member. The description of a removed one is empty."""
        if (before := self._before) is None:
            raise WrongState("a tool has failed, and a restart has lost its large change to its context")
        members = self._members()
        changes: dict[str, Any] = {name: {} for name in before if name not in members}
        others = [each._before for each in self._siblings() if each._before is not None]
        for name, encoded in self._encoded().items():
            if before.get(name) != encoded:
                notes = {
                    "moves": self._aliases.moves(name, members[name]),
                    "isShared": any(other.get(name) != encoded for other in others),
                    "mayRepeat": name in self._doubtful,
                }
                changes[name] = {"value": (plain := parse(encoded))} | {
                    key: note for key, note in notes.items() if note
                }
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
        if self._before is None:
            for name, change in changes.items():
                self._restore(name, change)
        if repeated := [name for name, change in changes.items() if "mayRepeat" in change]:
            raise WrongState(
                f"a tool may have changed {repeated} of its context twice, because it ran again after a parallel "
                "tool had recorded those members; change them in inline tools, or turn off parallel tool calls"
            )

    def _restore(self, name: str, change: dict[str, Any]) -> None:
        context = self._context
        if not change:
            (context if isinstance(context, dict) else vars(context)).pop(name, None)
            return
        if "isShared" in change:
            for each in self._siblings():
                each._doubtful.add(name)
        new = self._aliases.restore(name, self._decoded(name, change["value"]), change.get("moves", {}))
        if isinstance(context, list):
            context[:] = new
        elif isinstance(context, dict):
            context[name] = new
        else:
            object.__setattr__(context, name, new)
