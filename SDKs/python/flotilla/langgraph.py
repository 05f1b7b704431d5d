"""Durable graphs of LangGraph. The graph is workflow code, and model requests and tool calls are steps."""

import dataclasses
import functools
import uuid
from collections.abc import Callable
from copy import deepcopy
from typing import Any, TypeVar, overload

from langchain_core import tools
from langchain_core.callbacks import AsyncCallbackManagerForLLMRun
from langchain_core.language_models import BaseChatModel
from langchain_core.messages import ToolMessage, message_to_dict, messages_from_dict
from langchain_core.outputs import ChatGeneration, ChatResult
from langchain_core.runnables.config import ensure_config, var_child_runnable_config
from langchain_core.tools import BaseTool
from langgraph.checkpoint.memory import InMemorySaver
from langgraph.errors import GraphBubbleUp
from langgraph.prebuilt import ToolRuntime
from pydantic import BaseModel
from pydantic_core import to_jsonable_python

from ._encoding import Duration
from ._execution import in_workflow, required
from ._steps import Retry
from .agents import (
    MODEL_RETRY,
    ApprovalAnswer,
    ToolCall,
    _langgraph_answers,
    _langgraph_hooks,
    _langgraph_ids,
    _langgraph_outputs,
    text_writer,
)
from .agents._aliases import copied
from .agents._approvals import approve, denial
from .agents._calls import (
    Options,
    call_tool,
    check_no_options,
    check_plain_call,
    mark_blocking,
    refuse,
    refuse_in_step,
    request_model,
)
from .agents._connections import guard_connections
from .agents._context import encoded_members, own_context, unchangeable
from .agents._langgraph_changes import keeping_changes
from .agents._langgraph_hooks import discard
from .agents._langgraph_nodes import once
from .agents._langgraph_repeats import RUNTIME, check_start, node_of, running_node
from .agents._langgraph_results import class_name, dump, load, shown_of
from .agents._langgraph_states import StateCopies
from .agents._langgraph_streams import EMPTY, Tokens, as_chunk, is_hidden, node_answers, prepared
from .agents._outputs import argument_defaults, complete_arguments, parsed, pending_defaults
from .agents._replay import digest
from .agents._retries import check_finish, for_model
from .agents._writers import access_of
from .errors import Rejected, WrongState

__all__ = ["checkpointer", "model", "tool"]

M = TypeVar("M", bound=BaseChatModel)

_INPUTS = ("human", "user", "tool")
_INTERNAL = ("__pregel", "checkpoint_id", "checkpoint_map", "checkpoint_ns")

_langgraph_answers.install()
_langgraph_hooks.install()
_langgraph_ids.install()
_langgraph_outputs.install()


def checkpointer() -> InMemorySaver:
    """Returns the checkpointer for `interrupt` and threads. Each run has its own state, which a replay rebuilds."""
    return _langgraph_hooks.Saver()


def _extended(inner: Any, kind: str, *methods: Callable[..., Any]) -> Any:
    """Copies an object into a subclass, so that it keeps its own methods, such as `with_structured_output`."""
    base = type(inner)
    copy = inner.model_copy(update={"metadata": (inner.metadata or {}) | {_langgraph_hooks.DURABLE: kind}})
    members = {"__module__": base.__module__, "model_config": {"defer_build": True}}
    subclass = type(base.__name__, (base,), members | {method.__name__: method for method in methods})
    object.__setattr__(copy, "__class__", subclass)
    return copy


def _detach(config: Any) -> Any:
    """In a step: drops the callbacks and the channels of the graph, which belong to the workflow's loop."""
    detached = ensure_config(config)
    detached["callbacks"] = None
    detached["configurable"] = {
        name: item
        for name, item in detached["configurable"].items()
        if name == RUNTIME or not name.startswith(_INTERNAL)
    }
    if runtime := detached["configurable"].get(RUNTIME):
        detached["configurable"][RUNTIME] = runtime.override(stream_writer=discard)
    var_child_runnable_config.set(detached)
    return detached


# Models


def _content(message: Any) -> object:
    """Leaves out the IDs that LangChain draws for content blocks."""
    if isinstance(message.content, str):
        return message.content
    return [block | {"id": None} if isinstance(block, dict) else block for block in message.content]


