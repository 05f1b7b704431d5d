"""A step of a graph reads its customer from the context or the config, and has equal arguments for all of them."""

import asyncio
import collections
import dataclasses

import pytest
from langgraph.config import get_config
from langgraph.runtime import get_runtime

import flotilla
from shops import deployed, reason_for_pause
from test_graph_renames import caller_of
from test_step_nodes import sequence

pytestmark = pytest.mark.flotilla


@dataclasses.dataclass
class Customer:
    customer_id: str = ""
    region: str = ""


def from_service():
    return get_runtime().context.customer_id


#: How a step finds a name, and how a graph gets it.
SOURCES = {
    "service": (lambda state: {"name": from_service()}, lambda name: {"context": Customer(name)}),
    "runtime": (lambda state: {"name": get_runtime().context.region}, lambda name: {"context": Customer(region=name)}),
    "config": (
        lambda state: {"name": get_config()["configurable"]["shop"]},
        lambda name: {"config": {"configurable": {"shop": name}}},
    ),
}


@pytest.mark.parametrize("wrap", [lambda step: step, caller_of])
@pytest.mark.parametrize("source", SOURCES)
async def test_a_retry_does_not_give_a_customer_the_result_of_the_next(source, wrap, caplog):
    read, options = SOURCES[source]
    failures = collections.UserDict(ann=ValueError("down"))

    @flotilla.step
    def check(name: str) -> None:
        if name in failures:
            raise failures.pop(name)

    @flotilla.workflow
    async def bill() -> list:
        results = []
        for name in "ann", "bob":
            try:
                await check(name)
                results.append(await graph.ainvoke({}, **options(name)))
            except flotilla.StepFailed as problem:
                results.append(problem)
        if isinstance(results[0], Exception):
            raise results[0]
        return results

    graph = sequence(dict, wrap(flotilla.step(read, name="invoice"))).compile()
    async with asyncio.timeout(30), flotilla.Node([bill], memory=True) as node:
        run = await node.start(bill)
        with pytest.raises(flotilla.RunFailed):
            await run.result()
        await run.retry()
        assert "invoice" in await reason_for_pause(run)
    caplog.clear()


@pytest.mark.parametrize("source", SOURCES)
async def test_parallel_customers_keep_their_results_in_another_order(source):
    read, options = SOURCES[source]

    async def body(settings, wait):
        results = await asyncio.gather(*(graph.ainvoke({}, **options(each)) for each in settings["names"]))
        await wait()
        return [each["name"] for each in results]

    graph = sequence(dict, flotilla.step(read, name="invoice")).compile()
    async with deployed({"names": ["ann", "bob"]}, {"names": ["bob", "ann"]}, body) as run:
        assert await run.result(timeout=30) == ["bob", "ann"]
