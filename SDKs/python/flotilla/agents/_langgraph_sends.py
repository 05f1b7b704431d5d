"""Notices that a replay has given a branch of a fan-out the place of another, as a router over a set does.

The IDs of a branch's interrupts derive from its position, and its edited model requests match by order.
"""

import collections
import functools
from collections.abc import Sequence
from typing import Any

from langgraph._internal._constants import TASKS
from langgraph.pregel import _algo
from langgraph.types import Send

from .._execution import in_workflow
from ._aliases import containers_by_id
from ._langgraph_inputs import digest_of_member, members_of
from ._replay import digest, local

_MEMBERS_MAX = 4
#: The mark of a member that a branch lacks.
_ABSENT = ""
_prepare: Any = _algo.prepare_push_task_send

#: For each fan-out around a node: its size, and the digests of the members that tell its branch from all others.
Marks = list[list[Any]]


def _is_tool_call(input: object) -> bool:
    """A model's recorded response has ordered those."""
    first = input[0] if isinstance(input, list) and input else input
    return isinstance(first, dict) and (first.get("type") == "tool_call" or "tool_call" in first)


class _FanOut:
    def __init__(self, sends: Sequence[Any], channels: dict[str, Any]) -> None:
        self._sends, self._channels = sends, channels
        self.inputs = [members_of(each.arg) if isinstance(each, Send) else {} for each in sends]
        self._columns: dict[str, list[str]] = {}
        self._known: dict[str, set[str]] = {}
        #: By a recorded `version` and a member: whether branches have kept their marks, or lost them.
        self.fates = collections.defaultdict[tuple[str, str], set[bool]](set)

    def column(self, name: str) -> list[str]:
        """Returns the digest of a member in each branch."""
        if name not in self._columns:
            self._columns[name] = [digest_of_member(each[name]) if name in each else _ABSENT for each in self.inputs]
        return self._columns[name]

    def has(self, name: str, mark: str) -> bool:
        """Whether any branch has that digest of a member."""
        if name not in self._known:
            self._known[name] = {*self.column(name)}
        return mark in self._known[name]

    @functools.cached_property
    def held(self) -> set[int]:
        """The places of the arguments that are objects of the state."""
        state = {name: each.get() for name, each in self._channels.items() if name != TASKS and each.is_available()}
        ids = containers_by_id(state)
        return {place for place, each in enumerate(self._sends) if isinstance(each, Send) and id(each.arg) in ids}

    @functools.cached_property
    def names(self) -> list[str]:
        names = dict.fromkeys(name for each in self.inputs for name in each)
        # Branches often share a large member.
        own = [name for name in names if len({id(each.get(name)) for each in self.inputs}) == len(self.inputs) > 1]
        return [name for name in own if len({*self.column(name)}) == len(self.inputs)][:_MEMBERS_MAX]

    def marks(self, place: int) -> dict[str, str]:
        return {name: self.column(name)[place] for name in self.names}

    @functools.cached_property
    def version(self) -> str:
        """Stands for the marks of all branches."""
        return digest([*map(self.column, self.names)])[:8]


def _branches() -> dict[str, tuple[_FanOut, int]]:
    """Returns the fan-outs and the places of tasks by their IDs."""
    return local("branches", dict)


def _prepare_noted(path: Any, checksum: Any, **others: Any) -> Any:
    task = _prepare(path, checksum, **others)
    if task is not None and in_workflow() and others["for_execution"] and not _is_tool_call(task.input):
        sends = others["channels"][TASKS].get()
        fan_out = local(("fan-out", others["checkpoint_id_bytes"]), lambda: _FanOut(sends, others["channels"]))
        _branches()[task.id] = fan_out, path[1]
    return task


class Branches:
    """Those around a node."""

    def __init__(self, config: Any) -> None:
        tasks = [each.rpartition(":")[2] for each in config["metadata"].get("langgraph_checkpoint_ns", "").split("|")]
        self._places = [_branches()[each] for each in tasks if each in _branches()]
        self._is_sent = tasks[-1] in _branches()

    def has_object_of_state(self) -> bool:
        """Whether a `Send` has given the node itself such an argument, and not one that was built for the call."""
        return self._is_sent and self._places[-1][1] in self._places[-1][0].held

    def marks(self) -> Marks:
        return [[len(fan_out.inputs), fan_out.marks(place)] for fan_out, place in self._places]

    def surroundings(self) -> list[list[Any]]:
        """Returns each fan-out's version, and the marks of the adjacent branches, which may have no records."""
        return [
            [fan_out.version, *(fan_out.marks((place + offset) % len(fan_out.inputs)) for offset in (-1, 1))]
            for fan_out, place in self._places
        ]

    def have_replaced_item(self, recorded: Marks, surroundings: list[list[Any]]) -> bool:
        """Takes a record. Returns whether only some branches have lost their marks. An edit usually changes all."""
        for (fan_out, _), (_, own), (version, *others) in zip(self._places, recorded, surroundings, strict=False):
            if version == fan_out.version:
                continue
            kept = {name for name, mark in own.items() if mark != _ABSENT and fan_out.has(name, mark)}
            for name, mark in own.items():
                fates = fan_out.fates[version, name]
                if name in kept or not fan_out.has(name, mark):
                    fates.add(name in kept)
                # A lost neighbor may just have been dropped. One without the member matters only to an unknown branch.
                if any(fan_out.has(name, each[name]) and not (kept and each[name] == _ABSENT) for each in others):
                    fates.add(True)
                if len(fates) > 1:
                    return True
        return False

    def replace_others(self, recorded: Marks) -> bool:
        """Whether marks are those of other branches. A deploy, a clock or a random value may just have changed them."""
        for (fan_out, place), (size, marks) in zip(self._places, recorded, strict=False):
            lost = {name: mark for name, mark in marks.items() if mark != fan_out.column(name)[place]}
            # A single branch has no marks.
            if size != len(fan_out.inputs) and (lost or size == 1):
                return True
            if any(fan_out.has(name, mark) for name, mark in lost.items()):
                return True
        return False


def install() -> None:
    """Sets the hook."""
    vars(_algo)["prepare_push_task_send"] = _prepare_noted
