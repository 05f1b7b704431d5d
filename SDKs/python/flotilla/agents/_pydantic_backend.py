"""Records the model requests and tool calls that pydantic-ai hands to a durable engine."""

import asyncio
import dataclasses
import functools
import re
import sys
from collections.abc import Callable, Mapping
from typing import Any

from pydantic_ai import RunContext, _tool_execution, _utils, messages
from pydantic_ai import durable_exec as durable
from pydantic_ai.agent import AbstractAgent
from pydantic_ai.exceptions import ApprovalRequired, CallDeferred, ModelConnectionError, ModelRetry
from pydantic_ai.toolsets import FunctionToolset

from .._attempts import current_step
from .._encoding import warn
from .._execution import in_workflow
from .._nested_keys import nested_call
from .._steps import Step
from ..errors import StepFailed, StepTimedOut, Unencodable
from ._agent_runs import await_callers, current_agent, enclosing_origin, finishing_callers, interrupted
from ._aliases import copied
from ._approvals import denial
from ._calls import Body, Options, call_tool, check_plain_call, ending_step, is_in_agent_step, record, refuse
from ._context_locks import Access
from ._equal_requests import occasion
from ._events import ToolCall
from ._left_threads import await_threads
from ._members import encoded_members
from ._model_requests import request_model, shaping_options
from ._outputs import argument_defaults, restored
from ._pydantic_arguments import raw_call
from ._pydantic_ids import check_run_id
from ._pydantic_mcp import note_tool
from ._pydantic_results import returned, typed, with_base64, with_type
from ._pydantic_sessions import current_sessions, relisted
from ._pydantic_steps import ToolUsage, detached, is_def, tool_usage, warn_of_enqueued
from ._pydantic_toolsets import all_inner_names, combined, declared_name, inner_names, listed, noting_tools, options_in
from ._replay import digest
from ._writers import access_of, tool_finders

#: pydantic-ai keeps only the text of a tool's timeout, and of an MCP request that got no answer.
_UNANSWERED = re.compile(r"Timed out after \S+ seconds\.|Request 'tools/call' timed out|Connection closed")

#: Marks the outcome of a call during which an MCP server has changed its tools.
_RELISTS = "relists"

#: Returns the options of the tools of a run's agent.
OptionsOf = Callable[[RunContext[Any]], Mapping[str, Options]]


def _shown(outcome: dict[str, Any]) -> tuple[object, bool] | None:
    if outcome["kind"] in ("approval_required", "call_deferred"):
        return None
    if "result" not in outcome:
        return outcome.get("message", outcome["kind"]), True
    result = outcome["result"]
    return result.get("return_value", result) if isinstance(result, dict) else result, False


def identity_of(history: list[messages.ModelMessage]) -> str:
    """Identifies a request by what users and tools have said. The order of results depends on approvals."""
    parts = [part for message in history for part in message.parts]
    # Other results may hold sets, whose order differs between processes.
    results = [each for each in parts if isinstance(each, messages.ToolReturnPart) and isinstance(each.content, str)]
    questions = [each.content for each in parts if isinstance(each, messages.UserPromptPart)]
    return digest([questions, [each.content for each in sorted(results, key=lambda each: each.tool_call_id)]])


def _prompt_of(history: list[messages.ModelMessage]) -> list[object]:
    """Returns the system prompt, the results that `identity_of` lacks, and the model's last answer."""
    parts = [part for message in history for part in message.parts]
    answers = [each.content for each in parts if isinstance(each, messages.TextPart)]
    prompts = [each.content for each in parts if isinstance(each, messages.SystemPromptPart)]
    results = [each.content for each in parts if isinstance(each, messages.ToolReturnPart)]
    data = encoded_members(dict(enumerate(each for each in results if not isinstance(each, str))))
    return [
        prompts,
        sorted(data.values()),
        answers[-1:],
        [getattr(each, "instructions", None) for each in history[-1:]],
    ]


