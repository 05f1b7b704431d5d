"""Steps whose result commits in the user's transaction. Go's sql.go and Java's SqlAttempt use the same table."""

import asyncio
import contextlib
import functools
import hashlib
import inspect
import io
import os
import random
import time
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple, ParamSpec, TypeVar, cast

from . import _defaults, _failures, _field_sets
from . import _frames as frames
from ._attempts import Attempt, StepContext, current
from ._decoding import convert, parse
from ._encoding import log
from ._fingerprints import outline_of
from ._signatures import signature_of
from ._sql_cancellation import Canceller
from ._steps import Retry, Step
from .errors import (
    FlotillaError,
    InvalidConfiguration,
    InvalidInput,
    OutcomeUnknown,
    ResultTooLarge,
    Unencodable,
    WrongState,
)

P = ParamSpec("P")
R = TypeVar("R")

#: The default of the node's `max-payload`.
MAX_PAYLOAD = 4 << 20
ENDED_BY_STEP = "the code of a SQL step must not commit or roll back; return to commit, and raise to roll back"
_CONFLICTS_MAX = 100
_QUERY_CANCELED = "57014"
# A claim stands in for the result until the commit. No JSON begins like this.
_CLAIM = b"?"

_CREATE = (
    "CREATE TABLE IF NOT EXISTS flotilla_steps (step_key VARCHAR(64) PRIMARY KEY, fencing_token BIGINT NOT NULL, "
    "result {}, created_at {} NOT NULL DEFAULT CURRENT_TIMESTAMP)"
)
_LOCK = (
    "INSERT INTO flotilla_steps (step_key, fencing_token, result) VALUES (:key, :token, :claim) {} "
    "fencing_token = {}(flotilla_steps.fencing_token, :token), result = COALESCE(flotilla_steps.result, :claim)"
)
_READ = "SELECT fencing_token, result FROM flotilla_steps WHERE step_key = :key"
_STORE = "UPDATE flotilla_steps SET result = :result WHERE step_key = :key AND result = :claim"


class _Dialect(NamedTuple):
    create: str
    lock: str


_ON_CONFLICT = "ON CONFLICT (step_key) DO UPDATE SET"
_MYSQL = _Dialect(_CREATE.format("LONGBLOB", "DATETIME"), _LOCK.format("ON DUPLICATE KEY UPDATE", "GREATEST"))
_DIALECTS = {
    "postgresql": _Dialect(_CREATE.format("BYTEA", "TIMESTAMPTZ"), _LOCK.format(_ON_CONFLICT, "GREATEST")),
    "sqlite": _Dialect(_MYSQL.create, _LOCK.format(_ON_CONFLICT, "MAX")),
    "mysql": _MYSQL,
    "mariadb": _MYSQL,
}


class Transaction(NamedTuple):
    """An open transaction of some library."""

    dialect: str
    #: Takes a statement with `:name` parameters, and returns something like a cursor.
    execute: Callable[[str, dict[str, Any]], Any]
    #: Calls the user's function.
    call: Callable[[], Any]
    #: Lends the connection to a canceller for a block. An async driver cancels with its task instead.
    lend: Callable[[Canceller], contextlib.AbstractContextManager[object]] | None
    #: Raises if the function has done something that must not commit. The step then fails permanently.
    check: Callable[[], None] = lambda: None
    #: Whether the user's listeners run between the last statement and the commit.
    has_listeners: Callable[[], bool] = lambda: False


#: Opens a transaction, which commits unless its block raises.
Begin = Callable[[], contextlib.AbstractContextManager[Transaction]]


class _Items(list[Any]):
    """The items of an argument that was an iterator."""


def call_afresh(function: Callable[..., R], /, *args: Any, **kwargs: Any) -> R:
    """Calls a step's function with new iterators, because a rollback does not rewind them."""
    args, kwargs = _mapped(lambda each: iter(each) if type(each) is _Items else each, args, kwargs)
    return function(*args, **kwargs)


