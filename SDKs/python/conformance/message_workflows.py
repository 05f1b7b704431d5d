"""Messages, and work that happens outside the run."""

import asyncio

import flotilla
from support import HOUR, MOMENT, Declined, act, append_to_ledger, or_none, outcome, quick_retry

number = flotilla.Signal("number", int)
deposit = flotilla.Update("deposit", int, int)
scaled = flotilla.Query("scaled", int, int)


@flotilla.workflow(name="sum")
async def add_up() -> int:
    total = 0

    def scale(factor: int) -> int:
        if factor < 0:
            raise Declined("negative")
        return total * factor

    scaled.answer(scale)
    async for value in number:
        if value == 0:
            break
        total += value
    return total


@flotilla.workflow
async def account() -> list[int]:
    balance = 0

    async def take_deposits() -> None:
        nonlocal balance
        async for request in deposit:
            if request.input > 0:
                await request.reply(balance + request.input)
                balance += request.input
            else:
                await request.reject(f"not positive: {request.id}")

    async with asyncio.TaskGroup() as group:
        deposits = group.create_task(take_deposits())
        funded = await flotilla.condition(lambda: balance if balance >= 10 else None, returns=int, name="funded")
        deposits.cancel()
    try:
        rich = await flotilla.condition(
            lambda: balance if balance >= 1_000 else None, returns=int, name="rich", timeout=MOMENT
        )
    except TimeoutError:
        rich = -1
    await act("end")
    return [funded, rich]


@flotilla.workflow
async def awakeables() -> list[str]:
    approval = await flotilla.awakeable("approval", str)
    early = await or_none(approval.result(timeout=MOMENT))
    await flotilla.checkpoint("token", approval.token)
    answer = await outcome(approval.result())
    expiring = await flotilla.awakeable("expiring", str, timeout=MOMENT)
    expired = await outcome(expiring.result())
    await act("end")
    return [early, answer, expired]


@flotilla.workflow
async def double(value: int) -> int:
    await act("double")
    if value < 0:
        raise Declined("negative")
    return value * 2


@flotilla.workflow
async def children() -> list[str]:
    id = flotilla.current_run().id
    results = [str(await flotilla.child(double, 21, id=f"{id}-good", attributes={"role": "child"}))]
    results.append(await outcome(flotilla.child(double, -1, name="bad", id=f"{id}-bad")))
    adder = await flotilla.start_child(add_up, id=f"{id}-sum")
    for value in (5, 0):
        await number.send(adder.id, value)
    results += [str(await adder.result()), await outcome(number.send("nobody", 1))]
    await flotilla.start_child(add_up, id=f"{id}-terminated")
    await flotilla.start_child(add_up, id=f"{id}-cancelled", when_parent_ends="cancel")
    await flotilla.start_child(add_up, id=f"{id}-abandoned", when_parent_ends="abandon")
    await act("end")
    return results


@flotilla.workflow
async def parent(workflow: str) -> str:
    return await outcome(flotilla.child(workflow, returns=str, id=f"{flotilla.current_run().id}-child"))


parent_python = flotilla.workflow(parent.function, name="parent_python")


@flotilla.workflow
async def only_python() -> str:
    return await flotilla.step(lambda: "python", name="language")()


counter = flotilla.Object("counter", 100)


@counter.method
def add(state: flotilla.State[int], amount: int) -> int:
    state.value += amount
    # The change above must not last.
    if amount < 0:
        raise Declined("negative")
    return state.value


@flotilla.workflow
async def objects() -> list[str]:
    results = []
    for amount in (1, -5, 2):
        results.append(await outcome(flotilla.call(add, flotilla.current_run().id, amount)))
        await act("added", f"added-{len(results)}")
    return results


@flotilla.workflow
async def tasks() -> list[int]:
    queue = flotilla.current_run().id
    squared = await flotilla.task("square", 3, returns=int, queue=queue, retry=quick_retry(2))
    graph = {
        "tasks": {
            "first": {"task": "square", "input": {"$from": "input"}, "queue": queue},
            "second": {"task": "square", "input": {"$from": "first"}, "queue": queue},
        },
        "output": {"$from": "second"},
    }
    return [squared, await flotilla.graph(graph, 2, returns=int)]


@flotilla.service
async def beacon(instance: flotilla.Instance) -> None:
    await instance.ready("beacon.invalid:80")
    while not (endpoints := await instance.endpoints("beacon")):
        await asyncio.sleep(0.01)
    instance.report(succeeded=True)
    instance.log(f"found {endpoints[0]['address']}")
    try:
        await asyncio.sleep(HOUR)
    finally:
        append_to_ledger("beacon", "stopped", "", instance.number)
