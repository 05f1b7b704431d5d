"""A single node on which scenarios run, and whose process can be replaced."""

from pathlib import Path
from typing import Any

from .api import Failure, send, wait_for
from .programs import Ledger, Process, Program, free_port


class Stage:
    """A data directory with its ports, gates and ledger, and the processes that serve it."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.gates = folder / "gates"
        self.gates.mkdir(parents=True)
        self.ledger = Ledger(folder)
        self._listen, self._http = free_port(), free_port()
        self._processes: list[Process] = []

    @property
    def executor(self) -> Process:
        """The process that runs workflow functions."""
        return self._processes[-1]

    def start_node(self, program: Program, *settings: str, grace: str = "100ms", **variables: str) -> None:
        """Starts the node, and waits until it is ready."""
        own = ["--id=1", f"--listen=127.0.0.1:{self._listen}", f"--http=127.0.0.1:{self._http}", "--bootstrap"]
        # A step that waits at its gate delays a stop or an eviction by the grace period.
        own += [f"--data={self.folder / 'data'}", "--max-payload=65536", f"--step-grace-period={grace}"]
        self._start(program, "node", [*own, *settings], variables)
        self.executor.wait_until_ready(self._http)

    def start_worker(self, program: Program, queue: str) -> None:
        """Starts a workflow worker of the node."""
        settings = ["--workflows", "--grace-period=1s", f"--queue={queue}", f"--join=127.0.0.1:{self._http}"]
        self._start(program, "worker", settings, {})

    def _start(self, program: Program, role: str, settings: list[str], variables: dict[str, str]) -> None:
        settings = [*settings, f"--payload-store={self.folder / 'payloads'}"]
        self._processes.append(Process(program, role, settings, self.folder, GATES=str(self.gates), **variables))

    def kill(self) -> None:
        """Kills the node with SIGKILL."""
        self._processes.pop().kill(self._http)

    def stop(self) -> None:
        """Stops the worker and the node gracefully."""
        while self._processes:
            self.executor.stop()
            self._processes.pop().close()

    def close(self) -> None:
        """Ends whatever is still running."""
        for process in self._processes:
            process.close()

    def check(self) -> None:
        """Fails if a process has ended."""
        for process in self._processes:
            process.check()

    def request(self, method: str, path: str, body: object = None) -> tuple[int, Any]:
        """Sends an idempotent request until the node is available, and returns the status and the JSON."""

        def answer() -> tuple[int, Any] | None:
            self.check()
            status, content = send(self._http, method, path, body)
            return None if status in (0, 503) else (status, content)

        return wait_for(f"an answer to {method} {path}", answer)

    def expect(self, method: str, path: str, body: object = None) -> Any:
        """Sends a request that must succeed, and returns its JSON."""
        status, content = self.request(method, path, body)
        if status >= 300:
            raise Failure(f"{method} {path} returned {status}: {content}")
        return content
