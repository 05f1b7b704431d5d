"""Tells a lost answer of an MCP server from the error of its tool. pydantic-ai gives both to the model."""

import functools
import sys
from collections.abc import Iterator
from contextvars import ContextVar
from typing import Any

from .._attempts import current_step
from ._agent_runs import interrupted
from ._calls import Options, check_outcomes, ending_step

#: An unknown method and invalid parameters prove that the tool has not started.
_REFUSALS = (-32601, -32602)
_RESERVED = range(-32768, -31999)
#: In the step of a toolset's tool: its name, its options, and whether it may be a function.
_running: ContextVar[tuple[str, Options, bool] | None] = ContextVar("flotilla.mcp_tool", default=None)


def _is_answer(problem: BaseException) -> bool:
    """Codes outside the range of JSON-RPC are those of the server's application."""
    return isinstance(code := getattr(problem, "code", None), int) and (code in _REFUSALS or code not in _RESERVED)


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

    async def checked(self: Any, tool: str, *args: Any, **kwargs: Any) -> Any:
        check_outcomes()
        try:
            return await call(self, tool, *args, **kwargs)
        except Exception as problem:
            others = (each for each in _leaves(problem) if not isinstance(each, mcp.ToolError))
            lost = next((each for each in others if not _is_answer(each)), None)
            if lost is None or (running := _running.get()) is None:
                raise
            name, options, is_dynamic = running
            # The calls of a function's delegates are not its own.
            if is_dynamic and not name.endswith(tool):
                raise
            if options.at_most_once:
                raise ending_step(interrupted(name)) from problem
            retry = options.retry
            if retry and retry._allows(lost) and (retry.attempts is None or current_step().attempt < retry.attempts):
                raise lost from None
            raise

    mcp.MCPToolset._call_tool_checked = checked


def note_tool(name: str, options: Options, kind: str) -> None:
    """Begins the step of a tool, given the kind of its toolset."""
    _running.set(None if kind == "function" else (name, options, kind == "dynamic"))
    # MCP is an extra of pydantic-ai, and slow to import.
    if (mcp := sys.modules.get("pydantic_ai.mcp")) is not None:
        _install(mcp)
