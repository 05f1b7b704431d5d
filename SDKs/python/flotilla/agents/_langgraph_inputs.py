"""Tells whether a resumed node gives a finished tool call another state, context or config, which its ID hides."""

import dataclasses
import dis
import inspect
import itertools
from typing import Any

from langchain_core.messages import BaseMessage
from langchain_core.tools.base import _get_runnable_config_param
from langgraph.prebuilt import ToolRuntime

from .._decoding import parse
from .._encoding import encode, warn
from ._aliases import parts_of
from ._langgraph_arguments import without_message_ids
from ._langgraph_edit_log import content_at_start
from ._members import encoded_members, public_members
from ._replay import digest, local

#: The hashes of values, by their source and their key. That of a conversation follows its length.
_Data = dict[tuple[str, object], object]

_ALL = frozenset({"state", "context", "config"})
#: LangGraph counts these again when it resumes.
MANAGED = ("remaining_steps", "is_last_step")
_MESSAGES_MAX = 4


def _used(function: Any, runtimes: list[str]) -> set[str]:
    """Returns what a tool may read of its runtime and its surroundings."""
    if (code := getattr(inspect.unwrap(function), "__code__", None)) is None:
        return set(_ALL)
    has_config = _get_runnable_config_param(function) or not {"get_config", "ensure_config"}.isdisjoint(code.co_names)
    used = {"config"} if has_config else set()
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


def words_of(code: Any) -> set[object]:
    """Returns the attributes and the texts that a function names."""
    nested = (words_of(each) for each in code.co_consts if inspect.iscode(each))
    return {*code.co_names, *(each for each in code.co_consts if isinstance(each, str))}.union(*nested)


def _data(source: str, members: dict[Any, Any], run: Any = None) -> _Data:
    """With a node's `run`, this leaves out the edits of parallel calls."""
    kept = {key: item for key, item in members.items() if key not in MANAGED and not has_messages(item)}
    data: _Data = {
        (source, key): (run and content_at_start(kept[key], run)) or hash(item)
        for key, item in encoded_members(kept).items()
    }
    return data | {(source, key): (len(item), _latest(item)) for key, item in members.items() if has_messages(item)}


def _has_grown(before: object, after: object) -> bool:
    """Whether a conversation has got further messages, such as the answer of a reviewer."""
    return isinstance(before, tuple) and isinstance(after, tuple) and before[0] < after[0]


def _latest(messages: Any) -> object:
    """Stands for a conversation. A node that runs again draws other IDs."""
    latest = [each for each in messages[-_MESSAGES_MAX:] if isinstance(each, BaseMessage)]
    return digest([(str(each.text), [call["args"] for call in getattr(each, "tool_calls", ())]) for each in latest])


def has_messages(value: object) -> bool:
    """Whether a value is a conversation."""
    return isinstance(value, list) and any(isinstance(each, BaseMessage) for each in value[:1])


def members_of(input: object) -> dict[str, Any]:
    """Returns those of a node's input."""
    parts = None if has_messages(input) else parts_of(input)
    return {str(name): item for name, item in (parts or {"": input}).items()}


def _unordered(plain: object) -> object:
    """A list may come from a set."""
    if isinstance(plain, dict):
        return {key: _unordered(item) for key, item in plain.items()}
    if not isinstance(plain, list):
        return plain
    # Floats are rather a vector, which may be long.
    return plain if plain and type(plain[0]) is float else sorted(map(_unordered, plain), key=repr)


def digest_of_member(item: object) -> str:
    """Stands for a member of a node's input, also in another process."""
    data = encode(_latest(item)) if has_messages(item) else encoded_members({"": item}).get("", b"null")
    return digest(_unordered(without_message_ids(parse(data))))


@dataclasses.dataclass
class Inputs:
    """What one call has got beside its arguments."""

    run: Any
    data: _Data
    context: object
    #: How often the inputs have changed after a finished call.
    version: int = 0
    has_finished: bool = False
    #: The members of the context that have changed since the first call.
    outputs: set[tuple[str, object]] = dataclasses.field(default_factory=set)

    def forget_result(self) -> None:
        self.has_finished = False

    def changes(self, later: "Inputs") -> list[tuple[str, object]]:
        """Leaves out what tools have changed in the context, and the missing keys that a checkpoint does not keep."""
        now = _data("context", public_members(self.context))
        later.outputs = self.outputs | {key for key, data in now.items() if data != self.data.get(key)}
        return [key for key, data in later.data.items() if data != self.data.get(key) and key not in later.outputs]


def inputs_of(
    run: Any,
    call: tuple[str, str],
    function: Any,
    injected: dict[str, Any],
    context: object,
    settings: dict[str, bytes],
) -> Inputs:
    """Precedes a call, given by its tool and its identity, in a `run` of a node. The caller sets `has_finished`."""
    used = _used(function, [name for name, item in injected.items() if isinstance(item, ToolRuntime)])
    data: _Data = {("config", key): hash(item) for key, item in settings.items()}
    for name, item in injected.items():
        if isinstance(item, ToolRuntime):
            data |= _data("state", parts_of(item.state) or {}, run) if "state" in used else {}
        elif "messages" in (parts := parts_of(item) or {}):
            used.add("state")
            data |= _data("state", parts, run)
        else:
            data |= _data("argument", {name: item}, run)
    own = Inputs(run, data | _data("context", public_members(context)), context)
    known = local(("inputs", run.task_id), dict[str, Inputs])
    if (earlier := known.get(call[1])) is not None:
        # A retry gets the objects that its earlier attempt has changed.
        if earlier.run is run or (run.node_attempt > 1 and _is_same_start(earlier.run, run)):
            return earlier
        changes, code = earlier.changes(own), getattr(inspect.unwrap(function), "__code__", None)
        words = words_of(code) if code is not None else set()
        read = [key for key in changes if key[0] == "argument" or (key[0] in used and key[1] in words)]
        read = [key for key in read if not _has_grown(earlier.data.get(key), own.data[key])]
        # The tool has done without an added key.
        changes = [key for key in changes if key in earlier.data]
        if earlier.has_finished and (read or changes):
            effect = "makes another call" if read else "keeps its result"
            warn(f"a node resumes with another {(read or changes)[0][1]!r} than tool '{call[0]}' has got, and {effect}")
        own.version = earlier.version + (earlier.has_finished and bool(read))
        own.has_finished = earlier.has_finished and not read
        own.context = earlier.context if context is None else context
        own.data = earlier.data | own.data
    known[call[1]] = own
    return own


def _is_same_start(first: Any, second: Any) -> bool:
    return bool(first.node_first_attempt_time == second.node_first_attempt_time)
