"""A run keeps the defaults that it first saw, whatever their values and types."""

import enum
from collections.abc import Sequence
from dataclasses import InitVar, dataclass, field, make_dataclass
from datetime import date, datetime
from pathlib import Path
from typing import Any, NamedTuple
from uuid import uuid4
from zoneinfo import ZoneInfo

import pydantic
import pytest
from pydantic import BaseModel, Field

import flotilla
from flotilla._codec import Codec
from flotilla._host import Host
from support import result_of, until, until_paused

pytestmark = pytest.mark.flotilla

Team = enum.Enum("Team", "RED BLUE", start=0)


def classes(deploy: int) -> dict[str, Any]:
    @dataclass(frozen=True, slots=True)
    class Blank:
        on: bool = bool(deploy)
        fee: int = deploy
        code: str | None = "X" if deploy else None
        tags: tuple[str, ...] = ("new",) * deploy

    class Model(BaseModel, extra="forbid"):
        code: str | None = Field("X" if deploy else None, alias="Code")
        implicit: str = "X" if deploy else None

    class Outer(BaseModel):
        models: dict[int, list[Model]]

    @pydantic.dataclasses.dataclass
    class Checked:
        on: bool = bool(deploy)

    class Pair(NamedTuple):
        count: int
        fee: int = deploy

    class LoosePair(NamedTuple):
        id: str = uuid4()

    @dataclass
    class Mistyped:
        id: str = field(default_factory=uuid4)
        at: int = deploy + 0.5
        day: date = field(default_factory=lambda: datetime.now(ZoneInfo("Europe/Berlin")))
        loose: Any = field(default_factory=lambda: {uuid4(): (Team(deploy), {uuid4()})})
        ref: str = ""

        def __post_init__(self) -> None:
            self.ref = f"INV-{self.id}"

    class MistypedModel(BaseModel, frozen=True):
        id: str = Field(default_factory=uuid4)
        inner: Mistyped = Field(default_factory=Mistyped)

    class Shrunk(BaseModel, extra="forbid"):
        fee: int = deploy
        if not deploy:
            removed: str | None = Field(None, repr=False)

    class Converted:
        def __init__(self, fee: int = deploy) -> None:
            self.fee = fee

        def __repr__(self) -> str:
            return str(self.fee)

    flotilla.converter(Converted, encode=vars, decode=lambda given: Converted(**given))
    return locals() | {"Blanks": set[Blank], "LoosePairs": list[LoosePair]}


async def across_a_deploy(program: Any, given: Any, data: Path) -> list[Any]:
    seen: list[Any] = []

    async def has_seen() -> bool:
        return bool(seen)

    async with flotilla.Node(program(0, seen), data=data) as node:
        run = await node.start("main", given, id="run", signal=("value", given))
        await until(has_seen)
    async with flotilla.Node(program(1, seen), data=data) as node:
        await (run := node.get_run("run")).signal("proceed", None)
        await run.result(timeout=10)
    return seen


@pytest.mark.filterwarnings("ignore:Pydantic serializer")
@pytest.mark.parametrize(
    ("name", "given"),
    [
        *[(name, {}) for name in ("Blank", "Model", "Checked", "Mistyped", "MistypedModel", "Shrunk", "Converted")],
        ("Outer", {"models": {"1": [{}, {"Code": None}]}}),
        ("Pair", [0]),
        ("Blanks", [{"fee": 0}]),
        ("LoosePairs", [[]]),
    ],
)
async def test_inputs_messages_and_results_keep_their_defaults(name: str, given: Any, tmp_path: Path) -> None:
    def program(deploy: int, seen: list[Any]) -> list[Any]:
        kind = classes(deploy)[name]

        @flotilla.step
        async def fetch() -> kind:
            return given

        @flotilla.workflow
        async def inner() -> kind:
            return given

        @flotilla.workflow(strict=True)
        async def main(input: kind) -> None:
            values = [input, await flotilla.Signal("value", kind).receive()]
            if "Pair" not in name and name != "Blanks":
                values += [await fetch(), await flotilla.child(inner)]
            seen.append([(each, getattr(each, "model_fields_set", None)) for each in values])
            await flotilla.Signal("proceed").receive()

        return [main, inner]

    first, second = await across_a_deploy(program, given, tmp_path)
    assert repr(first) == repr(second)
    assert "Mistyped" not in name or "id=UUID" in repr(second)


