"""Notes all deferred calls of a response. A capability gets only those that the handlers before it have left."""

from contextvars import ContextVar
from typing import Any

from pydantic_ai.tool_manager import ToolManager

from ._decisions import decisions

_resolve, _resolve_single = ToolManager.resolve_deferred_tool_calls, ToolManager._resolve_single_deferred
_ids: ContextVar[set[str] | None] = ContextVar("flotilla.deferred_ids", default=None)
#: Whether one call waits by itself, so that its siblings may still begin.
_is_single = ContextVar("flotilla.is_single_deferral", default=False)


async def _resolve_noted(self: Any, requests: Any) -> Any:
    outer = _ids.get()
    _ids.set(None if _is_single.get() else {each.tool_call_id for each in (*requests.approvals, *requests.calls)})
    # The approved tool may run another agent.
    _is_single.set(False)
    try:
        return await _resolve(self, requests)
    finally:
        _ids.set(outer)


async def _resolve_single_noted(self: Any, *args: Any, **kwargs: Any) -> Any:
    outer = _is_single.get()
    _is_single.set(True)
    try:
        return await _resolve_single(self, *args, **kwargs)
    finally:
        _is_single.set(outer)


async def settle_siblings() -> None:
    """Precedes the approvals of a response."""
    if (ids := _ids.get()) is not None:
        await decisions().settle_siblings(ids)


def install() -> None:
    """Sets the hooks."""
    ToolManager.resolve_deferred_tool_calls = _resolve_noted  # type: ignore[method-assign]
    ToolManager._resolve_single_deferred = _resolve_single_noted  # type: ignore[method-assign]
