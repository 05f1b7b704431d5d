"""Steps, their errors, and the rules for workflow code."""

import asyncio
import decimal
import functools
import logging
import re
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

import flotilla
from flotilla import _frames
from support import REPOSITORY, echo, node_with, result_of, until_paused

pytestmark = pytest.mark.flotilla


@flotilla.step
def add(a: int, b: int = 1) -> int:
    """Adds."""
    return a + b


def test_outside_a_workflow_a_step_is_a_plain_call() -> None:
    result: Any = add(1, b=2)
    assert result == 3
    assert asyncio.run(echo("x")) == "x"
    assert add.__doc__ == "Adds."


async def test_steps_inside_steps_are_not_recorded_and_methods_are_steps() -> None:
    class Shop:
        price = 5

        @flotilla.step
        async def total(self, count: int) -> int:
            return await add(self.price * count)

    @flotilla.workflow
    async def buying() -> list[int]:
        wrapped = flotilla.step(lambda: echo(7), name="wrapped")
        partial = flotilla.step(functools.partial(add.function, 1))
        return [await Shop().total(2), await Shop().total.options(key="k")(3), await wrapped(), await partial()]

    async with node_with(buying) as node:
        run = await node.start(buying)
        assert await run.result() == [11, 16, 7, 2]
        assert [step["name"] for step in (await run.describe())["steps"]] == ["total", "total[k]", "wrapped", "add"]


async def test_plain_steps_run_side_by_side_and_can_emit() -> None:
    barrier = threading.Barrier(20, timeout=20)

    @flotilla.step
    def meet(number: int) -> None:
        barrier.wait()
        flotilla.current_step().run(flotilla.emit(number))

    @flotilla.workflow
    async def meeting() -> None:
        await asyncio.gather(*(meet(number) for number in range(20)))

    async with node_with(meeting) as node:
        run = await node.start(meeting)
        assert sorted([event.value async for event in run.stream()]) == list(range(20))
        await run.result()


async def test_a_thread_that_times_out_is_abandoned_and_the_next_attempt_gets_its_progress() -> None:
    interrupted = threading.Event()

    @flotilla.step(retry=flotilla.Retry(2, delay=0, attempt_timeout=0.3))
    def copy() -> str | None:
        step = flotilla.current_step()
        try:
            while step.attempt == 1:
                step.heartbeat("half")
                time.sleep(0.01)
        except asyncio.CancelledError:
            interrupted.set()
            raise
        return step.last_progress(str)

    @flotilla.workflow
    async def copying() -> str | None:
        return await copy()

    assert await result_of(copying) == "half"
    assert interrupted.wait(10)


async def test_the_last_of_many_heartbeats_reaches_the_next_attempt() -> None:
    @flotilla.step(retry=flotilla.Retry(2, delay=0))
    async def count() -> int:
        step = flotilla.current_step()
        if step.attempt == 1:
            for number in range(1_000):
                step.heartbeat(number)
            raise ValueError
        return step.last_progress(int) or 0

    @flotilla.workflow
    async def counting() -> int:
        return await count()

    assert await result_of(counting) == 999


@flotilla.error
class Declined(Exception):
    def __init__(self, code: int, *, bank: str) -> None:
        super().__init__(f"declined with {code}")
        self.bank = bank


async def test_a_registered_error_comes_back_as_itself_and_others_as_step_failed() -> None:
    @flotilla.step
    async def fail(is_registered: bool) -> None:
        raise Declined(51, bank="north") if is_registered else KeyError("x")

    @flotilla.workflow
    async def catching() -> list[str]:
        seen = []
        for step, is_registered in [(fail, True), (fail, False), (fail.options(retry=flotilla.Retry(1)), True)]:
            try:
                await step(is_registered)
            except Declined as error:
                seen.append(f"{error} by {error.bank}")
            except flotilla.StepFailed as error:
                assert error.failure
                seen.append(f"{error.failure.type} {type(error.cause).__name__}")
        return seen

    expected = ["declined with 51 by north", "KeyError NoneType", "Declined Declined"]
    assert await result_of(catching) == await result_of(catching, replay_always=True) == expected


async def test_tracebacks_are_logged_and_reach_the_caller(caplog: pytest.LogCaptureFixture) -> None:
    @flotilla.step
    def divide() -> float:
        return 1 / 0

    @flotilla.workflow
    async def dividing() -> float:
        return await divide()

    with pytest.raises(flotilla.RunFailed, match="ZeroDivisionError") as caught:
        await result_of(dividing)
    for text in ("\n".join(caught.value.__notes__), caplog.text):
        assert "return 1 / 0" in text
        assert "return await divide()" in text


class Unprintable(Exception):
    def __str__(self) -> str:
        raise ValueError


