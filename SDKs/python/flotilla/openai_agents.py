"""Durable agents of the OpenAI Agents SDK. The runner is workflow code, and model requests and tool calls are steps."""

import asyncio
import contextlib
import copy
import dataclasses
import functools
import re
from collections.abc import AsyncIterator, Callable
from contextvars import ContextVar
from typing import Any, overload

import agents
from agents import Agent, FunctionTool, Model, ModelResponse, RunResult, Usage
from agents.models.chatcmpl_stream_handler import ChatCmplStreamHandler
from agents.models.fake_id import FAKE_RESPONSES_ID
from agents.run import AgentRunner
from agents.run_internal import (
    agent_runner_helpers,
    run_loop,
    turn_preparation,
    turn_resolution,
)
from agents.run_internal.prompt_cache_key import _model_supports_default_prompt_cache_key
from agents.usage import _extract_raw_usage_snapshot, _response_usage_to_usage
from openai.types import responses

from ._encoding import Duration
from ._error_classes import causes
from ._execution import in_workflow
from ._guard import allow_io
from ._logging import is_replaying
from ._steps import Retry
from .agents import MODEL_RETRY, ToolCall, _openai_handoffs, _openai_tools, text_writer
from .agents._agent_runs import agent_run
from .agents._approvals import DENIED, approve
from .agents._calls import Options, check_no_options, refuse, refuse_in_step
from .agents._connections import guard_connections
from .agents._decisions import decisions, needs_same_approvals
from .agents._endings import endings
from .agents._errors import CallFailed
from .agents._model_requests import request_model, shaping_options
from .agents._openai_mcp import DURABLE, mcp_server
from .agents._openai_sessions import DurableSession
from .agents._openai_tools import USAGE, Invoker
from .agents._outputs import parsed, with_defaults
from .agents._overrides import overrides_only_plain
from .agents._replay import digest
from .agents._retries import check_finish, for_model, is_server_failure, unfinished
from .agents._rewrapping import check_same_options
from .errors import FlotillaError

__all__ = ["mcp_server", "model", "run", "session", "tool"]

_LOCAL_TOOLS = (agents.ComputerTool, agents.CustomTool, agents.ApplyPatchTool, agents.LocalShellTool)


async def run(agent: Agent[Any], input: Any, *, approval_timeout: Duration | None = None, **options: Any) -> RunResult:
    """Like `Runner.run`. In a workflow, it also waits for approvals, and raises Flotilla's errors unwrapped."""
    if not in_workflow():
        if (result := await agents.Runner.run(agent, input, **options)).interruptions:
            refuse_in_step(f"tool '{result.interruptions[0].name}' cannot wait for approval")
        return result
    config = options.pop("run_config", None) or {}
    config = agents.RunConfig(**config) if isinstance(config, dict) else config
    # An approval starts the runner again, which reads and writes the session in other portions.
    outer = needs_same_approvals.get()
    needs_same_approvals.set(outer or options.get("session") is not None)
    try:
        async with agent_run(is_loop=True):
            return await _run_with_approvals(agent, input, config, approval_timeout, options)
    finally:
        needs_same_approvals.set(outer)


async def _run_with_approvals(
    agent: Agent[Any], input: Any, config: agents.RunConfig, timeout: Duration | None, options: dict[str, Any]
) -> RunResult:
    context = options.get("context")
    _begin_turn(input, options)

    async def ask(item: agents.ToolApprovalItem) -> None:
        name, arguments = item.name or "tool", parsed(item.arguments or "{}")
        if answer := await approve(ToolCall(item.call_id or "", name, arguments), timeout, context):
            input.approve(item)
        else:
            is_formatted = config.tool_error_formatter is not None and answer.reason == DENIED
            input.reject(item, rejection_message=None if is_formatted else answer.reason)

    while True:
        # A replay would export the trace again.
        current = dataclasses.replace(config, tracing_disabled=True) if is_replaying() else config
        try:
            result = await agents.Runner.run(agent, input, run_config=current, **options)
        except agents.UserError as error:
            own = next((link for link in causes(error) if isinstance(link, FlotillaError)), None)
            # The step's failure only carries the error of a tool with a retry.
            if own is not None and not isinstance(own.cause, CallFailed):
                raise own from None
            raise
        if not result.interruptions:
            return result
        input = result.to_state()
        # The state has the context, and with it the answers.
        options.pop("context", None)
        try:
            # A handoff waits for the approvals of its response.
            handoffs = [each.tool_call for each in getattr(result._last_processed_response, "handoffs", ())]
            await decisions().settle_siblings({each.call_id for each in (*result.interruptions, *handoffs)})
            await asyncio.gather(*map(ask, result.interruptions))
        except BaseException:
            _openai_tools.forget_delegates(input)
            raise


