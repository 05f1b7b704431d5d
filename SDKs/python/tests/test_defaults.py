"""The defaults of inputs, messages and results are drawn once."""

import collections
import tempfile
import threading
from dataclasses import dataclass, field
from typing import Any
from uuid import UUID, uuid4

import pydantic
import pytest

import flotilla
from flotilla.testing import simulation
from support import echo, node_with, redeploy, until, until_waiting

pytestmark = pytest.mark.flotilla

proceed = flotilla.Signal("proceed")


@dataclass
class Line:
    key: UUID = field(default_factory=uuid4)


@dataclass
class Options:
    tries: int = 3
    tags: list[str] = field(default_factory=list)


@dataclass
class Order:
    lines: list[Line]
    first: Line = field(default_factory=Line)
    options: Options = field(default_factory=Options)
    groups: dict[str, list[int]] = field(default_factory=lambda: collections.defaultdict(list))


class Payment(pydantic.BaseModel):
    secret: pydantic.SecretStr
    lines: dict[int, Line] = {}
    key: UUID = pydantic.Field(default_factory=uuid4, alias="paymentKey")


KEY = {"key": str(UUID(int=1))}


def watching(kind: Any, seen: list[Any]) -> flotilla.Workflow[Any, None]:
    @flotilla.workflow
    async def buying(input: kind) -> None:
        seen.append(input)
        await flotilla.step(lambda _: None, name="use")(input)
        await proceed.receive()

    return buying


@pytest.mark.parametrize(
    ("kind", "given"),
    [
        (Line, {}),
        (Line | None, {}),
        (Order, {"lines": [KEY, {}], "first": KEY}),
        (Order, {"lines": []}),
        (Payment, {"secret": "hidden"}),
        (Payment, {"secret": "hidden", "paymentKey": KEY["key"], "lines": {"1": {}}}),
    ],
)
async def test_a_replay_gets_the_defaults_of_the_first_execution(kind: Any, given: Any) -> None:
    seen: list[Any] = []
    async with node_with(watching(kind, seen)) as node:
        await redeploy(run := await node.start("buying", given))
        await run.signal(proceed, None)
        await run.result()
    first, second = seen
    assert first == second
    assert kind is not Payment or second.secret.get_secret_value() == "hidden"
    assert kind is not Order or type(second.groups) is collections.defaultdict


@pytest.mark.parametrize(
    ("kind", "given"),
    [
        (Order, {"lines": [KEY], "first": KEY, "options": {"tries": 1, "tags": []}, "groups": {}}),
        (Options, {"tries": 0, "tags": []}),
        (Payment, {"secret": "", "paymentKey": KEY["key"], "lines": {}}),
    ],
)
async def test_a_complete_input_is_not_recorded_again(kind: Any, given: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr("flotilla._frames.FIX_INPUT")
    async with node_with(watching(kind, [])) as node:
        await (await node.start("buying", given, signal=(proceed, None))).result()


async def test_the_test_kit_accepts_drawn_defaults() -> None:
    async with simulation([watching(Line, [])]) as sim:
        await (await sim.start("buying", {}, signal=(proceed, None))).result()


async def test_a_cancelled_run_finishes_its_cleanup_after_a_deploy_has_added_a_default() -> None:
    effects = []

    @dataclass
    class Before:
        pass

    @flotilla.step
    async def refund() -> None:
        effects.append("refund")

    async def body() -> None:
        await echo("charge")
        try:
            await proceed.receive()
        except flotilla.RunCancelled:
            await flotilla.Signal("approved").receive()
            await refund()
            raise

    @flotilla.workflow(name="order")
    async def old(order: Before) -> None:
        await body()

    @flotilla.workflow(name="order")
    async def new(order: Line) -> None:
        await body()

    with tempfile.TemporaryDirectory() as data:
        async with flotilla.Node([old], data=data) as node:
            run = await node.start(old, Before(), id="order")
            await until_waiting(run)
            await run.cancel()

            async def is_cleaning_up() -> bool:
                return any(wait["name"] == "approved" for wait in (await run.describe())["waits"])

            await until(is_cleaning_up)
        async with flotilla.Node([new], data=data) as node:
            run = node.get_run("order")
            await run.signal("approved", None)
            with pytest.raises(flotilla.RunCancelled):
                await run.result()
    assert effects == ["refund"]


async def test_the_defaults_of_messages_and_results_are_drawn_once() -> None:
    seen: set[tuple[int, UUID]] = set()

    @flotilla.step
    async def fetch() -> Line:
        return {}

    @flotilla.workflow
    async def reading() -> None:
        for number in range(2):
            seen.add((number, (await flotilla.Signal("line", Line).receive()).key))
        seen.add((2, (await fetch()).key))
        await echo(1)

    async with node_with(reading, replay_always=True) as node:
        run = await node.start(reading)
        for _ in range(2):
            await run.signal("line", {})
        await run.result()
    assert len(seen) == len({key for _, key in seen}) == 3


class Keyed(pydantic.BaseModel):
    key: UUID = pydantic.Field(default_factory=uuid4)


class Locked(Keyed):
    _lock: Any = pydantic.PrivateAttr(default_factory=threading.Lock)


class Secret(Keyed):
    token: pydantic.SecretStr = pydantic.Field(default_factory=lambda: pydantic.SecretStr(uuid4().hex))


class Private(Keyed):
    _nonce: UUID = pydantic.PrivateAttr(default_factory=uuid4)


class Mistyped(Keyed):
    loose: Any = pydantic.Field(default_factory=uuid4)
    invalid: int = pydantic.Field(default_factory=lambda: "none")


@dataclass
class Stamped(Line):
    stamp: str = ""

    def __post_init__(self) -> None:
        self.stamp = self.stamp or uuid4().hex


@dataclass
class Late:
    nonce: UUID = field(default_factory=uuid4, init=False)


class Nested(Keyed):
    lines: list[Late]


@pytest.mark.parametrize("is_input", [True, False])
@pytest.mark.parametrize(
    ("kind", "unstable"),
    [
        (Locked, []),
        (Secret, ["Secret.token"]),
        (Private, ["Private._nonce"]),
        (Mistyped, []),
        (Stamped, []),
        (Nested, []),
    ],
)
async def test_an_unstable_member_is_logged_once_and_the_default_beside_it_is_kept(
    kind: Any, unstable: list[str], is_input: bool, caplog: pytest.LogCaptureFixture
) -> None:
    flotilla._encoding.warn.cache_clear()
    seen: list[Any] = []
    given = {"lines": [{}, {}]} if kind is Nested else {}

    @flotilla.workflow(name="buying")
    async def receiving() -> None:
        seen.append(await flotilla.Signal("value", kind).receive())
        await proceed.receive()

    async with node_with(watching(kind, seen) if is_input else receiving) as node:
        await redeploy(run := await node.start("buying", given, signal=("value", given)))
        await run.signal(proceed, None)
        await run.result()
    first, second = seen
    assert first.key == second.key
    assert kind not in (Stamped, Mistyped, Nested) or first == second
    assert kind is not Mistyped or type(second.loose) is UUID
    assert [text.split()[0] for text in caplog.messages if "differs each time" in text] == unstable


async def test_a_default_is_not_recorded_if_that_would_change_another_member() -> None:
    class Row(Locked):
        is_new: bool = False

        def model_post_init(self, context: Any) -> None:
            self.is_new = "key" not in self.model_fields_set

    seen: list[Row] = []
    async with node_with(watching(Row, seen)) as node:
        await (await node.start("buying", {}, signal=(proceed, None))).result()
    assert seen[0].is_new
