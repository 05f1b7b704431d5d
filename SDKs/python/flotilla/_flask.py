"""Gives each step a copy of its workflow's app context, with the same `g` and session of Flask-SQLAlchemy."""

import contextlib
import copy
import functools
import inspect
import sys
from collections.abc import Callable, Iterator
from contextvars import Context, ContextVar
from typing import Any

from ._session_turns import sharing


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
    """The copy keeps the session for a step that outlives the context. Pushing it would run teardown functions."""
    own = copy.copy(inherited := variable.get())
    variable.set(own)
    try:
        with _same_session(own, inherited):
            yield
    finally:
        variable.set(inherited)


@contextlib.contextmanager
def _same_session(own: Any, inherited: Any) -> Iterator[None]:
    database = own.app.extensions.get("sqlalchemy")
    try:
        # The keys are the IDs of app contexts.
        sessions, engines = database.session.registry.registry, database.engines
    except AttributeError:
        sessions, engines = {}, None
    shared = None
    # A step may outlive the context, whose ID a request can then get.
    if engines and (getattr(inherited, "_cv_tokens", None) or getattr(inherited, "_cv_token", None)):
        shared = sessions.get(id(inherited)) or sessions.setdefault(id(inherited), database.session.session_factory())
        sessions[id(own)] = shared
    try:
        with sharing(database, shared) if shared else contextlib.nullcontext():
            yield
    finally:
        if (session := sessions.pop(id(own), shared)) is not shared:
            session.close()
