"""Cancels the statements of an aborted SQL step, whose thread cannot be interrupted."""

import contextlib
import threading
from collections.abc import Callable, Iterator

from ._encoding import log

# The server ignores a request that arrives between two statements.
_REPEAT_SECONDS = 0.1


class Canceller:
    """Serves one transaction."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._is_over = threading.Event()
        self._cancel: Callable[[], object] | None = None

    @contextlib.contextmanager
    def holding(self, driver: object) -> Iterator[None]:
        """Allows requests on a driver's connection, which must stay out of its pool meanwhile."""
        # psycopg's plain `cancel` can block other threads.
        self._cancel = getattr(driver, "cancel_safe", None) or getattr(driver, "cancel", None)
        try:
            yield
        finally:
            self.release()

    def release(self) -> None:
        """Waits for a request in flight, which could hit the connection's next user."""
        with self._lock:
            self._cancel = None

    def start(self) -> None:
        """Sends requests until `close`. It does not block."""
        # An exiting interpreter refuses new threads.
        with contextlib.suppress(RuntimeError):
            threading.Thread(target=self._run, name="flotilla-sql-cancel", daemon=True).start()

    def close(self) -> None:
        """Ends the thread."""
        self._is_over.set()

    def _run(self) -> None:
        has_warned = False
        while not self._is_over.is_set():
            try:
                with self._lock:
                    if self._cancel is not None:
                        self._cancel()
            except Exception as error:
                if not has_warned:
                    log.warning("the statement of a SQL step could not be cancelled: %r", error)
                has_warned = True
            self._is_over.wait(_REPEAT_SECONDS)
