"""A deploy after which a replay does not ask what a person has refused."""

import asyncio
import threading

import pytest
from langgraph.graph import START, StateGraph
from langgraph.types import Command, interrupt

import flotilla
from flotilla import langgraph
from flotilla.agents import ApprovalRequest, answer, approval
from shops import echo, events_of, evict, reason_for_pause
from test_langgraph import THREAD

pytestmark = pytest.mark.flotilla

close = flotilla.Signal("close")


async def reason_without_question(run, settings, decided):
    """Deploys code that does not ask, once the run has had its answer."""
    await asyncio.to_thread(decided.wait, 30)
    await evict(run)
    settings["asks"] = False
    await run.signal(close)
    await run.resume()
    return await reason_for_pause(run)


async def by_approval(asks):
    return not asks or bool(await approval("refund"))


async def by_interrupt(asks):
    def review(_):
        return {"pays": not asks or interrupt("Refund?")}

    graph = StateGraph(dict).add_node(review).add_edge(START, "review").compile(langgraph.checkpointer())
    if "__interrupt__" in (state := await graph.ainvoke({}, THREAD)):
        await echo("notified")
        state = await graph.ainvoke(Command(resume=False), THREAD)
    return state["pays"]


@pytest.mark.parametrize("pays_later", [False, True])
@pytest.mark.parametrize("is_allowed", [by_approval, by_interrupt])
async def test_a_run_pauses_before_it_does_what_was_refused(is_allowed, pays_later, caplog):
    @flotilla.step
    async def pay() -> None:
        paid.append(1)

    @flotilla.workflow
    async def flow() -> None:
        pays = await is_allowed(settings["asks"])
        await (pay() if pays and not pays_later else asyncio.sleep(0))
        await echo("decided")
        decided.set()
        await close.receive()
        await (pay() if pays and pays_later else asyncio.sleep(0))

    settings, paid, decided = {"asks": True}, [], threading.Event()
    async with asyncio.timeout(30), flotilla.Node([flow], memory=True) as node:
        run = await node.start(flow)
        if is_allowed is by_approval:
            await answer(run, (await events_of(run, ApprovalRequest, 1))[0].id, False)
        assert "a person has refused" in await reason_without_question(run, settings, decided)
        assert paid == []
        await run.resume(accept=True)
        await run.result()
    assert paid == [1]
    caplog.clear()


async def by_unconditional_resume(asks):
    def review(_):
        return {"pays": not asks or interrupt("Refund?")}

    graph = StateGraph(dict).add_node(review).add_edge(START, "review").compile(langgraph.checkpointer())
    await graph.ainvoke({}, THREAD)
    return (await graph.ainvoke(Command(resume=False), THREAD))["pays"]


@pytest.mark.parametrize("continues", [False, True])
@pytest.mark.parametrize("is_allowed", [by_interrupt, by_unconditional_resume])
async def test_a_run_does_not_end_with_an_outcome_that_was_refused(is_allowed, continues, caplog):
    @flotilla.workflow
    async def flow(pays: bool | None = None) -> bool:
        if pays is None:
            pays = await is_allowed(settings["asks"])
            decided.set()
            await close.receive()
            await (flotilla.continue_as_new(pays) if continues else asyncio.sleep(0))
        return pays

    settings, decided = {"asks": True}, threading.Event()
    async with asyncio.timeout(30), flotilla.Node([flow], memory=True) as node:
        run = await node.start(flow)
        assert "a person has refused" in await reason_without_question(run, settings, decided)
    caplog.clear()
