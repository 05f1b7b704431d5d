"""Passes the errors of pydantic-ai's MCP calls to `check_answered`."""

import functools
import sys
from contextvars import ContextVar
from typing import Any

from ._calls import Options, check_outcomes
from ._mcp_errors import check_answered

#: In the step of a toolset's tool that may be one of MCP: its name and its options.
_running: ContextVar[tuple[str, Options] | None] = ContextVar("flotilla.mcp_tool", default=None)


@functools.cache
def _install(mcp: Any) -> None:
    call = mcp.MCPToolset._call_tool_checked

    async def checked(self: Any, tool: str, *args: Any, **kwargs: Any) -> Any:
        check_outcomes()
        try:
            return await call(self, tool, *args, **kwargs)
        except Exception as problem:
            # The calls of a dynamic function's delegates are not its own. A renamed tool looks like such a function.
            if (running := _running.get()) and (running[0].endswith(tool) or running[1].at_most_once):
                check_answered(problem, *running)
            raise

    mcp.MCPToolset._call_tool_checked = checked


def note_tool(name: str, options: Options, kind: str) -> None:
    """Begins the step of a tool, given the kind of its toolset."""
    _running.set(None if kind == "function" else (name, options))
    # MCP is an extra of pydantic-ai, and slow to import.
    if (mcp := sys.modules.get("pydantic_ai.mcp")) is not None:
        _install(mcp)
