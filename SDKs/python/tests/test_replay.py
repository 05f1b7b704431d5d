"""A run continues correctly in a replay, or pauses and says why."""

import asyncio
import contextlib
import json
import logging
import zoneinfo
from dataclasses import dataclass, make_dataclass
from pathlib import Path
from typing import Any

import pytest

import flotilla
from flotilla import _frames
from flotilla.testing import ReplayMismatch, replay, simulation
from support import echo, node_with, python, result_of, until_paused, until_waiting

pytestmark = pytest.mark.flotilla


def read_file() -> None:
    Path(__file__).read_text()


READ_PLACE = f"{__file__}:{read_file.__code__.co_firstlineno + 1}"


def refusals(caplog: pytest.LogCaptureFixture) -> list[str]:
    records = [each for each in caplog.records if each.name == "flotilla" and each.levelno == logging.WARNING]
    return [each.getMessage() for each in records if "cannot use files" in each.getMessage()]


@pytest.mark.parametrize("source", ["step", "retried step", "child"])
async def test_a_registered_error_that_no_longer_decodes_stops_a_replay(source: str) -> None:
    def declare(*fields: tuple[str, type]) -> Any:
        return flotilla.error(make_dataclass("SoldOut", fields, bases=(Exception,)))

    old, proceed = declare(("item", str)), flotilla.Signal("proceed")

    @flotilla.step(retry=flotilla.Retry(1) if source == "retried step" else None)
    async def reserve() -> None:
        raise old("lamp")

    @flotilla.workflow
    async def reserving() -> None:
        raise old("lamp")

    @flotilla.workflow
    async def buying() -> str:
        try:
            await (flotilla.child(reserving) if source == "child" else reserve())
        except Exception as error:
            await proceed.receive()
            return str(getattr(error, "cause", error).item)
        return "reserved"

    async with node_with(buying, reserving) as node:
        run = await node.start(buying)
        await run.signal(proceed, None)
        assert await run.result() == "lamp"
        declare(("item", str), ("shop", int))
        with pytest.raises(ReplayMismatch, match=r"does not decode: .*SoldOut.*shop"):
            await replay([buying], await run.history())
        declare(("item", str))
        await replay([buying], await run.history())


async def test_a_run_that_an_error_has_paused_continues_when_the_class_fits_again() -> None:
    def declare(kind: type) -> Any:
        return flotilla.error(make_dataclass("Late", [("days", kind)], bases=(Exception,)))

    old, late = declare(int), declare(str)

    @flotilla.step
    async def deliver() -> None:
        raise old(3)

    @flotilla.workflow
    async def delivering() -> int:
        try:
            await deliver()
        except late as error:
            return int(error.days)
        return 0

    async with node_with(delivering) as node:
        run = await node.start(delivering)
        assert "the error of 'deliver' does not decode" in await until_paused(run)
        late = declare(int)
        await run.resume()
        assert await run.result() == 3


@pytest.mark.parametrize("source", ["child", "checkpoint", "object"])
async def test_other_recorded_values_that_do_not_decode_pause_the_run(source: str) -> None:
    box = flotilla.Object("box", "text")

    @box.method
    def read(state: flotilla.State[str]) -> str:
        return state.value

    @flotilla.workflow
    async def texting() -> str:
        return "text"

    @flotilla.workflow
    async def counting() -> None:
        with contextlib.suppress(Exception):
            if source == "child":
                await flotilla.child("texting", returns=int)
            elif source == "object":
                await flotilla.call("box.read", "key", returns=int)
            else:
                await flotilla.checkpoint("count", "text")
                await flotilla.latest("count", int)

    async with node_with(counting, texting, box) as node:
        assert "expected int" in await until_paused(await node.start(counting))


@pytest.mark.parametrize("path", ["saga", "wrapped", "group", "other task"])
async def test_a_refusal_pauses_the_run_before_any_undo_step(path: str, caplog: pytest.LogCaptureFixture) -> None:
    undone, is_fixed = [], False

    @flotilla.step
    async def undo() -> None:
        undone.append(True)

    async def read() -> None:
        if not is_fixed:
            read_file()

    async def hold(entered: asyncio.Event) -> None:
        async with flotilla.compensating() as saga:
            saga.undo(undo)
            entered.set()
            await flotilla.condition(lambda: is_fixed)

    @flotilla.workflow
    async def reading() -> None:
        if path == "other task":
            holder = asyncio.create_task(hold(entered := asyncio.Event()))
            await entered.wait()
            await read()
            return await holder
        async with flotilla.compensating() as saga:
            saga.undo(undo)
            if path == "group":
                async with asyncio.TaskGroup() as group:
                    group.create_task(read())
            try:
                await read()
            except RuntimeError as error:
                if path == "wrapped":
                    raise LookupError("no settings") from error
                raise

    async with node_with(reading) as node:
        run = await node.start(reading)
        reason = await until_paused(run)
        assert READ_PLACE in reason
        assert "cannot use files" in reason
        is_fixed = True
        await run.resume()
        await run.result()
    assert undone == []
    assert refusals(caplog) == []


