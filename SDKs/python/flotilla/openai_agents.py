"""Durable agents of the OpenAI Agents SDK. The runner is workflow code, and model requests and tool calls are steps."""

import asyncio
import contextlib
import copy
import dataclasses
import functools
import inspect
import json
import re
import typing
from collections.abc import AsyncIterator, Callable
from contextvars import ContextVar
from typing import Any, overload

import agents
from agents import Agent, FunctionTool, Model, ModelResponse, RunResult, Usage
from agents.function_schema import FuncSchema, function_schema
from agents.models.chatcmpl_stream_handler import ChatCmplStreamHandler
from agents.models.fake_id import FAKE_RESPONSES_ID
from agents.run import AgentRunner
from agents.run_internal import (
    agent_runner_helpers,
    run_loop,
    tool_execution,
    turn_preparation,
    turn_resolution,
)
from agents.tool import (
    _SYNC_FUNCTION_TOOL_MARKER,
    _FailureHandlingFunctionToolInvoker,
    _FunctionToolInvocationResult,
    _invoke_function_tool_with_metadata,
    default_tool_timeout_error_message,
    maybe_invoke_function_tool_failure_error_function,
)
from agents.tool_context import ToolContext
from agents.usage import _extract_raw_usage_snapshot, _response_usage_to_usage, _usage_delta
from openai.types import responses
from pydantic import TypeAdapter
from pydantic_core import to_jsonable_python

from ._differences import walk
from ._encoding import Duration
from ._error_classes import causes
from ._execution import in_workflow
from ._guard import allow_io
from ._logging import is_replaying
from ._steps import Retry
from .agents import MODEL_RETRY, ToolCall, _openai_handoffs, text_writer
from .agents._agent_runs import agent_run, ends_agent
from .agents._approvals import approve, denial
from .agents._calls import (
    Options,
    call_tool,
    check_no_options,
    check_plain_call,
    is_guarded,
    mark_blocking,
    refuse,
    refuse_in_step,
    request_model,
)
from .agents._connections import guard_connections
from .agents._context import await_writers, lock_of, own_context
from .agents._decisions import needs_same_approvals
from .agents._openai_mcp import DURABLE, mcp_server
from .agents._openai_sessions import DurableSession
from .agents._outputs import argument_defaults, complete_arguments, parsed, pending_defaults, with_defaults
from .agents._replay import digest
from .agents._retries import check_finish, for_model, is_server_failure, unfinished
from .agents._untyped import from_classes, with_classes
from .agents._writers import access_of
from .errors import FlotillaError, WorkflowCodeError

__all__ = ["mcp_server", "model", "run", "session", "tool"]

_USAGE = TypeAdapter(Usage)
#: pydantic restores this zone as a class of its own.
_UTC = re.compile(r"TzInfo\((0|UTC)\)|datetime\.timezone\.utc")
#: A longer result is not recorded a second time with its classes.
_TEXT_WITH_CLASSES_MAX = 100_000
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
        async with agent_run():
            return await _run_with_approvals(agent, input, config, approval_timeout, options)
    finally:
        needs_same_approvals.set(outer)


async def _run_with_approvals(
    agent: Agent[Any], input: Any, config: agents.RunConfig, timeout: Duration | None, options: dict[str, Any]
) -> RunResult:
    context = options.get("context")

    async def ask(item: agents.ToolApprovalItem) -> None:
        name, arguments = item.name or "tool", parsed(item.arguments or "{}")
        if answer := await approve(ToolCall(item.call_id or "", name, arguments), timeout, context):
            input.approve(item)
        else:
            input.reject(item, rejection_message=answer.reason)

    while True:
        # A replay would export the trace again.
        current = dataclasses.replace(config, tracing_disabled=True) if is_replaying() else config
        try:
            result = await agents.Runner.run(agent, input, run_config=current, **options)
        except agents.UserError as error:
            if own := next((link for link in causes(error) if isinstance(link, FlotillaError)), None):
                raise own from None
            raise
        if not result.interruptions:
            return result
        input = result.to_state()
        # The state has the context, and with it the answers.
        options.pop("context", None)
        await asyncio.gather(*map(ask, result.interruptions))


_run = AgentRunner.run
#: Tells the requests of a guardrail or a delegate from those of an agent with the same input.
_first_agent = ContextVar("flotilla.first_agent", default="")