_run = AgentRunner.run
#: The name and the context that tell the requests of a guardrail or a delegate from others with the same input.
_first_agent: ContextVar[tuple[str, object]] = ContextVar("flotilla.first_agent", default=("", None))


@functools.wraps(_run)
async def _run_checked(self: AgentRunner, starting_agent: Agent[Any], *args: Any, **kwargs: Any) -> RunResult:
    """The SDK starts the delegates of `as_tool` itself, and not through `run`."""
    input = args[0] if args else kwargs.get("input")
    if in_workflow():
        config = kwargs.get("run_config") or {}
        _check_agent(starting_agent, config.get("model") if isinstance(config, dict) else config.model, set())
        _begin_turn(input, kwargs)
    outer, context = _first_agent.get(), kwargs.get("context")
    context = context.context if isinstance(context, agents.RunContextWrapper) else context
    _first_agent.set((starting_agent.name, context))
    try:
        async with agent_run(is_loop=True) if in_workflow() else contextlib.nullcontext():
            if in_workflow() and isinstance(input, str | list):
                endings().begin(starting_agent.name, input, context)
            return await _run(self, starting_agent, *args, **kwargs)
    except (Exception, asyncio.CancelledError):
        _openai_tools.forget_interruptions()
        raise
    finally:
        _first_agent.set(outer)


AgentRunner.run = _run_checked  # type: ignore[method-assign]


def _begin_turn(input: object, options: dict[str, Any]) -> None:
    if isinstance(given := options.get("session"), DurableSession):
        options["session"] = given.for_turn(_identity(_items(input)) if isinstance(input, str | list) else None)
    elif given is not None:
        refuse("every replay would repeat the writes of this session; wrap it in flotilla.openai_agents.session")


def _check_agent(agent: object, override: object, seen: set[int]) -> None:
    if not isinstance(agent, Agent) or id(agent) in seen:
        return
    seen.add(id(agent))
    if not isinstance(override or agent.model, _Model):
        refuse(f"the model of agent '{agent.name}' is not durable; wrap it in flotilla.openai_agents.model")
    for server in agent.mcp_servers:
        if not hasattr(server, DURABLE):
            refuse(
                f"an MCP server of agent '{agent.name}' is not durable; wrap it in flotilla.openai_agents.mcp_server"
            )
    for handoff in agent.handoffs:
        _check_agent(target() if (target := getattr(handoff, "_agent_ref", None)) else handoff, override, seen)
    for each in agent.tools:
        _check_agent(getattr(each, "_agent_instance", None), override, seen)


def _check_tool(given: agents.Tool) -> None:
    if isinstance(given, FunctionTool):
        if isinstance(given.on_invoke_tool, Invoker):
            return
        if not given._is_agent_tool and not (given._mcp_server_ref and hasattr(given._mcp_server_ref(), DURABLE)):
            refuse(f"tool '{given.name}' is not durable; wrap it in flotilla.openai_agents.tool")
    elif isinstance(given, _LOCAL_TOOLS) or getattr(given, "executor", None):
        refuse(f"every replay would repeat the calls of a {type(given).__name__}; use a function tool instead")


_finish = turn_resolution.execute_final_output


async def _finish_with_defaults(*, final_output: Any, new_response: Any, **others: Any) -> Any:
    # With a call in the response, the output is a tool's result.
    if in_workflow() and all(each.type != "function_call" for each in new_response.output):
        texts = [text for each in new_response.output if (text := agents.ItemHelpers.extract_last_text(each))]
        final_output = await with_defaults(final_output, texts[-1] if texts else "")
    return await _finish(final_output=final_output, new_response=new_response, **others)


vars(turn_resolution)["execute_final_output"] = _finish_with_defaults
_openai_handoffs.install()
_openai_tools.install()


# Models


def model(
    inner: Model | str, /, *, retry: Retry = MODEL_RETRY, stream: bool = True, require_finish_signal: bool = True
) -> Model:
    """Returns a model whose requests are steps. Without `stream`, they are not streamed and emit no text.

    With `require_finish_signal`, a stream that ends without a finish reason is retried.
    """
    guard_connections()
    if not isinstance(inner, _Model):
        return _Model(inner, retry, stream, require_finish_signal)
    if (given := (retry, stream, require_finish_signal)) != (MODEL_RETRY, True, True):
        check_same_options("this model", (inner._retry, inner._streams, inner._requires_finish), given)
    return inner


