"""uvicorn raises its signal again after its shutdown, which kills the process without running exit handlers."""

import functools
import os
import signal
import sys
from collections.abc import Callable


@functools.cache
def before_kill(close: Callable[[], None]) -> None:
    """Has `close` called first. A signal handler would need the main thread, and uvicorn would replace it."""
    original = signal.raise_signal

    @functools.wraps(original)
    def raise_signal(number: int, /) -> None:
        caller = sys._getframe().f_back
        is_uvicorn = caller is not None and caller.f_globals.get("__name__") == "uvicorn.server"
        # The first process of a container survives the signal, and exits normally.
        if not is_uvicorn or signal.getsignal(number) != signal.SIG_DFL or os.getpid() == 1:
            return original(number)
        # gunicorn repeats SIGTERM during a reload. The programs that steps start would inherit `SIG_IGN`.
        earlier = signal.signal(signal.SIGTERM, lambda *_: None)
        try:
            close()
        finally:
            signal.signal(signal.SIGTERM, earlier)
            original(number)

    # pickle looks a function up in its module, and `_signal` has the original.
    raise_signal.__module__ = "signal"
    signal.raise_signal = raise_signal
