"""Steps that fail with writes in a session or a connection that outlives them."""

import asyncio
import contextlib
import gc
import threading

import pytest
import sqlalchemy
from sqlalchemy import orm

import flotilla
from flotilla import _sqlalchemy
from support import result_of

pytestmark = pytest.mark.flotilla

LOGGED = "step declined has failed with uncommitted writes"


class Note(orm.declarative_base()):
    __tablename__ = "notes"
    text = sqlalchemy.Column(sqlalchemy.Text, primary_key=True)


WRITES = {
    "add": lambda session, row: session.add(Note(text="new")),
    "execute": lambda session, row: session.connection().exec_driver_sql("insert into notes values ('new')"),
    "assign": lambda session, row: setattr(row, "text", "new"),
    "delete": lambda session, row: session.delete(row),
}


@pytest.fixture
def session(tmp_path):
    engine = sqlalchemy.create_engine(f"sqlite:///{tmp_path}/shop", poolclass=sqlalchemy.NullPool)
    Note.metadata.create_all(engine)
    session = orm.scoped_session(orm.sessionmaker(engine))
    session.add(Note(text="old"))
    session.commit()
    yield session
    session.remove()


def committed(session):
    session.commit()
    return {note.text for note in session.query(Note)}


async def fail_after(body, is_hidden=False):
    async def decline() -> None:
        await body()
        raise flotilla.Rejected("no funds")

    declined = flotilla.step(name="declined")((lambda: decline()) if is_hidden else decline)

    @flotilla.workflow
    async def order() -> None:
        with contextlib.suppress(flotilla.Rejected):
            await declined()

    await result_of(order)


@pytest.mark.parametrize("is_hidden", [False, True])
@pytest.mark.parametrize(("write", "waits"), [*((each, False) for each in WRITES), ("add", True), ("execute", True)])
async def test_a_transaction_that_only_the_step_has_used_is_rolled_back(session, caplog, write, waits, is_hidden):
    async def body():
        WRITES[write](session, session.query(Note).one())
        if waits:
            await asyncio.sleep(0)

    await fail_after(body, is_hidden)
    assert committed(session) == {"old"}
    assert LOGGED not in caplog.text


@pytest.mark.parametrize("flushes", [False, True])
@pytest.mark.parametrize("write", WRITES)
async def test_the_writes_of_concurrent_code_are_kept_and_the_step_is_logged(session, caplog, write, flushes):
    row, has_written = asyncio.Future(), asyncio.Event()

    async def body():
        row.set_result(session.query(Note).one())
        session.add(Note(text="declined"))
        await has_written.wait()
        if flushes:
            session.flush()

    async def other():
        WRITES[write](session, await row)
        has_written.set()

    await asyncio.gather(fail_after(body), other())
    assert committed(session) - {"declined"} == {"assign": {"new"}, "delete": set()}.get(write, {"old", "new"})
    assert LOGGED in caplog.text


async def test_a_transaction_that_the_program_has_begun_is_kept(session, caplog):
    async def body():
        session.add(Note(text="declined"))

    session.add(Note(text="new"))
    await fail_after(body)
    assert "new" in committed(session)
    assert LOGGED in caplog.text


@pytest.mark.parametrize("write", [*WRITES, None])
async def test_writes_that_are_left_on_another_thread_are_logged(session, caplog, write):
    used = []

    def work():
        used.append(session())
        row = session.query(Note).one()
        if write:
            WRITES[write](session, row)

    await fail_after(lambda: asyncio.to_thread(work))
    used[0].close()
    assert (LOGGED in caplog.text) == bool(write)


async def run_plain(*bodies):
    """Runs each function in a `def` step of one run, which has a thread of its own. The last step fails."""

    @flotilla.step
    def declined(index: int) -> None:
        bodies[index]()
        if index == len(bodies) - 1:
            raise flotilla.Rejected("no funds")

    @flotilla.workflow
    async def order() -> None:
        with contextlib.suppress(flotilla.Rejected):
            for index in range(len(bodies)):
                await declined(index)

    await result_of(order)


@pytest.mark.parametrize("kind", [orm.Session, sqlalchemy.Connection])
@pytest.mark.parametrize(
    "earlier",
    [None, "select 1", "select 'call me' /* drop it */ -- or update it", "insert into notes values ('earlier')"],
)
async def test_a_plain_step_is_rolled_back_unless_another_has_written(session, caplog, kind, earlier):
    @flotilla.step
    def begin() -> None:
        shared.execute(sqlalchemy.text(earlier)).close()

    @flotilla.workflow
    async def prepare() -> None:
        await begin()

    with kind(session.bind) as shared:
        if earlier:
            await result_of(prepare)
        await run_plain(lambda: shared.execute(sqlalchemy.text("insert into notes values ('new')")))
        shared.commit()
    is_mixed = "insert" in str(earlier)
    assert committed(session) == ({"old", "earlier", "new"} if is_mixed else {"old"})
    assert (LOGGED in caplog.text) == is_mixed


@pytest.mark.parametrize("write", WRITES)
@pytest.mark.parametrize("writer_fails", [False, True])
async def test_a_plain_step_rolls_back_only_its_own_writes_on_its_thread(session, write, writer_fails):
    shared, rows = session(), []
    bodies = [lambda: rows.extend(shared.query(Note)), lambda: WRITES[write](shared, rows[0]), lambda: None]
    await run_plain(*bodies[: 2 if writer_fails else 3])
    assert (committed(session) == {"old"}) == writer_fails


@pytest.mark.parametrize("stays_open", [False, True])
def test_the_threads_of_other_runs_do_not_exhaust_the_pool(tmp_path, request, stays_open):
    engine = sqlalchemy.create_engine(f"sqlite:///{tmp_path}/shop", pool_size=1, max_overflow=0, pool_timeout=10)
    session, reads = orm.scoped_session(orm.sessionmaker(engine)), threading.Semaphore(0)
    request.addfinalizer(engine.dispose)
    request.addfinalizer(gc.enable)
    gc.disable()

    @flotilla.step
    def read(is_last: bool) -> None:
        session.execute(sqlalchemy.text("select 1")).all()
        if is_last:
            session.remove()
        reads.release()

    @flotilla.workflow
    async def order(is_last: bool) -> None:
        await read(is_last)
        if stays_open and not is_last:
            await asyncio.sleep(3600)

    with flotilla.BlockingNode([order], memory=True) as node:
        node.start(order, False)
        assert reads.acquire(timeout=30)
        node.start(order, True).result()


async def test_a_thread_whose_rows_are_in_use_is_not_ended_for_the_pool(session, monkeypatch):
    monkeypatch.setattr(_sqlalchemy, "_has_waiters", lambda _: True)

    @flotilla.step
    def read(keeps_rows: bool) -> bool:
        rows = session.query(Note).all()
        rows.append(rows)
        if not keeps_rows:
            del rows
        answer = _sqlalchemy.starves_pool(_sqlalchemy.left_open())
        session.remove()
        return answer

    @flotilla.workflow
    async def order() -> list[bool]:
        return [await read(True), await read(False)]

    assert await result_of(order) == [False, True]
