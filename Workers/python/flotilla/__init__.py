"""Does tasks for workflows of a Flotilla fleet.

from flotilla import Worker

worker = Worker(["http://127.0.0.1:8001", "http://127.0.0.1:8002"], queue="media")

@worker.task("resize")
def resize(photo, task):
    task.heartbeat(0.5)
    return {"width": 200}

worker.run(concurrency=8)
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import http.client
import inspect
import json
import logging
import os
import random
import re
import socket
import ssl
import threading
import time
import types
import urllib.parse
from queue import SimpleQueue
from typing import Any, Callable, Iterator, Mapping, Sequence, TypeVar

from . import _calling, _forks, _outcomes, _watch

__all__ = ["Task", "TaskCancelled", "TaskError", "Worker", "WorkerError"]

Handler = TypeVar("Handler", bound=Callable[..., Any])

_log = logging.getLogger("flotilla")
# Not the module's own generator, which tasks may seed.
_random = random.SystemRandom()


class WorkerError(Exception):
    """The fleet refuses this worker: its token, its queue, or what it says of itself."""

    #: The HTTP status of the refusal.
    status: int = 0


class TaskError(Exception):
    """What a task fails with. Other exceptions are tried again, as the workflow says."""

    def __init__(self, message: str, *, retryable: bool = True, type: str = "") -> None:
        super().__init__(message)
        self.retryable = retryable
        self.type = type


class TaskCancelled(BaseException):
    """Nobody waits for the task any more. What it began is to be cleaned up."""


class Task:
    """A task that a function does."""

    def __init__(self, document: Mapping[str, Any]) -> None:
        self.name: str = document["task"]
        self.input: Any = document.get("input")
        #: From 1 on.
        self.attempt: int = document.get("attempt", 1)
        #: The same for each attempt, for receivers that drop repetitions.
        self.idempotency_key: str = document.get("idempotencyKey", "")
        #: How far the attempt before said that it was.
        self.last_progress: Any = document.get("progress")
        self._token: str = document["token"]
        self._resources: Mapping[str, int] = document.get("resources", {})
        self._progress: Any = None
        self._sent_progress: Any = None
        self._cancelled = threading.Event()

    @property
    def is_cancelled(self) -> bool:
        """Whether nobody waits for the task any more."""
        return self._cancelled.is_set()

    def heartbeat(self, progress: Any = None) -> None:
        """Tells how far the task is: any JSON value, which the next attempt finds in `last_progress`.

        Cheap: the worker says by itself, every few seconds, that its tasks go on.
        Raises `TaskCancelled` where nobody waits for the task any more.
        Raises `TypeError` or `ValueError` if the progress is not JSON, or takes more than 45,000 bytes.
        """
        if progress is not None:
            self._progress = _outcomes.snapshot(progress)
        if self._cancelled.is_set():
            raise TaskCancelled()


class _Connection:
    """A connection to a node. `http.client` takes longer for a request than a node does for the task."""

    _PLAIN_HEAD = re.compile(rb"HTTP/1\.1 ([2-5]\d\d) .*?\r\n\r\n", re.DOTALL)
    _LENGTH = re.compile(rb"\ncontent-length: *(\d+)\r")

    def __init__(self, address: str, tls: ssl.SSLContext | None, token: str | None) -> None:
        url = urllib.parse.urlsplit(address)
        is_secure = url.scheme == "https"
        self.sock = socket.create_connection((url.hostname, url.port or (443 if is_secure else 80)), timeout=3)
        self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls and is_secure:
            self.sock = tls.wrap_socket(self.sock, server_hostname=url.hostname)
        _forks.keep_from_children(self.sock)
        self._reader: Any = self.sock.makefile("rb")
        self._prefix = url.path.rstrip("/")
        self._headers = f"Host: {url.netloc}\r\nContent-Type: application/json\r\nPrefer: verbatim-json\r\n"
        if token:
            self._headers += f"Authorization: Bearer {token.strip()}\r\n"

    def post(self, path: str, content: bytes, timeout: float, extra: str = "") -> tuple[int, bytes, bool]:
        """Returns the answer's status and body, and whether the connection stays open."""
        if self.sock.gettimeout() != timeout:
            self.sock.settimeout(timeout)
        request = f"POST {self._prefix}{path} HTTP/1.1\r\n{self._headers}{extra}Content-Length: {len(content)}\r\n\r\n"
        # A server that refuses a large body closes before it has read all of it, and its answer is still to be read.
        try:
            self.sock.sendall(request.encode() + content)
        except (BrokenPipeError, ConnectionResetError):
            if not self._reader.peek():
                raise
        head = self._PLAIN_HEAD.match(self._reader.peek())
        lines = head[0].lower() if head else b""
        length = self._LENGTH.search(lines)
        if not head or b"\ntransfer-encoding:" in lines or not (length or head[1] == b"204"):
            # A proxy may answer in ways that nodes do not.
            source: Any = types.SimpleNamespace(makefile=lambda _: self._reader)
            with http.client.HTTPResponse(source) as response:
                response.begin()
                return response.status, response.read(), False
        count = head.end() + (int(length[1]) if length else 0)
        answer = self._reader.read(count)
        if len(answer) < count:
            raise http.client.IncompleteRead(answer)
        return int(head[1]), answer[head.end() :], b"\nconnection: close" not in lines

    def close(self) -> None:
        self._reader.close()
        self.sock.close()