@functools.wraps(_run)
async def _run_checked(self: AgentRunner, starting_agent: Agent[Any], *args: Any, **kwargs: Any) -> RunResult:
    """The SDK starts the delegates of `as_tool` itself, and not through `run`."""
    if in_workflow():
        config = kwargs.get("run_config") or {}
        _check_agent(starting_agent, config.get("model") if isinstance(config, dict) else config.model, set())
        if not isinstance(kwargs.get("session"), DurableSession | None):
            refuse("every replay would repeat the writes of this session; wrap it in flotilla.openai_agents.session")
    outer = _first_agent.get()
    _first_agent.set(starting_agent.name)
    try:
        async with agent_run() if in_workflow() else contextlib.nullcontext():
            return await _run(self, starting_agent, *args, **kwargs)
    finally:
        _first_agent.set(outer)


AgentRunner.run = _run_checked  # type: ignore[method-assign]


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
        if isinstance(given.on_invoke_tool, _Invoker):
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


# Models


def model(
    inner: Model | str, /, *, retry: Retry = MODEL_RETRY, stream: bool = True, require_finish_signal: bool = True
) -> Model:
    """Returns a model whose requests are steps. Without `stream`, they are not streamed and emit no text.

    With `require_finish_signal`, a stream that ends without a finish reason is retried.
    """
    guard_connections()
    return _Model(inner, Options(for_model(retry, agents.AgentsException)), stream, require_finish_signal)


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


class _Model(Model):
    _provider: agents.ModelProvider | None = None

    def __init__(self, inner: Model | str, options: Options, streams: bool, requires_finish: bool) -> None:
        self._given, self._options, self._streams, self._requires_finish = inner, options, streams, requires_finish
        self.model = inner if isinstance(inner, str) else getattr(inner, "model", None)

    def provided_by(self, provider: agents.ModelProvider) -> "_Model":
        """Returns a model that gets its name from a run's provider."""
        if not isinstance(self._given, str):
            return self
        own = _Model(self._given, self._options, self._streams, self._requires_finish)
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
        for each in kwargs["tools"] if "tools" in kwargs else args[3]:
            _check_tool(each)

        async def request() -> dict[str, Any]:
            try:
                response: Any = await (self._streamed if self._streams else self._inner.get_response)(*args, **kwargs)
            except agents.ModelBehaviorError as error:
                # This class is otherwise not retried.
                if "before receiving a finish_reason" in error.message:
                    raise ConnectionError(unfinished("flotilla.openai_agents.model")) from None
                if "terminal event" in error.message and is_server_failure(error.message):
                    raise ConnectionError(error.message) from None
                raise
            # The next request sends only the fields that are set.
            output = [item.to_dict(mode="json", warnings=False) for item in response.output]
            return {**vars(response), "output": output, "usage": _USAGE.dump_python(response.usage, mode="json")}

        items = _items(kwargs["input"] if "input" in kwargs else args[1])
        answered = {each.get("call_id") for each in items if "output" in each}
        recorded = await request_model(
            request, self._options, _first_agent.get(), _identity(items), answered, _calls_in
        )
        # The client library does not validate either, and providers differ in details.
        output = responses.Response.construct(output=recorded["output"]).output
        return ModelResponse(**recorded | {"output": output, "usage": _USAGE.validate_python(recorded["usage"])})

    async def _streamed(self, *args: Any, **kwargs: Any) -> ModelResponse:
        _requires_finish.set(self._requires_finish)
        last, items = None, []
        # Other servers than OpenAI's would report no usage.
        if (settings := kwargs.get("model_settings")) and settings.include_usage is None:
            kwargs["model_settings"] = dataclasses.replace(settings, include_usage=True)
        stream: AsyncIterator[Any] = self._inner.stream_response(*args, **kwargs)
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
    if isinstance(inner.on_invoke_tool, _Invoker):
        check_no_options(inner.name, Options(retry, at_most_once, inline, stream))
        return inner
    # A delegate makes steps of its own, and may ask for approvals.
    inline = inline or inner._is_agent_tool
    options = Options(retry, at_most_once, inline, stream)
    wrapped = copy.copy(inner)
    wrapped.on_invoke_tool = _Invoker(inner, options.around(getattr(inner, "__wrapped__", None)))
    return wrapped