async def _occasion(name: str, arguments: tuple[Any, ...]) -> object:
    """Tells an agent's other steps, such as its lists of tools, from those of the agents that a retry adds."""
    if (ctx := next((each for each in arguments if isinstance(each, RunContext)), None)) is None:
        return getattr(current_agent(), "response_id", "") or None
    return await occasion(name.partition("__")[0], digest([name, ctx.prompt, enclosing_origin()]), ctx.deps)


def _answered(history: list[messages.ModelMessage]) -> set[object]:
    return {getattr(part, "tool_call_id", None) for each in history if each.kind == "request" for part in each.parts}


def call_of(part: messages.ToolCallPart) -> ToolCall:
    return ToolCall(part.tool_call_id, part.tool_name, part.args_as_dict())


def _calls_in(recorded: dict[str, Any]) -> list[ToolCall]:
    """Returns the calls of a response. The record of a stream holds it in other objects."""
    while "parts" not in recorded and "response" in recorded:
        recorded = recorded["response"]
    parts = [each for each in recorded.get("parts", ()) if each["part_kind"] == "tool-call"]
    return [call_of(messages.ToolCallPart(each["tool_name"], each["args"], each["tool_call_id"])) for each in parts]


class Denied(Exception):
    """Carries the reason of a recorded denial out of a toolset."""


async def _admitted(name: str, ctx: RunContext[Any], start: str, use: Access = None) -> ToolCall:
    call = call_of(ctx._tool_call) if ctx._tool_call else ToolCall(ctx.tool_call_id or "", name, None)
    if (denied := await denial(call, start, ctx.deps, use)) is not None:
        raise Denied(denied.reason)
    return call


def _resembles_file(result: object) -> bool:
    if isinstance(result, dict):
        is_file = result.get("kind") == "binary" and {"data", "media_type"} <= result.keys()
        return is_file or any(map(_resembles_file, result.values()))
    return isinstance(result, list | tuple) and any(map(_resembles_file, result))


def _recordable(tool: str, result: object) -> object:
    try:
        if _resembles_file(getattr(result, "return_value", result)):
            raise Unencodable(f"pydantic-ai would restore a dict of tool '{tool}' as a file; rename its key 'kind'")
        return with_base64(result)
    except RecursionError:
        raise Unencodable(f"the result of tool '{tool}' contains itself, or is nested too deeply") from None


_call_function = FunctionToolset.call_tool


async def _call_inline(
    options_of: OptionsOf, self: Any, name: str, tool_args: dict[str, Any], ctx: RunContext[Any], tool: Any
) -> Any:
    """A capability's hooks come before the toolsets that may still stop a call."""
    if not in_workflow():
        if isinstance(function := getattr(self.tools.get(declared_name(tool, name)), "function", None), Step):
            check_plain_call(name, Options(at_most_once=function._at_most_once))
        # The attempts of a step would share the arguments.
        own = tool_args if tool_usage.get() is None else copied(tool_args, {})
        names = set(self.tools)
        # A delegate's hooks know a tool only by its prefixed name.
        options = options_in(options_of(ctx), name, tool) if nested_call.get() else Options()
        check_plain_call(name, options)
        try:
            result = await _call_function(self, name, own, ctx, tool)
        except ModelRetry as problem:
            if options.at_most_once and is_in_agent_step() and _UNANSWERED.fullmatch(problem.message):
                raise ending_step(interrupted(name)) from problem
            raise
        except Exception as problem:
            warn_of_enqueued(name, problem)
            raise
        returned.get([]).append(result)
        if tool_usage.get() is not None and names != set(self.tools):
            warn(
                f"the tools of a toolset have changed while its tool '{name}' ran, and a restart undoes that; "
                "declare them all, and offer them with a filter that reads deps"
            )
        return result if tool_usage.get() is None else _recordable(name, result)
    if tool.tool_def.timeout is not None or self.timeout is not None:
        refuse(f"a timeout would let the model repeat the steps of inline tool '{name}'; use flotilla.timeout in it")
    if tool.tool_def.durable is False and options_in(options_of(ctx), name, tool).at_most_once:
        refuse(f"every replay would repeat at-most-once tool '{name}'; remove its durable=False")
    call = await _admitted(name, ctx, "inline")
    defaults = await argument_defaults(name, tool_args, call.arguments or {})
    arguments = {key: restored(item, defaults[key]) for key, item in tool_args.items()}
    return await call_tool(
        call,
        lambda: _call_function(self, name, arguments, ctx, tool),
        _as_visible(Options(inline=True, stream=options_in(options_of(ctx), name, tool).stream), call.name, ctx),
        lambda result: (getattr(result, "return_value", result), False),
        ctx.deps,
        waits=(ApprovalRequired, CallDeferred),
    )