class Worker:
    """A process that does tasks of a queue.

    addresses: the HTTP interfaces of some nodes; where one does not answer, the next is asked.
    token: of the role `worker` (default: FLOTILLA_TOKEN).
    cafile: the certificate authority of the fleet, for addresses with https.
    certificate: a client certificate and its key, as files.
    labels, resources: what tasks may ask for, and what they take of this worker.
    watch: whether the tasks go to other workers as soon as this one's connection closes and it does not return.
    """

    #: How many seconds a worker that ends tries to tell of it.
    _FAREWELL = 5
    #: For how many seconds a call is retried in a way that the timeout of another one aborts. Without a limit,
    #: a large result that delays the heartbeats on a slow link would never arrive.
    _IMPATIENCE = 35

    def __init__(
        self,
        addresses: str | Sequence[str],
        queue: str = "default",
        *,
        name: str | None = None,
        token: str | None = None,
        cafile: str | None = None,
        certificate: tuple[str, str] | None = None,
        labels: Mapping[str, str] | None = None,
        resources: Mapping[str, int] | None = None,
        watch: bool = True,
    ) -> None:
        self.addresses = [addresses] if isinstance(addresses, str) else list(addresses)
        if not self.addresses:
            raise ValueError("a worker needs the address of a node, such as http://127.0.0.1:8001")
        for address in self.addresses:
            if urllib.parse.urlsplit(address).scheme not in ("http", "https"):
                raise ValueError(f"{address!r} is no address; write http://127.0.0.1:8001")
        self.queue = queue
        self.id = f"worker-{_random.getrandbits(64):x}"
        self._process = os.getpid()
        self._is_watched = watch
        self.name = name or f"{os.uname().nodename}-{os.getpid()}"
        self.labels = dict(labels or {})
        self.resources = dict(resources or {})
        self._token = token or os.environ.get("FLOTILLA_TOKEN")
        self._tls: ssl.SSLContext | None = None
        if any(address.startswith("https:") for address in self.addresses):
            self._tls = ssl.create_default_context(cafile=cafile)
            if certificate:
                self._tls.load_cert_chain(*certificate)
        self._handlers: dict[str, Callable[[Task], Any]] = {}
        self._running: dict[str, Task] = {}
        self._changed = threading.Condition()
        self._stopping = threading.Event()
        self._ended = threading.Event()
        self._current = 0
        self._concurrency = 0
        self._poll: _Connection | None = None
        # The fleet takes back the tasks of the polls between these two. A restarted worker may have the same ID.
        self._sent_poll = self._answered_poll = _random.getrandbits(48)
        self._idle: dict[str, list[_Connection]] = {}
        self._abortable: dict[_Connection, str] = {}
        self._given: SimpleQueue[Task | None] = SimpleQueue()
        self._thread_count = 0
        self._warns_at = self._wary_until = 0.0

    def task(self, name: str | None = None) -> Callable[[Handler], Handler]:
        """Has a function do the tasks of a name: `f(input)` or `f(input, task)`, also an `async` one.

        A parameter with a default keeps it, unless it is named `task` or annotated as a `Task`.
        """
        if callable(name):
            raise TypeError("write @worker.task() with its parentheses")

        def register(function: Handler) -> Handler:
            call = _calling.bind(function, Task)

            def handle(task: Task) -> Any:
                result = call(task.input, task)
                return asyncio.run(result) if inspect.iscoroutine(result) else result

            self._handlers[name or function.__name__] = handle
            return function

        return register

    def run(self, concurrency: int = 1, patience: float = 30) -> None:
        """Does tasks until `stop()`, SIGTERM or SIGINT.

        patience: for how many seconds what runs then may go on; what is not done is given to another worker.
        """
        if not self._handlers:
            raise ValueError('there is no task; register one with @worker.task("resize")')
        if concurrency < 1:
            raise ValueError(f"concurrency must be at least 1, got {concurrency}")
        if self._process != os.getpid():
            # Each fork of one worker is a worker of its own.
            self.id = f"{self.id}-{os.getpid()}"
        self._concurrency = concurrency
        with _forks.stopping_on_signals(self.stop):
            self._run(patience)

    def _run(self, patience: float) -> None:
        registration = self._call("/v1/workers", {"id": self.id, **self._profile()}, until=self._stopping.is_set)
        if registration is None:
            return
        beat = threading.Thread(target=self._beat, args=(registration["heartbeatSeconds"],), daemon=True)
        beat.start()
        watch = _watch.Watch(self.addresses, self._connect, self._leave, self.id, self.queue)
        if self._is_watched:
            watch.start(self._current)
        _log.info("%s does %s of queue %s", self.name, ", ".join(sorted(self._handlers)), self.queue)
        try:
            self._take_tasks(registration["pollSeconds"])
        finally:
            self._stopping.set()
            # What was asked last may still be answered, and nobody would hear it.
            farewell = time.monotonic() + self._FAREWELL
            path = f"/v1/workers/{self.id}/poll"
            with contextlib.suppress(WorkerError):
                self._call(path, {**self._profile(), "slots": 0}, timeout=3, until=lambda: time.monotonic() > farewell)
            with self._changed:
                self._changed.wait_for(lambda: not self._running, patience)
                left = list(self._running.values())
            self._ended.set()
            for _ in range(self._thread_count):
                self._given.put(None)
            farewell = time.monotonic() + self._FAREWELL
            for task in left:
                task._cancelled.set()
                self._tell(task, b'{"released":true}', until=lambda: time.monotonic() > farewell)
            watch.stop()
            for connection in [each for idle in self._idle.values() for each in idle]:
                connection.close()
            self._idle.clear()

    def stop(self) -> None:
        """Takes no more tasks, and has `run()` return once what runs is done. From any thread."""
        self._stopping.set()
        connection = self._poll
        if connection is not None:
            with contextlib.suppress(OSError):
                connection.sock.shutdown(socket.SHUT_RDWR)

    # Tasks

    def _profile(self) -> dict[str, Any]:
        with self._changed:
            running = list(self._running.values())
        resources = dict(self.resources)
        for task in running if resources else ():
            for name, amount in task._resources.items():
                resources[name] = resources.get(name, 0) - amount
        return {
            "name": self.name,
            "queue": self.queue,
            "tasks": sorted(self._handlers),
            "slots": max(0, self._concurrency - len(running)),
            "running": len(running),
            "labels": self.labels,
            "resources": resources,
        }

    def _take_tasks(self, longest: int) -> None:
        while not self._stopping.is_set():
            with self._changed:
                if len(self._running) >= self._concurrency:
                    # Woken by a signal's handler as well.
                    self._changed.wait(0.5)
                    continue
            profile = self._profile()
            # What the worker has may be more soon: the question says only what it is now.
            # A load balancer may send further polls to a node that hangs, and each would stop all work.
            is_wary = time.monotonic() < self._wary_until
            wait = longest if profile["resources"] == self.resources and not is_wary else 1
            path = f"/v1/workers/{self.id}/poll?wait={wait}s"
            until = self._stopping.is_set if is_wary else self._ends_long_poll
            answer = self._call(path, profile, timeout=wait + (4 if is_wary else 15), until=until, is_poll=True)
            if answer is not None:
                self._answered_poll = self._sent_poll
            for document in (answer or {}).get("tasks", []):
                task = Task(document)
                with self._changed:
                    self._running[task._token] = task
                if self._thread_count < len(self._running):
                    self._thread_count += 1
                    threading.Thread(target=self._serve, daemon=True).start()
                self._given.put(task)

    def _ends_long_poll(self) -> bool:
        return self._stopping.is_set() or time.monotonic() < self._wary_until

    def _serve(self) -> None:
        while task := self._given.get():
            # What one task sets in a context variable is not the next one's.
            contextvars.Context().run(self._perform, task)

    def _perform(self, task: Task) -> None:
        try:
            try:
                report = _outcomes.success(self._handlers[task.name](task))
            except BaseException as error:  # noqa: BLE001 (sys.exit() ends a task, and not the worker)
                report = _outcomes.failure(error, retryable=not isinstance(error, TaskError) or error.retryable)
                if not task.is_cancelled:
                    _log.warning("%s failed: %r", task.name, error, exc_info=not isinstance(error, TaskError))
            if not task.is_cancelled:
                self._tell(task, report, until=self._ended.is_set)
        finally:
            with self._changed:
                self._running.pop(task._token, None)
                self._changed.notify_all()

    def _tell(self, task: Task, report: bytes, until: Callable[[], bool]) -> None:
        if task._progress is not task._sent_progress and not report.startswith(b'{"output"'):
            # The next attempt continues from here.
            self._send_heartbeat([task], until)
        path = f"/v1/tasks/{task._token}"
        try:
            try:
                # Behind a load balancer, nothing else would end a request to a node that hangs.
                self._call(path, report, timeout=10 if len(report) < 50_000 else 35, until=until)
            except WorkerError as error:
                if error.status not in (400, 413, 422):
                    raise
                # Silence would have the task run again.
                self._call(path, _outcomes.refusal(f"the node refused the result: {error}"), until=until)
        except WorkerError as error:
            _log.warning("%s: %s", task.name, error)

    def _beat(self, interval: float) -> None:
        while not self._ended.wait(interval):
            with self._changed:
                running = list(self._running.values())
            moved = [task for task in running if task._progress is not task._sent_progress]
            if running and not self._send_heartbeat(running, self._ended.is_set) and moved:
                # The node may have refused one task's progress, which must not silence the others.
                self._send_heartbeat(running, self._ended.is_set, with_progress=False)
                for task in moved:
                    task._sent_progress = None
                    self._send_heartbeat([task], self._ended.is_set)

    def _send_heartbeat(self, tasks: Sequence[Task], until: Callable[[], bool], with_progress: bool = True) -> bool:
        """Returns whether the node has accepted it. Progress that it refuses is not sent again."""
        news = {task: task._progress for task in tasks if with_progress and task._progress is not task._sent_progress}
        assignments = [{"token": task._token, **({"progress": news[task]} if task in news else {})} for task in tasks]
        try:
            body = {**self._profile(), "assignments": assignments}
            # A node that is lost answers nothing, and the tasks are not to be lost with it.
            answer = self._call(f"/v1/workers/{self.id}/heartbeat", body, timeout=3, until=until)
        except WorkerError as error:
            _log.warning("a heartbeat failed: %s", error)
            return False
        finally:
            for task, progress in news.items():
                task._sent_progress = progress
        cancelled = set((answer or {}).get("cancel", []))
        for task in tasks:
            if task._token in cancelled:
                task._cancelled.set()
        return True

    # Nodes

    def _call(
        self,
        path: str,
        body: Mapping[str, Any] | bytes,
        *,
        until: Callable[[], bool],
        timeout: float = 35,
        is_poll: bool = False,
    ) -> Any:
        """Asks until a node answers, or there is no more time for it: all calls may arrive twice."""
        pause, began_at = 0.1, time.monotonic()
        while True:
            current, sent_at = self._current, time.monotonic()
            address = self.addresses[current % len(self.addresses)]
            may_abort = is_poll or sent_at - began_at < self._IMPATIENCE
            try:
                status, answer = self._send(address, path, body, timeout, is_poll, may_abort)
                if status < 300:
                    return json.loads(answer) if answer else None
                # A node of an earlier version knows nothing of workers.
                is_unknown = status == 404 and path.startswith("/v1/workers")
                if not is_unknown and status not in (408, 429, 502, 503, 504):
                    refusal = WorkerError(self._problem(status, answer))
                    refusal.status = status
                    raise refusal
            except (OSError, http.client.HTTPException) as error:
                _log.debug("%s: %s", address, error)
                if isinstance(error, socket.timeout):
                    self._leave(address)
                    if is_poll:
                        # A slow node must get the time to answer in the end.
                        timeout = max(timeout, min(35, 2 * timeout))
            if until():
                return None
            if pause >= 2 and time.monotonic() >= self._warns_at:
                self._warns_at = time.monotonic() + 30
                _log.warning("no node responds at %s; retrying", ", ".join(self.addresses))
            if self._current == current:
                self._current += 1
            if is_poll and time.monotonic() - sent_at > 0.2:
                # A poll that was held and then dropped is no sign of an outage.
                pause = 0.1
            time.sleep(pause * _random.uniform(0.5, 1))
            pause = min(2, pause * 2)

    def _is_current(self, address: str) -> bool:
        return address == self.addresses[self._current % len(self.addresses)]

    def _leave(self, address: str) -> None:
        """Aborts the requests to an address that has timed out, so that they go to the next one, if there is one."""
        if set(self.addresses) == {address}:
            self._wary_until = time.monotonic() + 30
            return
        with self._changed:
            while self._is_current(address):
                self._current += 1
            for connection, target in self._abortable.items():
                if target == address:
                    with contextlib.suppress(OSError):
                        # `SSLSocket.shutdown` would drop the TLS state that another thread is using.
                        socket.socket.shutdown(connection.sock, socket.SHUT_RDWR)

    @contextlib.contextmanager
    def _aborting_on_leave(self, connection: _Connection, address: str) -> Iterator[None]:
        with self._changed:
            if not self._is_current(address):
                raise ConnectionAbortedError("the worker has left this node")
            self._abortable[connection] = address
        try:
            yield
        finally:
            with self._changed:
                del self._abortable[connection]

    def _number_poll(self, path: str) -> str:
        """Returns the header line of a poll, and nothing for another request."""
        if not path.partition("?")[0].endswith("/poll"):
            return ""
        self._sent_poll += 1
        return f"Flotilla-Poll: {self._sent_poll} {self._answered_poll}\r\n"

    def _connect(self, address: str) -> _Connection:
        return _Connection(address, self._tls, self._token)

    def _send(
        self, address: str, path: str, body: Mapping[str, Any] | bytes, timeout: float, is_poll: bool, may_abort: bool
    ) -> tuple[int, bytes]:
        content = body if isinstance(body, bytes) else json.dumps(body).encode()
        while True:
            with self._changed:
                idle = self._idle.get(address)
                used = idle.pop() if idle else None
            connection = used or self._connect(address)
            try:
                if is_poll:
                    self._poll = connection
                    if self._stopping.is_set():
                        raise ConnectionAbortedError("the worker ends")
                with self._aborting_on_leave(connection, address) if may_abort else contextlib.nullcontext():
                    status, answer, stays_open = connection.post(path, content, timeout, self._number_poll(path))
            except socket.timeout:
                connection.close()
                raise
            except (OSError, http.client.HTTPException):
                connection.close()
                # The node may have closed it while nothing was sent.
                if used and self._is_current(address) and not self._stopping.is_set():
                    continue
                raise
            finally:
                if is_poll:
                    self._poll = None
            if stays_open:
                with self._changed:
                    self._idle.setdefault(address, []).append(connection)
            else:
                connection.close()
            return status, answer

    @staticmethod
    def _problem(status: int, answer: bytes) -> str:
        try:
            return str(json.loads(answer)["detail"])
        except (ValueError, KeyError, TypeError):
            return f"the node answered with status {status}"
