"""Containers in a context other than lists, dicts and sets. The workflow may hold each by another name."""

import asyncio
import collections
import dataclasses
import types
from typing import Any, NamedTuple

import pydantic
import pytest

import flotilla
from flotilla import _encoding
from flotilla.agents._aliases import Aliases
from flotilla.agents._bases import undone
from flotilla.agents._merges import Merge
from shops import SHOPS, result_of
from test_context import asker

pytestmark = pytest.mark.flotilla


@dataclasses.dataclass
class Ticket:
    is_done: bool = False


class Outcomes(NamedTuple):
    good: list[str]
    tickets: collections.deque[Ticket]


@dataclasses.dataclass
class Team:
    held: Any = None
    count: int = 0


@dataclasses.dataclass
class Desk:
    todo: collections.deque[int] = dataclasses.field(default_factory=collections.deque)
    outcomes: Outcomes | None = None
    team: Team | None = None


@pytest.mark.parametrize("name", SHOPS)
@pytest.mark.parametrize("is_parallel", [False, True])
async def test_agents_that_share_a_deque_take_each_item_once(name, is_parallel):
    async def act(desk, _):
        paid.append(desk.todo.pop())

    async def shop(_):
        todo = collections.deque([1, 2, 3])
        if is_parallel:
            await asyncio.gather(*(ask(Desk(todo)) for _ in range(3)))
        for _ in range(len(todo)):
            await ask(Desk(todo))
        return [*todo]

    ask, paid = asker(name, act, 1), []
    assert (await result_of(shop), paid) == ([], [3, 2, 1])


@pytest.mark.parametrize("is_typed", [False, True])
async def test_a_change_inside_a_named_tuple_or_a_deque_reaches_the_workflows_objects(is_typed):
    async def act(desk, _):
        outcomes = desk.outcomes or desk.team.held
        outcomes.good.append("a")
        outcomes.tickets[0].is_done = True

    async def shop(_):
        outcomes = Outcomes(good := [], tickets := collections.deque([ticket := Ticket()], 3))
        await ask(desk := Desk(outcomes=outcomes) if is_typed else Desk(team=Team(outcomes)))
        after = desk.outcomes or desk.team.held
        return [good, ticket.is_done, after.tickets is tickets, tickets.maxlen]

    ask = asker("pydantic-ai", act, 1)
    assert await result_of(shop) == [["a"], True, True, 3]


def test_two_appends_to_a_deque_merge():
    current = collections.deque([0, 2])
    plan = Merge(Aliases({"todo": current}), {}).plan(
        "todo", collections.deque([0]), current, collections.deque([0, 1])
    )
    assert plan() is current
    assert [*current] == [0, 2, 1]


@pytest.mark.parametrize("create", [collections.deque, bytearray, lambda: types.MappingProxyType({"a": 1})])
async def test_a_part_that_a_tool_has_not_changed_stays_the_same_object(create):
    async def act(desk, _):
        desk.team.count += 1

    async def shop(_):
        await ask(desk := Desk(team=Team(held := create())))
        return [desk.team.count, desk.team.held is held]

    ask = asker("pydantic-ai", act, 1)
    assert await result_of(shop) == [1, True]


class Refunds(collections.UserDict):
    def __setitem__(self, order, cents):
        self.data[order] = self.data.get(order, 0) + cents


@pytest.mark.parametrize("is_nested", [False, True])
@pytest.mark.parametrize("create", [Refunds, collections.ChainMap])
async def test_a_mapping_that_is_no_dict_is_shared_and_the_log_names_its_change(create, is_nested, caplog):
    async def act(context, _):
        getattr(context, "team", context).held["a"] = 5

    @flotilla.workflow
    async def shop() -> bool:
        team = Team(held := create())
        await ask(Desk(team=team) if is_nested else team)
        return team.held is held and held == {"a": 5}

    ask = asker("pydantic-ai", act, 1)
    _encoding.warn.cache_clear()
    async with flotilla.Node([shop], memory=True) as node:
        assert await (await node.start(shop)).result(timeout=30)
    assert "a replay will lack that" in caplog.text
    caplog.clear()


class Rows(list):
    pass


async def test_the_log_names_a_new_container_that_loses_its_class(caplog):
    async def act(team, _):
        team.held = Rows([1])

    async def shop(_):
        await ask(team := Team())
        return team.held

    ask = asker("pydantic-ai", act, 1)
    _encoding.warn.cache_clear()
    assert await result_of(shop) == [1]
    assert "a Rows becomes a list" in caplog.text
    caplog.clear()


