"""Gives the result of a tool of pydantic-ai its annotated type back, because hooks may check it with `isinstance`."""

import base64
import contextlib
import dataclasses
import functools
import math
import re
import typing
from contextvars import ContextVar
from typing import Any

from pydantic import TypeAdapter
from pydantic_ai import messages
from pydantic_core import to_jsonable_python

from .._differences import walk
from .._guard import allow_io
from ._aliases import first_difference, parts_of
from ._calls import refuse
from ._lost_members import check_result
from ._set_fields import lost_set_fields, with_set_fields

#: In a schema. The order of a set differs between processes, a time passes, and a file may go away.
_UNSTABLE = re.compile(r"'type': '(frozen)?set'|'now_op'|PathType\.validate")
#: In a tool's step: gets what its function has returned.
returned: ContextVar[list[object]] = ContextVar("flotilla.returned")


@functools.lru_cache(maxsize=1024)
def _adapter(annotation: Any, text: str) -> TypeAdapter[Any]:
    """Unions in different orders are equal, and only their texts differ."""
    return TypeAdapter(annotation)


def _adapter_of(function: Any) -> TypeAdapter[Any]:
    return _adapter(annotation := typing.get_type_hints(function, include_extras=True)["return"], repr(annotation))


def _validated(function: Any, plain: object) -> Any:
    with allow_io():
        return _adapter_of(function).validate_python(plain, by_name=True)


@functools.lru_cache(maxsize=1024)
def _is_stable(adapter: TypeAdapter[Any]) -> bool:
    return _UNSTABLE.search(repr(adapter.core_schema)) is None


def with_base64(result: Any) -> Any:
    """Gives bytes the form that a model gets outside a workflow. pydantic-ai would record valid UTF-8 as text."""
    if isinstance(result, bytes | bytearray):
        return base64.urlsafe_b64encode(result).decode()
    if isinstance(result, messages.ToolReturn):
        return dataclasses.replace(result, return_value=with_base64(result.return_value))
    if type(result) is dict:
        return {key: with_base64(item) for key, item in result.items()}
    return type(result)(map(with_base64, result)) if type(result) in (list, tuple) else result


def _has_shape_of(parts: dict[Any, Any], plain: object) -> bool:
    return isinstance(plain, list | dict) and [*map(str, parts)] == [*map(str, parts_of(plain) or {})]


def _as_model_reads(result: object, plain: Any) -> object:
    """Gives the JSON of a result the aliases and the base64 that pydantic-ai would send."""
    if isinstance(result, messages.ToolReturn):
        return plain | {"return_value": _as_model_reads(result.return_value, plain["return_value"])}
    if isinstance(result, float) and not math.isfinite(result):
        # None would become an empty text.
        return "null"
    has_files = any(messages.is_multi_modal_content(part) for _, part in walk([result]))
    if has_files and type(result) in (list, tuple, dict) and _has_shape_of(parts := parts_of(result) or {}, plain):
        pairs = zip(parts.values(), plain.values() if isinstance(plain, dict) else plain, strict=True)
        items = [item if isinstance(part, float) else _as_model_reads(part, item) for part, item in pairs]
        return dict(zip(plain, items, strict=True)) if isinstance(plain, dict) else items
    # A toolset around the function may have changed its result.
    if has_files or to_jsonable_python(with_base64(result), by_alias=False) != plain:
        return plain
    return messages.tool_return_ta.dump_python(result, mode="json", by_alias=True)


def with_type(function: object, outcome: dict[str, Any]) -> dict[str, Any]:
    """In a step: marks an outcome whose result comes back equal by the function's annotation, and only by that."""
    if outcome["kind"] == "tool_return" and (results := returned.get()):
        result, plain = results[-1], outcome["result"]
        with contextlib.suppress(Exception):
            if repr(result) == repr(plain):
                return outcome
            if _is_stable(_adapter_of(function)):
                back = _validated(function, plain)
                # The application's `==` may ignore fields, and the class of an item.
                if type(back) is type(result) and back == result and not first_difference(result, back, "result"):
                    return outcome | {"typed": lost_set_fields(result, back)}
        with contextlib.suppress(Exception):
            return outcome | {"result": _as_model_reads(result, plain)}
    return outcome


def typed(tool: str, function: object, outcome: dict[str, Any]) -> dict[str, Any]:
    """Undoes `with_type`."""
    if "typed" not in outcome:
        return outcome
    plain = {key: item for key, item in outcome.items() if key != "typed"}
    try:
        result = with_set_fields(_validated(function, outcome["result"]), outcome["typed"])
    except Exception as problem:
        # A hook that has redacted the result would now let its JSON pass.
        refuse(f"the recorded result of tool '{tool}' does not fit its return annotation: {problem}")
    check_result(f"tool:{tool}", outcome["result"], result, by_alias=False)
    return plain | {"result": result}
