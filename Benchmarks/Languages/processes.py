"""Starts the programs that are measured, and makes sure that they end."""

import contextlib
import os
import signal
import socket
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import TypeVar

Value = TypeVar("Value")


class BenchmarkError(Exception):
    """A measurement has failed, or would not mean what its label says."""


def free_ports(count: int) -> list[int]:
    with contextlib.ExitStack() as stack:
        listeners = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [listener.getsockname()[1] for listener in listeners]


@contextlib.contextmanager
def running(command: Sequence[str], log: Path) -> Iterator["subprocess.Popen[bytes]"]:
    """Runs a program until the block ends. If the block fails, the end of the program's log is added to the error."""
    with log.open("wb") as output:
        process = subprocess.Popen(command, stdout=output, stderr=output, start_new_session=True)
    try:
        yield process
    except Exception as error:
        error.add_note(f"{log.name}: {log.read_text(errors='replace')[-1000:]}")
        raise
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def wait_for(what: str, look: Callable[[], Value | None], seconds: float = 60) -> Value:
    """Polls until `look` returns something true. A refused connection counts as not yet."""
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        with contextlib.suppress(ConnectionError):
            if value := look():
                return value
        time.sleep(0.05)
    raise BenchmarkError(f"waited {seconds:.0f} s for {what}")
