"""A FastAPI program with the real OpenTelemetry SDK. It prints its port, and appends its spans to a file."""

import asyncio
import socket

import fastapi
import httpx
import uvicorn
from opentelemetry import baggage, trace
from opentelemetry.instrumentation.fastapi import FastAPIInstrumentor
from opentelemetry.instrumentation.httpx import HTTPXClientInstrumentor
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor, SpanExporter, SpanExportResult

import flotilla
from flotilla.opentelemetry import tracing


class FileExporter(SpanExporter):
    def export(self, spans):
        with open("spans", "a") as file:
            file.writelines(span.to_json(indent=None) + "\n" for span in spans)
        return SpanExportResult.SUCCESS


listener = socket.create_server(("127.0.0.1", 0))
port = listener.getsockname()[1]
reserve, pay, state = flotilla.Update("reserve"), flotilla.Signal("pay"), flotilla.Query("state")


@flotilla.step
def fetch() -> str:
    return httpx.get(f"http://127.0.0.1:{port}/tenant", trust_env=False, timeout=60).json()


@flotilla.workflow
async def ship() -> str:
    return await fetch()


@flotilla.workflow
async def order() -> str:
    paid = asyncio.Event()
    state.answer(paid.is_set)
    reserve.handle(flotilla.step(lambda: None, name="hold"))

    @pay.handle
    async def charge() -> None:
        await flotilla.step(lambda: None, name="charge")()
        paid.set()

    await paid.wait()
    return await flotilla.child(ship)


app = fastapi.FastAPI()
node = flotilla.Node([order, ship], data="data", interceptors=[tracing])


@app.post("/orders")
async def create() -> None:
    await (await node.start(order, id="o")).update(reserve)


@app.get("/tenant")
async def tenant() -> object:
    return baggage.get_baggage("tenant")


@app.post("/untraced")
async def finish() -> str:
    await node.request("POST", "/v1/workflows/o/signals/pay", {"value": None})
    output = await node.get_run("o").result()
    await node.request("POST", "/v1/workflows/o/queries/state", {"input": None})
    return output


async def main() -> None:
    provider = TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(FileExporter()))
    trace.set_tracer_provider(provider)
    FastAPIInstrumentor.instrument_app(app, excluded_urls="untraced", exclude_spans=["send", "receive"])
    HTTPXClientInstrumentor().instrument()
    async with node:
        print(port)
        await uvicorn.Server(uvicorn.Config(app, log_level="warning")).serve([listener])


asyncio.run(main())
