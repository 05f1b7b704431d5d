"""Runs the programs as workflows, and writes what they do to the ledger."""

import asyncio
import builtins
import contextlib
import random
import time
from contextvars import ContextVar
from typing import Any

import flotilla

from .ledger import Ledger
from .programs import Line, Program

ledger = Ledger()
go = flotilla.Signal("go", int)
item = flotilla.Signal("item", str)
execution: ContextVar["Execution"] = ContextVar("execution")


async def effect(event: str, run: str, **facts: object) -> None:
    ledger.write(event, run, key=flotilla.current_step().idempotency_key, **facts)
    await asyncio.sleep(random.uniform(0, 0.04))


@flotilla.step
async def mail(line: int, argument: int) -> int:
    """Returns its line, so that a wrong record shows."""
    caller = execution.get()
    caller.act()
    await effect("step", caller.run, round=caller.round, line=line)
    return line


@flotilla.step
async def undo(line: int) -> None:
    caller = execution.get()
    await effect("undo", caller.run, round=caller.round, line=line)


@flotilla.step
async def work(run: str, round: int, line: int) -> int:
    await effect("child", run, round=round, line=line)
    return line


@flotilla.workflow
async def child(order: tuple[str, int, int, int]) -> int:
    return await work(*order[:3])


class Execution:
    """One pass of a workflow function over one version of its program."""

    def __init__(self, round: int, received: list[int], saga: Any) -> None:
        self.run = flotilla.current_run().id
        self.round = round
        self.received = received
        self.saga = saga
        self.results: dict[int, object] = {}

    def write(self, event: str, **facts: object) -> None:
        ledger.write(event, self.run, round=self.round, **facts)

    def act(self) -> None:
        """Reports the results that the function acts on. Until then, the engine may still replay to correct them."""
        results, self.results = self.results, {}
        if results:
            self.write("act", results=list(results.items()))

    async def block(self, lines: list[Line], result: int = 0) -> int:
        for line in lines:
            self.write("call", line=line.id, time=time.time())
            self.results[line.id] = value = await self.call(line)
            self.write("result", line=line.id, value=value)
            if line.kind == "step":
                self.saga.undo(undo, line.id)
        return result

    def branches(self, line: Line) -> list[asyncio.Task[int]]:
        return [asyncio.create_task(self.block(block, index)) for index, block in enumerate(line.blocks)]

    async def call(self, line: Line) -> object:
        match line.kind:
            case "step":
                return await mail.options(name=line.name)(line.id, line.argument)
            case "child":
                return await flotilla.child(child, (self.run, self.round, line.id, line.argument))
            case "sleep":
                await asyncio.sleep(line.seconds)
                return time.time()
            case "receive":
                self.received.append(await go.receive())
            case "gather":
                await asyncio.gather(*map(self.block, line.blocks))
            case "group":
                async with asyncio.TaskGroup() as group:
                    for block in line.blocks:
                        group.create_task(self.block(block))
            case "wait":
                order, pending = [], set(self.branches(line))
                while pending:
                    done, pending = await asyncio.wait(pending, return_when=asyncio.FIRST_COMPLETED)
                    order += [task.result() for task in done]
                return order
            case "as_completed":
                return [await task for task in asyncio.as_completed(self.branches(line))]
            case "timeout":
                async with asyncio.timeout(3600 + line.id):
                    await self.block(line.blocks[0])
            case "race":
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(line.seconds):
                        await self.block(line.blocks[0])
                        return "in time"
                return "late"
            case "set":
                members = {f"{self.run} {member.id}": member for member in line.blocks[0]}
                await self.block([members[name] for name in set(members)])
            case "patch":
                await self.block(line.blocks[0 if await flotilla.patched("patch") else 1])
            case "bug":
                raise getattr(builtins, line.name)("a bug")
        return None


def define(program: Program, version: int) -> flotilla.Workflow[Any, list[int]]:
    """Returns a workflow that returns the signals that it has received."""

    @flotilla.workflow(name=f"seed{program.seed}", strict=program.is_strict)
    async def deployed(state: tuple[int, list[int]]) -> list[int]:
        round, received = state
        async with flotilla.compensating() as saga:
            execution.set(this := Execution(round, received, saga))
            this.write("execution", version=version)
            try:
                await this.block(program.versions[version])
            except Exception:
                this.write("error")
                raise
        # A function that ends may still be replayed, so it takes a step to act on the last results.
        await finish()
        if round < program.rounds:
            await flotilla.continue_as_new((round + 1, received))
        return received

    return deployed


@flotilla.step
async def finish() -> None:
    execution.get().act()


@flotilla.step
async def handle(message: str) -> None:
    await effect("handled", flotilla.current_run().id, message=message)


@flotilla.step
async def flush() -> None:
    await asyncio.sleep(0.05)


@flotilla.workflow
async def batch(_: list[str]) -> None:
    """Returns as soon as it is idle, so that signals arrive while it ends."""
    with contextlib.suppress(flotilla.TimedOut):
        while True:
            await handle(await item.receive(timeout=0.03))
    await flush()


@flotilla.workflow
async def collector(carried: list[str]) -> None:
    """Continues as new from one task, while another receives."""
    received: list[str] = []

    async def listen() -> None:
        async for message in item:
            received.append(message)

    async with asyncio.TaskGroup() as group:
        group.create_task(listen())
        for message in carried:
            await handle(message)
        await flotilla.condition(lambda: received)
        await asyncio.sleep(0.04)
        await flotilla.continue_as_new(received)
