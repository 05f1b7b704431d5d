"""The grace period in which a second cancellation or an earlier timeout waits for cleanup that has begun."""

import asyncio
import gc
import types
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any

from . import _cleanup, _failures
from . import _frames as frames
from ._calls import Call, Timer
from ._decoding import parse
from ._encoding import duration, encode
from ._loop import Branch, _OrderedGathering, log
from .errors import RunCancelled

if TYPE_CHECKING:
    from ._execution import Execution

# The length matches the default grace period after a run's timeout.
_SECONDS = 60
# The timer and the patch share this name. Histories from before the patch interrupted the cleanup at once.
_NAME = "flotilla.cleanup-grace"


class Grace:
    """Holds back interruptions. One durable timer is open while it holds any."""

    def __init__(self, execution: "Execution") -> None:
        self._execution = execution
        #: The deadlines of tasks to cancel, of expired timeouts, and of the gathers inside those. The oldest is first.
        self.held: list[tuple[float, Branch | Timer | _OrderedGathering]] = []
        #: The deadlines of the held tasks. They outlast a handler's failure, which cancels the timer.
        self._ends: dict[Branch | None, float] = {}
        self._timer: Timer | None = None
        self._deadline = 0.0
        self._patch: Call | None = None
        self._is_old = False

    def spared(self, tasks: list[Branch]) -> set[Branch]:
        """Marks and returns the tasks whose cancellation would interrupt the cleanup after an earlier one."""
        spared = _unwinding(tasks)
        if spared and not self._applies(tasks[0]):
            spared = set()
        _mark(tasks, spared)
        return spared

    def hold_cancellations(self, tasks: list[Branch]) -> set[Branch]:
        """Takes over the cancellation of the spared tasks, and returns them."""
        spared = self.spared(tasks)
        for task in spared:
            self._ends.setdefault(task, self._execution.time() + _SECONDS)
        self._hold(task for task in tasks if task in spared)
        return spared

    def hold_timeout(self, timer: Timer) -> bool:
        """Takes over an expired timeout if it would interrupt cleanup."""
        task = timer.branch
        if task is None or task not in self._cleaning() or not self._applies(task):
            return False
        # A gather raises when its first task has cleaned up. The others would then be left without a limit.
        self._hold([*self._gathers_under(task), timer])
        return True

    def needs_timeout_of(self, task: Branch) -> bool:
        """Whether a task is in `wait_for` of Python 3.11, whose timeout alone can end another's blocked cleanup."""
        if not any(each.cr_code.co_name == "wait_for" for each in _coroutines(task)):
            return False
        calls = (*self._execution.calls.values(), *(each for _, each in self.held))
        has_limit = any(
            isinstance(each, Timer) and each.can_wait and each._args == (task.plain_wait,) for each in calls
        )
        return has_limit and task in self._cleaning() and self._applies(task)

    def repeat_wait(self, call: Call | Timer, failure: bytes) -> bool:
        """Continues a wait of spared cleanup for its remaining time, if the run's cancellation has ended it."""
        execution, task = self._execution, call.branch
        if task is None or task.has_heard or task.owed or not self._time_left(task):
            return False
        if parse(failure)["code"] != RunCancelled.code:
            return False
        if isinstance(call, Timer):
            if call.sleeper is None or call.sleeper.done():
                return False
            kind, name, members = frames.SLEEP, "sleep", {"duration": duration(max(0, call.when() - execution.time()))}
        else:
            kind, options, start = call.request
            if not kind or not call.is_cancellable:
                return False
            name, members = call.label, parse(options or b"{}")
            for key in ("duration", "timeout"):
                if length := members.get(key):
                    left = int(length.removesuffix("ms")) / 1e3 - (execution.nanoseconds - start) / 1e9
                    members[key] = duration(max(0, left))
            if call.look is not None:
                execution.conditions[call.number] = call.look
        # A task that counts as cancelled leaves the run's cancellation to the next call of those that await it.
        task.has_heard = task.was_cancelled = True
        execution.calls[call.number] = call
        execution.post(kind, call.number, task.scope.nearest().number, frames.HEARD, name, encode(members))
        return True

    async def wait_for_child(self, call: Call) -> bool:
        """Repeats a spared `child.cancel()` that a handler's failure has ended. Returns whether the child has ended."""
        # That module depends on this one.
        from ._shield import shield

        kind, options, _ = call.request
        left = self._time_left(call.branch)
        if kind != frames.CANCEL_CHILD or not left or parse(call.payload)["code"] != _failures.BRANCH_CANCELLED:
            return False

        async def wait() -> bool:
            try:
                async with asyncio.timeout(left):
                    await self._execution.call(kind, "", options).reply()
            except TimeoutError:
                self._warn()
                return False
            return True

        return await shield(wait())

    def _time_left(self, task: Branch) -> float:
        end = self._ends.get(task) or self._ends.get(task.cleans_for, 0)
        return 0 if task.scope.is_shielded() else max(0, end - self._execution.time())

    def release(self) -> bool:
        """Delivers the interruptions whose cleanup or grace period has ended. Returns false if there are none."""
        execution = self._execution
        if self._patch is None or not self._patch.done():
            return False
        is_declined = self._patch.payload != b"true"
        is_due = self._timer is not None and self._timer.number not in execution.calls
        unwinding, cleaning = _unwinding(self._tasks()), self._cleaning()
        _mark(self._tasks(), unwinding)
        pending, self.held = [entry for entry in self.held if _is_pending(entry[1])], []
        is_cut = False
        for deadline, each in pending:
            if is_declined:
                is_busy = False
            elif isinstance(each, Timer):
                is_busy = each.branch in cleaning
            else:
                is_busy = each in unwinding or not isinstance(each, Branch)
            if is_busy and not (is_due and deadline <= self._deadline):
                self.held.append((deadline, each))
            elif _interrupt(each) and is_busy:
                is_cut = True
        if not execution.is_abandoned:
            self._ends = {task: self._ends[task] for task in self._tasks()}
            if is_cut:
                self._warn()
        if self._timer is not None and (is_due or not self.held):
            self._timer.cancel()
            self._timer = None
        if self._timer is None and self.held:
            self._start_timer()
        return len(self.held) < len(pending)

    def _warn(self) -> None:
        if not (execution := self._execution).is_replaying:
            message = "the cleanup of workflow %s (%s) has outlasted its grace period; only a shield protects the rest"
            log.warning(message, execution.info.workflow, execution.info.id)

    def _start_timer(self) -> None:
        execution, self._deadline = self._execution, self.held[0][0]
        usual, execution.timer_name = execution.timer_name, _NAME
        self._timer = execution.call_later(max(0, self._deadline - execution.time()), lambda: None)
        self._timer.is_of_user, execution.timer_name = False, usual

    def _hold(self, interruptions: Iterable[Branch | Timer | _OrderedGathering]) -> None:
        self.held += [(self._execution.time() + _SECONDS, each) for each in interruptions]

    def _tasks(self) -> list[Branch]:
        return [each for _, each in self.held if isinstance(each, Branch)]

    def _cleaning(self) -> set[Branch]:
        """Returns the tasks whose earlier timeouts wait."""
        cancelled = {task for task in self._tasks() if task.is_spared}
        return cancelled | self._execution.cleaning_tasks() if self._execution.has_heard else cancelled

    def _gathers_under(self, task: Branch) -> list[_OrderedGathering]:
        """Returns the gathers that a task waits for, also through a group, a map or `wait_for`."""
        tasks = {task}
        for each in self._execution.branches.values():
            if not each.scope.is_shielded() and tasks & {each.caller, *(watcher for _, watcher in each._watchers)}:
                tasks.add(each)
        return [each for each in _awaited(sorted(tasks, key=hash)) if isinstance(each, _OrderedGathering)]

    def _applies(self, task: Branch) -> bool:
        execution = self._execution
        # A handler's failure cancels the scope of the timer, and shields the steps of cleanup.
        if self._is_old or execution.is_over or execution.is_abandoned:
            return False
        if self._patch is None:
            # A wait for the answer would reorder the tasks of an old history, so its replay does not ask.
            if _NAME not in (execution.patches or ()) and (execution.is_replaying or not execution.is_upgraded):
                self._is_old = True
                return False
            number = execution.last_number = execution.last_number + 1
            self._patch = execution.calls[number] = Call(execution, number, task)
            execution.post(frames.PATCHED, number, name=_NAME)
        return not self._patch.done() or self._patch.payload == b"true"


