"""Steps inside the app context of their workflow."""

import asyncio
import contextlib
import threading
import types

import flask
import pytest
from flask_sqlalchemy import SQLAlchemy
from sqlalchemy import NullPool
from sqlalchemy.exc import IntegrityError

import flotilla
from flotilla import _session_turns
from support import result_of

pytestmark = pytest.mark.flotilla

db = SQLAlchemy(engine_options={"poolclass": NullPool})


class Note(db.Model):
    text = db.Column(db.String, primary_key=True)


@pytest.fixture
def app(tmp_path):
    app = flask.Flask("shop")
    app.config["SQLALCHEMY_DATABASE_URI"] = f"sqlite:///{tmp_path}/shop"
    db.init_app(app)
    with app.app_context():
        db.create_all()
    return app


async def notes_after(app, body):
    @flotilla.workflow
    async def order() -> None:
        with app.app_context():
            await body()

    await result_of(order)
    with app.app_context():
        return [note.text for note in Note.query]


async def test_a_step_does_not_commit_the_writes_of_a_concurrent_one(app):
    both = threading.Barrier(2, timeout=30)

    @flotilla.step
    def note(text: str) -> None:
        both.wait()
        db.session.add(Note(text=text))
        if text != "mailed":
            raise ValueError("declined")
        db.session.commit()

    notes = await notes_after(app, lambda: asyncio.gather(note("paid"), note("mailed"), return_exceptions=True))
    assert notes == ["mailed"]


async def test_concurrent_steps_share_g(app):
    both = asyncio.Barrier(2)

    @flotilla.step
    async def add(amount: int) -> int:
        await both.wait()
        flask.g.total += amount
        return flask.g.total

    async def body():
        flask.g.total = 0
        assert max(await asyncio.gather(add(1), add(2))) == 3

    await notes_after(app, body)


async def test_a_row_that_a_step_has_read_stays_loaded(app):
    rows = []

    def load():
        db.session.add(Note(text="open"))
        db.session.commit()
        rows.extend(Note.query)

    await notes_after(app, step_of("def", load))
    assert rows[0].text == "open"


async def test_closing_detaches_rows_while_another_step_runs(app):
    both = threading.Barrier(2, timeout=30)

    @flotilla.step
    def act(masks: bool) -> None:
        both.wait()
        if masks:
            db.session.add(Note(text="ann"))
            db.session.commit()
            note = Note.query.one()
            db.session.close()
            note.text = "masked"
            db.session.commit()
        both.wait()

    assert await notes_after(app, lambda: asyncio.gather(act(True), act(False))) == ["ann"]


@pytest.mark.parametrize("state", ["has read", "has written", "has the connection", "is in a query"])
async def test_a_step_takes_over_only_from_a_reader_that_does_other_work(app, monkeypatch, state):
    holds, tried = threading.Event(), threading.Event()
    monkeypatch.setattr(_session_turns, "_PATIENCE_SECONDS", 0)

    def work(*_):
        holds.set()
        assert tried.wait(30)

    @flotilla.step
    def slow() -> None:
        if state == "has written":
            db.session.add(Note(text="open"))
        elif state == "has the connection":
            db.session.connection()
        elif state == "is in a query":
            db.event.listen(db.engine, "before_cursor_execute", work, once=True)
        Note.query.count()
        work()
        Note.query.count()

    @flotilla.step
    async def read() -> bool:
        await asyncio.to_thread(holds.wait, 30)
        try:
            return Note.query.count() >= 0
        except flotilla.WrongState:
            return False
        finally:
            tried.set()

    async def body():
        assert await asyncio.gather(slow(), read()) == [None, state == "has read"]

    await notes_after(app, body)


@pytest.mark.parametrize("how", ["add", "flush", "text", "raw"])
async def test_the_next_step_can_commit_what_a_step_has_left(app, how):
    @flotilla.step
    def write() -> None:
        flask.g.has_written = True
        if how == "text":
            db.session.execute(db.text("insert into note values ('paid')"))
        elif how == "raw":
            db.session.connection().connection.cursor().execute("insert into note values ('paid')")
        else:
            db.session.add(Note(text="paid"))
        if how == "flush":
            db.session.flush()

    @flotilla.step
    def commit(is_due: bool) -> None:
        if flask.g.has_written and is_due:
            db.session.commit()

    @flotilla.step
    def fail() -> None:
        raise ValueError(Note.query.count())

    async def body():
        await write()
        await asyncio.gather(fail(), return_exceptions=True)
        await commit(False)
        await commit(True)

    assert await notes_after(app, body) == ["paid"]


