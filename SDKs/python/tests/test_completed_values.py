"""Recording the defaults of a value changes nothing else about it."""

import enum
import json
from dataclasses import dataclass, field
from datetime import datetime
from decimal import Decimal
from typing import Any
from zoneinfo import ZoneInfo

import pytest
from pydantic import BaseModel, Field, model_validator

from flotilla import _defaults
from flotilla._codec import Codec
from flotilla._decoding import parse

Team = enum.Enum("Team", "RED BLUE")
Mode = enum.StrEnum("Mode", "FAST")
BERLIN = ZoneInfo("Europe/Berlin")


def classes(draw: int) -> dict[str, Any]:
    @dataclass
    class Line:
        id: int = draw

    class Zoned(BaseModel):
        at: datetime = Field(default_factory=lambda: datetime(2026, 3 * draw, 1, tzinfo=BERLIN))
        repeated: datetime = datetime(2026, 10, 25, 2, draw, fold=1, tzinfo=BERLIN)

    @dataclass
    class Priced:
        price: Decimal
        currency: str = "EUR"

    @dataclass
    class Loose(Line):
        options: dict[str, Any] = field(default_factory=lambda: {"mode": Mode.FAST})

    @dataclass
    class Filled:
        team: Team | None
        tags: set[int]

        def __post_init__(self) -> None:
            self.team, self.tags = self.team or Team(draw), self.tags or {draw}

    class Picked(BaseModel):
        among: list[int]
        winner: int | None = None

        def model_post_init(self, context: Any) -> None:
            self.winner = self.winner or draw

    class Extra(BaseModel, extra="allow"):
        @model_validator(mode="before")
        @classmethod
        def stamp(cls, given: Any) -> Any:
            return {"id": draw} | given

    class Deprecated(BaseModel):
        limit: int = Field(3, deprecated=True)

    @dataclass
    class Indexed:
        lines: list[Line]
        by_id: dict[int, Line] = field(init=False)

        def __post_init__(self) -> None:
            self.by_id = {line.id: line for line in self.lines}

    return locals()


def executions(name: str, payload: bytes) -> list[Any]:
    values, first = [], None
    for draw in 1, 2:
        decode = Codec(classes(draw)[name]).decode
        value = decode(given := parse(payload))
        if record := _defaults.record(decode, value, given, payload):
            value = _defaults.restore(decode, first := first or record, payload, value)
        values.append(value)
    return values


@pytest.mark.filterwarnings("error")
@pytest.mark.parametrize(
    ("name", "payload"),
    [
        ("Zoned", b"{}"),
        ("Priced", b'{"price":19.90}'),
        ("Loose", b"{}"),
        ("Filled", b'{"team":null,"tags":[1]}'),
        ("Filled", b'{"team":1,"tags":[]}'),
        ("Picked", b'{"among":[1,2]}'),
        ("Extra", b"{}"),
        ("Deprecated", b"{}"),
    ],
)
def test_every_execution_gets_what_the_first_one_decoded(name: str, payload: bytes) -> None:
    decoded = Codec(classes(1)[name]).decode(parse(payload))
    assert list(map(repr, executions(name, payload))) == [repr(decoded)] * 2


def test_an_index_keeps_pointing_at_the_items_of_its_list() -> None:
    for order in executions("Indexed", b'{"lines":[{}]}'):
        assert order.by_id[1] is order.lines[0]


def test_a_long_list_with_a_default_that_cannot_be_recorded_is_decoded_only_a_few_times() -> None:
    class Row(BaseModel, use_enum_values=True):
        team: Team = Team.RED

    def decode(given: Any) -> list[Row]:
        decodings.append(given)
        return [Row(**each) for each in given]

    decodings: list[Any] = []
    given = [{} for _ in range(100)]
    _defaults.record(decode, decode(given), given, json.dumps(given).encode())
    assert len(decodings) < 10
