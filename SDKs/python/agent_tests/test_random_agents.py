"""Random programs of agents with a shared context, which an operator pauses, resumes and retries.

FLOTILLA_AGENT_SEEDS selects one seed, such as 17, or a range, such as 1-300. A seed fixes the program. The timing
differs in each test run, so a rare failure may take several.
"""

import asyncio
import collections
import contextlib
import dataclasses
import itertools
import os
import random
import re
import uuid
from typing import Any

import agents
import pydantic_ai
import pytest
from langchain.agents import create_agent
from langgraph.prebuilt import ToolRuntime

import flotilla
import test_langgraph as graphs
import test_openai_agents as runners
import test_pydantic_ai as typed
from flotilla import langgraph, openai_agents
from flotilla.agents import ApprovalRequest, answer, events
from flotilla.pydantic_ai import Durability, ToolOptions
from shops import SHOPS

# The OpenAI Agents SDK leaves this coroutine if its caller is cancelled as a turn starts, also outside a workflow.
pytestmark = [pytest.mark.flotilla, pytest.mark.filterwarnings("ignore:coroutine 'run_single_turn' was never awaited")]

FIRST, _, LAST = os.environ.get("FLOTILLA_AGENT_SEEDS", "1-2").partition("-")
SEEDS = range(int(FIRST), int(LAST or FIRST) + 1)
#: In these, a retry changes the order of the calls.
BATCH_REGRESSIONS = [("openai-agents", seed) for seed in (20, 25, 52, 108)] + [("langgraph", 59)]
DELEGATED = "spend note look"
TOOLS = ["plain", "look", "note", "spend", "refund", "wait", "delegate"]


@dataclasses.dataclass
class Till:
    spent: int = 0
    notes: list[str] = dataclasses.field(default_factory=list)


def shop_of(name: str, effect: Any) -> Any:
    """Returns a function that runs a script with a context. Each tool returns the receipt of its effect."""
    kind = {"pydantic-ai": pydantic_ai.RunContext[Any], "openai-agents": agents.RunContextWrapper[Any]}
    step = flotilla.step(effect)

    async def plain(ctx) -> str:
        return await effect("plain")

    async def look(ctx) -> str:
        till = ctx.deps if name == "pydantic-ai" else ctx.context
        return f"{await effect('look')} saw {till.spent}"

    async def note(ctx) -> str:
        till = ctx.deps if name == "pydantic-ai" else ctx.context
        till.notes.append(receipt := await effect("note"))
        return receipt

    async def spend(ctx) -> str:
        till = ctx.deps if name == "pydantic-ai" else ctx.context
        before, receipt = till.spent, await effect("spend")
        till.spent = before + 1
        return f"{receipt} from {before}"

    async def refund(ctx) -> str:
        return await effect("refund")

    async def wait(ctx) -> str:
        await flotilla.sleep(0.01)
        return await step("wait")

    async def delegate(ctx) -> str:
        return await ask(DELEGATED, ctx.deps if name == "pydantic-ai" else ctx.context)

    tools, inline = [plain, look, note, spend, refund, wait, delegate], (wait, delegate)
    for each in tools:
        each.__doc__, each.__annotations__["ctx"] = "Acts.", kind.get(name, ToolRuntime[Any])
    if name == "pydantic-ai":
        durability = Durability(tools={each.__name__: ToolOptions(inline=True) for each in inline})
        agent = typed.shop(durability, tools=[pydantic_ai.Tool(f, requires_approval=f is refund) for f in tools])
    elif name == "openai-agents":
        declared = {f: agents.function_tool(f, needs_approval=f is refund, failure_error_function=None) for f in tools}
        agent = runners.shop(tools=[openai_agents.tool(declared[each], inline=each in inline) for each in tools])
    else:
        wrapped = [langgraph.tool(each, inline=each in inline, needs_approval=each is refund) for each in tools]
        agent = create_agent(graphs.chat(), wrapped)

    async def ask(script: str, till: Till) -> str:
        if name == "pydantic-ai":
            return await typed.output(agent, deps=till)(script)
        return await (runners if name == "openai-agents" else graphs).output(agent, context=till)(script)

    return ask


def program_of(dice: random.Random, depth: int = 0) -> Any:
    """Returns a script, or a way to combine programs and those programs. Siblings often have equal scripts."""
    if depth == 2 or dice.random() < 0.3 * (depth + 1):
        return ";".join(" ".join(dice.choices(TOOLS, k=dice.randint(1, 3))) for _ in range(dice.randint(1, 2)))
    parts = [program_of(dice, depth + 1) for _ in range(2)]
    return dice.choice(["loop", "gather", "group", "map"]), [parts[0], dice.choice(parts)]


def scripts_of(program: Any) -> list[str]:
    return [program] if isinstance(program, str) else [each for part in program[1] for each in scripts_of(part)]


async def interpret(program: Any, ask: Any) -> list[str]:
    async def part(each: Any) -> list[str]:
        return await interpret(each, ask)

    match program:
        case str():
            return [await ask(program)]
        case "loop", parts:
            results = [await part(each) for each in parts]
        case "gather", parts:
            results = await asyncio.gather(*map(part, parts))
        case "map", parts:
            results = (await flotilla.map(part, parts)).get()
        case _, parts:
            async with asyncio.TaskGroup() as group:
                tasks = [group.create_task(part(each)) for each in parts]
            results = [each.result() for each in tasks]
    return [each for answers in results for each in answers]


def calls_in(script: str) -> collections.Counter[str]:
    return collections.Counter(script.replace("delegate", DELEGATED).replace(";", " ").split())


