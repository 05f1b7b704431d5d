"""Errors keep their class."""

import asyncio
import copy
import enum
import json
import pickle
import subprocess
import threading
from dataclasses import dataclass, field
from datetime import timedelta
from decimal import Decimal

import pytest
from django.core.exceptions import ValidationError

import flotilla
from support import node_with, python, result_of

pytestmark = pytest.mark.flotilla


@flotilla.error
class BillingError(Exception):
    def __init__(self, amount: Decimal, response: object = None) -> None:
        super().__init__(amount, response)
        self.amount, self.response = amount, response


class CardExpired(BillingError):
    pass


@flotilla.error
class MissingReport(FileNotFoundError):
    pass


@flotilla.error
@dataclass
class Throttled(Exception):
    seconds: int
    connection: threading.Thread


async def caught(make):
    """Returns what a workflow catches from a step, in the first execution and in a replay."""
    errors = []

    @flotilla.step
    async def fail() -> None:
        raise make()

    @flotilla.workflow
    async def handle() -> None:
        try:
            await fail()
        except Exception as error:
            errors.append(error)

    await result_of(handle)
    assert len(errors) == 2
    return errors


async def test_a_subclass_keeps_its_class_and_its_annotated_attributes():
    for error in await caught(lambda: CardExpired(Decimal("1.50"))):
        assert (type(error), error.amount) == (CardExpired, Decimal("1.50"))


@pytest.mark.parametrize("response", [object(), "x" * 100_000], ids=["unencodable", "large"])
async def test_an_attribute_that_cannot_be_recorded_is_dropped_and_the_class_is_not(response):
    for error in await caught(lambda: BillingError(Decimal(2), response)):
        assert (type(error), error.amount, error.response) == (BillingError, 2, None)


async def test_a_dataclass_keeps_the_fields_that_can_be_encoded():
    for error in await caught(lambda: Throttled(3, threading.current_thread())):
        assert error == Throttled(3, None)


async def test_an_os_error_keeps_its_number_and_its_file():
    for error in await caught(lambda: MissingReport(2, "missing", "a.csv")):
        assert (error.errno, str(error)) == (2, "[Errno 2] missing: 'a.csv'")


async def test_a_registered_error_that_another_wraps_is_the_cause():
    def wrapped():
        error = RuntimeError("gave up")
        error.__cause__ = CardExpired(Decimal(1))
        return error

    for error in await caught(wrapped):
        assert (type(error), error.failure.type, type(error.cause)) == (
            flotilla.StepFailed,
            "RuntimeError",
            CardExpired,
        )


async def test_the_failure_of_a_task_has_its_own_type():
    @flotilla.workflow
    async def ask() -> str:
        try:
            await flotilla.task("look", queue="empty", queue_timeout=0.1, retry=flotilla.Retry(attempts=1))
        except flotilla.StepFailed as error:
            assert isinstance(error.cause, flotilla.TaskFailure)
            return error.cause.type
        return "found"

    async with node_with(ask) as node:
        assert await (await node.start(ask)).result() == "QueueTimeout"


async def test_the_timeout_of_the_last_attempt_is_the_cause():
    @flotilla.step(retry=flotilla.Retry(attempts=1, attempt_timeout=0.05))
    async def hang() -> None:
        await asyncio.Event().wait()

    @flotilla.workflow
    async def wait() -> str:
        try:
            await hang()
        except flotilla.StepFailed as error:
            return type(error.cause).__name__
        return "returned"

    async with node_with(wait) as node:
        assert await (await node.start(wait)).result() == "StepTimedOut"


@flotilla.error
@dataclass
class Overdrawn(Exception):
    cents: int

    def __post_init__(self):
        self.cents *= 100


class Frozen(Overdrawn):
    def __init__(self, code):
        super().__init__(1)
        self.code = code


async def test_a_constructor_that_would_change_an_error_is_not_called_again():
    @flotilla.step
    async def charge(is_frozen: bool) -> None:
        raise Frozen("F7") if is_frozen else Overdrawn(5)

    @flotilla.workflow
    async def pay() -> list[str]:
        errors = [*await asyncio.gather(charge(False), return_exceptions=True)]
        errors += await asyncio.gather(charge(True), return_exceptions=True)
        return [f"{type(error).__name__} {error.cents} {getattr(error, 'code', '')}" for error in errors]

    async with node_with(pay) as node:
        assert await (await node.start(pay)).result() == ["Overdrawn 500 ", "Frozen 100 F7"]


