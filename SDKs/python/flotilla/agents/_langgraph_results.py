"""Records the results of LangChain's tools."""

import base64
import contextlib
import sys
from collections.abc import Callable, Iterator
from dataclasses import is_dataclass
from enum import Enum
from typing import Any

import ormsgpack
from langchain_core.messages import BaseMessage, ToolMessage, message_to_dict, messages_from_dict
from langgraph.checkpoint.serde import _msgpack
from langgraph.checkpoint.serde.jsonplus import JsonPlusSerializer, _create_msgpack_ext_hook
from langgraph.types import Command
from pydantic import BaseModel
from pydantic_core import to_jsonable_python

from .._execution import in_workflow
from ..errors import Unencodable
from ._aliases import first_difference
from ._calls import refuse
from ._langgraph_losses import losses_of, repaired
from ._langgraph_messages import replaced
from ._lost_members import check_result
from ._set_fields import lost_set_fields, with_set_fields


class _AllowedClasses:
    """LangGraph's strict mode allows the classes of a graph's state. A tool does not know its graph."""

    def __contains__(self, key: tuple[str, str]) -> bool:
        kind = getattr(sys.modules.get(key[0]), key[1], None)
        is_data = isinstance(kind, type) and (issubclass(kind, BaseModel | Enum | tuple) or is_dataclass(kind))
        return is_data or not _msgpack.STRICT_MSGPACK_ENABLED


_ALLOWED: Any = _AllowedClasses()
_SERIALIZER = JsonPlusSerializer(__unpack_ext_hook__=_create_msgpack_ext_hook(_ALLOWED))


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


def _with_messages(value: Any, change: Callable[[ToolMessage], ToolMessage]) -> Any:
    """Returns a result in which each tool's message is changed."""
    return replaced(value, lambda each: isinstance(each, ToolMessage), change)


def dump(result: object) -> Any:
    """A plain message stays readable. Commands and artifacts need LangGraph's own format to keep their types."""
    artifacts: list[Any] = []

    def without_artifact(message: ToolMessage) -> ToolMessage:
        # Inside its message, an artifact's models would become dicts.
        artifacts.append(None if message.artifact is None else dump(message.artifact))
        return message.model_copy(update={"artifact": None})

    try:
        bare = _with_messages(result, without_artifact)
    except RecursionError:
        raise Unencodable("the result of a tool cannot be recorded, because it contains itself") from None
    recorded = _message(bare) if isinstance(bare, ToolMessage) else _serialized(bare)
    return recorded | ({"artifacts": artifacts} if any(artifacts) else {})


def _message(message: ToolMessage) -> Any:
    try:
        plain = to_jsonable_python(members := message_to_dict(message))
    except ValueError:
        return _serialized(message)
    # JSON turns a date in `additional_kwargs` into text.
    with contextlib.suppress(Unencodable, ValueError):
        if plain != members:
            return _serialized(message)
    return plain


def _serialized(result: object) -> dict[str, Any]:
    try:
        kind, data = _SERIALIZER.dumps_typed(result)
        losses = losses_of(result, back := _SERIALIZER.loads_typed((kind, data)))
    except TypeError as error:
        raise Unencodable(f"the result of a tool cannot be recorded: {error}") from None
    if path := first_difference(result, back := repaired(back, losses), "result"):
        raise Unencodable(
            f"LangGraph's serializer would change {path} of a tool that returns a {class_name(result)}; "
            "return plain JSON in its place"
        )
    # A model may have been built without validation.
    misfits = {"misfits": found} if kind == "msgpack" and (found := sorted({*_misfits(data)})) else {}
    recorded = {"format": kind, "data": base64.b64encode(data).decode()} | ({"losses": losses} if losses else {})
    return recorded | misfits | lost_set_fields(result, back)


def _misfits(data: bytes, step: str = "") -> Iterator[str]:
    """Yields the classes that are missing or reject their data. LangGraph returns raw or unvalidated data for them.

    A model ignores the data of a renamed field, so the engine compares those in the record of a `step`.
    """
    objects: list[tuple[int, bytes]] = []
    ormsgpack.unpackb(data, ext_hook=lambda *each: objects.append(each), option=ormsgpack.OPT_NON_STR_KEYS)
    for code, inner in objects:
        yield from _misfits(inner, step)
        value, described = _SERIALIZER._unpack_ext_hook(code, inner), _SERIALIZER.loads_typed(("msgpack", inner))
        try:
            if isinstance(value, BaseModel):
                type(value)(**described[2])
        except Exception:
            value = {}
        if step and isinstance(value, BaseModel) and not isinstance(value, BaseMessage):
            _compare(step, described[2], value)
        if type(value) in (dict, list, str, int, float):
            yield f"{described[0]}.{described[1]}"


def _compare(step: str, recorded: object, model: BaseModel) -> None:
    with contextlib.suppress(ValueError, TypeError):
        sides = recorded, model.model_dump(warnings=False)
        check_result(step, *(to_jsonable_python(each, bytes_mode="base64", fallback=class_name) for each in sides))


def load(recorded: dict[str, Any], step: str = "") -> Any:
    """Undoes `dump`. With the name of the recorded `step`, the rules for a changed result apply."""
    if "format" not in recorded:
        bare = messages_from_dict([recorded])[0]
    else:
        data, subject = base64.b64decode(recorded["data"]), f"step '{step}'" if step else "a tool"
        if recorded["format"] == "msgpack" and in_workflow():
            for name in sorted({*_misfits(data, step)}.difference(recorded.get("misfits", ()))):
                refuse(f"the recorded result of {subject} has a {name}, which this code lacks or rejects")
        try:
            bare = repaired(_SERIALIZER.loads_typed((recorded["format"], data)), recorded.get("losses", {}))
        except (TypeError, ValueError) as error:
            refuse(f"the recorded result of {subject} does not fit this code: {error}")
        bare = with_set_fields(bare, recorded)
        for each in bare if isinstance(bare, list) else [bare]:
            if isinstance(each, Command) and each.graph == Command.PARENT:
                # A `ToolNode` merges parallel handoffs only if they have this very string.
                object.__setattr__(each, "graph", Command.PARENT)
    if "artifacts" not in recorded:
        return bare
    artifacts = (each and load(each, step) for each in recorded["artifacts"])
    return _with_messages(bare, lambda message: message.model_copy(update={"artifact": next(artifacts)}))
