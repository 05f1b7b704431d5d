"""Keeps the session of an MCP server open between the steps of an agent's run, because the server may keep state in it.

A session belongs to the node's event loop. It ends with the run, or with its execution.
"""

import asyncio
import contextlib
import contextvars
from collections.abc import AsyncIterator, Iterator
from typing import Any

from pydantic_ai.durable_exec import _base
from pydantic_ai.durable_exec._toolset import toolset_for_unit

from .._encoding import warn
from .._guard import allow_io

_METHOD_NOT_FOUND = -32601


class _Hold:
    """One entry of a toolset. Its session is open while it has any, and runs may share it."""

    def __init__(self, toolset: Any) -> None:
        self.toolset, self._loop, self._end = toolset, asyncio.get_running_loop(), asyncio.Event()
        self.task = self._loop.create_task(self._exit_at_end(), context=contextvars.Context())
        _holds.add(self)

    async def _exit_at_end(self) -> None:
        try:
            await self._end.wait()
        finally:
            try:
                with contextlib.suppress(Exception):
                    await self.toolset.__aexit__(None, None, None)
            finally:
                _holds.discard(self)

    def release(self) -> None:
        # The loop may have closed meanwhile.
        with allow_io(), contextlib.suppress(RuntimeError):
            self._loop.call_soon_threadsafe(self._end.set)


_holds = set[_Hold]()


async def _drop_if_broken(toolset: Any) -> None:
    """Closes a session that its server has forgotten, as after a restart. Each run that holds it would keep it open."""
    if not any(each.toolset is toolset for each in [*_holds]):
        return
    try:
        await toolset.client.ping()
    except Exception as problem:
        if getattr(getattr(problem, "error", None), "code", None) != _METHOD_NOT_FOUND:
            holds = [each for each in [*_holds] if each.toolset is toolset]
            for each in holds:
                each.release()
            await asyncio.shield(asyncio.gather(*(each.task for each in holds)))


class Sessions:
    """Those of one run of an agent, by the IDs of their toolsets."""

    def __init__(self) -> None:
        self._holds: dict[str, _Hold] = {}
        self._locks: dict[str, asyncio.Lock] = {}
        self._is_closed = False
        #: The toolsets whose tools have returned, also in a replay.
        self.used = set[str]()

    async def open(self, toolset: Any, ctx: Any) -> Any:
        """In a step: returns the entered toolset of the run. The caller exits it."""
        async with self._locks.setdefault(toolset.id, asyncio.Lock()):
            if (hold := self._holds.get(toolset.id)) is not None:
                await _drop_if_broken(hold.toolset)
                if hold in _holds:
                    return await hold.toolset.__aenter__()
            await _drop_if_broken(own := await toolset.for_run(ctx))
            await own.__aenter__()
            # Newer versions of the protocol have no sessions.
            if not self._is_closed and own.client.initialize_result is not None:
                self._holds[toolset.id] = _Hold(await own.__aenter__())
                if self._is_closed:
                    self.close()
                if toolset.id in self.used:
                    warn(
                        f"MCP toolset '{toolset.id}' has a new session after a replay or a lost connection, "
                        "so its server may lack the state of the agent's earlier calls"
                    )
            return own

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


@contextlib.asynccontextmanager
async def _toolset_for_step(toolset: Any, ctx: Any) -> AsyncIterator[Any]:
    if (sessions := current_sessions.get()) is None or ctx._run_held_toolsets or not hasattr(toolset, "client"):
        async with toolset_for_unit(toolset, ctx) as own:
            yield own
        return
    own = await sessions.open(toolset, ctx)
    try:
        yield own
    finally:
        await own.__aexit__(None, None, None)


def install() -> None:
    """Sets the hook."""
    vars(_base)["toolset_for_unit"] = _toolset_for_step