@flotilla.error
class Busy(Exception):
    def __init__(self, wait: timedelta):
        self.wait = wait // timedelta(milliseconds=1)


async def test_an_attribute_does_not_take_the_type_of_a_parameter_with_its_name():
    assert [error.wait for error in await caught(lambda: Busy(timedelta(seconds=2)))] == [2000, 2000]


@flotilla.error
@dataclass
class Refused(Exception):
    code: int


async def test_a_field_that_does_not_fit_its_annotation_comes_back_as_it_was():
    assert await caught(lambda: Refused(None)) == [Refused(None)] * 2


class Card:
    class Missing(BillingError):
        pass


class Invoice:
    class Missing(BillingError):
        pass


async def test_subclasses_with_one_name_are_told_apart():
    assert [type(error) for error in await caught(lambda: Card.Missing(1))] == [Card.Missing] * 2


@pytest.mark.parametrize("in_step", [True, False])
async def test_an_error_that_raises_for_unknown_attributes_fails_its_run(in_step):
    class ApiError(Exception):
        def __getattr__(self, name):
            raise KeyError(name)

    async def call() -> None:
        raise ApiError

    @flotilla.workflow
    async def fetch() -> None:
        await (flotilla.step(call) if in_step else call)()

    async with node_with(fetch) as node:
        with pytest.raises(flotilla.RunFailed, match="ApiError"):
            await (await node.start(fetch)).result(timeout=20)


async def test_a_cancellation_that_leaks_from_a_plain_step_is_its_failure():
    @flotilla.step
    def upload() -> None:
        raise asyncio.CancelledError

    @flotilla.workflow
    async def publish() -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(upload())

    with pytest.raises(flotilla.RunFailed, match="something other than Flotilla"):
        await result_of(publish)


@dataclass
class Temporary:
    code: int


@dataclass
class Permanent:
    code: int


@flotilla.error
@dataclass
class Bounced(Exception):
    reasons: list[Temporary | Permanent]


async def test_a_field_that_would_change_its_class_comes_back_as_json_with_a_warning(caplog):
    assert await caught(lambda: Bounced([Permanent(1)])) == [Bounced([{"code": 1}])] * 2
    assert "Bounced.reasons comes back as plain JSON" in caplog.text


async def test_a_dataclass_keeps_an_attribute_that_is_not_a_field():
    error = Refused(7)
    error.may_retry = True
    assert [(each.code, each.may_retry) for each in await caught(lambda: error)] == [(7, True)] * 2


async def test_arguments_that_lose_their_types_are_logged(caplog):
    @flotilla.error
    class Unpaid(Exception):
        pass

    await caught(lambda: Unpaid(Decimal(5)))
    assert "Unpaid.args comes back as plain JSON" in caplog.text


async def test_a_generator_exit_that_leaks_from_a_step_is_its_failure():
    assert [error.failure.type for error in await caught(GeneratorExit)] == ["GeneratorExit"] * 2


async def test_a_dataclass_with_an_added_attribute_keeps_what_its_constructor_builds(caplog):
    @flotilla.error
    @dataclass
    class Deferred(Exception):
        seconds: int

        def __post_init__(self):
            self.wait, self._code, self.serial = Decimal(self.seconds), 429, Decimal(next(serials))

    serials = iter(range(1000))
    error = Deferred(3)
    error.request = "r"
    restored = [(each.wait, each._code, type(each.serial), each.request) for each in await caught(lambda: error)]
    assert restored == [(Decimal(3), 429, Decimal, "r")] * 2
    assert "Deferred.serial" in caplog.text


async def test_a_decoding_error_keeps_its_bytes():
    @flotilla.error
    class Garbled(UnicodeDecodeError):
        pass

    restored = await caught(lambda: Garbled("utf-8", b"\xff", 0, 1, "invalid"))
    assert [each.object for each in restored] == [b"\xff"] * 2


@flotilla.error
@dataclass(kw_only=True)
class OverLimit(Exception):
    cents: int
    token: str = field(default="made-up", repr=False)


async def test_a_dataclass_that_is_built_with_keywords_has_its_visible_fields_as_its_message():
    @flotilla.workflow
    async def pay() -> None:
        raise OverLimit(cents=5)

    with pytest.raises(flotilla.RunFailed) as raised:
        await result_of(pay)
    assert raised.value.failure.message == "5"


