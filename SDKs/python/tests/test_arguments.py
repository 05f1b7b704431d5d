"""Workflows, updates and queries with several arguments, and methods as steps."""

import threading
from dataclasses import dataclass
from decimal import Decimal

import pydantic
import pytest

import flotilla
from support import node_with, result_of, until, until_waiting

pytestmark = pytest.mark.flotilla

go = flotilla.Signal("go", None)


@flotilla.workflow
async def transfer(id: str, amount: Decimal, /, *, version: int = 7) -> str:
    return f"{id} {amount!r} {version}"


async def test_arguments_are_stored_by_name_and_do_not_clash_with_settings() -> None:
    async with node_with(transfer) as node:
        run = await node.start(transfer.bind("ann", Decimal("1.50"), version=3), id="t")
        assert (run.id, await run.result()) == ("t", "ann Decimal('1.50') 3")
        assert (await run.describe())["input"] == {"id": "ann", "amount": "1.50", "version": 3}
        assert await (await node.start("transfer", {"id": "bob", "amount": 2})).result() == "bob Decimal('2') 7"
        with pytest.raises(flotilla.RunFailed, match="amount"):
            await (await node.start("transfer", {"id": "bob"})).result()
        with pytest.raises(TypeError, match="bind"):
            await node.start(transfer, "ann")
    with pytest.raises(TypeError, match="amount"):
        transfer.bind("ann")
    with pytest.raises(TypeError, match="register the workflow itself"):
        flotilla.Node([transfer.bind("ann", Decimal(1))])


async def test_schedules_children_and_the_next_execution_take_arguments(simulate) -> None:
    @flotilla.workflow
    async def repeat(who: str, times: int) -> list[str]:
        if times:
            await flotilla.continue_as_new(repeat.bind(who + "!", times=times - 1))
        return [await flotilla.child(transfer.bind(who, Decimal(1))), await transfer(who, Decimal(2), version=0)]

    async with simulate([repeat, transfer], nodes=1) as sim:
        await sim.set_schedule("daily", repeat.bind("ann", 2), every=86_400)
        await sim.control_schedule("daily", "trigger")
        fired = await until(lambda: anext(sim.list_runs(workflow=repeat, status="completed"), None))
        assert await sim.get_run(fired["id"]).result() == ["ann!! Decimal('1') 7", "ann!! Decimal('2') 0"]


async def test_one_input_stays_bare_unless_a_further_argument_is_given() -> None:
    @flotilla.workflow
    async def repeat(text: str, times: int = 1, thread: threading.Thread | None = None) -> str:
        return text * times

    @flotilla.workflow
    async def loose(row: dict, is_admin: bool = False) -> bool:
        return is_admin

    @flotilla.workflow
    async def keywords(*, limit: int = 1) -> int:
        return limit

    async with node_with(repeat, loose, keywords) as node:
        runs = [await node.start(*each) for each in [(repeat, "a"), (repeat.bind(text="a"),), (repeat.bind("a", 2),)]]
        assert [await run.result() for run in runs] == ["a", "a", "aa"]
        assert [(await run.describe())["input"] for run in runs] == ["a", "a", {"text": "a", "times": 2}]
        assert [await (await node.start(each)).result() for each in (keywords, keywords.bind(limit=2))] == [1, 2]
        assert not await (await node.start(loose, {"row": {}, "is_admin": True})).result()
        with pytest.raises(TypeError, match="cannot be given 'is_admin'"):
            await node.start(loose.bind({}, True))
        with pytest.raises(TypeError, match="cannot be decoded"):
            await node.start(repeat.bind("a", thread=None))
        with pytest.raises(TypeError, match="bind"):
            await node.start(repeat, {"text": "a", "times": 2})


async def test_an_open_run_keeps_its_defaults_and_gets_those_of_new_parameters(tmp_path) -> None:
    async def old(a: int, b: int, c: int = 3) -> None:
        await go.receive()

    async def new(b: int, a: int = 0, c: int = 30, d: int = 4) -> list[int]:
        await go.receive()
        return [a, b, c, d]

    first, second = (flotilla.workflow(each, name="sum", strict=True) for each in (old, new))
    async with flotilla.Node([first], data=tmp_path) as node:
        await until_waiting(await node.start(first.bind(1, 2), id="open"))
    async with flotilla.Node([second], data=tmp_path) as node:
        run = await node.start(second.bind(a=1, b=2), id="open", signal=(go, None))
        assert await run.result(timeout=60) == [1, 2, 3, 4]


