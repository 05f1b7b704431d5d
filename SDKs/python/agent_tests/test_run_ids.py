"""The IDs of pydantic-ai's runs and conversations, under which tools may keep their data."""

import asyncio

import pytest
from pydantic_ai import RunContext, Tool

import flotilla
from shops import deployed, reason_for_pause
from test_pydantic_ai import shop

pytestmark = pytest.mark.flotilla


def identify(ctx: RunContext) -> str:
    return f"{ctx.run_id} {ctx.conversation_id}"


async def keeps_ids(settings, wait):
    """Returns whether each agent has the IDs that its tool has recorded."""

    async def check(customer):
        result = await agent.run(f"identify;{customer}{settings.get('tone', '')}", deps=customer)
        return f"{result.run_id} {result.conversation_id}" in result.output

    with flotilla.allow_io():
        agent = shop(tools=[identify, *(Tool(lambda: "", name=each) for each in ("ann", "bob", "cy"))])
    checks = await asyncio.gather(*map(check, settings["customers"]))
    await wait()
    return checks


@pytest.mark.parametrize("after", [{"customers": ["ann", "bob"]}, {"tone": " "}])
async def test_an_agent_keeps_its_ids_in_another_order_or_with_an_edited_prompt(after):
    async with deployed({"customers": ["bob", "ann"]}, after, keeps_ids) as run:
        assert await run.result() == [True, True]


async def test_a_run_pauses_if_an_added_agent_takes_the_ids_of_another():
    async with deployed({"customers": ["bob", "ann"]}, {"customers": ["cy", "bob", "ann"]}, keeps_ids) as run:
        assert "the ID of another" in await reason_for_pause(run)


async def test_a_fork_keeps_the_ids_of_an_agent_that_has_begun():
    @flotilla.workflow
    async def chat() -> str:
        return (await agent.run("identify")).output

    agent = shop(tools=[identify])
    async with flotilla.Node([chat], memory=True) as node:
        first = await (run := await node.start(chat)).result()
        assert await (await run.fork("tool:identify")).result() == first
        assert await (await node.start(chat)).result() != first


async def test_a_timeout_holds_in_a_replay_although_the_application_draws_another_id():
    async def body(settings, wait):
        await agent.run("hello", timeout=60, run_id=settings["id"])
        await wait()
        return []

    # A new start time would make the engine warn.
    agent = shop()
    async with deployed({"id": "first"}, {"id": "second"}, body) as run:
        await run.result()


async def test_a_customer_whose_work_a_retry_redoes_gets_other_ids_than_a_later_one():
    @flotilla.step(retry=flotilla.Retry(attempts=1))
    async def check(customer: int) -> None:
        if errors:
            raise errors.pop()

    async def serve(customer):
        await check(customer)
        return (await agent.run("identify", deps=customer)).output

    @flotilla.workflow
    async def loop() -> list[str]:
        outcomes = [(await asyncio.gather(serve(each), return_exceptions=True))[0] for each in (1, 2)]
        if isinstance(outcomes[0], Exception):
            raise outcomes[0]
        return outcomes

    agent, errors = shop(tools=[identify]), [ConnectionError()]
    async with asyncio.timeout(30), flotilla.Node([loop], memory=True) as node:
        run = await node.start(loop)
        with pytest.raises(flotilla.RunFailed):
            await run.result()
        await run.retry()
        assert "after a retry" in await reason_for_pause(run)
        while (status := (await run.describe())["status"]) != "completed":
            await (run.resume(accept=True) if status == "paused" else asyncio.sleep(0.01))
        assert len(set(await run.result())) == 2