@pytest.mark.parametrize(
    ("cause", "is_kept"),
    [(OverLimit(cents=5), False), (ValueError(threading.Lock()), False), (flotilla.TaskFailure("a", "b"), True)],
)
def test_every_error_can_be_pickled_whatever_its_cause(cause, is_kept):
    for kind in (each for each in flotilla.FlotillaError.__subclasses__() if each.__module__.startswith("flotilla")):
        error = kind("text")
        error.cause, error.failure = cause, flotilla.Failure("a", "b")
        back = pickle.loads(pickle.dumps(error))
        assert (type(back), str(back), back.failure) == (kind, "text", error.failure)
        assert repr(back.cause) == repr(cause if is_kept else None)
        assert copy.copy(error).cause is cause


@flotilla.error
class Rejected(Exception):
    def __init__(self, message):
        super().__init__(message)
        self.message = message


@flotilla.error
@dataclass
class Unreadable(Exception):
    reason: str


@pytest.mark.parametrize("kind", [MissingReport, Rejected, Unreadable])
@pytest.mark.parametrize(
    ("message", "start"),
    [("x" * 70_000, "xxx"), ("é" * 20_000, "ééé"), ("caf\udce9", "caf\\udce9")],
    ids=["long", "too long to repeat", "surrogate"],
)
async def test_a_message_that_cannot_be_recorded_is_cut_or_escaped(kind, message, start):
    for error in await caught(lambda: kind(message)):
        assert type(error) is kind
        assert str(error).startswith(start)
        assert getattr(error, "message", start).startswith(start)


async def test_the_attribute_behind_a_property_is_kept_and_other_losses_are_logged(caplog):
    @flotilla.error
    class Limited(Exception):
        def __init__(self):
            self._code, self._token, self.lock = 429, "made-up", threading.Lock()

        @property
        def code(self):
            return self._code

        @property
        def token(self):
            return "***" + self._token[-2:]

    assert [(each.code, hasattr(each, "_token")) for each in await caught(Limited)] == [(429, False)] * 2
    assert "Limited._token is private" in caplog.text
    assert "Limited.lock comes back as None" in caplog.text


async def test_the_attribute_behind_a_property_that_converts_it_is_kept():
    class Status(enum.Enum):
        REFUSED = "declined"

    @flotilla.error
    class Converted(Exception):
        def __init__(self):
            self._status, self._named = "declined", "REFUSED"

        @property
        def named(self):
            return Status[self._named]

        @property
        def status(self):
            return Status(self._status)

    assert [{each.status, each.named} for each in await caught(Converted)] == [{Status.REFUSED}] * 2


@flotilla.error
class InvalidForm(ValidationError):
    pass


@flotilla.error
class Reticent(Exception):
    def __init__(self, reason):
        self._reason = reason

    def __str__(self):
        return str(self._reason)


@pytest.mark.parametrize("kind", [InvalidForm, Reticent])
async def test_an_error_keeps_a_message_that_it_makes_from_a_lost_attribute(kind):
    errors = await caught(lambda: kind({"a": ["bad"]}))
    for error in errors + await caught(lambda: errors[0]):
        assert (type(error), str(error)) == (kind, "{'a': ['bad']}")
    assert str(kind({"b": ["worse"]})) == "{'b': ['worse']}"


@pytest.mark.parametrize("output", [b"\xffno", "ZXJy"])
async def test_the_bytes_of_an_error_need_no_annotation(output, caplog):
    @flotilla.error
    class ToolFailed(subprocess.CalledProcessError):
        pass

    for error in await caught(lambda: ToolFailed(2, ["tool"], output, output)):
        assert (error.stdout, error.stderr, error.args) == (output, output, (2, ["tool"], output, output))
    assert "plain JSON" not in caplog.text


