"""Gives each answer to the interrupt that was shown for it.

LangGraph numbers a node's interrupts by arrival, and keeps a list of answers. Parallel calls arrive in any order.
"""

import collections
import contextlib
import itertools
import sys
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from typing import Any

from langgraph.errors import GraphInterrupt

from .._execution import running
from ..errors import WrongState
from ._agent_runs import noting
from ._langgraph_repeats import SCRATCHPAD
from ._replay import local

#: A call of a node, or None for its own code, and the number of that asker's earlier interrupts.
_Question = tuple[object, int]

#: A node that has left this many answers unused would ask forever.
_UNUSED_MAX = 3

#: The running asker, and the counter of its interrupts.
_asker: ContextVar[tuple[object, Iterator[int]]] = ContextVar("flotilla.asker")
#: The node and the question of the interrupt that LangGraph is about to raise.
_unanswered: ContextVar[tuple["_Answers", _Question] | None] = ContextVar("flotilla.unanswered", default=None)
_create = GraphInterrupt.__init__


def _create_with_question(self: GraphInterrupt, *args: Any, **kwargs: Any) -> None:
    _create(self, *args, **kwargs)
    if (asked := _unanswered.get()) is not None:
        vars(self)["_flotilla_asked"] = asked
        _unanswered.set(None)


def _is_valid(adapter: Any, value: object) -> bool:
    try:
        if adapter is not None:
            adapter.validate_python(value)
    except ValueError:
        return False
    return True


class _Answers:
    """Those of one task of a graph, over all its runs."""

    def __init__(self) -> None:
        #: All scratchpads share this list, because a tool of an earlier run may still be running.
        self._values: list[Any] = []
        #: The question of each answer, and then the one that waits for its answer.
        self._questions: list[_Question | None] = []
        #: The number of values at the latest interrupt. LangGraph drops an invalid answer only if it is newer.
        self._saved: int | None = None
        #: The node whose question was shown, if it continues as the same task.
        self._shown: _Answers | None = None
        #: The answer without an ID that has arrived for the waiting question.
        self._delivered: list[Any] = []
        #: The askers of this run, and those that have got an answer.
        self._askers, self._served = set[object](), set[object]()
        self._take_unaddressed: Callable[[bool], Any] = lambda _: None
        self._checkpoints: object = None
        #: The interrupts of this run, by the places of their branches.
        self._passed = collections.Counter[tuple[int, ...]]()

    def attach(self, settings: dict[str, Any]) -> None:
        """Precedes a run of the node."""
        pad, self._checkpoints = (
            settings[SCRATCHPAD],
            (settings.get("__pregel_checkpointer"), settings.get("thread_id")),
        )
        self._values[:] = pad.resume
        self._askers.clear()
        self._passed.clear()
        # Going back to an earlier checkpoint drops answers.
        del self._questions[len(self._values) + 1 :]
        if pad.get_null_resume != self._unaddressed:
            self._take_unaddressed = pad.get_null_resume
        members = {"resume": self._values, "interrupt_counter": self._index, "get_null_resume": self._unaddressed}
        for name, value in members.items():
            object.__setattr__(pad, name, value)
        # A parallel call could take an answer without an ID before its asker returns.
        if self._shown is not None and (value := self._take_unaddressed(True)) is not None:
            self._shown._delivered = [value]
        if len(self._questions) > len(self._values):
            self._values += self._delivered
        self._delivered = []

    @contextlib.contextmanager
    def asking_as(self, asker: object) -> Iterator[None]:
        """Counts the block's interrupts apart from those of parallel calls."""
        outer = _asker.get((None, itertools.count()))
        self._askers.add(asker)
        _asker.set((asker, itertools.count()))
        try:
            yield
        finally:
            _asker.set(outer)

    def passed_by(self, places: tuple[int, ...]) -> int:
        """Counts the interrupts of a branch and its parents in this run."""
        return sum(self._passed[places[start:]] for start in range(len(places) + 1))

    def _unaddressed(self, consumes: bool = False) -> Any:
        """Returns an answer without an ID to a nested graph, but not to an interrupt that has just got its index."""
        return None if _unanswered.get() else self._take_unaddressed(consumes)

    def _index(self) -> int:
        """Tells `interrupt` the position of its answer."""
        asker, counter = _asker.get()
        question = asker, next(counter)
        if (execution := running()) is not None:
            self._passed[execution.branch().places] += 1
        # An answer may precede any question, as after a breakpoint.
        if self._saved is None and (value := self._take_unaddressed(True)) is not None:
            self._values.append(value)
        if question not in self._questions and len(self._questions) < len(self._values):
            self._questions.append(question)
        if question in self._questions[: len(self._values)]:
            index = self._questions.index(question)
            if index >= (self._saved or 0) or _is_valid(sys._getframe(1).f_locals.get("adapter"), self._values[index]):
                self._served.add(asker)
                return index
            self._questions[index] = None
        answered = {each[0] for each in self._questions[: len(self._values)] if each}
        if len(answered - self._askers - self._served) >= _UNUSED_MAX:
            with noting():
                raise WrongState(
                    "a node asks again whenever it resumes; keep the ID and arguments of its call the same"
                )
        _unanswered.set((self, question))
        return len(self._values)

    def note_interrupt(self, writes: Any, shown: GraphInterrupt) -> None:
        """Takes the interrupt that ends a run of the node. Its siblings may not have saved their answers."""
        self._saved = count = len(self._values)
        self._questions = (self._questions + [None] * count)[:count]
        node, question = getattr(shown, "_flotilla_asked", (None, None))
        self._shown = node if node is not None and node._checkpoints == self._checkpoints else None
        if node is self:
            self._questions.append(question)
        if count:
            writes.append(("__resume__", list(self._values)))


def answers_of(task_id: str) -> _Answers:
    """Returns those of a task."""
    return local(("answers", task_id), _Answers)


def install() -> None:
    """Sets the hook."""
    GraphInterrupt.__init__ = _create_with_question  # type: ignore[method-assign]
