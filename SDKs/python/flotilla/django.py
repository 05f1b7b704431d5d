"""Steps whose Django transaction commits exactly once."""

import contextlib
import functools
import importlib
import inspect
import re
from collections.abc import Callable, Iterator
from typing import Any, ParamSpec, TypeVar, overload

from ._sql_cancellation import Canceller
from ._sql_steps import MAX_PAYLOAD, SqlStep, Transaction, transact
from ._steps import Retry, Step
from .errors import InvalidConfiguration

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
    at_most_once: bool = False,
    max_payload: int = MAX_PAYLOAD,
) -> Step[P, R]: ...
@overload
def step(
    *,
    using: str = "default",
    name: str | None = None,
    retry: Retry | None = None,
    at_most_once: bool = False,
    max_payload: int = MAX_PAYLOAD,
) -> Callable[[Callable[P, R]], Step[P, R]]: ...
def step(
    function: Any = None,
    /,
    *,
    using: str = "default",
    name: str | None = None,
    retry: Retry | None = None,
    at_most_once: bool = False,
    max_payload: int = MAX_PAYLOAD,
) -> Any:
    """Declares a step whose writes and result commit together. If it runs again, it returns the stored result.

    The function runs inside `transaction.atomic(using)`. `max_payload` must not exceed that of the nodes.
    """

    def declare(function: Callable[..., Any]) -> Step[..., Any]:
        if inspect.iscoroutinefunction(function):
            raise TypeError(f"Django has no async transactions, so {function!r} must be a plain def")

        def run(is_recorded: bool, /, *args: Any, **kwargs: Any) -> Any:
            call = functools.partial(function, *args, **kwargs)
            return transact(functools.partial(_begin, using, is_recorded, call), is_recorded, max_payload)

        return SqlStep(function, run, 0, name, retry, at_most_once)

    return declare if function is None else declare(function)


@contextlib.contextmanager
def _begin(using: str, is_recorded: bool, call: Callable[[], Any]) -> Iterator[Transaction]:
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

    with _atomic(using), connection.cursor() as cursor:
        yield Transaction(connection.vendor, execute, call, lend)