async def test_a_result_keeps_its_unset_fields_without_another_record(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def program(deploy: int, seen: list[Any]) -> list[Any]:
        kind = classes(deploy)["Outer"]

        @flotilla.step
        async def fetch() -> kind:
            return kind(models={1: [{}, {"Code": None}]})

        @flotilla.workflow(strict=True)
        async def main() -> None:
            outer = await fetch()
            seen.append((repr(outer), outer.model_dump(exclude_unset=True)))
            await flotilla.Signal("proceed").receive()

        return [main]

    monkeypatch.delattr("flotilla._frames.FIX_INPUT")
    first, second = await across_a_deploy(program, None, tmp_path)
    assert first == second
    assert first[1] == {"models": {1: [{}, {"code": None}]}}


async def test_a_result_has_no_list_of_unset_fields_while_old_nodes_may_read_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def program(deploy: int, seen: list[Any]) -> list[Any]:
        kind = classes(deploy)["Model"]

        @flotilla.step
        async def fetch() -> kind:
            return kind()

        @flotilla.workflow
        async def main() -> None:
            model = await fetch()
            seen.append((model.code, model.model_fields_set))
            await flotilla.Signal("proceed").receive()

        return [main]

    def begin_among_old_nodes(host: Host, number: int, name: str, facts: dict[str, Any], payload: bytes) -> None:
        begin(host, number, name, facts | {"isUpgraded": False}, payload)

    begin = Host._begin
    monkeypatch.setattr(Host, "_begin", begin_among_old_nodes)
    assert await across_a_deploy(program, None, tmp_path) == [(None, set())] * 2
    async with flotilla.Node([], data=tmp_path) as node:
        history = await node.get_run("run").history()
    assert [each["value"] for each in history["events"] if each.get("name") == "fetch"] == [{}]


async def test_data_that_looks_like_the_list_of_unset_fields_is_kept() -> None:
    kind, own = classes(0)["Model"], {"$flotilla.unset": ["code"]}

    @flotilla.step
    async def fetch() -> tuple[kind, Any]:
        return kind(), own

    @flotilla.workflow
    async def main() -> Any:
        model, plain = await fetch()
        return [model.model_dump(exclude_unset=True), plain]

    assert await result_of(main) == [{}, own]


@pytest.mark.parametrize(
    ("kind", "defaults"),
    [
        (bool, [False, True]),
        (int, [5, 0]),
        (str | None, [None, "X"]),
        (str, ["X", None]),
        (str, [None, "X"]),
        (list[int], [[], [1]]),
        (str, [uuid4(), uuid4()]),
    ],
)
async def test_a_parameter_keeps_its_default(kind: Any, defaults: list[Any], tmp_path: Path) -> None:
    def program(deploy: int, seen: list[Any]) -> list[Any]:
        @flotilla.workflow
        async def main(input: kind = defaults[deploy]) -> None:
            seen.append(input)
            await flotilla.Signal("proceed").receive()

        return [main]

    assert await across_a_deploy(program, None, tmp_path) == [defaults[0]] * 2


async def test_renaming_a_field_whose_default_was_recorded_pauses_a_strict_run(tmp_path: Path) -> None:
    def program(name: str) -> list[Any]:
        @flotilla.workflow(strict=True)
        async def main(input: make_dataclass("Order", [(name, str, field(default_factory=uuid4))])) -> None:
            await (await flotilla.Update("ready").receive()).reply(None)
            await flotilla.Signal("proceed").receive()

        return [main]

    async with flotilla.Node(program("key"), data=tmp_path) as node:
        await (await node.start("main", {}, id="run")).update("ready", None)
    async with flotilla.Node(program("token"), data=tmp_path) as node:
        await (run := node.get_run("run")).signal("proceed", None)
        assert "'key'" in await until_paused(run)
        await run.resume(accept=True)
        await run.result(timeout=10)


async def test_a_field_whose_default_is_none_accepts_none() -> None:
    implicit, explicit = make_dataclass("A", [("s", str, None)]), make_dataclass("B", [("s", str | None)])

    @flotilla.step
    async def fetch() -> implicit:
        return implicit()

    @flotilla.workflow
    async def main() -> bool:
        return await fetch() == implicit()

    assert Codec(implicit).decode({"s": None}) == implicit()
    assert Codec(implicit | explicit).decode({"s": None}) == explicit(None)
    assert await result_of(main)


def test_a_private_attribute_from_an_init_variable_is_logged(caplog: pytest.LogCaptureFixture) -> None:
    @dataclass
    class Priced:
        rate: InitVar[int] = 1

        def __post_init__(self, rate: int) -> None:
            self._rate = rate

    Codec(Priced, "a price").encode(Priced(5))
    assert "_rate" in caplog.text


def test_errors_about_collections_name_a_remedy_that_fits() -> None:
    with pytest.raises(flotilla.Unencodable, match="list becomes set; annotate only one"):
        Codec(set[int] | list[int]).encode([2, 2, 1])
    with pytest.raises(ValueError, match=r"add `\| str`"):
        Codec(Sequence[str]).decode("abc")
    assert Codec(Sequence[str] | str).decode("abc") == "abc"
