"""A value comes back equal, or there is an error."""

import asyncio
import collections
import dataclasses
import enum
import itertools
import os
import random
from collections import UserDict
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from pathlib import Path
from typing import Annotated, Any, Generic, Literal, NamedTuple, NewType, TypedDict, TypeVar
from uuid import UUID
from zoneinfo import ZoneInfo

import hypothesis
import pydantic
import pytest
import typing_extensions
from django.utils.datastructures import CaseInsensitiveMapping, MultiValueDict
from hypothesis import strategies as st

import flotilla
from flotilla._codec import Codec
from flotilla._decoding import convert, decoder, parse
from support import node_with, result_of

pytestmark = pytest.mark.flotilla
T = TypeVar("T")


@dataclass
class Approved:
    by: str


@dataclass
class Denied:
    by: str


@dataclass
class Countersigned(Approved):
    second: str


@dataclass
class Page(Generic[T]):
    items: list[T]


@dataclass
class Approvals(Page[Approved]):
    pass


@dataclass
class Price:
    cents: int

    def __post_init__(self):
        self.cents *= 100


@dataclass(eq=False)
class Unequal:
    name: str


@dataclass
class Mail:
    body: bytes
    approval: Approved = dataclasses.field(compare=False)


class Invoice(typing_extensions.TypedDict):
    total: typing_extensions.ReadOnly[Decimal]


class Plan(enum.Enum):
    FREE = "free"


class Message(TypedDict):
    role: str


class Left(NamedTuple):
    x: int


class Right(NamedTuple):
    x: int


class Paid(pydantic.BaseModel):
    receipt: str | None = None


class Failed(pydantic.BaseModel):
    error: str


class Cat(pydantic.BaseModel):
    kind: Literal["cat"] = "cat"


class Dog(pydantic.BaseModel):
    kind: Literal["dog"] = "dog"


class Outgoing(pydantic.BaseModel):
    cents: int = pydantic.Field(default=0, serialization_alias="amountCents")


class Incoming(pydantic.BaseModel):
    cents: int = pydantic.Field(default=0, validation_alias="amount")


class Hidden(pydantic.BaseModel):
    token: str = pydantic.Field(default="", exclude=True)


class Login(pydantic.BaseModel):
    password: pydantic.SecretStr


class OpenLogin(Login):
    @pydantic.field_serializer("password", when_used="json")
    def reveal(self, password):
        return password.get_secret_value()


class Patch(pydantic.BaseModel):
    name: str | None = None
    email: str | None = None
    phone: str | None = None


@pydantic.dataclasses.dataclass
class Account:
    user_id: int = pydantic.Field(default=0, alias="userId")


def returning(hint, value, received):
    """Returns a workflow that adds the result of a step to a list."""

    def produce():
        return value

    produce.__annotations__ = {"return": hint}
    step = flotilla.step(produce)

    @flotilla.workflow
    async def carry() -> None:
        received.append(await step())

    return carry


@pytest.mark.parametrize(
    ("hint", "value"),
    [
        (Paid | Failed, Failed(error="no funds")),
        (list[Annotated[Cat | Dog, pydantic.Field(discriminator="kind")]], [Dog(), Cat()]),
        (Outgoing, Outgoing(cents=500)),
        (Incoming, Incoming(amount=500)),
        (Account, Account(userId=7)),
        (OpenLogin, OpenLogin(password="made-up")),
        (pydantic.AnyUrl, pydantic.AnyUrl("https://shop.example/a")),
        (Approvals, Approvals([Approved("ann")])),
        (collections.Counter[int], collections.Counter([404, 404])),
        (Plan | str, Plan.FREE),
        (Plan | str, "other"),
        (Invoice, {"total": Decimal("9.50")}),
        (Path | str, "text"),
        (Message, {"role": "assistant", "reasoning": "six sevens"}),
        (Any, {"z": 2.0, "a": [1e16, -0.0]}),
    ],
)
async def test_a_result_comes_back_as_it_was_returned(hint, value):
    received = []
    await result_of(returning(hint, value, received))
    assert [repr(each) for each in received] == [repr(value)] * 2


