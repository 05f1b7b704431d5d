"""Annotations decide how values are decoded."""

from __future__ import annotations

import enum
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from pathlib import Path
from typing import Annotated, Any, Generic, Literal, NamedTuple, NewType, NotRequired, TypedDict, TypeVar
from uuid import UUID

import pydantic
import pytest

import flotilla
from flotilla._encoding import encode
from support import node_with, result_of

pytestmark = pytest.mark.flotilla
T = TypeVar("T")
UserId = NewType("UserId", int)


class Color(enum.Enum):
    RED = "red"


class Point(NamedTuple):
    x: int
    day: date


class Options(TypedDict):
    size: float
    note: NotRequired[str]


class Model(pydantic.BaseModel, strict=True):
    created_at: datetime = pydantic.Field(alias="createdAt")
    color: Color


@dataclass(frozen=True)
class Tree:
    name: str
    children: tuple[Tree, ...] = ()


@dataclass
class Box(Generic[T]):
    items: list[T]
    note: str | None


@dataclass
class Cat:
    name: str


@dataclass
class Dog:
    name: str
    tricks: int
    age: int = field(init=False, default=0)


MOMENT = datetime(2030, 1, 2, 3, 4, 5, 6, UTC)
CASES: list[tuple[Any, object]] = [
    (int, 2**63 - 1),
    (int, 2**64 - 1),
    (float, 1.0),
    (float, 1e300),
    (str, "\0é😀\u2028"),
    (bytes, b"\xff\0"),
    (Decimal, Decimal("0.10")),
    (datetime, MOMENT),
    (timedelta, timedelta(days=1, microseconds=1)),
    (UUID, UUID(int=7)),
    (Path, Path("/a/b")),
    (UserId, 7),
    (Annotated[Color, "note"], Color.RED),
    (Literal["a", 1], 1),
    (set[str], {"b", "a"}),
    (tuple[int, Color], (1, Color.RED)),
    (dict[int, date], {1: MOMENT.date()}),
    (dict[Color, list[float | None]], {Color.RED: [1.5, None]}),
    (Point, Point(1, MOMENT.date())),
    (Options, {"size": 2.0}),
    (Tree, Tree("a", (Tree("b"),))),
    (Box[Color], Box([Color.RED], None)),
    (list[Cat | Dog], [Dog("rex", 2), Cat("tom")]),
    (int | str | None, "1"),
    (list[Model], [Model(createdAt=MOMENT, color=Color.RED)]),
]


async def test_values_keep_their_types_through_inputs_steps_and_outputs() -> None:
    def identity(number: int, hint: object) -> flotilla.Workflow[Any, Any]:
        async def same(value: Any) -> Any:
            return value

        async def through(value: Any) -> Any:
            return await flotilla.step(same)(value)

        same.__annotations__ = through.__annotations__ = {"value": hint, "return": hint}
        return flotilla.workflow(through, name=f"case{number}")

    workflows = [identity(number, hint) for number, (hint, _) in enumerate(CASES)]
    async with node_with(*workflows) as node:
        for workflow, (_, value) in zip(workflows, CASES, strict=True):
            result = await (await node.start(workflow, value)).result(timeout=10)
            assert (type(result), result) == (type(value), value)


async def test_local_classes_decode_and_members_may_be_missing_or_unknown() -> None:
    @dataclass
    class Order:
        item: str
        note: str | None
        count: int = 1

    @flotilla.workflow
    async def show(order: Order) -> Order:
        return order

    assert await result_of(show, {"item": "kettle", "later": True}) == Order("kettle", None, 1)


@pytest.mark.parametrize(
    ("input", "problem"),
    [({"name": "rex", "tricks": True}, "Dog.tricks: expected int"), ({"name": "rex"}, "tricks"), ([], "expected Dog")],
)
async def test_an_input_of_another_type_fails_the_run_and_names_the_member(input: object, problem: str) -> None:
    @flotilla.workflow
    async def walk(dog: Dog) -> None: ...

    with pytest.raises(flotilla.RunFailed, match=f"undecodableInput.*{problem}"):
        await result_of(walk, input)


async def test_a_sketch_whose_step_is_only_an_ellipsis_runs() -> None:
    @flotilla.step
    async def charge(item: str) -> str: ...  # type: ignore[empty-body]

    @flotilla.workflow
    async def order(item: str) -> list[str]:
        return [await charge(item)]

    assert str(await result_of(order, "kettle")) == "[None]"


async def test_a_value_larger_than_the_exchange_buffer_arrives_whole() -> None:
    @flotilla.workflow
    async def repeat(text: str) -> str:
        return await flotilla.step(lambda: text[::-1], name="reverse")()

    text = "".join(map(str, range(100_000)))
    assert await result_of(repeat, text) == text[::-1]


def test_the_sets_of_a_model_are_sorted() -> None:
    class Inner(pydantic.BaseModel):
        tags: frozenset[str]

    class Outer(pydantic.BaseModel):
        items: list[Inner]
        order: list[str]

    encoded = encode(Outer(items=[Inner(tags=frozenset("fcaedb"))], order=["b", "a"]))
    assert encoded == b'{"items":[{"tags":["a","b","c","d","e","f"]}],"order":["b","a"]}'
