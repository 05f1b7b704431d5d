"""The messages that a tool's step gets from pydantic-ai. Few tools use them, and a turn may have hundreds of calls."""

import contextlib
import functools
from typing import Any

from pydantic_ai.messages import ModelMessage

from ..errors import WrongState
from ._aliases import copied, first_difference


class History(list[ModelMessage]):
    """Holds the run's own messages until code first takes one or changes the list, and copies from then on."""

    _before: list[ModelMessage] | None = None

    def _detach(self) -> None:
        if self._before is None:
            given = list.copy(self)
            list.__setitem__(self, slice(None), copied(given, {}))
            self._before = copied(given, {})

    def check(self) -> None:
        """Refuses a change of the copies."""
        if self._before is None:
            return
        own = list.copy(self)
        # Comparing is faster, but fails for an array and for a class without equality.
        with contextlib.suppress(ValueError):
            if own == self._before:
                return
        if first_difference(self._before, own, "messages"):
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
