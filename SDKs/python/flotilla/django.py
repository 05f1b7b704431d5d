"""Steps whose Django transaction commits exactly once."""

import contextlib
import functools
import importlib
import inspect
import re
from collections.abc import Callable, Iterator
from typing import Any, ParamSpec, TypeVar, overload

from ._encoding import log
from ._session_turns import is_write
from ._sql_cancellation import Canceller
from ._sql_steps import MAX_PAYLOAD, SqlStep, Transaction, call_afresh, transact
from ._steps import Retry, Step
from .errors import InvalidConfiguration, WrongState

__all__ = ["step"]

P = ParamSpec("P")
R = TypeVar("R")

# Django has no type annotations.
_connections = importlib.import_module("django.db").connections
_atomic = importlib.import_module("django.db.transaction").atomic


@overload
def step(
    function: Callable[P, R],
    /,
    *,
    using: str = "default",
    name: str | None = None,
    retry: Retry | None = None,
    best_effort_on_commit: bool = False,
    max_payload: int = MAX_PAYLOAD,
) -> Step[P, R]: ...
@overload
def step(
    *,
    using: str = "default",
    name: str | None = None,
    retry: Retry | None = None,
    best_effort_on_commit: bool = False,
    max_payload: int = MAX_PAYLOAD,
) -> Callable[[Callable[P, R]], Step[P, R]]: ...
def step(
    function: Any = None,
    /,
    *,
    using: str = "default",
    name: str | None = None,
    retry: Retry | None = None,
    best_effort_on_commit: bool = False,
    max_payload: int = MAX_PAYLOAD,
) -> Any:
    """Declares a step whose writes and result commit together. If it runs again, it returns the stored result.

    The function runs inside `transaction.atomic(using)`, and must not write to other databases. A crash can lose
    `on_commit` callbacks, so they fail the step unless `best_effort_on_commit` is set. `max_payload` must not exceed
    that of the nodes.
    """

    def declare(function: Callable[..., Any]) -> Step[..., Any]:
        if inspect.iscoroutinefunction(function):
            raise TypeError(f"Django has no async transactions, so {function!r} must be a plain def")

        def run(is_recorded: bool, /, *args: Any, **kwargs: Any) -> Any:
            call = functools.partial(call_afresh, function, *args, **kwargs)
            begin = functools.partial(_begin, using, is_recorded, best_effort_on_commit, call)
            return transact(begin, is_recorded, max_payload)

        return SqlStep(function, run, 0, name, retry)

    return declare if function is None else declare(function)


@contextlib.contextmanager
def _begin(using: str, is_recorded: bool, accepts_callbacks: bool, call: Callable[[], Any]) -> Iterator[Transaction]:
    connection = _connections[using]
    if is_recorded:
        if connection.in_atomic_block or not connection.settings_dict["AUTOCOMMIT"]:
            raise InvalidConfiguration("a SQL step cannot commit inside another transaction, or with AUTOCOMMIT off")
        if connection.errors_occurred:
            connection.close_if_unusable_or_obsolete()

    def execute(sql: str, values: dict[str, Any]) -> Any:
        cursor.execute(re.sub(r":\w+", "%s", sql), [values[name] for name in re.findall(r":(\w+)", sql)])
        return cursor

    def lend(canceller: Canceller) -> Any:
        # The function can close its connection between statements, which returns it to a pool.
        def around(statement: Callable[..., Any], *args: Any) -> Any:
            with canceller.holding(None if connection.closed_in_transaction else connection.connection):
                return statement(*args)

        return connection.execute_wrapper(around)

    guard, callbacks = _Guard(connection, call, accepts_callbacks), []
    with _atomic(using), connection.cursor() as cursor:
        yield Transaction(connection.vendor, execute, guard.call if is_recorded else call, lend, guard.check)
        if is_recorded:
            callbacks, connection.run_on_commit = connection.run_on_commit, []
    for entry in callbacks:
        # Django must be the caller, so that a callback that is an async step runs to its end.
        connection.run_on_commit = [entry]
        try:
            connection.run_and_clear_commit_hooks()
        except Exception:
            log.exception("the on_commit callback %s of a SQL step has failed", _name(entry[1]))


class _Guard:
    """Refuses the work of a function that would not commit with its transaction."""

    def __init__(self, connection: Any, function: Callable[[], Any], accepts_callbacks: bool) -> None:
        self._connection, self._function, self._accepts_callbacks = connection, function, accepts_callbacks
        self._refusal: WrongState | None = None

    def call(self) -> Any:
        """Calls the function. `check` raises a refusal, whether or not the function has caught it."""
        with contextlib.ExitStack() as stack:
            for other in _connections.all():
                if other is not self._connection:
                    stack.enter_context(other.execute_wrapper(self._refuse_write))
            try:
                return self._function()
            except Exception:
                if self._refusal is None:
                    raise
        return None

    def check(self) -> None:
        if self._refusal is not None:
            raise self._refusal
        if self._connection.run_on_commit and not self._accepts_callbacks:
            names = ", ".join(dict.fromkeys(_name(entry[1]) for entry in self._connection.run_on_commit))
            raise WrongState(
                f"a crash after the commit of a SQL step would lose its on_commit callbacks ({names}); "
                "do that work in a following step, or accept the loss with best_effort_on_commit=True"
            )

    def _refuse_write(self, execute: Callable[..., Any], sql: Any, values: Any, many: bool, context: Any) -> Any:
        other = context["connection"]
        text = sql.as_string(other.connection) if hasattr(sql, "as_string") else sql
        if is_write(text.decode(errors="replace") if isinstance(text, bytes) else str(text)):
            self._refusal = WrongState(
                f"a SQL step of database {self._connection.alias!r} could repeat its write to {other.alias!r}; "
                f"make that write in a step with using={other.alias!r}"
            )
            raise self._refusal
        return execute(sql, values, many, context)


def _name(callback: Any) -> str:
    """Names a callback without its arguments, which may be personal."""
    while isinstance(callback, functools.partial):
        callback = callback.func
    named = callback if hasattr(callback, "__qualname__") else type(callback)
    return ".".join(filter(None, [getattr(named, "__module__", None), named.__qualname__]))
