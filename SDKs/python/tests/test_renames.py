"""Errors, checkpoints and progress whose classes are missing or renamed in a replay."""

import contextlib
from dataclasses import make_dataclass

import pytest

import flotilla
from flotilla import _error_classes
from support import node_with, redeploy, stock_node, until_paused
from test_workers import worker_with

pytestmark = pytest.mark.flotilla

proceed = flotilla.Signal("proceed")


def record(name, field, bases=()):
    return make_dataclass(name, [(field, int, 0)], bases=bases)


def test_an_error_whose_module_is_not_loaded_keeps_its_nearest_ancestor():
    base = flotilla.error(type("PaymentProblem", (Exception,), {}))
    recoverable = type("Recoverable", (base,), {})
    lazy = type("LazyDecline", (recoverable,), {})
    value = _error_classes.value_of(lazy("no"))
    lazy.__name__ = "Unloaded"
    assert type(_error_classes.restore({"type": "LazyDecline", "value": value})[0]) is recoverable


@pytest.mark.parametrize("change", ["class", "field", "checkpoint"])
async def test_a_rename_pauses_a_strict_run(change):
    kinds = {"error": flotilla.error(record("Short", "cents", (Exception,))), "saved": record("Saved", "offset")}

    def deploy():
        if change == "class":
            del _error_classes._by_name["Short"]
        elif change == "field":
            flotilla.error(record("Short", "missing", (Exception,)))
        else:
            kinds["saved"] = record("Saved", "cursor")

    @flotilla.step
    async def charge():
        raise kinds["error"](500)

    @flotilla.workflow(strict=True)
    async def paying():
        await flotilla.checkpoint("place", {"offset": 5})
        await flotilla.latest("place", kinds["saved"])
        with contextlib.suppress(Exception):
            await charge()
        await proceed.receive()

    async with node_with(paying) as node:
        await redeploy(run := await node.start(paying), deploy)
        assert {"class": "Short", "field": "cents", "checkpoint": "offset"}[change] in str(await until_paused(run))
        await run.resume(accept=True)
        await run.signal(proceed, None)
        await run.result(timeout=20)


def uploading(kinds):
    @flotilla.step(retry=flotilla.Retry(2, delay=0.001))
    def upload():
        if flotilla.current_step().last_progress(kinds[-1]) is None:
            flotilla.current_step().heartbeat({"offset": 5})
            raise ConnectionError

    @flotilla.workflow
    async def copying():
        await upload()

    return copying


async def test_a_renamed_field_of_progress_is_reported():
    async with node_with(copying := uploading([record("Progress", "cursor")])) as node:
        await (run := await node.start(copying)).result(timeout=20)
        assert "the progress of step" in str(await run.describe())


async def test_progress_that_does_not_decode_pauses_the_run_until_its_type_is_fixed():
    async with node_with(copying := uploading(kinds := [str])) as node:
        run = await node.start(copying)
        assert "expected str" in str(await until_paused(run))
        kinds.append(dict)
        await run.resume()
        await run.result(timeout=20)


@pytest.mark.parametrize("is_reordered", [True, False])
async def test_awakeables_of_one_name_pause_a_run_if_they_are_reordered_and_not_if_their_step_is_edited(is_reordered):
    people = ["ann", "bob"]

    @flotilla.step
    async def ask(person: str, token: str):
        pass

    @flotilla.workflow
    async def approving():
        for person in people:
            await ask(person, (await flotilla.awakeable("approval")).token)
        await proceed.receive()

    def deploy():
        people[:] = ["bob", "ann"] if is_reordered else ["Ann", "Bob"]

    async with node_with(approving) as node:
        await redeploy(run := await node.start(approving), deploy)
        await run.signal(proceed, None)
        if is_reordered:
            assert "awakeable approval" in str(await until_paused(run)).replace("'", "").replace("\\", "")
            people.reverse()
            await run.resume()
        await run.result(timeout=20)


async def test_a_run_pauses_if_its_handler_loads_the_class_of_a_replayed_error():
    base, made, effects = flotilla.error(type("ClientProblem", (Exception,), {})), [], []

    def no_such_key():
        made[:] = made or [type("NoSuchKey", (base,), {})]
        return made[0]

    @flotilla.step
    async def act(what: str):
        if what == "fetch":
            raise no_such_key()()
        effects.append(what)

    @flotilla.workflow
    async def fetching():
        try:
            await act("fetch")
        except no_such_key():
            what = "create"
        except base:
            what = "abort"
        await proceed.receive()
        await act(what)

    async with node_with(fetching) as node:
        await redeploy(run := await node.start(fetching), lambda: setattr(made.pop(), "__name__", "Unloaded"))
        await run.signal(proceed, None)
        assert "NoSuchKey" in str(await until_paused(run))
        await run.resume()
        await run.result(timeout=20)
    assert effects == ["create"]