async def test_a_caught_refusal_is_logged_once_for_each_place(caplog: pytest.LogCaptureFixture) -> None:
    @flotilla.workflow
    async def ignoring() -> None:
        for number in range(3):
            with contextlib.suppress(Exception):
                read_file()
            await echo(number)
        with contextlib.suppress(Exception):
            Path(__file__).read_bytes()

    async with node_with(ignoring) as node:
        await (await node.start(ignoring, id="quiet")).result()
    first, second = refusals(caplog)
    assert READ_PLACE in first
    assert "quiet" in first
    assert READ_PLACE not in second


@pytest.mark.skipif("Asia/Tokyo" not in zoneinfo.available_timezones(), reason="needs a time zone database")
def test_a_cold_process_may_load_time_zones_and_mime_tables(tmp_path: Path) -> None:
    (tmp_path / "mime.types").write_text("text/x-fleet fleet\n")
    program = """
        import mimetypes, zoneinfo, flotilla
        mimetypes.knownfiles[:] = ["mime.types"]

        @flotilla.workflow
        async def looking_up() -> list:
            found = []
            for look in (
                lambda: zoneinfo.ZoneInfo("Asia/Tokyo").key,
                lambda: mimetypes.guess_type("a.fleet")[0],
                lambda: mimetypes.read_mime_types("mime.types"),
            ):
                try:
                    found.append(look())
                except flotilla.WorkflowCodeError:
                    found.append("refused")
            return found

        with flotilla.BlockingNode([looking_up], memory=True) as node:
            print(*node.start(looking_up).result(timeout=20))
        """
    assert python(program, tmp_path).stdout == "Asia/Tokyo text/x-fleet refused\n"


async def test_a_set_of_gathers_has_the_same_order_in_every_execution() -> None:
    @flotilla.workflow
    async def gathering() -> list[int]:
        done, _ = await asyncio.wait([asyncio.gather(echo(number)) for number in range(12)])
        return [each.result()[0] for each in done]

    assert await result_of(gathering) == list(range(12))
    assert await asyncio.gather(echo(1), echo(2)) == [1, 2]


async def test_a_gather_does_not_change_the_hashes_that_released_histories_rely_on() -> None:
    @flotilla.workflow
    async def hashing() -> int:
        await asyncio.gather(echo(1))
        await (task := asyncio.create_task(echo(2)))
        return hash(task)

    assert await result_of(hashing) == 3


@pytest.mark.parametrize(
    ("ending", "status"),
    [("wrapped", "cancelled"), ("group", "cancelled"), ("unrelated", "failed"), ("mixed group", "failed")],
)
async def test_only_an_error_that_wraps_the_cancellation_ends_a_run_as_cancelled(ending: str, status: str) -> None:
    @flotilla.workflow
    async def wrapping() -> None:
        async with flotilla.compensating() as saga:
            saga.undo(echo, "undone")
            try:
                await asyncio.sleep(3_600)
            except flotilla.RunCancelled as error:
                inner = OSError("inner")
                inner.__cause__ = error
                if ending == "unrelated":
                    raise KeyError("cleanup")  # noqa: B904
                if ending == "wrapped":
                    raise LookupError("outer") from inner
                raise ExceptionGroup("all", [inner, error if ending == "group" else KeyError("cleanup")]) from None

    async with node_with(wrapping) as node:
        run = await node.start(wrapping)
        await until_waiting(run)
        await run.cancel()
        with pytest.raises(flotilla.FlotillaError):
            await run.result()
        assert (await run.describe())["status"] == status
        await replay([wrapping], await run.history())


async def test_an_error_that_wraps_the_cancellation_of_a_child_fails_the_parent() -> None:
    @flotilla.workflow
    async def sleeping() -> None:
        await asyncio.sleep(3_600)

    started = asyncio.Event()

    @flotilla.step
    async def announce() -> None:
        started.set()

    @flotilla.workflow
    async def parent() -> None:
        child = await flotilla.start_child(sleeping, id="child")
        await announce()
        try:
            await child.result()
        except flotilla.RunCancelled as error:
            raise LookupError("no child") from error

    async with node_with(parent, sleeping) as node:
        run = await node.start(parent)
        await started.wait()
        await node.get_run("child").cancel()
        with pytest.raises(flotilla.RunFailed, match="no child"):
            await run.result()


