"""Runs the function tools of the OpenAI Agents SDK as steps."""

import asyncio
import contextlib
import copy
import dataclasses
import functools
import inspect
import json
import re
import types
import typing
from collections.abc import Callable
from contextvars import ContextVar
from typing import Any

import agents
from agents import FunctionTool, Usage
from agents.agent_tool_state import (
    drop_agent_tool_run_result,
    get_agent_tool_resume_state,
    get_agent_tool_state_scope,
    peek_agent_tool_run_result,
)
from agents.function_schema import FuncSchema, function_schema
from agents.run_internal import (
    tool_execution,
)
from agents.tool import (
    _SYNC_FUNCTION_TOOL_MARKER,
    ValidToolOutputPydanticModels,
    _FailureHandlingFunctionToolInvoker,
    _FunctionToolInvocationResult,
    _invoke_function_tool_with_metadata,
    default_tool_timeout_error_message,
    maybe_invoke_function_tool_failure_error_function,
)
from agents.tool_context import ToolContext
from agents.usage import _usage_delta
from pydantic import TypeAdapter
from pydantic_core import to_jsonable_python

from .._differences import walk
from .._encoding import warn
from .._equal_values import has_zone
from .._execution import in_workflow
from .._steps import Retry
from ..errors import WorkflowCodeError
from ._agent_runs import ends_agent, running_delegate
from ._aliases import copied
from ._approvals import denial
from ._calls import (
    Options,
    as_plain_call,
    call_tool,
    check_plain_call,
    is_guarded,
    refuse,
)
from ._context import own_context
from ._context_locks import await_writers, behind_writers, leave_places, lock_of, outer_turn
from ._events import ToolCall, without_iterators
from ._left_threads import await_threads
from ._lost_members import check_result
from ._outputs import argument_defaults, complete_arguments, parsed, pending_defaults
from ._replay import digest
from ._set_fields import lost_set_fields, with_set_fields
from ._tool_threads import to_thread
from ._untyped import from_classes, with_classes
from ._writers import access_of, tool_finders

USAGE = TypeAdapter(Usage)
_STRUCTURED = TypeAdapter[Any](ValidToolOutputPydanticModels | list[ValidToolOutputPydanticModels])
#: pydantic restores this zone as a class of its own.
_UTC = re.compile(r"TzInfo\((0|UTC)\)|datetime\.timezone\.utc")
#: A longer result is not recorded a second time with its classes.
_TEXT_WITH_CLASSES_MAX = 100_000
#: The context of the running call of an `as_tool` delegate.
_delegating: ContextVar[ToolContext[Any] | None] = ContextVar("flotilla.delegating", default=None)


async def _invoke_checked(*, function_tool: FunctionTool, context: ToolContext[Any], arguments: str) -> Any:
    """Delegates and the tools of MCP servers pass here too, before a tool's timeout starts."""
    queue, running, is_inline = None, function_tool, False
    if in_workflow():
        call = ToolCall(context.tool_call_id, function_tool.name, parsed(arguments or "{}"))
        if isinstance(invoker := function_tool.on_invoke_tool, Invoker):
            start = invoker.start_for(call.arguments)
        else:
            start = "inline" if function_tool._is_agent_tool else "step"
        use = access_of(invoker.function, context.context) if isinstance(invoker, Invoker) else None
        if (denied := await denial(call, start, context.context, use)) is not None:
            return _FunctionToolInvocationResult(denied.reason, is_sdk_generated_error=True)
        if isinstance(invoker, Invoker) and invoker.keeps_time and function_tool.timeout_seconds is not None:
            running = copy.copy(function_tool)
            running.on_invoke_tool, running.timeout_seconds = invoker.timing(function_tool.timeout_seconds), None
        is_inline = start == "inline"
        if start == "step" or isinstance(invoker, Invoker):
            # The wait for the context's lock must not use up a timeout.
            await await_writers(context.context, "timeout")
            queue = lock_of(
                context.context, (call.name, digest(call.arguments)) if start == "step" else None, "timeout"
            )
    outer, outer_call = is_guarded.get(), _delegating.get()
    _delegating.set(context if function_tool._is_agent_tool and in_workflow() else None)
    is_guarded.set(bool(function_tool.tool_output_guardrails))
    outer_turn.set(queue if queue and start == "step" else None)
    try:
        async with queue or behind_writers(context.context if is_inline else None, "timeout"):
            if is_delegate := is_inline and not isinstance(function_tool.on_invoke_tool, Invoker):
                leave_places()
            with running_delegate() if is_delegate else contextlib.nullcontext():
                return await _invoke_function_tool_with_metadata(
                    function_tool=running, context=context, arguments=arguments
                )
    except ToolTimeoutError as expiry:
        # A deploy may have changed the timeout.
        return await _timeout_result(function_tool, context, float(str(expiry)))
    finally:
        is_guarded.set(outer)
        outer_turn.set(None)
        _delegating.set(outer_call)


