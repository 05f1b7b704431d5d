"""Builds the conformance programs, and runs them as processes."""

import json
import mmap
import os
import random
import signal
import socket
import subprocess
import threading
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path

from .api import PATIENCE, Failure, send, wait_for

ROOT = Path(__file__).resolve().parents[3]
OUTPUT = ROOT / ".build" / "conformance"
LANGUAGES = ("swift", "python", "go", "java")


@dataclass(frozen=True)
class Program:
    """The command that starts a language's conformance program."""

    language: str
    command: tuple[str, ...]
    environment: dict[str, str]


def _library() -> dict[str, str]:
    default = ROOT / ".build/library/libflotilla.so"
    return {"FLOTILLA_LIBRARY": os.environ.get("FLOTILLA_LIBRARY") or str(default)}


def _existing(path: Path, remedy: str = "") -> str:
    if not path.exists():
        raise Failure(f"{path} does not exist{remedy}")
    return str(path)


def build(language: str) -> Program:
    """Builds a program, or finds it if it needs no build here."""
    folder = ROOT / "SDKs" / language / "conformance"
    if language == "swift":
        path = Path(os.environ.get("FLOTILLA_SWIFT_PROGRAM") or ROOT / ".build/release/flotilla-conformance")
        return Program(language, (_existing(path, "; run `scripts/build-release flotilla-conformance`"),), {})
    if language == "python":
        host = _existing(folder / "host.py")
        if interpreter := os.environ.get("FLOTILLA_PYTHON"):
            # An installed wheel must load the library that it bundles.
            return Program(language, (interpreter, "-B", host), {})
        return Program(language, ("python3", "-B", host), _library() | {"PYTHONPATH": str(folder.parent)})
    output = OUTPUT / language
    output.mkdir(parents=True, exist_ok=True)
    done = subprocess.run(
        [_existing(folder / "build"), output], env=os.environ | _library(), capture_output=True, text=True, check=False
    )
    if done.returncode != 0:
        raise Failure(f"{folder / 'build'} failed:\n{done.stdout}{done.stderr}")
    return Program(language, (_existing(output / "host"),), _library())


_taken_ports: set[int] = set()
_processes: set["Process"] = set()
_lock = threading.Lock()
#: Set when the suite ends or is interrupted.
is_closing = threading.Event()


def free_port() -> int:
    """Returns an unused port below the ephemeral range, so that no connection takes it while its node is down."""
    while True:
        # The benchmark harness may run at the same time, and takes the ports below these.
        port = random.randrange(24_000, 32_000)
        with _lock, socket.socket() as probe:
            if port in _taken_ports:
                continue
            _taken_ports.add(port)
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                continue
        return port


def close_all() -> None:
    """Ends every process that is still running, and prevents new ones."""
    with _lock:
        is_closing.set()
        processes = list(_processes)
    for process in processes:
        process.close()


class Process:
    """A running program, which writes its ledger and its log to `folder`."""

    def __init__(self, program: Program, role: str, settings: list[str], folder: Path, **variables: str) -> None:
        self.language = program.language
        self._log = folder / "log"
        environment = {name: value for name, value in os.environ.items() if not name.startswith("FLOTILLA_")}
        environment |= program.environment | {"FLOTILLA_LEDGER": str(folder / "ledger")}
        environment |= {f"FLOTILLA_CONFORMANCE_{name}": value for name, value in variables.items()}
        with _lock, self._log.open("ab") as log:
            if is_closing.is_set():
                raise Failure("interrupted")
            self._child = subprocess.Popen(
                [*program.command, role, "run", *settings],
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
            _processes.add(self)
        self.pid = self._child.pid

    def _failure(self, what: str) -> Failure:
        """Quotes the end of the log, which CI does not keep."""
        lines = self._log.read_text(errors="replace").splitlines()
        # Only the first frame of each Java stack trace is kept.
        kept = [line[:300] for before, line in pairwise(["", *lines]) if not before[:1] == line[:1] == "\t"]
        return Failure("\n  ".join([f"the {self.language} program {what}; its log ends with:", *kept[-6:]]))

    def check(self) -> None:
        """Fails if the process has ended."""
        if (status := self._child.poll()) is not None:
            raise self._failure(f"has ended with status {status}")

    def wait_until_ready(self, port: int) -> None:
        """Waits until the node at the HTTP port serves requests."""

        def is_ready() -> bool:
            self.check()
            return send(port, "GET", "/health/ready")[0] == 200

        wait_for(f"the {self.language} node to be ready", is_ready)

    def kill(self, port: int) -> None:
        """Sends SIGKILL, and waits until the node's HTTP port is closed, even if a child process had opened it."""
        self.check()
        self._child.kill()
        self._child.wait()
        wait_for("the killed node's port to close", lambda: send(port, "GET", "/health/live")[0] == 0)
        self.close()

    def stop(self) -> None:
        """Sends SIGTERM, and expects the status 0."""
        self.check()
        self._child.terminate()
        try:
            status = self._child.wait(PATIENCE)
        except subprocess.TimeoutExpired:
            raise self._failure("did not stop on SIGTERM") from None
        if status != 0:
            raise self._failure(f"ended with status {status} on SIGTERM")

    def close(self) -> None:
        """Ends the process and its children, if they are still running."""
        with _lock:
            if self not in _processes:
                return
            _processes.remove(self)
        try:
            os.killpg(self.pid, signal.SIGKILL)
        except ProcessLookupError:
            pass
        self._child.wait()


@dataclass(frozen=True)
class Line:
    """One effect of a step."""

    order: str
    step: str
    key: str
    token: int
    process: int


class Ledger:
    """Follows the ledger file, which programs append to."""

    def __init__(self, folder: Path) -> None:
        self._path = folder / "ledger"
        self._path.touch()
        self._offset = 0
        self._lines: list[Line] = []
        self._lock = threading.Lock()

    def lines(self) -> list[Line]:
        """Returns all complete lines, in the order in which they were written."""
        with self._lock, self._path.open("rb") as file:
            file.seek(self._offset)
            for text in file.read().split(b"\n")[:-1]:
                try:
                    line = json.loads(self._without_torn_write(text))
                    self._lines.append(Line(line["order"], line["step"], line["key"], line["token"], line["process"]))
                except (ValueError, KeyError) as error:
                    raise Failure(f"the ledger has the invalid line {text!r}") from error
                self._offset += len(text) + 1
            return list(self._lines)

    def _without_torn_write(self, text: bytes) -> bytes:
        """Drops the start of a line whose writer was killed. SIGKILL can end a write at a page boundary."""
        boundary = -self._offset % mmap.PAGESIZE
        return text[boundary:] if text.startswith(b'{"', boundary) else text