def can_wait(callback: object, task: Branch) -> bool:
    """Whether the running task sets a timeout of asyncio or anyio, and does so outside cleanup."""
    if getattr(callback, "__qualname__", "") not in ("Timeout._on_timeout", "_release_waiter", "CancelScope._timeout"):
        return False
    if task.has_heard or task.cleans_for or task.scope.is_shielded():
        return False
    return not (_cleanup.is_running() or _cleanup.handles_cancellation())


def deadline_around(task: Branch) -> float | None:
    """Returns the first one of the calls of `wait_for` around a task. On Python 3.11, a cancelled one ignores it."""
    frames = (each.cr_frame for waiter in task.waiters() for each in _coroutines(waiter))
    timers = [each.f_locals.get("timeout_handle") for each in frames if each and each.f_code.co_name == "wait_for"]
    return min((each.when() for each in timers if isinstance(each, Timer)), default=None)


def _coroutines(task: Branch) -> Iterable["types.CoroutineType[Any, Any, Any]"]:
    waiting: object = task.get_coro()
    while isinstance(waiting, types.CoroutineType):
        yield waiting
        waiting = waiting.cr_await


def _awaited(futures: Iterable[Any]) -> list[Any]:
    """Returns these tasks or gathers, and those that their cancellation would spread to at once."""
    pending, found = list(futures), {}
    for each in pending:
        if isinstance(each, Branch | _OrderedGathering) and id(each) not in found:
            found[id(each)] = each
            pending += [getattr(each, "_fut_waiter", None)] if isinstance(each, Branch) else each._children
    return list(found.values())


