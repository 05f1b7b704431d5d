"""Steps and values that frameworks handle."""

import asyncio
import contextlib

import pytest
import sqlalchemy
from asgiref.local import Local
from asgiref.sync import async_to_sync
from django.dispatch import Signal
from sqlalchemy import orm
from starlette.background import BackgroundTask

import flotilla


@pytest.mark.parametrize("reads_first", [False, True])
def test_the_uncommitted_writes_of_a_failed_step_are_rolled_back(tmp_path, reads_first):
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

    @flotilla.step
    def read() -> None:
        session.execute(sqlalchemy.text("select * from notes")).all()

    @flotilla.workflow
    async def order() -> None:
        if reads_first:
            await read()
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


def test_a_plain_step_sees_the_asgiref_locals_of_its_workflow():
    local = Local()

    @flotilla.step
    def language() -> str:
        return getattr(local, "language", "en")

    @flotilla.workflow
    async def mail() -> str:
        local.language = "de"
        return await language()

    with flotilla.BlockingNode([mail], memory=True) as node:
        assert node.start(mail).result() == "de"


@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited", "ignore:async_to_sync was passed")
def test_a_step_fails_if_plain_code_drops_its_call_of_an_async_step():
    sent = []

    @flotilla.step
    async def notify() -> None:
        sent.append(1)

    @flotilla.step
    def save(waits: bool) -> None:
        if waits:
            asyncio.run(notify())
            async_to_sync(notify)()
        else:
            notify()

    @flotilla.workflow
    async def order(waits: bool) -> None:
        await save(waits)

    with flotilla.BlockingNode([order], memory=True) as node:
        node.start(order, True).result()
        with pytest.raises(flotilla.FlotillaError, match="notify was called without await"):
            node.start(order, False).result()
    assert sent == [1, 1]


@pytest.mark.parametrize("method", ["send", "send_robust", "asend"])
def test_an_async_step_runs_as_a_receiver_of_a_django_signal(method):
    @flotilla.step
    async def notify(sender: str, **_: object) -> str:
        return sender

    (signal := Signal()).connect(notify)
    responses = getattr(signal, method)("ann")
    assert (asyncio.run(responses) if method == "asend" else responses) == [(notify, "ann")]
