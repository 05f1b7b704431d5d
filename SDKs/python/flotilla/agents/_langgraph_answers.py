"""Gives each answer to the interrupt that was shown for it.

LangGraph numbers a node's interrupts by arrival, and keeps a list of answers. Parallel calls arrive in any order.
"""

import contextlib
import itertools
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from typing import Any

from langgraph.errors import GraphInterrupt

from ._replay import local

#: The running call of a node, or None for its own code, and the counter of its interrupts.
_asker: ContextVar[tuple[object, Iterator[int]]] = ContextVar("flotilla.asker")
#: The node and the question of the interrupt that LangGraph is about to raise.
_unanswered: ContextVar[tuple["_Answers", object] | None] = ContextVar("flotilla.unanswered", default=None)
_create = GraphInterrupt.__init__


def _create_with_question(self: GraphInterrupt, *args: Any, **kwargs: Any) -> None:
    _create(self, *args, **kwargs)
    if (asked := _unanswered.get()) is not None:
        vars(self)["_flotilla_asked"] = asked
        _unanswered.set(None)


class _Answers:
    """Those of one task of a graph, over all its runs."""

    def __init__(self) -> None:
        #: All scratchpads share this list, because a tool of an earlier run may still be running.
        self._values: list[Any] = []
        #: The question of each answer, and then the one that waits for its answer.
        self._questions: list[object] = []
        self._take_unaddressed: Callable[[bool], Any] = lambda _: None
        self._was_interrupted = False

    def attach(self, pad: Any) -> None:
        """Precedes a run of the node."""
        self._values[:] = pad.resume
        # Going back to an earlier checkpoint drops answers.
        del self._questions[len(self._values) + 1 :]
        if pad.get_null_resume != self._unaddressed:
            self._take_unaddressed = pad.get_null_resume
        members = {"resume": self._values, "interrupt_counter": self._index, "get_null_resume": self._unaddressed}
        for name, value in members.items():
            object.__setattr__(pad, name, value)

    def _unaddressed(self, consumes: bool = False) -> Any:
        """Returns an answer without an ID for a nested graph, but not for the interrupt that has just got its index."""
        return None if _unanswered.get() else self._take_unaddressed(consumes)

    def _receive(self) -> None:
        is_expected = len(self._questions) > len(self._values) or not self._was_interrupted
        if is_expected and (value := self._take_unaddressed(True)) is not None:
            self._values.append(value)

    def _index(self) -> int:
        asker, counter = _asker.get()
        question = asker, next(counter)
        self._receive()
        # An answer may precede any question, as after a breakpoint.
        if question not in self._questions and len(self._questions) < len(self._values):
            self._questions.append(question)
        if question in self._questions[: len(self._values)]:
            return self._questions.index(question)
        _unanswered.set((self, question))
        return len(self._values)

    def note_interrupt(self, writes: Any, shown: GraphInterrupt) -> None:
        """Takes the interrupt that ends a run of the node. Its siblings may not have saved their answers."""
        self._was_interrupted = True
        self._receive()
        self._questions = (self._questions + [None] * len(self._values))[: len(self._values)]
        node, question = getattr(shown, "_flotilla_asked", (None, None))
        if node is self:
            self._questions.append(question)
        if self._values:
            writes.append(("__resume__", list(self._values)))


def answers_of(task_id: str) -> _Answers:
    """Returns those of a task."""
    return local(("answers", task_id), _Answers)


@contextlib.contextmanager
def asking_as(asker: object) -> Iterator[None]:
    """Counts the block's interrupts apart from those of parallel calls."""
    outer = _asker.get((None, itertools.count()))
    _asker.set((asker, itertools.count()))
    try:
        yield
    finally:
        _asker.set(outer)


def install() -> None:
    """Sets the hook."""
    GraphInterrupt.__init__ = _create_with_question  # type: ignore[method-assign]
