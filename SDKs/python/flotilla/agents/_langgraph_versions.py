"""Compares a graph with its versions before a deploy, and pauses a run that a renamed step or key would damage.

The engine takes a renamed step for a new one, and a plain step's record does not say which keys of a state it has.
"""

import dataclasses
import itertools
import weakref
from collections.abc import Iterator
from typing import Any

from langgraph.pregel import Pregel, _write
from langgraph.types import Command, Send

from .._execution import in_workflow, required
from ._decisions import decisions
from ._langgraph_edges import Edges
from ._langgraph_node_kinds import called_steps, step_name
from ._langgraph_renames import check_names
from ._langgraph_repeats import running_graphs, running_node
from ._replay import digest, is_undone, local, retried_failures


def routers_of(graph: Any) -> Iterator[Any]:
    """Returns the `BranchSpec` of each. An entrypoint has none."""
    for branches in getattr(getattr(graph, "builder", None), "branches", {}).values():
        yield from branches.values()


def _steps_of(graph: Any) -> Iterator[str]:
    """Also yields those of its subgraphs, because a deploy may move a step as it renames it."""
    for each in [*(node.bound for node in graph.nodes.values()), *(router.path for router in routers_of(graph))]:
        if (name := step_name(each)) is not None:
            yield name
    for node in graph.nodes.values():
        for subgraph in node.subgraphs:
            yield from _steps_of(subgraph) if isinstance(subgraph, Pregel) else ()


@dataclasses.dataclass
class _Shape:
    """The names in one version of a graph."""

    name: str
    nodes: list[str]
    keys: list[str]
    steps: list[str]
    #: The step of each node that is one, and the `called_steps` of each other node that has those.
    step_nodes: dict[str, str] = dataclasses.field(default_factory=dict)
    callers: dict[str, list[str]] = dataclasses.field(default_factory=dict)
    #: The members of its `Edges`.
    edges: dict[str, Any] = dataclasses.field(default_factory=dict)

    @classmethod
    def of(cls, graph: Any) -> "_Shape":
        nodes = {name: graph.nodes[name].bound for name in sorted(graph.nodes) if not name.startswith("__")}
        return cls(
            graph.get_name(),
            [*nodes],
            sorted(getattr(getattr(graph, "builder", None), "channels", ())),
            sorted({*_steps_of(graph)}),
            {node: step for node, each in nodes.items() if (step := step_name(each)) is not None},
            {node: steps for node, each in nodes.items() if (steps := called_steps(each)) is not None},
            vars(Edges.of(graph)),
        )

    def replaces(self, node: str, step: str | None) -> bool:
        """Whether a node may make calls of its own, and that of a step from another version is not among them."""
        return step is not None and node in self.callers and step not in (*self.callers[node], *self.steps)

    def resembles(self, other: "_Shape") -> bool:
        """Graphs have no IDs, and a deploy may put another one at the same position."""
        return not set(self.nodes).isdisjoint(other.nodes) or self.keys == other.keys

    def key_of(self, step: str | None) -> str:
        """Its record is true if this version has called the step, or names the first step that may have replaced it.

        None stands for any step in a parallel branch.
        """
        return f"step of graph:{digest([self, step])}"


def _doubt(lost: str, new: str) -> None:
    required("a node").doubt(
        f"a graph has lost the recorded step '{lost}', and has the new step '{new}'; a renamed step would "
        f"repeat its work, so keep its former name with flotilla.step(name='{lost}')"
    )


