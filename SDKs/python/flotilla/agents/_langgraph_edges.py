"""Describes which successors of a graph's nodes are fixed, and which a router or a command chooses."""

import dataclasses
from collections.abc import Collection, Iterable, Iterator
from typing import Any

from langgraph._internal._runnable import RunnableCallable
from langgraph.constants import END, START
from langgraph.pregel import Pregel

from ._langgraph_node_kinds import bound_function, called_steps, called_tools

_PREBUILT = ("langchain.agents.", "langgraph.prebuilt.chat_agent_executor")


def _is_agent(builder: Any) -> bool:
    """The routes of a prebuilt agent change with its middleware. The records of its calls and its ending cover them."""
    nodes = (builder.nodes[name].runnable for name in ("model", "agent") if name in builder.nodes)
    functions = (bound_function(each).func for each in nodes if isinstance(each, RunnableCallable))
    return any(str(getattr(each, "__module__", "")).startswith(_PREBUILT) for each in functions)


def _calls_of(node: Any) -> Iterator[str]:
    """Includes those of its subgraphs."""
    yield from called_steps(node.bound) or ()
    yield from (f"tool:{each}" for each in called_tools(node.bound))
    for subgraph in node.subgraphs:
        for inner in subgraph.nodes.values() if isinstance(subgraph, Pregel) else ():
            yield from _calls_of(inner)


@dataclasses.dataclass
class Edges:
    """Those of one version of a graph."""

    graph: str
    #: The unconditional successors of each node.
    plain: dict[str, list[str]]
    #: The nodes with a router or with declared destinations.
    choosers: list[str]
    #: The steps and tools that each node calls, if its source shows any.
    calls: dict[str, list[str]]

    @classmethod
    def of(cls, graph: Any) -> "Edges":
        if (builder := getattr(graph, "builder", None)) is None or _is_agent(builder):
            return cls("", {}, [], {})
        choosers = {node for node, routers in builder.branches.items() if routers}
        choosers |= {node for node, each in builder.nodes.items() if each.ends}
        plain: dict[str, list[str]] = {node: [] for node in sorted([START, *builder.nodes])}
        for start, end in sorted(builder._all_edges):
            plain[start].append(end)
        plain |= {node: [END] for node, ends in plain.items() if not ends and node not in choosers}
        calls = {node: names for node, each in graph.nodes.items() if (names := sorted({*_calls_of(each)}))}
        return cls(graph.get_name(), plain, sorted(choosers), dict(sorted(calls.items())))

    def is_choice(self, node: str, successors: Collection[str]) -> bool:
        """Whether no plain edge explains them. A node need not declare the destinations of its commands."""
        return node in self.choosers or not {*self.plain[node], END}.issuperset(successors)

    def may_have_chosen(self, node: str, later: "Edges") -> bool:
        """Whether this version may have recorded a route that a later one has fixed."""
        return node in self.plain and self.is_choice(node, later.plain[node])

    def may_be_renamed(self, node: str, added: Collection[str], later: "Edges") -> bool:
        """Whether a later version that lacks a node has new ones that make its calls, and reach its successors."""
        new_calls = (calls for each, calls in later.calls.items() if each not in self.plain)
        if set(self.calls.get(node, ())).difference(*new_calls):
            return False
        return later.reached_from(added).issuperset(later.plain.keys() & self.plain.get(node, ()))

    def reached_from(self, nodes: Iterable[str], stops: Collection[str] = ()) -> set[str]:
        """Returns those nodes, and all that must follow them, up to any of the `stops`."""
        found = set(pending := [*nodes])
        for node in pending:
            pending += (new := set(() if node in stops else self.plain.get(node, ())) - found)
            found |= new
        return found