def _as_visible(options: Options, name: str, ctx: RunContext[Any]) -> Options:
    """Readers of the stream see no more of a tool's result than the clients of pydantic-ai's own adapters."""
    is_hidden = getattr(ctx.tools.get(name), "ui_visibility", None) in ("private", "redacted")
    return dataclasses.replace(options, stream=False) if is_hidden else options


def _dynamic_functions() -> dict[str, object]:
    return {} if (sessions := current_sessions.get()) is None else sessions.functions


class Backend(durable.JournalCallableOperationBackend[Options]):
    tools: Mapping[str, Options]
    #: Those of the tools that are not dynamic.
    functions: dict[str, object]
    #: Those of the agent's own tools. A dynamic tool with a prefix shares only their `at_most_once`.
    static_names: set[str]
    #: The names with options that only an MCP server or a dynamic toolset may have, until a request has checked them.
    unchecked: set[str]
    #: Whether workflow code has declared the tools, so that they can capture its variables.
    is_local: bool

    async def execute(
        self, *, operation_id: object, name: str, body: Body, cache_key: tuple[Any, ...], config: Options
    ) -> object:
        if isinstance(operation_id, durable.ToolsetCallToolId):
            name = cache_key[0]
            inherited = (self._inherited(name, each) for each in inner_names(operation_id, name) if each != name)
            config = combined([config if name in self.tools else None, *inherited]) or config
            outcome = await self._call_tool(name, cache_key[1], cache_key[2], body, config, operation_id.toolset_kind)
            if (sessions := current_sessions.get()) is not None:
                sessions.used.add(operation_id.toolset_id)
            if outcome.pop(_RELISTS, False):
                cache_key[2]._mcp_tool_defs_cache.pop(operation_id.toolset_id, None)
            return outcome
        if isinstance(operation_id, durable.ModelRequestId):
            agent, (model, history, settings, offered, ctx) = name.partition("__model.")[0], cache_key
            self._check_names(agent, ctx, offered.function_tools)
            request, prompt = functools.partial(detached, body), [model, _prompt_of(history)]
            prompt += [offered.output_tools, offered.output_object, [each.name for each in offered.function_tools]]
            prompt += [shaping_options(settings or {})]
            prompt += [getattr(each, "file_store_ids", None) for each in offered.native_tools]
            schemas = {each.name: each.parameters_json_schema for each in offered.function_tools}
            try:
                return await request_model(
                    request,
                    config,
                    agent,
                    identity_of(history),
                    _answered(history),
                    _calls_in,
                    prompt,
                    ctx.deps,
                    schemas,
                )
            except StepFailed as error:
                if not isinstance(error.cause, StepTimedOut):
                    raise
                # A fallback takes only pydantic-ai's own errors.
                raise ModelConnectionError(model_name=name, message=str(error), phase="read") from error

        listing = functools.partial(noting_tools, functools.partial(detached, body), _dynamic_functions())
        return listed(await record(name, listing, config, await _occasion(name, cache_key)), operation_id)

    def _inherited(self, name: str, inner: str) -> Options | None:
        """Returns the options that a dynamic tool gets by one of its other names."""
        if (own := self.tools.get(inner)) is None or own.inline:
            return None
        if inner not in self.static_names:
            return own
        if own != (taken := Options(at_most_once=own.at_most_once)) and name not in self.tools:
            warn(
                f"a dynamic tool takes only at_most_once from the options of the agent's own tool '{inner}'; "
                f"give it options under the name '{name}'"
            )
        return taken

    def _check_names(self, agent: str, ctx: RunContext[Any], offered: list[Any]) -> None:
        """Only warns, because a server may add a tool later."""
        if self.unchecked:
            names = [each.name for each in offered] + all_inner_names()
            names += [name for each in ctx._mcp_tool_defs_cache.values() for name in each]
            if unknown := sorted(each for each in self.unchecked if not any(name.endswith(each) for name in names)):
                warn(f"Durability has options for {unknown}, but agent '{agent}' has no such tool in this request")
            self.unchecked.clear()

    async def _call_tool(
        self, name: str, arguments: object, ctx: RunContext[Any], body: Body, options: Options, kind: str
    ) -> dict[str, Any]:
        async def counted() -> Any:
            returned.set([])
            note_tool(name, options, kind)
            relisted.set(changed := list[object]())
            raw_call.set((name, arguments) if kind == "dynamic" else None)
            outcome = await usage.counting(body)
            if outcome["kind"] == "model_retry" and _UNANSWERED.fullmatch(outcome["message"]):
                if options.at_most_once:
                    raise interrupted(name)
                await await_threads()
            outcome = with_type(None if kind == "dynamic" else function, outcome)
            return outcome | ({_RELISTS: True} if changed else {})

        check_run_id(ctx.run_id)
        usage = ToolUsage(ctx)
        function = (_dynamic_functions() if kind == "dynamic" else self.functions).get(name)
        call = await _admitted(name, ctx, "step", access_of(function, ctx.deps))
        if call.name != name and (visible := self.tools.get(call.name)) and not visible.inline:
            # The model knows the tool of a prefixed or renamed toolset by another name.
            options = (combined([visible, options]) or visible).around(function)
        closure, options = function if self.is_local else None, _as_visible(options, call.name, ctx)
        outcome = await call_tool(
            call, counted, options, _shown, ctx.deps, closure=closure, is_blocking=is_def(function), usage=usage
        )
        return typed(name, function, outcome)

    def execution_attempt(self) -> int:
        return current_step().attempt


