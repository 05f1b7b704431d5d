"""Finds what a tool may read besides its arguments: a `ContextVar` of the application, or the metadata of its call."""

import contextlib
import functools
import inspect
import itertools
import re
import types
from contextvars import Context, ContextVar, copy_context
from typing import Any

from .._encoding import warn
from ._events import ToolCall
from ._globals import context_variables
from ._langgraph_bindings import description_of
from ._langgraph_inputs import words_of
from ._merges import MISSING
from ._outlines import is_of_application
from ._replay import digest, local
from ._sources import attribute_of, free_value, package_of

#: Begin the keys that LangChain and LangGraph add.
_INTERNAL = ("langgraph_", "lc_", "ls_", "checkpoint_", "__")
#: Matches the names of values that usually only label a log or a trace.
_TRACING = re.compile(
    r"(?<![a-z])((req(uest)?|trace|span|correlation)[ _.-]?id|logger)(?![a-z])"
    r"|^(current_)?(trace|tracing|span|log(ging)?|attempt)(_?(context|ctx|var|fields|extra|number|count|parent))?$",
    re.I,
)
_VISITS_MAX = 200


def _words_in(function: Any) -> set[object]:
    code = getattr(function, "__code__", None)
    return words_of(code) | {*code.co_freevars} if code else set()


def named_by(tool: object) -> set[object]:
    """Returns the code, words and context variables of a tool, and of the application's functions that it names."""
    # An object of the application may refuse to be inspected.
    with contextlib.suppress(Exception):
        return _named_by(tool)
    return set()


def _named_by(tool: object) -> set[object]:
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
                named |= (words := _words_in(each)) | {each.__code__}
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

    @functools.cached_property
    def _named(self) -> set[object]:
        return named_by(self._function)

    def _is_binding(self, source: object) -> bool:
        """Takes a variable or a key of the metadata. A call with a model's ID is the same in any surroundings."""
        words = {source} if isinstance(source, ContextVar) else {"metadata", source}
        return not self._call.call_id and words <= self._named and not _TRACING.search(_name_of(source))

    def _values(self, variables: set[object]) -> dict[object, object]:
        # This package counts as the application's if it is not installed.
        own = (each for each in variables if isinstance(each, ContextVar) and not each.name.startswith("flotilla."))
        values = {each: self._variables.get(each, _default_of(each)) for each in own} | self._metadata
        return {key: item for key, item in values.items() if item is not MISSING and item is not self._context}

    def binding(self, run: Any) -> str:
        """Describes the values that the tool's source names. A node may change one in place between its calls."""
        values = {} if self._call.call_id else self._values(self._named)
        if not (named := [[_name_of(key), item] for key, item in values.items() if self._is_binding(key)]):
            return ""
        call = digest(self._call)
        # The entry keeps the run alive, so that its ID stays unique.
        occasion = run.task_id, call, next(local(("equal calls", id(run), call), lambda: (run, itertools.count()))[1])
        return "".join(sorted(description_of(each, occasion) for each in named))

    def warn_of_changes(self, earlier: "Surroundings") -> None:
        """Precedes the reuse of an earlier call."""
        variables = {*context_variables(self._function), *self._named}
        before, now = earlier._values(variables), self._values(variables)
        for key in sorted(before.keys() | now.keys(), key=_name_of):
            old, new = before.get(key, MISSING), now.get(key, MISSING)
            # A caller may add labels of its own to a resumption.
            is_relevant = isinstance(key, ContextVar) or key in self._named or (key in before and key in now)
            if old is new or self._is_binding(key) or not is_relevant:
                continue
            if old is MISSING or new is MISSING or description_of(old) != description_of(new):
                warn(
                    f"a node runs again with another {_name_of(key)!r} than tool '{self._call.name}' has got, and "
                    "keeps its result; if the tool depends on that value, pass it as an argument"
                )


def _name_of(source: object) -> str:
    return source.name if isinstance(source, ContextVar) else str(source)


def _default_of(variable: ContextVar[Any]) -> object:
    with contextlib.suppress(LookupError):
        return Context().run(variable.get)
    return MISSING