async def test_the_next_step_can_change_a_row_that_a_step_has_kept(app):
    @flotilla.step
    def load() -> None:
        db.session.add(Note(text="open"))
        db.session.commit()
        flask.g.note = Note.query.one()

    @flotilla.step
    def pay() -> None:
        flask.g.note.text = "paid"
        db.session.commit()

    async def body():
        await load()
        await pay()

    assert await notes_after(app, body) == ["paid"]


def step_of(kind, function, **options):
    async def call(*arguments):
        await asyncio.sleep(0)
        function(*arguments)
        await asyncio.sleep(0)

    return flotilla.step(name=function.__name__, **options)(call if kind == "async" else function)


@pytest.mark.parametrize("first", ["def", "async"])
@pytest.mark.parametrize("second", ["def", "async"])
@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize("other", ["idles", "reads", "commits", "rolls back", "fails", "retries"])
async def test_concurrent_steps_store_exactly_what_they_commit(app, first, second, order, other):
    rows, attempts = {}, []

    def save(text):
        rows[text] = Note(text=text)
        db.session.add(rows[text])
        db.session.commit()

    def mark():
        rows["a"].text = "a!"
        db.session.commit()

    def interfere():
        attempts.append(other)
        if other == "reads":
            assert rows["a"].text
        elif other != "idles":
            rows["b"].text += "!"
            if attempts in (["fails"], ["retries"]):
                raise ValueError("declined")
            db.session.rollback() if other == "rolls back" else db.session.commit()

    retry = {"retry": flotilla.Retry(2, delay=0.001)} if other == "retries" else {}
    steps = [step_of(first, mark), step_of(second, interfere, **retry)][::order]
    saves = step_of(first, save), step_of(second, save)

    async def body():
        await asyncio.gather(saves[0]("a"), saves[1]("b"))
        outcomes = await asyncio.gather(*(each() for each in steps), return_exceptions=True)
        assert outcomes.count(None) == (1 if other == "fails" else 2)
        await saves[0]("c")

    assert sorted(await notes_after(app, body)) == ["a!", "b!" if other in ("commits", "retries") else "b", "c"]


@pytest.mark.parametrize("kind", ["def", "async"])
@pytest.mark.parametrize("writes", [False, True])
@pytest.mark.parametrize("rolls_back", [False, True])
async def test_a_failed_step_does_not_drop_what_another_has_left(app, caplog, kind, writes, rolls_back):
    def act(text):
        session = db.session()
        if rolls_back and text == "last":
            session.rollback()
        if session.new and not writes and text == "bad":
            raise ValueError("declined")
        session.add(Note(text=text))
        if text == "bad":
            raise ValueError("declined")
        if text == "last":
            session.commit()

    step = step_of(kind, act)

    async def body():
        await step("first")
        await asyncio.gather(step("bad"), return_exceptions=True)
        await step("last")

    kept = set() if rolls_back else {"first", "bad"} if writes else {"first"}
    assert set(await notes_after(app, body)) == kept | {"last"}
    assert ("has failed with uncommitted writes" in caplog.text) == writes


async def test_an_async_step_cannot_join_writes_that_another_holds_across_an_await(app):
    tried = asyncio.Event()

    @flotilla.step
    async def write() -> None:
        try:
            db.session.add(Note(text="paid"))
        except flotilla.WrongState:
            return tried.set()
        await tried.wait()
        db.session.commit()

    assert await notes_after(app, lambda: asyncio.gather(write(), write())) == ["paid"]


async def test_a_step_that_outlives_the_context_can_commit(app):
    added, left = asyncio.Event(), asyncio.Event()

    @flotilla.step
    async def write() -> None:
        db.session.add(Note(text="paid"))
        added.set()
        await left.wait()
        db.session.commit()

    @flotilla.step
    async def follow(has_left: bool) -> None:
        left.set() if has_left else await added.wait()

    async def body():
        with app.app_context():
            writing = asyncio.ensure_future(write())
            await follow(False)
        await follow(True)
        await writing

    assert await notes_after(app, body) == ["paid"]