def _mapped(change: Callable[[Any], Any], args: tuple[Any, ...], kwargs: dict[str, Any]) -> tuple[Any, Any]:
    return tuple(map(change, args)), {name: change(each) for name, each in kwargs.items()}


class SqlStep(Step[P, R]):
    """A step that uses its idempotency key only if a workflow calls it."""

    _is_transactional = True

    def __init__(
        self,
        function: Callable[..., Any],
        run: Callable[..., Any],
        supplied: int,
        name: str | None,
        retry: Retry | None,
    ) -> None:
        """`run` takes whether the call is recorded, and its arguments. It adds the first `supplied` ones itself."""
        super().__init__(function, name, retry, False)
        signature = signature_of(function)
        if len(parameters := list(signature.parameters.values())) < supplied:
            raise TypeError(f"step {self.name} must take the session as its first argument")
        if supplied and parameters[0].name in ("self", "cls"):
            raise TypeError(f"step {self.name} must take the session first; make a step of the bound method instead")
        if supplied and parameters[0].kind is not inspect.Parameter.VAR_POSITIONAL:
            signature = signature.replace(parameters=parameters[supplied:])
        self._describer._parameters = self._describer._parameters[supplied:]
        self.function, self._recorded = functools.partial(run, False), functools.partial(run, True)
        for each in self, self.function, self._recorded:
            vars(each)["__signature__"] = signature

    def _configure(self, key: object, retry: Retry | None, at_most_once: bool, **further: object) -> None:
        super()._configure(key, retry, at_most_once, transactional=True, **further)
        # Only a further attempt can find the commit of a lost node.
        refusal = "SQL step {} cannot take {}, because it could commit and still fail; {}"
        if at_most_once:
            raise InvalidInput(refusal.format(self.name, "at_most_once", "it commits only once without that option"))
        if retry is not None and retry.total_timeout is not None:
            raise InvalidInput(refusal.format(self.name, "total_timeout", "use attempts and attempt_timeout"))
        if retry is not None and retry.cancel_with_run:
            raise InvalidInput(refusal.format(self.name, "cancel_with_run", "use attempt_timeout"))

    def _kept(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> tuple[Any, Any]:
        def keep(each: Any) -> Any:
            if issubclass(type(each), io.IOBase):
                raise InvalidInput(f"SQL step {self.name} cannot repeat its transaction with a file; pass its content")
            return _Items(each) if issubclass(type(each), Iterator) else each

        return _mapped(keep, args, kwargs)

    def _bind(self, *args: Any, **kwargs: Any) -> None:
        recorded = self._copy()
        receiver = [self.function.__self__] if inspect.ismethod(self.function) else []
        recorded.function = functools.partial(self._recorded, *receiver)
        Step._bind(recorded, *args, **kwargs)


def transact(begin: Begin, is_recorded: bool, max_payload: int, sleep: Callable[[float], None] = time.sleep) -> Any:
    """Makes an attempt, or a plain transaction outside workflows."""
    attempt = current.get()
    if attempt is not None and is_recorded:
        return _SqlAttempt(attempt, begin, max_payload, sleep).run()
    if attempt is not None and not attempt.is_answered:
        raise WrongState("a SQL step inside another step could commit twice; call it from the workflow")
    with begin() as transaction:
        return transaction.call()


class _SqlAttempt:
    def __init__(self, attempt: Attempt, begin: Begin, max_payload: int, sleep: Callable[[float], None]) -> None:
        self._attempt, self._begin, self._max_payload, self._sleep = attempt, begin, max_payload, sleep
        self._row = {"key": hashlib.sha256(attempt.key).hexdigest(), "token": StepContext(attempt).fencing_token}
        self._is_permanent = self._needs_proof = False

    def run(self) -> Any:
        try:
            self._attempt.committed = self._commit_once()
        except Exception as error:
            is_refusal = isinstance(error, WrongState) and ENDED_BY_STEP in str(error)
            # An abort can make the code end its transaction, and the next attempt may still succeed.
            if self._is_permanent or (is_refusal and not self._attempt.is_aborted):
                self._attempt.on_loop(functools.partial(self._attempt.fail, error, True))
            raise
        return self._attempt.committed[0]

    def _commit_once(self) -> tuple[object, bytes, int]:
        attempt, conflicts = self._attempt, 0
        if attempt.may_be_duplicate and (stored := self._settle()):
            return self._restore(stored)
        while True:
            self._set_settling(False)
            try:
                outcome = self._with_row(_CLAIM + os.urandom(16).hex().encode(), self._write)
                break
            except (Exception, asyncio.CancelledError) as error:
                if attempt.is_settling and (stored := self._settle()):
                    log.warning("step %s has committed despite an error", attempt.invocation.name, exc_info=error)
                    return self._restore(stored)
                conflicts += 1
                if conflicts == _CONFLICTS_MAX or not _is_conflict(error):
                    raise
            self._sleep(_backoff(conflicts))
        if not self._needs_proof:
            return outcome
        # PostgreSQL answers the commit of an aborted transaction with a rollback, and no error.
        if not (stored := self._settle()):
            raise WrongState("the transaction was rolled back; a listener that catches a SQL error needs a savepoint")
        return outcome if stored == outcome[1] else self._restore(stored)

    def _set_settling(self, is_settling: bool) -> None:
        # `abort` uses the two flags in the other order, so an abandoned attempt never commits.
        self._attempt.is_settling = is_settling
        if self._attempt.is_aborted:
            self._attempt.is_settling = False
            raise asyncio.CancelledError

    def _write(self, transaction: Transaction, stored: bytes | None, claim: bytes | None) -> tuple[object, bytes, int]:
        if stored and stored != claim:
            self._attempt.is_settling = True
            return self._restore(stored)
        result = self._call(transaction)
        try:
            transaction.check()
            payload, flags = self._attempt.encode(result)
            if len(payload) > self._max_payload:
                raise ResultTooLarge(f"the result takes {len(payload)} bytes, the limit is {self._max_payload}")
            self._check_decoding(payload)
        except Exception:
            self._is_permanent = True
            raise
        if transaction.execute(_STORE, self._row | {"result": payload, "claim": claim}).rowcount != 1:
            raise WrongState(ENDED_BY_STEP)
        self._needs_proof = transaction.has_listeners()
        self._set_settling(True)
        return result, payload, flags

    def _call(self, transaction: Transaction) -> Any:
        """Refuses to repeat a transaction with changed arguments, because a rollback does not restore those."""
        invocation = self._attempt.invocation
        # The attempts of a call share this object.
        call = cast(functools.partial[Any], invocation.function)
        if vars(call).get("has_changed"):
            self._is_permanent = True
            raise WrongState(
                f"an argument of SQL step {invocation.name} has changed during a transaction that was rolled back; "
                "change only a copy"
            )
        before = outline_of(call)
        try:
            return transaction.call()
        finally:
            if outline_of(call) != before:
                vars(call)["has_changed"] = True

    def _check_decoding(self, payload: bytes) -> None:
        """Refuses a result that would pause the run after the commit."""
        if codec := self._attempt.invocation.result:
            try:
                convert(codec.decode, _parse(payload))
            except ValueError as error:
                raise Unencodable(f"the result does not decode as its declared type: {error}") from error

    def _settle(self) -> bytes | None:
        """Waits until the database tells what has committed. Earlier owners cannot commit afterwards."""
        attempt, failures = self._attempt, 0
        attempt.is_settling = attempt.is_in_doubt = attempt.may_be_duplicate = True
        while True:
            try:
                if failures:
                    self._sleep(_backoff(failures))
                stored = self._with_row(None, lambda transaction, stored, claim: stored)
                attempt.is_in_doubt = False
                return stored
            except (Exception, asyncio.CancelledError) as error:
                is_loop_ending = isinstance(error, asyncio.CancelledError) and not attempt.is_aborted
                is_over = attempt.is_answered or not attempt.host.has_execution(attempt.execution.number)
                if is_loop_ending or is_over or isinstance(error, FlotillaError):
                    raise
                if failures % 60 == 0:
                    log.warning(
                        "step %s may have committed, and waits for its database: %r", attempt.key.decode(), error
                    )
                failures += 1

    def _with_row(self, claim: bytes | None, use: Callable[[Transaction, bytes | None, bytes | None], R]) -> R:
        """Runs a transaction that first locks the step's row, and so waits for any other attempt."""
        may_create = True
        creation_error = None
        while True:
            is_locking = False
            try:
                with self._begin() as transaction, self._cancelling(transaction):
                    if (dialect := _DIALECTS.get(transaction.dialect)) is None:
                        raise InvalidConfiguration(
                            f"SQL steps support {', '.join(_DIALECTS)}, not {transaction.dialect}"
                        )
                    is_locking = True
                    transaction.execute(dialect.lock, self._row | {"claim": claim})
                    is_locking = False
                    [(token, stored)] = transaction.execute(_READ, self._row).fetchall()
                    stored = None if stored is None else bytes(stored)
                    if stored == claim and token > self._row["token"]:
                        self._attempt.is_in_doubt = False
                        raise WrongState("a later owner of the run has taken this step over")
                    return use(transaction, stored, claim)
            except Exception as error:
                if is_locking and creation_error:
                    log.warning("the table flotilla_steps could not be created: %s", creation_error)
                if not is_locking or not may_create or _is_conflict(error):
                    raise
            may_create = False
            try:
                with self._begin() as transaction:
                    transaction.execute(_DIALECTS[transaction.dialect].create, {})
            except Exception as error:
                # Another process may have created it meanwhile.
                creation_error = str(error)

    @contextlib.contextmanager
    def _cancelling(self, transaction: Transaction) -> Iterator[None]:
        """Lets an abort cancel the statements of a block, which ends before the commit."""
        attempt = self._attempt
        # SQLite's interrupt ends the transaction, so later statements could commit one by one.
        if attempt.is_settling or transaction.lend is None or transaction.dialect != "postgresql":
            yield
            return
        with contextlib.closing(Canceller()) as canceller, transaction.lend(canceller):
            attempt.on_abort = canceller.start
            try:
                if attempt.is_aborted:
                    raise asyncio.CancelledError
                yield
            except Exception as error:
                if attempt.is_aborted and _QUERY_CANCELED in map(_state, _failures.chain(error)):
                    raise asyncio.CancelledError from error
                raise
            finally:
                attempt.on_abort = None

    def _restore(self, stored: bytes) -> tuple[object, bytes, int]:
        if stored.startswith(_CLAIM):
            self._is_permanent = True
            raise OutcomeUnknown(f"an earlier attempt has committed without a result: {ENDED_BY_STEP}")
        value = _parse(stored)
        # The payload is recorded as it is, so the workflow reports one that does not fit its type.
        with contextlib.suppress(Exception):
            if codec := self._attempt.invocation.result:
                value = convert(codec.decode, value)
        return value, stored, frames.INEXACT if b"{" in stored else 0


def _parse(payload: bytes) -> Any:
    return parse(_defaults.unmarked(_field_sets.unlisted(payload)))


def _backoff(failures: int) -> float:
    return random.SystemRandom().uniform(0, 0.002 * 2 ** min(failures, 9))


def _state(error: BaseException) -> object:
    return getattr(error, "sqlstate", None) or getattr(error, "pgcode", None)


def _is_conflict(error: BaseException) -> bool:
    """Whether the database asks for the transaction to be repeated."""
    return (
        isinstance(error, Exception)
        and any(
            _state(link) in ("40001", "40P01")
            or getattr(link, "sqlite_errorname", "").startswith("SQLITE_BUSY")
            # MySQL's drivers give only the number of a deadlock.
            or (type(link).__name__ == "OperationalError" and link.args[:1] == (1213,))
            for link in _failures.chain(error)
        )
    )