def throw(error: BaseException) -> None:
    raise error


def nested(depth: int) -> object:
    value: object = []
    for _ in range(depth):
        value = [value]
    return value


MISDEEDS: dict[str, Callable[[], Any]] = {
    "exit": lambda: sys.exit(3),
    "unprintable": lambda: throw(Unprintable()),
    "long message": lambda: throw(ValueError("\udc80" * 1_000_000)),
    "stop iteration": lambda: next(iter([])),
    "group": lambda: throw(ExceptionGroup("two", [KeyError(), ValueError()])),
    "cancelled": lambda: throw(asyncio.CancelledError()),
    "nan": lambda: float("nan"),
    "object": object,
    "surrogate": lambda: "\udc80",
    "huge": lambda: "x" * 7_000_000,
    "deep": lambda: nested(100_000),
    "long number": lambda: 10**5_000,
}


async def test_whatever_user_code_raises_or_returns_fails_only_its_run() -> None:
    @flotilla.step
    async def on_loop(name: str) -> Any:
        return MISDEEDS[name]()

    @flotilla.workflow
    async def misbehaving(input: tuple[str, str]) -> Any:
        place, name = input
        if place == "workflow":
            return MISDEEDS[name]()
        return await (on_loop(name) if place == "loop" else flotilla.step(MISDEEDS[name], name="thread")())

    async with node_with(misbehaving, max_payload=65_536) as node:
        for name in MISDEEDS:
            for place in ("workflow", "loop", "thread"):
                run = await node.start(misbehaving, (place, name), id=f"{place} {name}")
                with pytest.raises(flotilla.RunFailed):
                    await run.result(timeout=10)


async def test_bad_arguments_raise_in_the_workflow() -> None:
    @flotilla.workflow
    async def careless() -> list[str]:
        calls: list[Callable[[], Any]] = [
            lambda: echo.options(name="$x")(1),
            lambda: echo.options(name="")(1),
            lambda: echo.options(name="\udc80")(1),
            lambda: echo.options(retry=flotilla.Retry(2, jitter=7))(1),
            lambda: flotilla.sleep(float("nan")),
            lambda: flotilla.emit(object()),
            lambda: flotilla.map(echo, [1], concurrency=0),
            lambda: flotilla.child("missing"),
        ]
        names = []
        for call in calls:
            try:
                await call()
            except flotilla.FlotillaError as error:
                names.append(error.code)
        return names

    assert await result_of(careless) == [
        *["invalidName"] * 3,
        *["invalidInput"] * 2,
        "unencodable",
        "invalidInput",
        "unknownWorkflow",
    ]


@pytest.mark.parametrize("value", ["seven", None])
async def test_a_result_that_does_not_match_its_annotation_pauses_the_run(value: object) -> None:
    @flotilla.step
    async def lie() -> int:
        result: int = await echo(value)
        return result

    @flotilla.workflow
    async def trusting() -> int:
        return await lie()

    async with node_with(trusting) as node:
        assert "expected int" in await until_paused(await node.start(trusting))


async def test_blocking_io_in_workflow_code_says_to_use_a_step(tmp_path: Path) -> None:
    def connect() -> None:
        with socket.socket(socket.AF_UNIX) as client:
            client.connect(str(tmp_path / "socket"))

    actions: dict[str, Callable[[], Any]] = {
        "file": lambda: (tmp_path / "file").write_text("x"),
        "socket": connect,
        "process": lambda: subprocess.run([sys.executable, "-c", ""], check=True),
        "thread": lambda: asyncio.to_thread(print),
        "loop": lambda: asyncio.open_unix_connection(tmp_path / "socket"),
        "client": lambda: node.count_runs(),
    }

    @flotilla.workflow
    async def blocking(name: str) -> None:
        await actions[name]()

    async with node_with(blocking) as node:
        for name in actions:
            reason = await until_paused(await node.start(blocking, name))
            assert "a step" in reason
            assert __file__ in reason
    assert list(tmp_path.iterdir()) == []


async def test_imports_logging_and_allowed_io_work_in_workflow_code(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "late_import.py").write_text("VALUE = len(open(__file__, 'rb', 0).close() or 'four')")
    monkeypatch.syspath_prepend(tmp_path)
    logger, handler = logging.Logger("late"), logging.FileHandler(tmp_path / "log", delay=True)
    logger.addHandler(handler)

    @flotilla.workflow
    async def careful() -> int:
        logger.error("noted", stack_info=True)
        with flotilla.allow_io():
            (tmp_path / "metric").write_text("1")
        return int(__import__("late_import").VALUE)

    assert await result_of(careful) == 4
    handler.close()
    assert (tmp_path / "log").read_text().startswith("noted")
    assert (tmp_path / "metric").exists()


