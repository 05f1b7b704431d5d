"""Gives the result of a tool of pydantic-ai its annotated type back, because hooks may check it with `isinstance`."""

import contextlib
import functools
import typing
from contextvars import ContextVar
from typing import Any

from pydantic import TypeAdapter

from .._encoding import warn
from ._set_fields import lost_set_fields, with_set_fields

#: In a tool's step: gets what its function has returned.
returned: ContextVar[list[object]] = ContextVar("flotilla.returned")


@functools.lru_cache(maxsize=1024)
def _adapter(annotation: Any) -> TypeAdapter[Any]:
    return TypeAdapter(annotation)


def _validated(function: Any, plain: object) -> Any:
    annotation = typing.get_type_hints(function, include_extras=True)["return"]
    return _adapter(annotation).validate_python(plain, by_name=True)


def with_type(function: object, outcome: dict[str, Any]) -> dict[str, Any]:
    """In a step: marks an outcome whose result comes back equal by the function's annotation, and only by that."""
    if outcome["kind"] == "tool_return" and (results := returned.get()):
        with contextlib.suppress(Exception):
            result, plain = results[-1], outcome["result"]
            if repr(result) != repr(plain) and (back := _validated(function, plain)) == result:
                return outcome | {"typed": lost_set_fields(result, back)} if type(back) is type(result) else outcome
    return outcome


def typed(tool: str, function: object, outcome: dict[str, Any]) -> dict[str, Any]:
    """Undoes `with_type`."""
    if "typed" not in outcome:
        return outcome
    plain = {key: item for key, item in outcome.items() if key != "typed"}
    try:
        return plain | {"result": with_set_fields(_validated(function, outcome["result"]), outcome["typed"])}
    except Exception as problem:
        warn(
            f"the recorded result of tool '{tool}' stays JSON, because it does not fit its annotation: {problem!r:.200}"
        )
        return plain
