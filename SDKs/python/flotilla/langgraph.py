"""Durable graphs of LangGraph. The graph is workflow code, and model requests and tool calls are steps."""

import contextlib
import functools
import uuid
from collections.abc import AsyncIterator, Callable
from copy import deepcopy
from typing import Any, TypeVar, overload

from langchain_core import tools
from langchain_core.callbacks import AsyncCallbackManagerForLLMRun
from langchain_core.language_models import BaseChatModel
from langchain_core.messages import BaseMessage, ToolMessage, message_to_dict, messages_from_dict
from langchain_core.outputs import ChatGeneration, ChatResult
from langchain_core.runnables.config import ensure_config
from langchain_core.tools import BaseTool
from langgraph.checkpoint.memory import InMemorySaver
from pydantic import BaseModel
from pydantic_core import to_jsonable_python

from ._encoding import Duration
from ._execution import in_workflow
from ._steps import Retry
from .agents import (
    MODEL_RETRY,
    ToolCall,
    _langgraph_answers,
    _langgraph_event_streams,
    _langgraph_hooks,
    _langgraph_ids,
    _langgraph_outputs,
    _langgraph_saver,
    _langgraph_tools,
    text_writer,
)
from .agents._calls import Options, refuse
from .agents._connections import guard_connections
from .agents._events import without_iterators
from .agents._langgraph_caches import DeferredCache, with_deferred_cache
from .agents._langgraph_configs import detach, settings_of
from .agents._langgraph_nodes import once
from .agents._langgraph_repeats import place_of_node
from .agents._langgraph_sends import Branches
from .agents._langgraph_streams import EMPTY, Tokens, as_chunk, is_hidden, node_answers, prepared
from .agents._langgraph_tools import durable_tool, extended, is_wrapped
from .agents._model_requests import request_model, shaping_options
from .agents._outputs import parsed
from .agents._overrides import overrides_only_plain
from .agents._replay import digest
from .agents._retries import check_finish, for_model
from .agents._rewrapping import check_same_options
from .errors import Unencodable

__all__ = ["checkpointer", "model", "tool"]

M = TypeVar("M", bound=BaseChatModel)

#: These may differ for each request, and do not change its answer.
_TRANSPORT = ("extra_headers", "default_headers", "timeout", "request_timeout", "user", "metadata")
_ADDRESSES = ("openai_api_base", "anthropic_api_url", "azure_endpoint", "base_url")
_PLAIN = {"_agenerate", "_generate", "_create_chat_result"}
_STREAMED = {"_astream", "_stream", "_convert_chunk_to_generation_chunk"}
#: The attribute of a wrapped model's class that has its options.
_OPTIONS = "__flotilla_options__"
_INPUTS = ("human", "user", "tool")
_NO_USAGE = {"input_tokens": 0, "output_tokens": 0, "total_tokens": 0}

_langgraph_answers.install()
_langgraph_event_streams.install()
_langgraph_hooks.install()
_langgraph_ids.install()
_langgraph_outputs.install()
_langgraph_tools.install()


def checkpointer() -> InMemorySaver:
    """Returns the checkpointer for `interrupt` and threads. Each run has its own state, which a replay rebuilds."""
    return _langgraph_saver.Saver()


# Models


def _content(message: Any) -> object:
    """Leaves out the IDs that LangChain draws for content blocks."""
    if isinstance(message.content, str):
        return message.content
    return [block | {"id": None} if isinstance(block, dict) else block for block in message.content]


def _calls_in(recorded: dict[str, Any]) -> list[ToolCall]:
    calls = recorded["messages"][0]["data"].get("tool_calls", ())
    return [ToolCall(each["id"] or "", each["name"], each["args"]) for each in calls]


def _schemas(tools: Any) -> dict[str, object]:
    """Returns those of bound tools, in the form of any provider."""
    plain = [each.get("function", each) for each in tools or () if isinstance(each, dict)]
    return {each["name"]: each.get("parameters") or each.get("input_schema") for each in plain if "name" in each}


def _generation(message: BaseMessage, keys: list[str] | None) -> ChatGeneration:
    info = {key: item for key, item in message.response_metadata.items() if key in keys} if keys else None
    return ChatGeneration(message=message, generation_info=info)


def _validated(schema: type[BaseModel], text: str) -> BaseModel:
    try:
        return schema.model_validate_json(text)
    except ValueError as error:
        refuse(f"the model's step has accepted an output that {schema.__name__} now rejects: {error}")


