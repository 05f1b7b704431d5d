"""Pauses a run whose records name what a deploy has renamed. LangGraph ignores an unknown key or node."""

from collections.abc import Collection, Iterator

from langgraph.types import Command, Send

from .._execution import required
from ._decisions import decisions
from ._langgraph_repeats import outer_nodes, place_of_node, running_node
from ._langgraph_states import commands_in
from ._replay import is_undone, retried_failures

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
    """Returns the `known` channels that commands write to. A router's result counts as a `goto`."""
    names = set(_targets(result))
    for each in commands_in(result):
        own = [*(key for key, _ in each._update_as_tuples()), *_targets(each.goto)]
        names.update(f"{_PARENT if each.graph == Command.PARENT else ''}{name}" for name in own)
    return sorted(names.intersection(known))


def check_names(caller: str, names: Collection[str], known: Collection[str]) -> None:
    """Takes those of a record."""
    for name in (each for each in names if each not in known):
        required("a graph").doubt(
            f"the recorded result of {caller} names '{name.removeprefix(_PARENT).removeprefix(_NODE)}', which its "
            "graph lacks; that is right if a deploy has removed that key or node, but a renamed one would be lost"
        )


async def check_step(name: str, known: Collection[str]) -> None:
    """Precedes a step that a graph calls. The engine would take a renamed one for a new one, and run it."""
    execution, config = required("a node"), running_node.get() or {}
    node = config.get("metadata", {}).get("langgraph_node")
    own = [node, name, execution.time(), len(retried_failures())]
    graph = place_of_node(config).rpartition("/")[0]
    former_node, former_name, time, retries = await decisions().fixed(f"steps of graph:{graph}", own)
    # An added node only shifts the others. The tasks of an entrypoint have no channels.
    is_replaced = former_node == node or f"{_NODE}{former_node}" not in known
    if former_name != name and is_replaced and not is_undone(time, retries):
        execution.doubt(
            f"step '{name}' takes the place of the recorded step '{former_name}' of node '{former_node}', and would "
            f"repeat its work if it was renamed; keep the former name with flotilla.step(name='{former_name}')"
        )
