"""An order that is charged and packed, or not at all: if a step fails, the earlier ones are undone in reverse."""

import asyncio
from dataclasses import dataclass

import flotilla


@dataclass
class Order:
    item: str
    cents: int


class OutOfStock(Exception):
    pass


# Stands in for the shop's services, which drop duplicates by their idempotency key.
journal: dict[str, str] = {}


def act(what: str) -> None:
    journal.setdefault(flotilla.current_step().idempotency_key, what)


@flotilla.step
async def reserve(item: str) -> None:
    act(f"reserve {item}")


@flotilla.step
async def release(item: str) -> None:
    act(f"release {item}")


@flotilla.step
async def charge(cents: int) -> None:
    act(f"charge {cents}")


@flotilla.step
async def refund(cents: int) -> None:
    act(f"refund {cents}")


@flotilla.step(retry=flotilla.Retry(attempts=3, never=(OutOfStock,)))
async def pack(item: str) -> str:
    if item == "unicorn":
        raise OutOfStock(item)
    act(f"pack {item}")
    return f"parcel of {item}"


@flotilla.workflow(version=1)
async def order_saga(order: Order) -> str:
    async with flotilla.compensating() as saga:
        # Each undo comes first, because a step can fail after its effect.
        saga.undo(release, order.item)
        await reserve(order.item)
        saga.undo(refund, order.cents)
        await charge(order.cents)
        return await pack(order.item)


async def main() -> None:
    async with flotilla.Node([order_saga], memory=True) as node:
        for order in (Order("kettle", 3_000), Order("unicorn", 9_900)):
            run = await node.start(order_saga, order, id=f"order-{order.item}")
            try:
                print(f"{run.id}: {await run.result()}")
            except flotilla.RunFailed as error:
                print(error)
    print("the shop did:", ", ".join(journal.values()))


if __name__ == "__main__":
    asyncio.run(main())
