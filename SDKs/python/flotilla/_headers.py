"""The headers that travel with a run and its messages."""

from collections.abc import Mapping
from contextvars import ContextVar
from types import MappingProxyType

from ._execution import Execution
from .errors import InvalidInput

#: The headers of the message whose handler or validator has started the current code. They include those of the run.
of_message: ContextVar[Mapping[str, str] | None] = ContextVar("flotilla.headers", default=None)


def current(execution: Execution) -> Mapping[str, str]:
    """Returns the headers of the current code of an execution."""
    return MappingProxyType(of_message.get() or execution.facts.get("headers", {}))


def checked(headers: Mapping[str, str] | None) -> dict[str, str] | None:
    """Returns the member `headers` of a request, or None if it would be empty."""
    if not headers:
        return None
    for name, value in headers.items():
        # JSON would turn bytes into Base64.
        if not isinstance(name, str) or not isinstance(value, str):
            raise InvalidInput(f"the name and the value of header {name!r} must be strings")
    return dict(headers)


def inherited(headers: Mapping[str, str] | None) -> dict[str, str] | None:
    """Like `checked`, in workflow code. The engine does not know the message of a task that outlives its handler."""
    return checked({**(of_message.get() or {}), **(headers or {})})