class _Version:
    """A graph of the running execution. `position` counts the different ones that have started before it."""

    def __init__(self, shape: _Shape, position: int) -> None:
        self._shape, self._position, self._called = shape, position, set[str]()
        self._formers: list[_Shape] | None = None
        self.lost_keys, self._reached, self._has_branches = set[str](), set[str](), False

    async def find_formers(self) -> None:
        if self._formers is not None:
            return
        formers, own = [], [vars(self._shape), required("a graph").time(), len(retried_failures())]
        for use in itertools.count():
            shape, time, retries = await decisions().fixed(f"graph:{self._position}", own, use)
            if shape == own[0]:
                break
            is_present = repr(former := _Shape(**shape)) in _by_shape()
            if former.resembles(self._shape) and not is_present and not is_undone(time, retries):
                formers.append(shape)
        # The first answer holds, because parallel graphs may later start in another order.
        formers = await decisions().fixed(f"former graphs:{digest(self._shape)}", formers, 0)
        self._formers = [_Shape(**each) for each in formers]
        self.lost_keys = {key for each in self._formers for key in each.keys}.difference(self._shape.keys)

    def edges(self) -> list[Edges]:
        return [Edges(**each.edges) for each in (self._shape, *(self._formers or ())) if each.edges]

    def has_step(self, name: str) -> bool:
        return name in self._shape.steps

    async def check_node(self, node: str) -> None:
        if node in self._reached:
            return
        own, execution = self._shape, required("a node")
        for former in self._formers or ():
            was_step = own.replaces(node, former.step_nodes.get(node))
            if not was_step and not former.replaces(node, own.step_nodes.get(node)):
                continue
            if await decisions().fixed(f"converted node:{digest([own, node])}", execution.is_replaying, 0):
                execution.doubt(
                    f"node '{node}' {'is no step any more' if was_step else 'has become a step'}, so it may repeat "
                    "its work; keep the former node for open runs with flotilla.patched"
                )
        # Until here, a parallel branch must wait for the answer too.
        self._reached.add(node)

    async def check_step(self, name: str, is_in_branch: bool) -> None:
        fixed = decisions().fixed
        if is_in_branch and not self._has_branches:
            await fixed(self._shape.key_of(None), True, 0)
            self._has_branches = True
        if name in self._called:
            return
        key = self._shape.key_of(name)
        for former in (each for each in self._formers or () if name not in each.steps):
            is_late = is_in_branch and await fixed(f"added {key}", required("a node").is_replaying, 0)
            if is_late and await fixed(former.key_of(None), False, 0):
                required("a node").doubt(
                    f"step '{name}' is new in a parallel branch that has recorded steps; if it changes both their "
                    "input and their order, one of them may repeat"
                )
            for lost in (each for each in former.steps if each not in self._shape.steps):
                if await fixed(former.key_of(lost), [key, name], 0) is True:
                    _doubt(lost, name)
        # A rollback restores a step whose successor may have run.
        if isinstance(successor := await fixed(key, True, 0), list) and await fixed(successor[0], False, 0) is True:
            _doubt(successor[1], name)
        self._called.add(name)


def _versions() -> weakref.WeakKeyDictionary[object, _Version]:
    return local("versions by graph", weakref.WeakKeyDictionary)


def _by_shape() -> dict[str, _Version]:
    return local("versions by shape", dict)


def _running() -> _Version | None:
    return _versions().get(graphs[-1]) if in_workflow() and (graphs := running_graphs.get()) else None


async def note_graph() -> None:
    """Precedes each run of a graph."""
    for graph in running_graphs.get()[-1:]:
        known, shape = _by_shape(), _Shape.of(graph)
        _versions()[graph] = version = known.setdefault(repr(shape), _Version(shape, len(known)))
        await version.find_formers()


def edges_of_running_graph() -> list[Edges]:
    """Returns its own, and then those of its former versions."""
    return version.edges() if (version := _running()) is not None else []


async def check_node(config: Any) -> None:
    """Precedes each run of a node."""
    if (version := _running()) is not None and config is not None and running_node.get() is config:
        await version.check_node((config.get("metadata") or {}).get("langgraph_node", ""))


async def check_step(name: str, *, is_in_branch: bool) -> None:
    """Precedes each call of a step as a node or a router."""
    for graph in (graphs := running_graphs.get()):
        if (version := _versions().get(graph)) is not None and version.has_step(name):
            await version.check_step(name, is_in_branch and graph is graphs[-1])


def _keys_in(value: object) -> Iterator[object]:
    match value:
        case _write.ChannelWriteTupleEntry(value=inner) | Send(arg=inner):
            yield from _keys_in(inner)
        case Command(graph=None):
            yield from (*(key for key, _ in value._update_as_tuples()), *_keys_in(value.goto))
        case dict():
            yield from value
        case list() | tuple() if not isinstance(value, _write.ChannelWriteEntry):
            for each in value:
                yield from _keys_in(each)


_assemble = _write._assemble_writes


def _assemble_checked(writes: Any) -> Any:
    """Gets the input of a graph, and the results of its nodes and routers."""
    if (version := _running()) is not None and version.lost_keys:
        check_names("a node's update or input", sorted(version.lost_keys.intersection(_keys_in(writes))), ())
    return _assemble(writes)


def install() -> None:
    """Sets the hook."""
    _write._assemble_writes = _assemble_checked