@pytest.mark.parametrize("how", ["unchanged", "retried", "wrapped"])
async def test_a_step_passes_on_the_cause_of_a_run_that_it_has_waited_for(how):
    errors, expected = [], flotilla.RunFailed if how == "unchanged" else flotilla.StepFailed

    @flotilla.workflow
    async def bill() -> None:
        raise CardExpired(Decimal(3))

    @flotilla.step(retry=flotilla.Retry(attempts=1) if how == "retried" else None)
    async def wait() -> None:
        try:
            await (await node.start(bill)).result()
        except flotilla.RunFailed as error:
            if how == "wrapped":
                raise ValueError from error
            raise

    @flotilla.workflow
    async def order() -> None:
        try:
            await wait()
        except expected as error:
            errors.append(error)
            raise

    async with node_with(bill, order) as node:
        run = await node.start(order)
        with pytest.raises(flotilla.RunFailed) as failed:
            await run.result()
        await flotilla.testing.replay([order], await run.history())
    assert [(type(each.cause), each.cause.amount) for each in (*errors, failed.value)] == [(CardExpired, 3)] * 3


async def test_an_error_that_is_frozen_as_by_attrs_is_restored():
    @flotilla.error
    class Immutable(Exception):
        def __setattr__(self, name, value):
            if not name.startswith("__"):
                raise AttributeError(name)
            super().__setattr__(name, value)

    @flotilla.step
    def fail() -> None:
        raise Immutable(7)

    @flotilla.workflow
    async def job() -> int:
        try:
            await fail()
        except Immutable as error:
            return error.args[0]

    assert await asyncio.wait_for(result_of(job), 20) == 7


@flotilla.error
class Bare(Exception):
    pass


@flotilla.error
class Detailed(Exception):
    def __init__(self, details: dict, *others):
        super().__init__(details, *others)
        self.details = details


@flotilla.error
@dataclass
class Itemized(Exception):
    details: dict


class Markup(str):
    pass


def with_attributes(error, **attributes):
    for name, item in attributes.items():
        setattr(error, name, item)
    return error


@pytest.mark.parametrize(
    ("error", "text"),
    [
        (Bare("rows", list(range(20_000))), "Bare.args[1] comes back as None"),
        (Bare(float("nan")), "Bare.args[0] comes back as None"),
        (Bare({"a": object()}), "Bare.args[0] comes back as None"),
        (Bare(ValueError("inner")), "Bare.args[0] comes back as its message"),
        (Bare("x" * 70_000), "Bare.args is cut"),
        (Bare([1] * 20_000, [2] * 20_000), "Bare.args comes back empty"),
        (with_attributes(Bare(), html=Markup()), "Bare.html comes back as plain JSON"),
        (Detailed({}, Decimal(1)), "Detailed.args comes back as plain JSON"),
        (Detailed({"a": Decimal(1)}), "at a: Decimal becomes str"),
        (Itemized({"a": Decimal(1)}), "at details.a: Decimal becomes str"),
        (with_attributes(Unreadable("x" * 25_000), rows=[1] * 20_000), "Unreadable.rows comes back as None"),
    ],
    ids=lambda each: each if isinstance(each, str) else "",
)
async def test_whatever_an_error_loses_is_logged(error, text, caplog):
    flotilla._encoding.warn.cache_clear()
    await caught(lambda: error)
    assert text in caplog.text


async def test_an_argument_of_bytes_comes_back_without_a_warning(caplog):
    flotilla._encoding.warn.cache_clear()
    assert [each.args for each in await caught(lambda: Bare(b"abc"))] == [(b"abc",)] * 2
    assert "comes back" not in caplog.text


@pytest.mark.parametrize("registered", ["[ValueError]", "[Exception]", "[ValueError, pydantic.ValidationError]"])
def test_a_class_that_cannot_be_restored_comes_back_as_its_nearest_ancestor(registered, tmp_path):
    program = f"""
        import asyncio, flotilla.testing, pydantic
        for kind in {registered}:
            flotilla.error(kind)

        @flotilla.step
        def parse() -> int:
            return pydantic.TypeAdapter(int).validate_python("x")

        @flotilla.workflow(strict=True)
        async def load() -> None:
            try:
                await parse()
            except ValueError as error:
                assert "valid integer" in str(error)

        with flotilla.BlockingNode([load], memory=True) as node:
            run = node.start(load)
            run.result(timeout=20)
            asyncio.run(flotilla.testing.replay([load], run.history()))
        # The first execution of such an earlier record got StepFailed.
        earlier = dict(type="ValidationError", value={{"args": [], "$base": kind.__name__}})
        assert flotilla._error_classes.restore(earlier)[0] is None
    """
    ended = python(program, tmp_path)
    assert ended.returncode == 0, ended.stderr
    assert "ValidationError cannot be restored, and comes back as ValueError" in ended.stderr


