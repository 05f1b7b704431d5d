"""Remembers the calls of a node, because LangGraph runs a whole node again after an interrupt or for a retry."""

import asyncio
import bisect
import collections
import dataclasses
import itertools
import sys
from collections.abc import Awaitable, Callable
from contextvars import ContextVar
from typing import Any

from langgraph.errors import GraphBubbleUp

from .._calls import Call
from .._encoding import warn
from .._execution import in_workflow, required
from ..errors import WrongState
from ._agent_runs import interrupted, noting, proceed, started_tools
from ._aliases import copied
from ._calls import refuse
from ._langgraph_answers import answers_of
from ._langgraph_order import Position, Progress, refuse_equal, warn_of_mixed, warn_of_resumed, warn_of_undone
from ._langgraph_repeats import SCRATCHPAD, failed_tasks, interrupted_tasks, node_of, run_of, running_node
from ._langgraph_surroundings import Surroundings
from ._replay import YIELDS_MAX, count, local

#: A call's enclosing inline tool, kind and identity, and then its occurrence.
_Slot = tuple[tuple[Any, str, str], int]

#: The enclosing inline tool. Its calls are counted apart, since they are skipped with it.
enclosing_call: ContextVar[object] = ContextVar("flotilla.parent", default=None)
#: Whether an enclosing node has an idle timeout, which would take a long step for a stall.
has_idle_timeout = ContextVar("flotilla.has_idle_timeout", default=False)


@dataclasses.dataclass
class _Call:
    task: asyncio.Task[Any]
    #: The places of the calling task, which tell equal calls of parallel branches apart.
    places: tuple[int, ...]
    #: A digest of what its key leaves out: a request's system prompt and model, or a tool's injected data.
    detail: str
    is_tool: bool
    #: The task of a tool that has started.
    started: list[asyncio.Task[Any]]
    #: The number of the node's run that has made the call.
    run_number: int
    #: The name of the tool, if it is at most once.
    unrepeatable: str
    #: That of a tool's call without an ID.
    position: Position | None
    #: Whether it repeats with its node, as in LangGraph.
    restarts: bool
    #: Precedes that.
    on_restart: Callable[[], None]
    surroundings: Surroundings | None
    #: Whether a fallback or a second try has made up for the call's failure.
    is_handled: bool = False
    #: Whether the node has made a tool call after it that does not repeat.
    precedes_tool: bool = False
    #: Whether a call that does not repeat has followed it, and may depend on its result.
    precedes_kept: bool = False
    #: Whether such a call has failed or interrupted after it. A retry repeats that call, and a resume remembers it.
    precedes_failure: bool = False
    #: The latest run of the node that has made a call with the same key and another detail.
    bypassed_in: object = None
    #: The number of calls that had ended before it.
    rank: int | None = None
    _unchanged: tuple[Any, ...] = ()

    def note_end(self, _: object) -> None:
        if in_workflow():
            self.rank = count("ended calls")

    async def result(self) -> Any:
        """Later runs of the node get a tool's result as it was before the first run changed it."""
        value = await self.task
        if self._unchanged:
            return copied(self._unchanged[0], {})
        if self.is_tool:
            self._unchanged = (copied(value, {}),)
        return value

    @property
    def has_failed(self) -> bool:
        return self.task.done() and (self.task.cancelled() or self.task.exception() is not None)

    @property
    def may_have_worked(self) -> bool:
        return bool(self.started) and (self.task.cancelled() or not self.has_failed)

    @property
    def has_finished_unseen(self) -> bool:
        """Whether a tool has ended after LangGraph had cancelled its node."""
        return self.task.cancelled() and any(each.done() and not each.cancelled() for each in self.started[:1])

    @property
    def was_stopped(self) -> bool:
        return self.task.cancelled() or isinstance(self.task.exception(), GraphBubbleUp)


