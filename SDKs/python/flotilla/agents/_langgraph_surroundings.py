"""Finds what a tool may read besides its arguments: a `ContextVar` of the application, or the metadata of its call."""

import contextlib
import functools
import inspect
import re
import types
from collections.abc import Iterator
from contextvars import Context, ContextVar, copy_context
from typing import Any

from .._encoding import warn
from ..errors import WrongState
from ._events import ToolCall
from ._globals import context_variables
from ._langgraph_bindings import description_of
from ._langgraph_inputs import words_of
from ._merges import MISSING
from ._outlines import is_of_application
from ._sources import attribute_of, free_value, package_of

#: Begin the keys that LangChain and LangGraph add.
_INTERNAL = ("langgraph_", "lc_", "ls_", "checkpoint_", "__")
#: Matches the names of values that usually only label a log or a trace.
_TRACING = re.compile(
    r"(?<![a-z])(req(uest)?|trace|tracing|span|correlation|log(ger|ging)?|attempt)(id)?(?![a-z])", re.I
)
_VISITS_MAX = 200


def _words_in(function: Any) -> set[object]:
    code = getattr(function, "__code__", None)
    return words_of(code) | {*code.co_freevars} if code else set()


def _named_by(tool: object) -> set[object]:
    """Returns the words and the context variables in a tool, and in the application's functions that it names."""
    named, pending, seen, package = set[object](), [(tool, set[object]())], set[int](), package_of(tool)
    for each, words in pending:
        if id(each) in seen or len(seen) > _VISITS_MAX:
            continue
        if (kind := type(each)) is ContextVar:
            named.add(each)
        elif inspect.ismethod(each):
            pending += [(each.__func__, words), (each.__self__, words | _words_in(each))]
        elif kind is functools.partial:
            pending.append((attribute_of(each, "func"), words))
        elif (inner := attribute_of(each, "fget" if kind is property else "__wrapped__")) is not None:
            seen.add(id(each))
            pending.append((inner, words))
        if _is_own(each, package):
            seen.add(id(each))
            if inspect.isfunction(each):
                named |= (words := _words_in(each))
            find: Any = free_value if inspect.isfunction(each) else attribute_of
            pending += [(item, words) for name in sorted(map(str, words)) if (item := find(each, name)) is not None]
    return named


def _is_own(value: Any, package: str) -> bool:
    if inspect.ismodule(value):
        value = types.SimpleNamespace(__module__=value.__name__)
    elif not (inspect.isfunction(value) or inspect.isclass(value)):
        value = type(value)
    return is_of_application(value) or package_of(value) == package


class Surroundings:
    """Those of one call. They matter when its node runs again, because an equal call then gets the earlier result."""

    def __init__(self, call: ToolCall, function: object, config: Any, context: object) -> None:
        self._call, self._function, self._context, self._variables = call, function, context, copy_context()
        # `inputs_of` compares the configurable values, which LangChain copies into the metadata.
        self._metadata = {
            key: item
            for key, item in config["metadata"].items()
            if key not in config["configurable"] and not str(key).startswith(_INTERNAL)
        }

    def _changes(self, earlier: "Surroundings", named: set[object]) -> Iterator[tuple[str, bool]]:
        """Yields the name of each changed value, and whether the tool's source names it."""

        def differs(old: object, new: object) -> bool:
            is_other = old is MISSING or (old is not new and description_of(old) != description_of(new))
            return is_other and new is not self._context

        for key, item in self._metadata.items():
            is_named = {"metadata", key} <= named
            if (is_named or key in earlier._metadata) and differs(earlier._metadata.get(key, MISSING), item):
                yield key, is_named
        known = {*context_variables(self._function), *named}
        for each, item in sorted(self._variables.items(), key=lambda pair: pair[0].name):
            # This package counts as the application's if it is not installed.
            is_own = each in known and not each.name.startswith("flotilla.")
            if is_own and differs(earlier._variables.get(each, _default_of(each)), item):
                yield each.name, each in named

    def check(self, earlier: "Surroundings") -> None:
        """Precedes the reuse of an earlier call. One with a model's ID is the same call in any surroundings."""
        named = set[object]()
        # An object of the application may refuse to be inspected.
        with contextlib.suppress(Exception):
            named = _named_by(self._function)
        for name, is_named in self._changes(earlier, named):
            change = f"a node runs again with another {name!r} than tool '{self._call.name}' has got"
            if is_named and not (self._call.call_id or _TRACING.search(name)):
                raise WrongState(f"{change}, and would get its earlier result; pass that value as an argument")
            warn(f"{change}, and keeps its result; if the tool depends on that value, pass it as an argument")


def _default_of(variable: ContextVar[Any]) -> object:
    with contextlib.suppress(LookupError):
        return Context().run(variable.get)
    return MISSING