def forget_interruptions() -> None:
    """Follows the failure of a run. The SDK would report the answered approvals of a resumed delegate forever."""
    if (context := _delegating.get()) is not None and context.tool_call is not None:
        drop_agent_tool_run_result(context.tool_call, scope_id=get_agent_tool_state_scope(context))


def forget_delegates(state: Any) -> None:
    """Takes the `RunState` of a run that will not resume. The SDK keeps those of its delegates in a global table."""
    scope = state._agent_tool_state_scope_id
    for call in state._last_processed_response.functions if state._last_processed_response else ():
        if (
            inner := get_agent_tool_resume_state(peek_agent_tool_run_result(call.tool_call, scope_id=scope))
        ) is not None:
            forget_delegates(inner)
        drop_agent_tool_run_result(call.tool_call, scope_id=scope)


class ToolTimeoutError(Exception):
    """Carries the timeout of a step past the tool's error handler, which gets a delegate's error of the SDK."""


async def _timeout_result(timed: Any, context: ToolContext[Any], seconds: float) -> _FunctionToolInvocationResult:
    """Does what the SDK does when its own timer fires."""
    facts = {"tool_name": timed.name, "timeout_seconds": seconds}
    if timed.timeout_behavior == "raise_exception":
        raise agents.ToolTimeoutError(**facts) from None
    if timed.timeout_error_function is None:
        return _FunctionToolInvocationResult(default_tool_timeout_error_message(**facts), is_sdk_generated_error=True)
    text = timed.timeout_error_function(context, agents.ToolTimeoutError(**facts))
    return _FunctionToolInvocationResult(await text if inspect.isawaitable(text) else text)


_to_call_args = FuncSchema.to_call_args


def _to_completed_call_args(self: FuncSchema, data: Any) -> Any:
    complete_arguments(vars(data))
    return _to_call_args(self, data)


def _unless_invalid(retry: Retry) -> Callable[[BaseException], bool]:
    """Only the model can correct its arguments."""

    def may_retry(error: BaseException) -> bool:
        is_invalid = isinstance(error, agents.ModelBehaviorError) and error.message.startswith("Invalid JSON input")
        return not is_invalid and (retry.retry_if is None or retry.retry_if(error))

    return may_retry


def _is_same(back: object, result: object) -> bool:
    """Whether a replay restores a result and its text. The order of a set differs between processes."""
    texts = {_UTC.sub("UTC", str(each)) for each in (back, result)}
    # The text of a time has only its offset.
    is_lossy = any((isinstance(part, set | frozenset) and len(part) > 1) or has_zone(part) for _, part in walk(result))
    return type(back) is type(result) and (back == result) is True and len(texts) == 1 and not is_lossy


def _members_of(agent: object) -> dict[str, list[int]]:
    """Returns the IDs of an agent's public members, or of their elements."""
    members = {name: item for name, item in getattr(agent, "__dict__", {}).items() if not name.startswith("_")}
    return {name: [*map(id, item if isinstance(item, list) else [item])] for name, item in members.items()}


def _function_of(tool: FunctionTool) -> object:
    return getattr(tool, "__wrapped__", tool.on_invoke_tool)


class _ToolUsage:
    """The attempts of a call share a copy of the run's usage."""

    def __init__(self, usage: Usage) -> None:
        self._usage, self._copies = usage, list[Usage]()

    def for_attempt(self) -> Usage:
        self._copies = self._copies or [copy.deepcopy(self._usage) for _ in ("before", "after")]
        return self._copies[1]

    def dump(self) -> object:
        if not self._copies or self._copies[0] == self._copies[1]:
            return None
        return USAGE.dump_python(_usage_delta(*self._copies), mode="json")

    def add(self, recorded: Any) -> None:
        self._usage.add(USAGE.validate_python(recorded))


