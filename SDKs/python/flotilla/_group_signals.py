"""Recognises the failure of a step whose child process has died of a signal for the whole process group.

`_witness` covers the children whose exit code does not show the signal.
"""

import concurrent.futures
import contextlib
import signal
import subprocess
import traceback
from asyncio.subprocess import Process
from collections.abc import Iterable, Iterator, Set
from multiprocessing.process import BaseProcess
from typing import Any

from ._failures import chain

# A shell exits with 128 plus the number.
CODES = (-signal.SIGINT, -signal.SIGTERM, 128 + signal.SIGINT, 128 + signal.SIGTERM)
_CHILDREN = (subprocess.Popen, subprocess.CompletedProcess, Process, BaseProcess)


def exit_codes(problem: BaseException, started: Iterable[object], own_targets: Set[object]) -> list[object]:
    """Returns the codes of the children that may have caused a failure, with None for an unknown one.

    `own_targets` are the IDs of the processes that the step itself has signalled.
    """
    links = list(chain(problem))
    for link in links:
        if isinstance(link, subprocess.CalledProcessError) and link.returncode in CODES:
            return [link.returncode]
        # A pool does not say how its process has died.
        if isinstance(link, concurrent.futures.BrokenExecutor):
            return [-signal.SIGTERM]
    # The step has stopped a slow child. uvloop does that without an audit event, so `own_targets` may lack it.
    if any(isinstance(link, TimeoutError | subprocess.TimeoutExpired) for link in links):
        return []
    # uvloop and the start method `spawn` reveal their processes nowhere else. `isinstance` would evaluate a lazy proxy.
    frames = [frame for link in links for frame, _ in traceback.walk_tb(link.__traceback__)]
    held = [item for frame in frames for item in list(frame.f_locals.values()) if issubclass(type(item), _CHILDREN)]
    return [code for pid, code in _ends([*started, *held]) if code != 0 and pid not in own_targets]


def _ends(children: list[Any]) -> Iterator[tuple[object, object]]:
    for child in children:
        # It may be closed, or half built.
        with contextlib.suppress(Exception):
            yield getattr(child, "pid", None), getattr(child, "returncode", getattr(child, "exitcode", None))