#: The last events of a response that has failed, and the codes with which another request would fail too.
_FAILED = re.compile(r"terminal event `(response\.failed|response\.error|error)`")
_FINAL_CODE = re.compile(r"code=\W*\w*(invalid|unsupported|quota|policy|context_length|image|not_found)")
#: None outside a model's step.
_requires_finish: ContextVar[bool | None] = ContextVar("flotilla.requires_finish", default=None)
_handle_stream = vars(ChatCmplStreamHandler)["handle_stream"].__func__


async def _checked_chunks(stream: AsyncIterator[Any]) -> AsyncIterator[Any]:
    async for chunk in stream:
        for choice in chunk.choices or ():
            check_finish(choice.finish_reason)
        yield chunk


def _handle_stream_checked(cls: object, response: object, stream: Any, *args: Any, **kwargs: Any) -> Any:
    """The SDK requires a finish reason only from OpenAI's own address, and has no setting for that."""
    if _requires_finish.get():
        kwargs["require_finish_reason"] = True
    if _requires_finish.get() is not None:
        stream = _checked_chunks(stream)
    return _handle_stream(cls, response, stream, *args, **kwargs)


ChatCmplStreamHandler.handle_stream = classmethod(_handle_stream_checked)  # type: ignore[method-assign, assignment]


_fetch_response = agents.OpenAIChatCompletionsModel._fetch_response


@functools.wraps(_fetch_response)
async def _fetch_checked(*args: Any, **kwargs: Any) -> Any:
    """The SDK drops the finish reason of an answer that is not streamed."""
    response = await _fetch_response(*args, **kwargs)
    for choice in getattr(response, "choices", None) or () if _requires_finish.get() is not None else ():
        check_finish(choice.finish_reason)
    return response


agents.OpenAIChatCompletionsModel._fetch_response = _fetch_checked  # type: ignore[method-assign]


def _items(input: Any) -> list[dict[str, Any]]:
    if isinstance(input, str):
        return [{"role": "user", "content": input}]
    return [each if isinstance(each, dict) else vars(each) for each in input]


def _identity(items: list[dict[str, Any]]) -> str:
    """Identifies a request by what users and tools have said. Approvals reorder the results."""
    results = sorted((each for each in items if "output" in each), key=lambda each: str(each.get("call_id")))
    questions = [each.get("content") for each in items if each.get("role") == "user"]
    return digest([questions, [each["output"] for each in results]])


def _calls_in(recorded: dict[str, Any]) -> list[ToolCall]:
    calls = [each for each in recorded["output"] if each.get("type") == "function_call"]
    return [ToolCall(each["call_id"], each["name"], parsed(each.get("arguments") or "{}")) for each in calls]


def _qualified_in(recorded: dict[str, Any]) -> list[ToolCall]:
    """The namespace of a deferred tool without one is its own name."""
    spaces = [each.get("namespace") for each in recorded["output"] if each.get("type") == "function_call"]
    return [
        call if space in (None, "", call.name) else dataclasses.replace(call, name=f"{space}.{call.name}")
        for call, space in zip(_calls_in(recorded), spaces, strict=True)
    ]


