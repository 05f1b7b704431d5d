"""Serializes steps on one session of Flask-SQLAlchemy. A row belongs to one session, so they must share it."""

import asyncio
import contextlib
import functools
import re
import sys
import threading
import time
import traceback
from collections.abc import Iterator
from contextvars import ContextVar
from typing import Any

from ._encoding import log, warn
from .errors import WrongState

_WRITE = re.compile(
    r"\b(insert|(?<!for )(?<!key )update|delete|merge|replace into|truncate|create|alter|drop|call)\s", re.I
)
_QUOTED = re.compile(r"""'[^']*'|"[^"]*"|`[^`]*`|--[^\n]*|/\*.*?\*/""", re.S)
_LOCK = re.compile(r"\b(for\s+(no\s+key|update|key|share)|share\s+mode|updlock)\b", re.I)
_WRITING_METHODS = ("add", "delete", "merge", "bulk_")
_PATIENCE_SECONDS = 5
_POLL_SECONDS = 0.1
_BUSY = "another step is using db.session; commit before it waits, or open an app context in each step"
_TURNS = "_flotilla_turns"
_setup = threading.Lock()


def is_write(statement: str) -> bool:
    """Whether SQL is known to write. Any other statement may write too."""
    return bool(_WRITE.search(statement) and _WRITE.search(_QUOTED.sub(" ", statement)))


class _Turns:
    """The state of a shared session."""

    def __init__(self) -> None:
        self.changed = threading.Condition()
        self.steps: set[_Step] = set()
        self.holder: _Step | None = None
        #: The transactions in which steps have written.
        self.written: set[Any] = set()
        self.must_close = self.is_contested = False


class _Step:
    def __init__(self, session: Any) -> None:
        self.session = session
        self.turns: _Turns = vars(session)[_TURNS]
        self.loop = asyncio._get_running_loop()
        self.inherits_transaction = self.inherits_writes = False
        self.has_written = self.has_connection = self.has_failed_statement = False
        #: The threads on which it has used the session.
        self.threads: set[int] = set()
        #: The attributes that others have changed since they took its turn while its thread was running.
        self.stale: set[tuple[Any, str]] | None = None

    def take_turn(self) -> None:
        turns = self.turns
        self.threads.add(threading.get_ident())
        if (not turns.is_contested and turns.holder is self) or self not in turns.steps:
            return
        with turns.changed:
            if turns.holder is self:
                return
            while (other := turns.holder) and other is not self:
                self._wait_for(other)
            turns.holder = self
        self.has_written = self.has_connection = self.has_failed_statement = False
        self.inherits_transaction, self.inherits_writes = self.session.in_transaction(), self.sees_writes()

    def _wait_for(self, other: "_Step") -> None:
        turns, loop = self.turns, asyncio._get_running_loop()
        if loop and other.loop is loop:
            # The holder is at an `await`, and cannot continue while this step blocks their loop.
            if not self._take_from(other):
                raise WrongState(_BUSY)
            return
        deadline = time.monotonic() + _PATIENCE_SECONDS
        if not loop and not turns.changed.wait_for(lambda: turns.holder is not other, _PATIENCE_SECONDS):
            log.warning("a step is waiting: %s", _BUSY)
        while not (turns.changed.wait_for(lambda: turns.holder is not other, _POLL_SECONDS) or self._take_from(other)):
            if loop and time.monotonic() > deadline:
                raise WrongState(_BUSY)

    def _take_from(self, other: "_Step") -> bool:
        """Takes the turn of a step that has only read, and is doing other work."""
        # The holder must not enter the session during the check.
        self.turns.is_contested = True
        threads = other.threads.copy() - {threading.get_ident()}
        is_busy = any(_may_be_in_session(each) or other.has_connection for each in threads) or other.has_written
        if threads and not is_busy and other.stale is None:
            other.stale = set()
        self.turns.holder = other if is_busy else self
        self.turns.is_contested = False
        return not is_busy

    def end_turn(self) -> None:
        with self.turns.changed:
            if self.turns.holder is self:
                self.turns.holder = None
                self.turns.changed.notify_all()

    def sees_writes(self) -> bool:
        session, turns = self.session, self.turns
        turns.written = {each for each in turns.written if each.is_active}
        return bool(turns.written or session.new or session.deleted or any(map(session.is_modified, session.dirty)))

    def log_lost_writes(self) -> None:
        """Logs the earlier writes of a transaction that ends after a database error."""
        if self.turns.holder is not self or not self.inherits_writes:
            return
        if self.has_failed_statement or not self.session.is_active:
            log.error(
                "a step's database error has lost the uncommitted writes of earlier steps in db.session; "
                "commit before a step returns"
            )

    def settle(self, has_returned: bool) -> None:
        if not self.session.is_active and has_returned and self.inherits_writes:
            # The step has hidden its error, so the commit that expects those writes must fail.
            self.log_lost_writes()
        elif not self.session.is_active:
            # A failed flush has ended the transaction, and the session refuses all work until a rollback.
            with contextlib.suppress(Exception):
                self.session.rollback()
        elif has_returned:
            if self.sees_writes():
                warn("a step has left writes in db.session, which a replay loses; commit before it returns")
        elif self.inherits_writes:
            if self.has_written and self.sees_writes():
                log.error(
                    "a step has failed with uncommitted writes in db.session beside earlier ones, "
                    "so its next commit stores them; commit before a step returns"
                )
        # An inherited transaction may hold writes that no event has shown.
        elif self.has_written or not self.inherits_transaction or self.has_failed_statement:
            # The step's own outcome matters, and a lost connection has no transaction left.
            with contextlib.suppress(Exception):
                self.session.rollback()


