"""Records the defaults that validation adds to a model's JSON, because each replay validates it again."""

import collections
import contextlib
import json
from collections.abc import Iterator
from contextvars import ContextVar
from typing import Any

from .. import _defaults, _snapshots
from .._differences import is_data, walk
from ._aliases import parts_of
from ._calls import refuse
from ._decisions import decisions
from ._lost_members import as_read, check_result, ignored, without
from ._replay import digest, retried_failures

#: Routes into a value, and the snapshots that belong there.
Defaults = list[tuple[list[Any], Any]]

#: Those of an inline tool's arguments, until its framework has validated them.
_pending: ContextVar[dict[str, Defaults] | None] = ContextVar("flotilla.argument_defaults", default=None)


def parsed(given: Any) -> Any:
    """Parses text if it is JSON."""
    with contextlib.suppress(ValueError, TypeError):
        return json.loads(given, parse_constant=str)
    return given


async def _check_members(value: object, given: object) -> None:
    """A model may send members that the class has never had, so the first execution records which ones it ignores."""
    if isinstance(given, dict | list):
        read = as_read(value, given)
        never_read = await decisions().fixed(f"ignored:{digest(given)}", ignored(given, read))
        check_result("model", without(given, never_read), read)


async def defaults_of(value: object, given: object, label: object = None) -> Defaults:
    """Returns the parts of a value that `given` lacks, as the first execution drew them."""
    if label is None:
        await _check_members(value, given)
    # Each field has its own record, so that a deploy can add one.
    fields = collections.defaultdict[str, Defaults](list)
    for route, part in _defaults.additions(value, given):
        is_drawn = any(isinstance(each, int | float | str) or is_data(each) for _, each in walk(part))
        if is_drawn and (snapshot := _snapshots.take(part)):
            fields[".".join(each for each in route if isinstance(each, str))].append((route, snapshot))
    fixed: Defaults = []
    for name, own in fields.items():
        key, response = digest([label, given, name]), decisions().latest_response
        in_order = await decisions().fixed(key, own)
        # Equal outputs may come in another order, and an operator's retry may add one.
        fixed += await decisions().fixed(f"{key}:{response}", own if retried_failures() else in_order)
    return fixed


def restored(value: Any, defaults: Defaults) -> Any:
    """Puts recorded defaults into a value."""
    try:
        return _defaults.with_snapshots(value, defaults)
    except ValueError as error:
        refuse(f"the recorded defaults of a model's output do not fit its class: {error}")


async def with_defaults(value: Any, raw: object) -> Any:
    """Returns a structured output as the first execution saw it."""
    if isinstance(value, str | None):
        return value
    # Frameworks wrap an output whose schema is not that of an object.
    if (
        isinstance(given := parsed(raw), dict)
        and [*given] == ["response"]
        and "response" not in (parts_of(value) or ())
    ):
        given = given["response"]
    return restored(value, await defaults_of(value, given))


async def argument_defaults(tool: str, arguments: dict[str, Any], given: Any) -> dict[str, Defaults]:
    """Like `defaults_of`, for each argument of an inline tool."""
    # pydantic-ai offers the fields of a single parameter as the tool's own.
    rest = {name: item for name, item in given.items() if name not in arguments} if len(arguments) == 1 else None
    return {
        name: await defaults_of(item, given.get(name, rest or None), [tool, name, given])
        for name, item in arguments.items()
    }


@contextlib.contextmanager
def pending_defaults(defaults: dict[str, Defaults]) -> Iterator[None]:
    """Keeps defaults for the block's first call of `complete_arguments`."""
    _pending.set(defaults)
    try:
        yield
    finally:
        defaults.clear()


def complete_arguments(arguments: dict[str, Any]) -> None:
    """Serves the hooks in a framework's validation, which cannot await."""
    defaults = _pending.get() or {}
    arguments.update({name: restored(arguments[name], each) for name, each in defaults.items() if name in arguments})
    defaults.clear()
