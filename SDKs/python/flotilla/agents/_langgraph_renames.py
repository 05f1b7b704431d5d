"""Pauses a run whose records name what a deploy has renamed. LangGraph ignores an unknown key or node."""

import dataclasses
import functools
from collections.abc import Collection, Iterator
from typing import Any

from langgraph._internal._runnable import RunnableCallable
from langgraph.pregel import Pregel, _write
from langgraph.types import Command, Send

from .._execution import in_workflow, required
from .._steps import Step
from ._decisions import decisions
from ._langgraph_repeats import outer_nodes, running_graphs, running_node
from ._langgraph_states import commands_in
from ._replay import is_undone, local, retried_failures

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


@dataclasses.dataclass
class _Keys:
    """Those of the states of the graphs with one name. A plain step's record does not say which of them it has."""

    declared: set[str] = dataclasses.field(default_factory=set)
    recorded: set[str] = dataclasses.field(default_factory=set)


def _keys_of(graph: Any) -> _Keys:
    return local(("state keys", graph.get_name()), _Keys)


async def record_keys(graph: Any) -> None:
    """Precedes each run of a graph. Only one with a new key adds a record."""
    keys, own = _keys_of(graph), {*getattr(getattr(graph, "builder", None), "channels", ())}
    if not own <= keys.declared:
        keys.declared |= own
        while not own <= keys.recorded:
            keys.recorded.update(await decisions().fixed(f"state keys:{graph.get_name()}", sorted(own)))


_assemble = _write._assemble_writes


def _assemble_checked(writes: Any) -> Any:
    """Gets the input of a graph, and the results of its nodes and routers."""
    for graph in running_graphs.get()[-1:] if in_workflow() else ():
        if lost := (keys := _keys_of(graph)).recorded - keys.declared:
            check_names("a node's update or input", sorted(lost.intersection(_keys_in(writes))), ())
    return _assemble(writes)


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


def routers_of(graph: Any) -> Iterator[Any]:
    """Returns the `BranchSpec` of each. An entrypoint has none."""
    for branches in getattr(getattr(graph, "builder", None), "branches", {}).values():
        yield from branches.values()


def bound_function(runnable: object) -> functools.partial[Any]:
    """Returns that of a node, a router or a task, with the arguments that the application has bound."""
    function: Any = getattr(runnable, "func", None) or getattr(runnable, "afunc", None) or runnable
    return function if isinstance(function, functools.partial) else functools.partial(function)


def _steps_of(graph: Any) -> Iterator[str]:
    for each in [*(node.bound for node in graph.nodes.values()), *(router.path for router in routers_of(graph))]:
        if isinstance(each, RunnableCallable) and isinstance(step := bound_function(each).func, Step):
            yield step.name
    for node in graph.nodes.values():
        for subgraph in node.subgraphs:
            yield from _steps_of(subgraph) if isinstance(subgraph, Pregel) else ()


class StepNames:
    """Compares the steps of an execution's graphs with recorded ones. The engine takes a renamed step for a new one."""

    def __init__(self) -> None:
        self._called, self._declared = set[str](), set[str]()
        #: The same for the records that the execution has read.
        self._former_called, self._former_declared = set[str](), set[str]()

    async def check(self, name: str) -> None:
        """Precedes each call of a step as a node or a router. Only the first has a record."""
        execution = required("a node")
        if name not in self._called:
            self._called.add(name)
            self._declared |= (declared := {name}.union(*map(_steps_of, running_graphs.get())))
            own = [name, sorted(declared), execution.time(), len(retried_failures())]
            former_name, former_declared, time, retries = await decisions().fixed("steps of graphs", own)
            self._former_declared.update(former_declared)
            if not is_undone(time, retries):
                self._former_called.add(former_name)
        else:
            # A parallel call must not start before the first has its verdict.
            await decisions().await_records()
        if name not in self._former_declared and (lost := sorted(self._former_called - self._declared)):
            execution.doubt(
                f"a graph has lost the recorded step '{lost[0]}', and has the new step '{name}'; a renamed step would "
                f"repeat its work, so keep its former name with flotilla.step(name='{lost[0]}')"
            )


def install() -> None:
    """Sets the hook."""
    _write._assemble_writes = _assemble_checked
