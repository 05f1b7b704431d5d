"""Runs the tools of LangChain as steps."""

import dataclasses
import functools
from collections.abc import Callable
from copy import deepcopy
from typing import Any

from langchain_core import tools
from langchain_core.messages import ToolMessage
from langchain_core.runnables.config import ensure_config, run_in_executor
from langchain_core.tools import FILTERED_ARGS, BaseTool
from langgraph.errors import GraphBubbleUp
from langgraph.prebuilt import ToolNode, ToolRuntime
from langgraph.pregel import Pregel
from pydantic import ValidationError
from pydantic_core import to_jsonable_python

from .._encoding import Duration
from .._execution import in_workflow, required
from ..errors import Rejected, WrongState
from . import _langgraph_hooks
from ._agent_runs import enclosing_origin, own_place, started_tools
from ._aliases import copied
from ._approvals import approve, denial
from ._calls import (
    Options,
    as_plain_call,
    call_tool,
    check_no_options,
    check_plain_call,
    is_in_agent_step,
    refuse,
    refuse_in_step,
)
from ._connections import guard_connections
from ._context import own_context
from ._context_locks import edits_state, state_objects
from ._decisions import decisions
from ._equal_requests import place_of
from ._events import ApprovalAnswer, ToolCall, with_sorted_sets, without_iterators
from ._langgraph_arguments import ArgumentCopies, without_message_ids
from ._langgraph_bindings import binding_of, binding_of_copy, hidden_in
from ._langgraph_callbacks import with_callbacks
from ._langgraph_changes import keeping_changes
from ._langgraph_configs import CHECKPOINTER, ConfigCopies, discard, is_for_graph, settings_of
from ._langgraph_inputs import inputs_of
from ._langgraph_messages import conversations, with_messages, with_named_ids
from ._langgraph_nodes import once
from ._langgraph_renames import channels, check_names, drop_added_fields, fields_in, names_in
from ._langgraph_repeats import RUNTIME, check_start, direct_call_of, node_of, run_of, running_node
from ._langgraph_results import class_name, dump, load, shown_of
from ._langgraph_state_edits import may_edit
from ._langgraph_states import GivenState, StateCopies, commands_in, has_members, members_in
from ._langgraph_streams import is_hidden
from ._langgraph_surroundings import Surroundings
from ._mcp_errors import check_answered
from ._members import encoded_members
from ._outputs import argument_defaults, complete_arguments, pending_defaults
from ._repeated_keys import direct_call
from ._replay import digest
from ._request_sequences import check_last_request
from ._subjects import SECRET, subject_of
from ._tool_threads import has_slot, to_thread
from ._writers import access_of, tool_finders

_MCP = ("langchain.mcp", "langchain_mcp_adapters")
#: pydantic leaves an attribute with such a name on the class.
_WRAPPED = "__flotilla_wrapped__"


def is_wrapped(inner: object) -> bool:
    """Whether `extended` has made a model or a tool."""
    return hasattr(type(inner), _WRAPPED)


def extended(inner: Any, kind: str, *methods: Callable[..., Any]) -> Any:
    """Copies an object into a subclass, so that it keeps its own methods, such as `with_structured_output`."""
    base: Any = type(inner)
    mark = {_langgraph_hooks.DURABLE: kind}

    def __setattr__(self: Any, name: str, value: Any) -> None:
        base.__setattr__(self, name, (value or {}) | mark if name == "metadata" else value)

    copy = inner.model_copy(update={"metadata": (inner.metadata or {}) | mark})
    members = {"__module__": base.__module__, "model_config": {"defer_build": True}, _WRAPPED: True}
    subclass = type(base.__name__, (base,), members | {each.__name__: each for each in (*methods, __setattr__)})
    object.__setattr__(copy, "__class__", subclass)
    return copy


@dataclasses.dataclass
class _Denied:
    answer: ApprovalAnswer


def _source_of(tool: BaseTool) -> object:
    own = tool._run if type(tool)._arun is BaseTool._arun else tool._arun
    return getattr(tool, "coroutine", None) or getattr(tool, "func", None) or own


def _tools_of(graph: object, gets_context: bool) -> list[object]:
    """A nested graph inherits the context."""
    nodes = [each.bound for each in graph.nodes.values()] if isinstance(graph, Pregel) else []
    tools = [each for node in nodes if isinstance(node, ToolNode) for each in node.tools_by_name.values()]
    return [*map(_source_of, tools), *(each for node in nodes for each in _tools_of(node, gets_context))]


