"""pydantic-ai's output functions are steps."""

import dataclasses
import threading

import pytest
from pydantic import BaseModel
from pydantic_ai import ModelRetry, RunContext, TextOutput
from pydantic_ai.output import Choice, Choices

import flotilla
from flotilla.pydantic_ai import Durability, ToolOptions
from model_server import call_of
from shops import echo, events_of, result_of, started
from test_pydantic_ai import output, shop

pytestmark = pytest.mark.flotilla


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
