"""The defaults of the parameters that a bare input leaves out."""

import dataclasses
import threading

import pydantic
import pytest

import flotilla
from support import node_with, redeploy, until, until_paused, until_waiting

pytestmark = pytest.mark.flotilla

go = flotilla.Signal("go", None)


@dataclasses.dataclass
class Options:
    size: int


@flotilla.step
async def echo(value: int) -> int:
    return value


async def held(value: int) -> int:
    await echo(value)
    await go.receive()
    return value


async def test_every_kind_of_start_keeps_its_defaults_after_a_deploy(tmp_path) -> None:
    def deploy(n: int) -> list[flotilla.Workflow]:
        async def keyword(*, c: int = n) -> int:
            return await held(c)

        async def positional(a: str = "a", b=len, c=n, /) -> int:
            return await held(c * b(a))

        async def literal(a: str = "a", c: Options = Options(n), d=[n]) -> int:  # noqa: B006, B008
            return await held(max(c.size, *d))

        async def continued(a: str = "", c: int = n) -> int:
            return await held(c) if a else await flotilla.continue_as_new("a")

        async def parent() -> int:
            await flotilla.start_child("keyword", id="child", when_parent_ends="abandon")
            return await held(1)

        return [flotilla.workflow(each, strict=True) for each in (keyword, positional, literal, continued, parent)]

    async with flotilla.Node(first := deploy(1), data=tmp_path) as node:
        await node.set_schedule("daily", first[0], every=86_400)
        await node.control_schedule("daily", "trigger")
        ids = [(await until(lambda: anext(node.list_runs(workflow="keyword"), None)))["id"]]
        ids += [(await node.start(each)).id for each in first] + ["child"]
        for id in ids:
            await until_waiting(node.get_run(id))
    async with flotilla.Node(deploy(2), data=tmp_path) as node:
        runs = [*map(node.get_run, ids), await node.get_run("child").fork("echo"), await node.start("keyword")]
        for run in runs:
            await run.signal(go, None)
        assert [await run.result(timeout=10) for run in runs] == [1] * 8 + [2]


async def test_a_parameter_is_recorded_when_added_and_may_be_removed(tmp_path) -> None:
    seen, passed = [], set()

    async def has_resumed() -> bool:
        return index in passed

    async def body(c: int | None) -> None:
        for index in range(4):
            passed.add(await held(index))
        seen.append(c)

    async def plain(a: str) -> None:
        await body(None)

    async def added(a: str, b: str = "b", c: int = 1) -> None:
        await body(c)

    async def changed(a: str, c: int = 2) -> None:
        await body(c)

    for index, function in enumerate((plain, added, plain, changed)):
        async with flotilla.Node([flotilla.workflow(function, name="f", strict=True)], data=tmp_path) as node:
            run = await node.start("f", "a", id="open")
            await run.signal(go, None)
            await (until(has_resumed) if index < 3 else run.result(timeout=10))
            assert (await run.describe())["input"] == "a"
    assert seen == [1]


async def test_shared_secret_and_unchanged_defaults_keep_their_identity(tmp_path) -> None:
    def deploy(n: int) -> flotilla.Workflow:
        log, lock, mark, key, same = [n], threading.Lock(), object(), pydantic.SecretStr(f"hidden{n}"), tuple("ab")
        ids = list(map(id, (log, lock, mark, key, same)))

        async def f(a: str, log: list[int] = log, lock=lock, mark=mark, key: pydantic.SecretStr = key, same=same):
            await go.receive()
            return list(map(id, (log, lock, mark, key, same))) == ids

        return flotilla.workflow(f, strict=True)

    async with flotilla.Node([deploy(1)], data=tmp_path) as node:
        await until_waiting(await node.start("f", "a", id="open"))
    async with flotilla.Node([deploy(2)], data=tmp_path) as node:
        assert await (await node.start("f", "a", id="open", signal=(go, None))).result(timeout=10)


async def test_an_update_without_an_input_keeps_its_default():
    def declared(default):
        def charge(cents: int = default) -> None: ...

        return flotilla.Update.declare(charge)

    updates = [declared(1)]

    @flotilla.workflow
    async def account() -> list[int]:
        charges = []
        updates[-1].handle(charges.append)
        await go.receive()
        return charges

    async with node_with(account) as node:
        run = await node.start(account)
        await run.update("charge")
        await redeploy(run, lambda: updates.append(declared(2)))
        await run.signal(go, None)
        assert await run.result() == [1]


async def test_only_a_literal_text_is_recorded(tmp_path) -> None:
    tokens = ["expired", "rotated"]

    async def old(a: str, currency="EUR", token=tokens[0]) -> None:
        await go.receive()

    async def new(a: str, currency="USD", token=tokens[1]) -> list[str]:
        await go.receive()
        return [currency, token]

    async with flotilla.Node([flotilla.workflow(old, name="f")], data=tmp_path) as node:
        await until_waiting(await node.start("f", "a", id="open"))
    async with flotilla.Node([flotilla.workflow(new, name="f")], data=tmp_path) as node:
        assert await (await node.start("f", "a", id="open", signal=(go, None))).result(timeout=10) == ["EUR", "rotated"]