class Patch(pydantic.BaseModel):
    name: str | None = None
    size: int = 1


@dataclass
class Pet:
    name: str


class Dog(Pet):
    pass


async def test_each_argument_follows_the_rules_for_values() -> None:
    missing = object()

    @flotilla.workflow
    async def edit(pet: Pet, patch: Patch, seen: list[str] = [], mark=missing) -> tuple[list[str], bool]:  # noqa: B006
        seen += [pet.name, *patch.model_fields_set]
        return seen, mark is missing

    async with node_with(edit) as node:
        for _ in range(2):
            assert await (await node.start(edit.bind(Pet("rex"), Patch(name="x")))).result() == (["rex", "name"], True)
        with pytest.raises(flotilla.Unencodable, match="Dog becomes Pet"):
            await node.start(edit.bind(Dog("rex"), Patch()))


async def test_declared_updates_and_queries_take_keywords_and_defaults(simulate) -> None:
    @flotilla.Update.declare
    def rename(pet: Pet, *, id: str = "!") -> Pet: ...

    @flotilla.Query.declare
    def area(width: int = 2, height: int = 3) -> int: ...

    @flotilla.workflow
    async def shop() -> None:
        with pytest.raises(TypeError, match="arguments of rename"):
            rename.handle(lambda pet: pet)
        area.answer(lambda width, height: width * height)
        request = await rename.receive()
        await request.reply(request.input.pet)
        rename.handle(lambda pet, id: Pet(pet.name + id))
        await go.receive()

    async with simulate([shop], nodes=1) as sim:
        run = await sim.start(shop)
        assert await run.update(rename.bind(Pet("a"))) == Pet("a")
        assert await run.update(rename.bind(Pet("a"), id="?"), id="u") == Pet("a?")
        assert await run.update("rename", {"pet": {"name": "b"}}) == {"name": "b!"}
        assert [await run.query(each) for each in (area, "area", area.bind(height=5))] == [6, 6, 10]


async def test_class_and_static_methods_are_steps_with_either_order_of_decorators() -> None:
    class Base:
        @flotilla.step
        @classmethod
        async def a(cls, text: str) -> str:
            return cls.__name__ + text

        @classmethod
        @flotilla.step
        def b(cls, text: str) -> str:
            return cls.__name__ + text

        @flotilla.step
        @staticmethod
        async def c(text: str) -> str:
            return text

        @staticmethod
        @flotilla.step
        def d(text: str) -> str:
            return text

    class Shop(Base):
        pass

    @flotilla.workflow
    async def methods() -> list[str]:
        return [await getattr(owner, name)(name) for owner in (Shop, Shop()) for name in "abcd"]

    assert await result_of(methods) == ["Shopa", "Shopb", "c", "d"] * 2


async def test_an_input_without_bind_sets_no_keyword_parameter() -> None:
    @flotilla.workflow
    async def greet(*, name: str = "guest") -> str:
        return name

    async with node_with(greet) as node:
        for input in ({"name": "root"}, Pet("root")):
            assert await (await node.start(greet, input)).result() == "guest"


async def test_a_bound_none_never_becomes_the_default() -> None:
    @flotilla.workflow
    async def page(limit: int | None = 10, offset: int = 0) -> int | None:
        return limit

    @flotilla.workflow
    async def single(limit: int | None = 10) -> None: ...

    @flotilla.workflow
    async def loose(limit=10, offset=0) -> None: ...

    async with node_with(page, single, loose) as node:
        assert [await (await node.start(each)).result() for each in (page.bind(None), page.bind())] == [None, 10]
        for each in (single, loose):
            with pytest.raises(TypeError, match="default for None"):
                await node.start(each.bind(None))


@pytest.mark.parametrize("role", ["handler", "validator", "query"])
async def test_a_declared_name_at_another_position_is_refused(role: str) -> None:
    def move(src: str, dst: str, *, a: int = 0, b: int = 0) -> None:
        raise NotImplementedError

    update, query = flotilla.Update.declare(move), flotilla.Query.declare(move)
    register = {
        "handler": update.handle,
        "validator": lambda f: update.handle(move, validator=f),
        "query": query.answer,
    }

    @flotilla.workflow
    async def mover() -> list[str]:
        errors = []
        for function in (lambda dst, src, a, b: None, lambda dst, *rest, **named: None, lambda _, dst, b, a: None):
            try:
                register[role](function)
            except TypeError as error:
                errors.append(str(error).rpartition(": ")[2])
        return errors

    assert await result_of(mover) == ["'dst' is out of place in the declared order (src, dst)"] * 2
