"""A process with another clock and other imports decodes what the first one did, or the first one warns."""

from collections import defaultdict
from dataclasses import dataclass, field
from pathlib import Path
from typing import Annotated, Any

import pytest
from pydantic import AfterValidator, BaseModel, BeforeValidator, Field, Json, PrivateAttr, model_validator
from typing_extensions import TypedDict

import flotilla
from support import node_with, until_waiting

pytestmark = pytest.mark.flotilla


def program(now: str, name: str, seen: list[Any]) -> flotilla.Workflow[Any, None]:
    ids = (f"{now}{number}" for number in range(10_000))

    class Line(BaseModel):
        sku: str = ""
        id: str = Field(default_factory=lambda: next(ids))

    class Sorted(BaseModel):
        lines: Annotated[list[Line], AfterValidator(lambda lines: sorted(lines, key=lambda line: line.sku))]

    class Expanded(BaseModel):
        lines: list[Annotated[Line, BeforeValidator(lambda line: {"sku": line} if type(line) is str else line)]]

    class Embedded(BaseModel):
        line: Json[Line]

    class Entry(TypedDict):
        id: Annotated[str, Field(default_factory=lambda: now)]

    class Typed(BaseModel):
        entry: Entry

    class Imported(BaseModel):
        ref: str = now
        line: Line = Line()
        note: str | None = None
        limit: float = 3
        counts: dict[str, int] = Field(default_factory=lambda: defaultdict(int))

    class Validated(BaseModel):
        ref: str | None = None

        @model_validator(mode="after")
        def stamp(self) -> Any:
            self.ref = self.ref or now
            return self

    class Private(BaseModel):
        _ref: str = PrivateAttr(default_factory=lambda: now)

    @dataclass
    class Clock:
        ref: str = ""

        def __post_init__(self) -> None:
            self.ref = self.ref or now

    @dataclass
    class Prefixed:
        ref: str = field(default_factory=lambda: now)

        def __post_init__(self) -> None:
            self.ref = f"INV-{self.ref}"

    kind = locals()[name]

    @flotilla.workflow
    async def buying(input: kind = Line()) -> None:  # noqa: B008
        seen.append(input)
        await flotilla.Signal("proceed").receive()

    return buying


@pytest.mark.parametrize(
    ("name", "given"),
    [
        ("Sorted", {"lines": [{"sku": "b"}, {"sku": "a"}]}),
        ("Expanded", {"lines": ["a"]}),
        ("Embedded", {"line": "{}"}),
        ("Typed", {"entry": {}}),
        ("Imported", {}),
        ("Validated", {}),
        ("Prefixed", {}),
        ("Clock", {}),
        ("Clock", {"ref": ""}),
        ("Line", None),
    ],
)
async def test_another_process_gets_the_same_input(
    name: str, given: Any, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    seen: list[Any] = []
    async with flotilla.Node([program("early", name, seen)], data=tmp_path) as node:
        await until_waiting(await node.start("buying", given, id="run"))
    async with flotilla.Node([program("late", name, seen)], data=tmp_path) as node:
        await node.get_run("run").signal("proceed", None)
        await node.get_run("run").result()
    first, second = seen
    assert repr(first) == repr(second)
    assert "each time" not in caplog.text
    if name == "Imported":
        assert first.model_fields_set == second.model_fields_set == second.line.model_fields_set == set()
        assert (repr(second.limit), second.counts["new"]) == ("3", 0)
    if name == "Sorted":
        assert second.model_dump(exclude_unset=True) == {"lines": [{"sku": "a"}, {"sku": "b"}]}


async def test_a_time_that_cannot_be_recorded_is_logged(caplog: pytest.LogCaptureFixture) -> None:
    async with node_with(program("early", "Private", [])) as node:
        await until_waiting(await node.start("buying", {}))
    assert "Private._ref" in caplog.text
