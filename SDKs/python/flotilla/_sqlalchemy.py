"""Rolls back a failed step's SQLAlchemy transactions, or logs those that may hold the writes of other code."""

import asyncio
import contextlib
import functools
import gc
import inspect
import sys
import threading
import weakref
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from typing import Any

from ._encoding import log, warn
from ._session_turns import is_shared, is_write


class _Step:
    def __init__(self, is_async: bool) -> None:
        self.is_async, self.thread = is_async, threading.get_ident()
        #: Sessions and connections. A `WeakSet` cannot be copied while a thread adds to it.
        self.used: weakref.WeakKeyDictionary[Any, None] = weakref.WeakKeyDictionary()
        if not is_async:
            # No event tells of a change to a row that the thread's last step has loaded.
            self.used = vars(_thread).setdefault("used", self.used)
            _thread.has_collected = False


class _Use:
    """What is known of one transaction."""

    def __init__(self, owner: _Step | None) -> None:
        #: The step that has begun it, until other code or another thread may have used it.
        self.owner = owner
        #: The task that has begun it, until that task lets others run.
        self.task: asyncio.Task[Any] | None = None
        #: The running steps that have used it. None stands for any code outside steps.
        self.users: set[_Step | None] = {owner}
        self.writers: set[_Step] = set()


_step: ContextVar[_Step | None] = ContextVar("flotilla.sqlalchemy_step", default=None)
_thread = threading.local()
#: The latest transaction of each session and connection.
_uses: weakref.WeakKeyDictionary[Any, _Use] = weakref.WeakKeyDictionary()
#: The session of each connection.
_sessions: weakref.WeakKeyDictionary[Any, weakref.ref[Any]] = weakref.WeakKeyDictionary()
#: The sessions and connections that have outlived a thread, so other code holds them.
_survivors: weakref.WeakSet[Any] = weakref.WeakSet()
_collecting = threading.Lock()


def managed(function: Callable[[], Any], is_async: bool, name: str) -> Callable[[], Any]:
    """Returns a step's function with that handling, if the program uses SQLAlchemy."""
    # Another thread may still be importing it.
    if not hasattr(sys.modules.get("sqlalchemy.engine.events"), "ConnectionEvents"):
        return function
    _listen_to_engines(sys.modules["sqlalchemy.engine.base"].Engine)
    if hasattr(sys.modules.get("sqlalchemy.orm.events"), "SessionEvents"):
        _listen_to_sessions(sys.modules["sqlalchemy.orm.session"].Session)
    return functools.partial(_await if is_async else _call, function, name)


@functools.cache
def _listen_to_engines(engine_class: Any) -> None:
    add = sys.modules["sqlalchemy.event"].listen
    add(engine_class, "begin", _note_transaction)
    add(engine_class, "before_cursor_execute", _note_statement)


@functools.cache
def _listen_to_sessions(session_class: Any) -> None:
    add = sys.modules["sqlalchemy.event"].listen
    add(session_class, "after_transaction_create", _note_transaction)
    add(session_class, "after_begin", _note_connection)
    add(session_class, "after_attach", _note_attached)
    add(session_class, "before_flush", _note_changes)


def _note(holder: Any, writes: bool = False) -> _Use | None:
    step, use = _step.get(), _uses.get(holder)
    if use is None:
        if step is None or is_shared(holder):
            return None
        use = _uses[holder] = _Use(None)
    if step is None or step is not use.owner or step.thread != threading.get_ident():
        use.owner = None
    use.users.add(step)
    if step is not None:
        step.used[holder] = None
        if writes:
            use.writers.add(step)
    return use


def _note_transaction(holder: Any, transaction: Any = None) -> None:
    if transaction is None or transaction.parent is None:
        _uses.pop(holder, None)
        if (step := _step.get()) and not is_shared(holder):
            use = _uses[holder] = _Use(step)
            if loop := asyncio._get_running_loop():
                use.task = asyncio.current_task()
                loop.call_soon(setattr, use, "task", None)
    _note(holder)


def _note_connection(session: Any, transaction: object, connection: Any) -> None:
    _sessions[connection] = weakref.ref(session)


def _session_of(connection: Any) -> Any:
    return found() if (found := _sessions.get(connection)) else None


def _note_attached(session: Any, row: object) -> None:
    _note(session, writes=True)


