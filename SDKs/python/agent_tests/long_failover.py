"""Kills the owner of an agent's run, in a fleet of three processes."""

import asyncio
import contextlib
import os
import sys
from pathlib import Path

import pytest

import flotilla
from flotilla.agents import ApprovalRequest, Text, answer
from model_server import ModelServer
from shops import SHOPS, events_of

pytestmark = pytest.mark.flotilla


class Fleet(contextlib.AsyncExitStack):
    def __init__(self, framework: str, folder: Path) -> None:
        super().__init__()
        self.framework, self.folder = framework, folder
        self.processes: dict[int, asyncio.subprocess.Process] = {}
        self.peers: dict[int, str] = {}
        self.clients: dict[int, flotilla.Client] = {}

    async def start(self, id: int) -> None:
        others = [address for peer, address in self.peers.items() if peer != id]
        process = self.processes[id] = await asyncio.create_subprocess_exec(
            *[sys.executable, Path(__file__).with_name("shop_node.py"), self.framework, str(id), *others],
            cwd=self.folder,
            env=os.environ | {"PYTHONPATH": str(Path(flotilla.__file__).parent.parent)},
            stdin=asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.PIPE,
        )
        self.push_async_callback(self.kill, id)
        self.peers[id], http = (await process.stdout.readline()).decode().split()
        self.clients[id] = await self.enter_async_context(flotilla.Client(http))

    async def kill(self, id: int) -> None:
        if process := self.processes.pop(id, None):
            with contextlib.suppress(ProcessLookupError):
                process.kill()
            await process.communicate()

    async def fill(self) -> None:
        """Starts the missing nodes, and waits until each group has three voters."""
        for id in sorted({1, 2, 3} - self.processes.keys()):
            await self.start(id)
        while True:
            groups = (await self.clients[1].request("GET", "/v1/status"))["groups"]
            if all(len(group["voters"]) == 3 and not group["outgoingVoters"] for group in groups):
                return
            await asyncio.sleep(0.1)

    @property
    def run(self) -> flotilla.Run[str]:
        return self.clients[min(self.processes)].get_run("chat")

    async def kill_owner(self) -> None:
        await self.kill((await self.run.describe())["owner"])


@pytest.mark.parametrize("framework", SHOPS)
async def test_only_the_interrupted_calls_run_again(framework: str, server: ModelServer, tmp_path: Path) -> None:
    server.stalls = True
    async with asyncio.timeout(240), Fleet(framework, tmp_path) as fleet:
        await fleet.fill()
        await fleet.clients[1].start("support", "lookup lookup;pack;refund", id="chat")
        await fleet.run.checkpoint("packing")
        await fleet.kill_owner()

        (request,) = await events_of(fleet.run, ApprovalRequest, 1)
        await fleet.fill()
        await fleet.kill_owner()
        await fleet.fill()
        await answer(fleet.run, request.id, True)

        assert await events_of(fleet.run, Text, 1) == [Text("Done: ")]
        await fleet.kill_owner()
        assert await fleet.run.result(timeout=60) == "Done: found, found, packed, refunded"
        assert len(await events_of(fleet.run, ApprovalRequest)) == 1
    assert (tmp_path / "ledger").read_text().split() == ["lookup", "lookup", "pack", "pack", "refund"]
    assert [len(each["messages"]) for each in server.requests] == [1, 4, 6, 8, 8]
    assert server.requests[-1] == server.requests[-2]
