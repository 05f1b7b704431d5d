"""The API for code without an event loop, such as scripts and Django. The node's loop runs on a thread."""

import asyncio
import atexit
import concurrent.futures
import contextlib
import functools
import importlib
import os
import threading
import time
import weakref
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable, Iterator, Mapping
from typing import Any, Concatenate, Generic, Literal, ParamSpec, Self, TypeVar, Unpack, overload

from . import _exit_hold, _greenlets, _uvicorn
from ._client import Client, StartSettings
from ._daemons import StepThread
from ._encoding import Duration
from ._execution import running
from ._host import Definition
from ._interceptors import Interceptor
from ._messages import Query, Signal, Update
from ._node import Node
from ._objects import Method, Object
from ._records import Stream
from ._runs import Run, UpdateHandle
from ._streams import Retraction, StreamEvent, StreamToken
from ._subtasks import own_loops
from ._termination import termination
from ._threads import ABANDONED_MAX
from ._typing import JSON, Reply, TypeForm, Value
from ._workflows import Workflow
from .errors import Stopped, WrongState

P = ParamSpec("P")
T = TypeVar("T")
In = TypeVar("In")
Out = TypeVar("Out")

_JOIN_SECONDS = 5
_HANDOVER_SECONDS = 15

_nodes: set[Client] = set()
os.register_at_fork(after_in_child=_nodes.clear)


def _finish_steps() -> None:
    hosts = {node._host: _exit_hold.grace_seconds(node._hello["settings"]) for node in list(_nodes) if node._host}
    waits = [asyncio.run_coroutine_threadsafe(host.exit_hold.drain(grace), host.loop) for host, grace in hosts.items()]
    try:
        # A step may be blocking its loop.
        concurrent.futures.wait(waits, max(hosts.values(), default=0))
    finally:
        for host in hosts:
            # Another thread may have closed the node.
            with contextlib.suppress(RuntimeError):
                host.loop.call_soon_threadsafe(host.loop.call_later, _exit_hold.HOLD_SECONDS, host.exit_hold.release)


def _close_nodes() -> None:
    loops = {node: host.loop for node in list(_nodes) if (host := node._host) and not host.loop.is_closed()}
    waits = [asyncio.run_coroutine_threadsafe(node.close(), loop) for node, loop in loops.items()]
    grace = max((_exit_hold.grace_seconds(node._hello["settings"]) for node in loops), default=0)
    # A step may be blocking its loop.
    concurrent.futures.wait(waits, grace + _HANDOVER_SECONDS)


@functools.cache
def _watch_exit() -> None:
    importlib.import_module("._exit_pools", __package__).watch()
    # A handler that is registered when the exit begins runs first.
    vars(threading)["_register_atexit"](atexit.register, _finish_steps)