@pytest.mark.parametrize(
    ("hint", "value", "problem"),
    [
        (Approved | Denied, Denied("ann"), "Denied becomes Approved; give each class"),
        (list[Left | Right], [Right(1)], r"at \[0\]: Right becomes Left"),
        (Approved, Countersigned("ann", "bob"), "Countersigned becomes Approved; annotate"),
        (dict[str, UUID | str], {"id": UUID(int=1)}, "at id: UUID becomes str"),
        (list[str] | list[UUID], [UUID(int=1)], r"at \[0\]: UUID becomes str"),
        (dict[str | None, int], {None: 2}, "NoneType becomes str"),
        (dict, MultiValueDict({"a": [1, 2]}), "several values"),
        (Mail, Mail("test", Approved("ann")), "at body: str becomes bytes"),
        (dict[str, bytes], {"a": "test"}, "at a: str becomes bytes"),
        (bytes | None, "test", "str becomes bytes"),
        (NewType("Blob", bytes), "test", "str becomes bytes"),
        (bytearray, "test", "str becomes bytes"),
        (str, b"hi", "bytes becomes str"),
        (list[str], [b"hi"], r"at \[0\]: bytes becomes str"),
        (tuple[Approved, Any], (Approved(b"ann"), 1), "by: bytes becomes str"),
        (Price, Price(1), "at cents: .*__post_init__"),
        (Hidden, Hidden(token="t"), "at token: encoding omits it"),
        (Login, Login(password="made-up"), "password is a SecretStr"),
        (Any, {"login": Login(password="made-up")}, "login.password is a SecretStr"),
        (Any, {"scores": [1.0, float("nan")]}, r"at scores\[1\]: JSON has no nan"),
    ],
)
async def test_a_result_that_would_change_fails_its_step_and_names_the_field(hint, value, problem):
    received = []
    with pytest.raises(flotilla.RunFailed, match=problem) as raised:
        await result_of(returning(hint, value, received))
    assert not received
    assert "made-up" not in str(raised.value)


@pytest.mark.parametrize(
    ("hint", "value", "expected"),
    [
        (list[int], (1, 2), [1, 2]),
        (Approved, {"by": "ann", "other": 1}, Approved("ann")),
        (float, 3, 3.0),
        (None, Approved("ann"), None),
        (datetime, datetime(2030, 10, 27, 2, 30, fold=1, tzinfo=ZoneInfo("Europe/Berlin")), None),
    ],
)
def test_a_conversion_that_the_annotation_asks_for_is_not_refused(hint, value, expected):
    codec = Codec(hint)
    back = codec.decode(parse(codec.encode(value)))
    assert back.timestamp() == value.timestamp() if hint is datetime else back == expected


def test_a_class_without_equality_is_compared_by_its_fields():
    assert Codec(Unequal).check(Unequal("a")) == (b'{"name":"a"}', True)


def test_a_value_that_loses_its_type_for_lack_of_an_annotation_is_logged_once(caplog):
    codec = Codec(dict[str, Any], "the result of lookup")
    for _ in range(2):
        codec.encode({"at": date(2030, 1, 2)})
    assert caplog.messages == [
        "the result of lookup comes back changed at at: date becomes str; annotate it with its own type"
    ]


def test_declaring_a_step_whose_type_cannot_survive_logs_a_warning(caplog):
    @flotilla.step
    def review() -> list[Approved | Denied]: ...

    @flotilla.step
    def decide() -> list[Approved | Denied]:
        return []

    @flotilla.step
    def sign_in() -> Login:
        return Login(password="")

    @flotilla.step
    def adopt() -> Cat | Dog:
        return Cat()

    assert len(caplog.messages) == 2
    assert "decide has a union whose Approved and Denied look alike" in caplog.messages[0]
    assert "sign_in has a SecretStr" in caplog.messages[1]


