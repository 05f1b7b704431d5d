"""Changes that released programs may rely on, and that are therefore only logged."""

import pytest
from pydantic import BaseModel

import flotilla
from flotilla._codec import Codec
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