def model(inner: M, /, *, retry: Retry = MODEL_RETRY, stream: bool = True) -> M:
    """Returns a copy of a chat model whose requests are steps. Without `stream`, they emit no text."""
    if not isinstance(inner, BaseChatModel):
        raise TypeError(f"expected a chat model, not {type(inner).__name__}; wrap it before bind_tools and the like")
    if is_wrapped(inner):
        if (retry, stream) != (MODEL_RETRY, True):
            check_same_options("this model", getattr(inner, _OPTIONS), (retry, stream))
        return inner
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
            detach(None)
            async with text_writer() as write:
                tokens = Tokens(write)
                # langchain-openai warns about each structured answer that it streams, and joins streamed choices.
                is_whole = "response_format" in kwargs or (kwargs.get("n") or getattr(self, "n", None) or 1) != 1
                is_whole = is_whole or overrides_only_plain(self, _PLAIN, _STREAMED)
                handlers: list[Any] = [tokens] if is_live and not is_whole else []
                manager = AsyncCallbackManagerForLLMRun(run_id=uuid.uuid4(), handlers=handlers, inheritable_handlers=[])
                chat = prepared(with_deferred_cache(self), tokens)
                try:
                    result = await base._agenerate_with_cache(chat, messages, stop, manager, **kwargs)
                except ValueError as error:
                    if str(error) == EMPTY:
                        raise ConnectionError("the model's stream has ended before its first chunk") from error
                    raise
                tokens.complete(result)
                check_finish(result.generations[0].message.response_metadata.get("finish_reason"))
                tokens.correct(result.generations[0].message)
                if is_live and not tokens.has_streamed:
                    write(result.generations[0].text)
            if isinstance(chat.cache, DeferredCache):
                await chat.cache.store()
            for each in result.generations:
                # LangChain's cache adds a cost to the usage, even to an answer without one.
                if usage := getattr(each.message, "usage_metadata", None):
                    usage |= _NO_USAGE | usage
            for each in result.generations if is_typed else ():
                # A dump of the model need not validate to the same value.
                if isinstance(each.message.additional_kwargs.get("parsed"), BaseModel):
                    each.message.additional_kwargs["parsed"] = parsed(each.text)
            answers = [message_to_dict(each.message) for each in result.generations]
            # A replay emits the same text, even if a deploy has added or removed the middleware.
            withheld = {"isWithheld": True} if is_withheld else {}
            # The message's metadata have the values, which may be large, as `logprobs` are.
            infos = [each.generation_info and list(each.generation_info) for each in result.generations]
            try:
                return to_jsonable_python(
                    {"messages": answers, "details": result.llm_output, "infos": infos} | withheld
                )
            except ValueError as error:
                raise Unencodable(f"the answer of a model cannot be recorded: {error}") from None

        async def start() -> Any:
            answered = {each.tool_call_id for each in messages if isinstance(each, ToolMessage)}
            own, schemas = ensure_config(), _schemas(kwargs.get("tools"))
            context, given = _langgraph_tools.context_of(own), settings_of(own)
            return await request_model(
                request,
                options,
                place_of_node(own),
                identity,
                answered,
                _calls_in,
                [detail, shaping_options(parameters)],
                context,
                schemas,
                given,
                Branches(own),
            )

        identity = digest([_content(each) for each in messages if getattr(each, "role", each.type) in _INPUTS])
        # A deploy may edit the system prompt of a recorded request. Within one execution, that is another request.
        offered = [getattr(schema, "__name__", schema), kwargs.get("tools"), kwargs.get("tool_choice")]
        offered += [kwargs.get(name) for name in ("previous_response_id", "conversation")]
        offered += [[(call["name"], call["args"]) for call in getattr(each, "tool_calls", ())] for each in messages]
        detail = digest([self._get_ls_params(**kwargs).get("ls_model_name"), offered, *map(_content, messages)])
        given = (parameters := self._get_invocation_params(stop, **kwargs)).items()
        settings: list[object] = [
            self._get_ls_params(**kwargs),
            without_iterators({k: v for k, v in given if k not in _TRANSPORT}),
        ]
        settings += [getattr(self, name, None) for name in _ADDRESSES]
        settings += [list(schema.model_fields)] if is_typed else []
        recorded = await once(ensure_config(), "model", identity, start, detail=digest([detail, settings]))
        # The node may change its answer, and then run again.
        recorded = deepcopy(recorded)
        answers = zip(messages_from_dict(recorded["messages"]), recorded["infos"], strict=True)
        generations = [_generation(message, keys) for message, keys in answers]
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

    async def astream(self: M, *args: Any, **kwargs: Any) -> AsyncIterator[Any]:
        parts: Any = base.astream(self, *args, **kwargs)
        async with contextlib.aclosing(parts):
            async for part in parts:
                yield as_chunk(part).message if in_workflow() else part

    wrapped: M = extended(inner, "model", _agenerate_with_cache, _generate_with_cache, _should_stream, astream)
    setattr(type(wrapped), _OPTIONS, (retry, stream))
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
    wrap = functools.partial(durable_tool, options, needs_approval, approval_timeout)
    if isinstance(inner, str):
        return lambda each: wrap(
            each.model_copy(update={"name": inner}) if isinstance(each, BaseTool) else tools.tool(inner)(each)
        )
    return wrap if inner is None else wrap(inner)
