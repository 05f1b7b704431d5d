"""The application's worker: shop.py LEDGER SETTINGS_AS_JSON. Neither the nodes nor the clients have this code."""

import asyncio
import json
import logging
import os
import signal
import sys

import flotilla

ledger = os.open(sys.argv[1], os.O_WRONLY | os.O_APPEND)
settings = json.loads(sys.argv[2])

item = flotilla.Signal("item", int)
basket = flotilla.Query("basket", None, list[int])
till = flotilla.Object("till", 0)


@till.method
def ring(state: flotilla.State[int]) -> int:
    state.value += 1
    return state.value


@flotilla.step
async def effect(run: str, name: str, seconds: float) -> None:
    def note(edge):
        # One write, so that the workers' lines do not mix.
        os.write(ledger, f"{run} {name} {edge} {settings['build']} {os.getpid()}\n".encode())

    # Both ends, so that a step that was cut off counts as repeated too.
    note("began")
    await asyncio.sleep(seconds)
    note("ended")


async def sell(plan):
    items = []
    basket.answer(lambda: items)
    await effect(plan["id"], "reserve", 0)
    for _ in range(plan["items"]):
        items.append(await item.receive())
    await asyncio.gather(effect(plan["id"], "charge", plan["seconds"]), effect(plan["id"], "pack", 0.1))
    receipt = await flotilla.call(ring, "main")
    await effect(plan["id"], "ship", 0)
    return {"items": items, "receipt": receipt}


@flotilla.workflow
async def order(plan: dict) -> dict:
    return await sell(plan)


@flotilla.workflow(pinned=True)
async def pinned_order(plan: dict) -> dict:
    return await sell(plan)


async def main():
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(message)s")
    stopping = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stopping.set)
    async with flotilla.WorkflowWorker([order, pinned_order, till], **settings) as worker:
        print(f"worker {os.getpid()} is open", flush=True)
        ends = [asyncio.create_task(stopping.wait()), asyncio.create_task(worker.wait_closed())]
        await next(asyncio.as_completed(ends))


asyncio.run(main())
