"""One handle of the library, driven by the application's event loop."""

import asyncio
import atexit
import ctypes
import logging
import os
from collections.abc import Callable
from typing import Any

from . import _failures, _library
from . import _frames as frames
from ._decoding import parse
from .errors import FlotillaError, Stopped

_BUFFER_SIZE = 1 << 18
# A long replay must not starve the application's other tasks.
_EXCHANGES_MAX = 32
_FORKED = "this process was forked after its parent had opened a node or client; open them after the fork only"
LOG_LEVELS = {"trace": 5, "debug": 10, "info": 20, "notice": 25, "warning": 30, "error": 40, "critical": 50}

node_log = logging.getLogger("flotilla.node")
_open: set["Connection"] = set()


class Connection:
    """Exchanges frames, and matches responses to requests. Its methods must be called on the thread of its loop."""

    def __init__(self) -> None:
        self.loop = asyncio.get_running_loop()
        #: Frames for the next exchange.
        self.output: list[bytes] = []
        #: The options of the latest READY.
        self.facts: dict[str, Any] = {}
        #: Set at READY, or when the handle closes before that.
        self.settled = asyncio.Event()
        self.closed = asyncio.Event()
        #: Why requests fail, once the handle is closed.
        self.failure: BaseException | None = None
        self.has_crashed = False
        self.is_stopping = False
        self._library = _library.load()
        self._handle = 0
        self._descriptor = -1
        self._buffer = ctypes.create_string_buffer(_BUFFER_SIZE)
        self._view = memoryview(self._buffer).cast("B")
        self._partial = bytearray()
        self._is_due = False
        self._requests: dict[int, Callable[[int, bytes], None]] = {}
        self._last_request = 0

    def open(self, hello: bytes) -> None:
        """Opens the handle, and sends HELLO with these options."""
        handle = self._library.flotilla_open()
        if handle < 0:
            raise Stopped(_FORKED) if handle == _library.FORKED else OSError("no file descriptor is left for Flotilla")
        self._handle, self._descriptor = handle, self._library.flotilla_fd(handle)
        _open.add(self)
        self.loop.add_reader(self._descriptor, self._pump)
        self.send(frames.pack(frames.HELLO, options=hello))

    def send(self, frame: bytes) -> None:
        """Sends a frame, together with all others of this iteration of the loop."""
        if self.failure is None:
            self.output.append(frame)
            if not self._is_due:
                self._is_due = True
                self.loop.call_soon(self._flush)

    def _flush(self) -> None:
        self._is_due = False
        if self.output:
            self._pump()

    def _pump(self) -> None:
        was_due, self._is_due = self._is_due, True
        output = self.output
        try:
            for _ in range(_EXCHANGES_MAX):
                if self.failure is not None:
                    return
                data = b"".join(output)
                output.clear()
                size = self._library.flotilla_exchange(self._handle, data, len(data), self._buffer, _BUFFER_SIZE)
                if size < 0:
                    raise Stopped(f"the library refused an exchange with error {size}")
                if size:
                    self._read(self._view[:size].tobytes())
                if not output:
                    break
        except BaseException as problem:
            # Frames are lost, for example to KeyboardInterrupt. The runs continue as they do after a crash.
            self.has_crashed = isinstance(problem, Exception)
            self.close(Stopped(f"the node was interrupted by {problem!r}"))
            raise
        self._is_due = was_due
        if not was_due and (output or self.expects_output()):
            self._is_due = True
            self.loop.call_soon(self._flush)

    def _read(self, data: bytes) -> None:
        if partial := self._partial:
            partial += data
            if len(partial) < 32 or len(partial) < int.from_bytes(partial[:4], "little"):
                return
            data = bytes(partial)
            partial.clear()
        start, length = 0, len(data)
        while length - start >= 32 and self.failure is None:
            size, kind, flags, name_size, options_size, call, scope, execution = frames.HEADER.unpack_from(data, start)
            if start + size > length:
                break
            name_end = start + 32 + name_size
            options_end = name_end + options_size
            name, options = data[start + 32 : name_end], data[name_end:options_end]
            start += size
            if kind >= frames.BEGIN:
                self.receive(kind, flags, call, scope, execution, name, options, data[options_end:start])
            else:
                self._receive_own(kind, call, name, options, data[options_end:start])
        partial += data[start:]

    def _receive_own(self, kind: int, call: int, name: bytes, options: bytes, payload: bytes) -> None:
        if kind == frames.RESPONSE or kind == frames.REFUSAL:
            if respond := self._requests.pop(call, None):
                respond(kind, payload)
        elif kind == frames.LOG:
            fields = parse(options) or {}
            text = payload.decode(errors="replace") + "".join(f" {key}={value}" for key, value in fields.items())
            node_log.log(LOG_LEVELS.get(name.decode(), logging.INFO), "%s", text, extra={"flotilla": fields})
        elif kind == frames.READY:
            self.facts = parse(options) or {}
            self.settled.set()
        elif kind == frames.CLOSED:
            self.has_crashed = bool(payload)
            failure = _failures.from_payload(payload) if payload else None
            if failure and self.settled.is_set():
                node_log.error("the node has stopped: %s", failure)
            self.close(failure)

    def receive(
        self, kind: int, flags: int, call: int, scope: int, execution: int, name: bytes, options: bytes, payload: bytes
    ) -> None:
        """Handles a frame about an execution or a piece of work."""

    def expects_output(self) -> bool:
        """Whether tasks were just started that may have frames to send in the next iteration of the loop."""
        return False

    def did_begin_stop(self) -> None:
        """The grace period has begun."""

    def did_close(self) -> None:
        """Releases what depended on the handle."""

    def check_open(self) -> None:
        """Raises `Stopped` if the handle is closed."""
        if self.failure is not None:
            raise Stopped(str(self.failure))

    async def request(
        self, kind: int, name: str = "", options: bytes = b"", payload: bytes = b"", scope: int = 0, flags: int = 0
    ) -> bytes:
        """Sends a request or a call of a piece of work, and returns the body of its response."""
        response: asyncio.Future[tuple[int, bytes]] = self.loop.create_future()

        def respond(kind: int, body: bytes) -> None:
            if not response.done():
                response.set_result((kind, body))

        number = self.submit(respond, kind, name, options, payload, scope, flags)
        try:
            outcome, body = await response
        except asyncio.CancelledError:
            if kind == frames.REQUEST and number in self._requests:
                self.send(frames.pack(frames.WITHDRAW, number))
            raise
        if outcome == frames.RESPONSE:
            return body
        raise _failures.from_payload(body)

    def submit(
        self,
        respond: Callable[[int, bytes], None],
        kind: int,
        name: str = "",
        options: bytes = b"",
        payload: bytes = b"",
        scope: int = 0,
        flags: int = 0,
    ) -> int:
        """Like `request`, but passes the kind and the payload of the answer to a callback."""
        self.check_open()
        number = self._last_request % 0xFFFF_FFFF + 1
        while number in self._requests:
            number = number % 0xFFFF_FFFF + 1
        self.send(frames.pack(kind, number, scope, 0, flags, name, options, payload))
        self._last_request, self._requests[number] = number, respond
        return number

    async def stop(self) -> None:
        """Hands runs over and closes. If it is cancelled, it closes at once."""
        if self.failure is not None:
            return
        try:
            if not self.is_stopping:
                self.is_stopping = True
                self.send(frames.pack(frames.STOP))
                self.did_begin_stop()
            await self.closed.wait()
        finally:
            self.close()

    def close(self, failure: BaseException | None = None) -> None:
        """Releases the handle at once."""
        if self.failure is not None:
            return
        self.failure = failure or Stopped("the node or client is closed")
        _open.discard(self)
        if not self.loop.is_closed():
            self.loop.remove_reader(self._descriptor)
        self._library.flotilla_close(self._handle)
        self.did_close()
        if not self.loop.is_closed():
            reason = _failures.describe(self.failure if isinstance(self.failure, FlotillaError) else Stopped("closed"))
            requests, self._requests = self._requests, {}
            for respond in requests.values():
                respond(frames.REFUSAL, reason)
            self.settled.set()
            self.closed.set()


@atexit.register
def _close_all() -> None:
    for connection in list(_open):
        if connection.loop.is_running():
            # Its loop is on another thread, and owns everything but the handle.
            connection.failure = Stopped("the interpreter is exiting")
            connection._library.flotilla_close(connection._handle)
        else:
            connection.close()


def _disown_all() -> None:
    # The child shares the parent's epoll set, so it must not remove the descriptor from it.
    for connection in _open:
        connection.failure = Stopped(_FORKED)
    _open.clear()


os.register_at_fork(after_in_child=_disown_all)
