"""The MCP servers of the OpenAI Agents SDK."""

from typing import Any, TypeVar

from agents.mcp import MCPServer
from pydantic_core import to_jsonable_python

from .._execution import in_workflow
from .._steps import Retry
from .._workflows import current_run
from ..errors import InvalidInput
from ._agent_runs import interrupted
from ._calls import Options, call_tool, check_plain_call, record
from ._events import ToolCall
from ._replay import count
from ._retries import MODEL_RETRY, for_model

S = TypeVar("S", bound=MCPServer)

#: The attribute that marks a wrapped server.
DURABLE = "_flotilla_is_durable"


def mcp_server(server: S, /, *, retry: Retry | None = None, at_most_once: bool = False, stream: bool = True) -> S:
    """Makes steps of a server's tool lists and tool calls, and returns it. Connect it outside the workflow."""
    from mcp import types

    if at_most_once and getattr(server, "max_retry_attempts", 0) != 0:
        raise InvalidInput("an at-most-once MCP server must not repeat calls itself; set max_retry_attempts=0")
    list_plainly, call_plainly = server.list_tools, server.call_tool

    async def list_tools(*args: Any, **kwargs: Any) -> list[types.Tool]:
        async def request() -> Any:
            return to_jsonable_python(await list_plainly(*args, **kwargs))

        if not in_workflow():
            return await list_plainly(*args, **kwargs)
        options = Options(for_model(MODEL_RETRY))
        # The default name of a local server has only its command, such as `python`.
        parameters = getattr(server, "params", None) if server.name.startswith("stdio: ") else None
        identity = server.name, getattr(parameters, "args", None)
        return [types.Tool.model_validate(each) for each in await record("mcp:tools", request, options, identity)]

    async def call(tool_name: str, arguments: Any, *args: Any, **kwargs: Any) -> types.CallToolResult:
        async def request() -> Any:
            if at_most_once and (validate := getattr(server, "_validate_required_parameters", None)):
                validate(tool_name=tool_name, arguments=arguments)
            try:
                return to_jsonable_python(await call_plainly(tool_name, arguments, *args, **kwargs))
            except Exception as error:
                # A tool's own error is a result. Only these codes prove that the tool has not started.
                if at_most_once and getattr(error, "code", None) not in (types.INVALID_PARAMS, types.METHOD_NOT_FOUND):
                    raise interrupted(tool_name) from error
                raise

        if not in_workflow():
            check_plain_call(tool_name, Options(retry, at_most_once))
            return await call_plainly(tool_name, arguments, *args, **kwargs)
        # A server does not learn the model's ID of the call.
        started = ToolCall(f"mcp-{current_run().execution}-{count('mcp')}", tool_name, arguments)
        result = await call_tool(
            started,
            request,
            Options(retry, at_most_once, stream=stream),
            lambda each: (each["content"], each["isError"]),
            has_stable_id=False,
        )
        return types.CallToolResult.model_validate(result)

    vars(server).update({"list_tools": list_tools, "call_tool": call, DURABLE: True})
    return server
