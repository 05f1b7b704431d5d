"""A FastAPI service with a node inside. An order is durable before the service answers.

uvicorn order_service:app
gunicorn order_service:app --workers 4 --worker-class uvicorn.workers.UvicornWorker
"""

import contextlib
import os
from collections.abc import AsyncIterator

from fastapi import FastAPI, HTTPException
from pydantic import BaseModel

import flotilla


class Order(BaseModel):
    item: str


paid = flotilla.Signal("paid", int)


@flotilla.step
async def pack(order: Order) -> str:
    return f"parcel of {order.item}"


@flotilla.workflow(version=1)
async def ship_order(order: Order) -> str:
    parcel = await pack(order)
    return f"{parcel}, shipped for {await paid.receive()} cents"


# All workers of a server share the directory. One of them is the node, and another takes over when it ends.
node = flotilla.Node([ship_order], data=os.environ.get("ORDER_DATA", "data"))


@contextlib.asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    async with node:
        yield


app = FastAPI(lifespan=lifespan)


@app.put("/orders/{id}", status_code=202)
async def put_order(id: str, order: Order) -> None:
    try:
        await node.start(ship_order, order, id=id)
    except flotilla.Conflict as error:
        raise HTTPException(409, str(error)) from error


@app.post("/orders/{id}/payment", status_code=202)
async def pay_order(id: str, cents: int) -> None:
    try:
        await node.get_run(id).signal(paid, cents, sender="payment")
    except flotilla.NotFound as error:
        raise HTTPException(404, str(error)) from error


@app.get("/orders/{id}")
async def get_order(id: str) -> str:
    try:
        return await node.get_run(id, ship_order).result(timeout=30)
    except flotilla.NotFound as error:
        raise HTTPException(404, str(error)) from error
    except TimeoutError:
        return "open"


@app.get("/worker")
async def get_worker() -> dict[str, int | bool]:
    return {"process": os.getpid(), "is_node": node.is_node}
