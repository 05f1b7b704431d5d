"""Identifies the branches of a fan-out by their inputs, because a replay may send them in another order.

LangGraph derives the IDs of their tasks and interrupts from their positions.
"""

import collections
from collections.abc import Sequence
from typing import Any

from langgraph._internal._constants import TASKS
from langgraph.pregel import _algo
from langgraph.types import Send

from .._execution import in_workflow
from ._calls import known_branches
from ._langgraph_inputs import digest_of_member, members_of
from ._replay import digest, local

_prepare: Any = _algo.prepare_push_task_send


def _is_tool_call(input: object) -> bool:
    """A model's recorded response has ordered those."""
    first = input[0] if isinstance(input, list) and input else input
    return isinstance(first, dict) and (first.get("type") == "tool_call" or "tool_call" in first)


def _marks(inputs: list[dict[str, Any]]) -> list[str]:
    """Uses the first member that tells all branches apart, so that a deploy may edit the others."""
    columns = []
    for name in dict.fromkeys(name for each in inputs for name in each):
        # Branches often share a large member.
        if len({id(each.get(name)) for each in inputs}) > 1:
            column = [digest_of_member(each.get(name)) for each in inputs]
            if len({*column}) == len(inputs):
                return column
            columns += [column] if len({*column}) > 1 else []
    marks, seen = [], collections.Counter[str]()
    for place in range(len(inputs)):
        seen[mark := digest([column[place] for column in columns])] += 1
        marks.append(f"{mark} {seen[mark]}")
    return marks


def _marks_by_place(sends: Sequence[Any]) -> dict[int, str]:
    places, marks = collections.defaultdict[str, list[int]](list), dict[int, str]()
    for place, each in enumerate(sends):
        if isinstance(each, Send) and not _is_tool_call(each.arg):
            places[each.node].append(place)
    for group in places.values():
        marks.update(zip(group, _marks([members_of(sends[place].arg) for place in group]), strict=True))
    known_branches().update(marks.values())
    return marks


def _marks_by_task() -> dict[str, str]:
    return local("marks of tasks", dict)


def _prepare_marked(path: Any, checksum: Any, *, task_id_func: Any, **others: Any) -> Any:
    def task_id(checkpoint: bytes, *parts: str) -> Any:
        # A node may change its input, and must keep its ID when it resumes.
        marks = local(("marks", checkpoint), lambda: _marks_by_place(others["channels"][TASKS].get()))
        if (mark := marks.get(path[1])) is None:
            return task_id_func(checkpoint, *parts)
        _marks_by_task()[id := task_id_func(checkpoint, *parts[:-1], mark)] = mark
        return id

    return _prepare(path, checksum, task_id_func=task_id if in_workflow() else task_id_func, **others)


def branches_of(config: Any) -> list[str]:
    """Returns the marks of the branches around a node."""
    tasks = [each.rpartition(":")[2] for each in config["metadata"].get("langgraph_checkpoint_ns", "").split("|")]
    return [mark for each in tasks if (mark := _marks_by_task().get(each))]


def install() -> None:
    """Sets the hook."""
    vars(_algo)["prepare_push_task_send"] = _prepare_marked