async def test_the_log_names_a_member_that_has_changed_before_a_tools_next_attempt(caplog):
    async def act(team, _):
        if flotilla.current_step().attempt == 1:
            has_started.set()
            await has_moved.wait()
            raise ConnectionError

    @flotilla.step
    async def report() -> None:
        has_moved.set()

    @flotilla.workflow
    async def shop() -> None:
        team = Team("old")
        asking = asyncio.create_task(ask(team))
        team.held = await flotilla.Signal("move", str).receive()
        await report()
        await asking

    ask = asker("openai-agents", act, 1, retry=flotilla.Retry(attempts=2))
    has_started, has_moved = asyncio.Event(), asyncio.Event()
    _encoding.warn.cache_clear()
    async with asyncio.timeout(30), flotilla.Node([shop], memory=True) as node:
        run = await node.start(shop)
        await has_started.wait()
        await run.signal("move", "new")
        await run.result()
    assert "['held'] of an agent's context has changed since" in caplog.text
    caplog.clear()


class History(collections.deque):
    def __init__(self):
        super().__init__(maxlen=3)
        self.owner = "ann"


@dataclasses.dataclass(frozen=True)
class Seat:
    number: int


class Open(pydantic.BaseModel, extra="allow"):
    count: int = 0


def finish_first(team):
    (team.held.popleft() if isinstance(team.held, collections.deque) else team.held.pop(0)).is_done = True


def count(team):
    team.count += 1


@pytest.mark.parametrize(
    ("create", "change"),
    [
        (lambda: [Ticket(), Ticket()], finish_first),
        (lambda: collections.deque([Ticket(), Ticket()]), finish_first),
        (lambda: [bytearray(), bytearray()], lambda team: team.held.pop(0)),
        (lambda: [bytearray(), bytearray()], lambda team: team.held[0].extend(b"a")),
        (lambda: [bytearray(), bytearray()], lambda team: (count(team), team.held.__setitem__(0, bytearray()))),
        (lambda: [collections.ChainMap(), Outcomes([], collections.deque())], count),
        (lambda: {Seat(1)}, count),
        (lambda: [Open(first=[], second=[])], lambda team: team.held[0].first.append(1)),
        (lambda: [Open(first=[], second=[])], lambda team: setattr(team.held[0], "count", 1)),
    ],
)
async def test_the_workflows_other_names_for_the_parts_show_what_a_direct_call_would(create, change):
    def parts(held):
        return [*held, *(item for each in held for item in getattr(each, "model_extra", {}).values())]

    async def outcome(call):
        names = parts(held := create())
        await call(desk := Desk(team=Team(held)))
        places = [[each is name for name in names] for each in parts(desk.team.held)]
        return repr([desk, names, places])

    async def act(desk, _=0):
        change(desk.team)

    ask = asker("pydantic-ai", act, 1)
    assert await result_of(lambda _: outcome(ask)) == await outcome(act)


async def test_a_tool_reads_the_attributes_of_a_deques_subclass():
    async def act(team, _):
        team.count = len(team.held.owner)

    async def shop(_):
        await ask(team := Team(History()))
        return team.count

    ask = asker("pydantic-ai", act, 1)
    assert await result_of(shop) == 3


def test_an_undo_reaches_the_list_in_a_named_tuple():
    before, after, current = (Outcomes(names, collections.deque()) for names in ([], ["a"], ["a"]))
    assert undone("outcomes", before, after, current, []) is current
    assert current.good == []


class Money:
    def __init__(self, cents):
        self.cents = cents

    def __eq__(self, other):
        return vars(self) == vars(other)

    __hash__ = None


class Wallet(NamedTuple):
    money: Money


async def test_the_log_names_a_change_that_a_context_cannot_take_because_it_is_a_tuple(caplog):
    async def act(wallet, _):
        wallet.money.cents += 1

    async def shop(_):
        await ask(Wallet(Money(1)))

    flotilla.converter(Money, encode=lambda each: each.cents, decode=Money)
    ask = asker("pydantic-ai", act, 1)
    _encoding.warn.cache_clear()
    await result_of(shop)
    assert "is a tuple, so it lacks" in caplog.text
    caplog.clear()
