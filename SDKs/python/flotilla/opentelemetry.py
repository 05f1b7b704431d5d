"""OpenTelemetry traces through workflows. Pass `interceptors=[flotilla.opentelemetry.tracing]` to nodes and clients.

Workflow code is replayed, so it starts no spans. The span of a workflow has an ID that every replay derives again, and
is emitted when the function has ended. Handlers and children only continue the context of their sender.
"""

import contextlib
import copy
import functools
import hashlib
from collections.abc import Iterator
from typing import Any

try:
    from opentelemetry import baggage, context, propagate, trace
    from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator
except ModuleNotFoundError as error:
    error.add_note("Install it with: pip install 'flotilla-workflows[opentelemetry]'")
    raise

from . import __version__, _failures, _foreign
from ._attempts import current_step
from ._execution import Execution, running
from ._interceptors import InterceptedCall
from ._loop import log
from ._workflows import RunInfo, current_run
from .errors import RunCancelled

__all__ = ["tracing"]


def tracing(
    call: InterceptedCall, *, tracer_provider: trace.TracerProvider | None = None
) -> contextlib.AbstractContextManager[object]:
    """The interceptor. It uses the global propagator, and the global provider unless `functools.partial` gives one."""
    execution = running()
    if execution is None:
        return _live_span(call, _tracer(tracer_provider or trace.get_tracer_provider()))
    if call.kind == "workflow":
        # A provider may do I/O.
        with _foreign.outside(execution):
            return _workflow(call, execution, _tracer(tracer_provider or trace.get_tracer_provider()))
    if call.kind == "handler":
        return _attached(_context_of_message(call, execution))
    propagate.inject(call.headers, _parent(call))
    return contextlib.nullcontext()


@functools.lru_cache(maxsize=16)
def _tracer(provider: trace.TracerProvider) -> trace.Tracer:
    return provider.get_tracer("flotilla", __version__)


@contextlib.contextmanager
def _attached(values: context.Context) -> Iterator[None]:
    token = context.attach(values)
    try:
        yield
    finally:
        context.detach(token)


def _span_in(values: context.Context) -> trace.SpanContext:
    return trace.get_current_span(values).get_span_context()


def _parent(call: InterceptedCall) -> context.Context:
    """Headers take precedence over `traceparent`, and that over the current span."""
    values = context.get_current()
    if call.traceparent:
        values = TraceContextTextMapPropagator().extract({"traceparent": call.traceparent}, values)
    return propagate.extract(call.headers, values)


def _context_of_message(call: InterceptedCall, execution: Execution) -> context.Context:
    of_start, values = execution.facts.get("headers", {}), context.get_current()
    if call.headers.get("baggage") != of_start.get("baggage"):
        # The propagator adds to the current baggage, which is that of the start.
        values = baggage.clear(values)
    with _attached(values):
        values = _parent(call)
    # A message without a trace shows the headers of the run's start.
    if _span_in(values) == _span_in(propagate.extract(of_start)):
        return trace.set_span_in_context(trace.get_current_span(), values)
    return values


def _attributes(run: RunInfo) -> dict[str, str | int]:
    return {
        "flotilla.workflow.id": run.id,
        "flotilla.workflow.type": run.workflow,
        "flotilla.run.id": run.run_id,
        "flotilla.execution": run.execution,
    }


@contextlib.contextmanager
def _live_span(call: InterceptedCall, tracer: trace.Tracer) -> Iterator[None]:
    """Traces an attempt or a client's request, which no replay repeats."""
    name = f"{call.kind} {call.name}"
    if call.kind == "step":
        attributes = _attributes(current_run()) | {"flotilla.attempt": current_step().attempt}
        with tracer.start_as_current_span(name, attributes=attributes):
            yield
        return
    with _attached(_parent(call)), tracer.start_as_current_span(name, kind=trace.SpanKind.CLIENT) as span:
        propagate.inject(call.headers)
        try:
            yield
        finally:
            if call.workflow_id is not None:
                span.set_attribute("flotilla.workflow.id", str(call.workflow_id))


class _DerivedIds:
    """An `IdGenerator` that gives every replay of an execution the same IDs."""

    def __init__(self, run: RunInfo) -> None:
        self._digest = hashlib.sha256(f"{run.run_id}/{run.execution}".encode()).digest()

    def generate_span_id(self) -> int:
        return int.from_bytes(self._digest[:8])

    def generate_trace_id(self) -> int:
        return int.from_bytes(self._digest[16:])

    def is_trace_id_random(self) -> bool:
        return False


def _workflow(call: InterceptedCall, execution: Execution, tracer: Any) -> contextlib.AbstractContextManager[None]:
    parent = _parent(call)
    if not hasattr(tracer, "id_generator"):
        # Only the SDK's tracer can emit a span with a given ID. Steps then belong to the span of the start.
        return _attached(parent)
    tracer = copy.copy(tracer)
    ids = tracer.id_generator = _DerivedIds(execution.info)
    name, kind, attributes = f"workflow {call.name}", trace.SpanKind.SERVER, _attributes(execution.info)
    trace_id = _span_in(parent).trace_id or ids.generate_trace_id()
    sampling = tracer.sampler.should_sample(parent, trace_id, name, kind, attributes)
    flags = trace.TraceFlags(_span_in(parent).trace_flags & ~trace.TraceFlags.SAMPLED | sampling.decision.is_sampled())
    own = trace.SpanContext(trace_id, ids.generate_span_id(), False, flags, sampling.trace_state)

    def emit(problem: BaseException | None) -> None:
        # An error in the middle of a replay pauses the run.
        if problem is not None and execution.is_replaying:
            return
        with _foreign.outside(execution):
            try:
                span = tracer.start_span(name, parent, kind, attributes, start_time=execution.facts["startedAt"])
                if problem is not None and not isinstance(_failures.decisive(problem), RunCancelled):
                    span.record_exception(problem)
                    span.set_status(trace.StatusCode.ERROR, f"{type(problem).__name__}: {problem}")
                span.end()
            except Exception:
                log.exception("the span of workflow %s (%s) is lost", call.name, call.workflow_id)

    if flags.sampled and not execution.facts.get("isDryRun"):
        execution.observe_end = emit
    return _attached(trace.set_span_in_context(trace.NonRecordingSpan(own), parent))
