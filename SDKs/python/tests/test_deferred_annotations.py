"""From Python 3.14, an annotation needs no quotes to name a later class, or one that only a type checker imports."""

import sys
import textwrap

import pytest

import flotilla

pytestmark = pytest.mark.flotilla

# Earlier versions need this import for the same source.
PREFIX = "" if sys.version_info >= (3, 14) else "from __future__ import annotations\n"


def declared(source):
    exec(compile(PREFIX + textwrap.dedent(source), "shop.py", "exec"), names := {"flotilla": flotilla})
    return names


async def test_functions_may_name_a_later_class_and_take_an_argument_of_an_unknown_one():
    names = declared("""
        import datetime

        @flotilla.step
        async def deliver(order: Day, connection: Connection | None = None) -> list[Day]:
            return [order]

        @flotilla.workflow
        async def ship(day: Day, count: int = 1) -> list[Day]:
            days = await deliver(day)
            assert days == [day]
            return days * count

        Day = datetime.date
    """)
    day = names["Day"](2027, 1, 5)
    async with flotilla.Node([names["ship"]], memory=True) as node:
        assert await (await node.start(names["ship"].bind(day, count=2))).result(timeout=10) == [day, day]


async def test_a_result_of_an_unknown_class_asks_for_its_import():
    names = declared("""
        @flotilla.step
        async def load() -> Order:
            return {}

        @flotilla.workflow
        async def ship() -> None:
            await load()
    """)
    async with flotilla.Node([names["ship"]], memory=True) as node:
        with pytest.raises(flotilla.RunFailed, match="'Order' is not defined; import that name at run time"):
            await (await node.start(names["ship"])).result(timeout=10)
