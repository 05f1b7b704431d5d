"""Keeps a saga from taking an interrupt or a handoff for a failure, and a resumed node from repeating an undo."""

from langgraph.errors import GraphInterrupt, ParentCommand

from .._loop import Scope
from .._scopes import Compensation
from ._calls import refuse
from ._langgraph_repeats import run_of, running_node
from ._replay import local

_REFUSAL = (
    "a node cannot interrupt after it has registered an undo step, because it would run again; ask with "
    "flotilla.agents.approval instead, or put the saga around the outermost graph and interrupt in a later node"
)


def _sagas_of(task_id: str) -> set[Scope]:
    """Returns those in which a node has registered undo steps."""
    return local(("sagas", task_id), set)


def _note_undo(saga: Scope) -> None:
    if (config := running_node.get()) is not None:
        _sagas_of(run_of(config).task_id).add(saga)


def _is_failure(saga: Scope, problem: BaseException) -> bool:
    if isinstance(problem, GraphInterrupt) and saga.has_undos:
        refuse(_REFUSAL)
    # Outside a node, no graph takes a handoff.
    return not isinstance(problem, ParentCommand) or running_node.get() is None


def check_interrupt(task_id: str) -> None:
    """Precedes the end of an interrupted node."""
    if any(each.is_open for each in _sagas_of(task_id)):
        refuse(_REFUSAL)


def install() -> None:
    """Sets the hooks."""
    Compensation._note_undo, Compensation._is_failure = staticmethod(_note_undo), staticmethod(_is_failure)