class _Remembered:
    """Ends remembered calls in their first order, because LangGraph numbers a node's own interrupts by arrival."""

    def __init__(self) -> None:
        self._loop = required("a node")
        self._waiting: list[tuple[int, asyncio.Future[None]]] = []

    def turn(self, rank: int) -> asyncio.Future[None]:
        if not self._waiting:
            self._loop.call_soon(self._release, 0)
        bisect.insort(self._waiting, (rank, future := self._loop.create_future()), key=lambda each: each[0])
        return future

    def _release(self, yields: int) -> None:
        """Waits until every branch has reached its next call."""
        if not self._loop._ready or yields == YIELDS_MAX:
            future, yields = self._waiting.pop(0)[1], 0
            if not future.done():
                future.set_result(None)
        if self._waiting:
            self._loop.call_soon(self._release, yields + 1)


class _Node:
    def __init__(self) -> None:
        #: An inline tool of an earlier run may still make calls.
        self._runs: list[tuple[object, dict[object, set[int]]]] = []
        self.calls: dict[_Slot, _Call] = {}
        #: The model requests that neither a tool's result nor an interrupt has followed.
        self.unused: list[_Slot] = []
        #: Of the branches that have called tools directly, by the number of a run and their places.
        self.progress = collections.defaultdict[int, dict[tuple[int, ...], Progress]](dict)
        #: Whether it keeps the result of an ordinary tool's direct call.
        self._has_old_results = False

    def taken(self, run: Any) -> dict[object, set[int]]:
        """Returns a run's occurrences of each call. LangGraph makes a new `ExecutionInfo` whenever it starts a node."""
        for known, taken in self._runs:
            if known is run:
                return taken
        # Another answer would repeat a tool that is still running, or that has finished unseen.
        is_used = any(not each.task.done() or each.has_finished_unseen for each in self.calls.values() if each.is_tool)
        self._forget_direct_calls(is_retry := run.node_attempt > 1 or run.task_id in failed_tasks())
        if is_retry:
            # The node may have failed because of these answers.
            for slot in () if is_used else self.unused:
                self.calls.pop(slot, None)
        self.unused.clear()
        self._runs.append((run, taken := collections.defaultdict[object, set[int]](set)))
        return taken

    def _forget_direct_calls(self, is_retry: bool) -> None:
        """Drops those of the latest run. A result may have aged, and a failed run may have undone an effect."""
        ended = [each for each in self.calls.values() if each.task.done()]
        finished = [each for each in ended if each.restarts and not each.has_failed]
        for each in finished:
            each.precedes_kept |= each.precedes_failure and not is_retry
        kept = [each.position.tool for each in finished if each.position and each.precedes_kept]
        # An old result, such as a list of open orders, would lead the node to calls that it has finished.
        self._has_old_results |= bool(kept)
        for each in finished:
            each.precedes_kept |= self._has_old_results and not is_retry
            each.restarts = not each.precedes_kept
            if each.position and not is_retry:
                warn_of_resumed(each.position.tool, each.precedes_kept)
            elif each.position and each.restarts and kept:
                warn_of_mixed(kept[0], each.position.tool)
        if is_retry:
            warn_of_undone([(each.position, each.has_failed, each.restarts) for each in ended if each.position])
        for slot, each in [*self.calls.items()]:
            if each.restarts and each.run_number == len(self._runs) - 1 and each.task.done():
                each.is_handled &= self._has_old_results and not is_retry
                if not each.has_failed:
                    each.on_restart()
                    del self.calls[slot]

    def occurrence(self, run: Any, key: tuple[Any, str, str], places: tuple[int, ...], detail: str) -> int:
        """Prefers the call of the same branch, because remembered results change the order of the branches."""

        def likeness(index: int) -> int:
            pairs = zip(self.calls[key, index].places, places, strict=False)
            return len([*itertools.takewhile(lambda pair: pair[0] == pair[1], pairs)])

        taken = self.taken(run)[key]
        known = sorted(index for other, index in self.calls if other == key and index not in taken)
        if equal := [index for index in known if self.calls[key, index].detail == detail]:
            return max(equal, key=likeness)
        for index in known:
            self.calls[key, index].bypassed_in = run
        return next(index for index in itertools.count() if index not in taken and (key, index) not in self.calls)

    def number_of(self, run: Any) -> int:
        return next(number for number, (known, _) in enumerate(self._runs) if known is run)

    def _is_reached(self, run: Any, slot: _Slot) -> bool:
        """Whether a run has made a call again, or has got the remembered result of an inline tool around it."""
        (key, index), parent = slot, self.calls.get(slot[0][0])
        if index in self.taken(run)[key]:
            return True
        return parent is not None and parent.run_number < self.number_of(run) and self._is_reached(run, key[0])

    def _risk(self, run: Any, unrepeatable: str) -> str | None:
        for slot, each in self.calls.items():
            is_bypassed = each.bypassed_in is run and slot[1] not in self.taken(run)[slot[0]]
            if is_bypassed and (each.is_tool or each.precedes_tool) and not each.has_failed:
                return (
                    "with another system prompt, model, injected argument or captured variable, "
                    "which could repeat its tool calls; build those in an earlier node, "
                    "or pass a customer as an argument"
                )
            is_earlier = each.unrepeatable == unrepeatable != "" and each.run_number < self.number_of(run)
            has_run = each.may_have_worked or (each.started and run.node_attempt > 1)
            if is_earlier and has_run and not self._is_reached(run, slot):
                return (
                    f"without its earlier call of at-most-once tool '{unrepeatable}', which a new call could repeat; "
                    "keep that call and its messages the same, or make it in a node of its own"
                )
        return None

    def check_end(self, run: Any) -> None:
        """Refuses the end of a run that has got the results of some equal calls, and has left out others."""
        taken, number = self.taken(run), self.number_of(run)
        earlier = {slot: each for slot, each in self.calls.items() if each.position and each.run_number < number}
        reused = {(key, each.detail): each for (key, index), each in earlier.items() if index in taken[key]}
        for (key, index), each in earlier.items():
            equal = reused.get((key, each.detail)) if index not in taken[key] else None
            # A later run may have needed fewer tries.
            if each.position and equal and not (each.has_failed and each.run_number < equal.run_number):
                refuse_equal(each.position.tool)

    async def check_new_tool(self, run: Any, unrepeatable: str) -> None:
        """Refuses a tool call that may stand for an earlier one, because that or a call before it has changed."""
        while self._risk(run, unrepeatable):
            # Another branch may still make the earlier call, even after steps of its own.
            await local("remembered calls", _Remembered).turn(sys.maxsize)
            if (risk := self._risk(run, unrepeatable)) is None:
                return
            if not (steps := _open_steps(run)):
                raise WrongState(f"a node runs again {risk}")
            await asyncio.wait(steps, return_when=asyncio.FIRST_COMPLETED)

    def has_skipped(self, run: Any, slot: _Slot) -> bool:
        call = self.calls.get(slot)
        return call is not None and self._is_reached(run, slot) and call.run_number < self.number_of(run)