async def _invoke_checked(*, function_tool: FunctionTool, context: ToolContext[Any], arguments: str) -> Any:
    """Delegates and the tools of MCP servers pass here too, before a tool's timeout starts."""
    queue, running = None, function_tool
    if in_workflow():
        call = ToolCall(context.tool_call_id, function_tool.name, parsed(arguments or "{}"))
        if isinstance(invoker := function_tool.on_invoke_tool, _Invoker):
            start = invoker.start_for(call.arguments)
        else:
            start = "inline" if function_tool._is_agent_tool else "step"
        use = access_of(invoker.function, context.context) if isinstance(invoker, _Invoker) else None
        if (denied := await denial(call, start, context.context, use)) is not None:
            return _FunctionToolInvocationResult(denied.reason, is_sdk_generated_error=True)
        if isinstance(invoker, _Invoker) and invoker.keeps_time and function_tool.timeout_seconds is not None:
            running = copy.copy(function_tool)
            running.on_invoke_tool, running.timeout_seconds = invoker.timing(function_tool.timeout_seconds), None
        if start == "step" or isinstance(invoker, _Invoker):
            # The wait for the context's lock must not use up a timeout.
            await await_writers(context.context, "timeout")
            queue = lock_of(
                context.context, (call.name, digest(call.arguments)) if start == "step" else None, "timeout"
            )
    outer = is_guarded.get()
    is_guarded.set(bool(function_tool.tool_output_guardrails))
    try:
        async with queue or contextlib.nullcontext():
            return await _invoke_function_tool_with_metadata(
                function_tool=running, context=context, arguments=arguments
            )
    except _TimedOut:
        return await _timeout_result(function_tool, context)
    finally:
        is_guarded.set(outer)


class _TimedOut(Exception):
    """Carries the recorded timeout of a step out of the tool's error handler."""


async def _timeout_result(timed: Any, context: ToolContext[Any]) -> _FunctionToolInvocationResult:
    """Does what the SDK does when its own timer fires."""
    facts = {"tool_name": timed.name, "timeout_seconds": timed.timeout_seconds}
    if timed.timeout_behavior == "raise_exception":
        raise agents.ToolTimeoutError(**facts) from None
    if timed.timeout_error_function is None:
        return _FunctionToolInvocationResult(default_tool_timeout_error_message(**facts), is_sdk_generated_error=True)
    text = timed.timeout_error_function(context, agents.ToolTimeoutError(**facts))
    return _FunctionToolInvocationResult(await text if inspect.isawaitable(text) else text)


vars(tool_execution)["_invoke_function_tool_with_metadata"] = _invoke_checked
_to_call_args = FuncSchema.to_call_args


def _to_completed_call_args(self: FuncSchema, data: Any) -> Any:
    complete_arguments(vars(data))
    return _to_call_args(self, data)


FuncSchema.to_call_args = _to_completed_call_args  # type: ignore[method-assign]


def _unless_invalid(retry: Retry) -> Callable[[BaseException], bool]:
    """Only the model can correct its arguments."""

    def may_retry(error: BaseException) -> bool:
        is_invalid = isinstance(error, agents.ModelBehaviorError) and error.message.startswith("Invalid JSON input")
        return not is_invalid and (retry.retry_if is None or retry.retry_if(error))

    return may_retry


def _is_same(back: object, result: object) -> bool:
    """Whether a replay restores a result and its text. The order of a set differs between processes."""
    texts = {_UTC.sub("UTC", str(each)) for each in (back, result)}
    has_set = any(isinstance(part, set | frozenset) and len(part) > 1 for _, part in walk(result))
    return type(back) is type(result) and (back == result) is True and len(texts) == 1 and not has_set


