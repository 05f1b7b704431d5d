"""Compares the keys and nodes that a record names with those after a deploy. LangGraph ignores unknown ones."""

from collections.abc import Collection, Iterator
from dataclasses import is_dataclass
from typing import Any

from langgraph._internal._fields import get_update_as_tuples
from langgraph.types import Command, Send
from pydantic import BaseModel

from .._execution import required
from ._langgraph_repeats import outer_nodes, running_node
from ._langgraph_states import commands_in

#: Begins the channel that starts a node.
NODE = "branch:to:"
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
            yield NODE + (each.node if isinstance(each, Send) else each)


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
            f"{subject} names '{name.removeprefix(_PARENT).removeprefix(NODE)}', which its "
            "graph lacks; that is right if a deploy has removed that key or node, but a renamed one would be lost"
        )


def fields_in(commands: object, known: Collection[str]) -> dict[str, list[str]]:
    """Returns the keys of each update that is a model or a dataclass, by the position of its command."""
    return {
        str(place): [key for key, _ in each._update_as_tuples()]
        for place, each in enumerate(commands_in(commands))
        if (isinstance(each.update, BaseModel) or is_dataclass(each.update)) and "__root__" not in known
    }


def drop_added_fields(commands: object, fields: dict[str, list[str]], keys: Collection[str] | None = None) -> None:
    """Takes a record of `fields_in`. The default of a field that a deploy has added would overwrite the state.

    From an update that was returned without a command, LangGraph reads the graph's `keys`, even those of properties.
    """
    for place, names in fields.items():
        pairs = (command := commands_in(commands)[int(place)])._update_as_tuples()
        if added := {name for name, _ in pairs}.difference(names):
            pairs = pairs if keys is None else get_update_as_tuples(command.update, sorted(keys))
            kept = tuple(each for each in pairs if each[0] not in added)
            # A `ToolNode` demands a message in a dict, but not in a model or a tuple.
            object.__setattr__(command, "update", kept if keys is None else dict(kept))
