"""Gives steps the handling of database connections that Django's views get."""

import contextlib
import contextvars
import functools
import sys
from collections.abc import Callable
from typing import Any

from ._encoding import log

#: These call receivers and `on_commit` callbacks. They take a step for a plain function, and would drop a coroutine.
CALLERS = ("django.dispatch.dispatcher", "django.db.backends.base.base")


def _database() -> Any:
    # Another thread may still be importing it.
    module = sys.modules.get("django.db")
    return (
        module if hasattr(module, "close_old_connections") and sys.modules["django.conf"].settings.configured else None
    )


def managed(function: Callable[[], Any], is_async: bool) -> Callable[[], Any]:
    """Returns a step's function with that handling, if the program uses Django."""
    if "django.db" not in sys.modules or _database() is None:
        return function
    return functools.partial(_await if is_async else _call, function)


def with_locals(function: Callable[[], Any]) -> Callable[[], Any]:
    """Lets a function on another thread see the language and the time zone. asgiref binds those to their thread."""
    if (restore := getattr(sys.modules.get("asgiref.sync"), "_restore_context", None)) is None:
        return function

    def call() -> Any:
        restore(contextvars.copy_context())
        return function()

    return call


def _call(function: Callable[[], Any]) -> Any:
    database = _database()
    database.reset_queries()
    database.close_old_connections()
    try:
        return function()
    finally:
        # The step has had its effect, so its outcome must stand.
        try:
            database.close_old_connections()
        except Exception:
            log.exception("Django could not close its connections after a step")


async def _await(function: Callable[[], Any]) -> Any:
    sync = sys.modules["asgiref.sync"]
    executors = sync.SyncToAsync.context_to_thread_executor
    # As for a request, `sync_to_async` then has a thread of its own, and so a connection of its own.
    async with sync.ThreadSensitiveContext() as context:
        try:
            return await function()
        finally:
            # The thread may be stuck in a query, and the context's end would wait for it.
            if executor := executors.pop(context, None):
                with contextlib.suppress(RuntimeError):
                    executor.submit(close_connections)
                executor.shutdown(wait=False)


def close_connections() -> None:
    """Closes the connections of a thread that is about to end."""
    if (database := _database()) is not None:
        database.connections.close_all()
