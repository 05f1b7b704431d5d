"""Steps whose SQLAlchemy transaction commits exactly once. This module needs SQLAlchemy 2."""

import asyncio
import contextlib
import functools
import inspect
from collections.abc import Callable, Coroutine, Iterator
from typing import TYPE_CHECKING, Any, Concatenate, ParamSpec, Protocol, TypeVar, overload

from sqlalchemy import Connection, Engine, event, text
from sqlalchemy.orm import Session
from sqlalchemy.util import await_only, greenlet_spawn

from ._session_turns import is_shared
from ._signatures import signature_of
from ._sql_cancellation import Canceller
from ._sql_steps import ENDED_BY_STEP, MAX_PAYLOAD, SqlStep, Transaction, call_afresh, transact
from ._steps import Retry, Step
from .errors import InvalidConfiguration, WrongState

if TYPE_CHECKING:
    from sqlalchemy.ext.asyncio import AsyncSession

__all__ = ["step"]

P = ParamSpec("P")
R = TypeVar("R")
S = TypeVar("S", bound="Session | AsyncSession", covariant=True)


class _Decorator(Protocol[S]):
    @overload
    def __call__(self, function: Callable[Concatenate[S, P], Coroutine[Any, Any, R]], /) -> Step[P, R]: ...
    @overload
    def __call__(self, function: Callable[Concatenate[S, P], R], /) -> Step[P, R]: ...


def step(
    sessions: Callable[[], S],
    /,
    *,
    name: str | None = None,
    retry: Retry | None = None,
    max_payload: int = MAX_PAYLOAD,
) -> _Decorator[S]:
    """Declares a step whose writes and result commit together. If it runs again, it returns the stored result.

    `sessions` is a `sessionmaker`, or an `async_sessionmaker` for an `async def`. The function gets a session as its
    first argument. It returns to commit, and raises to roll back. `max_payload` must not exceed that of the nodes.
    """
    try:
        signature_of(sessions).bind()
    except TypeError:
        raise TypeError(f"step takes a sessionmaker, as in @step(Session), not {sessions!r}") from None

    def declare(function: Any, /) -> Any:
        call = functools.partial(call_afresh, function)

        def run(is_recorded: bool, /, *args: Any, **kwargs: Any) -> Any:
            begin = functools.partial(_begin, sessions, False, lambda session: call(session, *args, **kwargs))
            return transact(begin, is_recorded, max_payload)

        async def run_async(is_recorded: bool, /, *args: Any, **kwargs: Any) -> Any:
            begin = functools.partial(_begin, sessions, True, lambda session: call(session, *args, **kwargs))
            # `AsyncSession` runs synchronous code on the loop in the same way.
            return await greenlet_spawn(transact, begin, is_recorded, max_payload, _sleep_on_loop)

        runner = run_async if inspect.iscoroutinefunction(function) else run
        return SqlStep(function, runner, 1, name, retry)

    return declare


def _sleep_on_loop(seconds: float) -> None:
    await_only(asyncio.sleep(seconds))


@contextlib.contextmanager
def _begin(sessions: Callable[[], Any], is_async: bool, function: Callable[[Any], Any]) -> Iterator[Transaction]:
    given = sessions()
    session = getattr(given, "sync_session", None) if is_async else given
    if not isinstance(session, Session):
        raise InvalidConfiguration("a def step needs a sessionmaker, and an async def step an async_sessionmaker")
    if is_shared(session) or session.in_transaction() or not isinstance(session.get_bind(), Engine):
        raise InvalidConfiguration("a SQL step needs a session of its own; pass a sessionmaker of an engine")

    def call() -> Any:
        with _guarding(session, connection):
            result = await_only(function(given)) if is_async else function(given)
            if not transaction.is_active:
                raise WrongState(ENDED_BY_STEP)
            session.flush()
        return result

    with session, session.begin() as transaction:
        connection = session.connection()
        if _autocommits(connection):
            raise InvalidConfiguration("a SQL step needs a transaction, but its engine is in autocommit mode")
        lend = None if is_async else functools.partial(_lend, connection)
        yield Transaction(
            connection.dialect.name,
            lambda sql, row: connection.execute(text(sql), row),
            call,
            lend,
            has_listeners=lambda: bool(session.dispatch.before_commit or connection.engine.dispatch.commit),
        )


def _lend(connection: Connection, canceller: Canceller) -> contextlib.AbstractContextManager[None]:
    # The function can end the transaction, which returns the connection to its pool.
    for end in "commit", "rollback":
        event.listen(connection, end, lambda _: canceller.release())
    return canceller.holding(connection.connection.driver_connection)


@contextlib.contextmanager
def _guarding(session: Session, connection: Connection) -> Iterator[None]:
    """Keeps the user's writes from committing without the result."""

    def refuse_commit(_: Connection) -> None:
        # SQLAlchemy takes a failed commit for the end of the transaction, and would not roll it back.
        connection.connection.rollback()
        raise WrongState(ENDED_BY_STEP)

    def refuse_other(_: Session, transaction: object, other: Connection) -> None:
        if other is not connection:
            raise WrongState("a SQL step can use only the default engine of its session")

    event.listen(connection, "commit", refuse_commit)
    event.listen(session, "after_begin", refuse_other)
    try:
        yield
    finally:
        event.remove(connection, "commit", refuse_commit)
        event.remove(session, "after_begin", refuse_other)


def _autocommits(connection: Connection) -> bool:
    """Asks the driver, because `connect_args` can turn autocommit on without SQLAlchemy's knowledge."""
    driver: Any = connection.connection.driver_connection
    is_on = getattr(connection.connection.dbapi_connection, "autocommit", None) is True
    if connection.dialect.name == "sqlite":
        # A listener may have sent BEGIN in the driver's place.
        return (is_on or driver.isolation_level is None) and not driver.in_transaction
    return is_on or bool(getattr(driver, "get_autocommit", bool)())
