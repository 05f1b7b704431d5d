"""Selecting runs for lists, counts and bulk operations."""

import enum
from datetime import UTC, datetime
from typing import Any

import pytest

import flotilla
from support import node_with

pytestmark = pytest.mark.flotilla


@flotilla.workflow
async def quick() -> None:
    pass


@flotilla.workflow(version=2)
async def parent() -> None:
    await flotilla.child(quick, id="child")


async def test_a_filter_selects_by_finish_parent_key_and_attributes_and_refuses_empty_values() -> None:
    async with node_with(quick, parent) as node:
        await node.set_queue("mail", concurrency=1)
        await (await node.start(parent, id="p&1")).result()
        await node.start(quick, id="open", options=flotilla.StartOptions(delay=86400))
        for id, size in {"a": "9", "b": "10"}.items():
            options = flotilla.StartOptions(queue="mail", key=f"key {id}")
            run = await node.start(quick, id=id, attributes={"size": size, "region": f"{id}=+ west"}, options=options)
            await run.result()

        async def found(**filter: Any) -> list[str]:
            ids = sorted([run["id"] async for run in node.list_runs(**filter)])
            assert await node.count_runs(**filter) == len(ids)
            return ids

        past, future = datetime(2000, 1, 1, tzinfo=UTC), datetime(2200, 1, 1, tzinfo=UTC)
        assert await found(finished_from=past) == await found(finished_before=future) == ["a", "b", "child", "p&1"]
        assert await found(finished_from=future) == await found(finished_before=past) == []
        assert await found(version=2) == ["p&1"]
        assert await found(parent="p&1") == ["child"]
        assert await found(queue_key="key a") == ["a"]
        assert await found(attribute_prefixes={"region": "b=+ "}) == ["b"]
        assert await found(attributes_from={"size": "10", "region": "a"}) == ["b"]
        assert await found(attributes_before={"size": "10"}) == ["a"]

        for keyword in ("finished_from", "finished_before", "parent", "queue_key"):
            for empty in (None, ""):
                with pytest.raises(flotilla.InvalidInput, match=keyword):
                    await found(**{keyword: empty})
        for keyword in ("attribute_prefixes", "attributes_from", "attributes_before"):
            for bad in (None, {}, {"size": None}, {"size": ""}, {"": "1"}, {"a=b": "1"}):
                with pytest.raises(flotilla.InvalidInput, match=keyword):
                    await found(**{keyword: bad})


async def test_an_unset_parameter_does_not_widen_a_bulk_request_silently(caplog: pytest.LogCaptureFixture) -> None:
    async with node_with(quick) as node:
        cancel = "/v1/bulk/workflows/cancel"
        for name, empty in (("parent", None), ("queueKey", ""), ("attributeFrom", [])):
            with pytest.raises(flotilla.InvalidInput, match=name):
                await node.request("POST", cancel, {}, query={"type": "quick", name: empty})
        await node.request("POST", cancel, {}, query={"type": "quick", "idPrefix": None})
        assert "idPrefix has no value" in caplog.text


async def test_a_filter_encodes_an_attribute_as_a_start_does_or_refuses_it() -> None:
    region = enum.Enum("region", {"EU": "eu"}, type=str)
    noon = datetime(2026, 5, 1, 12, tzinfo=UTC)
    async with node_with(quick) as node:
        await node.start(quick, attributes={"at": noon, "day": noon.date(), "region": region.EU, "size": "10"})
        assert await node.count_runs(attributes={"at": noon, "region": region.EU, "size": 10}) == 1
        assert await node.count_runs(attribute_prefixes={"region": region.EU}) == 1
        assert await node.count_runs(attributes_from={"day": noon.date(), "size": 9.5}) == 1
        for bad in (noon, ["eu"], True, float("inf")):
            with pytest.raises(flotilla.InvalidInput, match="attributes_from"):
                await node.count_runs(attributes_from={"at": bad})
        with pytest.raises(flotilla.InvalidInput, match="parent"):
            await node.count_runs(parent=await node.start(quick))


async def test_a_filter_finds_an_attribute_whether_or_not_it_was_stored_as_formatted_text() -> None:
    noon = datetime(2026, 5, 1, 12, tzinfo=UTC)
    async with node_with(quick) as node:
        for id, value in {"a": str(noon), "b": noon, "c": str(noon), "d": "later"}.items():
            await node.start(quick, id=id, attributes={"at": value})
        assert await node.count_runs(attributes={"at": noon}) == 3
        assert await node.count_runs(attributes={"at": str(noon)}) == 2
        assert [run["id"] async for run in node.list_runs(attributes={"at": noon})] == ["a", "b", "c"]
        assert [run["id"] async for run in node.list_runs(attributes={"at": noon}, newest_first=True)] == [
            "c",
            "b",
            "a",
        ]
