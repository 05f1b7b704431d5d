"""The roles that run workflow code."""

import asyncio
import os
from collections.abc import Iterable

from ._client import Client
from ._decoding import parse
from ._encoding import Duration, duration, encode
from ._host import Definition
from ._interceptors import Interceptor
from ._session import Document, Session, addresses


class Node(Client):
    """A Flotilla node inside this process. It stores runs, and executes those of its workflows.

    Give it `data`, or `memory=True`. Add `id`, `listen` and `join` for a fleet, and `http` for the API and the
    dashboard. `allow_origin` lists the sites whose pages may read streams with a token. Other keywords are
    options of `flotilla node run`, such as `step_grace_period="30s"`.

    Several processes may open one directory, unless it is `exclusive`. One is the node, and another takes over when
    it ends. `threads` limits the plain `def` steps that run at once. A run that waits longer than `evict_after`
    leaves memory. Other nodes take the runs if this loop is blocked for `stall_timeout`. `replay_always` replays
    each run after every record, for tests. `strict_replay` makes every workflow `strict`.
    """

    def __init__(
        self,
        definitions: Iterable[Definition] = (),
        *,
        data: str | os.PathLike[str] | None = None,
        memory: bool = False,
        id: int | None = None,
        listen: str | None = None,
        join: str | Iterable[str] | None = None,
        http: str | None = None,
        allow_origin: str | Iterable[str] | None = None,
        exclusive: bool = False,
        threads: int = 64,
        evict_after: Duration | None = None,
        stall_timeout: Duration | None = None,
        replay_always: bool = False,
        strict_replay: bool = False,
        interceptors: Iterable[Interceptor] = (),
        **settings: object,
    ) -> None:
        # The application may change its working directory while the node runs.
        directory = os.path.abspath(data) if data else data
        Session.__init__(
            self,
            "node",
            {"data": directory, "memory": memory, "id": id, "listen": listen, "join": addresses(join), "http": http}
            | {"strict_replay": strict_replay or None, "allow_origin": addresses(allow_origin)}
            | settings,
            definitions,
            threads,
            interceptors,
            exclusive=exclusive,
            evictAfter=duration(evict_after),
            stallTimeout=duration(stall_timeout),
            replayAlways=replay_always,
        )

    async def close(self, *, leave: bool = False) -> None:
        """Gives running steps their grace period, hands runs over, and closes. Cancelling this closes at once.

        With `leave`, the node is first drained and removed from its fleet, unless it is the last node. It cannot open
        on its data again. If it cannot leave, it closes and raises the reason.
        """
        try:
            if leave and self._host is not None and self._host.failure is None:
                await self._send("POST /host/leave", b"")
        except asyncio.CancelledError:
            self._opened().close()
            raise
        finally:
            await super().close()

    @property
    def is_node(self) -> bool:
        """Whether this process runs the node, and not another process that has opened the same directory."""
        host = self._opened()
        return host.failure is None and bool(host.facts.get("isNode"))

    @property
    def listen_address(self) -> str | None:
        """The address that other nodes can join, with the real port if it was given as 0."""
        return self._opened().facts.get("listen")

    @property
    def http_address(self) -> str | None:
        """The address of the HTTP API and the dashboard, with the real port if it was given as 0."""
        return self._opened().facts.get("http")

    async def store(self, data: bytes) -> Document:
        """Puts bytes into the payload store, and returns a small reference that a step can load."""
        reference: Document = parse(await self._send("POST /host/payloads", bytes(data)))
        return reference

    async def load(self, reference: Document) -> bytes:
        """Returns the bytes behind a reference."""
        return await self._send("POST /host/payloads/load", encode(reference))


class WorkflowWorker(Client):
    """Executes workflows and objects for nodes that need not have their code. It stores nothing.

    `join` lists the HTTP addresses of nodes. `build` names this code, for `pinned` workflows. `health` is the HOST:PORT
    of probes and metrics. `concurrency` limits the runs that execute at once, and `threads` their plain `def` steps.
    Running steps get `grace_period` when it closes. It loses its runs if it is disconnected for `reconnect_window`, or
    if this loop is blocked for `stall_timeout`. Other keywords are options of `flotilla worker run`.

    Opening registers the definitions, and raises `Conflict` if another queue has one of their names.
    """

    def __init__(
        self,
        definitions: Iterable[Definition],
        *,
        join: str | Iterable[str],
        queue: str,
        build: str | None = None,
        health: str | None = None,
        concurrency: int | None = None,
        threads: int = 64,
        grace_period: Duration | str | None = None,
        reconnect_window: Duration | str | None = None,
        stall_timeout: Duration | None = None,
        interceptors: Iterable[Interceptor] = (),
        **settings: object,
    ) -> None:
        named = {"join": addresses(join), "queue": queue, "build": build, "health": health, "concurrency": concurrency}
        for name, length in ("grace_period", grace_period), ("reconnect_window", reconnect_window):
            named[name] = length if isinstance(length, str) else duration(length)
        Session.__init__(
            self, "worker", named | settings, definitions, threads, interceptors, stallTimeout=duration(stall_timeout)
        )
