"""Durable agents of pydantic-ai. The agent's loop is workflow code, and model requests and tool calls are steps."""

import asyncio
import contextlib
import dataclasses
import functools
from collections.abc import AsyncIterable, AsyncIterator, Awaitable, Callable, Mapping
from contextvars import ContextVar
from datetime import UTC, datetime, timedelta
from typing import Any, Literal

from pydantic_ai import (
    AbstractConcurrencyLimiter,
    Agent,
    DeferredToolRequests,
    DeferredToolResults,
    RunContext,
    ToolDenied,
    _utils,
    messages,
)
from pydantic_ai import durable_exec as durable
from pydantic_ai.agent import EventStreamHandler
from pydantic_ai.capabilities import HandleDeferredToolCalls
from pydantic_ai.exceptions import ModelConnectionError, ModelEmptyResponseError
from pydantic_ai.models import Model
from pydantic_ai.toolsets import AbstractToolset, FunctionToolset

from ._encoding import Duration
from ._execution import in_workflow, running
from ._logging import is_replaying
from ._messages import awakeable
from ._records import now, sleep
from ._steps import Retry
from .agents import (
    MODEL_RETRY,
    _pydantic_arguments,
    _pydantic_backend,
    _pydantic_deferrals,
    _pydantic_ids,
    _pydantic_models,
    _pydantic_sessions,
    _pydantic_steps,
    _pydantic_toolsets,
    text_writer,
)
from .agents._agent_runs import agent_run, current_agent
from .agents._approvals import approve
from .agents._calls import Options, as_plain_call, check_plain_call, record, refuse
from .agents._connections import guard_connections
from .agents._context import own_context
from .agents._decisions import decisions
from .agents._endings import endings
from .agents._members import unchangeable
from .agents._outputs import with_defaults
from .agents._pydantic_backend import Backend, Denied, call_of, identity_of
from .agents._pydantic_history import History
from .agents._pydantic_outputs import Processing, output_functions, processing
from .agents._pydantic_steps import detached, is_cut, step_checks, tool_usage
from .agents._pydantic_toolsets import function_of
from .agents._retries import check_finish, for_model, unfinished
from .errors import InvalidInput, Rejected, RunCancelled, TimedOut, Unencodable

__all__ = ["Durability", "ToolOptions"]

ToolOptions = Options

#: Those of the running agent and of its run.
_output_schemas: ContextVar[tuple[Any, ...]] = ContextVar("flotilla.output_schemas", default=())


def _clock() -> datetime:
    """Stamps messages with the workflow's time, so that they are equal in a replay."""
    return datetime.fromtimestamp(execution.time(), UTC) if (execution := running()) else datetime.now(UTC)


class _Waiter(durable.ExternalEventWaiter):
    async def wait(self, name: str, *, ask: Callable[[str], Awaitable[Any]], timeout: timedelta | None) -> Any:
        await decisions().move_on()
        # Another agent's wait must not take this one's answer.
        name += f":{run.response_id}" if (run := current_agent()) and run.response_id else ""
        event = await awakeable(name, timeout=timeout)
        answer = await record(f"{name}.ask", lambda: detached(lambda: ask(event.token)), Options())
        try:
            return await event.result() if answer is None else answer
        except (TimedOut, Rejected) as error:
            raise durable.ExternalEventError(str(error)) from error


def _check_finish(response: messages.ModelResponse) -> None:
    try:
        check_finish((response.provider_details or {}).get("finish_reason"))
    except ConnectionError as error:
        raise ModelConnectionError(model_name=response.model_name or "", message=str(error), phase="read") from None