@pytest.mark.parametrize("handling", ["bare", "from", "changed"])
@pytest.mark.parametrize("source", ["step", "retried", "child", "object", "map"])
async def test_a_parent_and_a_client_get_the_error_that_a_workflow_passes_on(source, handling, caplog):
    flotilla._encoding.warn.cache_clear()
    account, errors = flotilla.Object("account", 0), []

    def refuse(_: object = None) -> None:
        raise Refused(1)

    method = account.method(refuse)

    @flotilla.workflow
    async def inner() -> None:
        refuse()

    sources = {
        "step": flotilla.step(refuse),
        "retried": flotilla.step(refuse, retry=flotilla.Retry(attempts=1)),
        "child": lambda: flotilla.child(inner),
        "object": lambda: flotilla.call(method, "ann"),
        "map": lambda: flotilla.map(sources["step"], [1]),
    }

    @flotilla.workflow
    async def middle() -> None:
        try:
            (await sources[source]()).get()
        except Exception as error:
            if handling == "from":
                raise RuntimeError from error
            if handling == "changed":
                getattr(error, "cause", error).code = 2
            raise

    @flotilla.workflow
    async def parent() -> None:
        errors.extend(await asyncio.gather(flotilla.child(middle), return_exceptions=True))

    async with node_with(account, inner, middle, parent) as node:
        await (await node.start(parent)).result()
        run = await node.start(middle)
        errors += await asyncio.gather(run.result(), return_exceptions=True)
        await flotilla.testing.replay([middle], await run.history())
    is_kept = handling == "changed" and source in ("step", "map")
    assert [each.cause for each in errors] == [Refused(2 if is_kept else 1)] * 2
    assert ("is not recorded; raise" in caplog.text) == (handling == "changed" and not is_kept)


async def test_an_attribute_that_is_not_restored_gets_only_one_explanation(caplog):
    @flotilla.error
    class LibraryError(Exception):
        # aiohttp's types are None at run time, and httpx's property raises for None.
        def __init__(self, info: None) -> None:
            super().__init__()
            self.info, self._request = info, object()

        @property
        def request(self) -> object:
            if self._request is None:
                raise RuntimeError
            return self._request

    @flotilla.step
    async def fetch() -> None:
        raise LibraryError(("GET", "/"))

    @flotilla.workflow
    async def fetching() -> None:
        await fetch()

    async with node_with(fetching) as node:
        with pytest.raises(flotilla.RunFailed):
            await (await node.start(fetching)).result()
    assert [caplog.text.count(f"LibraryError.{name} ") for name in ("info", "_request")] == [1, 1]


class Stolen(Overdrawn):
    def __init__(self, message):
        super().__init__(4)
        Exception.__init__(self, message)


@flotilla.error
@dataclass
class Disputed(Exception):
    amount: Decimal
    evidence: str = ""


def reworded(error, *args):
    error.args = args
    return error


@pytest.mark.parametrize(
    "error",
    [Overdrawn(5), Stolen("card 7"), Disputed(Decimal(1), "a"), reworded(Disputed(Decimal(1)), "order 7", b"\xff")],
    ids=["changed field", "subclass", "plain", "assigned args"],
)
async def test_a_dataclass_keeps_its_message_and_arguments(error):
    assert [(each, str(each), each.args) for each in await caught(lambda: error)] == [
        (error, str(error), error.args)
    ] * 2


@pytest.mark.parametrize("size", [40_000, 59_000])
async def test_the_arguments_of_a_dataclass_do_not_displace_a_field(size, caplog):
    error = reworded(Disputed(Decimal(1), "e" * size), "m" * 30_000)
    assert await caught(lambda: error) == [error] * 2
    assert "Disputed.args" in caplog.text


@flotilla.error
@dataclass
class MaskedCard(Exception):
    card: str

    def __post_init__(self):
        self.card = self.card[-4:]

    def __str__(self):
        return f"card {self.card}"


async def test_an_argument_that_a_dataclass_hides_is_not_recorded():
    assert [each.args for each in await caught(lambda: MaskedCard("4111111111111234"))] == [("1234",)] * 2


