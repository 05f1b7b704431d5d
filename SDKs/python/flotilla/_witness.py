"""Notices a SIGTERM for the whole process group, which a child's exit code may hide.

A signal handler cannot do that: it needs the main thread, and the program replaces and compares its handlers.
"""

import contextlib
import contextvars
import os
import posix
import signal
import socket
import threading
import time

# In the background, so that the program's `os.wait` does not wait for it. It ends when the socket closes.
_SCRIPT = "(trap 'echo; exit 0' TERM; read line <&1; exit 0) &"


class Witness:
    """An idle shell in the program's process group."""

    def __init__(self) -> None:
        self._process = os.getpid()
        self._once = threading.Lock()
        self._socket: socket.socket | None = None
        self._noticed_at: float | None = None

    def start(self) -> None:
        """Starts the shell at the first call, from any thread."""
        # Process 1 would adopt it, and a container's runtime signals only that process.
        if os.getpid() == self._process != 1 and self._once.acquire(blocking=False):
            # The image may have no shell. In the step's context, it would count as the step's child.
            with contextlib.suppress(OSError):
                contextvars.Context().run(self._spawn)

    def _spawn(self) -> None:
        ours, theirs = socket.socketpair()
        with ours, theirs:
            actions: list[tuple[int, ...]] = [(os.POSIX_SPAWN_DUP2, theirs.fileno(), each) for each in range(3)]
            actions += [(os.POSIX_SPAWN_CLOSE, each) for each in map(int, os.listdir("/dev/fd")) if each > 2]
            # gevent replaces the functions of `os`, and `Popen` can hang if another thread forks.
            command = ["sh", "-c", _SCRIPT, "flotilla-witness"]
            shell = posix.posix_spawn(
                "/bin/sh", command, {}, file_actions=actions, setsigmask=(), setsigdef=[signal.SIGTERM]
            )
            ours.setblocking(False)
            self._socket = ours.dup()
        posix.waitpid(shell, 0)

    def has_seen_signal(self, within: float) -> bool:
        """Whether the signal was first noticed in the last seconds. A program may outlive it."""
        if self._socket is not None and self._noticed_at is None:
            with contextlib.suppress(OSError):
                self._socket.recv(1)
                self._noticed_at = time.monotonic()
        return self._noticed_at is not None and time.monotonic() - self._noticed_at < within

    def close(self) -> None:
        """Ends the shell, even if a fork has inherited the socket."""
        if self._socket is not None and os.getpid() == self._process:
            with self._socket, contextlib.suppress(OSError):
                self._socket.shutdown(socket.SHUT_RDWR)
            self._socket = None
