"""Recognises the failure of a step whose child process has died of a signal for the whole process group.

The program's own handler gets that signal too, but only another handler could observe that.
"""

import concurrent.futures
import contextlib
import signal
import subprocess
import traceback
from asyncio.subprocess import Process
from collections.abc import Iterator, Set
from multiprocessing.process import BaseProcess

from ._failures import chain

# A shell exits with 128 plus the number.
_CODES = (-signal.SIGINT, -signal.SIGTERM, 128 + signal.SIGINT, 128 + signal.SIGTERM)
_CHILDREN = (subprocess.Popen, subprocess.CompletedProcess, Process, BaseProcess)


def may_have_caused(problem: BaseException, own_targets: Set[object]) -> bool:
    """`own_targets` are the IDs of the processes that the step itself has signalled."""
    links = list(chain(problem))
    if any(isinstance(link, subprocess.CalledProcessError) and link.returncode in _CODES for link in links):
        return True
    # A pool does not say how its process has died.
    if any(isinstance(link, concurrent.futures.BrokenExecutor) for link in links):
        return True
    # The step has stopped a slow child. uvloop does that without an audit event, so `own_targets` may lack it.
    if any(isinstance(link, TimeoutError | subprocess.TimeoutExpired) for link in links):
        return False
    return any(code in _CODES and pid not in own_targets for link in links for pid, code in _children(link))


def _children(problem: BaseException) -> Iterator[tuple[object, object]]:
    """Yields the ID and the exit code of each process in a local variable of the traceback."""
    for frame, _ in traceback.walk_tb(problem.__traceback__):
        for item in list(frame.f_locals.values()):
            # `isinstance` would evaluate a lazy proxy.
            if issubclass(type(item), _CHILDREN):
                # It may be closed, or half built.
                with contextlib.suppress(Exception):
                    yield getattr(item, "pid", None), item.returncode if hasattr(item, "returncode") else item.exitcode
