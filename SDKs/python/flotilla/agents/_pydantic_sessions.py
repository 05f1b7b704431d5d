"""Gives each run of an agent its own session with an MCP server, because the server may keep state in it.

A session belongs to the node's event loop. It ends with the run, or with its execution.
"""

import asyncio
import contextlib
import contextvars
import copy
from collections.abc import AsyncIterator, Iterator
from typing import Any

from pydantic_ai.durable_exec import _base
from pydantic_ai.durable_exec._toolset import toolset_for_unit

from .._execution import required
from .._guard import allow_io
from .._host import Host
from ._pydantic_history import Snapshots
from ._replay import warn_of_run

_METHOD_NOT_FOUND = -32601
_PING_SECONDS = 2


def _transport(toolset: Any) -> Any:
    """A config with one server holds that server's transport."""
    return getattr(toolset.client.transport, "transport", toolset.client.transport)


def _can_be_private(toolset: Any) -> bool:
    """All runs share a session that the application has opened, and a process that is kept alive."""
    from fastmcp.client import transports as kinds

    transport = _transport(toolset)
    is_own = isinstance(transport, kinds.StreamableHttpTransport | kinds.SSETransport | kinds.FastMCPTransport)
    return not toolset._running_count and (is_own or getattr(transport, "keep_alive", True) is False)


def _private(toolset: Any) -> Any:
    """Returns a copy with a connection of its own."""
    from fastmcp.client.transports import StdioTransport

    own = copy.copy(toolset)
    vars(own).pop("_enter_lock", None)
    own.client, own._running_count, own._exit_stack = toolset.client.new(), 0, None
    if isinstance(given := _transport(own), StdioTransport):
        process = StdioTransport(given.command, given.args, given.env, given.cwd, False, given.log_file)
        if own.client.transport is given:
            own.client.transport = process
        else:
            # The config has the server's timeout.
            own.client.transport = copy.copy(own.client.transport)
            own.client.transport.transport, own.client.transport._transports = process, [process]
    return own


class _Hold:
    """Keeps an entered toolset open."""

    def __init__(self, toolset: Any, original: Any, host: Host) -> None:
        #: It gets the notifications of the copy's client.
        self.original = original
        self.toolset, self._loop, self._end = toolset, asyncio.get_running_loop(), asyncio.Event()
        task = self._loop.create_task(self._exit_at_end(), context=contextvars.Context())
        host.closers[task] = self._end
        task.add_done_callback(host.closers.pop)

    async def _exit_at_end(self) -> None:
        try:
            await self._end.wait()
        finally:
            with contextlib.suppress(Exception):
                await self.toolset.__aexit__(None, None, None)

    @property
    def has_session(self) -> bool:
        """Newer versions of the protocol have none, but a server that the client starts still has a state."""
        from fastmcp.client.transports import StreamableHttpTransport

        is_remote = isinstance(_transport(self.toolset), StreamableHttpTransport)
        return self.toolset.client.initialize_result is not None or not is_remote

    async def is_alive(self) -> bool:
        """A server forgets its sessions in a restart. A busy one may not answer."""
        try:
            async with asyncio.timeout(_PING_SECONDS):
                await self.toolset.client.ping()
        except Exception as problem:
            code = getattr(getattr(problem, "error", None), "code", None)
            return isinstance(problem, TimeoutError) or code == _METHOD_NOT_FOUND
        return True

    def release(self) -> None:
        # The loop may have closed meanwhile.
        with allow_io(), contextlib.suppress(RuntimeError):
            self._loop.call_soon_threadsafe(self._end.set)


class Sessions:
    """Those of one run of an agent, by the IDs of their toolsets."""

    def __init__(self) -> None:
        self._host, self._run = required("an agent").host, required("an agent").info.id
        self._holds: dict[str, _Hold] = {}
        self._locks: dict[str, asyncio.Lock] = {}
        self._is_closed = False
        #: The toolsets whose tools have returned, also in a replay.
        self.used = set[str]()
        #: How often each server had announced other tools at the end of the latest step.
        self.generations: dict[str, int] = {}
        #: Those of the dynamic tools that a step of this execution has listed, by name. Each run may get others.
        self.functions: dict[str, object] = {}
        self.snapshots = Snapshots()

    async def open(self, toolset: Any, ctx: Any) -> _Hold:
        """In a step: enters the toolset of the run. The caller exits it."""
        async with self._locks.setdefault(toolset.id, asyncio.Lock()):
            if (hold := self._holds.get(toolset.id)) is not None:
                if hold.has_session and await hold.is_alive():
                    await hold.toolset.__aenter__()
                    return hold
                self._holds.pop(toolset.id).release()
            await (own := _private(original := await toolset.for_run(ctx))).__aenter__()
            hold = self._holds[toolset.id] = _Hold(own, original, self._host)
            try:
                await own.__aenter__()
            finally:
                if self._is_closed:
                    self._holds.pop(toolset.id).release()
            if hold.has_session and toolset.id in self.used:
                warn_of_run(
                    self._run,
                    f"MCP toolset '{toolset.id}' has a new session after a replay or a lost connection, "
                    "so its server may lack the state of the agent's earlier calls",
                )
            return hold

    def close(self) -> None:
        self._is_closed = True
        for each in [*self._holds.values()]:
            each.release()


current_sessions = contextvars.ContextVar[Sessions | None]("flotilla.sessions", default=None)


@contextlib.contextmanager
def keeping_sessions() -> Iterator[None]:
    """Encloses the run of an agent."""
    outer = current_sessions.get()
    current_sessions.set(own := Sessions())
    try:
        yield
    finally:
        own.close()
        current_sessions.set(outer)


#: In a tool's step: gets the toolsets whose servers have announced other tools.
relisted: contextvars.ContextVar[list[object]] = contextvars.ContextVar("flotilla.relisted")


@contextlib.contextmanager
def _watching_tools(own: Any, notified: Any) -> Iterator[None]:
    """Also notices an announcement that has arrived since the run's previous step."""
    seen = sessions.generations if (sessions := current_sessions.get()) else {}
    before = seen.setdefault(own.id, notified._tools_cache_generation)
    try:
        yield
    finally:
        if notified._tools_cache_generation != before:
            own._cached_tools, seen[own.id] = None, notified._tools_cache_generation
            relisted.get([]).append(own)


@contextlib.asynccontextmanager
async def _toolset_for_step(toolset: Any, ctx: Any) -> AsyncIterator[Any]:
    if (sessions := current_sessions.get()) is None or not _can_be_private(toolset):
        async with toolset_for_unit(toolset, ctx) as own:
            with _watching_tools(own, own):
                yield own
        return
    hold = await sessions.open(toolset, ctx)
    try:
        with _watching_tools(hold.toolset, hold.original):
            yield hold.toolset
    finally:
        await hold.toolset.__aexit__(None, None, None)


def install() -> None:
    """Sets the hook of the steps of MCP toolsets."""
    vars(_base)["toolset_for_unit"] = _toolset_for_step
