"""A counter for each key, as a durable object. A call with an ID counts once, however often it is sent."""

import asyncio

import flotilla

counter = flotilla.Object("counter", initial=0)


@counter.method
def add(count: flotilla.State[int], amount: int) -> int:
    count.value += amount
    return count.value


async def main() -> None:
    async with flotilla.Node([counter], memory=True) as node:
        await asyncio.gather(*(node.call(add, "odd" if n % 2 else "even", 1, id=f"request-{n}") for n in range(50)))
        for key in ("even", "odd"):
            # A caller that does not know whether its call has arrived sends it again.
            await node.call(add, key, 10, id="ten")
            print(f"{key}: {await node.call(add, key, 10, id='ten')}")


if __name__ == "__main__":
    asyncio.run(main())