async def test_inputs_and_messages_that_would_change_are_refused_before_they_are_sent():
    verdict = flotilla.Signal("verdict", Approved | Denied)

    @flotilla.workflow
    async def loan(first: Approved | Denied) -> None:
        await verdict.receive()

    async with node_with(loan) as node:
        with pytest.raises(flotilla.Unencodable, match="Denied becomes Approved"):
            await node.start(loan, Denied("ann"))
        run = await node.start(loan, Approved("ann"))
        with pytest.raises(flotilla.Unencodable, match="Denied becomes Approved"):
            await run.signal(verdict, Denied("ann"))
        assert await node.count_runs() == 1


async def test_the_fields_of_a_patch_stay_unset_through_an_input_and_a_step():
    @flotilla.step
    async def check(patch: Patch) -> Patch:
        return patch

    @flotilla.workflow
    async def apply(patch: Patch) -> dict[str, Any]:
        return (await check(patch)).model_dump(exclude_unset=True)

    assert await result_of(apply, Patch(name="ann", phone=None)) == {"name": "ann", "phone": None}


async def test_the_order_of_keys_survives_an_input_a_child_an_object_and_an_output():
    store = flotilla.Object("store", {"z": 1.0, "a": 2})

    @store.method
    def merge(state: flotilla.State[Any], more: Any) -> Any:
        return state.value | more

    @flotilla.workflow
    async def inner(value: Any) -> Any:
        return await flotilla.call(merge, "key", value)

    @flotilla.workflow
    async def outer(value: Any) -> Any:
        return await flotilla.child(inner, value)

    async with node_with(outer, inner, store) as node:
        run = await node.start(outer, {"y": 3.0, "b": 4}, id="run")
        assert repr(await run.result()) == "{'z': 1.0, 'a': 2, 'y': 3.0, 'b': 4}"
        assert (await node.start(outer, {"b": 4, "y": 3}, id="run")).id == "run"


def test_a_decimal_keeps_the_digits_of_a_number_from_another_language():
    decode = decoder(list[Decimal])
    assert str(decode(parse(b"[100.00,0.12345678901234567891]"))) == (
        "[Decimal('100.00'), Decimal('0.12345678901234567891')]"
    )


def test_a_timedelta_is_read_from_seconds_and_from_the_text_of_java():
    decode = decoder(timedelta)
    assert [decode(each).total_seconds() for each in (90.5, "PT1M30.5S", "PT-1M-1S", "-P1D")] == [
        90.5,
        90.5,
        -61,
        -86400,
    ]
    with pytest.raises(ValueError, match="expected timedelta"):
        decode("P1M")


async def test_a_converter_takes_a_class_whose_equality_is_no_boolean():
    class Vector:
        def __init__(self, items):
            self.items = items

        def __eq__(self, other):
            raise ValueError("ambiguous")

    with pytest.raises(TypeError, match=r"register a flotilla\.converter"):
        decoder(Vector)
    flotilla.converter(Vector, encode=lambda vector: vector.items, decode=Vector)
    received = []
    await result_of(returning(dict[str, Vector], {"a": Vector([1, 2])}, received))
    assert received[0]["a"].items == [1, 2]


def test_an_object_of_a_database_session_is_refused_with_the_advice_to_pass_its_id():
    class Customer:
        _sa_class_manager = None

    with pytest.raises(flotilla.Unencodable, match=r"at customer: .*Customer belongs to a database session"):
        Codec(Any).encode({"customer": Customer()})


Charge = enum.IntEnum("Charge", "CAPTURED PENDING")
Refund = enum.IntEnum("Refund", "ISSUED PENDING")
Size = enum.StrEnum("Size", {"SMALL": "s"})
Side = enum.StrEnum("Side", {"SOUTH": "s"})


class Markup(str):
    pass


class Entry(pydantic.BaseModel):
    status: Charge | Refund


class Labelled(Outgoing):
    label: Any