def test_an_error_that_wraps_another_in_its_arguments_keeps_that_message():
    kind = flotilla.error(type("Wrapping", (Exception,), {}))
    assert _error_classes.value_of(kind(TimeoutError("read timed out")))["args"] == ["read timed out"]


def test_registering_a_class_that_cannot_be_restored_is_logged(caplog):
    flotilla.error(type("Opaque", (Exception,), {"__new__": lambda kind, code: Exception.__new__(kind)}))
    assert "Opaque cannot be restored" in caplog.text


async def test_a_registered_error_that_cannot_be_restored_does_not_pause_a_strict_replay():
    kind = flotilla.error(type("Sealed", (Exception,), {"__new__": lambda kind, code: Exception.__new__(kind)}))

    @flotilla.step
    async def validate():
        raise kind(1)

    @flotilla.workflow(strict=True)
    async def checking():
        with contextlib.suppress(flotilla.StepFailed):
            await validate()
        await proceed.receive()
        return "done"

    async with node_with(checking) as node:
        await redeploy(run := await node.start(checking))
        await run.signal(proceed, None)
        assert await run.result(timeout=20) == "done"


async def test_a_renamed_input_field_pauses_a_strict_run_that_was_delayed():
    @flotilla.workflow(strict=True)
    async def billing(order: record("Order", "total")):
        return order.total

    async with node_with(billing) as node:
        run = await node.start("billing", {"cents": 500}, options=flotilla.StartOptions(delay=0.01))
        assert "'cents' of the input" in await until_paused(run)


async def test_a_renamed_input_field_pauses_a_delayed_strict_run_on_a_worker(caplog):
    caplog.set_level("INFO", "flotilla.node")

    @flotilla.workflow(strict=True)
    async def billing(order: record("Order", "total")):
        return order.total

    with stock_node() as address:
        async with worker_with(address, billing) as worker:
            run = await worker.start("billing", {"cents": 500}, options=flotilla.StartOptions(delay=0.01))
            assert "'cents' of the input" in await until_paused(run)


async def test_an_added_read_of_the_attributes_pauses_a_strict_run():
    reads = [None]

    @flotilla.workflow(strict=True)
    async def shipping():
        for _ in reads:
            await flotilla.attributes()
        await proceed.receive()

    async with node_with(shipping) as node:
        await redeploy(run := await node.start(shipping), lambda: reads.append(None))
        await run.signal(proceed, None)
        assert "attributesRead" in await until_paused(run)


def test_generated_errors_of_one_name_keep_their_classes_or_are_marked():
    base = flotilla.error(type("ApiProblem", (Exception,), {}))
    missing, broken, twin = (type("Status", (base,), {"code": code}) for code in (404, 500, 500))
    causes = [{"type": "Status", "value": _error_classes.value_of(kind())} for kind in (missing, broken, twin)]
    assert type(_error_classes.restore(causes[0])[0]) is missing
    assert [_error_classes.is_ambiguous(cause) for cause in causes] == [False, True, False]


def test_an_attribute_that_a_deploy_adds_to_an_error_gets_its_default():
    @flotilla.error
    class OutOfStock(Exception):
        def __init__(self, item, permanent=False, hint=None):
            super().__init__(item)
            self.permanent = permanent
            if hint:
                self.hint = hint

    def restored(**members):
        return _error_classes.restore({"type": "OutOfStock", "value": {"args": ["tea"], **members}})[0]

    assert restored().permanent is False
    assert restored(permanent=True).permanent is True
    assert not hasattr(restored(), "hint")


def test_the_defaults_of_an_error_do_not_depend_on_the_instructions_of_a_python_version():
    @flotilla.error
    class Delayed(Exception):
        def __init__(self, items, days=0, hours=30, carrier="post"):
            days, hours = divmod(hours, 24)
            self.days = days
            self.hours = hours
            self.items = [each for each in items if each]
            self.carrier = carrier

    assert vars(_error_classes.restore({"type": "Delayed", "value": {}})[0]) == {"carrier": "post"}
