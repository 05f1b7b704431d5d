"""Traces with the real OpenTelemetry SDK."""

import asyncio
import functools
import json

import httpx
import pytest
from opentelemetry import baggage, trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

import flotilla
from flotilla.opentelemetry import tracing
from support import SDK, echo, eventually, started

TRACEPARENT = f"00-{7:032x}-{9:016x}-01"


def test_one_trace_runs_from_a_request_to_an_outgoing_call_across_a_kill(tmp_path) -> None:
    for path, last_span in ("orders", "POST /orders"), ("untraced", "GET /tenant"):
        with started((SDK / "tests/sites/traced_site.py").read_text(), tmp_path) as site:
            url = f"http://127.0.0.1:{int(site.stdout.readline())}/{path}"
            answer = httpx.post(url, headers={"baggage": "tenant=acme"}, trust_env=False, timeout=60).json()
            eventually(lambda name=last_span: name in (tmp_path / "spans").read_text())
    assert answer == "acme"
    spans = [json.loads(line) for line in (tmp_path / "spans").read_text().splitlines()]
    names = {span["context"]["span_id"]: span["name"] for span in spans} | {None: None}
    assert len({span["context"]["trace_id"] for span in spans}) == 1
    assert [(span["name"], names[span["parent_id"]]) for span in sorted(spans, key=lambda span: span["name"])] == [
        ("GET", "step fetch"),
        ("GET /tenant", "GET"),
        ("POST /orders", None),
        ("start order", "POST /orders"),
        ("step charge", "workflow order"),
        ("step fetch", "workflow ship"),
        ("step hold", "update reserve"),
        ("update reserve", "POST /orders"),
        ("workflow order", "start order"),
        ("workflow ship", "workflow order"),
    ]
    starts = {span["name"]: span["start_time"] for span in spans}
    assert starts["workflow order"] < starts["step hold"]


@flotilla.workflow
async def countdown(left: int) -> None:
    await echo(1)
    await asyncio.sleep(3600)
    if left:
        await flotilla.continue_as_new(left - 1)
    raise KeyError("end")


async def spans_of(simulate, traceparent, **settings):
    provider, exporter = TracerProvider(shutdown_on_exit=False), InMemorySpanExporter()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    hook = functools.partial(tracing, tracer_provider=provider)
    async with simulate([countdown], nodes=1, interceptors=[hook], **settings) as sim:
        run = await sim.request("POST", "/v1/workflows", {"type": "countdown", "input": 1}, traceparent=traceparent)
        with pytest.raises(flotilla.RunFailed):
            await sim.get_run(run["id"]).result()
    return exporter.get_finished_spans()


@pytest.mark.parametrize("settings", [{"replay_always": True}, {"evict_after": 0.01}])
@pytest.mark.parametrize("traceparent", [TRACEPARENT, None])
async def test_each_execution_has_one_span_however_often_it_is_replayed(
    simulate, caplog, traceparent, settings
) -> None:
    spans = await spans_of(simulate, traceparent, **settings)
    assert [span.name for span in spans] == ["step echo", "workflow countdown"] * 2
    assert [span.status.is_ok for span in spans] == [True, True, True, False]
    assert len({span.context.span_id for span in spans}) == 4
    for step, workflow in spans[:2], spans[2:]:
        assert step.parent[:2] == workflow.context[:2]
        assert (workflow.parent and workflow.parent[:2]) == (traceparent and (7, 9))
    assert not [record for record in caplog.records if record.name.startswith("opentelemetry")]


async def test_an_unsampled_trace_has_no_spans(simulate) -> None:
    assert await spans_of(simulate, TRACEPARENT[:-1] + "0") == ()


async def test_without_a_provider_the_context_still_reaches_steps(simulate) -> None:
    @flotilla.workflow
    async def look() -> int:
        return await flotilla.step(lambda: trace.get_current_span().get_span_context().trace_id)()

    async with simulate([look], nodes=1, interceptors=[tracing]) as sim:
        assert await (await sim.start(look, traceparent=TRACEPARENT)).result() == 7


async def test_the_baggage_of_a_message_replaces_that_of_the_start(simulate) -> None:
    look = flotilla.Update("look", str, dict[str, str])

    @flotilla.workflow
    async def account() -> None:
        async def handle(_: str) -> dict[str, str]:
            return await flotilla.step(lambda: dict(baggage.get_all()))()

        look.handle(handle)
        await asyncio.sleep(3600)

    async with simulate([account], nodes=1, interceptors=[tracing]) as sim:
        run = await sim.start(account, headers={"baggage": "user=ann"})
        assert await run.update(look, "", headers={"baggage": "team=ops"}) == {"team": "ops"}
        assert await run.update(look, "", headers={"baggage": ""}) == {}
        assert await run.update(look, "") == {"user": "ann"}
