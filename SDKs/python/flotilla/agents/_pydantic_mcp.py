"""Tells a lost answer of an MCP server from the error of its tool. pydantic-ai gives both to the model."""

import functools
import sys
from collections.abc import Iterator
from contextvars import ContextVar
from typing import Any

from .._attempts import current_step
from ._agent_runs import interrupted
from ._calls import Options

#: An unknown method and invalid parameters prove that the tool has not started.
_REFUSALS = (-32601, -32602)
#: In the step of a toolset's tool: its name and its options.
_running: ContextVar[tuple[str, Options] | None] = ContextVar("flotilla.mcp_tool", default=None)


def _leaves(problem: BaseException) -> Iterator[BaseException]:
    if isinstance(problem, BaseExceptionGroup):
        for each in problem.exceptions:
            yield from _leaves(each)
    elif not type(problem).__module__.startswith("pydantic_ai"):
        yield problem
    elif problem.__cause__ is not None:
        yield from _leaves(problem.__cause__)


@functools.cache
def _install(mcp: Any) -> None:
    call = mcp.MCPToolset._call_tool_checked

    async def checked(*args: Any, **kwargs: Any) -> Any:
        try:
            return await call(*args, **kwargs)
        except Exception as problem:
            others = (each for each in _leaves(problem) if not isinstance(each, mcp.ToolError))
            lost = next((each for each in others if getattr(each, "code", None) not in _REFUSALS), None)
            if lost is None or (running := _running.get()) is None:
                raise
            name, options = running
            if options.at_most_once:
                raise interrupted(name) from problem
            retry = options.retry
            if retry and retry._allows(lost) and (retry.attempts is None or current_step().attempt < retry.attempts):
                raise lost from None
            raise

    mcp.MCPToolset._call_tool_checked = checked


def note_tool(name: str, options: Options | None) -> None:
    """Begins the step of a tool. A function has no options here, because the calls of its delegates are not its own."""
    _running.set((name, options) if options else None)
    # MCP is an extra of pydantic-ai, and slow to import.
    if (mcp := sys.modules.get("pydantic_ai.mcp")) is not None:
        _install(mcp)