class _LoopThread:
    """Keeps a client open on a thread. It opens at first use, so a server may create it before it forks."""

    def __init__(self, client: Client) -> None:
        self._client = client
        # A signal handler may close the node while its thread is opening it.
        self._lock = threading.RLock()
        self._opener: int | None = None
        self._loop: asyncio.AbstractEventLoop | None = None
        self._thread: StepThread | None = None
        self._finalizer: Any = None
        self._process = 0
        self._is_closed = False
        self._done = asyncio.Event()

    def _check_caller(self) -> None:
        if execution := running():
            raise execution.refusal("workflow code cannot use a node or a client; use start_child, or a step")
        if threading.current_thread() is self._thread:
            raise WrongState("a blocking call in an async step would block the node; await the method of .aio instead")
        if self._process not in (0, os.getpid()):
            raise Stopped("this process was forked after its parent had opened the node; open it after the fork only")

    def open(self, again: bool = False) -> asyncio.AbstractEventLoop:
        self._check_caller()
        with self._lock:
            # Every greenlet enters a lock that was created before gevent's patch.
            while self._opener not in (None, threading.get_ident()):
                time.sleep(0.01)
            if self._loop is None:
                if self._is_closed and not again:
                    raise Stopped("the node or client is closed")
                was_closed, self._is_closed = self._is_closed, False
                self._opener = threading.get_ident()
                try:
                    self._start()
                    self._wait(self._client.open(), self._running_loop())
                except BaseException:
                    self._is_closed |= was_closed
                    self._end()
                    raise
                finally:
                    self._opener = None
            host = self._client._host
            if host and host.exit_hold.is_active and threading.current_thread() is threading.main_thread():
                # An exit handler may wait for a run.
                self._running_loop().call_soon_threadsafe(host.exit_hold.release)
            return self._running_loop()

    def _running_loop(self) -> asyncio.AbstractEventLoop:
        if self._loop is None:
            raise Stopped("the node or client is closed")
        return self._loop

    def _start(self) -> None:
        # The new greenlet would otherwise see the loop of an async view, and refuse to run its own.
        _greenlets.separate_loops()
        loop, done = asyncio.new_event_loop(), asyncio.Event()
        own_loops.add(loop)
        # A few stuck calls of `to_thread` would fill the default pool. The import fails if the exit has begun.
        with contextlib.suppress(RuntimeError):
            pool = concurrent.futures.ThreadPoolExecutor(ABANDONED_MAX, "flotilla-pool", _greenlets.end_at_fork)
            loop.set_default_executor(pool)

        def serve() -> None:
            with asyncio.Runner(loop_factory=lambda: loop) as runner:
                while not done.is_set():
                    # A task that raises one of these also interrupts the loop. The step that awaits it still gets it.
                    with contextlib.suppress(SystemExit, KeyboardInterrupt):
                        runner.run(done.wait())

        self._loop, self._done, self._process = loop, done, os.getpid()
        self._thread = StepThread(target=serve, name="flotilla", daemon=True)
        # Exit handlers run in reverse order, and these two remove the temporary files and the pools of running steps.
        weakref.finalize(self, int).detach()
        util = importlib.import_module("multiprocessing.util")
        if isinstance(self._client, Node):
            _nodes.add(self._client)
            _uvicorn.before_kill(_close_nodes)
        # A child of `multiprocessing` runs only these at its exit.
        self._finalizer = util.Finalize(None, self.close, exitpriority=100 if self._client in _nodes else 99)
        atexit.register(self._close_at_exit)
        # This fails if the exit has begun.
        with contextlib.suppress(RuntimeError):
            _watch_exit()
        self._thread.start()

    def _close_at_exit(self) -> None:
        # Steps may still use a client. Its finalizer closes it after the nodes.
        if self._client in _nodes or not _nodes:
            self.close()

    def _end(self) -> None:
        loop, self._loop = self._loop, None
        if loop is None:
            return
        atexit.unregister(self._close_at_exit)
        _nodes.discard(self._client)
        # A failed open may leave no finalizer, a closed loop or an unstarted thread.
        if self._finalizer is not None:
            self._finalizer.cancel()
        with contextlib.suppress(RuntimeError):
            loop.call_soon_threadsafe(self._done.set)
        if self._thread is None or self._thread.ident is None:
            loop.close()
        elif self._thread.is_alive():
            # A step that ignores its cancellation must not block the caller.
            self._thread.wait(_JOIN_SECONDS)

    def close(self, **options: bool) -> None:
        if self._process != os.getpid():
            return
        self._check_caller()
        with self._lock:
            loop, self._is_closed = self._loop, True
        if loop is None:
            return
        try:
            # Without the lock, because steps may use the node during their grace period.
            self._wait(self._client.close(**options), loop)
        finally:
            with self._lock:
                if self._loop is loop:
                    self._end()

    @staticmethod
    def _wait(coroutine: Coroutine[Any, Any, T], loop: asyncio.AbstractEventLoop) -> T:
        future = asyncio.run_coroutine_threadsafe(coroutine, loop)
        try:
            return future.result()
        except concurrent.futures.CancelledError:
            raise Stopped("the node or client is closed") from None
        finally:
            # After Ctrl-C, the request must not stay open.
            with contextlib.suppress(RuntimeError):
                future.cancel()

    def run(self, function: Callable[..., Coroutine[Any, Any, T]], /, *args: Any, **kwargs: Any) -> T:
        loop = self.open()
        return self._wait(function(*args, **kwargs), loop)

    def iterate(self, items: AsyncIterator[T]) -> Iterator[T]:
        async def advance() -> list[T]:
            async for item in items:
                return [item]
            return []

        while found := self.run(advance):
            yield found[0]


