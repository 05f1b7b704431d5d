"""The idempotency key of calls inside a plain tool."""

import asyncio

import pytest

import flotilla
from flotilla import _encoding
from model_server import call_of
from shops import SHOPS, result_of

pytestmark = pytest.mark.flotilla


@pytest.mark.parametrize("name", SHOPS)
async def test_the_log_names_a_delegates_tool_whose_calls_share_a_key(name, server, caplog):
    async def pay(order: str) -> None:
        sent.append((order, flotilla.current_step().idempotency_key))

    async def delegate() -> str:
        server.replies = [(call_of("pay", f'{{"order":"{order}"}}'), "") for order in "AB"]
        for (reply, _), id in zip(server.replies, "ab", strict=True):
            reply["tool_calls"][0]["id"] = id
        return await billing("pay")

    billing, sent = SHOPS[name](pay), []
    _encoding.warn.cache_clear()
    await result_of(SHOPS[name](delegate), "delegate")
    assert [order for order, _ in sent] == ["A", "B"]
    assert "calls of 'pay' with different arguments share the idempotency key" in caplog.text
    caplog.clear()


@pytest.mark.parametrize("orders", ["AA", "AB"])
@pytest.mark.parametrize("is_async", [False, True])
async def test_the_log_names_a_step_inside_a_tool_that_reads_one_key_for_different_arguments(orders, is_async, caplog):
    def pay(order: str) -> str:
        return flotilla.current_step().idempotency_key

    async def pay_async(order: str) -> str:
        return pay(order)

    @flotilla.step
    async def mail() -> str:
        return flotilla.current_step().idempotency_key

    async def settle() -> int:
        keys = await asyncio.gather(mail(), step(orders[0]), step(orders[1]))
        return len({*keys, flotilla.current_step().idempotency_key})

    step, ask = flotilla.step(pay_async if is_async else pay), SHOPS["pydantic-ai"](settle)
    _encoding.warn.cache_clear()
    assert await result_of(ask, "settle") == "Done: 1"
    assert ("share the idempotency key" in caplog.text) == (orders == "AB")
    caplog.clear()