@pytest.mark.parametrize(
    ("hint", "value"),
    [
        (Charge | Refund, Refund.ISSUED),
        (Size | Side, Side.SOUTH),
        (Literal[Size.SMALL, Side.SOUTH], Side.SOUTH),
        (dict[Size | Side, int], {Side.SOUTH: 1}),
        (frozenset[Size | Side], frozenset([Side.SOUTH])),
        (tuple[Any, Page[Size | Side]], (Markup(), Page([Side.SOUTH]))),
        (Entry, Entry(status=Refund.ISSUED)),
    ],
)
def test_a_member_of_a_union_that_would_become_another_enums_member_is_refused(hint, value):
    with pytest.raises(flotilla.Unencodable, match=r"Refund becomes Charge|Side becomes Size"):
        Codec(hint).encode(value)


def test_declaring_a_union_of_enums_that_share_a_value_logs_a_warning(caplog):
    Codec(Size | Plan, "a choice")
    assert not caplog.text
    Codec(Size | Side, "a choice")
    assert "Size and Side look alike" in caplog.text


@pytest.mark.parametrize(
    ("hint", "value", "text"),
    [
        (Any, Size.SMALL, "Size becomes str"),
        (str, Markup("<b>"), "Markup becomes str"),
        (dict, {"a": [Size.SMALL]}, "at a[0]: Size becomes str"),
        (dict, {Size.SMALL: 1}, "at <key>: Size becomes str"),
        (int | Charge, Charge.CAPTURED, "Charge becomes int"),
        (Charge | Refund, Refund.PENDING, "Refund becomes Charge"),
        (Charge, Refund.ISSUED, "Refund becomes Charge"),
        (list[float] | list[int], [1], "int becomes float"),
        (dict[str, int], collections.Counter(a=1), "Counter becomes dict"),
        (set[int] | frozenset[int], frozenset([1]), "frozenset becomes set"),
        (tuple[int], Left(1), "Left becomes tuple"),
        (list[bytes], [bytearray(1)], "bytearray becomes bytes"),
        (Approved, Approved(Markup()), "at by: Markup becomes str"),
        (Labelled, Labelled(cents=5, label=Size.SMALL), "at label: Size becomes str"),
    ],
)
def test_an_equal_value_of_another_class_is_logged_and_its_json_stays_exact(hint, value, text, caplog):
    codec = Codec(hint, f"a {hint}")
    payload, is_exact = codec.check(value)
    assert (codec.decode(parse(payload)), is_exact) == (value, True)
    assert text in caplog.text


def test_a_plain_value_that_takes_its_annotated_class_is_not_logged(caplog):
    hint = tuple[float, Size, frozenset[int], Left, collections.Counter[str], int | str]
    Codec(hint, "a row").encode((1, "s", {1}, (1,), {"a": 1}, 1))
    assert not caplog.text


INTEGERS = st.integers(-(2**63), 2**63 - 1)
KEYS = [(str, st.text()), (int, INTEGERS), (UUID, st.uuids()), (date, st.dates()), (Plan, st.just(Plan.FREE))]
KEYS += [(kind, st.sampled_from(kind)) for kind in (Charge, Refund, Size, Side)]
# Their values are equal across classes.
TWINS = [(kind, st.just(kind(1))) for kind in (bool, int, float, Decimal, Charge, Refund)]
TWINS += [(kind, st.just(kind("s"))) for kind in (str, Size, Side)]
KEYS += [(a | b, one | other) for (a, one), (b, other) in itertools.pairwise(TWINS)]
LEAVES = [
    *TWINS,
    *KEYS,
    (bool, st.booleans()),
    (float, st.floats()),
    (bytes, st.binary()),
    (Decimal, st.decimals(allow_nan=False, allow_infinity=False)),
    (datetime, st.datetimes(timezones=st.none() | st.just(UTC))),
    (time, st.times()),
    (timedelta, st.timedeltas()),
]


