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

import pytest
from langchain_core.messages import AIMessage
from langgraph.checkpoint.serde import _msgpack
from langgraph.types import Command
from pydantic import BaseModel

import flotilla
from flotilla.agents._langgraph_results import dump, load
from shops import result_of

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
    ],
)
def test_a_command_keeps_the_zones_classes_and_limits_of_standard_values(value):
    recorded = json.loads(json.dumps(dump(Command(update={"value": value}))))
    assert repr(load(recorded).update["value"]) == repr(value)


async def test_a_step_may_return_the_text_of_a_message():
    @flotilla.step
    async def summary() -> str:
        return AIMessage("short").text

    assert await result_of(lambda _: summary()) == "short"