class Durability(durable.BaseDurabilityCapability[Any]):
    """The capability that makes an agent durable in a workflow. Elsewhere it changes nothing.

    `retry` is the policy of model requests. Without `stream`, they are not streamed and emit no text. `tools` has
    options by tool name. Without `approvals`, the application handles calls that require one.
    With `require_finish_signal`, a stream that ends without a finish reason is retried.
    """

    engine_spec = durable.DurabilityEngineSpec(
        engine_name="Flotilla",
        durable_unit_noun="step",
        durable_container_noun="workflow",
        codec=durable.JSON_CODEC,
        serialization_failure=lambda error: Unencodable(str(error)),
        toolset_lifecycles={
            "function": "enter-outside-durable",
            "mcp": "enter-outside-durable",
            "dynamic": "enter-never",
        },
        unsupported_runtime_toolset_kinds=frozenset({"function", "mcp", "dynamic"}),
        cancellation_error_types=(RunCancelled,),
        thread_wakeable_loop=False,
        _records_unit_failures=True,
    )
    _records_wrapper_toolset_leaves = True

    def __init__(
        self,
        *,
        retry: Retry = MODEL_RETRY,
        stream: bool = True,
        require_finish_signal: bool = True,
        tools: Mapping[str, ToolOptions] | None = None,
        approvals: bool = True,
        approval_timeout: Duration | None = None,
        models: Mapping[str, Model] | None = None,
        event_stream_handler: EventStreamHandler[Any] | None = None,
        name: str | None = None,
    ) -> None:
        super().__init__(models=models, event_stream_handler=event_stream_handler, name=name)
        guard_connections()
        self._model_options = Options(for_model(retry, *durable.NON_RETRYABLE_ERRORS, but=(ModelEmptyResponseError,)))
        self._streams, self._tools = stream, dict(tools or {})
        self._requires_finish = require_finish_signal
        self._asks, self._approval_timeout = approvals, approval_timeout
        self._forget_tools()

    def _forget_tools(self) -> None:
        self._is_local, self._functions = in_workflow(), dict[str, object]()
        self._static_names, self._unchecked = set[str](), set[str]()

    def _bind_to_agent(self, agent: Any) -> None:
        # Each agent gets a shallow copy of the capability.
        self._forget_tools()
        super()._bind_to_agent(agent)

    @property
    def in_durable_context(self) -> bool:
        return in_workflow()

    def get_durable_operation_backend(self) -> Backend:
        plain = Options()
        config = durable.RoleBasedOperationConfig(
            model=self._model_options, event=plain, capability=plain, tool=plain, resolve_tool=self._options_of
        )
        backend = Backend(agent_name=self.name, default_model_id=self.default_model_id, config=config)
        backend.tools, backend.functions, backend.is_local = self._tools, self._functions, self._is_local
        backend.static_names, backend.unchecked = self._static_names, self._unchecked
        return backend

    async def wrap_run(self, ctx: RunContext[Any], *, handler: Any) -> Any:
        if not in_workflow():
            return await handler()
        with _utils.disable_threads(), _utils.override_now_utc(_clock), durable.replay_scope(is_replaying=is_replaying):
            return await super().wrap_run(ctx, handler=handler)

    async def wrap_output_validate(
        self, ctx: RunContext[Any], *, output_context: Any, output: Any, handler: Any
    ) -> Any:
        value = await handler(output)
        if not in_workflow() or ctx.partial_output:
            return value
        return await with_defaults(value, _utils.strip_markdown_fences(output) if isinstance(output, str) else output)

    async def wrap_output_process(self, ctx: RunContext[Any], *, output_context: Any, output: Any, handler: Any) -> Any:
        outer, is_local = processing.get(), self._is_local or len({*map(id, _output_schemas.get())}) > 1
        processing.set(
            Processing(
                ctx, self._tools, self._durable_run_context, lambda: [self.name, identity_of(ctx.messages)], is_local
            )
        )
        try:
            return await handler(output)
        finally:
            processing.set(outer)

    # Tools

    def _options_of(self, operation: object, tool: Any, name: str) -> Options | Literal[False]:
        if tool is None:
            # Listing tools is as safe to repeat as a model request.
            return self._model_options
        options = _pydantic_toolsets.options_in(self._tools, name, tool)
        if options.inline:
            if getattr(operation, "toolset_kind", None) != "function":
                raise InvalidInput(f"tool '{name}' cannot be inline, because its toolset may do I/O")
            return False
        if getattr(operation, "toolset_kind", None) == "dynamic":
            # Only a step knows the function, and a replay does not run that.
            return options
        self._functions[name] = function_of(tool)
        return options.around(self._functions[name])

    def get_wrapper_toolset(self, toolset: AbstractToolset[Any]) -> AbstractToolset[Any] | None:
        if in_workflow():
            leaves: list[AbstractToolset[Any]] = []
            toolset.apply(leaves.append)
            for leaf in leaves:
                bases = set(type(leaf).__mro__) - {AbstractToolset}
                if not any(base.__module__.startswith("pydantic_ai") for base in bases):
                    refuse(f"every replay would repeat the calls of {leaf.label}; return it from a DynamicToolset")
                _pydantic_toolsets.check_lifecycle(leaf)
            functions = [leaf for leaf in leaves if isinstance(leaf, FunctionToolset)]
            self._static_names.update(*(leaf.tools for leaf in functions))
            outputs = map(output_functions, _output_schemas.get())
            unknown = set(self._tools).difference(*(leaf.tools for leaf in functions), *outputs)
            if unknown and len(functions) == len(leaves):
                refuse(f"Durability has options for {sorted(unknown)}, but agent '{self.name}' has no such tool")
            self._unchecked.update(unknown)
        return super().get_wrapper_toolset(toolset)

    async def wrap_tool_execute(
        self, ctx: RunContext[Any], *, call: Any, tool_def: Any, args: Any, handler: Any
    ) -> Any:
        if not in_workflow():
            check_plain_call(tool_def.name, self._tools.get(tool_def.name, Options()))
        try:
            with contextlib.nullcontext() if in_workflow() else as_plain_call(tool_def.name, args):
                return await super().wrap_tool_execute(ctx, call=call, tool_def=tool_def, args=args, handler=handler)
        except Denied as denied:
            return ToolDenied(str(denied))

    def _build_dynamic_toolset(self, toolset: Any) -> Any:
        built = super()._build_dynamic_toolset(toolset)
        # Workflow code could not close a connection that a step has left open.
        built._units_share_run_context = False
        return built

    def _durable_run_context(self, ctx: RunContext[Any]) -> RunContext[Any]:
        if (checks := step_checks.get(None)) is not None:
            metadata, check = unchangeable(ctx.metadata, "ctx.metadata", "keep that in deps, or use an inline tool")
            checks.append(check)
            if (usage := tool_usage.get()) is not None:
                sessions = _pydantic_sessions.current_sessions.get()
                checks.append((history := History(ctx.messages, sessions.snapshots if sessions else None)).check)
                ctx = dataclasses.replace(ctx, metadata=metadata, usage=usage, deps=own_context.get(), messages=history)
            else:
                deps, check = unchangeable(ctx.deps, "ctx.deps", "change it in a tool, a hook or the handler of run")
                checks.append(check)
                ctx = dataclasses.replace(ctx, metadata=metadata, deps=deps)
        return super()._durable_run_context(ctx)

    # Waits

    def get_ordering(self) -> Any:
        """A handler with a token is innermost too, and must get the approvals first."""
        own: Any = super().get_ordering()
        return dataclasses.replace(own, wrapped_by=(*own.wrapped_by, HandleDeferredToolCalls))

    async def handle_deferred_tool_calls(
        self, ctx: RunContext[Any], *, requests: DeferredToolRequests
    ) -> DeferredToolResults | None:
        if (
            not in_workflow()
            or not self._asks
            or any(each.allows_deferred_tools for each in _output_schemas.get()[-1:])
        ):
            return None
        results = DeferredToolResults()

        async def ask(call: messages.ToolCallPart) -> None:
            answer = await approve(call_of(call), self._approval_timeout, ctx.deps)
            results.approvals[call.tool_call_id] = answer.approved or ToolDenied(answer.reason)

        await _pydantic_deferrals.settle_siblings()
        await asyncio.gather(*map(ask, requests.approvals))
        return results

    def external_event_waiter(self) -> durable.ExternalEventWaiter:
        return _Waiter()

    async def durable_sleep(self, seconds: float) -> None:
        await sleep(max(seconds, 0))

    # Streaming

    @property
    def has_wrap_run_event_stream(self) -> bool:
        return (self._streams and in_workflow()) or super().has_wrap_run_event_stream

    def _model_stream_event_handler(self) -> EventStreamHandler[Any] | None:
        return self._emit_text if self._streams else self._event_stream_handler

    async def _model_request_operation(self, params: Any) -> messages.ModelResponse:
        _check_finish(response := await super()._model_request_operation(params))
        return response

    def _completed_stream_result(self, params: Any, model: Model, streamed: Any, response: Any, start: Any) -> Any:
        if is_cut(streamed, response) and self._requires_finish and not streamed.cancelled:
            raise ModelConnectionError(model_name=model.model_name, message=unfinished("Durability"), phase="read")
        _check_finish(response)
        return super()._completed_stream_result(params, model, streamed, response, start)

    async def _emit_text(self, ctx: RunContext[Any], stream: AsyncIterable[messages.AgentStreamEvent]) -> None:
        async def tapped() -> AsyncIterator[messages.AgentStreamEvent]:
            async for event in stream:
                if isinstance(event, messages.PartStartEvent) and isinstance(event.part, messages.TextPart):
                    write(event.part.content)
                elif isinstance(event, messages.PartDeltaEvent) and isinstance(event.delta, messages.TextPartDelta):
                    write(event.delta.content_delta)
                yield event

        async with text_writer() as write:
            rest = tapped()
            if self._event_stream_handler is not None:
                await self._event_stream_handler(ctx, rest)
            async for _ in rest:
                pass

    # IDs and time

    async def _get_default_run_id_for_inputs(self, get_inputs: Any) -> str | None:
        return await _pydantic_ids.run_id(self.name, get_inputs()) if in_workflow() else None

    def get_default_conversation_id(self, run_id: str) -> str | None:
        return durable.conversation_id_from_run_id(run_id) if in_workflow() else None

    def get_run_clock(self) -> Callable[[], datetime] | None:
        return _clock if in_workflow() else None

    async def get_run_start_time(self, run_id: str) -> datetime | None:
        if not in_workflow():
            return None
        return await now(f"agent:{run_id}" if _pydantic_ids.is_recorded(run_id) else "agent")