async def approve_all(run: flotilla.Run[Any], dice: random.Random) -> None:
    """A failure ends the stream, and a retry continues it."""
    seen = 0
    while True:
        async with contextlib.aclosing(run.stream(events)) as stream:
            position = 0
            async for event in stream:
                if (position := position + 1) > seen and isinstance(event.value, ApprovalRequest):
                    await asyncio.sleep(dice.random() * 0.1)
                    try:
                        await answer(run, event.value.id, True)
                    except flotilla.errors.AlreadyCompleted:
                        pass
                    except flotilla.FlotillaError:
                        break
                seen = max(seen, position)
        await asyncio.sleep(0.05)


@pytest.mark.parametrize("name", SHOPS)
@pytest.mark.parametrize("seed", SEEDS)
async def test_each_call_counts_once_and_reaches_its_own_agent(name, seed, server, caplog):
    dice, started, ended, outputs = random.Random(seed), [], [], []
    program, disturbances = program_of(dice), dice.choices(["pause", "failure"], k=dice.randint(1, 4))
    print(f"seed {seed}: {program} with {disturbances}")

    async def effect(tool: str) -> str:
        started.append(receipt := f"{tool}#{uuid.uuid4().hex}")
        await asyncio.sleep(dice.random() * 0.1)
        ended.append(receipt)
        return receipt

    @flotilla.workflow(strict=seed % 2 == 0)
    async def shop() -> None:
        till = Till()
        outputs.append((await interpret(program, lambda script: ask(script, till)), till))

    ask = shop_of(name, effect)
    async with asyncio.timeout(60), flotilla.Node([shop], memory=True) as node:
        run = await node.start(shop)
        approver, retries = asyncio.create_task(approve_all(run, dice)), 0
        try:
            while (facts := await run.describe())["status"] != "completed":
                assert facts["status"] != "paused", facts["reason"]
                if facts["status"] == "failed":
                    assert "400" in str(facts["failure"]), facts["failure"]
                    retries += 1
                    assert retries < 6
                    await run.retry()
                elif disturbances and started and dice.random() < 0.3:
                    if disturbances.pop() == "failure":
                        server.failures.append((400, {}))
                    else:
                        with contextlib.suppress(flotilla.WrongState):
                            await run.pause()
                            await run.resume()
                await asyncio.sleep(0.03)
        finally:
            approver.cancel()
        await flotilla.testing.replay([shop], await run.history())

    answers, till = outputs[0]
    assert outputs == [outputs[0]] * len(outputs)
    receipts = [re.findall(r"(\w+)#(\w+)", each) for each in answers]
    assert [collections.Counter(tool for tool, _ in each) for each in receipts] == [*map(calls_in, scripts_of(program))]
    used = ["#".join(each) for own in receipts for each in own]
    assert len(set(used)) == len(used)
    assert sorted(till.notes) == sorted(each for each in used if each.startswith("note"))
    assert sorted(map(int, re.findall(r"from (\d+)", " ".join(answers)))) == [*range(till.spent)]
    # A failed group interrupts its other tools, possibly after their effects and before their frameworks return.
    may_repeat = retries and re.search("'group'|'map'", str(program))
    assert set(used) <= set(ended) if may_repeat else sorted(used) == sorted(ended)
    if may_repeat:
        caplog.records[:] = [each for each in caplog.records if "interrupted, and has lost" not in each.getMessage()]


@pytest.mark.parametrize(("name", "seed"), sorted({*itertools.product(SHOPS, SEEDS), *BATCH_REGRESSIONS}))
async def test_a_retried_batch_serves_each_customer_once(name, seed, server):
    """The customers have equal scripts, and the workflow raises a failure only after all of them."""
    dice, ended = random.Random(seed), []
    scripts = [" ".join(dice.choices(["note", "refund"], k=dice.randint(0, 2))) or "hello" for _ in range(2)]
    width, failures = dice.randint(1, 3), dice.randint(1, 3)
    print(f"seed {seed}: {scripts} with {failures} failures, {width} at a time")

    async def effect(tool: str) -> str:
        await asyncio.sleep(dice.random() * 0.05)
        ended.append(receipt := f"{tool}#{uuid.uuid4().hex}")
        return receipt

    @flotilla.step
    async def load(customer: int) -> None:
        nonlocal failures
        if failures and dice.random() < 0.4:
            failures -= 1
            if dice.random() < 0.5:
                raise ConnectionError
            server.failures.append((400, {}))

    @flotilla.workflow(strict=seed % 2 == 0)
    async def batch() -> list[list[str]]:
        async def serve(customer: int) -> list[str]:
            async with limit:
                till, answers = Till(customer), []
                for script in scripts:
                    await load(customer)
                    answers.append(await ask(script, till))
                served.append((customer, re.findall(r"\w+#\w+", " ".join(answers))))
                return answers

        limit = asyncio.Semaphore(width)
        results = await asyncio.gather(*map(serve, range(4)), return_exceptions=True)
        for each in results:
            if isinstance(each, BaseException):
                raise each
        return results

    ask, served = shop_of(name, effect), []
    async with asyncio.timeout(60), flotilla.Node([batch], memory=True) as node:
        run = await node.start(batch)
        approver = asyncio.create_task(approve_all(run, dice))
        try:
            while (facts := await run.describe())["status"] != "completed":
                if facts["status"] == "failed":
                    await run.retry()
                elif facts["status"] == "paused":
                    assert re.search("make a new request|came earlier in the run", facts["reason"]), facts["reason"]
                    await run.resume(accept=True)
                await asyncio.sleep(0.03)
        finally:
            approver.cancel()
        await flotilla.testing.replay([batch], await run.history())

    receipts = dict(served)
    assert all(own == receipts[customer] for customer, own in served)
    assert sorted(each for own in receipts.values() for each in own) == sorted(ended)
