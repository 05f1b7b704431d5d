"""A record belongs to the call with its function and arguments."""

import collections
import enum
import functools
import subprocess
import sys
import textwrap
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from pathlib import Path
from typing import Any
from uuid import UUID

import pydantic
import pytest

import flotilla
from support import ENVIRONMENT, node_with, redeploy

pytestmark = pytest.mark.flotilla

proceed = flotilla.Signal("proceed")


@flotilla.step
async def send(to: object = None, text: object = None, *, urgent: bool = False, copy: bool = False) -> None: ...


def described(*args: Any, step: Any = send, **kwargs: Any) -> bytes:
    return step._describer.describe(args, kwargs)


async def test_an_added_call_of_a_step_does_not_take_the_record_of_the_old_call() -> None:
    sent, kinds = [], ["welcome"]

    @flotilla.step
    async def mail(kind: str) -> str:
        sent.append(kind)
        return kind

    @flotilla.workflow
    async def greeting() -> list[str]:
        results = [await mail(kind) for kind in kinds]
        await proceed.receive()
        return results

    async with node_with(greeting) as node:
        await redeploy(run := await node.start(greeting), lambda: kinds.insert(0, "verify"))
        await run.signal(proceed, None)
        assert await run.result() == ["verify", "welcome"]
    assert sent == ["welcome", "verify"]


async def test_an_added_undo_step_does_not_take_the_record_of_the_old_one() -> None:
    released, items = [], ["room"]

    @flotilla.step
    async def release(item: str) -> None:
        released.append(item)

    @flotilla.workflow
    async def booking() -> None:
        try:
            async with flotilla.compensating() as saga:
                for item in items:
                    saga.undo(release, item)
                raise LookupError
        except LookupError:
            await proceed.receive()

    async with node_with(booking) as node:
        await redeploy(run := await node.start(booking), lambda: items.insert(0, "car") or items.reverse())
        await run.signal(proceed, None)
        while (status := (await run.describe())["status"]) != "completed":
            if status == "paused":
                await run.resume(accept=True)
    assert released == ["room", "car"]


def test_the_spelling_of_an_argument_does_not_matter() -> None:
    assert described("ann", "hi") == described("ann", text="hi") == described(text="hi", to="ann")
    assert described(["ann"], urgent=True, copy=False) == described(copy=False, urgent=True, to=["ann"])
    assert described("ann", "hi") == described("hi", step=flotilla.step(functools.partial(send.function, "ann")))
    assert described(to="ann") != described(text="ann")


class Size(enum.Enum):
    SMALL = 1
    LARGE = 2


@dataclass(slots=True)
class Slotted:
    value: object


@dataclass
class Plain:
    value: object


class Model(pydantic.BaseModel):
    value: int


def test_different_arguments_have_different_descriptions() -> None:
    makers: list[Any] = [int, str, float, Decimal, Slotted, Plain, Size, bytes, range, timedelta, date.fromordinal]
    makers += [lambda n: [n], lambda n: {n}, lambda n: {"a": n}, lambda n: {n: "a"}, lambda n: Model(value=n)]
    makers += [lambda n: UUID(int=n), lambda n: datetime(2030, 1, 1, n, tzinfo=UTC), lambda n: Path(f"/{n}")]
    makers += [lambda n: 10**5_000 + n, lambda n: f"{n}" + "x" * 10**6, lambda n: "\ud800" * 10**6 + f"{n}"]
    makers += [lambda n: [*range(1_000), n], lambda n: collections.deque([n] * 100), lambda n: Plain([Plain({"a": n})])]
    descriptions = [described(make(number), []) for make in makers for number in (1, 2)]
    assert len(set(descriptions)) == len(descriptions)


def test_a_description_runs_no_code_of_the_application() -> None:
    calls = []

    class Lazy:
        def __getattribute__(self, name: str) -> Any:
            calls.append(name)

        def __repr__(self) -> str:
            return calls.append("repr") or ""

    class Rows(list[int]):
        def __iter__(self) -> Iterator[int]:
            return calls.append("iter") or iter(())

    numbers = (number for number in range(3))
    assert described([Lazy(), Rows([1]), numbers]) == described([Lazy(), [1], (number for number in "")])
    assert (calls, list(numbers)) == ([], [0, 1, 2])


def test_a_large_or_cyclic_argument_has_a_small_description() -> None:
    cycle: list[Any] = []
    cycle += [cycle] * 50
    wide = [[["x" * 10**6] * 1_000] * 1_000] * 1_000
    for value in (cycle, wide, set(range(10**5)), dict.fromkeys(range(10**5)), bytes(10**7)):
        assert len(described(value)) <= 8_192


def test_a_method_is_described_by_the_class_of_its_object() -> None:
    @dataclass
    class Sender:
        sent: int = 0

        @flotilla.step
        async def send(self, to: str) -> None: ...

    class Texter(Sender):
        pass

    assert described("ann", step=Sender(1).send) == described(to="ann", step=Sender(2).send)
    assert described("ann", step=Sender().send) != described("ann", step=Texter().send)


def test_a_description_depends_on_the_module_but_not_on_how_its_process_was_started(tmp_path: Path) -> None:
    module = """
        import flotilla

        @flotilla.step
        def send(*values): ...

        names = {"ann", "bob", "eve", "joe"}
        print(send._describer.describe((names, dict.fromkeys(names), object(), send), {}))
        """
    for package in ("mail", "sms"):
        (tmp_path / package).mkdir()
        (tmp_path / package / "__init__.py").touch()
        (tmp_path / package / "tasks.py").write_text(textwrap.dedent(module))
    starts = [["mail/tasks.py"], ["-m", "mail.tasks"], ["-c", "import mail.tasks"], ["sms/tasks.py"]]
    *mail, sms = [
        subprocess.check_output([sys.executable, *start], cwd=tmp_path, env=ENVIRONMENT | {"PYTHONHASHSEED": str(seed)})
        for seed, start in enumerate(starts)
    ]
    assert len(set(mail)) == 1
    assert sms not in mail


@pytest.mark.parametrize("is_parameter", [True, False])
async def test_a_nested_step_is_matched_by_the_variables_that_it_captures(is_parameter):
    sent, kinds = [], ["welcome"]

    async def mail(kind):
        @flotilla.step
        async def deliver():
            sent.append(kind)

        await deliver()

    @flotilla.workflow
    async def greeting():
        for _, kind in enumerate(kinds):
            await (mail(kind) if is_parameter else flotilla.step(lambda: sent.append(kind))())  # noqa: B023
        await proceed.receive()

    async with node_with(greeting) as node:
        await redeploy(run := await node.start(greeting), lambda: kinds.insert(0, "verify"))
        await run.signal(proceed, None)
        await run.result()
    assert sent == ["welcome", "verify"]


async def test_captured_settings_and_what_steps_change_do_not_pause_a_strict_run():
    host = "old"

    def move():
        nonlocal host
        host = "new"

    @flotilla.workflow(strict=True)
    async def counting():
        count, seen, address = 0, [], host

        @flotilla.step
        async def visit():
            nonlocal count
            count += 1
            seen.append((host, address))

        @flotilla.step
        async def report():
            return count

        await visit()
        await visit()
        total = await report()
        await proceed.receive()
        return total

    async with node_with(counting) as node:
        await redeploy(run := await node.start(counting), move)
        await run.signal(proceed, None)
        assert await run.result(timeout=10) == 2