class Invoker(_FailureHandlingFunctionToolInvoker):
    """Puts the step inside the tool's error handler, so that a retry sees the errors that become text."""

    def __init__(self, inner: FunctionTool, options: Options) -> None:
        if (retry := options.retry) is not None:
            options = dataclasses.replace(options, retry=dataclasses.replace(retry, retry_if=_unless_invalid(retry)))
        self._inner, self._options = inner, options
        self._timeout: float | None = None
        #: An interrupted at-most-once call ends its agent instead, and only the SDK's timer covers all attempts.
        self.keeps_time = not (options.inline or options.at_most_once or options.retry)
        self.function = _function_of(inner)
        self._closure = self.function if in_workflow() else None
        self._invoke_tool_impl = getattr(inner.on_invoke_tool, "_invoke_tool_impl", inner.on_invoke_tool)

    def __agents_bind_function_tool__(self, function_tool: FunctionTool) -> "Invoker":
        return self

    def timing(self, seconds: float) -> "Invoker":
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

    @functools.cached_property
    def schema(self) -> object:
        """Unlike a strict schema, it requires only the arguments without defaults."""
        with contextlib.suppress(Exception):
            return self._parameters.model_json_schema()
        return _lenient(self._inner.params_json_schema)

    async def __call__(self, ctx: ToolContext[Any], input: str) -> Any:
        invoker = self._inner.on_invoke_tool
        if not in_workflow():
            check_plain_call(self._inner.name, self._options)
            with as_plain_call(self._inner.name, parsed(input)):
                return await invoker(ctx, input)
        try:
            return await self._call(ctx, input)
        except Exception as error:
            # The model would continue after a cancellation, and would repeat a call whose outcome is unknown.
            is_fatal = ends_agent(error) or isinstance(error, WorkflowCodeError | ToolTimeoutError)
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
                return await call_tool(call, body, self._options, lambda each: (self._shown(each), False), ctx.context)

        is_blocking = getattr(self._inner.on_invoke_tool, _SYNC_FUNCTION_TOOL_MARKER, False)
        usage = _ToolUsage(ctx.usage)
        shown: object = None

        async def invoke() -> dict[str, Any]:
            nonlocal shown
            own = copy.copy(ctx)
            own.usage, own.context = usage.for_attempt(), own_context.get()
            # A policy for approvals has parsed these, and the attempts would share them.
            if (given := ctx._function_tool_arguments) is not None:
                args, kwargs = copied((given.args, given.kwargs), {})
                own._function_tool_arguments = dataclasses.replace(given, args=args, kwargs=kwargs)
            members = _members_of(ctx.agent)
            try:
                async with asyncio.timeout(self._timeout) as timer:
                    outcome = self._dump(result := await self._invoke_tool_impl(own, input))
            except Exception:
                if not timer.expired():
                    raise
                await await_threads()
                # Only a failed step is redone by an operator's retry.
                raise ToolTimeoutError(self._timeout) from None
            for name in (name for name, item in _members_of(ctx.agent).items() if members.get(name) != item):
                warn(
                    f"{name} of an agent has changed while its tool '{call.name}' ran, and a restart undoes that; "
                    "use is_enabled or instructions that read the context"
                )
            shown = self._shown(result)
            return outcome

        outcome = await call_tool(
            call,
            invoke,
            self._options,
            lambda _: (shown, False),
            ctx.context,
            closure=self._closure,
            is_blocking=is_blocking,
            usage=usage,
        )
        try:
            return with_set_fields(self._load(outcome), outcome)
        except Exception as error:
            # The model would take this for a failure of the call, and repeat it.
            refuse(f"the recorded result of tool '{call.name}' does not fit its return annotation: {error}")

    @functools.cached_property
    def _result(self) -> TypeAdapter[Any]:
        return self._inner._output_type_adapter or TypeAdapter(typing.get_type_hints(self._inner.__wrapped__)["return"])

    def _load(self, outcome: dict[str, Any]) -> Any:
        if "isStructured" in outcome:
            return _STRUCTURED.validate_python(outcome["output"])
        if "withClasses" in outcome:
            return from_classes(outcome["withClasses"], f"tool:{self._inner.name}")
        if "isTyped" not in outcome:
            return outcome["output"]
        result = self._result.validate_python(outcome["output"])
        check_result(f"tool:{self._inner.name}", outcome["output"], result)
        return result

    def _dump(self, result: object) -> dict[str, Any]:
        """The model reads `str(result)`, so a result that does not come back equal is recorded as that text."""
        with contextlib.suppress(Exception):
            plain = json.loads(json.dumps(to_jsonable_python(result), allow_nan=False))
            is_structured = agents.ItemHelpers._convert_tool_output_as_structured(result) is not None
            if is_structured and _is_same(back := _STRUCTURED.validate_python(plain), result):
                return {"output": plain, "isStructured": True} | lost_set_fields(result, back)
            if repr(plain) == repr(result) or is_structured:
                return {"output": plain}
            with contextlib.suppress(Exception):
                if _is_same(back := self._result.validate_python(plain), result):
                    return {"output": plain, "isTyped": True} | lost_set_fields(result, back)
            if self._inner.output_json_schema:
                self._warn_guardrails(result, "JSON")
                return {"output": plain}
        text = str(result)
        with contextlib.suppress(Exception):
            if len(text) <= _TEXT_WITH_CLASSES_MAX and _is_same(
                back := from_classes(plain := with_classes(result)), result
            ):
                return {"output": text, "withClasses": plain} | lost_set_fields(result, back)
        self._warn_guardrails(result, "text")
        return {"output": text}

    def _shown(self, result: object) -> object:
        """Returns what readers get. The JSON of an object also has the fields that its text hides from the model."""
        try:
            if (adapter := self._inner._output_type_adapter) is not None:
                valid = adapter.validate_json(result) if isinstance(result, str) else adapter.validate_python(result)
                return adapter.dump_python(valid, mode="json", by_alias=True)
            if self._inner.output_json_schema:
                return result
            if (parts := agents.ItemHelpers._convert_tool_output_as_structured(result)) is not None:
                return parts
            plain = to_jsonable_python(result := without_iterators(result), bytes_mode="base64")
            return result if repr(plain) == repr(result) else str(result)
        except Exception:
            # Its text may hold an address, which differs in an inline tool's replay.
            return type(result).__name__ if self._options.inline or self._inner.output_json_schema else str(result)

    def _warn_guardrails(self, result: object, form: str) -> None:
        if is_guarded.get():
            warn(
                f"the output guardrails of tool '{self._inner.name}' get its {type(result).__name__} as {form}, "
                "because it does not come back equal from JSON; annotate the result, and use lists in place of sets"
            )


