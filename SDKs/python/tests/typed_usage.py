"""Code that only mypy checks. It reports an `ignore` that is not needed, so each one asserts an error."""

import contextlib
from collections.abc import Iterator
from typing import Generic, Self, TypeVar, assert_type

import flotilla
from flotilla.opentelemetry import tracing


@flotilla.workflow
async def transfer(source: str, cents: int, *, id: str = "") -> int:
    return cents


@flotilla.workflow(version=2)
async def repeat(text: str, times: int = 1) -> str:
    return text


@flotilla.workflow
async def greet(name: str) -> str:
    return name


@flotilla.workflow
async def nightly(*, limit: int = 1) -> None: ...


@flotilla.Update.declare
def add(item: str, count: int = 1) -> int:
    raise NotImplementedError


@flotilla.Query.declare
def price(item: str, count: int = 1) -> float:
    raise NotImplementedError


@contextlib.contextmanager
def tenant(call: flotilla.InterceptedCall) -> Iterator[None]:
    call.headers["tenant"] = "acme"
    yield


annotated: flotilla.Workflow[str, str] = repeat
alike = [repeat, greet]
chosen = greet
chosen = repeat
flotilla.Node(alike)
node = flotilla.Node([transfer, repeat, nightly], interceptors=[tenant, tracing])


async def clients() -> None:
    run = assert_type(await node.start(transfer.bind("a", 1, id="x"), id="y"), flotilla.Run[int])
    assert_type(await node.start(repeat, "a"), flotilla.Run[str])
    assert_type(await node.start(nightly), flotilla.Run[None])
    assert_type(await flotilla.child(repeat.bind("a", times=2)), str)
    assert_type(await flotilla.child(repeat.bind("a", times=2), cancel_with_caller=True), str)
    await flotilla.start_child("repeat", cancel_with_caller=True)  # type: ignore[call-overload]
    assert_type(await transfer("a", cents=1), int)
    assert_type(await run.update(add.bind("tea", count=2)), int)
    assert_type(await run.get_update(add, "u").result(), int)
    assert_type(await run.query(price.bind("tea")), float)
    assert_type(await run.checkpoint("stage", str), str)
    transfer.bind("a", "b")  # type: ignore[arg-type]
    repeat.bind("a", times="b")  # type: ignore[arg-type]
    nightly.bind(other=1)  # type: ignore[call-arg]
    add.bind(1)  # type: ignore[arg-type]
    await node.start(transfer)  # type: ignore[arg-type]
    await node.start(transfer, "a")  # type: ignore[misc]
    await node.start(repeat, 1)  # type: ignore[misc]


async def signals(run: flotilla.Run[int], blocking: flotilla.BlockingRun[int], number: flotilla.Signal[int]) -> None:
    close = flotilla.Signal("close", None)
    await run.signal(close)
    await close.send("id")
    blocking.signal(close)
    await run.signal(number)  # type: ignore[arg-type]
    await number.send("id")  # type: ignore[call-arg]
    blocking.signal(number)  # type: ignore[arg-type]


def handlers(number: flotilla.Signal[int], deposit: flotilla.Update[int, int]) -> None:
    @number.handle
    def note(value: int) -> None: ...

    @deposit.handle(validator=lambda cents: cents > 0)
    async def book(cents: int) -> int:
        return cents

    @add.handle
    async def put(item: str, count: int = 1) -> int:
        return count

    price.answer(lambda item, count=1: count * 1.5)
    deposit.handle(note)  # type: ignore[arg-type]
    add.handle(note)  # type: ignore[arg-type]


class Shop:
    @flotilla.step
    async def own(self, count: int) -> int:
        return count

    @flotilla.step
    @classmethod
    async def shared(cls, count: int) -> int:
        return count

    @classmethod
    @flotilla.step
    def shared_outside(cls, count: int) -> int:
        return count

    @flotilla.step(name="plain")
    @staticmethod
    def static(count: int) -> int:
        return count

    @staticmethod
    @flotilla.step
    async def static_outside() -> int:
        return 0


class Outlet(Shop):
    pass


T = TypeVar("T")


class Box(Generic[T]):
    @flotilla.step
    async def put(self, item: T, /) -> T:
        return item

    @flotilla.step
    async def resized(self, size: int) -> Self:
        return self


async def generic_methods(box: Box[str]) -> None:
    assert_type(await box.put("a"), str)
    await box.resized(1)


async def methods(shop: Outlet, saga: flotilla.Compensation) -> None:
    saga.undo(shop.own, 1)
    saga.undo(shop.own, "1")  # type: ignore[arg-type]
    assert_type((await flotilla.map(shop.own, [1])).values, list[int])
    assert_type(await shop.own.options(key=1)(1), int)
    assert_type(await Shop.own(shop, 1), int)
    assert_type(await shop.shared(1), int)
    assert_type(await Outlet.shared(1), int)
    assert_type(await Shop.shared_outside(1), int)
    assert_type(await shop.static(1), int)
    assert_type(await Shop.static(1), int)
    assert_type(await shop.static_outside(), int)
    await shop.own("1")  # type: ignore[arg-type]
    await Shop.shared("1")  # type: ignore[arg-type]
    await shop.static("1")  # type: ignore[arg-type]
