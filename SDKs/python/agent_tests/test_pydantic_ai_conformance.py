"""pydantic-ai's own suite for durable engines. A recovery is a replay or a fork."""

import contextlib
from collections.abc import AsyncIterator
from typing import Any

import pytest
from pydantic_ai.durable_exec.conformance import DurableEngineSuite, EngineRun

import flotilla
from flotilla.pydantic_ai import Durability


class Engine:
    name = "Flotilla"

    def __init__(self, streams: bool) -> None:
        self.streams = streams
        self.outputs: dict[str, Any] = {}

        @flotilla.workflow(strict=True)
        async def ask(prompt: str) -> None:
            try:
                self.outputs[flotilla.current_run().id] = (await self.agent.run(prompt)).output
            except Exception as error:
                self.outputs[flotilla.current_run().id] = error
                raise

        self.workflow, self.node = ask, flotilla.Node([ask], memory=True)

    def durability(self) -> Durability:
        return Durability(stream=self.streams, retry=flotilla.Retry(2, delay=0.001))

    async def report(self, run: flotilla.Run[Any]) -> EngineRun:
        with contextlib.suppress(flotilla.RunFailed):
            await run.result(timeout=30)
        steps = [each for each in (await run.history())["events"] if each["kind"] == "step" and "$" not in each["name"]]
        units = [each["name"] for each in steps if not each.get("failure")]
        failed = [each["name"] for each in steps if each.get("failure")]
        return EngineRun(run.id, self.outputs.pop(run.id), units, failed=failed)

    async def run(self, agent: Any, prompt: str) -> EngineRun:
        self.agent = agent
        return await self.report(await self.node.start(self.workflow, prompt))

    async def recover(self, run: EngineRun, *, after: int | None = None) -> EngineRun:
        source = self.node.get_run(run.id)
        if after is None:
            await flotilla.testing.replay([self.workflow], await source.history())
            return await self.report(source)
        name = run.units[after]
        earlier = run.units[:after].count(name)
        return await self.report(await source.fork(f"{name}#{earlier}" if earlier else name))


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"


class TestFlotilla(DurableEngineSuite):
    @pytest.fixture
    async def engine(self, request: pytest.FixtureRequest) -> AsyncIterator[Engine]:
        # The model of that test cannot stream.
        engine = Engine(streams="concurrent_units" not in request.node.name)
        async with engine.node:
            yield engine
