"""Streams a request of LangChain, and makes its response equal to that of a plain call."""

import uuid
from collections.abc import Callable
from contextvars import ContextVar
from copy import deepcopy
from typing import Any

from langchain_core.callbacks import AsyncCallbackHandler
from langchain_core.language_models import BaseChatModel
from langchain_core.messages import AIMessageChunk, BaseMessage, ToolCallChunk
from langchain_core.output_parsers.openai_tools import make_invalid_tool_call, parse_tool_call
from langchain_core.outputs import ChatGenerationChunk, ChatResult
from langchain_core.utils._merge import merge_lists
from langgraph.constants import TAG_NOSTREAM

from ._outputs import parsed

#: LangChain raises a plain `ValueError` for an empty stream.
EMPTY = "No generations found in stream."
_NEVER_FINISHES = BaseChatModel._requires_finish_signal
#: These integrations report a finish reason, but do not check for it.
_FINISHING = ("ChatGoogleGenerativeAI", "ChatGroq", "ChatMistralAI")
#: Gets the message IDs of the requests in an agent's node, and whether their text was hidden from readers.
node_answers: ContextVar[dict[object, bool]] = ContextVar("flotilla.node_answers")


def is_hidden(config: Any, *tags: str) -> bool:
    """Whether LangGraph keeps a call out of its own streams. Middleware that redacts relies on that."""
    return TAG_NOSTREAM in (*tags, *(config.get("tags") or ()), *getattr(config.get("callbacks"), "tags", ()))


def as_chunk(message: BaseMessage) -> ChatGenerationChunk:
    """Returns a whole answer for the callbacks that listen only to tokens."""
    members: dict[str, Any] = deepcopy(vars(message)) | {"type": "AIMessageChunk", "chunk_position": "last"}
    return ChatGenerationChunk(message=AIMessageChunk(**members))


class Tokens(AsyncCallbackHandler):
    """Takes a model's tokens. The two `tap_output` methods make LangChain stream the request."""

    def __init__(self, write: Callable[[str], None]) -> None:
        self._write = write
        self._calls: list[ToolCallChunk] = []
        self.has_streamed = False
        #: The latest value of each member of OpenAI's chunks. LangChain adds up or joins those that a server repeats.
        self.latest: dict[str, Any] = {}

    async def on_llm_new_token(self, token: Any, *, chunk: Any = None, **details: Any) -> None:
        self.has_streamed = True
        # Gemini's answer to a blocked prompt has no finish reason.
        if chunk and ((facts := chunk.message.response_metadata).get("prompt_feedback") or {}).get("block_reason"):
            facts.setdefault("normalized_finish_reason", "refusal")
        self._write(str(chunk.text if chunk else token))
        self._calls += getattr(chunk.message, "tool_call_chunks", ()) if chunk else ()

    def tap_output_iter(self, run_id: uuid.UUID, output: object) -> object:
        return output

    tap_output_aiter = tap_output_iter

    def complete(self, result: ChatResult) -> None:
        """Adds what only the result of a plain call has, such as `token_usage`."""
        if not self.has_streamed or result.llm_output is not None:
            return
        answer: Any = result.generations[0]
        message, latest = answer.message, self.latest
        if message.response_metadata.get("model_provider") == "anthropic" and isinstance(message.content, list):
            message.content = _as_plain_anthropic(message)
        message.usage_metadata = latest.get("usage_metadata", message.usage_metadata)
        names = {"usage": "token_usage", "model": "model_name", "id": "id", "system_fingerprint": "system_fingerprint"}
        details = {name: latest[key] for key, name in names.items() if key in latest}
        if "usage" not in latest and (usage := message.usage_metadata):
            details |= _provider_usage(usage, message.response_metadata)
        message.response_metadata |= details
        # Integrations expect the usage in any details that they combine.
        result.llm_output = details if details.keys() & {"token_usage", "usage"} else None
        for members in (message.response_metadata, answer.generation_info or {}) if "finish_reason" in latest else ():
            members["finish_reason"] = latest["finish_reason"]

    def correct(self, message: Any) -> None:
        """Parses the tool calls again, because LangChain completes the truncated JSON of a stream."""
        if not self._calls:
            return
        message.tool_calls, message.invalid_tool_calls = [], []
        for each in _joined(self._calls):
            raw = {"id": each["id"], "function": {"name": each["name"], "arguments": each["args"]}}
            try:
                if (call := parse_tool_call(raw)) is None or not isinstance(call["args"], dict):
                    raise ValueError("the arguments are not a JSON object")
                message.tool_calls.append(call)
            except ValueError as error:
                message.invalid_tool_calls.append(make_invalid_tool_call(raw, str(error)))
        if isinstance(message.content, list):
            valid = {call["id"]: call for call in message.tool_calls}
            message.content = [
                block | valid[block["id"]] if _is_call(block) else block
                for block in message.content
                if not _is_call(block) or block.get("id") in valid
            ]