def _node_of(run: Any) -> _Node:
    return local(("node", run.checkpoint_ns, run.task_id), _Node)


def has_skipped(run: Any, call: Any) -> bool:
    """Whether a run of a node has got the remembered result of an `enclosing_call`."""
    return call is not None and _node_of(run).has_skipped(run, call)


def _is_rerun(run: Any) -> bool:
    return bool(run.node_attempt > 1 or run.task_id in interrupted_tasks() or run.task_id in failed_tasks())


def note_start(run: Any) -> None:
    """Precedes a run of a node, which may end before its first call."""
    if _is_rerun(run):
        _node_of(run).taken(run)


def check_end(run: Any) -> None:
    """Follows a run of a node that has returned."""
    if _is_rerun(run):
        _node_of(run).check_end(run)


def _open_steps(run: Any) -> list[Call]:
    """Returns the steps that a run of a node waits for."""
    execution = required("a node")
    return [
        call
        for number, step in execution.invocations.items()
        if isinstance(call := execution.calls.get(number), Call)
        and not call.done()
        and (config := step.context.get(running_node)) is not None
        and run_of(config) is run
    ]


def refuse_idle_timeout() -> None:
    """Precedes a step whose tokens or heartbeats would keep its node alive outside a workflow."""
    if has_idle_timeout.get():
        refuse("a node's idle_timeout cannot see a step's progress; use run_timeout, or the timeouts of flotilla.Retry")


