"""The grace period in which a second cancellation or an earlier timeout waits for cleanup that has begun."""

import asyncio
import gc
import types
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any

from . import _cleanup
from . import _frames as frames
from ._calls import Call, Timer
from ._loop import Branch, _OrderedGathering, log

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
        self._timer: Timer | None = None
        self._deadline = 0.0
        self._patch: Call | None = None
        self._is_old = False

    def spared(self, tasks: list[Branch]) -> set[Branch]:
        """Returns the tasks whose cancellation would interrupt the cleanup after an earlier one."""
        spared = _unwinding(tasks)
        return spared if spared and self._applies(tasks[0]) else set()

    def hold_cancellations(self, tasks: list[Branch]) -> set[Branch]:
        """Takes over the cancellation of the spared tasks, and returns them."""
        spared = self.spared(tasks)
        for task in spared:
            task.is_spared = _is_unwinding(task)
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

    def release(self) -> bool:
        """Delivers the interruptions whose cleanup or grace period has ended. Returns false if there are none."""
        execution = self._execution
        if self._patch is None or not self._patch.done():
            return False
        is_declined = self._patch.payload != b"true"
        is_due = self._timer is not None and self._timer.number not in execution.calls
        unwinding, cleaning = _unwinding(self._tasks()), self._cleaning()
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
        if is_cut and not execution.is_replaying:
            message = "the cleanup of workflow %s (%s) has outlasted its grace period; only a shield protects the rest"
            log.warning(message, execution.info.workflow, execution.info.id)
        if self._timer is not None and (is_due or not self.held):
            self._timer.cancel()
            self._timer = None
        if self._timer is None and self.held:
            self._start_timer()
        return len(self.held) < len(pending)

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
    return not (task.has_heard or task.cleans_for or task.scope.is_shielded() or _cleanup.is_running())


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
    if task.done() or not task.cancelling():
        return False
    # A step that returns in spite of the cancellation leads into `finally` without an exception.
    if task.is_spared or (task.is_in_call and _cleanup.is_waiting(task)):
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
