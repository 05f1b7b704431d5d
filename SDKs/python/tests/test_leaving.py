"""Nodes that leave their fleet when they close."""

import asyncio
from pathlib import Path

import pytest

import flotilla
from support import node_with

pytestmark = pytest.mark.flotilla

ANY_PORT = "127.0.0.1:0"


async def test_the_only_voter_leaves_and_cannot_open_again(tmp_path: Path) -> None:
    first = flotilla.BlockingNode(data=tmp_path / "1", listen=ANY_PORT)
    await asyncio.to_thread(first.open)
    async with (
        asyncio.timeout(30),
        flotilla.Node(data=tmp_path / "2", id=2, listen=ANY_PORT, join=first.listen_address) as second,
    ):
        await asyncio.to_thread(first.close, leave=True)
        assert [node["id"] for node in (await second.request("GET", "/v1/nodes"))["nodes"]] == [2]
        with pytest.raises(flotilla.FlotillaError, match="node 1 was removed"):
            await first.aio.open()


async def test_the_node_with_the_only_disk_closes_without_leaving(tmp_path: Path) -> None:
    async with (
        flotilla.Node(data=tmp_path, listen=ANY_PORT) as first,
        node_with(id=2, listen=ANY_PORT, join=first.listen_address),
    ):
        with pytest.raises(flotilla.FlotillaError, match="no other node has a disk"):
            await first.close(leave=True)
        assert not first.is_node