async def once(
    config: Any,
    kind: str,
    identity: str,
    start: Callable[[], Awaitable[Any]],
    repeats_failure: bool = True,
    detail: str = "",
    name: str = "",
    is_direct: bool = False,
    restarts: bool = False,
    on_restart: Callable[[], None] = lambda: None,
    surroundings: Surroundings | None = None,
) -> Any:
    """Calls `start`, unless an earlier run of the node has made this occurrence of the call."""
    proceed()
    if kind in ("model", "tool"):
        refuse_idle_timeout()
    run = run_of(config := node_of(config))
    if run is None or SCRATCHPAD not in config["configurable"]:
        return await start()
    node = _node_of(run)
    key, branch = (enclosing_call.get(), kind, identity), required("a node").branch()
    slot = key, node.occurrence(run, key, branch.places, detail)
    failed = [each for index in range(slot[1]) if (each := node.calls.get((key, index))) and each.has_failed]
    failed = [each for each in failed if kind == "model" or each.detail == detail]
    node.taken(run)[key].add(slot[1])
    branches = node.progress[node.number_of(run)]
    progress = branches.setdefault(branch.places, Progress()) if is_direct else Progress()
    position = progress.advance(name, answers_of(run.task_id).passed_by(branch.places)) if is_direct else None
    started: list[asyncio.Task[Any]] = []

    async def call() -> Any:
        def keep_earlier() -> None:
            node.unused.clear()
            for each in earlier:
                each.precedes_kept = True

        enclosing_call.set(slot)
        started_tools.set(started)
        is_kept = kind not in ("model", "defaults") and not restarts
        earlier = [each for each in node.calls.values() if each.restarts and each.task.done()] if is_kept else []
        with answers_of(run.task_id).asking_as(slot):
            try:
                result = await start()
            except Exception:
                for each in earlier:
                    each.precedes_failure = True
                raise
            finally:
                # Another answer would repeat an at-most-once tool, even one that has failed.
                if started and not repeats_failure:
                    keep_earlier()
        for each in failed:
            each.is_handled = not each.task.cancelled()
        if is_kept:
            keep_earlier()
        return result

    known, unrepeatable = node.calls.get(slot), "" if repeats_failure else name
    if known and known.task.cancelled() and known.started and not known.started[0].done():
        # A `def` tool outlasts its interruption, and its result counts.
        if not known.started[0].cancelling():
            known.started[0].cancel()
        await asyncio.wait(known.started[:1])
    if known and known.has_finished_unseen:
        known.task = known.started[0]
    elif known and known.task.cancelled() and not repeats_failure:
        with noting():
            if known.started:
                raise interrupted(name)
        known = None
    if known is None and kind == "tool":
        with noting():
            await node.check_new_tool(run, unrepeatable)
    for (other, index), each in node.calls.items() if kind == "tool" and not restarts else ():
        each.precedes_tool |= index in node.taken(run)[other]
    if known and known.has_failed and not known.was_stopped and run.node_attempt == 1 and not restarts:
        # The answer to an interrupt is no retry.
        repeats_failure = repeats_failure and run.task_id not in interrupted_tasks()
    if known is None or (repeats_failure and known.has_failed and not known.is_handled):
        if position:
            position = progress.note_new(position, known.position if known else None)
        known = node.calls[slot] = _Call(
            asyncio.create_task(call()),
            branch.places,
            detail,
            kind == "tool",
            started,
            node.number_of(run),
            unrepeatable,
            position,
            restarts,
            on_restart,
            surroundings,
        )
        known.task.add_done_callback(known.note_end)
        # The next run lacks this task, and must have the same places.
        branch.children -= 1
        if kind == "model":
            node.unused.append(slot)
    else:
        if kind == "tool" and known.has_failed and not known.was_stopped and run.task_id in interrupted_tasks():
            warn(f"a resumed node gets the earlier error of tool '{name}'; to try again, call it after the interrupt")
        if surroundings and known.surroundings:
            surroundings.warn_of_changes(known.surroundings)
        if position and known.position:
            progress.check(position, known.position, len(branches) == len(node.progress[known.run_number]) == 1)
        if known.rank is not None:
            await local("remembered calls", _Remembered).turn(known.rank)
    return await known.result()
