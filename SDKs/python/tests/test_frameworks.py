"""Steps and values that frameworks handle."""

import asyncio
import contextlib

import pydantic
import sqlalchemy
from sqlalchemy import orm
from starlette.background import BackgroundTask

import flotilla


def test_the_uncommitted_writes_of_a_failed_step_are_rolled_back(tmp_path):
    engine = sqlalchemy.create_engine(f"sqlite:///{tmp_path}/shop", poolclass=sqlalchemy.NullPool)
    session = orm.scoped_session(orm.sessionmaker(engine))
    with engine.begin() as connection:
        connection.exec_driver_sql("create table notes (text)")

    @flotilla.step
    def note(text: str) -> None:
        session.execute(sqlalchemy.text("insert into notes values (:text)"), {"text": text})
        if text == "paid":
            raise ValueError("declined")
        session.commit()

    @flotilla.workflow
    async def order() -> None:
        with contextlib.suppress(Exception):
            await note("paid")
        await note("declined")

    with flotilla.BlockingNode([order], memory=True) as node:
        node.start(order).result()
    with engine.connect() as connection:
        assert connection.exec_driver_sql("select text from notes").scalars().all() == ["declined"]


def test_an_async_step_runs_as_a_background_task_of_starlette():
    sent = []

    @flotilla.step
    async def mail(address: str) -> None:
        sent.append(address)

    asyncio.run(BackgroundTask(mail, "ann")())
    assert sent == ["ann"]


class UserPatch(pydantic.BaseModel):
    name: str | None = None
    active: bool = True


def test_a_patch_whose_default_comes_back_as_set_is_logged(caplog):
    @flotilla.workflow
    async def update(patch: UserPatch) -> None:
        pass

    with flotilla.BlockingNode([update], memory=True) as node:
        node.start(update, UserPatch(active=False)).result()
        assert "UserPatch" not in caplog.text
        node.start(update, UserPatch(name="Ann")).result()
    assert "UserPatch.active" in caplog.text
