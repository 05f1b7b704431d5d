"""Python shuts its pools down before exit handlers close the node. A step may catch their refusal."""

import functools
import threading
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from typing import Any

from . import _attempts


def _note_refusals(owner: type, name: str) -> None:
    original = getattr(owner, name)

    @functools.wraps(original)
    def call(*args: Any, **kwargs: Any) -> Any:
        try:
            return original(*args, **kwargs)
        except RuntimeError as error:
            if attempt := _attempts.current.get():
                attempt.refusal_at_exit = error
            raise

    setattr(owner, name, call)


@functools.cache
def watch() -> None:
    """From the start of the interpreter's exit, marks each attempt that is refused a pool or a thread."""
    # These hooks run in reverse order, so they precede those of the pools that are imported above.
    for target in (ThreadPoolExecutor, "submit"), (ProcessPoolExecutor, "submit"), (threading.Thread, "start"):
        vars(threading)["_register_atexit"](_note_refusals, *target)
