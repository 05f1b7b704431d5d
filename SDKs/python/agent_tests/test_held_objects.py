"""Objects that a tool puts into its context, while a database session or a store holds them too."""

import pytest
import sqlmodel

import flotilla
from flotilla import _encoding
from shops import SHOPS, result_of, started
from test_context import Basket, asker

pytestmark = pytest.mark.flotilla

ACCOUNTS = {"ann": {"balance": 10}}


class Order(sqlmodel.SQLModel, table=True):
    id: int = sqlmodel.Field(primary_key=True)
    status: str = "open"


class Store:
    def __init__(self) -> None:
        self._rows = [{"balance": 10}]

    def first(self):
        return self._rows[0]


@pytest.fixture
def session(tmp_path):
    Order.metadata.create_all(engine := sqlmodel.create_engine(f"sqlite:///{tmp_path}/orders"))
    with sqlmodel.Session(engine) as opened:
        opened.add(Order(id=1))
        opened.commit()
        yield opened
    engine.dispose()


@pytest.mark.parametrize("name", SHOPS)
async def test_a_tool_cannot_keep_a_row_of_a_database_session(name, session):
    async def act(basket: Basket, number: int) -> None:
        basket.client = [session.get(Order, 1)]

    async def shop(_: str) -> None:
        await ask(Basket())

    ask = asker(name, act, 1)
    async with started(shop, "", replays=False) as run:
        with pytest.raises(flotilla.RunFailed, match="keep its ID"):
            await run.result()


async def test_a_tool_may_keep_a_model_of_a_table_that_no_session_has_seen():
    async def act(basket: Basket, number: int) -> None:
        basket.client = Order(id=1)

    async def shop(_: str) -> int:
        await ask(basket := Basket())
        return basket.client.id

    ask = asker("pydantic-ai", act, 1)
    assert await result_of(shop) == 1


@pytest.mark.parametrize(
    ("find", "holder"),
    [(lambda _: ACCOUNTS["ann"], "ACCOUNTS"), (Store.first, "client"), (lambda _: dict(ACCOUNTS["ann"]), None)],
)
async def test_the_log_names_a_store_whose_object_a_tool_keeps(find, holder, caplog):
    async def act(basket: Basket, number: int) -> None:
        basket.items.append(find(basket.client))

    async def shop(_: str) -> None:
        await ask(Basket(client=Store()))

    ask = asker("openai-agents", act, 1)
    _encoding.warn.cache_clear()
    await result_of(shop)
    assert f"an object of {holder}" in caplog.text if holder else "an object of" not in caplog.text
    caplog.clear()


async def test_the_log_names_a_row_of_a_closed_session(session, caplog):
    async def act(basket: Basket, number: int) -> None:
        with session:
            basket.client = session.get(Order, 1)

    async def shop(_: str) -> str:
        await ask(basket := Basket())
        return basket.client.status

    ask = asker("pydantic-ai", act, 1)
    _encoding.warn.cache_clear()
    assert await result_of(shop) == "open"
    assert "as a new row" in caplog.text
    caplog.clear()
