"""The order in which the parallel calls of one response start."""

import pytest

import flotilla
from shops import SHOPS

pytestmark = pytest.mark.flotilla


@pytest.mark.parametrize("at_most_once", [False, True])
@pytest.mark.parametrize("name", SHOPS)
async def test_parallel_tools_start_in_the_order_of_their_calls(name, at_most_once):
    def noting(letter):
        async def note() -> None:
            ledger.append(letter)

        note.__name__ = letter
        return note

    @flotilla.workflow
    async def shop() -> None:
        await ask("a b c;c b a;b a")

    ledger, ask = [], SHOPS[name](*map(noting, "abc"), at_most_once=at_most_once)
    async with flotilla.Node([shop], memory=True) as node:
        await (await node.start(shop)).result(timeout=30)
    assert "".join(ledger) == "abccbaba"
