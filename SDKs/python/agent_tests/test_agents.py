"""The shared module."""

import asyncio
import dataclasses
import enum
import subprocess
import types
from datetime import date
from decimal import Decimal
from pathlib import Path
from typing import Any

import httpx
import pydantic
import pytest
from pydantic import BaseModel, SecretStr

import flotilla
from flotilla.agents import Text, _errors, answer, approval, events, is_transient, retry_after, text_writer
from flotilla.agents._calls import Options, record
from flotilla.agents._context import own_context
from shops import events_of, replayed_in_reverse, result_of, started

pytestmark = pytest.mark.flotilla


def failure(**members: object) -> Exception:
    outer = RuntimeError()
    outer.__cause__ = type("Failure", (Exception,), members)()
    return outer


@pytest.mark.parametrize(
    ("value", "seconds"),
    [("2", 2), ("Fri, 01 Jan 2100 00:00:00 GMT", 3600), ("soon", None), ("-1", None), ("nan", None)],
)
def test_retry_after_takes_seconds_or_a_date(value: str, seconds: float | None) -> None:
    assert retry_after(failure(headers={"Retry-After": value})) == seconds


def test_a_spent_quota_and_a_mistake_are_not_transient() -> None:
    assert is_transient(ExceptionGroup("", [failure(status_code=401), ConnectionError()]))
    assert not is_transient(ExceptionGroup("", [failure(status_code=429, code="insufficient_quota"), TypeError()]))


async def test_tokens_are_batched() -> None:
    @flotilla.step
    async def speak(text: str) -> None:
        async with text_writer() as write:
            for letter in text:
                write(letter)

    async with started(speak, "x" * 9_000) as run:
        assert await events_of(run) == [Text("x" * 8_000), Text("x" * 1_000)]


async def test_a_timeout_denies_an_approval() -> None:
    async def ask(name: str) -> bool:
        return bool(await approval(name, timeout=60))

    assert await result_of(ask, "refund") is False


def test_blocking_code_answers_once_by_a_known_id() -> None:
    @flotilla.workflow
    async def ask() -> list[bool]:
        return [bool(await approval("refund")), await flotilla.Signal("end", bool).receive()]

    with flotilla.BlockingNode([ask], memory=True) as node:
        run = node.start(ask)
        id = next(run.stream(events)).value.id
        with pytest.raises(flotilla.NotFound):
            answer(run, "other", True)
        with pytest.raises(TypeError):
            answer(run, id, "no")
        answer(run, id, False)
        with pytest.raises(flotilla.AlreadyCompleted):
            answer(run, id, True)
        run.signal("end", True)
        assert run.result(timeout=30) == [False, True]


@dataclasses.dataclass
class Booking:
    days: list[date]
    client: object
    note: Any = None


@pytest.mark.parametrize("size", [1, 100_000])
async def test_a_failed_call_keeps_its_changes_and_its_class(size: int) -> None:
    async def book(_: str) -> Any:
        booking = Booking(days := [], object())

        async def body() -> None:
            booking = own_context.get()
            booking.days.append(date(2030, 1, 2))
            booking.note = "x" * size
            raise TypeError("late")

        with pytest.raises(TypeError, match="late"):
            await record("book", body, Options(), context=booking)
        return [days[0].year, len(booking.note)]

    assert await result_of(book) == [2030, size]


async def test_a_change_that_a_replay_cannot_restore_is_refused() -> None:
    booking = Booking([], object())

    async def body() -> None:
        own_context.get().note = SecretStr("masked in JSON")

    with pytest.raises(flotilla.RunFailed, match="cannot restore"):
        await result_of(lambda _: record("book", body, Options(), context=booking))


class Line(BaseModel):
    count: int


@dataclasses.dataclass
class Cart:
    lines: list[Line]


@dataclasses.dataclass
class Customer:
    cart: Cart
    notes: list[str]


async def test_an_alias_follows_an_object_that_is_changed_moved_or_replaced() -> None:
    async def shop(_: str) -> Any:
        customer = Customer(cart := Cart([first := Line(count=1), second := Line(count=2)]), notes := ["old"])

        async def body() -> None:
            customer = own_context.get()
            del customer.cart.lines[0]
            customer.cart.lines[0].count += 5
            customer.notes = ["new"]

        await record("edit", body, Options(), context=customer)
        return [len(cart.lines), first.count, second.count, *notes, *customer.notes]

    assert await result_of(shop) == [1, 1, 7, "old", "new"]


async def test_parallel_calls_may_change_different_items_of_a_list() -> None:
    async def shop(_: str) -> Any:
        cart = Cart([first := Line(count=1), Line(count=2)])

        async def edit(index: int) -> None:
            own_context.get().lines[index].count += 10
            own_context.get().lines.append(Line(count=0))

        await asyncio.gather(*(record("edit", lambda n=n: edit(n), Options(), n, cart) for n in (0, 1)))
        return [first.count, *(each.count for each in cart.lines)]

    assert await result_of(shop) == [11, 11, 12, 0, 0]


async def test_a_replay_in_another_order_gives_each_approval_its_answer(caplog: pytest.LogCaptureFixture) -> None:
    async def ask(order: str) -> bool:
        return bool(await approval("refund", order))

    assert await replayed_in_reverse(ask, "denied", "granted") == {"denied": False, "granted": True}
    # The engine warns of the other order.
    caplog.clear()


async def test_an_error_of_the_system_keeps_its_file_names() -> None:
    async def body() -> None:
        raise FileNotFoundError(2, "Missing", "a", None, "b")

    async def move(_: str) -> Any:
        try:
            await record("move", body, Options())
        except FileNotFoundError as error:
            return [error.filename, str(error)]

    assert await result_of(move) == ["a", "[Errno 2] Missing: 'a' -> 'b'"]