def _tool_options(ctx: RunContext[Any]) -> Mapping[str, Options]:
    durability = ctx.agent and Durability.from_agent(ctx.agent)
    return durability._tools if durability else {}


_pydantic_arguments.install()
_pydantic_deferrals.install()
_pydantic_backend.install(_tool_options)
_pydantic_models.install()
_pydantic_sessions.install()
_pydantic_steps.install()
_pydantic_toolsets.install()
_iterate = Agent.iter


@functools.wraps(_iterate)
def _iterate_checked(agent: Agent[Any, Any], /, *args: Any, **kwargs: Any) -> Any:
    """The guard against I/O would miss a request on a connection that a durable agent has left open."""
    if not in_workflow():
        return _iterate(agent, *args, **kwargs)
    if agent._concurrency_limiter or isinstance(agent._max_tool_concurrency, AbstractConcurrencyLimiter):
        refuse(f"runs cannot share the limiter of agent '{agent.name}'; use a queue, or a ConcurrencyLimitedModel")
    if Durability.from_agent(agent) is None:
        refuse(f"agent '{agent.name}' is not durable; create it with capabilities=[flotilla.pydantic_ai.Durability()]")
    schemas = agent._output_schema, agent._prepare_output_schema(kwargs.get("output_type"))
    start = agent.name or "", args[0] if args else kwargs.get("user_prompt"), kwargs.get("deps")
    return _as_agent_run(_iterate(agent, *args, **kwargs), schemas, start)


@contextlib.asynccontextmanager
async def _as_agent_run(
    iteration: Any, schemas: tuple[Any, ...], start: tuple[str, object, object]
) -> AsyncIterator[Any]:
    outer = _output_schemas.get()
    _output_schemas.set(schemas)
    try:
        with _pydantic_sessions.keeping_sessions():
            async with agent_run(is_loop=True):
                endings().begin(*start)
                async with iteration as run:
                    yield run
    finally:
        _output_schemas.set(outer)


_enter, _exit = Agent.__aenter__, Agent.__aexit__


async def _enter_elsewhere(agent: Agent[Any, Any]) -> Agent[Any, Any]:
    """In a workflow, each step opens the toolsets and the model that it needs."""
    return agent if in_workflow() else await _enter(agent)


async def _exit_elsewhere(agent: Agent[Any, Any], *args: Any) -> bool | None:
    return None if in_workflow() else await _exit(agent, *args)


Agent.iter = _iterate_checked  # type: ignore[method-assign, assignment]
Agent.__aenter__, Agent.__aexit__ = _enter_elsewhere, _exit_elsewhere  # type: ignore[method-assign, assignment]