def _calls_in(recorded: dict[str, Any]) -> list[ToolCall]:
    calls = recorded["messages"][0]["data"].get("tool_calls", ())
    return [ToolCall(each["id"] or "", each["name"], each["args"]) for each in calls]


def _validated(schema: type[BaseModel], text: str) -> BaseModel:
    try:
        return schema.model_validate_json(text)
    except ValueError as error:
        refuse(f"the model's step has accepted an output that {schema.__name__} now rejects: {error}")


def model(inner: M, /, *, retry: Retry = MODEL_RETRY, stream: bool = True) -> M:
    """Returns a copy of a chat model whose requests are steps. Without `stream`, they emit no text."""
    if not isinstance(inner, BaseChatModel):
        raise TypeError(f"expected a chat model, not {type(inner).__name__}; wrap it before bind_tools and the like")
    guard_connections()
    base, options = type(inner), Options(for_model(retry))

    async def _agenerate_with_cache(
        self: M, messages: Any, stop: Any = None, run_manager: Any = None, **kwargs: Any
    ) -> ChatResult:
        if not in_workflow():
            return await base._agenerate_with_cache(self, messages, stop, run_manager, **kwargs)
        schema: Any = kwargs.get("response_format")
        is_typed = hasattr(schema, "model_validate_json")
        is_live = stream and not is_hidden({"callbacks": run_manager})
        # Middleware tags the code around a request. A tag on the model itself hides its answer permanently.
        is_withheld = stream and is_hidden(ensure_config()) and not is_hidden({"tags": self.tags})

        async def request() -> Any:
            _detach(None)
            async with text_writer() as write:
                tokens = Tokens(write)
                # langchain-openai warns about each structured answer that it streams, and joins streamed choices.
                is_whole = "response_format" in kwargs or (kwargs.get("n") or getattr(self, "n", None) or 1) != 1
                handlers: list[Any] = [tokens] if is_live and not is_whole else []
                manager = AsyncCallbackManagerForLLMRun(run_id=uuid.uuid4(), handlers=handlers, inheritable_handlers=[])
                try:
                    result = await base._agenerate_with_cache(prepared(self), messages, stop, manager, **kwargs)
                except ValueError as error:
                    if str(error) == EMPTY:
                        raise ConnectionError("the model's stream has ended before its first chunk") from error
                    raise
                check_finish(result.generations[0].message.response_metadata.get("finish_reason"))
                tokens.correct(result.generations[0].message)
                if is_live and not tokens.has_streamed:
                    write(result.generations[0].text)
            for each in result.generations if is_typed else ():
                # A dump of the model need not validate to the same value.
                if isinstance(each.message.additional_kwargs.get("parsed"), BaseModel):
                    each.message.additional_kwargs["parsed"] = parsed(each.text)
            answers = [message_to_dict(each.message) for each in result.generations]
            # A replay emits the same text, even if a deploy has added or removed the middleware.
            withheld = {"isWithheld": True} if is_withheld else {}
            return to_jsonable_python({"messages": answers, "details": result.llm_output} | withheld)

        async def start(config: object) -> Any:
            answered = {each.tool_call_id for each in messages if isinstance(each, ToolMessage)}
            node = ensure_config()["metadata"].get("langgraph_node")
            return await request_model(request, options, node or "", identity, answered, _calls_in)

        identity = digest([_content(each) for each in messages if getattr(each, "role", each.type) in _INPUTS])
        # A deploy may edit the system prompt of a recorded request. Within one execution, that is another request.
        detail = digest([self._get_ls_params(**kwargs).get("ls_model_name"), *map(_content, messages)])
        recorded = await once(ensure_config(), "model", identity, start, detail=detail)
        # The node may change its answer, and then run again.
        recorded = deepcopy(recorded)
        generations = [ChatGeneration(message=each) for each in messages_from_dict(recorded["messages"])]
        node_answers.get({})[generations[0].message.id] = "isWithheld" in recorded
        for each in generations if is_typed else ():
            if (extra := each.message.additional_kwargs).get("parsed") is not None:
                extra["parsed"] = await _langgraph_outputs.with_defaults(_validated(schema, each.text), each.text)
        how = {"async_api": True, "run_manager": run_manager} | kwargs
        if run_manager and base._should_stream(self, **how) and not self._should_use_protocol_streaming(**how):
            chunk = as_chunk(generations[0].message)
            await run_manager.on_llm_new_token(chunk.text, chunk=chunk)
        return ChatResult(generations=generations, llm_output=recorded["details"])

    def _generate_with_cache(self: M, *args: Any, **kwargs: Any) -> ChatResult:
        if in_workflow():
            refuse("a workflow cannot wait in a model's invoke; make the node async, and await ainvoke")
        return base._generate_with_cache(self, *args, **kwargs)

    def _should_stream(self: M, **kwargs: Any) -> bool:
        # `astream` then yields the result of `ainvoke`.
        return not in_workflow() and base._should_stream(self, **kwargs)

    wrapped: M = _extended(inner, "model", _agenerate_with_cache, _generate_with_cache, _should_stream)
    return wrapped