def _joined(chunks: list[ToolCallChunk]) -> list[ToolCallChunk]:
    """Some servers give all calls one index. A name and more arguments after a whole object begin a call."""
    calls: list[list[ToolCallChunk]] = []
    latest: dict[int | None, list[ToolCallChunk]] = {}
    for chunk in chunks:
        if (call := latest.get(chunk["index"])) is None:
            calls.append(call := latest.setdefault(chunk["index"], []))
        elif (chunk["args"] or "").lstrip().startswith("{"):
            end = max((place + 1 for place, each in enumerate(call) if each["args"]), default=0)
            has_name = any(each["name"] for each in (*call[end:], chunk))
            if has_name and isinstance(parsed("".join(each["args"] or "" for each in call)), dict):
                calls.append(following := call[end:])
                del call[end:]
                latest[chunk["index"]] = call = following
        call.append(chunk)
    joined: dict[object, ToolCallChunk] = {}
    for place, each in enumerate(each for call in calls for each in merge_lists([], *([c] for c in call)) or ()):
        # A server may announce a call without arguments, or send it again.
        key = (each["index"], each["id"], each["name"]) if each["id"] and each["index"] is not None else place
        if key not in joined or parsed(each["args"]):
            joined[key] = each
    return list(joined.values())


def _provider_usage(usage: Any, metadata: dict[str, Any]) -> dict[str, Any]:
    """Returns LangChain's counts in Anthropic's form, or else in OpenAI's, which most integrations share."""
    read, written = usage["input_tokens"], usage["output_tokens"]
    if metadata.get("model_provider") != "anthropic":
        counts = {"prompt_tokens": read, "completion_tokens": written, "total_tokens": usage["total_tokens"]}
        return {"token_usage": metadata.get("token_usage") or counts}
    details = usage.get("input_token_details", {})
    cached = {f"{kind}_input_tokens": details.get(kind) or 0 for kind in ("cache_read", "cache_creation")}
    counts = {"input_tokens": read - sum(cached.values()), "output_tokens": written} | cached
    return {"usage": metadata.get("usage") or counts}


def _as_plain_anthropic(message: Any) -> Any:
    """Returns the content of a plain call, in which a single text is a string, and a tool's input is parsed."""
    if message.response_metadata.get("output_version") == "v1":
        return message.content
    match message.content:
        case [{"type": "text", "text": text} as block] if not block.get("citations"):
            return text
    return [
        {key: item for key, item in block.items() if key != "partial_json"} | {"input": input}
        if isinstance(block, dict) and isinstance(input := parsed(block.get("partial_json")), dict)
        else block
        for block in message.content
    ]


def _is_call(block: object) -> bool:
    return isinstance(block, dict) and block.get("type") in ("tool_call", "tool_call_chunk")


def prepared(chat: Any, tokens: Tokens) -> Any:
    """Requires a finish reason if the model's protocol has one. Asks any server of OpenAI's protocols for the usage."""
    is_known = any(base.__name__ in _FINISHING for base in type(chat).__mro__)
    if chat.require_finish_signal is None and (is_known or type(chat)._requires_finish_signal is not _NEVER_FINISHES):
        chat = chat.model_copy(update={"require_finish_signal": True})
    if not any(base.__name__ == "BaseChatOpenAI" for base in type(chat).__mro__):
        return chat

    def convert(chunk: dict[str, Any], *args: Any, **kwargs: Any) -> Any:
        # langchain-openai drops a streamed refusal.
        converted = chat._convert_chunk_to_generation_chunk(chunk, *args, **kwargs)
        if converted and chunk.get("choices") and (refusal := chunk["choices"][0]["delta"].get("refusal")):
            converted.message.additional_kwargs["refusal"] = refusal
        members = chunk | (chunk.get("choices") or [{}])[0]
        members["usage_metadata"] = converted and getattr(converted.message, "usage_metadata", None)
        tokens.latest |= {name: item for name, item in members.items() if item}
        return converted

    copy = chat.model_copy(update={"stream_usage": chat.stream_usage is not False})
    vars(copy)["_convert_chunk_to_generation_chunk"] = convert
    return copy