def composites(kinds):
    """Each draw is an annotation with a strategy for its values."""

    def record(make, fields):
        hints = {f"f{index}": hint for index, (hint, _) in enumerate(fields)}
        kind = make(hints)
        return kind, st.builds(kind, **{name: values for name, (_, values) in zip(hints, fields, strict=True)})

    def model(hints):
        return pydantic.create_model("Model", **{name: (hint, ...) for name, hint in hints.items()})

    makers = [
        lambda hints: dataclasses.make_dataclass("Record", hints.items()),
        lambda hints: NamedTuple("Row", hints.items()),
    ]
    keys, leaves = st.sampled_from(KEYS), st.sampled_from(LEAVES)
    mappings = st.sampled_from([dict, collections.OrderedDict, collections.Counter, collections.defaultdict])

    def mapping(declared, actual):
        value = actual()
        value["a"] = 1
        # A bare mapping would read the other members of a union as plain JSON.
        return declared[str] if declared is collections.Counter else declared[str, int], st.just(value)

    return st.one_of(
        st.builds(mapping, mappings, mappings).map(lambda item: (item[0] | dict[str, int], item[1])),
        st.sampled_from([Markup, str, str | Markup]).map(lambda hint: (hint, st.builds(Markup, st.text()))),
        st.just((Page, st.builds(Page, st.lists(st.sampled_from([True, 1, 1.0, Charge.CAPTURED, Size.SMALL]))))),
        keys.map(lambda item: (set[item[0]] | frozenset[item[0]], st.frozensets(item[1], max_size=3))),
        kinds.map(lambda item: (list[item[0]], st.lists(item[1], max_size=3))),
        keys.map(lambda item: (frozenset[item[0]], st.frozensets(item[1], max_size=3))),
        st.builds(lambda a, b: (dict[a[0], b[0]], st.dictionaries(a[1], b[1], max_size=3)), keys, kinds),
        st.builds(lambda a, b: (tuple[a[0], b[0]], st.tuples(a[1], b[1])), kinds, kinds),
        st.builds(lambda a, b: (a[0] | b[0], a[1] | b[1]), kinds, kinds),
        kinds.map(lambda item: (item[0] | None, st.none() | item[1])),
        st.builds(record, st.sampled_from(makers), st.lists(kinds, min_size=1, max_size=3)),
        st.builds(record, st.just(model), st.lists(leaves, min_size=1, max_size=3)),
    )


def with_classes(value):
    """Returns a form whose `==` also compares classes and folds, at any depth."""
    if dataclasses.is_dataclass(value) or isinstance(value, pydantic.BaseModel):
        return type(value), with_classes(vars(value))
    if isinstance(value, dict | list | tuple):
        return type(value), tuple(map(with_classes, value.items() if isinstance(value, dict) else value))
    if isinstance(value, datetime) and value.tzinfo is None:
        return type(value), value, value.fold
    return type(value), frozenset(map(with_classes, value)) if isinstance(value, set | frozenset) else value


def test_a_generated_value_of_a_generated_type_keeps_its_classes_or_is_refused_or_logged(caplog):
    seed = int(os.environ.get("FLOTILLA_SEED") or random.randrange(2**32))
    print(f"FLOTILLA_SEED={seed}")
    outcomes = collections.Counter()

    @hypothesis.seed(seed)
    @hypothesis.settings(max_examples=400, database=None, deadline=None, suppress_health_check=hypothesis.HealthCheck)
    @hypothesis.given(st.recursive(st.sampled_from(LEAVES), composites, max_leaves=6), st.data())
    def check(kind, data):
        codec, value = Codec(kind[0], "a value"), data.draw(kind[1])
        flotilla._encoding.warn.cache_clear()
        caplog.clear()
        try:
            back = convert(codec.decode, parse(codec.encode(value, is_internal=True)))
        except (flotilla.Unencodable, ValueError):
            outcomes["refused"] += 1
        else:
            outcomes["equal"] += 1
            assert back == value
            assert (with_classes(back) != with_classes(value)) == ("comes back changed" in caplog.text)

    check()
    assert outcomes["equal"] > 3 * outcomes["refused"]


def test_a_union_does_not_ask_an_enum_for_values_that_it_lacks():
    class Tier(enum.Enum):
        FREE = "free"

        @classmethod
        def _missing_(cls, value):
            return cls.FREE

    assert decoder(Tier | None)(None) is None
    assert [decoder(Tier | str)(each) for each in ("free", "other")] == [Tier.FREE, "other"]