class _Model(Model):
    _provider: agents.ModelProvider | None = None

    def __init__(self, inner: Model | str, retry: Retry, streams: bool, requires_finish: bool) -> None:
        self._given, self._retry, self._streams, self._requires_finish = inner, retry, streams, requires_finish
        self._options = Options(for_model(retry, agents.AgentsException))
        self.model = inner if isinstance(inner, str) else getattr(inner, "model", None)

    def provided_by(self, provider: agents.ModelProvider) -> "_Model":
        """Returns a model that gets its name from a run's provider."""
        if not isinstance(self._given, str):
            return self
        own = _Model(self._given, self._retry, self._streams, self._requires_finish)
        own._provider = provider
        return own

    @functools.cached_property
    def _inner(self) -> Model:
        """Is resolved late, so that a replay needs no credentials."""
        if not isinstance(self._given, str):
            return self._given
        with allow_io():
            return (self._provider or agents.MultiProvider()).get_model(self._given)

    def get_default_model_settings(self) -> agents.ModelSettings | None:
        return self._inner.get_default_model_settings()

    def _get_request_settings(self, *args: Any, **kwargs: Any) -> agents.ModelSettings:
        return self._inner._get_request_settings(*args, **kwargs)

    def _supports_default_prompt_cache_key(self) -> bool:
        # A model may create its client to answer this, and a replay needs no credentials.
        with allow_io(), contextlib.suppress(Exception):
            return bool(_model_supports_default_prompt_cache_key(self._inner))
        return False

    def get_retry_advice(self, request: Any) -> Any:
        return None if in_workflow() else self._inner.get_retry_advice(request)

    async def _cleanup_on_run_end(self, owner: object) -> None:
        if not in_workflow():
            await self._inner._cleanup_on_run_end(owner)

    async def close(self) -> None:
        await self._inner.close()

    async def get_response(self, *args: Any, **kwargs: Any) -> ModelResponse:
        if not in_workflow():
            return await self._inner.get_response(*args, **kwargs)
        for each in (tools := kwargs["tools"] if "tools" in kwargs else args[3]):
            _check_tool(each)

        async def request() -> dict[str, Any]:
            _requires_finish.set(self._requires_finish)
            try:
                response: Any = await (self._with_text if self._streams else self._inner.get_response)(*args, **kwargs)
            except agents.ModelBehaviorError as error:
                # This class is otherwise not retried.
                if "before receiving a finish_reason" in error.message:
                    raise ConnectionError(unfinished("flotilla.openai_agents.model")) from None
                if _FAILED.search(error.message) and (
                    is_server_failure(error.message) or not _FINAL_CODE.search(error.message)
                ):
                    raise ConnectionError(error.message) from None
                raise
            # The next request sends only the fields that are set.
            output = [item.to_dict(mode="json", warnings=False) for item in response.output]
            return {**vars(response), "output": output, "usage": USAGE.dump_python(response.usage, mode="json")}

        items = _items(kwargs["input"] if "input" in kwargs else args[1])
        answered = {each.get("call_id") for each in items if "output" in each}
        answers = [each.get("content") for each in items if each.get("role") == "assistant"]
        prompts = [each.get("content") for each in items if each.get("role") in ("system", "developer")]
        prompt = [self.model, args[0] if args else kwargs.get("system_instructions"), prompts, answers[-1:]]
        schema = kwargs["output_schema"] if "output_schema" in kwargs else args[4]
        prompt += [[each.name for each in tools], schema and schema.name()]
        prompt += [kwargs.get(name) for name in ("previous_response_id", "conversation_id", "prompt")]
        prompt += [shaping_options(vars(kwargs["model_settings"] if "model_settings" in kwargs else args[2]))]
        prompt += [getattr(each, "vector_store_ids", None) for each in tools]
        prompt += [getattr(each, "filters", None) for each in tools]
        asker, context = _first_agent.get()
        schemas = {
            each.qualified_name: _openai_tools.schema_of(each) for each in tools if isinstance(each, FunctionTool)
        }
        recorded = await request_model(
            request,
            self._options,
            asker,
            _identity(items),
            answered,
            _calls_in,
            prompt,
            context,
            schemas,
            qualified_in=_qualified_in,
        )
        # The client library does not validate either, and providers differ in details.
        output = responses.Response.construct(output=recorded["output"]).output
        return ModelResponse(**recorded | {"output": output, "usage": USAGE.validate_python(recorded["usage"])})

    async def _with_text(self, *args: Any, **kwargs: Any) -> ModelResponse:
        if not overrides_only_plain(self._inner, {"get_response"}, {"stream_response"}):
            with contextlib.suppress(NotImplementedError):
                return await self._streamed(*args, **kwargs)
        response = await self._inner.get_response(*args, **kwargs)
        async with text_writer() as write:
            for each in response.output:
                write(agents.ItemHelpers.extract_text(each) or "")
        return response

    async def _streamed(self, *args: Any, **kwargs: Any) -> ModelResponse:
        last, items = None, []
        # Other servers than OpenAI's would report no usage.
        if (settings := kwargs.get("model_settings")) and settings.include_usage is None:
            kwargs["model_settings"] = dataclasses.replace(settings, include_usage=True)
        stream: AsyncIterator[Any] = self._inner.stream_response(*args, **kwargs)
        if not hasattr(stream, "__aiter__"):
            # The SDK's abstract class makes a model without streams declare a stub.
            getattr(stream, "close", lambda: None)()
            raise NotImplementedError
        async with text_writer() as write:
            async for event in stream:
                if event.type == "response.output_text.delta":
                    write(event.delta)
                elif event.type == "response.output_item.done":
                    items.append(event.item)
                elif event.type == "response.completed":
                    last = event.response
        if last is None:
            raise ConnectionError("the model's stream has ended without a complete response")
        usage = _response_usage_to_usage(last.usage) if last.usage else Usage(requests=1)
        id = None if last.id == FAKE_RESPONSES_ID else last.id
        raw = _extract_raw_usage_snapshot(last) if settings and settings.preserve_raw_usage else None
        return ModelResponse(last.output or items, usage, id, getattr(last, "_request_id", None), raw_usage=raw)

    def stream_response(self, *args: Any, **kwargs: Any) -> AsyncIterator[Any]:
        if in_workflow():
            refuse("a workflow cannot use Runner.run_streamed; use run, and read the stream flotilla.agents.events")
        return self._inner.stream_response(*args, **kwargs)