@pytest.mark.parametrize("has_args", [True, False])
@pytest.mark.parametrize("message", ["declined", "", None])
async def test_a_private_attribute_is_kept_if_the_record_shows_it_anyway(message, has_args):
    @flotilla.error
    class CardError(Exception):
        def __init__(self):
            super().__init__(*[message][:has_args])
            self._message, self._key = message, "made-up"

        def __str__(self):
            return f"[req_1] {self._message or '<empty>'}"

        def __repr__(self):
            return f"CardError(message={self._message!r})"

    for error in await caught(CardError):
        assert (repr(error), str(error)) == (repr(CardError()), str(CardError()))
        assert not hasattr(error, "_key")


async def test_an_error_has_a_repr_without_the_attribute_that_its_own_needs():
    @flotilla.error
    class Unauthorized(Exception):
        def __init__(self):
            super().__init__("no")
            self._key = "made-up"

        def __repr__(self):
            return self._key

    assert [*map(repr, await caught(Unauthorized)), repr(Unauthorized())] == [*["Unauthorized('no')"] * 2, "made-up"]


def test_a_frozen_error_takes_a_context_and_notes():
    @flotilla.error
    @dataclass(frozen=True)
    class FrozenLimit(Exception):
        pass

    error = FrozenLimit()
    error.__context__ = cause = KeyError()
    error.add_note("note")
    assert (error.__context__, error.__notes__) == (cause, ["note"])


async def test_a_frozen_error_passes_through_a_context_manager():
    @flotilla.error
    @dataclass(frozen=True)
    class FrozenRefusal(Exception):
        item: str

    @flotilla.step
    def reserve() -> None:
        with flotilla.allow_io():
            raise FrozenRefusal("tea")

    @flotilla.workflow
    async def order() -> str:
        try:
            async with flotilla.timeout(600):
                await reserve()
        except FrozenRefusal as error:
            return error.item

    assert await result_of(order) == "tea"
    with pytest.raises(AttributeError):
        FrozenRefusal("tea").item = "coffee"


@pytest.mark.parametrize("message", ["order 41235 is declined", "." * 20_000 + "123"], ids=["by chance", "cut off"])
async def test_a_private_attribute_is_not_kept_if_the_recorded_message_does_not_show_it(message):
    @flotilla.error
    class WrongCode(Exception):
        def __init__(self):
            self._code = "123"

        def __str__(self):
            return message

    assert [hasattr(error, "_code") for error in await caught(WrongCode)] == [False, False]


@flotilla.error
class Unusual(Exception):
    def __init__(self, detail, code):
        self.detail, self.code = detail, code


@flotilla.error
@dataclass
class UnusualRecord(Exception):
    detail: object
    code: int


def nested(depth):
    return [nested(depth - 1)] if depth else 0


UNUSUAL = {
    "a power of two": 2**70,
    "a large integer": [2**70 + 1],
    "a huge integer": 10**400,
    "a surrogate": ["\ud800"],
    "colliding keys": {1: "a", "1": "b"},
    "equivalent keys": {"\u00e9": 1, "e\u0301": 2},
    "a huge decimal": Decimal("1e999"),
    **{f"{depth} levels": nested(depth) for depth in (125, 126, 127, 200)},
}


@pytest.mark.parametrize("kind", [Unusual, UnusualRecord])
@pytest.mark.parametrize("name", UNUSUAL)
async def test_an_attribute_that_the_engine_cannot_parse_does_not_cost_the_class(kind, name):
    @flotilla.step
    def fail() -> None:
        raise kind(UNUSUAL[name], 7)

    @flotilla.workflow
    async def catching() -> int:
        try:
            await fail()
        except kind as error:
            return error.code

    assert await result_of(catching) == 7


async def test_the_attributes_of_a_restored_error_can_be_dumped_as_json():
    @flotilla.error
    class Dumped(Exception):
        def __init__(self):
            self.reason = "no funds"

    @flotilla.step
    def charge() -> None:
        raise Dumped

    @flotilla.workflow
    async def pay() -> str:
        try:
            return await charge()
        except Dumped as error:
            return json.loads(json.dumps(vars(error)))["reason"]

    assert await result_of(pay) == "no funds"


async def test_an_attribute_takes_the_annotation_of_the_parameter_that_it_stores():
    @flotilla.error
    class TooDear(Exception):
        def __init__(self, p: Decimal):
            self.price = p

    assert [each.price for each in await caught(lambda: TooDear(Decimal("1.5")))] == [Decimal("1.5")] * 2
    assert flotilla._error_classes.restore({"type": "TooDear", "value": {"price": "1.5"}})[0].price == "1.5"