def test_a_private_attribute_that_json_lacks_is_logged_because_it_may_be_a_cache(caplog):
    class Cart(pydantic.BaseModel):
        _coupon: str = ""

    cart = Cart()
    cart._coupon = "half"
    assert Codec(Cart, "a cart").encode(cart) == b"{}"
    assert caplog.messages == ["a cart comes back changed at _coupon: it is not a field"]


class Timed(pydantic.BaseModel):
    _created: float = pydantic.PrivateAttr(default_factory=random.random)


@dataclass
class Event:
    when: datetime | date
    details: dict[str, Any]


@pytest.mark.parametrize(
    ("hint", "value", "written"),
    [
        (Timed, Timed(), b"{}"),
        (set[int], [1, 1], b"[1,1]"),
        (tuple[Cat, bytes] | str, (Cat(), b"ab"), b'[{"kind":"cat"},"YWI="]'),
        (
            Event,
            Event(datetime(2030, 1, 2), {"on": date(2030, 1, 3)}),
            b'{"when":"2030-01-02T00:00:00","details":{"on":"2030-01-03"}}',
        ),
    ],
)
def test_a_value_that_loses_nothing_unasked_is_not_refused(hint, value, written):
    assert Codec(hint).encode(value) == written


def test_an_output_keeps_its_alias_for_other_readers_and_comes_back_equal():
    codec, value = Codec(list[Outgoing]), [Outgoing(cents=5)]
    written = parse(codec.encode(value))
    assert (written[0]["amountCents"], codec.decode(written)) == (5, value)


def test_a_secret_is_refused_even_if_another_field_has_its_text():
    class Admin(Login):
        user: str

    @dataclass
    class Key:
        secret: pydantic.SecretStr = dataclasses.field(compare=False)

    for value in Admin(user="admin", password="admin"), Key(pydantic.SecretStr("made-up")):
        with pytest.raises(flotilla.Unencodable, match="is a SecretStr"):
            Codec(Any).encode(value)


def test_numbers_stay_plain_floats_in_a_program_with_decimals():
    decode = decoder(tuple[Decimal, Any, int | float, Message])
    _, loose, either, message = decode(parse(b'[1.50,{"a":[1.50]},2.00,{"role":"","cost":1.50}]'))
    assert {type(each) for each in (loose["a"][0], either, message["cost"])} == {float}


async def test_a_repeated_start_finds_a_run_whose_input_was_recorded_with_all_its_fields():
    @flotilla.workflow
    async def apply(patch: Patch) -> None:
        pass

    async with node_with(apply) as node:
        await node.start("apply", {"name": "ann", "email": None, "phone": None}, id="run")
        await node.start(apply, Patch(name="ann"), id="run")
        with pytest.raises(flotilla.Conflict):
            await node.start(apply, Patch(name="bob"), id="run")


@dataclass
class Basket:
    cents: int = dataclasses.field(default=0, compare=False)

    def __post_init__(self):
        self.cents, self.items = self.cents * 100, []


def test_a_change_that_equality_overlooks_is_refused_or_logged(caplog):
    filled, opening = Basket(), time(9, tzinfo=ZoneInfo("Europe/Berlin"))
    filled.items.append("tea")
    for hint, value in (Basket, Basket(1)), (time, opening), (bytes, "abcd"):
        with pytest.raises(flotilla.Unencodable, match="would not come back equal"):
            Codec(hint).encode(value)
    assert Codec(Basket, "a basket").encode(filled) == b'{"cents":0}'
    assert caplog.messages == ["a basket comes back changed at items: it is not a field"]


def test_a_scalar_that_a_dataclass_keeps_outside_its_fields_is_logged_if_it_is_lost(caplog):
    @dataclass
    class Report:
        def __post_init__(self):
            self.failed = 0

    codec, report = Codec(Report, "a report"), Report()
    codec.encode(report)
    assert not caplog.messages
    report.failed = 3
    codec.encode(report)
    assert caplog.messages == ["a report comes back changed at failed: it is not a field"]