# Tools


@overload
def tool(
    inner: BaseTool | Callable[..., Any],
    /,
    *,
    retry: Retry | None = None,
    at_most_once: bool = False,
    inline: bool = False,
    stream: bool = True,
    needs_approval: bool = False,
    approval_timeout: Duration | None = None,
) -> BaseTool: ...
@overload
def tool(
    name: str | None = None,
    /,
    *,
    retry: Retry | None = None,
    at_most_once: bool = False,
    inline: bool = False,
    stream: bool = True,
    needs_approval: bool = False,
    approval_timeout: Duration | None = None,
) -> Callable[[BaseTool | Callable[..., Any]], BaseTool]: ...
def tool(
    inner: Any = None,
    /,
    *,
    retry: Retry | None = None,
    at_most_once: bool = False,
    inline: bool = False,
    stream: bool = True,
    needs_approval: bool = False,
    approval_timeout: Duration | None = None,
) -> Any:
    """Returns a tool whose calls are steps. An `inline` tool is workflow code, and may wait or call `interrupt`."""
    options = Options(retry, at_most_once, inline, stream)
    wrap = functools.partial(_durable_tool, options, needs_approval, approval_timeout)
    if isinstance(inner, str):
        return lambda each: wrap(
            each.model_copy(update={"name": inner}) if isinstance(each, BaseTool) else tools.tool(inner)(each)
        )
    return wrap if inner is None else wrap(inner)


@dataclasses.dataclass
class _Denied:
    answer: ApprovalAnswer


def _durable_tool(options: Options, needs_approval: bool, timeout: Duration | None, inner: Any) -> Any:
    guard_connections()
    inner = inner if isinstance(inner, BaseTool) else tools.tool(inner)
    if _langgraph_hooks.DURABLE in (inner.metadata or {}):
        check_no_options(inner.name, options, needs_approval, timeout)
        return inner
    function = getattr(inner, "coroutine", None) or getattr(inner, "func", None)
    options, is_local = options.around(function), in_workflow()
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
            if is_blocking and is_in_workflow and not options.inline:
                mark_blocking()
            return base.arun(self, input, *args, **kwargs | changes)

        if not (is_in_workflow := in_workflow()):
            check_options()
            return await execute(tool_input)
        config = ensure_config(kwargs.get("config"))
        shown = self._filter_injected_args(tool_input) if isinstance(tool_input, dict) else tool_input
        call = ToolCall(kwargs.get("tool_call_id") or "", self.name, to_jsonable_python(shown, fallback=class_name))
        node = node_of(config)
        injected = _injected(tool_input, call)
        # Settings stay out of the step's fingerprint, because a deploy may rotate a key among them.
        identity = digest([call, injected, {} if call.call_id else _own_settings(config)])
        own = dataclasses.replace(options, stream=options.stream and not is_hidden(config, *self.tags or ()))

        source = function or (self._run if is_blocking else self._arun)
        closure, context = source if is_local else None, _context_of(config, tool_input)

        async def start(counting: Any) -> Any:
            arguments = _arguments(self, tool_input, call) if options.inline else {}
            decision = "invalid" if arguments is None else "inline" if options.inline else "step"
            denied = await denial(call, decision, use=access_of(source, context))
            if denied is not None:
                return _Denied(denied)
            if options.at_most_once:
                check_start(counting, call.name, identity)
            draw = functools.partial(argument_defaults, call.name, arguments or {}, call.arguments)
            with pending_defaults(
                dict(await once(counting, "defaults", identity, lambda _: draw())) if arguments else {}
            ):
                return await _call(
                    call, execute, tool_input, own, counting if node is config else config, closure, injected
                )

        answer = await once(config, "approval", identity, lambda _: approve(call, timeout)) if needs_approval else None
        if answer is None or answer.approved:
            # Other injected data make another call, which must not take the place of an at-most-once one.
            key, detail = (digest(call), identity) if options.at_most_once else (identity, "")
            with keeping_changes(node, call.name, identity, source if options.inline else None, context):
                outcome = await once(config, "tool", key, start, not options.at_most_once, detail, call.name)
            answer = outcome.answer if isinstance(outcome, _Denied) else None
        if answer is not None:
            if kwargs.get("tool_call_id") is None:
                raise Rejected(answer.reason)
            return ToolMessage(answer.reason, name=call.name, tool_call_id=call.call_id, status="error")
        return outcome if options.inline else load(deepcopy(outcome))

    def _to_args_and_kwargs(self: BaseTool, *args: Any, **kwargs: Any) -> Any:
        positional, named = base._to_args_and_kwargs(self, *args, **kwargs)
        complete_arguments(named)
        return positional, named

    return _extended(inner, "tool", run, ainvoke, arun, _to_args_and_kwargs)


