"""Reports the call of a plain tool to the workflow's callbacks, which its step does not reach. One may refuse it."""

from collections.abc import Awaitable, Callable
from typing import Any

from langchain_core.callbacks import AsyncCallbackManager
from langchain_core.tools import BaseTool

#: The arguments of `BaseTool.arun` that its callbacks get under other names, or not at all.
_OWN = frozenset({"verbose", "start_color", "color", "callbacks", "tags", "metadata", "run_name", "run_id", "config"})


async def with_callbacks(
    tool: BaseTool, input: Any, options: dict[str, Any], call: Callable[[], Awaitable[Any]]
) -> Any:
    """Does what `BaseTool.arun` does around a tool's function. The tool's own callbacks run in its step."""
    manager = AsyncCallbackManager.configure(
        options.get("callbacks"), None, False, options.get("tags"), tool.tags, options.get("metadata"), tool.metadata
    )
    shown = tool._filter_injected_args(input) if isinstance(input, dict) else None
    others = {name: item for name, item in options.items() if name not in _OWN}
    id = others.pop("tool_call_id", None)
    run = await manager.on_tool_start(
        {"name": tool.name, "description": tool.description},
        str(input if shown is None else shown),
        color=options.get("start_color", "green"),
        name=options.get("run_name"),
        run_id=options.get("run_id"),
        inputs=shown,
        tool_call_id=id,
        **others,
    )
    try:
        result = await call()
    except Exception as problem:
        await run.on_tool_error(problem, tool_call_id=id)
        raise
    await run.on_tool_end(result, color=options.get("color", "green"), name=tool.name, **others)
    return result
