"""Steps whose result commits in the user's transaction. Tests/Transfers kills real processes."""

import asyncio
import contextlib
import contextvars
import functools
import io
import itertools
import re
import tempfile
import threading
from dataclasses import dataclass

import pytest
from sqlalchemy import NullPool, create_engine, event, text
from sqlalchemy.exc import DBAPIError
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, MappedAsDataclass, Session, mapped_column, sessionmaker
from sqlalchemy.util import await_only

import flotilla
import flotilla.sqlalchemy
from flotilla._attempts import current
from flotilla._daemons import StepThread
from support import REPOSITORY, eventually, node_with, python, result_of, until
from test_web_servers import Postgres

pytestmark = pytest.mark.flotilla
ADD = text("UPDATE accounts SET cents = cents + 1")
TWICE = flotilla.Retry(attempts=2, delay=0.001)
GUIDE = (REPOSITORY / "docs/guides/sql.md").read_text()
only_postgres = pytest.mark.parametrize("bank", ["postgresql"], indirect=True)


@dataclass
class Receipt:
    note: str


class Bank:
    def __init__(self, url):
        self.engine = create_engine(url, poolclass=NullPool)
        self.sessions = sessionmaker(self.engine)
        self.step = functools.partial(flotilla.sqlalchemy.step, self.sessions)
        self.execute("DROP TABLE IF EXISTS flotilla_steps", "DROP TABLE IF EXISTS accounts")
        self.execute("CREATE TABLE accounts (id text, cents int)", "INSERT INTO accounts VALUES ('ann', 0)")

    def execute(self, *statements):
        with self.engine.begin() as connection:
            result = [connection.execute(text(each)) for each in statements][-1]
            return result.scalar() if result.returns_rows else None

    @property
    def cents(self):
        return self.execute("SELECT cents FROM accounts")


@pytest.fixture(scope="module")
def postgres():
    with tempfile.TemporaryDirectory(prefix="flotilla-postgres-") as directory:
        server = Postgres(directory)
        server.control("start")
        yield f"postgresql+psycopg://shop@/postgres?host={directory}&client_encoding=utf8"
        server.control("stop")


@pytest.fixture(params=["postgresql", "sqlite"])
def bank(request, postgres, tmp_path):
    return Bank(postgres if request.param == "postgresql" else f"sqlite:///{tmp_path}/bank")


def add(session) -> int:
    session.execute(ADD)
    session.info["has_added"] = True
    return session.scalar(text("SELECT cents FROM accounts"))


def calling(step, *arguments):
    @flotilla.workflow
    async def caller() -> str:
        try:
            return repr(await step(*arguments))
        except flotilla.FlotillaError as error:
            return f"{type(error).__name__}: {error}"

    return caller


async def test_a_step_that_runs_again_returns_its_stored_result(bank, simulate):
    @bank.step(name="n" * 200, retry=TWICE)
    def pay(session, note: str) -> Receipt:
        return Receipt(note * 20_000 * add(session))

    async with simulate([workflow := calling(pay, "\0🙂")]) as sim:
        await sim.fail_step(pay, after_effect=True)
        assert await (await sim.start(workflow)).result() == repr(Receipt("\0🙂" * 20_000))
    assert bank.cents == 1


@only_postgres
async def test_the_guides_step_commits_once_as_an_undo(bank, simulate):
    engine = bank.engine

    @flotilla.sqlalchemy.step(sessionmaker(engine))
    def debit(session: Session, account: str, cents: int) -> int:
        update = text("UPDATE accounts SET cents = cents - :cents WHERE id = :id RETURNING cents")
        return session.execute(update, {"cents": cents, "id": account}).scalar_one()

    @flotilla.workflow
    async def order() -> None:
        async with flotilla.compensating() as saga:
            await debit("ann", cents=5)
            saga.undo(debit.options(name="refund"), "ann", -3)
            await debit("nobody", 1)

    async with simulate([order]) as sim:
        await sim.fail_step("refund", after_effect=True)
        with pytest.raises(flotilla.RunFailed):
            await (await sim.start(order)).result()
    assert bank.cents == -2


