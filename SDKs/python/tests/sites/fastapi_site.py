"""A FastAPI site whose node lives as long as each worker."""

import asyncio
import contextlib
import contextvars
import os

import fastapi
import psycopg

import flotilla

customer = contextvars.ContextVar("customer", default=None)


@flotilla.step
async def look_up() -> str | None:
    # It has no retry policy, so a failure that a reload causes would fail the run.
    await asyncio.sleep(0.1)
    return await asyncio.to_thread(customer.get)


@flotilla.step(retry=flotilla.Retry(attempts=100, max_delay=0.5))
async def insert(id: str, seen: str | None) -> None:
    async with await psycopg.AsyncConnection.connect() as connection:
        await connection.execute(
            "insert into orders values (%s, %s) on conflict do nothing", [id, seen or customer.get()]
        )


@flotilla.workflow
async def order() -> None:
    await insert(flotilla.current_run().id + "/first", None)
    await insert(flotilla.current_run().id, await look_up())


node = flotilla.Node([order], data="data")


@contextlib.asynccontextmanager
async def lifespan(app):
    async with node:
        yield


app = fastapi.FastAPI(lifespan=lifespan)


@app.get("/orders/{id}")
async def place(id: str):
    customer.set(id)
    await node.start(order, id=id)
    return {"worker": os.getpid()}


@app.get("/count")
async def count():
    return (await node.request("GET", "/v1/workflow-count"))["byStatus"]
