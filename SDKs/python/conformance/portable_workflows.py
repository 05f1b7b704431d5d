"""The values that cross languages."""

import datetime as dt
from dataclasses import dataclass
from decimal import Decimal

import flotilla


@dataclass
class Portable:
    duration: dt.timedelta
    time: dt.datetime
    date: dt.date
    decimal: Decimal
    bytes: bytes
    integer: int
    list: list[str]
    map: dict[str, int]
    nothing: str | None


TABLE = Portable(
    dt.timedelta(seconds=90.5),
    dt.datetime(2030, 1, 2, 3, 4, 5, 123456, dt.UTC),
    dt.date(2030, 1, 2),
    Decimal("12345678901234567.800"),
    bytes([0, 251, 255]),
    2**63 - 1,
    [],
    {},
    None,
)


@flotilla.workflow
async def portable_python(given: Portable) -> Portable:
    # `==` ignores the scale of a decimal.
    if repr(given) != repr(TABLE):
        raise ValueError(given)
    return TABLE


@flotilla.workflow
async def send_portable_python(workflow: str) -> bool:
    return repr(await flotilla.child(workflow, TABLE, returns=Portable)) == repr(TABLE)