class _Facade:
    _thread: _LoopThread
    aio: Any


def _blocking(method: Callable[Concatenate[Any, P], Coroutine[Any, Any, T]]) -> Callable[Concatenate[Any, P], T]:
    @functools.wraps(method)
    def call(self: _Facade, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return self._thread.run(method, self.aio, *args, **kwargs)

    return call


def _iterating(method: Callable[Concatenate[Any, P], AsyncIterator[T]]) -> Callable[Concatenate[Any, P], Iterator[T]]:
    @functools.wraps(method)
    def call(self: _Facade, /, *args: P.args, **kwargs: P.kwargs) -> Iterator[T]:
        return self._thread.iterate(method(self.aio, *args, **kwargs))

    return call


class BlockingUpdateHandle(_Facade, Generic[T]):
    """An `UpdateHandle` whose `result` blocks."""

    def __init__(self, thread: _LoopThread, handle: UpdateHandle[T]) -> None:
        self._thread = thread
        #: The same handle for async code.
        self.aio: UpdateHandle[T] = handle
        #: The update's ID.
        self.id = handle.id

    def result(self, *, timeout: Duration | None = None) -> T:
        """See `UpdateHandle.result`."""
        return self._thread.run(self.aio.result, timeout=timeout)


class BlockingRun(_Facade, Generic[Out]):
    """A `Run` whose methods block."""

    def __init__(self, thread: _LoopThread, run: Run[Out]) -> None:
        self._thread = thread
        #: The same run for async code.
        self.aio: Run[Out] = run
        #: The workflow ID.
        self.id = run.id

    def result(self, *, timeout: Duration | None = None) -> Out:
        """See `Run.result`."""
        return self._thread.run(self.aio.result, timeout=timeout)

    @overload
    def signal(
        self,
        signal: Signal[T] | str,
        value: T,
        *,
        sender: str | None = None,
        number: int | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> None: ...
    @overload
    def signal(
        self,
        signal: Signal[None],
        *,
        sender: str | None = None,
        number: int | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> None: ...
    def signal(
        self,
        signal: Signal[Any] | str,
        value: object = None,
        *,
        sender: str | None = None,
        number: int | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> None:
        """See `Run.signal`."""
        self._thread.run(self.aio.signal, signal, value, sender=sender, number=number, headers=headers)

    @overload
    def update(
        self, update: Update[In, T], input: In, *, id: str | None = None, headers: Mapping[str, str] | None = None
    ) -> T: ...
    @overload
    def update(
        self, update: Update[None, T], *, id: str | None = None, headers: Mapping[str, str] | None = None
    ) -> T: ...
    @overload
    def update(
        self, update: str, input: object = None, *, id: str | None = None, headers: Mapping[str, str] | None = None
    ) -> Any: ...
    def update(
        self,
        update: Update[Any, Any] | str,
        input: object = None,
        *,
        id: str | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> Any:
        """See `Run.update`."""
        return self._thread.run(self.aio.update, update, input, id=id, headers=headers)

    @overload
    def start_update(
        self, update: Update[In, T], input: In, *, id: str | None = None, headers: Mapping[str, str] | None = None
    ) -> BlockingUpdateHandle[T]: ...
    @overload
    def start_update(
        self, update: Update[None, T], *, id: str | None = None, headers: Mapping[str, str] | None = None
    ) -> BlockingUpdateHandle[T]: ...
    @overload
    def start_update(
        self, update: str, input: object = None, *, id: str | None = None, headers: Mapping[str, str] | None = None
    ) -> BlockingUpdateHandle[Any]: ...
    def start_update(
        self,
        update: Update[Any, Any] | str,
        input: object = None,
        *,
        id: str | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> BlockingUpdateHandle[Any]:
        """See `Run.start_update`."""
        handle = self._thread.run(self.aio.start_update, update, input, id=id, headers=headers)
        return BlockingUpdateHandle(self._thread, handle)

    def get_update(self, update: Update[Any, Reply] | str, id: str) -> BlockingUpdateHandle[Reply]:
        """See `Run.get_update`."""
        return BlockingUpdateHandle(self._thread, self.aio.get_update(update, id))

    @overload
    def query(self, query: Query[In, T], input: In | None = None) -> T: ...
    @overload
    def query(self, query: str, input: object = None) -> Any: ...
    def query(self, query: Any, input: object = None) -> Any:
        """See `Run.query`."""
        return self._thread.run(self.aio.query, query, input)

    @overload
    def stream(
        self, stream: Stream[T], *, after: str | None = None, retractions: Literal[False] = False
    ) -> Iterator[StreamEvent[T]]: ...
    @overload
    def stream(
        self, stream: str = "progress", *, after: str | None = None, retractions: Literal[False] = False
    ) -> Iterator[StreamEvent[Any]]: ...
    @overload
    def stream(
        self, stream: Stream[T], *, after: str | None = None, retractions: bool
    ) -> Iterator[StreamEvent[T] | Retraction]: ...
    @overload
    def stream(
        self, stream: str = "progress", *, after: str | None = None, retractions: bool
    ) -> Iterator[StreamEvent[Any] | Retraction]: ...
    def stream(
        self, stream: Any = "progress", *, after: str | None = None, retractions: bool = False
    ) -> Iterator[StreamEvent[Any] | Retraction]:
        """See `Run.stream`."""
        return self._thread.iterate(self.aio.stream(stream, after=after, retractions=retractions))

    def stream_token(self, *, expires: Duration | None = None) -> StreamToken:
        """See `Run.stream_token`."""
        return self._thread.run(self.aio.stream_token, expires=expires)

    def checkpoint(self, key: str, type: TypeForm[Value] = JSON, *, timeout: Duration | None = None) -> Value:
        """See `Run.checkpoint`."""
        value: Value = self._thread.run(self.aio.checkpoint, key, type, timeout=timeout)
        return value

    def checkpoints(self, key: str, type: TypeForm[Value] = JSON) -> list[Value]:
        """See `Run.checkpoints`."""
        return self._thread.run(self.aio.checkpoints, key, type)

    def fork(self, step: str, *, id: str | None = None, version: int | None = None) -> "BlockingRun[Out]":
        """See `Run.fork`."""
        return BlockingRun(self._thread, self._thread.run(self.aio.fork, step, id=id, version=version))

    describe = _blocking(Run.describe)
    history = _blocking(Run.history)
    cancel = _blocking(Run.cancel)
    terminate = _blocking(Run.terminate)
    pause = _blocking(Run.pause)
    resume = _blocking(Run.resume)
    retry = _blocking(Run.retry)
    delete = _blocking(Run.delete)


class BlockingClient(_Facade):
    """A `Client` whose methods block. It is thread-safe, opens at first use, and closes when the interpreter exits."""

    def __init__(
        self,
        join: str | Iterable[str] | None = None,
        *,
        token: str | None = None,
        certs: object = None,
        interceptors: Iterable[Interceptor] = (),
    ) -> None:
        #: The same client for async code on any loop. It works once this one is open.
        self.aio: Client = Client(join, token=token, certs=certs, interceptors=interceptors)
        self._thread = _LoopThread(self.aio)

    def open(self) -> Self:
        """Opens it, unless it is open."""
        self._thread.open(again=True)
        return self

    def close(self) -> None:
        """Gives running steps their grace period, hands runs over, and closes."""
        self._thread.close()

    def __enter__(self) -> Self:
        return self.open()

    def __exit__(self, *exception: object) -> None:
        self.close()

    @overload
    def start(self, workflow: Workflow[In, Out], input: In, **settings: Unpack[StartSettings]) -> BlockingRun[Out]: ...
    @overload
    def start(self, workflow: Workflow[None, Out], **settings: Unpack[StartSettings]) -> BlockingRun[Out]: ...
    @overload
    def start(
        self, workflow: str, input: object = None, *, returns: object = Any, **settings: Unpack[StartSettings]
    ) -> BlockingRun[Any]: ...
    def start(self, workflow: Any, input: object = None, **settings: Any) -> BlockingRun[Any]:
        """See `Client.start`."""
        return BlockingRun(self._thread, self._thread.run(self.aio.start, workflow, input, **settings))

    @overload
    def get_run(self, id: str, returns: Workflow[Any, Out] | type[Out]) -> BlockingRun[Out]: ...
    @overload
    def get_run(self, id: str, returns: object = Any) -> BlockingRun[Any]: ...
    def get_run(self, id: str, returns: object = Any) -> BlockingRun[Any]:
        """See `Client.get_run`."""
        return BlockingRun(self._thread, self.aio.get_run(id, returns))

    @overload
    def call(self, method: Method[In, Out], key: str, input: In, *, id: str | None = None) -> Out: ...
    @overload
    def call(self, method: Method[None, Out], key: str, *, id: str | None = None) -> Out: ...
    @overload
    def call(
        self, method: str, key: str, input: object = None, *, id: str | None = None, returns: object = Any
    ) -> Any: ...
    def call(self, method: Any, key: str, input: object = None, *, id: str | None = None, returns: object = Any) -> Any:
        """See `Client.call`."""
        return self._thread.run(self.aio.call, method, key, input, id=id, returns=returns)

    def state(self, object: Object[T], key: str) -> T:
        """See `Client.state`."""
        state: T = self._thread.run(self.aio.state, object, key)
        return state

    def serve(self) -> None:
        """See `Client.serve`."""
        with termination(self._thread.open()) as signalled:
            self._thread.run(self.aio._serve_until, signalled)
        self.close()

    wait_closed = _blocking(Client.wait_closed)
    request = _blocking(Client.request)
    list_runs = _iterating(Client.list_runs)
    count_runs = _blocking(Client.count_runs)
    resolve = _blocking(Client.resolve)
    reject = _blocking(Client.reject)
    heartbeat = _blocking(Client.heartbeat)
    set_schedule = _blocking(Client.set_schedule)
    get_schedule = _blocking(Client.get_schedule)
    list_schedules = _iterating(Client.list_schedules)
    control_schedule = _blocking(Client.control_schedule)
    backfill_schedule = _blocking(Client.backfill_schedule)
    delete_schedule = _blocking(Client.delete_schedule)
    set_queue = _blocking(Client.set_queue)
    get_queue = _blocking(Client.get_queue)
    list_queues = _iterating(Client.list_queues)
    delete_queue = _blocking(Client.delete_queue)
    requeue = _blocking(Client.requeue)
    create_job = _blocking(Client.create_job)
    get_job = _blocking(Client.get_job)
    list_jobs = _iterating(Client.list_jobs)
    change_job = _blocking(Client.change_job)
    control_job = _blocking(Client.control_job)
    delete_job = _blocking(Client.delete_job)
    apply_blueprint = _blocking(Client.apply_blueprint)
    services = _blocking(Client.services)
    endpoints = _blocking(Client.endpoints)


class BlockingNode(BlockingClient):
    """A `Node` whose methods block. It takes the same arguments. Runs execute only once it is open."""

    def __init__(self, definitions: Iterable[Definition] = (), **settings: Any) -> None:
        self.aio: Node = Node(definitions, **settings)
        self._thread = _LoopThread(self.aio)

    def close(self, *, leave: bool = False) -> None:
        """See `Node.close`."""
        self._thread.close(leave=leave)

    @property
    def listen_address(self) -> str | None:
        """The address that other nodes can join, with the real port if it was given as 0."""
        return self.aio.listen_address

    @property
    def http_address(self) -> str | None:
        """The address of the HTTP API and the dashboard, with the real port if it was given as 0."""
        return self.aio.http_address

    store = _blocking(Node.store)
    load = _blocking(Node.load)
