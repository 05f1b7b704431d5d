"""The idempotency key of calls inside a plain tool."""

import asyncio

import pytest

import flotilla
from model_server import call_of
from shops import SHOPS, result_of

pytestmark = pytest.mark.flotilla


@pytest.mark.parametrize("name", SHOPS)
async def test_two_calls_of_a_delegates_tool_cannot_send_one_key(name, server):
    async def pay(order: str) -> None:
        sent.append((order, flotilla.current_step().idempotency_key))

    async def delegate() -> str:
        server.replies = [(call_of("pay", f'{{"order":"{order}"}}'), "") for order in "AB"]
        for (reply, _), id in zip(server.replies, "ab", strict=True):
            reply["tool_calls"][0]["id"] = id
        return await billing("pay")

    billing, sent = SHOPS[name](pay), []
    with pytest.raises(flotilla.RunFailed, match="'pay' with different arguments would share one idempotency key"):
        await result_of(SHOPS[name](delegate), "delegate")
    assert [order for order, _ in sent] == ["A"]


@pytest.mark.parametrize("orders", ["AA", "AB"])
@pytest.mark.parametrize("is_async", [False, True])
async def test_a_step_inside_a_tool_may_send_its_key_only_for_equal_arguments(orders, is_async):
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
    if orders == "AA":
        assert await result_of(ask, "settle") == "Done: 1"
    else:
        with pytest.raises(flotilla.RunFailed, match="would share one idempotency key"):
            await result_of(ask, "settle")


@pytest.mark.parametrize("is_inline", [False, True])
async def test_both_remedies_give_each_call_its_own_key(is_inline):
    @flotilla.step
    async def pay(order: str, key: str | None) -> str:
        return key or flotilla.current_step().idempotency_key

    async def settle() -> int:
        key = None if is_inline else flotilla.current_step().idempotency_key
        return len({await pay(order, key and f"{key}:{order}") for order in "AB"})

    assert await result_of(SHOPS["pydantic-ai"](settle, inline=is_inline), "settle") == "Done: 2"


async def test_an_argument_that_is_changed_in_place_makes_another_call():
    @flotilla.step
    async def pay(request: dict[str, str]) -> str:
        return flotilla.current_step().idempotency_key

    async def settle() -> None:
        request = {}
        for request["order"] in "AB":
            await pay(request)

    with pytest.raises(flotilla.RunFailed, match="would share one idempotency key"):
        await result_of(SHOPS["pydantic-ai"](settle), "settle")


async def test_a_step_that_changes_its_own_argument_may_be_called_again():
    @flotilla.step
    async def pay(request: dict[str, str]) -> None:
        request["key"] = flotilla.current_step().idempotency_key

    async def settle() -> str:
        await pay(request := {"order": "A"})
        await pay(request)
        return "paid"

    assert await result_of(SHOPS["pydantic-ai"](settle), "settle") == "Done: paid"