@pytest.mark.parametrize("depth", [0, 100])
async def test_an_error_in_a_replay_is_sent_with_its_stack(depth: int, monkeypatch: pytest.MonkeyPatch) -> None:
    thrown, pack = [], _frames.pack

    def spy(kind: int, *arguments: Any, **keywords: Any) -> bytes:
        if kind == _frames.THROW:
            thrown.append(json.loads(arguments[-1]))
        return pack(kind, *arguments, **keywords)

    def innermost() -> None:
        raise ValueError("wrong \ud800" + "!" * 50 * depth)

    def descend(left: int) -> None:
        if left % 2:
            return descend(left - 1)
        return descend(left - 1) if left else innermost()

    @flotilla.workflow
    async def failing(is_broken: bool) -> None:
        await echo(1)
        if is_broken or thrown:
            descend(depth)
        await echo(2)

    monkeypatch.setattr(_frames, "pack", spy)
    async with node_with(failing) as node:
        await (run := await node.start(failing, False)).result()
        with pytest.raises(flotilla.RunFailed):
            await (await node.start(failing, True)).result()
        with pytest.raises(ReplayMismatch):
            await replay([failing], await run.history())
    first, replayed = thrown
    stack = replayed.pop("stack")
    assert replayed == first
    assert len(stack) <= 2_000
    assert "in innermost" in stack
    assert "ValueError: wrong" in stack
    assert ("in failing" in stack) == (depth == 0)
    assert str(Path(flotilla.__file__).parent) not in stack


@dataclass
class Cart:
    total: int = 0

    @flotilla.step
    async def add(self) -> None:
        self.total += 1


class Ledger:
    def __init__(self, entries: list[int]) -> None:
        self.entries = entries
        self.connection: object = None

    @flotilla.step
    async def note(self) -> None:
        self.connection = self.connection or object()
        self.entries.append(1)


@flotilla.step
async def note_in(ledger: Ledger) -> None:
    ledger.entries.append(1)


@pytest.mark.parametrize(("holder", "state"), [("self", "Cart.total"), ("argument", "Ledger.entries")])
async def test_the_test_kit_finds_state_that_a_step_left_in_an_object(holder: str, state: str) -> None:
    @flotilla.workflow
    async def shopping() -> None:
        cart, ledger = Cart(), Ledger([])
        for _ in range(2):
            await (cart.add() if holder == "self" else note_in(ledger))

    with pytest.raises(ReplayMismatch, match=state):
        async with simulation([shopping]) as sim:
            await (await sim.start(shopping)).result()


async def test_the_test_kit_accepts_shared_objects_connections_and_state_that_the_workflow_sets() -> None:
    shared, entries = Cart(), [0]

    @flotilla.workflow
    async def shopping() -> None:
        ledger, own = Ledger(entries), Cart()
        for number in range(2):
            own.total = number * 10
            await shared.add()
            await ledger.note()
            await own.add()

    async with simulation([shopping]) as sim:
        await (await sim.start(shopping)).result()


@pytest.mark.parametrize("ending", ["refusal", "wrapped cancellation"])
async def test_a_run_that_failed_under_the_rules_of_an_earlier_release_still_replays(
    ending: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    @flotilla.workflow
    async def failing() -> None:
        try:
            await asyncio.sleep(3_600)
        except flotilla.RunCancelled as error:
            if ending == "refusal":
                read_file()
            raise LookupError from error

    with monkeypatch.context() as earlier:
        earlier.setattr("flotilla._refusals.behind", lambda _: None)
        earlier.setattr("flotilla._failures.wrapped_cancellation", lambda _: None)
        async with node_with(failing) as node:
            await until_waiting(run := await node.start(failing))
            await run.cancel()
            with pytest.raises(flotilla.RunFailed):
                await run.result()
            history = await run.history()
    await replay([failing], history)


async def test_an_error_during_a_replay_pauses_the_run_with_its_stack_until_that_is_accepted() -> None:
    is_broken, proceed = False, flotilla.Signal("proceed")

    @flotilla.workflow
    async def ordering() -> None:
        if is_broken:
            raise NameError("ammount")
        await proceed.receive()

    async with node_with(ordering) as node:
        run = await node.start(ordering)
        await until_waiting(run)
        await run.pause()
        is_broken = True
        await run.resume()
        await until_paused(run)
        reason = (await run.describe())["reason"]
        assert "NameError" in reason
        assert "in ordering" in reason
        await run.resume(accept=True)
        with pytest.raises(flotilla.RunFailed, match="ammount"):
            await run.result()


@pytest.mark.parametrize("replay_always", [False, True])
async def test_a_condition_returns_only_while_its_predicate_holds(replay_always: bool) -> None:
    @flotilla.workflow
    async def sharing() -> list[int]:
        items: list[int] = []

        async def take() -> int:
            await flotilla.condition(lambda: items)
            return items.pop()

        takers = [asyncio.create_task(take()) for _ in range(3)]
        for number in range(3):
            items.append(await echo(number))
            await flotilla.condition(lambda: not items, name="taken")
        return sorted(await asyncio.gather(*takers))

    assert await result_of(sharing, replay_always=replay_always) == [0, 1, 2]


async def test_a_recorded_condition_returns_in_a_replay_although_its_predicate_reads_what_a_step_left() -> None:
    @flotilla.workflow
    async def noting() -> None:
        await note_in(ledger := Ledger([]))
        await flotilla.condition(lambda: ledger.entries)
        await echo(1)

    await result_of(noting)
