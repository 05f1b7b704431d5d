"""Keeps workflow code off open connections, whose requests the audit hook does not see."""

import functools
import importlib
import importlib.util
import sys
from typing import Any

from .. import _guard
from .._execution import in_workflow
from ._calls import refuse


def guard_connections() -> None:
    """Patches the HTTP pools of model clients, and the MCP client if it is in use. Its import would take a second."""
    _guard_pools("httpcore")
    _guard_pools("httpcore2")
    if (module := sys.modules.get("mcp.client.session")) is not None:
        _guard_mcp(module.ClientSession)


@functools.cache
def _guard_pools(name: str) -> None:
    if importlib.util.find_spec(name) is None:
        return
    package = importlib.import_module(name)
    handle, handle_async = package.ConnectionPool.handle_request, package.AsyncConnectionPool.handle_async_request

    # Libraries that mock HTTP read these names and signatures.
    def handle_request(self: Any, request: Any) -> Any:
        _guard.check_request()
        return handle(self, request)

    async def handle_async_request(self: Any, request: Any) -> Any:
        _guard.check_request()
        return await handle_async(self, request)

    package.ConnectionPool.handle_request = handle_request
    package.AsyncConnectionPool.handle_async_request = handle_async_request


@functools.cache
def _guard_mcp(session: Any) -> None:
    """The reply would wake the workflow, and the refusal of that would end the connection for all runs."""
    send = session.send_request

    @functools.wraps(send)
    async def send_checked(*args: Any, **kwargs: Any) -> Any:
        if in_workflow():
            refuse("every replay would repeat this request to an MCP server; make it in a step")
        return await send(*args, **kwargs)

    session.send_request = send_checked
