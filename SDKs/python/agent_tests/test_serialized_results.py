"""The results of tools that LangGraph's serializer records."""

import collections
import dataclasses
import datetime
import enum
import json
import subprocess
import sys
import zoneinfo
from pathlib import Path
from typing import Annotated, Any, NamedTuple

import pytest
from langchain_core.messages import AIMessage
from langgraph.checkpoint.serde import _msgpack
from langgraph.types import Command, Send
from pydantic import BaseModel, Field, PlainSerializer

import flotilla
from flotilla.agents._langgraph_results import dump, load
from shops import refusal_of, result_of

pytestmark = pytest.mark.flotilla

NOON = datetime.datetime(2027, 7, 1, 12, tzinfo=zoneinfo.ZoneInfo("Europe/Paris"))


class Cabin(enum.Enum):
    FIRST = 1


@dataclasses.dataclass
class Seat:
    cabin: Cabin


class Booking(BaseModel):
    seat: Seat


def round_trip():
    command = Command(update={"booking": Booking(seat=Seat(Cabin.FIRST))})
    assert load(dump(command)).update == command.update


def test_a_command_keeps_the_data_classes_of_the_application_in_strict_mode():
    script = f"import sys; sys.path.append({str(Path(__file__).parent)!r}); import {__name__} as it; it.round_trip()"
    setting = "import os; os.environ['LANGGRAPH_STRICT_MSGPACK'] = 'true'; "
    result = subprocess.run([sys.executable, "-c", setting + script], capture_output=True, text=True, check=False)
    assert (result.returncode, result.stderr) == (0, "")


class Record:
    """LangGraph calls the class of whatever looks like a named tuple."""

    def _asdict(self):
        return {}

    def __eq__(self, other):
        return type(other) is Record

    __hash__ = None


def test_a_record_can_call_no_other_class_in_strict_mode(monkeypatch):
    assert load(dump(Command(update={"record": Record()}))).update == {"record": Record()}
    monkeypatch.setattr(_msgpack, "STRICT_MSGPACK_ENABLED", True)
    with pytest.raises(flotilla.Unencodable):
        dump(Command(update={"record": Record()}))


class Flight(BaseModel):
    at: datetime.datetime


class Leg(NamedTuple):
    seats: tuple[int, int]
    at: datetime.datetime


class Note(BaseModel):
    data: Any


class Size(enum.StrEnum):
    SMALL = "s"


class Filed(BaseModel):
    path: Path
    data: Any
    cache: None = Field(None, exclude=True)


class Open(BaseModel, extra="allow"):
    name: str


@pytest.mark.parametrize(
    "value",
    [
        NOON,
        [Flight(at=NOON)],
        datetime.datetime(2027, 10, 31, 2, 30, fold=1, tzinfo=NOON.tzinfo),
        collections.Counter("aab"),
        collections.OrderedDict(b=NOON, a=1),
        collections.defaultdict(list, a=[1]),
        collections.deque([NOON], 3),
        ("assistant", "Handing over"),
        [(), ("ann", (NOON, 7))],
        {("ann", 7): (1,)},
        {("ann", 7)},
        frozenset({("ann", Cabin.FIRST)}),
        {NOON},
        {1: (1,), "1": [2]},
        {NOON.date(): [NOON], Cabin.FIRST: 2},
        collections.Counter([Cabin.FIRST]),
        {Size.SMALL: (1,)},
        {Size.SMALL: 1},
        Filed(path=Path("a"), data=Filed(path=Path("b"), data=None)),
        [(1, 2), (3, 4)],
        Open(name="a", pair=(1, NOON), flight=Flight(at=NOON)),
        Leg((1, 2), NOON),
        Note(data=(Seat(Cabin.FIRST), Flight(at=NOON))),
        AIMessage("hello", additional_kwargs={"parsed": Booking(seat=Seat(Cabin.FIRST))}),
    ],
)
@pytest.mark.parametrize(
    "result", [lambda value: Command(update=(("value", value),)), lambda value: Command(goto=Send("b", value))]
)
def test_a_command_keeps_what_the_serializer_would_change(result, value):
    back = load(json.loads(json.dumps(dump(command := result(value)))))
    assert repr((back.update, back.goto)) == repr((command.update, command.goto))


async def test_a_run_pauses_if_a_deploy_removes_a_class_inside_an_untyped_field(monkeypatch):
    async def ask(_):
        load(recorded)

    recorded = dump(Note(data=Seat(Cabin.FIRST)))
    monkeypatch.delattr(sys.modules[__name__], "Seat")
    assert "Seat" in await refusal_of(ask)


async def test_a_step_may_return_the_text_of_a_message():
    @flotilla.step
    async def summary() -> str:
        return AIMessage("short").text

    assert await result_of(lambda _: summary()) == "short"


class Excluding(BaseModel):
    password: Any = Field(None, exclude=True)


class Masking(BaseModel):
    password: Annotated[Any, PlainSerializer(lambda _: "***")]


class Private(BaseModel):
    _seen: int = 0


class Rows(dict):
    pass


def seen():
    (value := Private())._seen = 1
    return value


@pytest.mark.parametrize(
    "value",
    [
        *(kind(password=secret) for kind in (Excluding, Masking) for secret in ("hunter2", ("hunter2",), {"a": "b"})),
        *(Note(data=[kind(password="hunter2")]) for kind in (Excluding, Masking)),
        Note(data=seen()),
        {NOON: 1},
        Send("b", Rows(a=(1,))),
    ],
)
def test_what_a_model_hides_or_a_record_would_lose_is_refused(value):
    with pytest.raises(flotilla.Unencodable):
        dump(Command(update={"value": value}))


def test_the_rows_of_a_query_need_no_marker_each():
    assert len(json.dumps(dump([(number, "a") for number in range(1_000)])["losses"])) < 100