async def test_the_text_of_a_long_error_says_that_it_is_cut() -> None:
    async def body() -> None:
        raise ValueError("x" * 5_000)

    async def ask(_: str) -> str:
        with pytest.raises(ValueError, match="x") as caught:
            await record("read", body, Options())
        return str(caught.value)

    assert await result_of(ask) == "x" * 4_000 + "... (1000 more characters)"


@pytest.mark.parametrize("count", [25, 1_000])
async def test_a_validation_error_keeps_its_inputs_and_counts_the_problems_that_do_not_fit(count: int) -> None:
    async def body() -> None:
        pydantic.TypeAdapter(list[int]).validate_python(["many"] * count)

    async def ask(_: str) -> list[Any]:
        with pytest.raises(pydantic.ValidationError) as caught:
            await record("read", body, Options())
        return [(each["input"], each["msg"]) for each in caught.value.errors()]

    problems = await result_of(ask)
    kept = [given for given, _ in problems if given == "many"]
    rest = [[None, f"{count - len(kept)} more errors are left out"]] if count > 25 else []
    assert problems[len(kept) :] == rest
    assert len(kept) >= 25


def test_a_validation_error_does_not_record_the_object_that_lacks_a_field() -> None:
    with pytest.raises(pydantic.ValidationError) as caught:
        pydantic.create_model("Login", user=str, password=pydantic.SecretStr)(password="hunter2")
    assert "hunter2" not in str(_errors.CallFailed(caught.value, {}, "").raised)


def test_a_restored_http_error_has_the_body_of_its_response() -> None:
    with pytest.raises(httpx.HTTPStatusError) as caught:
        httpx.Response(409, json={"code": "locked"}, request=httpx.Request("GET", "http://shop")).raise_for_status()
    response = _errors.restore(_errors.CallFailed(caught.value, {}, "").raised).response
    assert (response.status_code, response.text, response.json()) == (409, '{"code":"locked"}', {"code": "locked"})


def test_a_large_group_keeps_a_member_of_each_class_and_counts_the_omitted_ones() -> None:
    group = ExceptionGroup("failed", [*map(ValueError, range(12)), KeyError("last")])
    restored = _errors.restore(_errors.CallFailed(group, {}, "").raised)
    assert [each.args[0] for each in restored.exceptions] == [*range(9), "last"]
    assert restored.message == "failed (3 more errors are left out)"


class Overdrawn(Exception):
    def __init__(self, left: Decimal) -> None:
        self.left = left

    def __str__(self) -> str:
        return f"only {self.left} left"


class Refused(Exception):
    def __init__(self, request: object) -> None:
        self.request = request

    def __str__(self) -> str:
        return f"invalid {self.request.method}"


@pytest.mark.parametrize(
    "problem",
    [
        UnicodeDecodeError("utf-8", b"\xff", 0, 1, "invalid"),
        Refused(types.SimpleNamespace(method="GET")),
        KeyError(2**70 + 1),
        subprocess.CalledProcessError(1, ["sh", Path("pay.sh")]),
        Overdrawn(Decimal("12.50")),
    ],
)
async def test_an_error_keeps_its_class_and_a_text_that_needs_a_lost_member(problem: Exception) -> None:
    async def body() -> None:
        raise problem

    async def ask(_: str) -> str:
        with pytest.raises(type(problem)) as caught:
            await record("read", body, Options())
        return str(caught.value)

    assert str(problem) in await result_of(ask)


class Reason(enum.IntEnum):
    FUNDS = 51


@pytest.mark.parametrize(
    "value", [Reason.FUNDS, b"\xffno", Decimal("12.50"), date(2030, 1, 2), Path("a"), (1, "a"), {1}]
)
async def test_an_error_keeps_the_types_of_its_attributes_and_arguments(value: object) -> None:
    async def body() -> None:
        raise Overdrawn(value)

    async def ask(_: str) -> str:
        with pytest.raises(Overdrawn) as caught:
            await record("read", body, Options())
        return repr([caught.value.left, *caught.value.args])

    assert await result_of(ask) == repr([value, value])


@pytest.mark.parametrize("count", [3, 40])
async def test_an_error_with_many_long_texts_keeps_its_class(count: int) -> None:
    async def body() -> None:
        vars(problem := LookupError("😀" * 5_000)).update({f"text{n}": "😀" * 5_000 for n in range(count)}, code=7)
        raise problem

    async def ask(_: str) -> int:
        with pytest.raises(LookupError, match=r"😀\.\.\. \(\d+ more characters") as caught:
            await record("read", body, Options())
        return caught.value.code

    assert await result_of(ask) == 7


async def test_an_approval_keeps_its_arguments_beside_a_number_that_the_engine_refuses() -> None:
    async with started(lambda _: approval("pay", {"order": "A", "cents": 2**70}), replays=False) as run:
        (request,) = await events_of(run, flotilla.agents.ApprovalRequest, 1)
    assert request.arguments == {"order": "A", "cents": str(2**70)}


def test_a_restored_http_error_has_as_much_of_its_url_as_its_text_shows() -> None:
    request = httpx.Request("GET", "http://ann:SESAME@shop:81/hooks/SESAME")
    recorded = _errors.CallFailed(httpx.ConnectError("refused", request=request), {}, "").raised
    assert vars(_errors.restore(recorded).request) == {"method": "GET", "url": "http://shop:81"}
    assert "SESAME" not in str(recorded)
    with pytest.raises(httpx.HTTPStatusError) as caught:
        httpx.Response(404, request=httpx.Request("GET", "http://shop/orders/1")).raise_for_status()
    assert _errors.restore(_errors.CallFailed(caught.value, {}, "").raised).request.url == "http://shop/orders/1"