def test_an_enum_with_values_that_json_lacks_comes_back():
    rate = enum.Enum("Rate", {"LOW": Decimal("0.07"), "RANGE": (1, 2)})
    codec = Codec(list[rate])
    assert codec.decode(parse(codec.encode(list(rate)))) == list(rate)


@dataclass
class Tree:
    children: list["Tree"]

    def __post_init__(self):
        for child in self.children:
            child.siblings = self.children


def test_links_that_a_dataclass_keeps_outside_its_fields_may_form_a_cycle(caplog):
    assert Codec(Tree, "a tree").encode(Tree([Tree([])])) == b'{"children":[{"children":[]}]}'
    assert not caplog.messages


async def test_a_result_whose_check_raises_fails_its_step(monkeypatch):
    monkeypatch.setattr(Codec, "_change", lambda *_: 1 / 0)
    with pytest.raises(flotilla.RunFailed, match="division by zero"):
        await asyncio.wait_for(result_of(returning(Approved, Approved("ann"), [])), 30)


def test_a_table_model_that_does_not_validate_json_keeps_the_types_of_its_fields():
    class Row(pydantic.BaseModel):
        """Like a table of SQLModel."""

        model_config = {"table": True}
        price: Decimal | None

        @classmethod
        def model_validate_json(cls, text):
            return cls.model_construct(**parse(text.encode()))

    assert decoder(list[Row])([{"price": "9.5"}]) == [Row(price=Decimal("9.5"))]


@pytest.mark.parametrize(("has_equality", "write"), [(False, lambda amount: amount), (False, str), (True, str)])
def test_a_converter_that_changes_the_type_of_a_field_is_refused(has_equality, write):
    money = dataclasses.make_dataclass("Money", ["amount"], eq=has_equality)
    flotilla.converter(money, encode=lambda each: write(each.amount), decode=money)
    with pytest.raises(flotilla.Unencodable, match="its converter does not restore it"):
        Codec(money).encode(money(Decimal("1.5")))
    flotilla.converter(money, encode=lambda each: write(each.amount), decode=lambda text: money(Decimal(text)))
    assert Codec(money).encode(money(Decimal("1.5"))) == b'"1.5"'


def test_a_converter_may_drop_a_cache_but_not_retype_a_nested_slot():
    class Prices:
        __slots__ = ("_amounts", "_total", "owner")

        def __init__(self, amounts, total=None):
            self._amounts, self._total, self.owner = amounts, total, self

    def write(prices):
        return [str(amount) for amount in prices._amounts]

    prices = Prices([Decimal("1.5")], total=Decimal("1.5"))
    flotilla.converter(Prices, encode=write, decode=Prices)
    with pytest.raises(flotilla.Unencodable, match="its converter does not restore it"):
        Codec(Prices).encode(prices)
    flotilla.converter(Prices, encode=write, decode=lambda texts: Prices([Decimal(text) for text in texts]))
    assert Codec(Prices).encode(prices) == b'["1.5"]'


@pytest.mark.parametrize(
    ("hint", "value"),
    [
        (float, 2**60 + 1),
        (dict[str, int], {1: 5}),
        (dict | dict[int, bool], {0: True}),
        (dict[str, Any], {"a": b"hi"}),
        (dict[str, list], {"a": [b"hi"]}),
        (tuple[str, Page], ("", Page([b"hi"]))),
        (Mail, Mail(b"", Countersigned("ann", "bob"))),
    ],
)
def test_a_rounded_int_untyped_bytes_and_an_uncompared_subclass_are_only_logged(hint, value, caplog):
    Codec(hint, f"a {hint}").encode(value)
    assert "comes back changed" in caplog.text


@pytest.mark.filterwarnings("ignore:Pydantic serializer")
def test_a_model_may_have_text_as_the_default_of_its_bytes():
    class Upload(pydantic.BaseModel):
        body: bytes = "none"

    assert Codec(Upload).encode(Upload()) == b'{"body":"none"}'


