"""pydantic-ai's output functions are steps."""

import asyncio
import contextlib
import dataclasses
import itertools
import threading
from typing import Generic, TypeVar

import pytest
from pydantic import BaseModel
from pydantic_ai import ModelRetry, RunContext, TextOutput
from pydantic_ai.output import Choice, Choices

import flotilla
from flotilla.pydantic_ai import Durability, ToolOptions
from model_server import call_of
from shops import echo, events_of, evict, replayed_in_reverse, result_of, started
from test_pydantic_ai import output, shop

pytestmark = pytest.mark.flotilla

T = TypeVar("T")


@dataclasses.dataclass
class Box(Generic[T]):
    item: T


class Receipt(BaseModel):
    order: str


@dataclasses.dataclass
class Tally:
    tries: int = 0


async def test_an_output_function_has_its_effect_once_and_keeps_its_result_changes_and_usage():
    async def book(ctx: RunContext[Tally], order: str) -> list[Receipt]:
        ctx.deps.tries += 1
        effects.append(order)
        await delegate.run("", usage=ctx.usage)
        return [Receipt(order=order)]

    async def ask(script):
        result = await agent.run(script, deps=(tally := Tally()))
        return [result.output[0].order, tally.tries, result.usage.requests]

    effects, delegate = [], shop()
    agent = shop(Durability(tools={"book": ToolOptions(at_most_once=True)}), output_type=book)
    async with started(ask, "final_result") as run:
        assert await run.result(timeout=30) == ["A1", 1, 2]
        assert await events_of(run, flotilla.agents.ToolCall) == []
    assert effects == ["A1"]


async def test_a_plain_text_function_runs_in_a_thread_and_may_ask_the_model_again():
    def publish(text: str) -> tuple[str, int]:
        threads.append(threading.current_thread())
        if len(threads) == 1:
            raise ModelRetry("again")
        return "published", len(threads)

    threads = []
    assert await result_of(output(shop(output_type=TextOutput(publish)))) == ["published", 2]
    assert len(threads) == 2
    assert threading.main_thread() not in threads


async def test_the_action_of_a_choice_has_its_effect_once(server):
    effects = []
    choices = Choices({"yes": Choice("Agrees.", value=lambda: effects.append(1) or "done"), "no": "Declines."})
    server.replies = [(call_of("final_result", '{"response": "yes"}'), "tool_calls")]
    assert await result_of(output(shop(output_type=choices))) == "done"
    assert effects == [1]


async def test_a_result_without_json_needs_an_inline_function():
    async def build(order: str) -> object:
        await echo(order)
        return object()

    def asking(**options):
        async def ask(script):
            return type((await agent.run(script, output_type=build)).output).__name__

        agent = shop(Durability(tools={"build": ToolOptions(**options)}))
        return ask

    with pytest.raises(flotilla.RunFailed, match="inline=True"):
        await result_of(asking(), "final_result")
    assert await result_of(asking(inline=True), "final_result") == "object"


async def test_each_conversation_gets_its_own_result_in_a_replay():
    def alice() -> str:
        return "alice"

    def bob() -> str:
        return "bob"

    def shout(text: str) -> str:
        return text.upper()

    ask = output(shop(output_type=TextOutput(shout), tools=[alice, bob]))
    assert await replayed_in_reverse(ask, "alice", "bob") == {"alice": "DONE: ALICE", "bob": "DONE: BOB"}


async def test_the_output_functions_of_parallel_agents_see_each_others_changes():
    async def count(ctx: RunContext[Tally], text: str) -> str:
        ctx.deps.tries += 1
        return text

    async def ask(_):
        tally = Tally()
        await asyncio.gather(agent.run("", deps=tally), agent.run(" ", deps=tally))
        return tally.tries

    agent = shop(output_type=TextOutput(count))
    assert await result_of(ask) == 2


async def test_a_generic_result_comes_back_by_its_annotation():
    async def build(order: str) -> Box[Receipt]:
        return Box(Receipt(order=order))

    async def ask(script):
        return (await agent.run(script)).output.item.order

    agent = shop(output_type=build)
    assert await result_of(ask, "final_result") == "A1"


async def test_a_change_of_a_captured_variable_is_reported(caplog):
    async def ask(script):
        async def keep(order: str) -> str:
            kept.append(order)
            return order

        kept = []
        await agent.run(script, output_type=keep)

    agent = shop()
    await result_of(ask, "final_result")
    assert "variable 'kept'" in caplog.text
    caplog.clear()


@pytest.mark.parametrize("order", [1, -1])
async def test_a_run_pauses_if_a_deploy_changes_whether_a_past_call_is_inline(order):
    async def book(order: str) -> str:
        effects.append(order)
        return order

    @flotilla.workflow
    async def support():
        await versions[0].run("final_result")
        await flotilla.agents.approval("end")

    options = [{"book": ToolOptions(inline=each)} for each in (True, False)][::order]
    effects, versions = [], [shop(Durability(tools=each), output_type=book) for each in options]
    async with asyncio.timeout(30), flotilla.Node([support], memory=True) as node:
        run = await node.start(support)
        [request] = await events_of(run, flotilla.agents.ApprovalRequest, 1)
        await evict(run)
        del versions[0]
        await run.resume()
        await flotilla.agents.answer(run, request.id, True)
        while (state := await run.describe())["status"] == "running":
            await asyncio.sleep(0.01)
    assert "inline start" in state["reason"]
    assert effects == ["A1"]


@pytest.mark.parametrize("second", ["clock;final_result", "final_result"])
async def test_an_at_most_once_output_function_is_refused_only_if_its_agent_starts_over(second):
    def clock() -> str:
        return str(next(ticks))

    async def send(order: str) -> str:
        effects.append(order)
        return order

    def audit(value):
        raise ConnectionError

    async def delegate() -> None:
        for prompt in (first, second):
            with contextlib.suppress(ConnectionError):
                await inner.run(prompt)

    effects, ticks, first = [], itertools.count(), "clock;final_result"
    inner = shop(Durability(tools={"send": ToolOptions(at_most_once=True)}), output_type=send, tools=[clock])
    inner.output_validator(audit)
    outer = shop(Durability(tools={"delegate": ToolOptions(inline=True)}), tools=[delegate])
    with pytest.raises(flotilla.RunFailed, match="cannot start over") if second == first else contextlib.nullcontext():
        await result_of(output(outer), "delegate")
    assert len(effects) == len({first, second})


async def test_an_output_that_is_part_of_the_context_stays_that_object():
    async def pick(ctx: RunContext[Box[list[Tally]]]) -> Tally:
        return ctx.deps.item[1]

    async def ask(script):
        (await agent.run(script, deps=(box := Box([Tally(), Tally()])))).output.tries += 1
        return [each.tries for each in box.item]

    agent = shop(output_type=pick)
    assert await result_of(ask, "final_result") == [0, 1]
