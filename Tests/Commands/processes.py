"""Runs the executable, records which commands succeeded, and ends every process that a test has started."""

import contextlib
import ctypes
import itertools
import json
import os
import re
import signal
import subprocess
import time
from pathlib import Path

# Only a failing test waits this long.
PATIENCE = 120
PR_SET_CHILD_SUBREAPER = 36


class Settings:
    """Set by main.py."""

    executable = None
    backup_clients = ()
    backup_count = 0
    scratch = None


# The arguments of every call of Settings.executable that exited with 0.
successes = []
_numbers = itertools.count(1)


def eventually(check):
    """Calls `check` until it raises no AssertionError, and returns its result."""
    deadline, pause = time.monotonic() + PATIENCE, 0.02
    while True:
        try:
            return check()
        except AssertionError:
            if time.monotonic() > deadline:
                raise
        time.sleep(pause)
        pause = min(pause * 1.5, 0.5)


class Process:
    """One call of the executable. Its output goes to files, so it never blocks on a pipe."""

    def __init__(self, words, *, executable=None, variables=None, stdin=b""):
        self.words = [str(word) for word in words]
        self.executable = executable or Settings.executable
        self._files = Settings.scratch / f"process-{next(_numbers)}"
        self._files.with_suffix(".in").write_bytes(stdin)
        # The caller's settings, such as FLOTILLA_TOKEN or http_proxy, must not reach the test's fleet.
        inherited = {
            name: value for name, value in os.environ.items() if not re.match(r"(?i)flotilla_|.*_proxy$", name)
        }
        with (
            self._files.with_suffix(".in").open("rb") as source,
            self._files.with_suffix(".out").open("wb") as output,
            self._files.with_suffix(".err").open("wb") as errors,
        ):
            self._process = subprocess.Popen(
                [self.executable, *self.words],
                stdin=source,
                stdout=output,
                stderr=errors,
                cwd=Settings.scratch,
                env=inherited | (variables or {}),
            )
        self.pid = self._process.pid

    def __str__(self):
        return f"{self.executable} {' '.join(self.words)}\nexit status: {self.status}\n{self.output}{self.errors}"

    @property
    def status(self):
        return self._process.poll()

    @property
    def bytes(self):
        return self._files.with_suffix(".out").read_bytes()

    @property
    def output(self):
        return self.bytes.decode(errors="replace")

    @property
    def errors(self):
        return self._files.with_suffix(".err").read_text(errors="replace")

    @property
    def json(self):
        return json.loads(self.output)

    def wait(self, status=0):
        """Fails unless the process exits with `status`. None accepts any."""
        try:
            self._process.wait(PATIENCE)
        except subprocess.TimeoutExpired:
            self.kill()
            raise TimeoutError(f"still running after {PATIENCE} s: {self}") from None
        assert status in (None, self.status), f"expected exit status {status}: {self}"
        if self.status == 0 and self.executable == Settings.executable:
            successes.append(self.words)
        return self

    def wait_for(self, pattern):
        """Returns the first match in the output of a process that keeps running."""

        def search():
            if self.status is not None:
                raise RuntimeError(f"ended before it printed {pattern}: {self}")
            match = re.search(pattern, self.output + self.errors)
            assert match, f"has not printed {pattern}: {self}"
            return match

        return eventually(search)

    def send(self, signal_number):
        self._process.send_signal(signal_number)

    def stop(self):
        """A server counts as run successfully only if it then exits with 0."""
        self._process.terminate()
        return self.wait()

    def kill(self):
        self._process.kill()
        self._process.wait()


def run(*words, status=0, **options):
    return Process(words, **options).wait(status)


def adopt_orphans():
    """Makes this process the parent of the programs that a killed node or worker leaves behind."""
    if ctypes.CDLL(None, use_errno=True).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) != 0:
        raise OSError(ctypes.get_errno(), "prctl")


def kill_descendants():
    """Each round makes the next generation children of this process."""
    while children := _children():
        for child in children:
            os.kill(child, signal.SIGKILL)
        for child in children:
            os.waitpid(child, 0)


def _children():
    children = []
    for path in Path("/proc").glob("[0-9]*/stat"):
        # Another process may end at any time.
        with contextlib.suppress(OSError, IndexError):
            if int(path.read_bytes().rpartition(b")")[2].split()[1]) == os.getpid():
                children.append(int(path.parent.name))
    return children