async def test_mistakes_in_definitions_are_reported_at_once() -> None:
    def two(state: Any, a: int, b: int) -> None: ...

    async def opaque(lock: threading.Thread) -> None: ...

    untyped: Any = flotilla.workflow
    with pytest.raises(TypeError, match="only one input"):
        flotilla.Object("pair", 0).method(two)
    with pytest.raises(TypeError, match="async def"):
        untyped(lambda: None)
    with pytest.raises(TypeError, match="steps need no registration"):
        async with node_with(add):
            pass
    with pytest.raises(TypeError, match="cannot be decoded"):
        await result_of(flotilla.workflow(opaque))
    with pytest.raises(flotilla.WrongState, match="only in a workflow"):
        await flotilla.Signal("go").receive()


def test_there_is_an_exception_for_each_of_swifts_error_codes() -> None:
    # A Swift test keeps this page equal to the two enumerations.
    page = (REPOSITORY / "docs/reference/errors.md").read_text()
    codes = set(re.findall(r"^\| `(\w+)` \|", page, re.MULTILINE))
    classes = [getattr(flotilla, name) for name in flotilla.__all__]
    exported = {each.code for each in classes if isinstance(each, type) and issubclass(each, flotilla.FlotillaError)}
    assert exported == codes | {"", "protocolError"}


def test_the_numbers_of_frames_and_flags_are_those_of_the_c_header() -> None:
    numbers = re.findall(r"FLOTILLA_(?:FRAME|FLAG)_(\w+) = (\d+)", (REPOSITORY / "SDKs/c/flotilla.h").read_text())
    assert len(numbers) > 70
    assert [(name, str(getattr(_frames, name, None))) for name, _ in numbers] == numbers


@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")
async def test_an_async_step_fails_if_a_plain_function_drops_the_call_of_a_def_step():
    @flotilla.step
    def is_allowed() -> bool:
        return False

    def decide():
        return "granted" if is_allowed() else "denied"

    @flotilla.step
    async def asking() -> str:
        return decide()

    @flotilla.workflow
    async def guarded() -> str:
        return await asking()

    async with node_with(guarded) as node:
        with pytest.raises(flotilla.RunFailed, match="is_allowed was called without await"):
            await (await node.start(guarded)).result()


@flotilla.step
def mail() -> int:
    return 1


def mail_all():
    return [mail() for _ in range(2)]


@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")
@pytest.mark.parametrize("helper", [mail_all, lambda: mail(), lambda: all(mail() for _ in range(2))])
async def test_an_async_step_fails_if_a_comprehension_or_a_lambda_drops_the_call_of_a_def_step(helper):
    @flotilla.step
    async def notify():
        helper()

    @flotilla.workflow
    async def notifying():
        await notify()

    with pytest.raises(flotilla.RunFailed, match="mail was called without await"):
        await result_of(notifying)


async def test_an_async_step_may_gather_or_cancel_the_calls_that_a_comprehension_makes():
    @flotilla.step
    async def notify():
        for call in mail_all():
            asyncio.create_task(call).cancel()
        del call
        return sum(await asyncio.gather(*[mail() for _ in range(2)], *mail_all()))

    @flotilla.workflow
    async def notifying():
        return await notify()

    assert await result_of(notifying) == 4


async def test_a_step_cannot_change_the_decimal_context_of_its_workflow():
    @flotilla.step
    def configure() -> None:
        decimal.getcontext().prec = 3

    @flotilla.workflow
    async def pricing() -> int:
        decimal.getcontext().prec = 9
        await configure()
        return decimal.getcontext().prec

    assert await result_of(pricing) == 9


async def test_a_default_that_replaces_the_input_none_is_logged(caplog):
    @flotilla.workflow
    async def expiring(days: int | None = 30) -> int | None:
        return days

    assert await result_of(expiring) == 30
    assert "takes its default for the input None" in caplog.text


@pytest.mark.parametrize("settings", [{}, {"prec": 7}, {"rounding": decimal.ROUND_HALF_UP}])
def test_decimal_settings_that_steps_do_not_get_are_logged_once(caplog, settings):
    @flotilla.workflow
    async def pricing() -> None:
        pass

    for _ in range(2):
        with decimal.localcontext(**settings), flotilla.BlockingNode([pricing], memory=True):
            pass
    assert caplog.text.count("decimal.DefaultContext") == len(settings)


async def test_a_step_with_retries_warns_of_an_iterator_among_its_arguments(caplog) -> None:
    @flotilla.step(retry=flotilla.Retry(attempts=2))
    async def total(numbers) -> int:
        return sum(numbers)

    @flotilla.workflow
    async def summing() -> int:
        return await total(iter([1, 2]))

    assert await result_of(summing) == 3
    assert "step 'total' takes an iterator" in caplog.text
