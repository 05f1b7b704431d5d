"""Gives each task and subgraph of a resumed node the number that it has had, and so its own state and answers.

LangGraph numbers them by arrival. Parallel branches arrive in another order once their earlier work is finished.
"""

import collections
import contextlib
import dataclasses
import functools
import heapq
import itertools
from collections.abc import Coroutine, Iterator
from contextvars import ContextVar
from typing import Any

from langchain_core.messages import BaseMessage
from langgraph._internal._config import ensure_config
from langgraph.pregel import _runner

from .._encoding import warn
from .._equal_values import SCALARS
from .._execution import in_workflow, required
from .._failures import SDK_FOLDER
from .._loop import Branch
from ..errors import WrongState
from ._agent_runs import current_agent, noting
from ._aliases import parts_of
from ._langgraph_inputs import MANAGED
from ._langgraph_nodes import enclosing_call, has_skipped
from ._langgraph_repeats import SCRATCHPAD, run_of
from ._members import public_members
from ._outlines import is_of_application, is_opaque, outline
from ._replay import local

_TASKS, _GRAPHS = "call_counter", "subgraph_counter"
_PARTS_MAX = 1_000
#: How many parts count at each end of a container.
_EDGE = 50

#: Names a branch of a node in each of its runs: the coroutine of each asyncio task on the way, and its occurrence.
_Line = tuple[tuple[str, int], ...]

#: The number of the task or subgraph that is about to ask LangGraph's counter.
next_number: ContextVar[int | None] = ContextVar("flotilla.next_number", default=None)
_running: ContextVar["_Run | None"] = ContextVar("flotilla.numbered_run", default=None)


def _summary(input: object) -> tuple[object, ...]:
    """Stands for an input, or for the outer parts of a large one. A node that runs again draws other message IDs."""
    lines, pending, seen = list[object](), [input], set[int]()
    for value in itertools.islice(pending, _PARTS_MAX):
        parts = public_members(value) if is_opaque(value) and is_of_application(type(value)) else parts_of(value)
        if isinstance(value, BaseMessage):
            parts = dict(enumerate([value.content, *(each["args"] for each in getattr(value, "tool_calls", ()))]))
        items = [*(parts or {}).items()]
        lines.append(len(items) if items else outline(value))
        for key, item in items[:_EDGE] + items[max(_EDGE, len(items) - _EDGE) :]:
            if key not in MANAGED and type(item) in SCALARS:
                lines.append((key, item if isinstance(item, str) else repr(item)))
            elif key not in MANAGED and id(item) not in seen:
                seen.add(id(item))
                pending.append(item)
    return tuple(lines)


@dataclasses.dataclass(eq=False)
class _Start:
    """That of a task or a subgraph."""

    callee: object
    input: int
    #: The hashes of the first single values in the input.
    values: frozenset[int]
    line: _Line
    #: The inline tool around it.
    call: object
    attempt: int
    number: int = 0
    #: The input that was passed for it, by the number of the node's resumptions.
    uses: dict[int, int] = dataclasses.field(default_factory=dict)

    def likeness(self, other: "_Start") -> tuple[int, ...]:
        return self.callee is other.callee, self.line == other.line, self.attempt == other.attempt, -other.number


class _Node:
    def __init__(self) -> None:
        self.counters = collections.defaultdict[str, Iterator[int]](itertools.count)
        #: By counter, name and the nodes of a graph. Each list is in the order of the numbers.
        self.starts = collections.defaultdict[object, list[_Start]](list)
        #: A retry is none. It starts the tasks and subgraphs over, as in LangGraph.
        self.resumptions = -1

    def next(self, counter: str) -> int:
        number = next_number.get()
        next_number.set(None)
        return next(self.counters[counter]) if number is None else number