def _lenient(schema: Any) -> Any:
    """A strict schema requires each optional argument, and lets it be null."""
    if not isinstance(schema, dict):
        return [*map(_lenient, schema)] if isinstance(schema, list) else schema
    own = {key: _lenient(item) for key, item in schema.items()}
    with contextlib.suppress(AttributeError, KeyError, TypeError):
        nullable = [name for name, each in own["properties"].items() if {"type": "null"} in each.get("anyOf", ())]
        own["required"] = [name for name in own["required"] if name not in nullable]
    return own


def schema_of(tool: FunctionTool) -> object:
    """Returns the JSON schema by which a tool validates its arguments."""
    return invoker.schema if isinstance(invoker := tool.on_invoke_tool, Invoker) else _lenient(tool.params_json_schema)


def _tools_of(first: object, gets_context: bool) -> list[object]:
    """Includes those of the agents that it can hand off or delegate to."""
    team, functions = [first] if gets_context and isinstance(first, agents.Agent) else [], list[object]()
    for agent in team:
        others = [target() if (target := getattr(each, "_agent_ref", None)) else each for each in agent.handoffs]
        for each in agent.tools:
            if isinstance(each, FunctionTool):
                others.append(each._agent_instance)
                invoker = each.on_invoke_tool
                functions.append(invoker.function if isinstance(invoker, Invoker) else _function_of(each))
        team += [each for each in others if isinstance(each, agents.Agent) and id(each) not in map(id, team)]
    return functions


def install() -> None:
    """Sets the hooks."""
    tool_finders.append(_tools_of)
    vars(agents.tool)["asyncio"] = types.SimpleNamespace(**vars(asyncio) | {"to_thread": to_thread})
    vars(tool_execution)["_invoke_function_tool_with_metadata"] = _invoke_checked
    FuncSchema.to_call_args = _to_completed_call_args  # type: ignore[method-assign]