def _model_of_run(agent: Agent[Any], run_config: agents.RunConfig) -> Model:
    """The SDK asks the run's provider only for a bare name."""
    found = turn_preparation.get_model(agent, run_config)
    return found.provided_by(run_config.model_provider) if isinstance(found, _Model) else found


_default_settings = turn_preparation._model_settings_for_resolved_name


def _default_settings_of_name(agent: Agent[Any], run_config: agents.RunConfig, model: Model) -> Any:
    """The SDK has default settings only for a bare name."""
    if isinstance(chosen := run_config.model or agent.model, _Model) and isinstance(chosen._given, str):
        run_config = dataclasses.replace(run_config, model=chosen._given)
    return _default_settings(agent, run_config, model)


vars(turn_preparation)["_model_settings_for_resolved_name"] = _default_settings_of_name
vars(run_loop)["get_model"] = vars(agent_runner_helpers)["get_model"] = _model_of_run


# Tools


@overload
def tool(
    inner: FunctionTool | Callable[..., Any],
    /,
    *,
    retry: Retry | None = None,
    at_most_once: bool = False,
    inline: bool = False,
    stream: bool = True,
) -> FunctionTool: ...
@overload
def tool(
    *, retry: Retry | None = None, at_most_once: bool = False, inline: bool = False, stream: bool = True
) -> Callable[[FunctionTool | Callable[..., Any]], FunctionTool]: ...
def tool(
    inner: Any = None,
    /,
    *,
    retry: Retry | None = None,
    at_most_once: bool = False,
    inline: bool = False,
    stream: bool = True,
) -> Any:
    """Returns a tool whose calls are steps. An `inline` tool is workflow code, and may wait or start children."""
    if inner is None:
        return functools.partial(tool, retry=retry, at_most_once=at_most_once, inline=inline, stream=stream)
    if not isinstance(inner, FunctionTool):
        inner = agents.function_tool(inner)
    if isinstance(inner.on_invoke_tool, Invoker):
        check_no_options(inner.name, Options(retry, at_most_once, inline, stream))
        return inner
    # A delegate makes steps of its own, and may ask for approvals.
    inline = inline or inner._is_agent_tool
    options = Options(retry, at_most_once, inline, stream)
    wrapped = copy.copy(inner)
    wrapped.on_invoke_tool = Invoker(inner, options.around(getattr(inner, "__wrapped__", None)))
    return wrapped


# Sessions


def session(inner: agents.Session | Callable[[], agents.Session], /) -> agents.Session:
    """Returns a session whose reads and writes are steps. In a workflow, pass a function that opens the session."""
    with allow_io():
        opened = inner() if callable(inner) else inner
    if type(opened) is DurableSession:
        return opened
    stored = getattr(opened, "underlying_session", opened)
    is_in_memory = getattr(stored, "_is_memory_db", False) or getattr(stored, "db_path", None) == ":memory:"
    if (url := getattr(getattr(stored, "_engine", None), "url", None)) and url.drivername.startswith("sqlite"):
        is_in_memory = url.database in (None, "", ":memory:")
    if in_workflow() and is_in_memory and callable(inner):
        refuse("a replay would find this session empty, because it is in memory; give it a file, or use a Transcript")
    if hasattr(opened, "run_compaction"):
        raise TypeError("a compacting session cannot be durable; wrap its underlying session, and compact in a step")
    return DurableSession(opened)