class _Run:
    """One run of a node. `gather` can leave its branches going during the next."""

    def __init__(self, node: _Node, info: Any) -> None:
        self._node, self.info, self._resumptions, self.agent = node, info, node.resumptions, current_agent()
        self._lines: dict[int, _Line] = {}
        self._children = collections.Counter[tuple[int, str]]()
        #: The highest number that each branch has drawn from each counter.
        self._latest: dict[tuple[str, _Line], int] = {}
        self._has_changed_inputs = False

    def note_task(self, parent: Branch, child: Branch) -> None:
        """Leaves out the tasks that wrap a call, because a stream and a remembered call have others."""
        line, code = self._lines.get(parent.number, ()), getattr(child.get_coro(), "cr_code", None)
        if code is not None and not code.co_filename.startswith(SDK_FOLDER):
            occurrence = self._children[parent.number, code.co_qualname]
            self._children[parent.number, code.co_qualname] += 1
            is_wrapper = not occurrence and "-packages/lang" in code.co_filename
            line += () if is_wrapper else ((code.co_qualname, occurrence),)
        if line:
            self._lines[child.number] = line

    def draw(self, counter: str, name: str, callee: object, input: object, nodes: object = None) -> int:
        line = self._lines.get(required("a node").branch().number, ())
        summary = _summary(input)
        own = _Start(
            callee,
            hash(summary),
            frozenset(map(hash, summary[:_EDGE])),
            line,
            enclosing_call.get(),
            self.info.node_attempt,
        )
        known = self._node.starts[counter, name, nodes]
        found = self._earlier(own, known, name, self._latest.get((counter, line), -1)) if self._resumptions else None
        if found is None:
            own.number = next(self._node.counters[counter])
            known.append(found := own)
        else:
            self._latest[counter, line] = max(found.number, self._latest.get((counter, line), -1))
        found.uses[self._resumptions] = own.input
        return found.number

    def _earlier(self, own: _Start, known: list[_Start], name: str, latest: int) -> _Start | None:
        def is_free(start: _Start) -> bool:
            return self._resumptions not in start.uses and not has_skipped(self.info, start.call)

        # The arguments of an inline tool may have changed.
        equal = [each for each in known if each.input == own.input and (each.call == own.call or each.line == own.line)]
        if found := max(filter(is_free, equal), key=own.likeness, default=None):
            return found
        if any(each.uses.get(self._resumptions, own.input) != own.input for each in equal):
            with noting():
                raise WrongState(
                    f"a node runs again, and a call of '{name}' with another input has got the result of this one; "
                    "let it start its tasks and subgraphs with the same inputs"
                )
        # The input may hold the time.
        found = next((each for each in known if each.line == own.line and each.number > latest and is_free(each)), None)
        if (found or self._has_changed_inputs) and any(each.line != known[0].line for each in known):
            # Workers that share a queue take other items this time.
            first, second = heapq.nlargest(2, known, key=lambda each: len(each.values & own.values))
            found = (
                first if len(first.values & own.values) > len(second.values & own.values) and is_free(first) else found
            )
        if found is not None:
            self._has_changed_inputs = True
            warn(
                f"a node resumes, and continues its earlier call of '{name}' with another input; "
                "that suits a time or a random value, but skips the work for another item"
            )
        return found


def _note_task(parent: Branch, child: Branch) -> None:
    if (run := _running.get()) is not None:
        run.note_task(parent, child)


@contextlib.contextmanager
def numbering_of(config: Any) -> Iterator[None]:
    """Encloses a run of a node."""
    info, outer = run_of(config), _running.get()
    node = local(("numbers", info.checkpoint_ns, info.task_id), _Node)
    node.resumptions += info.node_attempt == 1
    for counter in _TASKS, _GRAPHS:
        object.__setattr__(config["configurable"][SCRATCHPAD], counter, functools.partial(node.next, counter))
    required("a node").observe_task = _note_task
    _running.set(_Run(node, info))
    try:
        yield
    finally:
        _running.set(outer)


def _run_for(config: Any) -> _Run | None:
    """A graph with a thread of its own is no part of the node around it."""
    run, config = _running.get(), ensure_config(config)
    info = run_of(config) if SCRATCHPAD in config["configurable"] else None
    return run if run is not None and info is not None and info.task_id == run.info.task_id else None


def number_of_graph(graph: Any, input: object, config: Any) -> int | None:
    """Returns None outside a node."""
    run = _run_for(config)
    return run.draw(_GRAPHS, graph.get_name(), graph, input, tuple(graph.nodes)) if run else None


_call: Any = _runner._acall_impl


def _call_numbered(result: Any, task: Any, function: Any, input: object, **others: Any) -> Coroutine[Any, Any, None]:
    run = _run_for(None) if in_workflow() else None
    number = run.draw(_TASKS, getattr(function, "__name__", ""), function, input) if run else None

    async def call() -> None:
        # The runner of a graph that has ended lasts until the collector frees it, which no replay repeats.
        if run and ((run.agent and run.agent.is_ending) or others["futures"]() is None):
            result.cancel()
        else:
            next_number.set(number)
            await _call(result, task, function, input, **others)

    return call()


def install() -> None:
    """Sets the hook."""
    vars(_runner)["_acall_impl"] = _call_numbered
