"""Real nodes, worker processes and a load balancer, for tests."""

from __future__ import annotations

import contextlib
import json
import os
import re
import select
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar

Value = TypeVar("Value")

LIBRARY = Path(__file__).resolve().parents[1]
ROOT = LIBRARY.parents[1]
EXECUTABLE = os.path.abspath(os.environ.get("FLOTILLA", ROOT / ".build/release/flotilla"))


def until(look: Callable[[], Value | None], seconds: float = 60) -> Value:
    """Returns the first value of `look` that is true."""
    end = time.monotonic() + seconds
    while not (value := look()):
        if time.monotonic() > end:
            raise TimeoutError(f"the condition did not hold within {seconds} s")
        time.sleep(0.01)
    return value


class Fleet(contextlib.ExitStack):
    """Nodes in a temporary folder. All processes end with the `with` block."""

    def __init__(self, nodes: int = 1) -> None:
        super().__init__()
        self.folder = Path(self.enter_context(tempfile.TemporaryDirectory()))
        self.addresses: list[str] = []
        self._started = 0
        try:
            join = ["--bootstrap"]
            for number in range(1, nodes + 1):
                self._start_node(number, join)
                join = ["--join", until(self._nodes)[0]["address"]]
            until(lambda: [node["role"] for node in self._nodes()] == ["voter"] * nodes)
        except BaseException:
            self.close()
            raise

    def _nodes(self) -> list[dict[str, Any]]:
        with contextlib.suppress(OSError):  # The node is still starting.
            return list(self.get("/v1/nodes")["nodes"])
        return []

    def _start_node(self, number: int, join: list[str]) -> None:
        ports = ["--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"]
        self.start(EXECUTABLE, "node", "run", "--id", str(number), *ports, "--data", f"node-{number}", *join)
        log = f"{self._started}.log"
        started = until(lambda: re.search(r"the node has started.* http=(\S+)", "\n".join(self.lines(log))))
        self.addresses.append(started[1])

    def start(self, *words: str, library: Path = LIBRARY) -> subprocess.Popen[bytes]:
        self._started += 1
        variables = {**os.environ, "PYTHONPATH": str(library), "PYTHONDONTWRITEBYTECODE": "1"}
        with open(self.folder / f"{self._started}.log", "wb") as log:
            process = subprocess.Popen(
                words, cwd=self.folder, env=variables, stdout=log, stderr=log, start_new_session=True
            )
        self.callback(self._end, process)
        return process

    @staticmethod
    def _end(process: subprocess.Popen[bytes]) -> None:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()

    def python_worker(
        self, code: str, address: str | None = None, *, concurrency: int = 1, library: Path = LIBRARY
    ) -> subprocess.Popen[bytes]:
        head = f"import os, time, flotilla\nworker = flotilla.Worker('http://{address or self.addresses[0]}')"
        return self.start(sys.executable, "-c", f"{head}\n{code}\nworker.run({concurrency})", library=library)

    def lines(self, name: str) -> list[str]:
        path = self.folder / name
        return path.read_text().splitlines() if path.exists() else []

    def get(self, path: str, body: object = None) -> Any:
        content = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(f"http://{self.addresses[0]}{path}", content)
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=70) as response:
            return json.load(response)

    def submit(self, tasks: dict[str, Any]) -> str:
        return str(self.get("/v1/graphs", {"graph": {"tasks": tasks}})["id"])

    def result(self, run: str) -> str:
        """The output of a run, or its failure."""
        words = [EXECUTABLE, "workflow", "result", run, "--http", self.addresses[0]]
        end = subprocess.run(words, capture_output=True, text=True, timeout=90, check=False)
        return (end.stdout + end.stderr).strip()

    def balancer(self, idle: float, farewell: bytes = b"") -> str:
        """Starts a round-robin TCP proxy that closes idle connections, and returns its address."""
        listener = self.enter_context(socket.create_server(("127.0.0.1", 0)))
        self.callback(listener.shutdown, socket.SHUT_RDWR)

        def forward(client: socket.socket, address: str) -> None:
            host, port = address.split(":")
            with contextlib.suppress(OSError), client, socket.create_connection((host, int(port))) as node:
                while ready := select.select([client, node], [], [], idle)[0]:
                    if not (data := ready[0].recv(65536)):
                        return
                    (node if ready[0] is client else client).sendall(data)
                client.sendall(farewell)

        def accept() -> None:
            with contextlib.suppress(OSError):
                while True:
                    for address in self.addresses:
                        threading.Thread(target=forward, args=(listener.accept()[0], address), daemon=True).start()

        threading.Thread(target=accept, daemon=True).start()
        return f"127.0.0.1:{listener.getsockname()[1]}"
