"""Steps that leave a connection of peewee open."""

import peewee
import pytest
from playhouse.pool import PooledSqliteDatabase

import flotilla
from support import node_with

pytestmark = pytest.mark.flotilla


async def test_a_finished_run_returns_its_pooled_connection(tmp_path):
    pool = PooledSqliteDatabase(str(tmp_path / "shop"), max_connections=1, timeout=20, check_same_thread=False)

    class Order(peewee.Model):
        class Meta:
            database = pool

    with pool:
        Order.create_table()

    @flotilla.step
    def store() -> int:
        return Order.create().id

    @flotilla.workflow
    async def order() -> int:
        return await store()

    async with node_with(order) as node:
        assert [await (await node.start(order)).result() for _ in range(3)] == [1, 2, 3]
    pool.close_idle()
