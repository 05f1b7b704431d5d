"""Rolls back what a failed step has left open. A `scoped_session` would commit it in the thread's next step."""

import asyncio
import contextlib
import functools
import inspect
import sys
import threading
import weakref
from collections.abc import Callable
from contextvars import ContextVar
from typing import Any

from . import _shared_sessions
from ._session_turns import is_shared

#: The transactions that the steps on the current step's thread have begun. Even a read leaves one open.
_begun: ContextVar[weakref.WeakSet[Any] | None] = ContextVar("flotilla.transactions", default=None)
_thread = threading.local()


def managed(function: Callable[[], Any], is_async: bool, name: str) -> Callable[[], Any]:
    """Returns a step's function with that handling, if the program uses SQLAlchemy's ORM."""
    # Another thread may still be importing it.
    if not hasattr(sys.modules.get("sqlalchemy.orm.events"), "SessionEvents"):
        return function
    _listen(sys.modules["sqlalchemy.orm.session"].Session)
    return functools.partial(_shared_sessions.call if is_async else _call, function, name)


@functools.cache
def _listen(session_class: Any) -> None:
    sys.modules["sqlalchemy.event"].listen(session_class, "after_transaction_create", _note)


def _note(session: object, transaction: object) -> None:
    # An `AsyncSession` can only be rolled back on its loop.
    if (begun := _begun.get()) is not None and asyncio._get_running_loop() is None and not is_shared(session):
        begun.add(transaction)


def _call(function: Callable[[], Any], name: str) -> Any:
    begun: weakref.WeakSet[Any] = vars(_thread).setdefault("begun", weakref.WeakSet())
    _begun.set(begun)
    try:
        result = function()
    except BaseException:
        for transaction in list(begun):
            # The step's own error matters, and a lost connection has no transaction left.
            with contextlib.suppress(Exception):
                if transaction.session.get_transaction() is transaction:
                    transaction.session.rollback()
        raise
    # A lambda or a decorator may have hidden an async function.
    return _shared_sessions.call(lambda: result, name) if inspect.isawaitable(result) else result
