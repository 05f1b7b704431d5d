"""Finds what a tool may read besides its arguments: a `ContextVar` of the application, or the metadata of its call."""

import contextlib
import functools
import inspect
import types
from contextvars import ContextVar, copy_context
from typing import Any

from .._encoding import warn
from ._globals import context_variables
from ._langgraph_bindings import description_of
from ._langgraph_inputs import words_of
from ._outlines import is_of_application
from ._replay import local
from ._sources import attribute_of, free_value, package_of

#: Begin the keys that LangChain and LangGraph add.
_INTERNAL = ("langgraph_", "lc_", "ls_", "checkpoint_", "__")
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
        elif _is_own(each, package):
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

    def __init__(self, tool: object, config: Any, context: object) -> None:
        current = copy_context()
        # `inputs_of` compares the context and the configurable values, which LangChain copies into the metadata.
        values: dict[Any, object] = {
            key: item
            for key, item in config["metadata"].items()
            if key not in config["configurable"] and not str(key).startswith(_INTERNAL)
        }
        values |= {each: current[each] for each in context_variables(tool) if current.get(each, context) is not context}
        named = set[object]()
        # An object of the application may refuse to be inspected.
        with contextlib.suppress(Exception):
            named = _named_by(tool) if values else named
        is_read = {key: key in named and (isinstance(key, ContextVar) or "metadata" in named) for key in values}
        read = sorted((getattr(key, "name", key), description_of(item)) for key, item in values.items() if is_read[key])
        #: Stands for those that the tool's source names.
        self.binding = repr(read) if read else ""
        self._others = {
            getattr(key, "name", key): description_of(item) for key, item in values.items() if not is_read[key]
        }

    def warn_of_others(self, run: Any, tool: str, identity: str) -> None:
        """Precedes a call whose result a later `run` of its node would keep."""
        calls = local(("surroundings", run.task_id, identity), list[tuple[Any, dict[Any, str]]])
        earlier = [others for each, others in calls if each is not run]
        changes = [[key for key, data in each.items() if self._others.get(key, data) != data] for each in earlier]
        if changes and all(changes):
            warn(
                f"a node runs again with another {changes[0][0]!r} than tool '{tool}' has got, and keeps the result "
                "of a finished call; if the tool depends on that value, pass it as an argument"
            )
        calls.append((run, self._others))
