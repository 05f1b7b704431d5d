"""The threads that run plain `def` steps."""

import queue
import threading
from collections.abc import Callable


class Threads:
    """A pool of daemon threads. With `ThreadPoolExecutor`, a step that hangs would keep the process from exiting."""

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._jobs: queue.SimpleQueue[Callable[[], None] | None] = queue.SimpleQueue()
        self._started = 0
        self._unfinished = 0

    def submit(self, job: Callable[[], None]) -> None:
        """Runs a job that does not raise. The caller must report its end with `job_ended`."""
        if self._started <= self._unfinished and self._started < self._limit:
            try:
                threading.Thread(target=self._work, name="flotilla-step", daemon=True).start()
                self._started += 1
            except RuntimeError:
                # The system has no thread left, or the interpreter is exiting.
                if not self._started:
                    raise
        self._unfinished += 1
        self._jobs.put(job)

    def job_ended(self) -> None:
        """Notes that a thread is free again."""
        self._unfinished -= 1

    def close(self) -> None:
        """Ends each thread after its current job."""
        for _ in range(self._started):
            self._jobs.put(None)

    def _work(self) -> None:
        while job := self._jobs.get():
            job()
            del job
