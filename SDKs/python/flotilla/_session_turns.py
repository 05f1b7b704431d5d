"""Serializes steps on one session of Flask-SQLAlchemy. A row belongs to one session, so they must share it."""

import asyncio
import contextlib
import functools
import re
import sys
import threading
from collections.abc import Iterator
from contextvars import ContextVar
from typing import Any

from ._encoding import log, warn
from .errors import WrongState

WRITE = re.compile(
    r"\b(insert|(?<!for )(?<!key )update|delete|merge|replace into|truncate|create|alter|drop|call)\s", re.I
)
_PATIENCE_SECONDS = 5
_BUSY = "another step is using db.session; commit before it waits, or open an app context in each step"
_TURNS = "_flotilla_turns"
_setup = threading.Lock()


class _Turns:
    """The state of a shared session."""

    def __init__(self) -> None:
        self.changed = threading.Condition()
        self.steps: set[_Step] = set()
        self.holder: _Step | None = None
        #: The transactions in which steps have written.
        self.written: set[Any] = set()
        self.has_lost_writes = self.must_close = False


class _Step:
    def __init__(self, session: Any) -> None:
        self.session = session
        self.turns: _Turns = vars(session)[_TURNS]
        self.loop = asyncio._get_running_loop()
        self.inherits_writes = self.has_written = self.uses_threads = False

    def take_turn(self) -> None:
        turns, loop = self.turns, asyncio._get_running_loop()
        self.uses_threads |= loop is None
        if turns.holder is self or self not in turns.steps:
            return
        with turns.changed:
            while (other := turns.holder) and other is not self:
                if loop and other.loop is loop:
                    # The holder is at an `await`, and cannot continue while this step blocks their loop.
                    if other.has_written or other.uses_threads:
                        raise WrongState(_BUSY)
                    break
                if not turns.changed.wait(_PATIENCE_SECONDS):
                    if loop:
                        raise WrongState(_BUSY)
                    log.warning("a step is waiting: %s", _BUSY)
                    turns.changed.wait_for(lambda: turns.holder in (None, self))
            turns.holder = self
        self.inherits_writes, self.has_written = self.sees_writes(), False

    def end_turn(self) -> None:
        with self.turns.changed:
            if self.turns.holder is self:
                self.turns.holder = None
                self.turns.changed.notify_all()

    def sees_writes(self) -> bool:
        session, turns = self.session, self.turns
        turns.written = {each for each in turns.written if each.is_active}
        return bool(turns.written or session.new or session.deleted or any(map(session.is_modified, session.dirty)))

    def settle(self, has_returned: bool) -> None:
        is_spoiled = not has_returned and (self.has_written or not self.inherits_writes)
        if is_spoiled or not self.session.is_active or not self.sees_writes():
            self.turns.has_lost_writes |= self.inherits_writes and not has_returned
            # The step's own outcome matters, and a lost connection has no transaction left.
            with contextlib.suppress(Exception):
                self.session.rollback()
        elif has_returned:
            warn("a step has left writes in db.session, which a replay loses; commit before it returns")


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
            step.has_written |= name in ("add", "add_all", "delete", "delete_all", "merge", "merge_all")
        return base.__getattribute__(session, name)

    def commit(session: Any) -> None:
        if vars(session)[_TURNS].has_lost_writes:
            raise WrongState("a failed step has rolled back an earlier step's writes; commit before a step returns")
        base.commit(session)
        if step := _step_on(session):
            step.end_turn()

    def rollback(session: Any) -> None:
        base.rollback(session)
        if (step := _step_on(session)) and not step.inherits_writes:
            step.end_turn()

    def close(session: Any) -> None:
        turns, step = vars(session)[_TURNS], _step_on(session)
        with turns.changed:
            # Closing would detach the rows of steps that are still running.
            if not turns.steps - {step}:
                base.close(session)
            elif step:
                session.rollback()
            else:
                turns.must_close = True

    members: dict[str, object]
    members = {"__getattribute__": get, "commit": commit, "rollback": rollback, "close": close, _TURNS: None}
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


def _note_statement(connection: Any, cursor: object, statement: str, *_: object) -> None:
    if (step := _step.get()) and step.turns.holder is step and WRITE.search(statement) and connection.in_transaction():
        step.turns.written.add(connection.get_transaction())
        step.has_written = True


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
        if was_replaced and (event != "set" or getattr(state.obj(), key) != seen):
            raise WrongState(f"another step has changed {state.class_.__name__}.{key}; load the row in each step")
        step.has_written = True
