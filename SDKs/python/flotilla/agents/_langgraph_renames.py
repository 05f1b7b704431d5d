"""Pauses a run whose records name what a deploy has renamed. LangGraph ignores an unknown key or node."""

from collections.abc import Collection, Iterator
from typing import Any

from langgraph.types import Command, Send

from .._execution import required
from ._langgraph_repeats import outer_nodes, running_node
from ._langgraph_states import commands_in

#: Begins the channel that starts a node.
_NODE = "branch:to:"
#: Begins a name in the graph around this one.
_PARENT = "^"


def channels() -> Collection[str]:
    """Returns those of the running node's graph, and of the graph around that."""
    configs = {"": running_node.get(), _PARENT: next(reversed(outer_nodes.get()), None)}
    readers = {mark: config["configurable"].get("__pregel_read") for mark, config in configs.items() if config}
    return {mark + name for mark, read in readers.items() if read for name in read.args[1]}


def _targets(goto: object) -> Iterator[str]:
    for each in goto if isinstance(goto, list | tuple) else [goto]:
        if isinstance(each, Send | str):
            yield _NODE + (each.node if isinstance(each, Send) else each)


def names_in(result: object, known: Collection[str]) -> list[str]:
    """Returns the `known` channels that commands write to."""
    names = set[str]()
    for each in commands_in(result):
        own = [*(key for key, _ in each._update_as_tuples()), *_targets(each.goto)]
        names.update(f"{_PARENT if each.graph == Command.PARENT else ''}{name}" for name in own)
    return sorted(names.intersection(known))


def names_of_route(result: object, router: Any, known: Collection[str]) -> list[str]:
    """Returns the `known` nodes that a router has chosen. LangGraph raises for a label that a path map lacks."""
    chosen = result if isinstance(result, list | tuple) else [result]
    return names_in(Command(goto=[each for each in chosen if not router.ends or isinstance(each, Send)]), known)


def check_names(subject: str, names: Collection[str], known: Collection[str]) -> None:
    """Takes those of a record."""
    for name in (each for each in names if each not in known):
        required("a graph").doubt(
            f"{subject} names '{name.removeprefix(_PARENT).removeprefix(_NODE)}', which its "
            "graph lacks; that is right if a deploy has removed that key or node, but a renamed one would be lost"
        )
