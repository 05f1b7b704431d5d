"""A request that stays open while the worker lives, so that the fleet notices its death at once."""

from __future__ import annotations

import contextlib
import http.client
import json
import socket
import threading
import time
from collections.abc import Callable, Sequence
from typing import Protocol

# A node answers after 3 seconds.
_TIMEOUT = 9.0
# A failure after so long may be a node that is unreachable, rather than a dropped request.
_CONNECT_TIMEOUT = 2.9
# A request that has lasted so long has reached a node.
_HELD = 0.2
# A watch that was dropped must be back within half a second, so the first retries are quick.
_QUICK_RETRIES = 10


class Connection(Protocol):
    sock: socket.socket

    def post(self, path: str, content: bytes, timeout: float) -> tuple[int, bytes, bool]: ...

    def close(self) -> None: ...


class Watch:
    """Keeps a watch open from `start()` to `stop()`, and calls `on_timeout` with an address that is silent."""

    def __init__(
        self,
        addresses: Sequence[str],
        connect: Callable[[str], Connection],
        on_timeout: Callable[[str], None],
        worker: str,
        queue: str,
    ) -> None:
        self._addresses = addresses
        self._connect = connect
        self._on_timeout = on_timeout
        self._path = f"/v1/workers/{worker}/watch"
        self._body = json.dumps({"queue": queue}).encode()
        self._connection: Connection | None = None
        self._stopped = threading.Event()

    def start(self, place: int) -> None:
        """`place` is the index of an address that has answered."""
        threading.Thread(target=self._run, args=(place,), daemon=True).start()

    def stop(self) -> None:
        self._stopped.set()
        if connection := self._connection:
            with contextlib.suppress(OSError):
                connection.sock.shutdown(socket.SHUT_RDWR)

    def _run(self, place: int) -> None:
        failures = 0
        while not self._stopped.is_set():
            sent_at = time.monotonic()
            is_answered = self._ask(self._addresses[place % len(self._addresses)])
            took = time.monotonic() - sent_at
            failures = 0 if took > _HELD else failures + 1
            if not is_answered and not _HELD < took < _CONNECT_TIMEOUT:
                place += 1
            if failures:
                self._stopped.wait(0.04 if failures <= _QUICK_RETRIES else 1)
        self._disconnect()

    def _ask(self, address: str) -> bool:
        try:
            connection = self._connection = self._connection or self._connect(address)
            status, _, stays_open = connection.post(self._path, self._body, _TIMEOUT)
        except (OSError, http.client.HTTPException) as error:
            if isinstance(error, socket.timeout):
                self._on_timeout(address)
            status, stays_open = 0, False
        if status != 204 or not stays_open:
            self._disconnect()
        return status == 204

    def _disconnect(self) -> None:
        connection, self._connection = self._connection, None
        if connection:
            connection.close()
