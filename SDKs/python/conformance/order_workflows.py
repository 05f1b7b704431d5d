"""The workflows of the fleet scenarios and the benchmarks. Their steps have no gates."""

import asyncio
from typing import TypedDict

import flotilla
from support import append_to_ledger


class Item(TypedDict):
    quantity: int
    priceCents: int


class Order(TypedDict):
    order: str
    items: list[Item]


class StepCount(TypedDict):
    steps: int


@flotilla.step
async def process(order: str, name: str) -> str:
    step = flotilla.current_step()
    append_to_ledger(order, name, step.idempotency_key, step.fencing_token)
    await asyncio.sleep(0.06)
    return f"{name}-{step.idempotency_key}"


@flotilla.step
async def notify(order: str) -> None:
    await process(order, "notify")


@flotilla.workflow
async def order_processing(order: Order) -> dict[str, object]:
    async def act(name: str) -> str:
        return await process.options(name=name)(order["order"], name)

    reservation, charge, parcel = await act("reserve"), await act("charge"), await act("pack")
    await asyncio.sleep(0.3)
    tracking_code = await act("ship")
    await notify(order["order"])
    return {
        "order": order["order"],
        "totalCents": sum(item["quantity"] * item["priceCents"] for item in order["items"]),
        "reservation": reservation,
        "charge": charge,
        "parcel": parcel,
        "trackingCode": tracking_code,
    }


@flotilla.step
async def step(index: int) -> int:
    return index


@flotilla.workflow
async def benchmark_steps(input: StepCount) -> int:
    for index in range(input["steps"]):
        await step(index)
    return input["steps"]
