"""The threads that run plain `def` steps and tools."""

import contextlib
import queue
import threading
import weakref
from collections import deque
from collections.abc import Callable
from typing import Any, Protocol

from . import _django, _peewee, _sqlalchemy
from ._daemons import StepThread
from ._loop import log

#: Further abandoned threads keep their slots.
ABANDONED_MAX = 512
_POLL_SECONDS = 0.25

_Inbox = queue.SimpleQueue[Callable[[], None] | None]


class Job(Protocol):
    """What a thread runs. Only `run` is called on that thread."""

    #: The number of the execution that it belongs to.
    owner: int
    is_answered: bool

    def run(self) -> None:
        """Must not raise, and must have the loop call `Threads.job_ended`."""

    def set_queued(self, is_queued: bool) -> None:
        """It has to wait for a slot, or has got one."""

    def decline(self) -> bool:
        """Returns whether it has been left to another process, because this one is closing."""

    def raised(self, problem: BaseException) -> None:
        """No thread can be started."""


class Threads:
    """A pool of daemon threads. With `ThreadPoolExecutor`, a step that hangs would keep the process from exiting.

    A thread serves one execution only, so that no thread-local value passes from one run to another.
    """

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._busy: dict[Job, _Inbox] = {}
        self._abandoned: dict[Job, _Inbox] = {}
        #: By owner, with the least recently used one first.
        self._idle: dict[int, list[_Inbox]] = {}
        self._idle_count = 0
        self._waiting: deque[Job] = deque()
        self._is_paused = False

    def submit(self, job: Job) -> None:
        """Runs a job now, or when a slot is free."""
        if len(self._busy) < self._limit:
            self._start(job)
        elif not job.decline():
            self._waiting.append(job)
            job.set_queued(True)

    def _start(self, job: Job) -> None:
        inbox = self._take_idle(job.owner)
        if inbox is None:
            if self._idle and len(self._busy) + self._idle_count >= self._limit:
                self.retire(next(iter(self._idle)))
            inbox = queue.SimpleQueue()
            try:
                StepThread(target=_work, args=(inbox,), name="flotilla-step", daemon=True).start()
            except RuntimeError as problem:
                # The system has no thread left, or the interpreter is exiting.
                if not self._busy:
                    return job.raised(problem)
                self._waiting.appendleft(job)
                return job.set_queued(True)
        self._busy[job] = inbox
        inbox.put(job.run)

    def _take_idle(self, owner: int) -> _Inbox | None:
        if not (idle := self._idle.pop(owner, None)):
            return None
        inbox, self._idle_count = idle.pop(), self._idle_count - 1
        if idle:
            self._idle[owner] = idle
        return inbox

    def job_ended(self, job: Job, is_owner_alive: bool) -> None:
        """Notes that a thread is free again."""
        inbox = self._busy.pop(job, None) or self._abandoned.pop(job, None)
        if inbox is not None and is_owner_alive and not job.is_answered:
            self._idle.setdefault(job.owner, []).append(inbox)
            self._idle_count += 1
        elif inbox is not None:
            inbox.put(None)
        self._fill()

    def runs(self, job: Job) -> bool:
        """Whether a thread has the job."""
        return job in self._busy or job in self._abandoned

    def abandon(self, job: Job) -> None:
        """Frees the slot of a job that nothing waits for any more."""
        if job not in self._busy or len(self._abandoned) >= ABANDONED_MAX:
            return
        self._abandoned[job] = self._busy.pop(job)
        if len(self._abandoned) == ABANDONED_MAX:
            log.error(
                "%d threads of steps that timed out are still running, and further ones take the slots of other steps; "
                "give the calls in those steps timeouts of their own, and restart the process",
                ABANDONED_MAX,
            )
        self._fill()

    def _fill(self) -> None:
        while self._waiting and not self._is_paused and len(self._busy) < self._limit:
            if (job := self._waiting.popleft()).is_answered:
                continue
            job.set_queued(False)
            self._start(job)
            if self._waiting and self._waiting[0] is job:
                break

    def set_paused(self, is_paused: bool) -> None:
        """While it is paused, waiting jobs do not take free slots."""
        self._is_paused = is_paused
        self._fill()

    def decline_waiting(self) -> None:
        """Lets the runs of waiting jobs move at once."""
        self._waiting = deque(job for job in self._waiting if not job.decline())

    def retire(self, owner: int) -> None:
        """Ends the idle threads of an execution."""
        for inbox in self._idle.pop(owner, ()):
            self._idle_count -= 1
            inbox.put(None)

    def close(self) -> None:
        """Ends each thread after its current job."""
        self._waiting.clear()
        for owner in list(self._idle):
            self.retire(owner)
        for inbox in [*self._busy.values(), *self._abandoned.values()]:
            inbox.put(None)


def _work(inbox: _Inbox) -> None:
    while True:
        connections = _sqlalchemy.left_open()
        try:
            run = inbox.get(timeout=_POLL_SECONDS if connections else None)
        except queue.Empty:
            if _sqlalchemy.starves_pool(connections) and _hand_over(connections, inbox):
                break
            continue
        if run is None:
            if connections:
                _hand_over(connections, None)
            break
        run()
        del run
    with contextlib.suppress(Exception):
        _django.close_connections()
    _peewee.close_connections()


def _hand_over(connections: list[weakref.ref[Any]], inbox: _Inbox | None) -> bool:
    """Starts a successor that frees the connections, because thread-local values last until this thread has ended."""
    ending = threading.current_thread()

    def succeed() -> None:
        with contextlib.suppress(Exception):
            ending.join()
            _sqlalchemy.release(connections)
        if inbox is not None:
            _work(inbox)

    try:
        StepThread(target=succeed, name="flotilla-step", daemon=True).start()
    except RuntimeError:
        return False
    return True