def _note_statement(connection: Any, cursor: object, statement: str, *_: object) -> None:
    writes = _step.get() is not None and is_write(statement)
    writes = writes and not getattr(connection, "_is_autocommit_isolation", bool)()
    _note(connection, writes)
    if (session := _session_of(connection)) is not None:
        _note(session, writes)


def _note_changes(session: Any, *_: object) -> None:
    """No event tells which code has changed or deleted a loaded object."""
    if (use := _note(session)) and (session.deleted or any(map(session.is_modified, session.dirty))):
        _note(session, writes=True)
        if not asyncio._get_running_loop() or use.task is None or use.task is not asyncio.current_task():
            use.owner = None


def _settle(holder: Any, use: _Use, step: _Step, has_failed: bool) -> bool:
    """Rolls back a transaction that is a failed step's alone. Returns whether the step's writes remain."""
    if is_shared(holder) or not holder.in_transaction() or (step not in use.users and (use.users or step.is_async)):
        return False
    if (session := _session_of(holder)) is not None and (is_shared(session) or session.in_transaction()):
        return False
    if hasattr(holder, "dialect"):
        needs_await = holder.dialect.is_async
    else:
        _note_changes(holder)
        needs_await = (extension := sys.modules.get("sqlalchemy.ext.asyncio")) and extension.async_session(holder)
    is_own = use.owner is step if step.is_async else use.users | use.writers <= {step}
    if has_failed and is_own and not needs_await:
        holder.rollback()
        return False
    return step in use.writers


@contextlib.contextmanager
def _watching(name: str, is_async: bool) -> Iterator[None]:
    _step.set(step := _Step(is_async))
    has_failed = True
    try:
        yield
        has_failed = False
    except GeneratorExit:
        # The collector raises it in the middle of other code.
        step.used.clear()
        raise
    finally:
        for holder in [each() for each in step.used.keyrefs()]:
            if holder is None or (use := _uses.get(holder)) is None:
                continue
            leaves_writes = step in use.writers
            # The step's own outcome matters, and another thread may be changing the session.
            with contextlib.suppress(Exception):
                leaves_writes = _settle(holder, use, step, has_failed)
            use.users.discard(step)
            if has_failed and leaves_writes:
                log.error(
                    "step %s has failed with uncommitted writes in a SQLAlchemy transaction that other code may be "
                    "using, so its next commit stores them; open and commit a session or a connection in each step",
                    name,
                )


def _call(function: Callable[[], Any], name: str) -> Any:
    with _watching(name, is_async=False):
        result = function()
    # A lambda or a decorator may have hidden an async function.
    return _await(lambda: result, name) if inspect.isawaitable(result) else result


async def _await(function: Callable[[], Any], name: str) -> Any:
    with _watching(name, is_async=True):
        return await function()


def left_open() -> list[weakref.ref[Any]]:
    """Returns the open connections of this thread's steps, except those that other code is known to hold."""
    if not (used := vars(_thread).get("used")):
        return []
    return [each for each in used.keyrefs() if _may_be_private(each())]


def _may_be_private(connection: Any) -> bool:
    if getattr(connection, "closed", True):
        return False
    holder = connection if (session := _session_of(connection)) is None else session
    return not is_shared(holder) and holder not in _survivors


def starves_pool(connections: list[weakref.ref[Any]]) -> bool:
    """Whether other code waits for the pool of one of these, and this thread has no rows or known writes to lose."""
    # Another thread may be changing a session.
    with contextlib.suppress(Exception):
        if any(_has_waiters(each()) for each in connections):
            # Relationships form cycles, which keep unreachable rows in their session.
            if not vars(_thread).get("has_collected"):
                _thread.has_collected = True
                gc.collect()
            return not any(
                getattr(each, "identity_map", None) or (each.in_transaction() and _uses[each].writers)
                for each in list(_thread.used)
            )
    return False


def _has_waiters(connection: Any) -> bool:
    try:
        return bool(connection.engine.pool._pool.not_empty._waiters)
    except AttributeError:
        return False


def release(connections: list[weakref.ref[Any]]) -> None:
    """Frees the connections of a thread that has ended. Only the collector knows whether other code can reach them."""
    warn("a step has left a SQLAlchemy connection open; close its session, or call remove() on a scoped_session")
    with _collecting:
        for generation in (1, 2):
            if any(_may_be_private(each()) for each in connections):
                gc.collect(generation)
        _survivors.update(_session_of(found) or found for each in connections if (found := each()))