async def test_an_argument_that_the_code_lacks_pauses_the_run_until_it_is_accepted() -> None:
    @flotilla.workflow
    async def pay(payee: str, cents: int) -> int:
        return await held(cents)

    async with node_with(pay) as node:
        run = await node.start("pay", {"payee": "ann", "cents": 5, "is_dry": True})
        assert "has no parameter 'is_dry'" in await until_paused(run)
        await run.resume(accept=True)
        await redeploy(run)
        await run.signal(go, None)
        assert await run.result() == 5


async def after_deploy(old, new, input, data):
    async with flotilla.Node([flotilla.workflow(old, name="f")], data=data) as node:
        await until_waiting(await node.start("f", input, id="open"))
    async with flotilla.Node([flotilla.workflow(new, name="f")], data=data) as node:
        return await (await node.start("f", input, id="open", signal=(go, None))).result(timeout=10)


async def test_a_nested_text_is_recorded_only_if_it_is_a_literal(tmp_path) -> None:
    def deploy(key: str, n: int):
        async def f(a: str, auth=("u", key), headers={"A": key}, keys={key: 1}, known={(key,)}, fee=("EUR", n)):  # noqa: B006
            await go.receive()
            return [auth[1], headers["A"], *keys, *min(known), fee[1]]

        return f

    assert await after_deploy(deploy("old", 1), deploy("new", 2), "a", tmp_path) == ["new"] * 4 + [1]


@pytest.mark.parametrize("input", ["a", {"a": "a"}])
@pytest.mark.parametrize("changed", [2, 1.0])
async def test_a_whole_default_of_a_float_stays_an_int(tmp_path, input, changed) -> None:
    def deploy(n: float):
        async def f(a: str, rate: float = n, rates: tuple[float, ...] = (n,)) -> str:
            await go.receive()
            return f"{rate} {rates}"

        return f

    assert await after_deploy(deploy(1), deploy(changed), input, tmp_path) == "1 (1,)"


async def test_an_unknown_argument_is_only_logged_if_the_function_takes_any_keyword(caplog) -> None:
    @flotilla.workflow(strict=True)
    async def lenient(payee: str, cents: int, **rest) -> int:
        return cents

    async with node_with(lenient) as node:
        assert await (await node.start("lenient", {"payee": "ann", "cents": 5, "memo": 1})).result(timeout=5) == 5
    assert "has no parameter 'memo'" in caplog.text


async def test_an_unknown_argument_rejects_only_an_update_that_is_new(caplog):
    def old(cents: int, is_dry: bool = False) -> None: ...
    def new(cents: int) -> None: ...

    declared = [old]

    @flotilla.workflow(strict=True)
    async def account() -> list[int]:
        charges = []
        flotilla.Update.declare(declared[-1], name="charge").handle(lambda cents, *_: charges.append(cents))
        await (await flotilla.Update.declare(new).receive()).reply(None)
        return charges

    async with node_with(account) as node:
        run = await node.start(account)
        await run.update("charge", {"cents": 1, "is_dry": False})
        await redeploy(run, lambda: declared.append(new))
        with pytest.raises(flotilla.Rejected, match="has no parameter 'is_dry'"):
            await run.update("charge", {"cents": 2, "is_dry": True})
        await run.update("new", {"cents": 3, "memo": 1})
        assert await run.result() == [1]
    assert "update 'new' has no parameter 'memo'" in caplog.text


async def test_only_a_signal_that_takes_none_needs_no_value():
    @flotilla.workflow
    async def sender(target: str) -> None:
        await go.send(target)

    async with node_with(sender, waiter := flotilla.workflow(held)) as node:
        first, second = await node.start(waiter, 1), await node.start(waiter, 2)
        with pytest.raises(flotilla.Unencodable):
            await first.signal(flotilla.Signal("count", int))
        await first.signal(go)
        await node.start(sender, second.id)
        assert (await first.result(), await second.result()) == (1, 2)


def test_a_blocking_signal_needs_no_value():
    with flotilla.BlockingNode([waiter := flotilla.workflow(held)], memory=True) as node:
        (run := node.start(waiter, 1)).signal(go)
        assert run.result() == 1


TOKEN = "secret"


@dataclasses.dataclass(frozen=True)
class Price:
    cents: int
    currency: str = "EUR"


@dataclasses.dataclass(frozen=True)
class Login(Price):
    token: str = TOKEN


class Fee(pydantic.BaseModel):
    cents: int
    currency: str = pydantic.Field(default="EUR")


async def test_keyword_names_and_literal_defaults_of_classes_are_recorded(tmp_path) -> None:
    def deploy(n: int):
        async def f(a: str, b=dict(k=n), c: Price = Price(n), d: Fee = Fee(cents=n), e: Login = Login(n)):  # noqa: B006, B008
            await go.receive()
            return [b["k"], c.cents, d.cents, e.cents]

        return f

    assert await after_deploy(deploy(1), deploy(2), "a", tmp_path) == [1, 1, 1, 2]
