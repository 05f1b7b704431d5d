"""Notes which nested call is running. All calls inside a step share its idempotency key, which agents check."""

import functools
from collections.abc import Callable
from contextvars import ContextVar
from typing import Any

#: The name and the arguments of the innermost step or tool that runs as a plain call inside a step.
nested_call: ContextVar[tuple[str, object] | None] = ContextVar("flotilla.nested_call", default=None)


def noted(name: str, function: Callable[..., Any], is_async: bool) -> Callable[..., Any]:
    """Returns a function that sets `nested_call` while it runs."""

    def call(*args: Any, **kwargs: Any) -> Any:
        token = nested_call.set((name, (args, kwargs)))
        try:
            return function(*args, **kwargs)
        finally:
            nested_call.reset(token)

    async def awaited(*args: Any, **kwargs: Any) -> Any:
        outer = nested_call.get()
        nested_call.set((name, (args, kwargs)))
        try:
            return await function(*args, **kwargs)
        finally:
            nested_call.set(outer)

    return functools.wraps(function)(awaited if is_async else call)
