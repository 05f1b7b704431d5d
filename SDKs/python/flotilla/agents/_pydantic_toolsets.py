"""Looks through the toolsets of pydantic-ai, whose wrappers hide a tool's function and its own name."""

import dataclasses
from collections.abc import Iterable, Mapping
from contextvars import ContextVar
from typing import Any

from pydantic_ai import RunContext
from pydantic_ai.durable_exec._toolset import DurableFunctionToolset
from pydantic_ai.toolsets import DynamicToolset, FunctionToolset, PrefixedToolset, RenamedToolset, WrapperToolset

from .._encoding import warn
from ._calls import Body, Options, refuse
from ._replay import local


def function_of(tool: Any) -> object:
    """Returns the function that gets a tool's context."""
    while hasattr(tool, "source_tool"):
        tool = tool.source_tool
    # A wrapper, such as a prefixed toolset, names itself as the tool's `toolset`.
    if (schema := getattr(getattr(tool, "call_func", None), "__self__", None)) is not None:
        return getattr(schema, "function", None)
    return getattr(tool.toolset, "process_tool_call", None) or tool.toolset.call_tool


_list_dynamic = DynamicToolset.get_tools
#: Holds a list of dynamic tools in a record that also has their names without a toolset's prefix.
_LISTED = "$flotilla.listed"
#: In a step: gets the dynamic tools that it lists.
_listed: ContextVar[dict[str, Any] | None] = ContextVar("flotilla.listed", default=None)


async def _list_noted(self: Any, ctx: RunContext[Any]) -> Any:
    tools = await _list_dynamic(self, ctx)
    if (listed := _listed.get()) is not None:
        listed.update(tools)
    return tools


def options_in(tools: Mapping[str, Options], name: str, tool: object) -> Options:
    """Returns those of a toolset's tool, whose `prepare` function may have given it this name."""
    return combined(tools.get(each) for each in (name, declared_name(tool, name))) or Options()


def combined(candidates: Iterable[Options | None]) -> Options | None:
    """Takes the options under each name of a tool. The first decide, but no name hides the protection of another."""
    if not (found := [each for each in candidates if each is not None]):
        return None
    at_most_once = not found[0].inline and any(each.at_most_once for each in found)
    return dataclasses.replace(found[0], at_most_once=at_most_once, stream=all(each.stream for each in found))


def declared_name(tool: object, name: str) -> str:
    """Returns the name under which a `FunctionToolset` holds a tool, or else the given one."""
    return getattr(tool, "original_name", None) or name


def _unwrapped_names(tool: Any) -> list[str]:
    """Returns the name that a tool has inside the toolsets that prefix or rename it, and its declared one."""
    name, toolset = tool.tool_def.name, tool.toolset
    while hasattr(tool, "source_tool") or isinstance(toolset, WrapperToolset):
        if isinstance(toolset, PrefixedToolset):
            name = name.removeprefix(f"{toolset.prefix}_")
        elif isinstance(toolset, RenamedToolset):
            name = toolset.name_map.get(name, name)
        if isinstance(toolset, WrapperToolset):
            toolset = toolset.wrapped
        else:
            tool = tool.source_tool
            name, toolset = tool.tool_def.name, tool.toolset
    return [name, declared_name(tool, name)]


async def noting_tools(body: Body, functions: dict[str, object]) -> Any:
    """Runs a step that may list dynamic tools. `functions` gets theirs, and the result gets their inner names."""
    _listed.set(tools := dict[str, Any]())
    result = await body()
    functions.update({name: function_of(each) for name, each in tools.items()})
    names = {name: inner for name, each in tools.items() if (inner := _unwrapped_names(each)) != [name, name]}
    return {_LISTED: result, "names": names} if names else result


def _by_toolset() -> dict[object, dict[str, list[str]]]:
    return local("inner names", dict)


def _inner_names(operation: Any) -> dict[str, list[str]]:
    return _by_toolset().setdefault(operation.toolset_id, {})


def all_inner_names() -> list[str]:
    """Returns those of the tools that this execution has listed."""
    return [name for names in _by_toolset().values() for inner in names.values() for name in inner]


def listed(recorded: Any, operation: object) -> Any:
    """Returns the step's own result from that of `noting_tools`."""
    if not isinstance(recorded, dict) or _LISTED not in recorded:
        return recorded
    _inner_names(operation).update(recorded["names"])
    return recorded[_LISTED]


def inner_names(operation: object, name: str) -> list[str]:
    """Returns the other names of a listed tool, such as that without a toolset's prefix."""
    return _inner_names(operation).get(name, [])


def _is_own(value: object) -> bool:
    return not getattr(value, "__module__", "").startswith("pydantic_ai")


def check_lifecycle(toolset: Any) -> None:
    """Reports how the application's toolset would prepare for a run, which a workflow does not do."""
    if isinstance(toolset, DynamicToolset) and not toolset.per_run_step and _is_own(toolset.toolset_func):
        warn(f"a workflow builds {toolset.label} for each step in spite of per_run_step; keep its state in deps")
    if isinstance(toolset, FunctionToolset):
        own = {name for base in type(toolset).__mro__ if _is_own(base) for name in vars(base)}
        for name in sorted(own & {"for_run", "for_run_step"}):
            refuse(f"a workflow does not call {name} of {toolset.label}; return it from a DynamicToolset")
        if "__aenter__" in own:
            warn(f"a workflow does not enter {toolset.label}; unless you enter it yourself, use a DynamicToolset")


def _preparing(method: str) -> Any:
    """pydantic-ai skips this method of a toolset even outside a workflow."""
    plain = getattr(DurableFunctionToolset, method)

    async def prepare(self: Any, ctx: RunContext[Any]) -> Any:
        if self._in_durable_context():
            return await plain(self, ctx)
        return self._with_wrapped(await getattr(self.wrapped, method)(ctx))

    return prepare


def install() -> None:
    """Sets the hooks."""
    DynamicToolset.get_tools = _list_noted  # type: ignore[method-assign]
    for method in "for_run", "for_run_step":
        setattr(DurableFunctionToolset, method, _preparing(method))
