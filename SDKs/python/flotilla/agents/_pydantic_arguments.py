"""Guards the code that sees a tool's arguments before its step.

Only a step can build a dynamic toolset. So workflow code has the model's JSON for its tools, without types or defaults.
"""

import dataclasses
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from enum import Enum
from typing import Any

from pydantic_ai import ApprovalRequired, RunContext
from pydantic_ai.capabilities import Hooks
from pydantic_ai.durable_exec import _base, _toolset
from pydantic_ai.toolsets import ApprovalRequiredToolset, CombinedToolset, DynamicToolset, WrapperToolset

from .._differences import walk
from .._encoding import warn
from .._execution import in_workflow
from .._failures import as_request
from ._calls import is_in_agent_step
from ._members import unchangeable

_FRAMEWORKS = ("pydantic_ai.", "flotilla.")
_HOOKS = ("after_tool_validate", "before_tool_execute", "wrap_tool_execute")
_require_approval, _call_dynamic = ApprovalRequiredToolset.call_tool, DynamicToolset.call_tool
_validate = _toolset.run_args_validator

#: The rules for approval around the running call, which the step of a dynamic tool applies to validated arguments.
_rules: ContextVar[tuple[Callable[[Any, Any], bool], ...]] = ContextVar("flotilla.approval_rules", default=())
#: In the step of a dynamic tool: its name, and the arguments that workflow code has had.
raw_call: ContextVar[tuple[str, object] | None] = ContextVar("flotilla.raw_call", default=None)


def _is_dynamic(tool: Any) -> bool:
    while hasattr(tool, "source_tool"):
        tool = tool.source_tool
    return isinstance(tool, _toolset.DiscoveredDynamicTool)


def _is_same(one: Any, other: Any) -> bool:
    """An enum equals its plain value."""
    enums = [sum(isinstance(part, Enum) for _, part in walk(each)) for each in (one, other)]
    return bool(one == other) and enums[0] == enums[1]


def _layers(toolset: Any) -> Iterator[object]:
    yield toolset
    for each in [toolset.wrapped] if isinstance(toolset, WrapperToolset) else ():
        yield from _layers(each)
    for each in toolset.toolsets if isinstance(toolset, CombinedToolset) else ():
        yield from _layers(each)


def _has_own_wrapper(toolset: object) -> bool:
    """Whether the application's code gets the calls of a dynamic toolset in this one."""
    return any(
        not type(each).call_tool.__module__.startswith(_FRAMEWORKS)
        and any(isinstance(inner, _toolset.DurableDynamicToolset | DynamicToolset) for inner in _layers(each))
        for each in _layers(toolset)
        if isinstance(each, WrapperToolset)
    )


async def _require_approval_again(self: Any, name: str, arguments: Any, ctx: RunContext[Any], tool: Any) -> Any:
    if not in_workflow() or ctx.tool_call_approved:
        return await _require_approval(self, name, arguments, ctx, tool)

    def rule(own: RunContext[Any], validated: Any) -> bool:
        # The delegate of an inline tool inherits this rule.
        if own.run_id != ctx.run_id or (has_decided and _is_same(validated, arguments)):
            return False
        # A rule that counts has counted this call already.
        deps = unchangeable(own.deps, "", "")[0] if has_decided else own.deps
        own = dataclasses.replace(own, tool_name=ctx.tool_name, deps=deps)
        return bool(self.approval_required_func(own, tool.tool_def, validated))

    try:
        is_required, has_decided = self.approval_required_func(ctx, tool.tool_def, arguments), True
    except Exception:
        # The rule may expect a class or a default. The application's wrapper may act in place of the step.
        if not _is_dynamic(tool) or _has_own_wrapper(self.wrapped):
            raise
        is_required = has_decided = False
    if is_required:
        raise as_request(ApprovalRequired())
    outer = _rules.get()
    _rules.set((*outer, rule))
    try:
        return await WrapperToolset.call_tool(self, name, arguments, ctx, tool)
    finally:
        _rules.set(outer)


def _has_hooks(ctx: RunContext[Any]) -> bool:
    capabilities: list[Any] = []
    if ctx.root_capability is not None:
        ctx.root_capability.apply(capabilities.append)
    return any(map(_has_own_wrapper, ctx.agent.toolsets if ctx.agent else ())) or any(
        each._get(name) if isinstance(each, Hooks) else not getattr(each, name).__module__.startswith(_FRAMEWORKS)
        for each in capabilities
        for name in _HOOKS
    )


async def _call_checked(self: Any, name: str, arguments: Any, ctx: RunContext[Any], tool: Any) -> Any:
    if (raw := raw_call.get()) is not None:
        rules = _rules.get()
        # Those do not hold for the tools of a delegate.
        raw_call.set(None)
        _rules.set(())
        if any(rule(ctx, arguments) for rule in rules):
            raise ApprovalRequired
        if not _is_same(raw[1], arguments) and _has_hooks(ctx):
            warn(
                f"hooks and wrappers get the arguments of dynamic tool '{raw[0]}' as the model's JSON, without types "
                "and defaults; if one of them guards that tool, check in the tool or in its args_validator instead"
            )
    return await _call_dynamic(self, name, arguments, ctx, tool)


async def _validate_unchanged(tool: Any, arguments: dict[str, Any], ctx: RunContext[Any]) -> None:
    if not is_in_agent_step():
        return await _validate(tool, arguments, ctx)
    own, check = unchangeable(arguments, f"the arguments of tool '{tool.tool_def.name}'", "change them in the tool")
    await _validate(tool, own, ctx)
    check()


def install() -> None:
    """Sets the hooks."""
    setattr(ApprovalRequiredToolset, "call_tool", _require_approval_again)  # noqa: B010
    setattr(DynamicToolset, "call_tool", _call_checked)  # noqa: B010
    vars(_base)["run_args_validator"] = vars(_toolset)["run_args_validator"] = _validate_unchanged
