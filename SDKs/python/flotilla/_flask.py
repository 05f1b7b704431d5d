"""Gives each step a copy of its workflow's app context, and so a session of Flask-SQLAlchemy of its own."""

import contextlib
import copy
import functools
import inspect
import re
import sys
import threading
from collections.abc import Callable, Iterator
from contextvars import Context, ContextVar
from typing import Any

from ._encoding import warn
from .errors import WrongState

WRITE = re.compile(
    r"\b(insert|(?<!for )(?<!key )update|delete|merge|replace into|truncate|create|alter|drop|call)\s", re.I
)
#: The transactions in which the current step has written.
_writes: ContextVar[set[Any] | None] = ContextVar("flotilla.writes", default=None)
_handover = threading.Lock()


def managed(function: Callable[[], Any], is_async: bool, context: Context) -> Callable[[], Any]:
    """Returns a step's function with that handling, if it inherits an app context."""
    variable = getattr(sys.modules.get("flask.globals"), "_cv_app", None)
    if variable is None or context.get(variable) is None:
        return function
    return functools.partial(_await if is_async else _call, function, variable)


def _call(function: Callable[[], Any], variable: ContextVar[Any]) -> Any:
    with _own_context(variable):
        result = function()
    # A lambda or a decorator may have hidden an async function.
    return _await(lambda: result, variable) if inspect.isawaitable(result) else result


async def _await(function: Callable[[], Any], variable: ContextVar[Any]) -> Any:
    with _own_context(variable):
        return await function()


@contextlib.contextmanager
def _own_context(variable: ContextVar[Any]) -> Iterator[None]:
    """The copy is not pushed, because its teardown would close what the workflow's `g` still holds."""
    own = copy.copy(inherited := variable.get())
    own.g = copy.copy(inherited.g)
    before = dict(after := vars(own.g))
    variable.set(own)
    try:
        with _own_session(own, inherited):
            yield
    finally:
        variable.set(inherited)
        for name in before.keys() - after.keys():
            vars(inherited.g).pop(name, None)
        vars(inherited.g).update({name: item for name, item in after.items() if before.get(name, before) is not item})


@contextlib.contextmanager
def _own_session(own: Any, inherited: Any) -> Iterator[None]:
    """Lends the step the workflow's session if no other step has it, so that rows which steps keep stay attached."""
    database = own.app.extensions.get("sqlalchemy")
    try:
        # The keys are the IDs of app contexts.
        sessions, engines = database.session.registry.registry, database.engines.values()
    except AttributeError:
        sessions, engines = {}, ()
    for engine in engines:
        _listen(engine)
    writes: set[Any] = set()
    with _handover:
        if (session := sessions.pop(id(inherited), None)) is not None:
            sessions[id(own)], writes = session, session.info.pop(_writes.name, writes)
    _writes.set(writes)
    has_returned = False
    try:
        yield
        has_returned = True
    finally:
        if (session := sessions.pop(id(own), None)) is not None:
            session.info[_writes.name] = writes
            # A step may outlive the context, whose ID a request can then get.
            if getattr(inherited, "_cv_tokens", None) or getattr(inherited, "_cv_token", None):
                _hand_back(session, sessions, id(inherited), keeps_writes=has_returned and _has_writes(session))
            else:
                session.close()


def _hand_back(session: Any, sessions: dict[int, Any], key: int, keeps_writes: bool) -> None:
    if not keeps_writes:
        session.info.pop(_writes.name)
        # The step's own outcome matters, and a lost connection has no transaction left.
        with contextlib.suppress(Exception):
            session.rollback()
        if session.identity_map:
            sessions.setdefault(key, session)
        return
    with _handover:
        if (other := sessions.get(key)) is None or not _has_writes(other):
            sessions[key] = session
            return warn("a step has left writes in db.session, which a replay loses; commit before it returns")
    session.close()
    raise WrongState("concurrent steps have left writes in db.session; commit before a step returns")


def _has_writes(session: Any) -> bool:
    is_pending = session.new or session.deleted or any(map(session.is_modified, session.dirty))
    return bool(is_pending) or any(each.is_active for each in session.info.get(_writes.name, ()))


def _listen(engine: Any) -> None:
    if not (events := sys.modules["sqlalchemy.event"]).contains(engine, "after_cursor_execute", _note):
        events.listen(engine, "after_cursor_execute", _note)


def _note(connection: Any, cursor: object, statement: str, *_: object) -> None:
    if (writes := _writes.get()) is not None and WRITE.search(statement) and connection.in_transaction():
        writes.add(connection.get_transaction())
