"""LangGraph raises exceptions for an interrupt and for a handoff, which pass through sagas."""

import pytest
from langgraph.errors import ParentCommand
from langgraph.graph import START, StateGraph
from langgraph.types import Command, interrupt

import flotilla
from flotilla.langgraph import checkpointer
from shops import refusal_of, result_of
from test_step_nodes import sequence

pytestmark = pytest.mark.flotilla

released = []


@flotilla.step
def release() -> None:
    released.append("room")


@pytest.fixture(autouse=True)
def ledger():
    released.clear()


async def confirmed(*nodes):
    graph, config = sequence(dict, *nodes).compile(checkpointer()), {"configurable": {"thread_id": "1"}}
    await graph.ainvoke({}, config)
    return await graph.ainvoke(Command(resume=True), config)


def confirm(state):
    return {"is_confirmed": interrupt("Confirm?")}


async def test_an_interrupt_does_not_undo_the_saga_of_its_node():
    async def reserve(state):
        async with flotilla.compensating() as saga:
            saga.undo(release)
            return confirm(state)

    assert "cannot interrupt after it has registered an undo" in await refusal_of(lambda _: confirmed(reserve))
    assert released == []


async def test_a_node_cannot_register_an_undo_again_after_its_interrupt():
    async def ask(script):
        async def reserve(state):
            saga.undo(release)
            return confirm(state)

        async with flotilla.compensating() as saga:
            await confirmed(reserve)

    assert "cannot interrupt after it has registered an undo" in await refusal_of(ask)
    assert released == []


async def test_an_undo_of_an_earlier_node_runs_once():
    async def ask(script):
        async def reserve(state):
            saga.undo(release)
            return {}

        with pytest.raises(LookupError):
            async with flotilla.compensating() as saga:
                await confirmed(reserve, confirm)
                raise LookupError

    await result_of(ask)
    assert released == ["room"]


async def test_a_node_may_interrupt_after_its_saga_has_ended():
    async def reserve(state):
        async with flotilla.compensating() as saga:
            saga.undo(release)
        return confirm(state)

    assert await result_of(lambda _: confirmed(reserve)) == {"is_confirmed": True}
    assert released == []


async def test_a_handoff_completes_a_saga():
    inner = sequence(dict, lambda state: Command(goto="ship", graph=Command.PARENT))

    async def reserve(state):
        async with flotilla.compensating() as saga:
            saga.undo(release)
            await inner.compile().ainvoke(state)

    builder = StateGraph(dict).add_node(reserve).add_node("ship", lambda state: {"sent": 1}).add_edge(START, "reserve")
    assert await result_of(lambda _: builder.compile().ainvoke({})) == {"sent": 1}
    assert released == []


async def test_a_handoff_that_no_graph_takes_fails_a_saga():
    async def ask(script):
        with pytest.raises(ParentCommand):
            async with flotilla.compensating() as saga:
                saga.undo(release)
                await sequence(dict, lambda state: Command(goto="ship", graph=Command.PARENT)).compile().ainvoke({})

    await result_of(ask)
    assert released == ["room"]
