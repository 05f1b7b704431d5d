"""Changes that released programs may rely on, and that are therefore only logged."""

from collections import defaultdict, deque
from datetime import UTC, datetime
from zoneinfo import ZoneInfo

import pytest
from pydantic import BaseModel, create_model

import flotilla
from flotilla._codec import Codec
from flotilla._saved_values import UNDECLARED
from support import node_with

pytestmark = pytest.mark.flotilla


async def test_bytes_in_an_attribute_are_logged(caplog):
    @flotilla.workflow
    async def tag() -> dict[str, str]:
        await flotilla.set_attributes({"later": b"a"})
        return await flotilla.attributes()

    async with node_with(tag) as node:
        run = await node.start(tag, attributes={"first": b"a"})
        assert await run.result() == {"first": "YQ==", "later": "YQ=="}
    assert all(f"attribute '{name}' becomes Base64" in caplog.text for name in ("first", "later"))


@pytest.mark.parametrize("extra", ["ignore", "allow"])
def test_an_update_of_a_model_is_logged_if_no_field_keeps_it(extra, caplog):
    class Ticket(BaseModel, extra=extra):
        status: str = "open"

    Codec(list[Ticket], extra).encode([Ticket().model_copy(update={"state": "closed"})])
    assert ("[0].state: it is not a field" in caplog.text) == (extra == "ignore")


@pytest.mark.parametrize("source", ["child", "method", "latest", "step", "client"])
async def test_a_workflow_that_reads_unset_fields_as_set_is_logged_once(source, caplog):
    flotilla._encoding.warn.cache_clear()

    class Patch(BaseModel):
        mail: str | None = None

    @flotilla.workflow
    async def make() -> list[Patch]:
        return [Patch()]

    patches = flotilla.Object("patches", 0)

    @patches.method
    def get(state) -> Patch:
        return Patch()

    @flotilla.workflow
    async def read() -> None:
        await flotilla.checkpoint("patch", Patch())
        for _ in range(2):
            await {
                "child": lambda: flotilla.child(make),
                "method": lambda: flotilla.call(get, "key"),
                "latest": lambda: flotilla.latest("patch", Patch),
                "step": flotilla.step(make.function),
                "client": make,
            }[source]()

    async with node_with(make, read, patches) as node:
        await (await node.start(read)).result()
        assert await (await node.start("make")).result() == [{"mail": None}]
    assert caplog.text.count("Patch.mail counts as set") == (source not in ("step", "client"))


def test_functions_of_one_name_each_log_the_change_of_their_own_type(caplog):
    for hint in dict, dict[str, int], dict[str, int]:
        Codec(hint, "counts").encode({1: 2})
    assert caplog.text.count("<key>: int becomes str") == 2


@pytest.mark.parametrize("place", ["list", "model", "undeclared"])
@pytest.mark.parametrize(
    ("hint", "value", "lost"),
    [
        (datetime, datetime(2026, 3, 28, tzinfo=ZoneInfo("Europe/Berlin")), "time zone"),
        (datetime, datetime(2026, 10, 25, 2, 30, fold=1), "fold"),
        (deque[int], deque([1], 3), "maxlen"),
        (defaultdict[str, int], defaultdict(lambda: 5), "factory"),
        (datetime, datetime(2026, 3, 28, tzinfo=ZoneInfo("UTC")), None),
        (datetime, datetime(2026, 3, 28, tzinfo=UTC, fold=1), None),
        (deque[int], deque([1]), None),
    ],
)
def test_a_loss_that_equality_ignores_is_logged_once(hint, value, lost, place, caplog):
    flotilla._encoding.warn.cache_clear()
    model = create_model("Holder", item=(hint, ...))
    codec, whole = {
        "list": (Codec(list[hint], "it"), [value, value]),
        "model": (Codec(model, "it"), model.model_construct(item=value)),
        "undeclared": (UNDECLARED, {"item": value}),
    }[place]
    for _ in range(2):
        codec.plain(whole)
    assert [f"loses its {lost}" in text for text in caplog.messages] == [True] * bool(lost)
