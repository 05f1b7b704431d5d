"""Requests with the same messages, whose options have a customer's data."""

import asyncio

import agents
import pytest

import flotilla
import test_openai_agents as runners
import test_pydantic_ai as typed
from flotilla import openai_agents
from flotilla.agents._model_requests import shaping_options
from flotilla.agents._replay import digest
from shops import SHOPS, reason_for_pause
from test_langgraph import chat

pytestmark = pytest.mark.flotilla


async def summarize(name, body):
    if name == "pydantic-ai":
        await typed.shop().run("hello", model_settings={"extra_body": body})
    elif name == "openai-agents":
        await openai_agents.run(runners.shop(model_settings=agents.ModelSettings(extra_body=body)), "hello")
    else:
        await chat().ainvoke("hello", extra_body=body)


@pytest.mark.parametrize("name", SHOPS)
async def test_a_redone_request_does_not_take_the_answer_to_one_with_other_options(name, server, caplog):
    @flotilla.step
    async def fetch(customer: str) -> str:
        if customer == "ann" and outage:
            raise outage.pop()
        return customer

    @flotilla.workflow
    async def batch() -> None:
        failures = []
        for customer in "ann", "bob":
            try:
                await summarize(name, {"user_profile": await fetch(customer)})
            except flotilla.StepFailed as failure:
                failures.append(failure)
        if failures:
            raise failures[0]

    outage = [ConnectionError()]
    async with asyncio.timeout(30), flotilla.Node([batch], memory=True) as node:
        with pytest.raises(flotilla.RunFailed):
            await (run := await node.start(batch)).result()
        await run.retry()
        assert "would make a new request" in await reason_for_pause(run)
        await run.resume(accept=True)
        assert "came earlier in the run" in await reason_for_pause(run)
        await run.resume(accept=True)
        await run.result()
    assert [each["user_profile"] for each in server.requests] == ["bob", "ann"]
    caplog.clear()


def test_the_comparison_of_options_consumes_no_iterator():
    parts = iter(["a"])
    digest(shaping_options({"extra_args": {"prediction": {"content": parts}}}))
    assert [*parts] == ["a"]
