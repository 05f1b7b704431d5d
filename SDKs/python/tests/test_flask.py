"""Steps inside the app context of their workflow."""

import asyncio
import threading

import flask
import pytest
from flask_sqlalchemy import SQLAlchemy
from sqlalchemy import NullPool

import flotilla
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
        flask.g.text = text
        both.wait()
        db.session.add(Note(text=flask.g.text))
        both.wait()
        try:
            if text != "mailed":
                raise ValueError("declined")
            db.session.commit()
        finally:
            both.wait()

    notes = await notes_after(app, lambda: asyncio.gather(note("paid"), note("mailed"), return_exceptions=True))
    assert notes == ["mailed"]


async def test_a_step_that_has_only_read_leaves_no_transaction(app):
    @flotilla.step
    async def read() -> bool:
        was_open = db.session().in_transaction()
        db.session.execute(db.text("select * from note")).all()
        return was_open

    async def body():
        assert [await read(), await read()] == [False, False]

    await notes_after(app, body)


@pytest.mark.parametrize("how", ["add", "flush", "text"])
async def test_the_next_step_can_commit_what_a_step_has_left(app, how):
    @flotilla.step
    def write() -> None:
        flask.g.has_written = True
        if how == "text":
            db.session.execute(db.text("insert into note values ('paid')"))
        else:
            db.session.add(Note(text="paid"))
        if how == "flush":
            db.session.flush()

    @flotilla.step
    def commit(is_due: bool) -> None:
        if flask.g.has_written and is_due:
            db.session.commit()

    async def body():
        await write()
        await commit(False)
        await commit(True)

    assert await notes_after(app, body) == ["paid"]


async def test_concurrent_steps_cannot_both_leave_writes(app):
    both = threading.Barrier(2, timeout=30)

    @flotilla.step
    def write(text: str) -> None:
        db.session.add(Note(text=text))
        both.wait()

    with pytest.raises(flotilla.RunFailed, match="commit before"):
        await notes_after(app, lambda: asyncio.gather(write("a"), write("b")))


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
