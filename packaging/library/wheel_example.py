"""A user's first program. Its arguments are the address of the dashboard and the length of the order's sleep."""

import asyncio
import sys

import flotilla


@flotilla.step(retry=flotilla.Retry(attempts=5))
async def charge(item: str) -> str:
    print("charging", item, flush=True)
    return f"paid for {item}"


@flotilla.workflow(version=1)
async def order(item: str) -> list[str]:
    paid = await asyncio.gather(charge(item), charge("box"))
    print("recorded", flush=True)
    await asyncio.sleep(float(sys.argv[2]))
    return list(paid)


async def main() -> None:
    async with flotilla.Node([order], data="data", http=sys.argv[1]) as node:
        print("started", flush=True)
        run = await node.start(order, "kettle", id="order-17")
        print(await run.result())


asyncio.run(main())
