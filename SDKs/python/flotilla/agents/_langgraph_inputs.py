"""Tells whether a resumed node gives a finished tool call another state, context or config, which its ID hides."""

import dataclasses
import dis
import inspect
import itertools
from typing import Any

from langchain_core.messages import BaseMessage
from langchain_core.tools.base import _get_runnable_config_param
from langgraph.prebuilt import ToolRuntime

from ._aliases import parts_of
from ._context import encoded_members, public_members
from ._replay import local

_ALL = frozenset({"state", "context", "config"})
#: LangGraph counts these again when it resumes.
_MANAGED = ("remaining_steps", "is_last_step")


def _used(function: Any, runtimes: list[str]) -> set[str]:
    """Returns what a tool may read of its runtime and its surroundings."""
    if (code := getattr(inspect.unwrap(function), "__code__", None)) is None:
        return set(_ALL)
    used = {"config"} if _get_runnable_config_param(function) or "get_config" in code.co_names else set()
    used |= {"context"} if "get_runtime" in code.co_names else set()
    if any(name in code.co_cellvars or name not in code.co_varnames for name in runtimes):
        return used | _ALL
    for first, second in itertools.pairwise(dis.get_instructions(code)):
        # One instruction may load two variables.
        names = first.argval if isinstance(first.argval, tuple) else (first.argval,)
        if "LOAD_FAST" in first.opname and any(name in runtimes for name in names):
            is_read = second.opname == "LOAD_ATTR" and not any(name in runtimes for name in names[:-1])
            used |= {second.argval} if is_read else _ALL
    return used


def _data(name: str, state: object) -> dict[str, object]:
    parts = (parts_of(state) if not isinstance(state, list | set) else None) or {"": state}
    kept = {f"{name}.{key}": item for key, item in parts.items() if key not in _MANAGED and not _has_messages(item)}
    return {path: hash(data) for path, data in encoded_members(kept).items()}


def _has_messages(value: object) -> bool:
    return isinstance(value, list) and any(isinstance(each, BaseMessage) for each in value[:1])


@dataclasses.dataclass
class Inputs:
    """What one call has got beside its arguments."""

    run: Any
    data: dict[str, object]
    context: object
    members: dict[str, bytes]
    #: How often the inputs have changed after a finished call.
    version: int = 0
    has_finished: bool = False

    def _differs(self, later: "Inputs") -> bool:
        if self.data != later.data:
            return True
        if later.context is None or later.context is self.context:
            return False
        # Tools change the context too.
        now = encoded_members(public_members(self.context))
        return any(data not in (self.members.get(name), now.get(name)) for name, data in later.members.items())


def inputs_of(
    run: Any, identity: str, function: object, injected: dict[str, Any], context: object, settings: dict[str, bytes]
) -> Inputs:
    """Precedes a call in a `run` of a node. The caller sets `has_finished`."""
    used = _used(function, [name for name, item in injected.items() if isinstance(item, ToolRuntime)])
    data: dict[str, object] = {**settings} if "config" in used else {}
    for name, item in injected.items():
        if not isinstance(item, ToolRuntime) or "state" in used:
            data |= _data(name, item.state if isinstance(item, ToolRuntime) else item)
    context = context if "context" in used else None
    own = Inputs(run, data, context, encoded_members(public_members(context)))
    known = local(("inputs", run.task_id), dict[str, Inputs])
    if (earlier := known.get(identity)) is not None:
        # A retry gets the objects that its first attempt has changed.
        if earlier.run is run or run.node_attempt > 1 or (earlier.has_finished and not earlier._differs(own)):
            return earlier
        own.version = earlier.version + earlier.has_finished
    known[identity] = own
    return own