async def test_a_client_may_send_bytes_as_base64(caplog):
    attachment = flotilla.Signal("attachment", bytes)

    @flotilla.workflow
    async def send(mail: Mail) -> bytes:
        return mail.body + await attachment.receive()

    async with node_with(send) as node:
        run = await node.start(send, Mail("YQ==", Approved("ann")))
        await run.signal(attachment, "Yg==")
        assert await run.result() == b"ab"
    assert "at body: str becomes bytes" in caplog.text


@pytest.mark.parametrize("value", ["receipt", {"number": 1}, None])
async def test_a_result_that_is_annotated_as_none_is_logged_once(value, caplog):
    flotilla._encoding.warn.cache_clear()

    @flotilla.step
    async def charge() -> None:
        return value

    @flotilla.workflow
    async def pay() -> list[None]:
        return [await charge(), await charge()]

    assert await result_of(pay) == [None, None]
    assert caplog.text.count("charge is annotated as None") == (value is not None)


def test_a_mapping_that_ignores_case_is_logged(caplog):
    Codec(list[Mapping[str, str]]).encode([collections.ChainMap({"ETag": "1"})])
    assert not caplog.text
    Codec(list[Mapping[str, str]]).encode([CaseInsensitiveMapping({"ETag": "1"})])
    assert "CaseInsensitiveMapping comes back as a dict" in caplog.text


@pytest.mark.parametrize("method", ["getlist", "get_list", "getall"])
def test_a_mapping_with_several_values_for_a_key_is_refused(method):
    def query(*values):
        members = {method: lambda *_: values, "__eq__": lambda *_: False}
        return type("Query", (UserDict,), members)(a=values[0])

    assert Codec(dict[str, str]).encode(query("1")) == b'{"a":"1"}'
    with pytest.raises(flotilla.Unencodable, match="several values"):
        Codec(dict[str, str]).encode(query("1", "2"))


@pytest.mark.parametrize("day", [date(2026, 1, 1), "2026-01-01"])
def test_an_undeclared_member_of_a_typed_dict_that_loses_its_type_is_logged(day, caplog):
    class Row(TypedDict):
        day: date

    flotilla._encoding.warn.cache_clear()
    Codec(Row, "the row").encode({"day": day, "seen": datetime(2026, 1, 1)})
    assert "at seen: datetime becomes str" in caplog.text


def test_a_converter_decodes_its_member_of_a_union_and_pydantic_chooses_among_the_others():
    class Money(pydantic.BaseModel):
        kind: Literal["money"] = "money"
        cents: int

    class Voucher(pydantic.BaseModel):
        kind: Literal["voucher"] = "voucher"

    class Gift(Voucher):
        sender: str

    flotilla.converter(Money, encode=lambda money: money.cents, decode=lambda cents: Money(cents=cents))
    tagged = Annotated[Money | Voucher, pydantic.Field(discriminator="kind")]
    for hint, values in [
        (Voucher | Money | Gift | None, [Money(cents=5), Voucher(), Gift(sender="ann"), None]),
        (list[Money] | Voucher, [[Money(cents=5)], Voucher()]),
        (tagged, [Money(cents=5), Voucher()]),
    ]:
        assert [decoder(hint)(parse(Codec(hint).encode(value))) for value in values] == values


def test_the_longest_timedelta_comes_back() -> None:
    codec = flotilla._codec.Codec(timedelta)
    assert codec.decode(float(codec.encode(timedelta.max))) == timedelta.max


def test_a_datetime_that_is_read_as_a_date_is_named_as_the_cause():
    with pytest.raises(ValueError, match="expected date, found a datetime; annotate it as datetime"):
        decoder(date)("2026-01-02T03:04:05")


@pytest.mark.parametrize(("hint", "key"), [(tuple[int, int], (1, 2)), (int | None, None)])
async def test_a_key_that_its_model_cannot_read_is_refused(hint, key):
    grid = pydantic.create_model("Grid", cells=(dict[hint, int], ...))
    value = [grid(cells={key: 3})]
    with pytest.raises(flotilla.Unencodable, match=r"cells.*use a string"):
        Codec(list[grid]).encode(value, is_internal=True)
    with pytest.raises(flotilla.RunFailed, match="use a string"):
        await result_of(returning(list[grid], value, []))
