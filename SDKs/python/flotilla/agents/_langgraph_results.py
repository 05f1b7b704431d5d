"""Records the results of LangChain's tools."""

import base64
from typing import Any

from langchain_core.messages import ToolMessage, message_to_dict, messages_from_dict
from langgraph.checkpoint.serde.jsonplus import JsonPlusSerializer
from langgraph.types import Command
from pydantic_core import to_jsonable_python

from ..errors import Unencodable
from ._aliases import first_difference

_SERIALIZER = JsonPlusSerializer()


def class_name(value: object) -> str:
    """Stands for a value without JSON."""
    return type(value).__name__


def shown_of(result: object) -> tuple[object, bool]:
    """Returns what readers see of a result, and whether it is an error."""
    if isinstance(result, Command) and isinstance(result.update, dict):
        messages = result.update.get("messages")
        result = messages[-1] if isinstance(messages, list) and messages else result
    if isinstance(result, ToolMessage):
        return result.content, result.status == "error"
    return result if isinstance(result, str) else class_name(result), False


def dump(result: object) -> Any:
    """A plain message stays readable. Commands and artifacts need LangGraph's own format to keep their types."""
    if isinstance(result, ToolMessage) and result.artifact is None:
        return to_jsonable_python(message_to_dict(result))
    if isinstance(result, ToolMessage):
        # Inside its message, an artifact's models would become dicts.
        return dump(result.model_copy(update={"artifact": None})) | {"artifact": dump(result.artifact)}
    try:
        kind, data = _SERIALIZER.dumps_typed(result)
    except TypeError as error:
        raise Unencodable(f"the result of a tool cannot be recorded: {error}") from None
    if path := first_difference(result, _SERIALIZER.loads_typed((kind, data)), "result"):
        raise Unencodable(f"LangGraph's serializer would change {path} of a tool; return plain JSON in its place")
    return {"format": kind, "data": base64.b64encode(data).decode()}


def load(recorded: dict[str, Any]) -> Any:
    """Undoes `dump`."""
    if "format" in recorded:
        return _SERIALIZER.loads_typed((recorded["format"], base64.b64decode(recorded["data"])))
    message = messages_from_dict([recorded])[0]
    return message.model_copy(update={"artifact": load(recorded["artifact"])}) if "artifact" in recorded else message