async def _drain(*tasks: asyncio.Task[Any], msg: object = None) -> None:
    """After a call's error: awaits the calls whose tools finish anyway, so that the messages get their results."""
    with finishing_callers(sys.exception() if in_workflow() else None) as finishing:
        kept = [each for each in tasks if each in finishing]
        try:
            await _utils.cancel_and_drain(*(each for each in tasks if each not in kept), msg=msg)
            if kept:
                await await_callers(kept)
        finally:
            if kept:
                await _utils.cancel_and_drain(*kept)


def _tools_of(agent: object, gets_deps: bool) -> list[object]:
    leaves: list[object] = []
    for toolset in agent.toolsets if gets_deps and isinstance(agent, AbstractAgent) else ():
        toolset.apply(leaves.append)
    return [each.function for leaf in leaves if isinstance(leaf, FunctionToolset) for each in leaf.tools.values()]


def install(options_of: OptionsOf) -> None:
    """Sets the hooks."""

    async def call_tool(self: Any, name: str, tool_args: dict[str, Any], ctx: RunContext[Any], tool: Any) -> Any:
        return await _call_inline(options_of, self, name, tool_args, ctx, tool)

    tool_finders.append(_tools_of)
    vars(_tool_execution)["cancel_and_drain"] = _drain
    FunctionToolset.call_tool = call_tool  # type: ignore[method-assign]
