"""Pauses a run whose graph takes another route than in its history, because the work of both routes would be done.

A record counts the successors of one node in one superstep. So it does not depend on the order of parallel branches.
"""

import collections
import dataclasses
import itertools
import weakref
from collections.abc import Collection, Iterator
from typing import Any

from langgraph.constants import END
from langgraph.pregel._loop import AsyncPregelLoop
from langgraph.types import Send

from .._execution import in_workflow, required
from ._agent_runs import AgentRun, current_agent
from ._decisions import decisions
from ._langgraph_edges import Edges
from ._langgraph_interrupts import thread_of
from ._langgraph_renames import NODE
from ._langgraph_versions import edges_of_running_graph
from ._replay import count, digest, is_undone, local, retried_failures


@dataclasses.dataclass
class _Route:
    node: str
    key: str
    successors: collections.Counter[str]


def _successors(task: Any) -> Iterator[str]:
    for channel, value in task.writes:
        if isinstance(value, Send):
            yield value.node
        elif channel.startswith(NODE):
            yield channel.removeprefix(NODE)
        elif channel.startswith("join:"):
            yield channel.rpartition(":")[2]


def _doubt(route: _Route, lost: str, new: str) -> None:
    required("a graph").doubt(
        f"after node '{route.node}', a graph has continued with '{lost}', and now would with '{new}', so the work of "
        "both would be done; roll back, keep the former route for open runs with flotilla.patched, or make a router "
        "that reads the clock or draws at random a step"
    )


class _Routes:
    """Those of one run of a graph."""

    def __init__(self, thread: str, own: Edges, formers: Collection[Edges]) -> None:
        self._own, self._formers = own, formers
        # Graphs have no IDs, and a deploy may add another one before this.
        self._runs = {node: [thread, node, count(f"routes:{digest([thread, node])}")] for node in own.plain}
        self._visits = collections.Counter[str]()
        self._unchecked = collections.deque[_Route]()

    def note(self, tasks: Collection[Any]) -> None:
        """Follows a superstep."""
        taken = collections.defaultdict[str, collections.Counter[str]](collections.Counter)
        for task in (each for each in tasks if each.name in self._runs):
            taken[task.name].update([*_successors(task)] or [END])
        for node, successors in sorted(taken.items()):
            self._unchecked.append(_Route(node, digest([self._runs[node], self._visits[node]]), successors))
            self._visits[node] += 1

    async def check(self) -> None:
        while self._unchecked:
            route = self._unchecked.popleft()
            has_chosen = any(route.node in each.choosers for each in self._formers)
            if has_chosen or self._own.is_choice(route.node, route.successors):
                await self._check_choice(route)
            await self._check_edges(route)

    async def _check_choice(self, route: _Route) -> None:
        own = [route.successors, required("a graph").time(), len(retried_failures())]
        for use in itertools.count():
            recorded, time, retries = await decisions().fixed(f"route:{route.key}", own, use)
            if recorded == route.successors or not is_undone(time, retries):
                break
        recorded = collections.Counter(recorded)
        # A node that the graph lacks may just have another name, and a deploy may insert a node before another.
        added = [each for each in route.successors if not any(each in former.plain for former in self._formers)]
        delayed = self._own.reached_from(added) - route.successors.keys() if self._formers else set()
        lost = ({*self._own.plain, END} - delayed).intersection(recorded - route.successors)
        if lost and (new := route.successors - recorded):
            _doubt(route, min(lost), min(new))

    async def _check_edges(self, route: _Route) -> None:
        """A plain edge has no record, but the former versions of the graph show that it was followed."""
        for former in (each.plain.get(route.node, ()) for each in self._formers):
            # A deploy may insert or reorder nodes.
            lost = (self._own.plain.keys() & former).difference(self._own.reached_from(route.successors), self._visits)
            new, key = route.successors.keys() - former, f"lost edge:{route.key}"
            if lost and new and await decisions().fixed(key, required("a graph").is_replaying, 0):
                _doubt(route, min(lost), min(new))


def _by_run() -> weakref.WeakKeyDictionary[AgentRun, _Routes]:
    return local("routes", weakref.WeakKeyDictionary)


def _of(run: AgentRun | None) -> _Routes | None:
    return _by_run().get(run) if run is not None and in_workflow() else None


def note_graph(config: Any) -> None:
    """Precedes each run of a graph."""
    if (run := current_agent()) is not None and (versions := edges_of_running_graph()):
        _by_run()[run] = _Routes(thread_of(config), versions[0], versions[1:])


async def check_routes(run: AgentRun | None) -> None:
    """Precedes each superstep and each output of a graph."""
    if (routes := _of(run)) is not None:
        await routes.check()


_end_superstep, _prepare_superstep = AsyncPregelLoop.after_tick, AsyncPregelLoop.amatch_cached_writes


def _end_noted(self: AsyncPregelLoop) -> None:
    if (routes := _of(current_agent())) is not None:
        routes.note(self.tasks.values())
    _end_superstep(self)


async def _prepare_checked(self: AsyncPregelLoop) -> Any:
    """A node must not wait for its own record, because a cancellation in that wait would make it run again."""
    await check_routes(current_agent())
    return await _prepare_superstep(self)


def install() -> None:
    """Sets the hooks."""
    AsyncPregelLoop.after_tick = _end_noted  # type: ignore[method-assign, assignment]
    AsyncPregelLoop.amatch_cached_writes = _prepare_checked  # type: ignore[method-assign]
