"""Gives each task and subgraph of a resumed node the number that it has had, and so its own state and answers.

LangGraph numbers them by arrival. Parallel branches arrive in another order once their earlier work is finished.
"""

import asyncio
import collections
import contextlib
import dataclasses
import functools
import itertools
from collections.abc import Coroutine, Iterator
from contextvars import ContextVar
from typing import Any

from langchain_core.messages import BaseMessage
from langgraph._internal._config import ensure_config
from langgraph.pregel import _runner

from .._execution import in_workflow, required
from ..errors import WrongState
from ._agent_runs import noting
from ._aliases import parts_of
from ._langgraph_inputs import MANAGED
from ._langgraph_nodes import await_branches, enclosing_call
from ._langgraph_repeats import SCRATCHPAD, run_of
from ._members import public_members
from ._outlines import is_of_application, is_opaque, outline
from ._replay import local

_TASKS, _GRAPHS = "call_counter", "subgraph_counter"
_DEPTH_MAX = 8

#: The number of the task or subgraph that is about to ask LangGraph's counter.
next_number: ContextVar[int | None] = ContextVar("flotilla.next_number", default=None)


def _summary(value: object, depth: int = 0) -> object:
    """Stands for an input. A node that runs again draws other IDs for its messages."""
    if isinstance(value, BaseMessage):
        return _summary([value.type, value.content, [each["args"] for each in getattr(value, "tool_calls", ())]], depth)
    parts = public_members(value) if is_opaque(value) and is_of_application(value) else parts_of(value)
    if not parts or depth == _DEPTH_MAX:
        return outline(value)
    return tuple((key, _summary(item, depth + 1)) for key, item in parts.items() if key not in MANAGED)


@dataclasses.dataclass(eq=False)
class _Start:
    """That of a task or a subgraph."""

    name: str
    callee: object
    input: int
    #: The places of its branch inside the node, from the innermost.
    places: tuple[int, ...]
    number: int = 0
    #: The input that each run of the node has passed for it, by the run's identity.
    uses: dict[int, int] = dataclasses.field(default_factory=dict)

    def likeness(self, other: "_Start") -> tuple[bool, bool, int]:
        return self.callee is other.callee, self.places == other.places, -other.number


class _Numbers:
    """Those of one node, over all its runs."""

    def __init__(self) -> None:
        self._counters = collections.defaultdict[str, Iterator[int]](itertools.count)
        #: By counter, enclosing inline tool and kind of callee.
        self._starts = collections.defaultdict[object, list[_Start]](list)
        #: The depth of the node's own task in the tree of tasks.
        self._depth = 0
        self._runs: list[object] = []
        #: The latest run of the node, unless it has raised. `gather` leaves the branches of such a run going.
        self._run: object = None

    @contextlib.contextmanager
    def running(self, run: Any, pad: object) -> Iterator[None]:
        """Encloses a run of the node."""
        self._depth, self._run = required("a node").branch().depth, run
        self._runs.append(run)
        if run.node_attempt > 1:
            # LangGraph's retry starts them over.
            self._starts.clear()
        for counter in _TASKS, _GRAPHS:
            object.__setattr__(pad, counter, functools.partial(self._next, counter))
        try:
            yield
        except BaseException:
            self._run = None if self._run is run else self._run
            raise

    def is_current(self, run: Any) -> bool:
        return run is self._run

    def _next(self, counter: str) -> int:
        number = next_number.get()
        next_number.set(None)
        return next(self._counters[counter]) if number is None else number

    def start(self, name: str, callee: object, input: object) -> _Start:
        """Describes a start in the running branch."""
        branch = required("a node").branch()
        return _Start(name, callee, hash(_summary(input)), branch.places[: max(branch.depth - self._depth, 0)])

    async def draw(self, run: Any, counter: str, own: _Start, kind: object = None) -> int:
        known = self._starts[counter, enclosing_call.get(), own.name, kind]

        def free() -> list[_Start]:
            return [each for each in known if id(run) not in each.uses]

        equal = [each for each in known if each.input == own.input]
        found = max((each for each in equal if id(run) not in each.uses), key=own.likeness, default=None)
        if found is None and any(each.uses[id(run)] != own.input for each in equal):
            _refuse(f"and a call of '{own.name}' with another input has got the result of this one")
        if found is None and self._is_rerun(run):
            # The input may hold the time, unless another branch is on its way to that start.
            await await_branches(run, lambda: bool(free()))
            found = next((each for each in free() if each.places == own.places), None)
        if found is None and self._is_rerun(run):
            # The other branches whose inputs have changed take their numbers first.
            await await_branches(run, lambda: bool(free()))
            if free() and self.is_current(run):
                _refuse(f"and its call of '{own.name}' has another input and branch than an earlier one")
        if found is None:
            own.number = next(self._counters[counter])
            known.append(found := own)
        found.uses[id(run)] = own.input
        return found.number

    def _is_rerun(self, run: Any) -> bool:
        return any(each is not run for each in self._runs[:1])


def _refuse(problem: str) -> None:
    with noting():
        raise WrongState(
            f"a node runs again, {problem}; let it start its tasks and subgraphs with the same inputs, "
            "or run its branches as separate nodes"
        )


def numbers_of(run: Any) -> _Numbers:
    """Returns those of a node."""
    return local(("numbers", run.checkpoint_ns, run.task_id), _Numbers)


async def number_of_graph(graph: Any, input: object, config: Any) -> int | None:
    """Returns None outside a node."""
    if (run := run_of(config := ensure_config(config))) is None or SCRATCHPAD not in config["configurable"]:
        return None
    numbers = numbers_of(run)
    return await numbers.draw(run, _GRAPHS, numbers.start(graph.get_name(), graph, input), tuple(graph.nodes))


_call: Any = _runner._acall_impl


def _call_numbered(result: Any, task: Any, function: Any, input: object, **others: Any) -> Coroutine[Any, Any, Any]:
    if not in_workflow() or (run := run_of(ensure_config())) is None:
        plain: Coroutine[Any, Any, Any] = _call(result, task, function, input, **others)
        return plain
    numbers = numbers_of(run)
    start, was_current = numbers.start(getattr(function, "__name__", ""), function, input), numbers.is_current(run)

    async def call() -> None:
        try:
            # The graph of a run that has raised lasts until the collector frees it, which no replay repeats.
            is_live = numbers.is_current(run)
            next_number.set(await numbers.draw(run, _TASKS, start) if was_current else None)
            if not was_current or is_live != numbers.is_current(run):
                raise asyncio.CancelledError
        except WrongState as problem:
            if not result.done():
                result.set_exception(problem)
        except asyncio.CancelledError:
            result.cancel()
        else:
            await _call(result, task, function, input, **others)

    return call()


def install() -> None:
    """Sets the hook."""
    vars(_runner)["_acall_impl"] = _call_numbered
