"""Describes which successors of a graph's nodes are fixed, and which workflow code chooses."""

import dataclasses
from collections.abc import Collection, Iterable
from typing import Any

from langgraph._internal._runnable import RunnableCallable
from langgraph.constants import END, START

from ._langgraph_node_kinds import bound_function, step_name


def _module_of(runnable: object) -> str:
    function = bound_function(runnable).func if isinstance(runnable, RunnableCallable) else None
    return str(getattr(function, "__module__", ""))


def _is_agent(builder: Any) -> bool:
    """The routes of `create_agent` change with its middleware. The records of its calls and its ending cover them."""
    return "model" in builder.nodes and _module_of(builder.nodes["model"].runnable).startswith("langchain.agents.")


def _is_workflow_code(runnable: object) -> bool:
    """A step's result has a record. The nodes and routers of a library follow a model's response, which has one too."""
    return step_name(runnable) is None and not _module_of(runnable).startswith(("langgraph.", "langchain."))


def _chooses(router: Any) -> bool:
    """A deploy may map the label that a step has returned to another node."""
    has_labels = any(label != node for label, node in (router.ends or {}).items())
    return _is_workflow_code(router.path) or (has_labels and step_name(router.path) is not None)


@dataclasses.dataclass
class Edges:
    """Those of one version of a graph."""

    graph: str
    #: The unconditional successors of each node.
    plain: dict[str, list[str]]
    #: The nodes with a router or with declared destinations, if workflow code chooses among those.
    choosers: list[str]
    #: The nodes whose commands no record holds.
    unrecorded: list[str]

    @classmethod
    def of(cls, graph: Any) -> "Edges":
        if (builder := getattr(graph, "builder", None)) is None or _is_agent(builder):
            return cls("", {}, [], [])
        plain: dict[str, list[str]] = {node: [] for node in sorted([START, *builder.nodes])}
        for start, end in sorted(builder._all_edges):
            plain[start].append(end)
        for node, each in builder.nodes.items():
            plain[node] += [] if plain[node] or each.ends or builder.branches.get(node) else [END]
        # A library's node can pass on the command of an inline tool.
        unrecorded = sorted(
            node
            for node, each in builder.nodes.items()
            if _is_workflow_code(each.runnable) or not (step_name(each.runnable) or builder.branches.get(node))
        )
        routed = {node for node, own in builder.branches.items() if any(map(_chooses, own.values()))}
        choosers = sorted(routed.union(node for node in unrecorded if builder.nodes[node].ends))
        return cls(graph.get_name(), plain, choosers, unrecorded)

    def is_choice(self, node: str, successors: Collection[str]) -> bool:
        """Whether workflow code has chosen them. A node need not declare the destinations of its commands."""
        return node in self.choosers or (
            node in self.unrecorded and not {*self.plain[node], END}.issuperset(successors)
        )

    def may_have_chosen(self, node: str, later: "Edges") -> bool:
        """Whether this version may have recorded a route that a later one has fixed."""
        is_rewired = not {*self.plain.get(node, ()), END}.issuperset(later.plain[node])
        return node in self.choosers or (node in self.unrecorded and is_rewired)

    def renamed_choosers(self, later: "Edges") -> dict[str, str]:
        """Returns the name in this version by that in a later one, if a deploy has replaced a single one."""
        old, new = set(self.choosers).difference(later.plain), set(later.choosers).difference(self.plain)
        return {new.pop(): old.pop()} if len(old) == len(new) == 1 else {}

    def reached_from(self, nodes: Iterable[str], stops: Collection[str] = ()) -> set[str]:
        """Returns those nodes, and all that must follow them, up to any of the `stops`."""
        found = set(pending := [*nodes])
        for node in pending:
            pending += (new := set(() if node in stops else self.plain.get(node, ())) - found)
            found |= new
        return found
