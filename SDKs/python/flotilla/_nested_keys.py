"""Notes which nested call is running. All calls inside a step share its idempotency key, which agents check."""

import contextlib
import dataclasses
import functools
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from typing import Any


@dataclasses.dataclass
class NestedCall:
    """A step or a tool that runs as a plain call inside a step."""

    name: str
    arguments: object
    on_end: Callable[[], None] | None = None

    def differs_from(self, other: "NestedCall") -> bool:
        # An array has no truth value.
        with contextlib.suppress(Exception):
            return other is not self and bool(self.arguments != other.arguments)
        return True


nested_call: ContextVar[NestedCall | None] = ContextVar("flotilla.nested_call", default=None)


@contextlib.contextmanager
def noting_call(name: str, arguments: object) -> Iterator[None]:
    """Sets `nested_call` for its block."""
    outer = nested_call.get()
    nested_call.set(call := NestedCall(name, arguments))
    try:
        yield
    finally:
        nested_call.set(outer)
        if call.on_end is not None:
            call.on_end()


def noted(name: str, function: Callable[..., Any], is_async: bool) -> Callable[..., Any]:
    """Returns a function that sets `nested_call` while it runs."""
    owner = getattr(function, "__self__", None)

    def call(*args: Any, **kwargs: Any) -> Any:
        with noting_call(name, (owner, args, kwargs)):
            return function(*args, **kwargs)

    async def awaited(*args: Any, **kwargs: Any) -> Any:
        with noting_call(name, (owner, args, kwargs)):
            return await function(*args, **kwargs)

    return functools.wraps(function)(awaited if is_async else call)