def _injected(input: Any, call: ToolCall) -> dict[str, str]:
    """Returns the injected data of a direct call, which has no ID to tell it from others."""
    if call.call_id or not isinstance(input, dict):
        return {}
    members = encoded_members({name: item for name, item in input.items() if name not in call.arguments})
    return {name: data.decode() for name, data in members.items()}


def _own_settings(config: Any) -> dict[str, bytes]:
    """Returns the data in a config that differ from those of the running node."""
    own, inherited = (
        encoded_members({name: item for name, item in each["configurable"].items() if not name.startswith(_INTERNAL)})
        for each in (config, running_node.get() or config)
    )
    return {name: data for name, data in own.items() if data != inherited.get(name)}


def _arguments(tool: BaseTool, input: Any, call: ToolCall) -> dict[str, Any] | None:
    """Returns the validated arguments that are not injected, or None if they are invalid."""
    try:
        valid = tool._parse_input(dict(input) if isinstance(input, dict) else input, call.call_id or None)
    except ValueError:
        return None
    return tool._filter_injected_args(valid) if isinstance(valid, dict) and isinstance(input, dict) else {}


def _context_of(config: Any, input: object) -> object:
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
    injected: object,
) -> Any:
    context = _context_of(config, input)
    if options.inline:
        body = functools.partial(execute, input, config=config)
        return await call_tool(call, body, options, shown_of, context, waits=(GraphBubbleUp,))

    async def invoke() -> Any:
        given, own, states, checks = input, own_context.get(), StateCopies(), []

        def protected(value: object, name: str, remedy: str) -> Any:
            copy, check = unchangeable(value, name, remedy)
            checks.append(check)
            return copy

        def for_step(config: Any) -> Any:
            settings = (detached := _detach(config))["configurable"]
            runtime = settings.pop(RUNTIME, None)
            settings.update(protected(settings, "the config", "keep that in the graph's context"))
            if runtime is not None:
                is_own = runtime.context is context
                other = own if is_own else protected(runtime.context, "the graph's context", "use the tool's runtime")
                settings[RUNTIME] = runtime.override(context=other)
            return detached

        def argument(name: str, item: Any) -> Any:
            if isinstance(item, ToolRuntime):
                state, settings = states.of(item.state), for_step(item.config)
                return dataclasses.replace(item, config=settings, context=own, state=state, stream_writer=discard)
            is_injected = isinstance(call.arguments, dict) and name not in call.arguments
            return states.of(item) if is_injected else copied(item, {})

        if isinstance(input, dict):
            given = {name: argument(name, item) for name, item in input.items()}
        try:
            result = await execute(given, config=for_step(config), callbacks=None)
        except (KeyError, GraphBubbleUp) as error:
            if isinstance(error, GraphBubbleUp) or "__pregel" in str(error):
                raise WrongState(
                    f"tool '{call.name}' interrupts or steers its graph, so it needs inline=True"
                ) from None
            raise
        states.check(call.name, result)
        for check in checks:
            check()
        return dump(result)

    return await call_tool(
        call,
        invoke,
        options,
        lambda recorded: shown_of(load(recorded)),
        context,
        closure=closure,
        hidden=injected,
    )