def _is_unwinding(task: Branch) -> bool:
    if task.done() or not (task.cancelling() or task.has_left_cleanup):
        return False
    # A step that returns in spite of the cancellation leads into `finally` without an exception.
    if (task.is_spared or task.is_in_call) and _cleanup.is_waiting(task):
        return True
    for coroutine in _coroutines(task):
        # Only the collector shows the exception that a suspended coroutine handles, as the last of its references.
        problem = gc.get_referents(coroutine)[-1]
        chain = (problem, problem.__context__) if isinstance(problem, BaseException) else ()
        if any(isinstance(each, asyncio.CancelledError) for each in chain):
            return True
    return False


def _unwinding(tasks: list[Branch]) -> set[Branch]:
    """Returns those of the tasks that clean up after a cancellation, work for such cleanup or wait for it."""
    own = {each for each in _awaited(tasks) if isinstance(each, Branch) and _is_unwinding(each)}
    if not own:
        return own
    needed = set(_awaited([*own, *(task for task in tasks if task.cleans_for in own)]))
    return {task for task in tasks if not task.done() and not needed.isdisjoint(_awaited([task]))}


def _mark(tasks: list[Branch], spared: set[Branch]) -> None:
    """Sets `is_spared`, except for the helpers of cleanup, whose own code is no cleanup."""
    for task in tasks:
        task.is_spared = task in spared and any(_is_unwinding(t) for t in _awaited([task]) if isinstance(t, Branch))


def _is_pending(held: Branch | Timer | _OrderedGathering) -> bool:
    if isinstance(held, Timer):
        return not held.cancelled()
    return not all(each.done() for each in _awaited([held]))


def _interrupt(held: Branch | Timer | _OrderedGathering) -> bool:
    """Returns false for a gather that is still open, because its timeout cancels that."""
    if isinstance(held, Timer):
        held.expire()
    elif isinstance(held, Branch):
        held.is_spared = False
        held.cancel()
    elif held.done():
        for child in held._children:
            child.cancel()
    else:
        return False
    return True