@only_postgres
async def test_an_operators_retry_finds_the_result_but_a_fork_and_a_continuation_write_again(bank, simulate):
    pay = bank.step()(add)

    @flotilla.workflow
    async def twice(is_last: bool) -> int:
        cents = await pay()
        return cents if is_last else await flotilla.continue_as_new(True)

    async with simulate([twice]) as sim:
        await sim.fail_step(pay, after_effect=True)
        run = await sim.start(twice, False)
        with pytest.raises(flotilla.RunFailed):
            await run.result()
        await run.retry()
        assert await run.result() == 2
        assert await (await run.fork("add")).result() == 3


@pytest.mark.parametrize("level", ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"])
@only_postgres
async def test_concurrent_async_steps_create_the_table_and_need_no_policy_for_conflicts(bank, level):
    engine = create_async_engine(bank.engine.url, isolation_level=level)

    @flotilla.sqlalchemy.step(async_sessionmaker(engine))
    async def pay(session) -> int:
        return await session.run_sync(add)

    @flotilla.workflow
    async def many() -> list[int]:
        return sorted(await asyncio.gather(*[pay.options(key=n)() for n in range(5)]))

    assert await result_of(many) == [1, 2, 3, 4, 5]
    await engine.dispose()


@pytest.mark.parametrize(
    ("misuse", "message"),
    [
        (lambda session: 1 / 0, "ZeroDivisionError"),
        (lambda session: session.commit(), "must not commit"),
        (lambda session: session.connection().commit(), "must not commit"),
        (lambda session: session.rollback(), "must not commit"),
        (lambda session: session.execute(text("ROLLBACK")).close(), "must not commit"),
        (lambda session: float("nan"), "Unencodable"),
        (lambda session: "x" * 100, "ResultTooLarge"),
    ],
)
async def test_a_step_that_cannot_be_recorded_rolls_back(bank, misuse, message):
    pay = bank.step(max_payload=100)(lambda session: add(session) and misuse(session))
    assert message in await result_of(calling(pay))
    assert bank.cents == 0


@pytest.mark.parametrize("end", [Session.commit, Session.rollback, lambda session: session.execute(text("ROLLBACK"))])
async def test_a_step_that_ends_its_transaction_is_not_retried(bank, end):
    attempts = []

    @bank.step(retry=TWICE)
    def pay(session) -> None:
        attempts.append(flotilla.current_step().attempt)
        add(session)
        end(session)

    assert "must not commit" in await result_of(calling(pay))
    assert (attempts, bank.cents) == ([1], 0)


async def test_a_step_that_has_sent_its_own_commit_and_failed_is_not_repeated(bank):
    pay = bank.step(retry=TWICE)(lambda session: [add(session), session.execute(text("COMMIT")), 1 / 0])
    assert "committed without a result" in await result_of(calling(pay))
    assert bank.cents == 1


@only_postgres
async def test_a_swallowed_error_fails_the_step_unless_a_savepoint_contains_it(bank):
    @bank.step()
    def pay(session, has_savepoint: bool) -> None:
        add(session)
        with pytest.raises(DBAPIError), session.begin_nested() if has_savepoint else session.no_autoflush:
            session.execute(text("SELECT 1 / 0"))

    assert "transaction is aborted" in await result_of(calling(pay, False))
    assert await result_of(calling(pay, True)) == "None"
    assert bank.cents == 1


@only_postgres
@pytest.mark.parametrize(("divisor", "cents"), [(0, 0), (1, 1)])
async def test_a_listener_that_aborts_the_transaction_before_its_commit_fails_the_step(bank, divisor, cents):
    @event.listens_for(bank.sessions, "before_commit")
    def audit(session):
        if session.info:
            with contextlib.suppress(DBAPIError):
                session.execute(text(f"SELECT 1 / {divisor}"))

    result = await result_of(calling(bank.step()(add)))
    assert result == "1" if cents else "rolled back" in result
    assert bank.cents == cents


async def test_autocommit_is_refused(bank):
    sessions = sessionmaker(bank.engine.execution_options(isolation_level="AUTOCOMMIT"))
    assert "autocommit" in await result_of(calling(flotilla.sqlalchemy.step(sessions)(add)))
    assert bank.cents == 0


async def test_it_is_a_plain_transaction_outside_workflows_and_refused_inside_a_step(bank):
    pay = bank.step()(add)
    assert await pay() == 1
    assert "inside another step" in await result_of(calling(flotilla.step(lambda: pay())))
    assert bank.cents == 1


@pytest.mark.parametrize(("moment", "cents"), [("before_commit", 0), ("after_commit", 1)])
async def test_a_commit_without_an_answer_is_settled_when_the_database_is_back(bank, moment, cents):
    outage = []

    @event.listens_for(bank.sessions, moment)
    def lose(session):
        if session.info:
            outage.extend([OSError("refused")] * 3)
            raise OSError("lost")

    @event.listens_for(bank.engine, "do_connect")
    def refuse(*_):
        if outage:
            raise outage.pop()

    result = await result_of(calling(bank.step()(add)))
    assert result == "1" if cents else "lost" in result
    assert (outage, bank.cents) == ([], cents)


def time_out():
    """Does what a timeout does to the current attempt, at a chosen point of its code."""
    attempt = current.get()

    async def abort():
        attempt.host._abort(attempt, has_timed_out=True)

    flotilla.current_step().run(abort())


async def test_a_timeout_during_the_commit_waits_for_the_result(bank):
    event.listen(bank.sessions, "before_commit", lambda session: session.info and time_out())
    assert await result_of(calling(bank.step()(add))) == "1"


@only_postgres
async def test_an_async_step_that_is_cancelled_during_its_commit_returns_its_result(bank):
    def cancel(session):
        current.get().abort(may_abandon=True)
        await_only(asyncio.Event().wait())

    @flotilla.sqlalchemy.step(async_sessionmaker(create_async_engine(bank.engine.url, poolclass=NullPool)))
    async def pay(session) -> int:
        event.listen(session.sync_session, "after_commit", cancel)
        return await session.run_sync(add)

    assert await result_of(calling(pay)) == "1"


@only_postgres
async def test_the_next_attempt_waits_for_an_abandoned_one_which_rolls_back(bank):
    @bank.step(retry=TWICE)
    def pay(session) -> int:
        if (attempt := flotilla.current_step().attempt) == 1:
            time_out()
            eventually(lambda: bank.execute("SELECT count(*) FROM pg_locks WHERE NOT granted"))
        add(session)
        return attempt

    assert await result_of(calling(pay)) == "2"
    assert bank.cents == 1


@only_postgres
@pytest.mark.parametrize("library", ["sqlalchemy", "django"])
def test_a_timeout_cancels_a_statement_that_waits_for_a_lock(bank, library, tmp_path):
    url = bank.engine.url
    database = {"NAME": url.database, "USER": url.username, "HOST": url.query["host"]}
    program = f"""
        import asyncio, flotilla.django, flotilla.sqlalchemy, sqlalchemy.orm
        from django.conf import settings
        from django.db import connection

        settings.configure(DATABASES=dict(default=dict({database}, ENGINE="django.db.backends.postgresql")))
        sessions = sqlalchemy.orm.sessionmaker(sqlalchemy.create_engine("{url}"))
        retry = flotilla.Retry(attempts=2, delay=0.001)

        def pay(execute):
            execute("{ADD}; SET LOCAL lock_timeout = '10s'")
            if flotilla.current_step().attempt == 1:
                execute("SAVEPOINT keeps_the_next_attempt_waiting")
                attempt = flotilla._attempts.current.get()
                attempt.on_loop(lambda: attempt.abort(may_abandon=True))
                try:
                    execute("SELECT pg_advisory_lock(1)")
                except Exception as error:
                    print(type(error.__cause__).__name__)

        @flotilla.django.step(retry=retry)
        def with_django() -> None:
            pay(connection.cursor().execute)

        @flotilla.sqlalchemy.step(sessions, retry=retry)
        def with_sqlalchemy(session) -> None:
            pay(session.connection().exec_driver_sql)

        @flotilla.workflow
        async def order() -> None:
            await with_{library}()

        async def main():
            async with flotilla.testing.simulation([order]) as sim:
                await (await sim.start(order)).result()

        asyncio.run(main())
    """
    with bank.engine.connect() as holder:
        holder.execute(text("SELECT pg_advisory_lock(1)"))
        done = python(program, tmp_path)
    assert (done.stdout.strip(), bank.cents) == ("QueryCanceled", 1), done.stderr


@only_postgres
@pytest.mark.parametrize("end", [Session.rollback, Session.close, Session.commit])
async def test_a_timeout_spares_a_connection_that_is_back_in_its_pool(bank, end):
    engine, answers = create_engine(bank.engine.url, pool_size=1, max_overflow=0), []

    @flotilla.sqlalchemy.step(sessionmaker(engine), retry=TWICE)
    def pay(session) -> None:
        if flotilla.current_step().attempt == 1:
            with contextlib.suppress(flotilla.WrongState):
                end(session)
            session.close()
            with engine.connect() as other:
                time_out()
                answers.append(other.scalar(text("SELECT 1 FROM pg_sleep(0.25)")))

    assert (await result_of(calling(pay)), answers) == ("None", [1])
    engine.dispose()


@only_postgres
async def test_a_step_may_put_a_schema_before_that_of_the_table(bank):
    bank.execute("CREATE SCHEMA tenant", "CREATE TABLE tenant.accounts AS SELECT 7 AS cents")
    (statement,) = re.findall("`(SET LOCAL search_path .*?)`", GUIDE)
    pay = bank.step()(lambda session: session.execute(text(statement)) and add(session))
    assert await result_of(calling(pay)) == "8"


async def test_a_new_owner_waits_for_the_database_and_locks_earlier_owners_out(bank):
    outage, tokens = [], []

    def sessions():
        if outage:
            raise outage.pop()
        return bank.sessions()

    @flotilla.sqlalchemy.step(sessions)
    def pay(session) -> None:
        tokens.append(flotilla.current_step().fencing_token)
        raise ValueError("declined")

    @flotilla.workflow
    async def order() -> None:
        await pay()

    async def retry(message):
        await run.retry()
        with pytest.raises(flotilla.RunFailed, match=message):
            await run.result()

    async with node_with(order) as node:
        run = await node.start(order)
        with pytest.raises(flotilla.RunFailed):
            await run.result()
        outage.extend([OSError("refused")] * 3)
        await retry("declined")
        assert bank.execute("SELECT fencing_token FROM flotilla_steps") == tokens[1] > tokens[0]
        bank.execute("UPDATE flotilla_steps SET fencing_token = fencing_token + 100")
        await retry("a later owner")


@only_postgres
async def test_a_node_closes_while_a_step_waits_for_its_database(bank):
    is_down = threading.Event()

    @event.listens_for(bank.sessions, "before_commit")
    def lose(session):
        if session.info or is_down.is_set():
            is_down.set()
            raise OSError("lost")

    async with node_with(workflow := calling(bank.step()(add)), step_grace_period="10ms") as node:
        await node.start(workflow)
        await until(lambda: asyncio.to_thread(is_down.is_set))
    assert bank.cents == 0


@only_postgres
async def test_a_role_without_create_works_with_the_guides_table(bank, caplog):
    bank.execute("CREATE ROLE app LOGIN", "GRANT ALL ON accounts TO app", "REVOKE CREATE ON SCHEMA public FROM PUBLIC")
    engine = create_engine(bank.engine.url.set(username="app"), poolclass=NullPool)
    workflow = calling(flotilla.sqlalchemy.step(sessionmaker(engine))(add))
    assert "flotilla_steps" in await result_of(workflow)
    assert "could not be created" in caplog.text
    create, prune = re.findall(r"```sql\n(.*?)```", GUIDE, re.DOTALL)
    bank.execute(create)
    assert await result_of(workflow) == "1"
    assert bank.execute(prune, "SELECT count(*) FROM flotilla_steps") == 1


def test_a_django_step_commits_once_and_rolls_back_a_failure(bank, tmp_path):
    url = bank.engine.url
    database = {"NAME": url.database, "USER": url.username, "HOST": url.query.get("host")}
    database["ENGINE"] = "django.db.backends." + bank.engine.name.replace("sqlite", "sqlite3")
    program = f"""
        import asyncio, django, flotilla.django
        from django.conf import settings
        from django.db import connection, transaction

        settings.configure(DATABASES=dict(default={database}))
        django.setup()

        def commit_without_answer():
            del connection.commit
            connection.commit()
            connection.connection.close()
            connection.cursor().execute("")

        @flotilla.django.step(retry=flotilla.Retry(attempts=2))
        def pay(then: str) -> str:
            connection.cursor().execute("{ADD}")
            eval(then)
            return "paid"

        @flotilla.workflow
        async def order(then: str) -> str:
            try:
                return await pay(then)
            except flotilla.StepFailed:
                return "failed"

        async def main():
            async with flotilla.testing.simulation([order]) as sim:
                await sim.fail_step(pay, after_effect=True)
                for then in (
                    "None",
                    "setattr(connection, 'commit', commit_without_answer)",
                    "1 / 0",
                    "transaction.commit()",
                    "transaction.set_rollback(True)",
                ):
                    print(await (await sim.start(order, then)).result())

        asyncio.run(main())
    """
    done = python(program, tmp_path)
    assert done.stdout.split() == ["paid"] * 2 + ["failed"] * 3, done.stderr
    assert bank.cents == 2


@pytest.mark.parametrize(
    "test", ["python/tests/test_sql_steps.py", "go/sql_test.go", "java/src/test/java/flotilla/DatabaseTest.java"]
)
def test_the_guide_shows_tested_code(test):
    (code,) = re.findall(rf"```{test.partition('/')[0]}\n(.*?)```", GUIDE, re.DOTALL)
    assert "".join(code.split()) in "".join((REPOSITORY / "SDKs" / test).read_text().split())


@only_postgres
@pytest.mark.parametrize("is_async", [False, True])
async def test_an_interceptor_cannot_fail_a_step_that_has_committed(bank, caplog, is_async):
    @contextlib.contextmanager
    def measure(call):
        yield
        if call.kind == "step":
            raise OSError("metrics are down")

    async def add_async(session) -> int:
        return await session.run_sync(add)

    sessions = async_sessionmaker(create_async_engine(bank.engine.url, poolclass=NullPool))
    workflow = calling(flotilla.sqlalchemy.step(sessions)(add_async) if is_async else bank.step()(add))
    async with node_with(workflow, interceptors=[measure]) as node:
        assert (await (await node.start(workflow)).result(), bank.cents) == ("1", 1)
    assert "metrics are down" in caplog.text


async def test_a_row_that_the_workflow_could_not_decode_rolls_back(bank):
    class Base(MappedAsDataclass, DeclarativeBase):
        pass

    class Account(Base):
        __tablename__ = "accounts"
        id: Mapped[str] = mapped_column(primary_key=True)

    @bank.step(retry=TWICE)
    def create(session) -> Account:
        assert flotilla.current_step().attempt == 1
        session.add(row := Account("bob"))
        return row

    assert "pass its ID" in await result_of(calling(create))
    assert bank.execute("SELECT count(*) FROM accounts") == 1


def test_options_that_could_fail_a_committed_step_are_refused():
    declare, limited = functools.partial(flotilla.sqlalchemy.step, sessionmaker()), flotilla.Retry(2, total_timeout=9)
    with pytest.raises(flotilla.InvalidInput, match="total_timeout"):
        declare(retry=limited)(add)
    with pytest.raises(flotilla.InvalidInput, match="total_timeout"):
        declare()(add).options(retry=limited)
    with pytest.raises(flotilla.InvalidInput, match="at_most_once"):
        declare()(add).options(at_most_once=True)
    with pytest.raises(flotilla.InvalidInput, match="cancel_with_run"):
        declare(retry=flotilla.Retry(2, cancel_with_run=True))(add)


def test_a_django_step_refuses_work_that_could_be_lost_or_repeated(tmp_path):
    bank, other = Bank(f"sqlite:///{tmp_path}/default"), Bank(f"sqlite:///{tmp_path}/other")
    databases = {n: {"ENGINE": "django.db.backends.sqlite3", "NAME": f"{tmp_path}/{n}"} for n in ("default", "other")}
    write = f"connections['other'].cursor().execute('{ADD}')"
    cases = [
        (False, "on_commit(send)", "failed .*send.*following step.*best_effort_on_commit"),
        (False, "with atomic(): on_commit(send); set_rollback(True)", "paid"),
        (True, "on_commit(partial(int, 'bad')); on_commit(send)", "sent paid"),
        (True, "on_commit(send); float('bad')", "again failed"),
        (True, f"on_commit(lambda: {write})", "paid"),
        (False, write, "failed .*'other'"),
        (False, f"with suppress(Exception): {write}", "failed .*'other'"),
        (False, "connections['other'].cursor().execute('SELECT 1')", "paid"),
    ]
    program = f"""
        import asyncio, flotilla.django
        from contextlib import suppress
        from functools import partial
        from django.conf import settings
        from django.db import connections
        from django.db.transaction import atomic, on_commit, set_rollback

        settings.configure(DATABASES={databases})

        @flotilla.step
        async def send() -> None:
            print("sent", end=" ")

        def pay(then: str) -> str:
            if flotilla.current_step().attempt > 1:
                print("again", end=" ")
            connections["default"].cursor().execute("{ADD}")
            exec(then)
            return "paid"

        @flotilla.workflow
        async def order(index: int) -> str:
            accepts, then, _ = {cases}[index]
            options = dict(best_effort_on_commit=True) if accepts else dict()
            try:
                return await flotilla.django.step(pay, retry=flotilla.Retry(2), **options)(then)
            except flotilla.StepFailed as error:
                return "failed " + str(error)

        async def main():
            async with flotilla.testing.simulation([order]) as sim:
                for index in range({len(cases)}):
                    print(await (await sim.start(order, index)).result())

        asyncio.run(main())
        flotilla.django.step(lambda: on_commit(lambda: print("plain")))()
    """
    done = python(program, tmp_path)
    for line, pattern in zip(done.stdout.splitlines(), [case[2] for case in cases] + ["plain"], strict=True):
        assert re.match(pattern, line), done.stderr
    assert "invalid literal for int" in done.stderr
    assert (bank.cents, other.cents) == (4, 1)


@only_postgres
async def test_an_inserted_call_does_not_take_the_result_of_an_unrecorded_commit(bank, simulate):
    payees = ["ann"]

    @bank.step(retry=flotilla.Retry(attempts=2, delay=60, max_delay=60))
    def pay(session, payee: str) -> str:
        return f"{payee} {add(session)}"

    @flotilla.workflow
    async def payroll() -> list[str]:
        return [await pay(payee) for payee in payees]

    async with simulate([payroll]) as sim:
        await sim.fail_step(pay, after_effect=True)
        run = await sim.start(payroll)
        await sim.advance(5)
        await run.pause()
        payees.insert(0, "fee")
        await run.resume()
        await sim.advance(120)
        assert "may have committed with other arguments" in (await run.describe())["reason"]
        payees.remove("fee")
        await run.resume()
        assert await run.result() == ["ann 1"]


@only_postgres
async def test_a_transaction_is_not_repeated_with_an_argument_that_it_has_changed(bank):
    @bank.step()
    def pay(session, rows) -> None:
        rows.clear()
        session.execute(text("DO $$ BEGIN RAISE serialization_failure; END $$"))

    assert "has changed" in await result_of(calling(pay, [1]))
    assert "pass its content" in await result_of(calling(pay, io.StringIO()))


@only_postgres
async def test_each_transaction_gets_all_items_of_an_iterator(bank):
    seen = []

    @bank.step()
    def pay(session, rows) -> None:
        seen.append([next(rows), *rows])
        if len(seen) % 2:
            session.execute(text("DO $$ BEGIN RAISE serialization_failure; END $$"))

    async def order() -> None:
        async with flotilla.compensating() as saga:
            await pay(rows=iter([1, 2]))
            saga.undo(pay, reversed([1, 2]))
            raise flotilla.WrongState("declined")

    assert "declined" in await result_of(calling(order))
    assert seen == [[1, 2], [1, 2], [2, 1], [2, 1]]


@only_postgres
async def test_another_branch_may_change_an_argument_between_attempts(bank, simulate):
    pay = bank.step(retry=flotilla.Retry(2, delay=60))(lambda session, order: order["cents"])

    async def both() -> int:
        payment = asyncio.create_task(pay(order := {}))
        await asyncio.sleep(30)
        order["cents"] = 5
        return await payment

    async with simulate([workflow := calling(both)]) as sim:
        assert await (await sim.start(workflow)).result() == "5"


@only_postgres
@pytest.mark.parametrize(
    ("is_async", "fault"),
    [*itertools.product([False, True], ["interceptor", "timeout", "factory"]), (False, "thread"), (False, "context")],
)
async def test_an_attempt_in_doubt_does_not_fail_before_the_table_answers(bank, simulate, monkeypatch, is_async, fault):
    faults, tenant = [], contextvars.ContextVar("tenant")
    maker = async_sessionmaker(create_async_engine(bank.engine.url, poolclass=NullPool)) if is_async else bank.sessions

    def failing(place, function, error=RuntimeError):
        def call(*arguments):
            if place in faults:
                raise error(faults.pop())
            return function(*arguments)

        return call

    @contextlib.contextmanager
    def choose_database(call):
        if call.kind == "step":
            if "timeout" in faults:
                current.get().abort(may_abandon=True) if is_async else time_out()
                raise TimeoutError(faults.pop())
            failing("interceptor", tenant.set)(maker)
        yield

    async def add_async(session) -> int:
        return await session.run_sync(add)

    sessions = failing("factory", lambda: tenant.get()(), flotilla.Unavailable)
    pay = flotilla.sqlalchemy.step(sessions)(add_async if is_async else add)
    monkeypatch.setattr(StepThread, "start", failing("thread", StepThread.start))
    monkeypatch.setattr(flotilla._sqlalchemy, "_call", failing("context", flotilla._sqlalchemy._call))

    @flotilla.workflow
    async def order() -> int:
        return await pay()

    async with simulate([order], interceptors=[choose_database]) as sim:
        await sim.fail_step(pay, after_effect=True)
        run = await sim.start(order)
        with pytest.raises(flotilla.RunFailed):
            await run.result()
        faults += [fault] * 3
        await run.retry()
        assert (await run.result(), bank.cents, faults) == (1, 1, [])


@only_postgres
@pytest.mark.parametrize("recovers", [False, True])
async def test_a_failing_factory_neither_fails_an_unanswered_commit_nor_blocks_closing(bank, recovers):
    outage = []

    def sessions():
        if outage:
            raise outage.pop() if recovers else outage[0]
        return bank.sessions()

    @event.listens_for(bank.sessions, "after_commit")
    def lose(session):
        if session.info:
            outage.append(flotilla.Unavailable("no tenant"))
            raise OSError("lost")

    async with node_with(workflow := calling(flotilla.sqlalchemy.step(sessions)(add))) as node:
        run = await node.start(workflow)
        if recovers:
            assert await run.result() == "1"
        else:
            await until(lambda: asyncio.to_thread(len, outage))
    assert bank.cents == 1
