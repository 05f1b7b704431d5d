"""Rolls back a failed async step's SQLAlchemy transactions, or logs those that may hold the writes of other code."""

import asyncio
import contextlib
import functools
import sys
import threading
import weakref
from collections.abc import Callable
from contextvars import ContextVar
from typing import Any

from ._encoding import log
from ._session_turns import WRITE, is_shared


class _Step:
    def __init__(self) -> None:
        self.thread = threading.get_ident()
        # A `WeakSet` cannot be copied while a thread adds to it.
        self.sessions: weakref.WeakKeyDictionary[Any, None] = weakref.WeakKeyDictionary()


class _Use:
    """What is known of one transaction."""

    def __init__(self, owner: _Step | None) -> None:
        #: The step that has begun it, until other code or another thread may have used it.
        self.owner = owner
        #: The task that has begun it, until that task lets others run.
        self.task: asyncio.Task[Any] | None = None
        self.steps: weakref.WeakSet[_Step] = weakref.WeakSet()
        self.has_writes = False


_step: ContextVar[_Step | None] = ContextVar("flotilla.async_step", default=None)
_uses: weakref.WeakKeyDictionary[Any, _Use] = weakref.WeakKeyDictionary()
#: The session of each connection.
_sessions: weakref.WeakKeyDictionary[Any, weakref.ref[Any]] = weakref.WeakKeyDictionary()


@functools.cache
def _listen(session_class: Any) -> None:
    """Starts to note which code uses each transaction."""
    add = sys.modules["sqlalchemy.event"].listen
    add(session_class, "after_transaction_create", _note_transaction)
    add(session_class, "after_begin", _note_connection)
    add(session_class, "after_attach", _note_attached)
    add(session_class, "before_flush", _note_changes)
    add(sys.modules["sqlalchemy.engine"].Engine, "before_cursor_execute", _note_statement)


def _note(session: Any, writes: bool = False) -> _Use | None:
    if is_shared(session) or (transaction := session.get_transaction()) is None:
        return None
    step, use = _step.get(), _uses.get(transaction)
    if use is None:
        if step is None:
            return None
        use = _uses[transaction] = _Use(None)
    if step is None or step is not use.owner or step.thread != threading.get_ident():
        use.owner = None
    if step is not None:
        use.has_writes |= writes
        use.steps.add(step)
        step.sessions[session] = None
    return use


def _note_transaction(session: Any, transaction: Any) -> None:
    if transaction.parent is None and (step := _step.get()) and (loop := asyncio._get_running_loop()):
        use = _uses[transaction] = _Use(step)
        use.task = asyncio.current_task()
        loop.call_soon(setattr, use, "task", None)
    _note(session)


def _note_connection(session: Any, transaction: object, connection: Any) -> None:
    _sessions[connection] = weakref.ref(session)


def _note_attached(session: Any, row: object) -> None:
    _note(session, writes=True)


def _note_statement(connection: Any, cursor: object, statement: str, *_: object) -> None:
    if (found := _sessions.get(connection)) and (session := found()) is not None:
        _note(session, writes=_step.get() is not None and WRITE.search(statement) is not None)


def _note_changes(session: Any, *_: object) -> None:
    """No event tells which code has changed or deleted a loaded object."""
    if (use := _note(session)) and (session.deleted or session.dirty):
        use.has_writes = True
        if not asyncio._get_running_loop() or use.task is None or use.task is not asyncio.current_task():
            use.owner = None


def _leaves_writes(session: Any, step: _Step) -> bool:
    """Rolls back a transaction that is the step's alone."""
    transaction = session.get_transaction()
    if transaction is None or (use := _uses.get(transaction)) is None or step not in use.steps:
        return False
    # The step's own error matters, and another thread may be changing the session.
    with contextlib.suppress(Exception):
        _note_changes(session)
        extension = sys.modules.get("sqlalchemy.ext.asyncio")
        if use.owner is step and not (extension and extension.async_session(session)):
            session.rollback()
            return False
    return use.has_writes


async def call(function: Callable[[], Any], name: str) -> Any:
    """Runs an async step's function."""
    _listen(sys.modules["sqlalchemy.orm.session"].Session)
    _step.set(step := _Step())
    try:
        return await function()
    except GeneratorExit:
        # The collector raises it in the middle of other code.
        raise
    except BaseException:
        for session in [each() for each in step.sessions.keyrefs()]:
            if session is not None and _leaves_writes(session, step):
                log.error(
                    "step %s has failed with uncommitted writes in a SQLAlchemy session that other code may be using, "
                    "so its next commit stores them; use `with Session() as session`, or make the step a plain def",
                    name,
                )
        raise