class _Invoker(_FailureHandlingFunctionToolInvoker):
    """Puts the step inside the tool's error handler, so that a retry sees the errors that become text."""

    def __init__(self, inner: FunctionTool, options: Options) -> None:
        if (retry := options.retry) is not None:
            options = dataclasses.replace(options, retry=dataclasses.replace(retry, retry_if=_unless_invalid(retry)))
        self._inner, self._options = inner, options
        self._timeout: float | None = None
        #: An interrupted at-most-once call ends its agent instead, and only the SDK's timer covers all attempts.
        self.keeps_time = not (options.inline or options.at_most_once or options.retry)
        self.function = getattr(inner, "__wrapped__", inner.on_invoke_tool)
        self._closure = self.function if in_workflow() else None
        self._invoke_tool_impl = getattr(inner.on_invoke_tool, "_invoke_tool_impl", inner.on_invoke_tool)

    def __agents_bind_function_tool__(self, function_tool: FunctionTool) -> "_Invoker":
        return self

    def timing(self, seconds: float) -> "_Invoker":
        """Returns an invoker with a timeout in its step. The SDK's timer would lose the step's changes."""
        (own := copy.copy(self))._timeout = seconds
        return own

    def start_for(self, arguments: object) -> str:
        """Returns the decision for a call. A step records its own validation."""
        if not self._options.inline:
            return "step"
        return "invalid" if self._validated(arguments) is None else "inline"

    def _validated(self, arguments: object) -> dict[str, Any] | None:
        try:
            return {} if self._parameters is None else vars(self._parameters.model_validate(arguments))
        except ValueError:
            return None

    @functools.cached_property
    def _parameters(self) -> Any:
        if self._inner._is_agent_tool or (function := getattr(self._inner, "__wrapped__", None)) is None:
            return None
        schema = function_schema(function, name_override="tool", use_docstring_info=False, strict_json_schema=False)
        return schema.params_pydantic_model

    async def __call__(self, ctx: ToolContext[Any], input: str) -> Any:
        invoker = self._inner.on_invoke_tool
        if not in_workflow():
            check_plain_call(self._inner.name, self._options)
            return await invoker(ctx, input)
        try:
            return await self._call(ctx, input)
        except Exception as error:
            # The model would continue after a cancellation, and would repeat a call whose outcome is unknown.
            is_fatal = ends_agent(error) or isinstance(error, WorkflowCodeError | _TimedOut)
            if is_fatal or not isinstance(invoker, _FailureHandlingFunctionToolInvoker):
                raise
            text = await maybe_invoke_function_tool_failure_error_function(
                function_tool=self._inner, context=ctx, error=error
            )
            if text is None:
                raise
            invoker._on_handled_error(self._inner, error, input, ctx)
            return text

    async def _call(self, ctx: ToolContext[Any], input: str) -> Any:
        call = ToolCall(ctx.tool_call_id, self._inner.name, parsed(input))
        if self._options.inline:
            body = functools.partial(self._invoke_tool_impl, ctx, input)
            given = parsed(input or "{}")
            with pending_defaults(await argument_defaults(call.name, self._validated(given) or {}, given)):
                return await call_tool(call, body, self._options, lambda result: (result, False), ctx.context)

        async def invoke() -> dict[str, Any]:
            if getattr(self._inner.on_invoke_tool, _SYNC_FUNCTION_TOOL_MARKER, False):
                mark_blocking()
            own, before = copy.copy(ctx), copy.deepcopy(ctx.usage)
            own.usage, own.context = copy.deepcopy(before), own_context.get()
            try:
                async with asyncio.timeout(self._timeout) as timer:
                    outcome = self._dump(await self._invoke_tool_impl(own, input))
            except Exception:
                if not timer.expired():
                    raise
                outcome = {"output": "ToolTimeoutError", "hasTimedOut": True}
            if own.usage != before:
                outcome["usage"] = _USAGE.dump_python(_usage_delta(before, own.usage), mode="json")
            return outcome

        outcome = await call_tool(
            call,
            invoke,
            self._options,
            lambda each: (each["output"], "hasTimedOut" in each),
            ctx.context,
            closure=self._closure,
        )
        if "usage" in outcome:
            ctx.usage.add(_USAGE.validate_python(outcome["usage"]))
        if "hasTimedOut" in outcome:
            raise _TimedOut
        try:
            if "withClasses" in outcome:
                return from_classes(outcome["withClasses"])
            return self._result.validate_python(outcome["output"]) if "isTyped" in outcome else outcome["output"]
        except Exception as error:
            # The model would take this for a failure of the call, and repeat it.
            refuse(f"the recorded result of tool '{call.name}' does not fit its return annotation: {error}")

    @functools.cached_property
    def _result(self) -> TypeAdapter[Any]:
        return TypeAdapter(typing.get_type_hints(self._inner.__wrapped__)["return"])

    def _dump(self, result: object) -> dict[str, Any]:
        """The model reads `str(result)`, so a result that does not come back equal is recorded as that text."""
        with contextlib.suppress(Exception):
            plain = json.loads(json.dumps(to_jsonable_python(result), allow_nan=False))
            is_structured = agents.ItemHelpers._convert_tool_output_as_structured(result) is not None
            if repr(plain) == repr(result) or is_structured or self._inner.output_json_schema:
                return {"output": plain}
            if _is_same(self._result.validate_python(plain), result):
                return {"output": plain, "isTyped": True}
        text = str(result)
        with contextlib.suppress(Exception):
            if len(text) <= _TEXT_WITH_CLASSES_MAX and _is_same(from_classes(plain := with_classes(result)), result):
                return {"output": text, "withClasses": plain}
        return {"output": text}


# Sessions


def session(inner: agents.Session | Callable[[], agents.Session], /) -> agents.Session:
    """Returns a session whose reads and writes are steps. In a workflow, pass a function that opens the session."""
    with allow_io():
        opened = inner() if callable(inner) else inner
    if in_workflow() and isinstance(opened, agents.SQLiteSession) and opened._is_memory_db and callable(inner):
        refuse("a replay would find this session empty, because it is in memory; give it a file, or use a Transcript")
    if hasattr(opened, "run_compaction"):
        raise TypeError("a compacting session cannot be durable; wrap its underlying session, and compact in a step")
    return DurableSession(opened)
