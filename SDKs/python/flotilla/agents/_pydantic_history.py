"""The messages that a tool's step gets from pydantic-ai. Few tools use them, and a turn may have hundreds of calls."""

import contextlib
import functools
from typing import Any

from pydantic_ai.messages import ModelMessage

from ..errors import WrongState
from ._aliases import copied, first_difference


def _are_equal(one: list[ModelMessage], other: list[ModelMessage]) -> bool:
    # Comparing is faster, but fails for an array and for a class without equality.
    with contextlib.suppress(ValueError):
        if one == other:
            return True
    return first_difference(one, other, "messages") is None


class Snapshots:
    """The copy of a run's messages that the calls of one turn share, and another to compare it with."""

    def __init__(self) -> None:
        self._before, self._shared = list[ModelMessage](), list[ModelMessage]()

    def of(self, messages: list[ModelMessage]) -> tuple[list[ModelMessage], list[ModelMessage]]:
        if not (_are_equal(messages, self._before) and _are_equal(self._shared, self._before)):
            self._before, self._shared = copied(messages, {}), copied(messages, {})
        return self._before, self._shared


class History(list[ModelMessage]):
    """Holds the shared copy until code first takes a message or changes the list, and its own from then on.

    pydantic reads a list's items directly, so those are never the run's own.
    """

    def __init__(self, messages: list[ModelMessage], snapshots: Snapshots | None = None) -> None:
        self._before, self._shared = (snapshots or Snapshots()).of([*messages])
        self._is_detached = False
        super().__init__(self._shared)

    def _detach(self) -> None:
        if not self._is_detached:
            list.__setitem__(self, slice(None), copied(self._before, {}))
            self._is_detached = True

    def check(self) -> None:
        """Refuses a change of either copy."""
        copies = [self._shared, list.copy(self)] if self._is_detached else [self._shared]
        if not all(_are_equal(self._before, each) for each in copies):
            raise WrongState(
                "a tool or an output function has changed ctx.messages, which a replay would lack; "
                "use a history processor, or give it inline=True"
            )

    def __radd__(self, other: list[Any]) -> list[Any]:
        return other + self.copy()

    def __reduce_ex__(self, protocol: object) -> tuple[Any, ...]:
        return list, (self.copy(),)


def _detaching(method: Any) -> Any:
    @functools.wraps(method)
    def call(self: History, /, *args: Any, **kwargs: Any) -> Any:
        self._detach()
        return method(self, *args, **kwargs)

    return call


_READS = "__getitem__ __iter__ __reversed__ __add__ __mul__ __rmul__ copy"
_CHANGES = "__setitem__ __delitem__ __iadd__ __imul__ append clear extend insert pop remove reverse sort"
for _name in f"{_READS} {_CHANGES}".split():
    setattr(History, _name, _detaching(getattr(list, _name)))
