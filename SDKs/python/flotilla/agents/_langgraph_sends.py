"""Keeps the branches of a fan-out in their first order, although a replay runs its router again.

The IDs of a branch's interrupts derive from its position, and its edited model requests match by order.
"""

import collections
from typing import Any

from langgraph.types import Send

from .._encoding import warn
from .._execution import required
from ._decisions import decisions
from ._langgraph_inputs import digest_of_member, members_of
from ._replay import retried_failures

_MEMBERS_MAX = 8
_NODE = "$node"

#: The digests that each branch has for a member of its input.
_Columns = dict[str, list[str]]


def _is_tool_call(input: object) -> bool:
    """A model's recorded response has ordered those."""
    first = input[0] if isinstance(input, list) and input else input
    return isinstance(first, dict) and (first.get("type") == "tool_call" or "tool_call" in first)


def _column(inputs: list[dict[str, Any]], name: str) -> list[str]:
    """Branches often share a large member."""
    items = [each.get(name) for each in inputs]
    digests = {key: digest_of_member(item) for key, item in {id(item): item for item in items}.items()}
    return [digests[id(item)] for item in items]


def _differences(inputs: list[dict[str, Any]]) -> _Columns:
    """Returns the members that tell the branches apart."""
    names = [name for name in inputs[0] if any(each.get(name) is not inputs[0][name] for each in inputs)]
    columns = [(name, column) for name in names if len({*(column := _column(inputs, name))}) > 1]
    return dict(columns[:_MEMBERS_MAX])


def _first_order(node: str, inputs: list[dict[str, Any]], own: _Columns, recorded: _Columns) -> list[int]:
    """Returns the branches' places in their recorded order. New ones come last."""
    own = {name: own.get(name) or _column(inputs, name) for name in recorded}
    # A deploy, a clock or a random value changes a member in all branches.
    names = [name for name in recorded if not {*recorded[name]}.isdisjoint(own[name])]
    if not names:
        if recorded and not retried_failures():
            warn(f"all branches that node '{node}' sends have other inputs in a replay, so they match by their order")
        return [*range(len(inputs))]
    places = collections.defaultdict[object, collections.deque[int]](collections.deque)
    for place, marks in enumerate(zip(*(own[name] for name in names), strict=True)):
        places[marks].append(place)
    former = [*zip(*(recorded[name] for name in names), strict=True)]
    order = [places[marks].popleft() for marks in former if places[marks]]
    if len(order) < len(former):
        # The work that an operator's retry has redone may lead to other branches.
        if not retried_failures():
            required("a graph").doubt(
                f"the fan-out of node '{node}' lacks a branch that it has had, so another one could get the answers "
                "to that one's interrupts; look for a deploy, a clock, a random value or the numbering of a set"
            )
        return [*range(len(inputs))]
    return order + sorted({*range(len(inputs))} - {*order})


async def keep_order(task: Any) -> None:
    """Follows a node that has returned, and precedes the commit of its writes."""
    slots = [slot for slot, (_, item) in enumerate(task.writes) if isinstance(item, Send)]
    writes = [*task.writes]
    sends = [writes[slot][1] for slot in slots]
    if all(_is_tool_call(each.arg) for each in sends):
        return
    inputs = [{_NODE: each.node} | members_of(each.arg) for each in sends]
    recorded = await decisions().fixed(f"fan-out:{task.name}", own := _differences(inputs))
    if recorded != own:
        for slot, place in zip(slots, _first_order(task.name, inputs, own, recorded), strict=True):
            task.writes[slot] = writes[slots[place]]
