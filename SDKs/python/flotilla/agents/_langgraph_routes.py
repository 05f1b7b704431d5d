"""Pauses a run whose graph takes another route than in its history, because the work of both routes would be done.

A record counts the successors of one node in one superstep. So it does not depend on the order of parallel branches.
"""

import collections
import dataclasses
import itertools
import weakref
from collections.abc import Collection, Iterator, Sequence
from typing import Any

from langgraph.constants import END, START
from langgraph.pregel._loop import AsyncPregelLoop
from langgraph.types import Command, Send

from .._execution import in_workflow, required
from ._agent_runs import AgentRun, current_agent, owner
from ._decisions import decisions
from ._endings import summary
from ._langgraph_edges import Edges
from ._langgraph_inputs import digest_of_member, members_of
from ._langgraph_interrupts import thread_of
from ._langgraph_renames import NODE
from ._langgraph_repeats import RUNTIME, failed_tasks
from ._langgraph_versions import edges_of_running_graph
from ._replay import count, digest, is_undone, local, retried_failures
from ._subjects import subject_of

#: Stands for the node before a resumption whose first nodes an update of the state or a `goto` has chosen.
_RESUMPTION = "__resume__"


@dataclasses.dataclass
class _Route:
    node: str
    #: In how many earlier supersteps that node has run.
    visit: int
    successors: collections.Counter[str]
    #: With several successors: the digest of the branches' items, and that of where each has gone.
    items: list[str] | None = None


@dataclasses.dataclass
class _Record:
    successors: dict[str, int]
    items: list[str] | None
    #: Identifies the graph's run by its input.
    input: str
    time: float
    retries: int
    #: Whether a replay has first taken the route, as that of an added or a renamed node.
    is_of_replay: bool


def _digests(branches: Collection[tuple[str, object]]) -> list[str] | None:
    """Takes the successor and the item of each. Neither digest depends on their order."""
    branches = [(node, item) for node, item in branches if item is not None]
    if len({node for node, _ in branches}) < 2 or len({id(item) for _, item in branches}) < 2:
        return None
    inputs = [(node, members_of(item)) for node, item in branches]
    # Branches often share a large member.
    members = {id(each): each for _, own in inputs for each in own.values()}
    marks = {key: digest_of_member(each) for key, each in members.items()}
    pairs = sorted((digest({name: marks[id(each)] for name, each in own.items()}), node) for node, own in inputs)
    return [digest([item for item, _ in pairs]), digest(pairs)]


def _replacement(lost: Collection[str], new: Collection[str]) -> str:
    return f"'{min(lost)}', and now would with '{min(new)}'" if lost else ""


def _doubt(route: _Route, change: str) -> None:
    place = "an update of its state or a goto" if route.node == _RESUMPTION else f"node '{route.node}'"
    required("a graph").doubt(
        f"after {place}, a graph has continued with {change}, so the work of "
        "both would be done; roll back, or keep the former route for open runs with flotilla.patched; without a "
        "deploy, a router has read the clock or a random value, or a loop over a set has changed the graphs' order",
        is_of_path=True,
    )