@pytest.mark.parametrize("expires", [False, True])
async def test_a_change_is_retried_if_its_value_went_stale_during_the_wait(app, monkeypatch, expires):
    holds, waits = threading.Event(), threading.Event()
    monkeypatch.setattr(_session_turns, "_PATIENCE_SECONDS", 0)
    monkeypatch.setattr(_session_turns, "log", types.SimpleNamespace(warning=lambda *_: waits.set()))

    @flotilla.step
    def load() -> None:
        flask.g.note, db.session().expire_on_commit = Note(text="a"), expires
        db.session.add(flask.g.note)
        db.session.commit()

    @flotilla.step
    def first() -> None:
        db.session.add(note := Note.query.one())
        holds.set()
        assert waits.wait(30)
        note.text += "b"
        db.session.commit()

    @flotilla.step(retry=flotilla.Retry(2, delay=0.001))
    def second() -> None:
        assert holds.wait(30)
        flask.g.note.text += "c"
        db.session.commit()

    async def body():
        await load()
        await asyncio.gather(first(), second())

    assert await notes_after(app, body) == ["abc"]


@pytest.mark.parametrize("refreshes", [False, True])
async def test_a_reader_that_has_lost_its_turn_does_not_overwrite_a_change(app, refreshes):
    has_read, has_changed = threading.Event(), threading.Event()

    @flotilla.step
    def create() -> None:
        db.session.add(Note(text="a"))
        db.session.commit()

    @flotilla.step(retry=flotilla.Retry(1 if refreshes else 2, delay=0.001))
    def slow() -> None:
        text = (note := Note.query.one()).text
        has_read.set()
        assert has_changed.wait(30)
        if refreshes:
            db.session.refresh(note)
            text = note.text
        note.text = text + "c"
        db.session.commit()

    @flotilla.step
    async def quick() -> None:
        await asyncio.to_thread(has_read.wait, 30)
        Note.query.one().text += "b"
        db.session.commit()
        has_changed.set()

    async def body():
        await create()
        await asyncio.gather(slow(), quick())

    assert await notes_after(app, body) == ["abc"]


async def test_a_caught_database_error_does_not_break_later_steps(app):
    @flotilla.step
    def note(text: str) -> None:
        db.session.add(Note(text=text))
        with contextlib.suppress(IntegrityError):
            db.session.commit()

    async def body():
        for text in "aab":
            await note(text)

    assert await notes_after(app, body) == ["a", "b"]


async def test_a_caught_database_error_does_not_hide_the_loss_of_earlier_writes(app, caplog):
    @flotilla.step
    def note(text: str) -> None:
        db.session.add(Note(text=text))
        with contextlib.suppress(IntegrityError):
            db.session.flush()

    @flotilla.step
    def commit() -> None:
        db.session.commit()

    async def body():
        await note("a")
        await note("a")
        await commit()

    with pytest.raises(flotilla.RunFailed, match="PendingRollbackError"):
        await notes_after(app, body)
    assert caplog.text.count("has lost the uncommitted writes") == 1


@pytest.mark.parametrize("ending", [None, "rollback", "close"])
@pytest.mark.parametrize("attempts", [1, 2])
async def test_a_failed_flush_logs_the_loss_of_earlier_writes_and_lets_an_undo_commit(app, caplog, attempts, ending):
    @flotilla.step(retry=flotilla.Retry(1))
    def note(text: str, commits: bool) -> None:
        db.session.add(Note(text=text))
        if commits:
            db.session.commit()

    @flotilla.step(retry=flotilla.Retry(attempts, delay=0.001))
    def repeat() -> None:
        db.session.add(Note(text="a"))
        try:
            db.session.flush()
        finally:
            if ending:
                getattr(db.session, ending)()

    async def body():
        await note("a", True)
        with contextlib.suppress(flotilla.StepFailed):
            async with flotilla.compensating() as saga:
                saga.undo(note, "undone", True)
                await note("lost", False)
                await repeat()

    assert await notes_after(app, body) == ["a", "undone"]
    assert [each.levelname for each in caplog.records if "has lost the uncommitted writes" in each.message] == ["ERROR"]
