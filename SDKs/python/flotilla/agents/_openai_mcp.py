"""The MCP servers of the OpenAI Agents SDK."""

import dataclasses
import functools
from collections.abc import Callable
from typing import Any, TypeVar

from agents.mcp import MCPServer
from pydantic import BaseModel, TypeAdapter
from pydantic_core import to_jsonable_python

from .._execution import in_workflow
from .._steps import Retry
from .._workflows import current_run
from ..errors import InvalidInput
from ._agent_runs import enclosing_origin, interrupted
from ._calls import Options, call_tool, check_plain_call, record
from ._connections import guard_connections
from ._decisions import OpenCall, starting_call
from ._equal_requests import occasion
from ._events import ToolCall
from ._mcp_errors import lost_answer
from ._replay import count, digest
from ._retries import MODEL_RETRY, for_model, is_transient
from ._rewrapping import check_same_options

S = TypeVar("S", bound=MCPServer)

#: The attribute that has the options of a wrapped server.
DURABLE = "_flotilla_is_durable"

#: A missing resource, an unknown method and invalid parameters.
_FINAL_CODES = (-32002, -32601, -32602)
_READ_OPTIONS = Options(
    for_model(
        dataclasses.replace(
            MODEL_RETRY, retry_if=lambda error: getattr(error, "code", None) not in _FINAL_CODES and is_transient(error)
        )
    )
)
_adapter = functools.cache(TypeAdapter[Any])


def _recorded(server: MCPServer, method: str, kind: Any) -> Callable[..., Any]:
    """Returns a method that only reads, as a step."""
    plain = getattr(server, method)

    async def read(*args: Any, **kwargs: Any) -> Any:
        async def request() -> Any:
            result = await plain(*args, **kwargs)
            # The SDK compares the definitions of tools by the fields that are set.
            if isinstance(result, list) and all(isinstance(each, BaseModel) for each in result):
                return [each.model_dump(mode="json", by_alias=True, exclude_unset=True) for each in result]
            return to_jsonable_python(result)

        if not in_workflow():
            return await plain(*args, **kwargs)
        # The default name of a local server has only its command, such as `python`.
        parameters = getattr(server, "params", None) if server.name.startswith("stdio: ") else None
        # The SDK passes the agent and its context to `list_tools`.
        subject: object = None if method == "list_tools" else digest([args, kwargs])
        if method == "list_tools" and callable(getattr(server, "tool_filter", None)):
            # After an operator's retry, one user's agent would get the tools of another.
            given = args[0] if args else kwargs.get("run_context")
            key = digest([server.name, enclosing_origin()])
            subject = await occasion(server.name, key, getattr(given, "context", None))
        identity = server.name, getattr(parameters, "args", None), subject
        recorded = await record(f"mcp:{method.partition('_')[2]}", request, _READ_OPTIONS, identity)
        return _adapter(kind).validate_python(recorded)

    return read


def _unless_answered(retry: Retry) -> Callable[[Any], bool]:
    """The model gets a server's own error."""
    return lambda error: lost_answer(error) is not None and (retry.retry_if is None or retry.retry_if(error))


def _call_id(tool: str) -> str:
    """A server does not learn the model's ID of a call, and workflow code may call it directly."""
    made = starting_call.get()
    if isinstance(made, OpenCall) and "step" in made.decisions and made.call.name.endswith(tool):
        return made.call.call_id
    return f"mcp-{current_run().execution}-{count('mcp')}"


def mcp_server(server: S, /, *, retry: Retry | None = None, at_most_once: bool = False, stream: bool = True) -> S:
    """Makes steps of a server's requests, and returns it. Connect it outside the workflow."""
    from mcp import types

    guard_connections()
    if at_most_once and getattr(server, "max_retry_attempts", 0) != 0:
        raise InvalidInput("an at-most-once MCP server must not repeat calls itself; set max_retry_attempts=0")
    call_plainly, options = server.call_tool, Options(retry, at_most_once, stream=stream)
    if (former := vars(server).setdefault(DURABLE, given := (retry, at_most_once, stream))) is not given:
        check_same_options(f"MCP server '{server.name}'", former, given)
        return server
    if retry is not None:
        options = dataclasses.replace(options, retry=dataclasses.replace(retry, retry_if=_unless_answered(retry)))

    async def call(tool_name: str, arguments: Any, *args: Any, **kwargs: Any) -> types.CallToolResult:
        async def request() -> Any:
            if at_most_once and (validate := getattr(server, "_validate_required_parameters", None)):
                validate(tool_name=tool_name, arguments=arguments)
            try:
                return to_jsonable_python(await call_plainly(tool_name, arguments, *args, **kwargs))
            except Exception as error:
                if at_most_once and lost_answer(error) is not None:
                    raise interrupted(tool_name) from error
                raise

        if not in_workflow():
            check_plain_call(tool_name, options)
            return await call_plainly(tool_name, arguments, *args, **kwargs)
        started = ToolCall(_call_id(tool_name), tool_name, arguments)
        result = await call_tool(
            started,
            request,
            options,
            lambda each: (each["content"], each["isError"]),
            has_stable_id=False,
        )
        return types.CallToolResult.model_validate(result)

    reads = {
        "list_tools": list[types.Tool],
        "list_prompts": types.ListPromptsResult,
        "get_prompt": types.GetPromptResult,
        "list_resources": types.ListResourcesResult,
        "list_resource_templates": types.ListResourceTemplatesResult,
        "read_resource": types.ReadResourceResult,
    }
    vars(server).update({name: _recorded(server, name, kind) for name, kind in reads.items() if hasattr(server, name)})
    vars(server).update(call_tool=call)
    return server