class _Routes:
    """Those of one run of a graph."""

    def __init__(self, input: str, started_at: float, own: Edges, formers: Sequence[Edges]) -> None:
        self._own, self._formers = own, formers
        # Most graphs have no name. The records keep the nodes of the first version that has one of the present ones.
        first = next((each for each in formers if each.plain.keys() & own.plain.keys() > {START}), own)
        name = digest([first.graph, [*first.plain]])
        self._by_input = digest([name, input, count(f"routes:{name}:{input}")])
        self._by_position = digest([name, count(f"routes:{name}")])
        self._id: str | None = None
        self._channels = {f"{NODE}{node}": node for node in own.plain}
        self._visits = collections.Counter[str]()
        self._unchecked = collections.deque[_Route]()
        self._has_begun = False
        #: When its thread has begun, or the graph around it. Its state may hold the outcome of any later call.
        self.started_at = started_at

    def note_start(self, loop: AsyncPregelLoop) -> None:
        if not self._has_begun and self._own.plain:
            has_goto = isinstance(loop.input, Command) and loop.input.goto
            if has_goto or loop.checkpoint_metadata.get("source") == "update":
                self._add(_RESUMPTION, [(each.name, each.input) for each in loop.tasks.values()] or [(END, None)])
        self._has_begun = True

    def note(self, tasks: Collection[Any]) -> None:
        """Follows a superstep."""
        taken = collections.defaultdict[str, list[tuple[str, object]]](list)
        for task in (each for each in tasks if each.name in self._own.plain and each.id not in failed_tasks()):
            taken[task.name] += [*self._successors(task)] or [(END, task.input)]
        for node, branches in sorted(taken.items()):
            self._add(node, branches)

    def _add(self, node: str, branches: Collection[tuple[str, object]]) -> None:
        successors = collections.Counter(each for each, _ in branches)
        self._unchecked.append(_Route(node, self._visits[node], successors, _digests(branches)))
        self._visits[node] += 1

    def _successors(self, task: Any) -> Iterator[tuple[str, object]]:
        """Yields each with the item that it gets."""
        yield from ((each, None) for each in self._own.plain[task.name] if each != END)
        for channel, value in task.writes:
            if isinstance(value, Send):
                yield value.node, value.arg
            elif (node := self._channels.get(channel)) and node not in self._own.plain[task.name]:
                yield node, task.input

    async def check(self) -> None:
        while self._unchecked:
            route = self._unchecked.popleft()
            if route.node == _RESUMPTION or await self._check_edges(route) or self._may_have_record(route):
                await self._check_choice(route)

    def _may_have_record(self, route: _Route) -> bool:
        has_chosen = any(each.may_have_chosen(route.node, self._own) for each in self._formers)
        return has_chosen or self._own.is_choice(route.node, route.successors)

    async def _key_of(self, route: _Route) -> str:
        """A deploy may change a graph's input or the number of graphs before it, and a set may change their order."""
        if self._id is None:
            used = local("IDs of routes", set[str])
            own = self._by_input if self._by_position in used else self._by_position
            used.add(id := await decisions().fixed(f"routes of input:{self._by_input}", own, 0))
            self._id = id
        return digest([self._id, route.node, route.visit])

    async def _record_of(self, route: _Route, own: _Record | None) -> _Record | None:
        """Returns the one that no retry has undone. Without an `own` one, it only looks."""
        key, now = await self._key_of(route), required("a graph").time()
        for use in itertools.count():
            if (members := await decisions().fixed(f"route:{key}", own and dataclasses.astuple(own), use)) is None:
                if own is None:
                    break
                continue
            record = _Record(*members)
            # A retry may change a route through the graph's input, or through a call that was redone since its start.
            may_differ = record.input != self._by_input or self.started_at <= record.time < now
            if not (may_differ and is_undone(record.time, record.retries)):
                return record
        return None

    async def _check_choice(self, route: _Route) -> None:
        execution = required("a graph")
        facts = self._by_input, execution.time(), len(retried_failures()), execution.is_replaying
        records = [await self._record_of(route, _Record({**route.successors}, route.items, *facts))]
        is_new = route.node in self._own.plain and any(route.node not in each.plain for each in self._formers)
        if is_new and records[0] and records[0].is_of_replay:
            # The node may have had the name of any that the graph has lost.
            gone = sorted({node for each in self._formers for node in each.plain}.difference(self._own.plain))
            others = [await self._record_of(dataclasses.replace(route, node=node), None) for node in gone]
            records = others if any(others) else records
        changes = [self._change(route, each) for each in records if each]
        if all(changes):
            _doubt(route, changes[0])

    def _change(self, route: _Route, record: _Record) -> str:
        """Describes a difference that no harmless deploy explains, or is empty."""
        recorded, items = collections.Counter(record.successors), record.items
        if recorded == route.successors and items and route.items and items[0] == route.items[0]:
            return "" if items == route.items else "other items in its destinations"
        new = route.successors - recorded
        return _replacement(self._replaced({*(recorded - route.successors)}, {*new}), new) if new else ""

    async def _check_edges(self, route: _Route) -> bool:
        """A plain edge has no record, but the graph's former versions have it. Returns whether one is rewired."""
        for former in (set(each.plain.get(route.node, ())) for each in self._formers):
            if not (new := route.successors.keys() - former):
                continue
            # A deploy may reorder nodes, and append some.
            lost = former.difference(self._own.reached_from(route.successors), self._visits, [END])
            if lost := self._replaced(lost, new):
                key = await self._key_of(route)
                if await decisions().fixed(f"lost edge:{key}", required("a graph").is_replaying, 0):
                    _doubt(route, _replacement(lost, new))
                return True
        return False

    def _replaced(self, lost: set[str], new: set[str]) -> set[str]:
        """Returns the `lost` successors that no inserted, renamed or removed node explains."""
        known = set(self._own.plain).intersection(*(each.plain for each in self._formers))
        added = new - known - {END}
        lost = lost - (self._own.reached_from(added, stops=known) - new)
        gone = lost.difference(self._own.plain, [END])
        if any(new <= each.reached_from(gone) for each in self._formers):
            return lost - gone
        renamed = {node for node in gone if all(each.may_be_renamed(node, added, self._own) for each in self._formers)}
        return lost - renamed if added else lost


def _by_run() -> weakref.WeakKeyDictionary[AgentRun, _Routes]:
    return local("routes", weakref.WeakKeyDictionary)


def _of(run: AgentRun | None) -> _Routes | None:
    return _by_run().get(run) if run is not None and in_workflow() else None


def note_graph(loop: AsyncPregelLoop) -> None:
    """Precedes each run of a graph."""
    if (run := current_agent()) is not None and (versions := edges_of_running_graph()):
        # A resumption has no input of its own, and the ID of its thread may be random.
        inputs, thread = local("inputs of threads", dict[object, str]), (thread_of(loop.config), loop.checkpoint_ns)
        if loop.input is not None and not isinstance(loop.input, Command):
            context = getattr(loop.config.get("configurable", {}).get(RUNTIME), "context", None)
            inputs[thread] = digest([summary(loop.input), subject_of(context)])
        start = outer.started_at if (outer := _of(owner())) else required("a graph").time()
        if loop.checkpointer:
            start = local("starts of threads", dict[str, float]).setdefault(thread[0], start)
        _by_run()[run] = _Routes(inputs.get(thread, ""), start, versions[0], versions[1:])


def note_superstep(loop: AsyncPregelLoop) -> None:
    """Follows the choice of each superstep's nodes."""
    if (routes := _of(current_agent())) is not None:
        routes.note_start(loop)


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
