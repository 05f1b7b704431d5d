"""Runs pydantic-ai's output functions as steps. The model calls them like tools, and applications put effects there."""

import contextlib
import dataclasses
import typing
from collections.abc import Awaitable, Callable, Mapping
from contextvars import ContextVar
from typing import Any

from pydantic_ai import ModelRetry, RunContext, _output
from pydantic_ai import durable_exec as durable
from pydantic_ai._enqueue import UnitSideEffects, recording_unit_side_effects
from pydantic_ai.durable_exec._toolset import apply_unit_side_effects

from .._decoding import convert, decoder, parse
from .._encoding import encode
from .._execution import in_workflow, running
from ..errors import Unencodable
from ._agent_runs import current_agent
from ._aliases import copied, first_difference
from ._approvals import denial
from ._calls import Options, call_tool, check_plain_call, refuse
from ._events import ToolCall
from ._links import links_in, with_links
from ._pydantic_steps import ToolUsage, is_def
from ._replay import digest
from ._set_fields import lost_set_fields, with_set_fields
from ._untyped import from_classes, with_classes
from ._writers import access_of

_execute, _execute_action = _output.execute_output_function, _output.execute_choice_action


@dataclasses.dataclass
class Processing:
    """The processing of one output of a durable agent."""

    ctx: RunContext[Any]
    tools: Mapping[str, Options]
    #: Returns the `ctx` for a step.
    for_step: Callable[[RunContext[Any]], RunContext[Any]]
    #: Identifies the conversation. A text output has no call ID, and validated arguments may differ in a replay.
    identity: Callable[[], object]
    #: Whether workflow code may have declared the function, so that it can capture the workflow's variables.
    is_local: bool


processing: ContextVar[Processing | None] = ContextVar("flotilla.output_processing", default=None)


def _name_of(function: object) -> str:
    function = getattr(function, "func", function)
    return getattr(function, "__name__", type(function).__name__)


def output_functions(schema: Any) -> set[str]:
    """Returns the names of an output schema's functions and actions."""
    holders = [schema.toolset, schema.text_processor]
    processors = [schema.text_processor, *(p for each in holders for p in getattr(each, "processors", {}).values())]
    functions = [getattr(getattr(each, "_function_schema", None), "function", None) for each in processors]
    functions += [action for each in processors for action in (getattr(each, "_choice_values", None) or {}).values()]
    return {_name_of(each) for each in functions if callable(each)}


def _restored(function: object, outcome: dict[str, Any]) -> Any:
    if "result" in outcome:
        return with_set_fields(from_classes(outcome["result"], f"tool:{_name_of(function)}"), outcome)
    decode = decoder(typing.get_type_hints(function).get("return"))
    result = convert(decode, outcome["annotated"])
    if (execution := running()) is not None:
        execution.compare("step", f"tool:{_name_of(function)}", encode(outcome["annotated"]), result)
    return with_set_fields(result, outcome)


def _recorded(function: object, result: object) -> dict[str, Any]:
    # Only the annotation has the arguments of a generic class.
    forms: dict[str, Callable[[object], Any]] = {"result": with_classes, "annotated": lambda each: parse(encode(each))}
    for key, as_json in forms.items():
        with contextlib.suppress(ValueError, TypeError, NameError, RecursionError, Unencodable):
            if first_difference(result, back := _restored(function, outcome := {key: as_json(result)}), key) is None:
                return outcome | lost_set_fields(result, back)
    raise Unencodable(
        f"a replay cannot restore the result of output function '{_name_of(function)}'; annotate its return type, "
        "return a value that comes back equal from JSON, or give the function ToolOptions(inline=True)"
    )


async def _as_step(function: object, ctx: RunContext[Any], call: Callable[[RunContext[Any]], Awaitable[Any]]) -> Any:
    if (current := processing.get()) is None:
        return await call(ctx)
    options = current.tools.get(name := _name_of(function), Options()).around(function)
    if not in_workflow():
        check_plain_call(name, options)
    # pydantic-ai calls the function for each chunk of a streamed output, and asks it to have no effect then.
    if not in_workflow() or ctx.partial_output:
        return await call(ctx)
    call_id, conversation = ctx.tool_call_id or "", current.identity()
    await denial(
        ToolCall(call_id, name, conversation),
        "inline" if options.inline else "step",
        use=access_of(function, ctx.deps),
    )
    if options.inline:
        return await call(ctx)

    async def body() -> dict[str, Any]:
        processing.set(None)
        with recording_unit_side_effects() as effects:
            try:
                outcome = _recorded(function, result := await call(own := current.for_step(ctx)))
                outcome |= {"links": links} if (links := links_in(result, {"deps": own.deps})) else {}
            except ModelRetry as retry:
                outcome = {"retry": retry.message}
        return outcome | ({"effects": durable.JSON_CODEC.dump(UnitSideEffects, effects)} if effects else {})

    # An agent that starts over has the same prompt, but another response.
    run = current_agent()
    started = ToolCall(
        digest([call_id, run and run.response_id]), name, digest([ctx.agent and ctx.agent.name, ctx.prompt])
    )
    closure, usage = function if current.is_local else None, ToolUsage(ctx)
    outcome = await call_tool(
        started,
        lambda: usage.counting(body),
        options,
        None,
        ctx.deps,
        closure=closure,
        is_blocking=is_def(function),
        usage=usage,
    )
    if "effects" in outcome:
        await apply_unit_side_effects(ctx, durable.JSON_CODEC.load(UnitSideEffects, outcome["effects"]), run_here=set())
    if "retry" in outcome:
        raise ModelRetry(outcome["retry"])
    try:
        return with_links(_restored(function, outcome), outcome.get("links", {}), {"deps": ctx.deps})
    except (ValueError, TypeError, NameError) as error:
        refuse(f"the recorded result of output function '{name}' does not fit its class: {error}")


@dataclasses.dataclass
class _DurableSchema:
    """Stands for a function's schema, so that pydantic-ai still handles `ModelRetry`."""

    inner: Any

    async def call(self, arguments: dict[str, Any], ctx: RunContext[Any]) -> Any:
        # The attempts of a step would share the arguments.
        return await _as_step(
            self.inner.function,
            ctx,
            lambda own: self.inner.call(arguments if own is ctx else copied(arguments, {}), own),
        )


async def _execute_durably(schema: Any, **others: Any) -> Any:
    wrapped: Any = _DurableSchema(schema)
    return await _execute(wrapped, **others)


async def _execute_action_durably(action: Callable[[], Any]) -> Any:
    if (current := processing.get()) is None:
        return await _execute_action(action)
    return await _as_step(action, current.ctx, lambda _: _execute_action(action))


vars(_output).update(execute_output_function=_execute_durably, execute_choice_action=_execute_action_durably)
