"""A thread that a step starts inherits `daemon`, so the exit kills it. Without that, a program might never exit."""

import atexit
import dis
import itertools
import os
import sys
import threading
import traceback

from . import _greenlets
from ._encoding import warn


class StepThread(threading.Thread):
    """A daemon thread that marks the threads which inherit that flag."""

    def start(self) -> None:
        self._has_ended = threading.Event()
        self._process = os.getpid()
        super().start()

    def run(self) -> None:
        try:
            _greenlets.end_at_fork()
            # A greenlet may first be scheduled after a fork.
            if os.getpid() == self._process:
                super().run()
        finally:
            self._has_ended.set()

    def wait(self, seconds: float) -> None:
        """Like `join`, which misses the end if gevent has replaced `Thread` since this class was defined."""
        if threading.Thread in type(self).__mro__:
            self.join(seconds)
        else:
            self._has_ended.wait(seconds)

    @property
    def daemon(self) -> bool:  # type: ignore[override]
        caller = sys._getframe(1)
        if caller.f_globals is vars(threading) and caller.f_code.co_name == "__init__":
            creators = itertools.islice(traceback.walk_stack(caller), 1, 3)
            vars(caller.f_locals["self"])["_flotilla_creators"] = [frame.f_code for frame, _ in creators]
        return True


def _is_daemon_by_accident(thread: threading.Thread) -> bool:
    creators = vars(thread).get("_flotilla_creators", ())
    # Many libraries set the flag right after the constructor.
    stored = (each.argval for code in creators for each in dis.get_instructions(code) if each.opname == "STORE_ATTR")
    return bool(creators) and "daemon" not in stored


@atexit.register
def _warn_of_killed_threads() -> None:
    if names := ", ".join(thread.name for thread in threading.enumerate() if _is_daemon_by_accident(thread)):
        warn(f"the exit kills threads that steps have started ({names}); join them in the step, or pass daemon=False")