def _may_be_in_session(thread: int) -> bool:
    """Reads the stack, because a query loads its rows after the session's method has returned."""
    frame = sys._current_frames().get(thread)
    return frame is None or any(
        each.f_globals.get("__name__", "").startswith(("sqlalchemy.", __name__))
        for each, _ in traceback.walk_stack(frame)
    )


_step: ContextVar[_Step | None] = ContextVar("flotilla.session_step", default=None)


def _step_on(session: object) -> _Step | None:
    return step if (step := _step.get()) and step.session is session else None


def is_shared(session: object) -> bool:
    """Whether this module rolls a session back."""
    return hasattr(type(session), _TURNS)


@functools.cache
def _guarded(base: Any) -> type:
    """Returns a subclass, because no event precedes every use of a session."""

    def get(session: Any, name: str) -> Any:
        if step := _step_on(session):
            step.take_turn()
            step.has_written |= name.startswith(_WRITING_METHODS) and name != "deleted"
            step.has_connection |= name == "connection"
        return base.__getattribute__(session, name)

    def commit(session: Any) -> None:
        base.commit(session)
        if step := _step_on(session):
            step.end_turn()

    def rollback(session: Any) -> None:
        if step := _step_on(session):
            step.log_lost_writes()
        base.rollback(session)
        if step:
            step.end_turn()

    def refresh(session: Any, instance: object, attribute_names: Any = None, *args: object, **kwargs: object) -> None:
        base.refresh(session, instance, attribute_names, *args, **kwargs)
        if (step := _step_on(session)) and step.stale:
            own = [(state, key) for state, key in step.stale if state.obj() is instance]
            step.stale -= {(state, key) for state, key in own if not attribute_names or key in attribute_names}

    def close(session: Any) -> None:
        turns, step = vars(session)[_TURNS], _step_on(session)
        with turns.changed:
            if not step and turns.steps:
                # The context has ended before its steps.
                turns.must_close = True
                return
            if any(each.threads for each in turns.steps if each is not step):
                warn("a step has closed db.session, which detaches the rows of running steps; open a context in each")
            if step:
                step.log_lost_writes()
            base.close(session)
            if step:
                step.end_turn()

    members: dict[str, object]
    members = {"__getattribute__": get, "commit": commit, "rollback": rollback, "close": close, _TURNS: None}
    members["refresh"] = refresh
    # A refresh tests its session before it reads the row's key, which the current turn may change.
    members["__bool__"] = lambda session: session.info is not None
    return type(base.__name__, (base,), members)


@contextlib.contextmanager
def sharing(database: Any, session: Any) -> Iterator[None]:
    """Runs a step, whose turn lasts from a use of the session until it commits, rolls back or ends."""
    with _setup:
        if not is_shared(session):
            vars(session)[_TURNS], session.__class__ = _Turns(), _guarded(session.__class__)
            for row in session:
                _note_row(session, row)
            for event in ("after_attach", "loaded_as_persistent"):
                sys.modules["sqlalchemy.event"].listen(session, event, _note_row)
            for engine in database.engines.values():
                _listen(engine)
    step = _Step(session)
    with (turns := step.turns).changed:
        turns.steps.add(step)
    _step.set(step)
    has_returned = False
    try:
        yield
        has_returned = True
    finally:
        try:
            if turns.holder is step:
                step.settle(has_returned)
        finally:
            with turns.changed:
                turns.steps.remove(step)
                step.end_turn()
                if turns.must_close and not turns.steps:
                    session.close()


def _listen(engine: Any) -> None:
    if not (events := sys.modules["sqlalchemy.event"]).contains(engine, "after_cursor_execute", _note_statement):
        events.listen(engine, "after_cursor_execute", _note_statement)
        events.listen(engine, "handle_error", _note_error)


def _note_error(context: object) -> None:
    if step := _step.get():
        step.has_failed_statement = True


def _note_statement(connection: Any, cursor: object, statement: str, *_: object) -> None:
    if not (step := _step.get()) or step.turns.holder is not step:
        return
    # Another step's commit would release these locks.
    step.has_connection |= _LOCK.search(statement) is not None
    if is_write(statement) and connection.in_transaction():
        step.turns.written.add(connection.get_transaction())
        # A query may flush what an earlier step has left.
        step.has_written |= not (step.inherits_writes and step.session._flushing)


def _note_row(session: object, row: Any) -> None:
    _watch(sys.modules["sqlalchemy"].inspect(row).mapper)


@functools.cache
def _watch(mapper: Any) -> None:
    for key in [*mapper.column_attrs.keys(), *mapper.relationships.keys()]:
        for event in ("set", "append", "remove", "modified"):
            listener = functools.partial(_before_change, key, event)
            sys.modules["sqlalchemy.event"].listen(mapper.class_manager[key], event, listener, raw=True)


def _before_change(key: str, event: str, state: Any, *_: object) -> None:
    if step := _step_on(state.session):
        seen = state.dict.get(key, missing := object())
        step.take_turn()
        was_replaced = seen is not missing and state.dict.get(key, missing) is not seen
        # The new value may derive from the one that the last turn has expired or changed.
        is_stale = was_replaced and (event != "set" or getattr(state.obj(), key) != seen)
        if is_stale or (state, key) in (step.stale or ()):
            raise WrongState(f"another step has changed {state.class_.__name__}.{key}; load the row in each step")
        for other in step.turns.steps.copy():
            if other is not step and other.stale is not None:
                other.stale.add((state, key))
        step.has_written = True
