"""Runs graphs in a process that has not imported the adapter, and prints each outcome with its effects."""

import asyncio
import json
import operator
from typing import Annotated, TypedDict

from langgraph.checkpoint.memory import InMemorySaver
from langgraph.graph import START, StateGraph
from langgraph.types import RetryPolicy

import flotilla

ledger = []
saver = InMemorySaver()
POLICY = RetryPolicy(initial_interval=0.01, jitter=False)


class Cart(TypedDict):
    items: Annotated[list, operator.add]


@flotilla.step
async def charge(failures: int) -> None:
    ledger.append("charged")
    if len(ledger) <= failures:
        raise ConnectionError("no")


async def retried(state):
    await charge(1)


async def retried_once(state):
    await charge.options(at_most_once=True)(1)


async def repeated(state):
    await charge.options(at_most_once=True)(0)
    raise ConnectionError("no")


async def add_fee(state):
    return {"items": ["fee"]}


def graph_of(node, checkpointer=None):
    return StateGraph(Cart).add_node("node", node, retry_policy=POLICY).add_edge(START, "node").compile(checkpointer)


GRAPHS = {
    "retried step": lambda: graph_of(retried),
    "failed at-most-once step": lambda: graph_of(retried_once),
    "finished at-most-once step": lambda: graph_of(repeated),
    "own checkpointer": lambda: graph_of(add_fee, InMemorySaver()),
    "shared checkpointer": lambda: graph_of(add_fee, saver),
    "seeded checkpointer": lambda: graph_of(add_fee, InMemorySaver()),
    "bound checkpointer": lambda: graph_of(add_fee, saver).with_config(configurable={"thread_id": "bound"}),
    "plain function": lambda: graph_of(lambda state: None),
}


@flotilla.workflow
async def shop(name: str) -> list:
    graph, config = GRAPHS[name](), None if "bound" in name else {"configurable": {"thread_id": name}}
    if "seeded" in name:
        await graph.aupdate_state(config, {"items": ["gift"]}, "node")
    for _ in range(2 if "checkpointer" in name else 1):
        state = await graph.ainvoke({"items": ["kettle"]}, config)
    await flotilla.checkpoint("waits", True)
    await flotilla.Signal("end").receive()
    return state["items"]


async def outcome_of(run):
    """Replays the run before its end."""
    has_replayed = False
    while (facts := await run.describe())["status"] == "running":
        if facts["checkpoints"] and facts["waits"] and not has_replayed:
            has_replayed = True
            await run.pause()
            await run.resume()
            await run.signal("end", None)
        await asyncio.sleep(0.01)
    return facts["reason"] if facts["status"] == "paused" else await run.result()


async def main():
    outcomes = {}
    async with flotilla.Node([shop], memory=True) as node:
        for name in GRAPHS:
            ledger.clear()
            outcomes[name] = [await outcome_of(await node.start(shop, name)), len(ledger)]
    print(json.dumps(outcomes))


asyncio.run(main())