def install() -> None:
    """Lets the search for changes follow nested graphs, and gives `def` tools their threads."""

    async def run(executor: Any, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
        start: Any = to_thread if has_slot() else functools.partial(run_in_executor, executor)
        return await start(function, *args, **kwargs)

    vars(tools.base)["run_in_executor"] = run
    tool_finders.append(_tools_of)


def _checking_answers(call: Any, name: str, options: Options) -> Any:
    @functools.wraps(call)
    async def checked(*args: Any, **kwargs: Any) -> Any:
        try:
            return await call(*args, **kwargs)
        except Exception as problem:
            if is_in_agent_step():
                check_answered(problem, name, options)
            raise

    return checked


def durable_tool(options: Options, needs_approval: bool, timeout: Duration | None, inner: Any) -> Any:
    guard_connections()
    inner = inner if isinstance(inner, BaseTool) else tools.tool(inner)
    if is_wrapped(inner):
        check_no_options(inner.name, options, needs_approval, timeout)
        # The assignment restores the mark that a copy with other metadata lacks.
        inner.metadata = inner.metadata
        return inner
    function = getattr(inner, "coroutine", None) or getattr(inner, "func", None)
    options, is_local = options.around(function), in_workflow()
    if str(getattr(function, "__module__", "")).startswith(_MCP):
        inner = inner.model_copy(update={"coroutine": _checking_answers(inner.coroutine, inner.name, options)})
    base = type(inner)
    is_blocking = base._arun is BaseTool._arun or getattr(inner, "coroutine", True) is None

    def check_options() -> None:
        check_plain_call(inner.name, options)
        if needs_approval:
            refuse_in_step(f"tool '{inner.name}' cannot wait for approval")
            required(f"tool '{inner.name}', which needs approval,")

    def run(self: BaseTool, *args: Any, **kwargs: Any) -> Any:
        if in_workflow():
            refuse(
                f"a workflow cannot wait in the invoke of tool '{self.name}'; await ainvoke, "
                "and give the tool a coroutine if its class overrides one of those methods"
            )
        check_options()
        return base.run(self, *args, **kwargs)

    async def ainvoke(self: BaseTool, *args: Any, **kwargs: Any) -> Any:
        # LangChain's subclasses hand a plain function to `run`. An application's own methods may check access.
        is_stock = all(each.__module__.startswith("langchain_core.") for each in (base.invoke, base.ainvoke))
        return await (BaseTool if in_workflow() and is_stock else base).ainvoke(self, *args, **kwargs)

    async def arun(self: BaseTool, tool_input: Any, *args: Any, **kwargs: Any) -> Any:
        def execute(input: object, **changes: object) -> Any:
            return base.arun(self, input, *args, **kwargs | changes)

        if not in_workflow():
            check_options()
            with as_plain_call(self.name, _given(self, tool_input)):
                return await execute(tool_input)
        config = ensure_config(kwargs.get("config"))
        shown = to_jsonable_python(
            with_sorted_sets(without_iterators(_given(self, tool_input))), bytes_mode="base64", fallback=class_name
        )
        call = ToolCall(kwargs.get("tool_call_id") or "", self.name, shown)
        node = node_of(config)
        injected = _injected(tool_input, call)
        visible = digest([call.call_id, call.name, without_message_ids(shown)])
        is_remembered = run_of(node) is not None
        binding = hidden_in(_given(self, tool_input)) if is_remembered and not call.call_id else ""
        binding += binding_of(inner) if is_local and is_remembered else ""
        source, context = _source_of(self), context_of(config, tool_input)
        surroundings = Surroundings(call, source, config, context)
        binding += binding_of_copy(self, wrapped) + surroundings.binding(run_of(node)) if is_remembered else ""
        # Settings stay out of the step's fingerprint, because a deploy may rotate a key among them.
        identity = digest(
            [visible, injected, None if is_local else id(inner), {} if call.call_id else _own_settings(config)]
        )
        own = dataclasses.replace(options, stream=options.stream and not is_hidden(config, *self.tags or ()))
        closure = source if is_local else None

        async def start() -> Any:
            arguments = _arguments(self, tool_input, call) if options.inline else {}
            decision = "invalid" if arguments is None else "inline" if options.inline else "step"
            edits = decision == "step" and may_edit(source, _injected_in(tool_input, call))
            if (refusal := await denial(call, decision, use=access_of(source, context), edits=edits)) is not None:
                return _Denied(refusal)
            if options.at_most_once:
                check_start(node, call.name, identity)
            draw = functools.partial(argument_defaults, call.name, arguments or {}, call.arguments)
            with pending_defaults(dict(await once(node, "defaults", identity, draw)) if arguments else {}):
                try:
                    return await _call(
                        call,
                        execute,
                        tool_input,
                        own,
                        config,
                        closure,
                        injected,
                        is_blocking,
                        state,
                    )
                except ValidationError:
                    # The tool has not run, so a retry of its node may correct the arguments.
                    if options.at_most_once and _arguments(self, tool_input, call) is None:
                        (started_tools.get() or []).clear()
                    raise

        def denied(answer: ApprovalAnswer) -> ToolMessage:
            if kwargs.get("tool_call_id") is None:
                raise Rejected(answer.reason)
            return ToolMessage(answer.reason, name=call.name, tool_call_id=call.call_id, status="error")

        async def result() -> Any:
            # Other injected data make another call, which must not take the place of an at-most-once one.
            inputs = None
            if (run := run_of(node)) is not None and node["configurable"].get(CHECKPOINTER):
                inputs = inputs_of(
                    run, (call.name, identity), source, _injected_in(tool_input, call), context, settings_of(config)
                )
            versioned = f"{identity}:{inputs.version}" if inputs and inputs.version else identity
            key, detail = (visible, versioned) if options.at_most_once else (versioned, "")
            if needs_approval and not options.at_most_once:
                # The approval does not cover another call.
                key, detail = identity, versioned
            with keeping_changes(node, call.name, identity, source if options.inline else None, context):
                outcome = await once(
                    config,
                    "tool",
                    key,
                    start,
                    not options.at_most_once,
                    detail + binding,
                    call.name,
                    is_direct=not call.call_id,
                    restarts=not is_kept,
                    surroundings=surroundings,
                    on_restart=inputs.forget_result if inputs else lambda: None,
                )
            if isinstance(outcome, _Denied):
                return denied(outcome.answer)
            if inputs is not None:
                inputs.has_finished = True
            if options.inline:
                return outcome
            if names := outcome.get("names"):
                check_names(f"the recorded result of tool '{call.name}'", names, channels())
            if "ids" in outcome:
                outcome = with_named_ids(f"tool '{call.name}'", outcome, state.take().bases)
            loaded = load(deepcopy(outcome), f"tool:{call.name}")
            if places := outcome.get("places"):
                loaded = with_messages(f"tool '{call.name}'", loaded, places, state.take().bases)
            if edits := outcome.get("edits"):
                state.merge(f"tool '{call.name}'", loaded, edits, run and (run.task_id, versioned), run)
            drop_added_fields(loaded, outcome.get("fields", {}))
            return loaded

        outer_place, outer_call, place = own_place.get(), direct_call.get(), 0
        if not decisions().expects(call):
            await check_last_request()
            key = digest([call.name, call.arguments, injected, enclosing_origin()])
            place = await once(
                config,
                "defaults",
                f"place:{key}",
                lambda: place_of(call.name, key, None, context, settings_of(config)),
            )
        is_kept = bool(call.call_id or options.at_most_once or options.inline or needs_approval)
        if is_remembered and not call.call_id:
            # A past call must not repeat with its node if a deploy removes one of those options.
            was_kept = functools.partial(decisions().fixed, f"kept:{visible}", is_kept)
            is_kept |= await once(config, "defaults", f"kept:{visible}", was_kept)
        own_place.set(f"#{place}" if place else "")
        direct_call.set(None if decisions().expects(call) else direct_call_of(identity + binding, node, context))
        try:
            asking = functools.partial(approve, call, timeout)
            if needs_approval:
                answer = await once(config, "approval", identity, asking, detail=binding, surroundings=surroundings)
                if not answer:
                    return denied(answer)
            state = GivenState({} if options.inline else _states_in(tool_input, call))
            return await (result() if options.inline else with_callbacks(self, tool_input, kwargs, result))
        finally:
            own_place.set(outer_place)
            direct_call.set(outer_call)

    def _to_args_and_kwargs(self: BaseTool, *args: Any, **kwargs: Any) -> Any:
        positional, named = base._to_args_and_kwargs(self, *args, **kwargs)
        complete_arguments(named)
        return positional, named

    wrapped = extended(inner, "tool", run, ainvoke, arun, _to_args_and_kwargs)
    return wrapped


def _given(tool: BaseTool, input: Any) -> Any:
    """Returns the arguments that are not injected. LangChain filters names that a schema may have too."""
    if not isinstance(input, dict):
        return input
    own = tool._filter_injected_args(input)
    return {name: item for name, item in input.items() if name in own or name in FILTERED_ARGS}


def _injected(input: Any, call: ToolCall) -> dict[str, str]:
    """Returns the injected data of a direct call, which has no ID to tell it from others."""
    if call.call_id or not isinstance(input, dict):
        return {}
    members = encoded_members({name: item for name, item in input.items() if name not in call.arguments})
    return {name: data.decode() for name, data in members.items()}


def _decisive(input: Any, injected: dict[str, str]) -> dict[str, object]:
    """Returns the injected data that make another call. A deploy may rotate a key, or edit a prompt in the state."""
    return {
        name: subject_of(input[name]) if conversations(input[name]) else data
        for name, data in injected.items()
        if not SECRET.search(name)
    }


def _injected_in(input: Any, call: ToolCall) -> dict[str, Any]:
    """Returns the arguments that the model has not chosen."""
    given = input.items() if isinstance(input, dict) else ()
    return {name: item for name, item in given if isinstance(item, ToolRuntime) or name not in call.arguments}


def _states_in(input: Any, call: ToolCall) -> dict[str, Any]:
    """Returns those, with its state in place of a runtime."""
    return {
        name: item.state if isinstance(item, ToolRuntime) else item for name, item in _injected_in(input, call).items()
    }


def _own_settings(config: Any) -> dict[str, bytes]:
    """Returns the data in a config that differ from those of the running node."""
    own, inherited = settings_of(config), settings_of(running_node.get() or config)
    return {name: data for name, data in own.items() if data != inherited.get(name)}


def _arguments(tool: BaseTool, input: Any, call: ToolCall) -> dict[str, Any] | None:
    """Returns the validated arguments that are not injected, or None if they are invalid."""
    try:
        valid = tool._parse_input(dict(input) if isinstance(input, dict) else input, call.call_id or None)
    except ValueError:
        return None
    return tool._filter_injected_args(valid) if isinstance(valid, dict) and isinstance(input, dict) else {}


def context_of(config: Any, input: object = None) -> object:
    """Middleware may give a tool another context than that of its graph."""
    given = [each for each in input.values() if isinstance(each, ToolRuntime)] if isinstance(input, dict) else []
    return getattr(given[0] if given else config["configurable"].get(RUNTIME), "context", None)


async def _call(
    call: ToolCall,
    execute: Callable[..., Any],
    input: Any,
    options: Options,
    config: Any,
    closure: object,
    injected: dict[str, str],
    is_blocking: bool,
    state: GivenState,
) -> Any:
    context, states = context_of(config, input), _states_in(input, call)
    state_objects.set([*filter(has_members, states.values()), *members_in(states).values()])
    if options.inline:
        body = functools.partial(execute, input, config=config)
        return await call_tool(call, body, options, shown_of, context, waits=(GraphBubbleUp,))

    known = channels()

    async def invoke() -> Any:
        given, own, states = input, own_context.get(), StateCopies(state, edits_state.get())
        arguments, configs = ArgumentCopies(call.name), ConfigCopies("use the tool's runtime", (context, own))

        def argument(name: str, item: Any) -> Any:
            if isinstance(item, ToolRuntime):
                copy, settings = states.copies[name], configs.copy(item.config)
                return dataclasses.replace(item, config=settings, context=own, state=copy, stream_writer=discard)
            if name in states.copies:
                return states.copies[name]
            return copied(item, {}) if call.call_id else arguments.copy(name, item)

        if isinstance(input, dict):
            given = {name: argument(name, item) for name, item in input.items()}
        try:
            result = await execute(given, config=configs.copy(config), callbacks=None)
        except Exception as error:
            if is_for_graph(error):
                raise WrongState(
                    f"tool '{call.name}' interrupts or steers its graph, so it needs inline=True"
                ) from None
            raise
        edits = states.check(f"tool '{call.name}'", result)
        arguments.check(result)
        configs.check()
        names, fields = names_in(commands_in(result), known), fields_in(result, known)
        ids = states.conversations.named_ids(commands_in(result))
        result, places = states.with_references(result)
        details = {"edits": edits, "places": places, "ids": ids, "names": names, "fields": fields}
        return dump(result) | {name: item for name, item in details.items() if item}

    return await call_tool(
        call,
        invoke,
        options,
        lambda recorded: shown_of(load(recorded)),
        context,
        closure=closure,
        hidden=injected,
        direct="" if decisions().expects(call) else digest([call.arguments, _decisive(input, injected)]),
        is_blocking=is_blocking,
        on_turn=state.take,
    )
