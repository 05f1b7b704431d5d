"""Contexts whose annotations name classes that only a type checker imports."""

import datetime
import sys
import textwrap
import types

import pytest

import flotilla
from flotilla.agents import _context_copies
from shops import SHOPS, result_of
from test_context import Basket, asker

pytestmark = pytest.mark.flotilla

SOURCE = """
    import dataclasses

    @dataclasses.dataclass
    class Visit:
        day: date | None = None
        db: Connection | None = None

    @dataclasses.dataclass
    class Patient:
        visits: list[Visit]

    @dataclasses.dataclass
    class Deps:
        patient: Patient
        db: Connection | None = None
"""


@pytest.fixture
def clinic(monkeypatch):
    monkeypatch.setitem(sys.modules, "clinic", module := types.ModuleType("clinic"))
    prefix = "" if sys.version_info >= (3, 14) else "from __future__ import annotations\n"
    exec(prefix + textwrap.dedent(SOURCE), vars(module))
    return module


@pytest.mark.parametrize("name", SHOPS)
async def test_a_tool_may_change_such_a_context_at_any_depth(name, clinic):
    async def act(deps, _):
        deps.patient.visits[0].day = day
        deps.patient.visits.append(clinic.Visit(day))

    async def shop(_):
        await ask(deps := clinic.Deps(clinic.Patient([first := clinic.Visit()])))
        return deps.patient.visits == [clinic.Visit(day)] * 2 and deps.patient.visits[0] is first

    ask, day = asker(name, act, 1), datetime.date(2027, 1, 5)
    assert await result_of(shop)


class Uncopyable(Basket):
    def __copy__(self):
        raise RuntimeError("no copies")


@pytest.mark.parametrize("name", SHOPS)
@pytest.mark.parametrize("place", ["call", "attempt", "end"])
async def test_a_context_that_cannot_be_read_ends_the_agent_and_is_no_answer_for_the_model(name, place, monkeypatch):
    async def act(basket, _):
        basket.count += 1

    async def shop(_):
        await ask(Uncopyable() if place == "call" else Basket())

    def fail(*_):
        raise RuntimeError("no copies")

    ask = asker(name, act, 1)
    monkeypatch.setattr(_context_copies, {"attempt": "exact_data"}.get(place, "warn_of_holders"), fail)
    with pytest.raises(flotilla.RunFailed, match=r"context of a tool cannot be .*RuntimeError: no copies"):
        await result_of(shop)
