"""Refuses an at-most-once tool where LangGraph starts its node over as a new task, which remembers no call."""

from contextvars import ContextVar
from typing import Any

from ..errors import WrongState
from ._agent_runs import attempts_of_chains, noting
from ._repeated_keys import DirectCall
from ._replay import local

RUNTIME = "__pregel_runtime"
SCRATCHPAD = "__pregel_scratchpad"
_UNNAMED = "LangGraph"

#: The configs of the nodes that run the current graph, from the outermost.
outer_nodes: ContextVar[tuple[Any, ...]] = ContextVar("flotilla.outer_nodes", default=())
#: The graphs around the running code, from the outermost.
running_graphs: ContextVar[tuple[Any, ...]] = ContextVar("flotilla.running_graphs", default=())
#: The config of the running node.
running_node: ContextVar[Any] = ContextVar("flotilla.running_node", default=None)
#: The state that it has got.
node_input: ContextVar[object] = ContextVar("flotilla.node_input", default=None)


def run_of(config: Any) -> Any:
    """Returns the `ExecutionInfo` of a config's node, or None."""
    return getattr(config["configurable"].get(RUNTIME), "execution_info", None)


def node_of(config: Any) -> Any:
    """Returns the config of a call's node. A caller's own `configurable` replaces all that LangGraph has put there."""
    return config if run_of(config) else running_node.get() or config


def place_of_node(config: Any, *inner: str) -> str:
    """Names a config's node by its graphs and the nodes around it. That of each `create_agent` is called `model`."""
    path = str(config.get("metadata", {}).get("langgraph_checkpoint_ns", "")).split("|")
    nodes = [each.partition(":")[0] for each in path if ":" in each]
    graphs = [name for each in running_graphs.get() if (name := each.get_name()) != _UNNAMED]
    return "/".join(dict.fromkeys([*graphs, *nodes, *inner]))


def direct_call_of(identity: object, node: Any, context: object) -> DirectCall:
    """Takes the config of the node that makes a call, or None."""
    run = node and run_of(node)
    attempts = (None, getattr(run, "node_attempt", 1)), *attempts_of_chains()
    return DirectCall((identity, id(context)), getattr(run, "task_id", None), attempts)


def failed_tasks() -> set[str]:
    """Returns the IDs of the nodes' tasks whose latest run has raised an error."""
    return local("failed tasks", set)


def interrupted_tasks() -> set[str]:
    """Returns the IDs of the nodes' tasks whose latest run has ended with an interrupt."""
    return local("interrupted tasks", set)


def _unrepeatable() -> set[str]:
    """Returns the namespaces of the tasks that have called an at-most-once tool."""
    return local("unrepeatable tasks", set)


def check_retry(config: Any) -> None:
    """Precedes a node's retry, which starts its nested graphs from the beginning."""
    prefix = config["configurable"].get("checkpoint_ns", "") + "|"
    if any(each.startswith(prefix) for each in _unrepeatable()):
        raise WrongState("a node cannot be retried, because its nested graph has called an at-most-once tool or step")


def _called_from(checkpoint: object) -> set[tuple[object, str]]:
    """Returns the nodes and their at-most-once tools in the step that has started from a checkpoint."""
    return local(("called from", checkpoint), set)


def _replaced(config: Any) -> set[tuple[object, str]]:
    """Returns those of a thread's unfinished steps that an update of the state has replaced."""
    return local(("replaced", str(config["configurable"].get("thread_id"))), set)


def note_checkpoint(parent: Any, source: object) -> None:
    """Follows each new checkpoint. The next input makes a call of a replaced tool a new request."""
    if source == "update":
        _replaced(parent).update(_called_from(parent["configurable"].get("checkpoint_id")))
    elif source == "input" and not parent["configurable"].get("checkpoint_ns"):
        _replaced(parent).clear()


def _check_replaced(config: Any, run: Any, name: str, identity: str, kind: str) -> None:
    """An update of the state replaces an interrupted task with one that knows none of its calls."""
    facts = config["metadata"]
    key = "callers", config["configurable"].get("thread_id"), facts.get("langgraph_node"), identity
    (callers := local(key, dict[str, object]))[run.task_id] = step = facts.get("langgraph_step")
    is_replaced = (facts.get("langgraph_node"), name) in _replaced(config)
    if is_replaced or any(task in interrupted_tasks() and at != step for task, at in callers.items()):
        raise WrongState(
            f"an unfinished node starts over, and would repeat at-most-once {kind} '{name}'; "
            "pass the new state as Command(resume=..., update=...)"
        )


def _check_nested(config: Any, name: str, kind: str) -> None:
    """A nested graph continues after an interrupt only if it shares the checkpoints of the graph around it."""
    own, step = config["configurable"], config["metadata"].get("langgraph_step", 0)
    graph = own.get("checkpoint_ns", "").rpartition("|")[0]
    checkpoint = run_of(config).checkpoint_id
    for outer in outer_nodes.get():
        is_saved = own.get("__pregel_checkpointer") and own.get("thread_id") == outer["configurable"].get("thread_id")
        # A model can vary the arguments, so only a call from the same checkpoint is known to be another one.
        calls = local(("nested calls", run_of(outer).task_id, name), list[tuple[object, str, int, str]])
        earlier = [(place, at) for run, place, at, id in calls if run is not run_of(outer) and id != checkpoint]
        if any(not is_saved or (place == graph and step <= at) for place, at in earlier):
            raise WrongState(
                f"a node runs again, and its nested graph would repeat at-most-once {kind} '{name}'; "
                "let that graph inherit the checkpointer and the thread, or move it to a node of its own"
            )
        calls.append((run_of(outer), graph, step, checkpoint))


def check_start(config: Any, name: str, identity: str, kind: str = "tool") -> None:
    """Precedes a call of an at-most-once tool or step that its node does not remember."""
    if (run := run_of(config)) is not None:
        _unrepeatable().add(run.checkpoint_ns)
        with noting():
            _check_replaced(config, run, name, identity, kind)
            _check_nested(config, name, kind)
        for each in (*outer_nodes.get(), config):
            _called_from(run_of(each).checkpoint_id).add((config["metadata"].get("langgraph_node"), name))
