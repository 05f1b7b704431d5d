"""Values that a framework parses in workflow code, and whose classes draw defaults."""

import dataclasses
import itertools
import uuid

import pytest
from langchain.agents import create_agent
from langchain.agents.structured_output import ProviderStrategy, ToolStrategy
from pydantic import BaseModel, Field, field_validator
from pydantic_ai import NativeOutput, PromptedOutput

import test_langgraph as graphs
import test_openai_agents as runners
import test_pydantic_ai as typed
from model_server import call_of
from shops import SHOPS, result_of

pytestmark = pytest.mark.flotilla
JSON = '{"dollars": 2, "lines": [{"item": "a"}]}'


@dataclasses.dataclass
class Line:
    item: str
    id: str = dataclasses.field(default_factory=lambda: uuid.uuid4().hex)


class Bill(BaseModel):
    cents: int = Field(alias="dollars")
    lines: list[Line]
    id: uuid.UUID = Field(default_factory=uuid.uuid4)

    @field_validator("cents")
    @classmethod
    def to_cents(cls, dollars):
        return dollars * 100


def response_of(strategy):
    agent = create_agent(graphs.chat(), response_format=strategy(Bill))

    async def ask(script):
        return (await agent.ainvoke({"messages": [("user", script)]}))["structured_response"]

    return ask


def chain(method):
    return graphs.chat().with_structured_output(Bill, method=method).ainvoke


def streamed():
    structured = graphs.chat().with_structured_output(Bill, method="function_calling")

    async def ask(script):
        return [each async for each in structured.astream(script)][-1]

    return ask


TEXT = {"content": JSON}
OUTPUTS = {
    "output tool": (lambda: typed.output(typed.shop(output_type=Bill)), call_of("final_result", JSON)),
    "native": (lambda: typed.output(typed.shop(output_type=NativeOutput(Bill))), TEXT),
    "fenced": (lambda: typed.output(typed.shop(output_type=PromptedOutput(Bill))), {"content": f"```\n{JSON}\n```"}),
    "runner": (lambda: runners.output(runners.shop(output_type=Bill)), TEXT),
    "tool strategy": (lambda: response_of(ToolStrategy), call_of("Bill", JSON)),
    "provider strategy": (lambda: response_of(ProviderStrategy), TEXT),
    "function calling": (lambda: chain("function_calling"), call_of("Bill", JSON)),
    "streamed": (streamed, call_of("Bill", JSON)),
    "json mode": (lambda: chain("json_mode"), TEXT),
    "json schema": (lambda: chain("json_schema"), TEXT),
}


def check(seen):
    first, second = seen[:2]
    assert seen == [first, second] * max(2, len(seen) // 2)
    assert first.id != second.id
    assert [(each.cents, each.model_fields_set) for each in seen] == [(200, {"cents", "lines"})] * len(seen)


@pytest.mark.parametrize("name", OUTPUTS)
async def test_a_structured_output_keeps_its_defaults_in_a_replay(name, server):
    async def shop(_):
        seen.extend([await ask("bill"), await ask("bill")])

    seen, ask, server.replies = [], OUTPUTS[name][0](), [(OUTPUTS[name][1], "")] * 2
    await result_of(shop)
    check(seen)


@pytest.mark.parametrize("name", SHOPS)
async def test_the_arguments_of_an_inline_tool_keep_their_defaults_in_a_replay(name, server):
    async def pay(bill: Bill, note: str = "none") -> str:
        seen.append(bill)
        return note

    seen, server.replies = [], [(call_of("pay", f'{{"bill": {JSON}}}'), "") for _ in range(2)]
    server.replies[1][0]["tool_calls"][0]["id"] = "other"
    assert await result_of(SHOPS[name](pay, inline=True), "pay") == "Done: none, none"
    check(seen)


async def test_a_default_that_was_drawn_as_zero_stays_zero(server):
    class Ticket(BaseModel):
        number: int = Field(default_factory=itertools.count().__next__)

    server.replies = [(call_of("final_result", "{}"), "")]
    assert await result_of(typed.output(typed.shop(output_type=Ticket)), "hi") == {"number": 0}
