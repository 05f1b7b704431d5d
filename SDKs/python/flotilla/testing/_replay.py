"""Replays histories, and compares what the code does with what it did before."""

import asyncio
import json
import os
import re
import sys
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import NamedTuple

from .._encoding import warn
from .._execution import Execution
from .._host import Definition, Host
from .._interceptors import Interceptor
from .._session import Document, Session
from .._workflows import Workflow
from . import _state

_SHOWN_MAX = 300
# The token of an awakeable names the place of its run, which a replay lacks.
_TOKEN = re.compile(r"awk_[\w-]{20,}")


class ReplayMismatch(AssertionError):
    """Workflow code does not repeat what a history has recorded."""


class Recording(NamedTuple):
    """A run's history, and the calls and arguments of its last execution if they are known."""

    history: Document
    trace: list[str]
    snapshots: Sequence[_state.Snapshot] = ()


class _Replayer(Session):
    def __init__(self, definitions: Iterable[Definition], interceptors: Iterable[Interceptor]) -> None:
        super().__init__("replay", {}, definitions, interceptors=interceptors)
        self._trace: list[str] = []
        self._snapshots: list[_state.Snapshot] = []
        self._has_failed = False
        self._failure: Document | None = None

    def _prepare(self, host: Host) -> None:
        host.observe = self._observe

    def _observe(self, execution: Execution) -> None:
        self._trace = execution.trace = []
        self._snapshots = _state.watch(execution)
        execution.has_failed = self._has_failed
        execution.recorded_failure = self._failure

    async def check(self, recording: Recording) -> None:
        self._trace, self._snapshots = [], []
        self._has_failed = recording.history.get("workflow", {}).get("status") == "failed"
        self._failure = recording.history["workflow"].get("failure") if self._has_failed else None
        problem = (await self.request("POST", "/host/replay", recording.history))["mismatch"]
        # An open run has got further in one of the two.
        for first, second in zip(recording.trace, self._trace, strict=False):
            if first != second and _TOKEN.sub("", first) != _TOKEN.sub("", second):
                problem = (
                    f"it did {first[:_SHOWN_MAX]}, but the replay did {second[:_SHOWN_MAX]}. Look for a clock, "
                    "a random number, a global variable or the order of a set in workflow code"
                )
                break
        if problem := problem or _state.lost(recording.snapshots, self._snapshots):
            run = recording.history["workflow"]
            raise ReplayMismatch(f"workflow {run['type']} ({run['id']}) does not replay: {problem}")


async def check(
    definitions: Iterable[Definition], recordings: Iterable[Recording], interceptors: Iterable[Interceptor] = ()
) -> None:
    """Raises `ReplayMismatch` for the first recording that does not replay."""
    async with _Replayer(definitions, interceptors) as replayer:
        for recording in recordings:
            await replayer.check(recording)


async def replay(
    definitions: Iterable[Definition],
    *histories: Document | str | os.PathLike[str],
    interceptors: Iterable[Interceptor] = (),
) -> None:
    """Checks that the code can continue recorded runs. No step runs. Raises `ReplayMismatch`.

    A history is the result of `Run.history`, or the path of a file with that JSON.
    """
    documents = [each if isinstance(each, dict) else json.loads(Path(each).read_bytes()) for each in histories]
    await check(definitions, [Recording(document, []) for document in documents], interceptors)


def _location(function: object) -> tuple[str, str] | None:
    module = getattr(function, "__module__", "")
    names = vars(sys.modules[module]) if module in sys.modules and module != "__main__" else {}
    return next(((module, name) for name, value in names.items() if value is function), None)


async def check_with_hash_seed(
    definitions: Iterable[Definition],
    recordings: Sequence[Recording],
    seed: int,
    interceptors: Iterable[Interceptor] = (),
) -> None:
    """Replays in a new interpreter, whose sets of strings have another order. It skips workflows it cannot import."""
    located = {
        (each.name, each.version): location
        for each in definitions
        if isinstance(each, Workflow) and (location := _location(each))
    }
    recordings = [
        Recording(each.history, each.trace)
        for each in recordings
        if (each.history["workflow"]["type"], each.history["workflow"]["version"]) in located
    ]
    if not recordings:
        return
    hooks = [_location(each) for each in interceptors]
    if None in hooks:
        return warn("hash_seed has no effect, because an interceptor is not at the top level of a module")
    process = await asyncio.create_subprocess_exec(
        # Without -P, the working folder would come before this process's path.
        *[sys.executable, "-P", "-m", "flotilla.testing._rehash"],
        env=os.environ | {"PYTHONHASHSEED": str(seed), "PYTHONPATH": os.pathsep.join(sys.path)},
        stdin=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.PIPE,
    )
    try:
        _, problem = await process.communicate(json.dumps([list(located.values()), hooks, recordings]).encode())
    finally:
        if process.returncode is None:
            process.kill()
            await process.wait()
    if process.returncode:
        raise ReplayMismatch(f"with PYTHONHASHSEED={seed}: {problem.decode(errors='replace').strip()}")
