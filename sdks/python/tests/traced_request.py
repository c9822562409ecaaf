"""A web request that creates jobs in every possible way. It exits when they have finished."""

import asyncio
import contextlib

from opentelemetry import trace

import muster
from muster_harness import TIMEOUT, eventually
from traced_jobs import app, coroutine, flaky, isolated, parent, threaded, tracer

STATE = trace.TraceState([("vendor", "abc")])
CALLER = trace.NonRecordingSpan(trace.SpanContext(0xABC, 0xDEF, True, trace.TraceFlags(1), STATE))


def trace_keys(**options):
    metadata = threaded.using(**options).enqueue(name="limit").result(TIMEOUT)
    return sorted(name for name in metadata if name.startswith("trace"))


def entries(count):
    return {f"key{number}": "" for number in range(count)}


with tracer.start_as_current_span("request", trace.set_span_in_context(CALLER)):
    threaded.enqueue(name="threaded")
    asyncio.run(coroutine.aenqueue(name="coroutine"))
    isolated.enqueue(name="isolated")
    flaky.enqueue()
    app.enqueue_many(threaded.using(queue=queue).prepare(name=f"bulk-{queue}") for queue in ("a", "a", "b"))
    app.enqueue_many([threaded.prepare(name="atomic")], atomic=True)

    flow = muster.Workflow()
    flow.add("second", threaded.prepare(name="workflow"), after=[flow.add("first", threaded.prepare(name="workflow"))])
    app.run_workflow(flow)

    batch = app.open_batch(on_success=threaded.prepare(name="callback"))
    parent.using(batch=batch.id).enqueue()
    batch.seal()

    app.set_event_rule("paid", event="order.paid", kind="threaded")
    app.publish("order.paid", {"name": "event"})
    threaded.using(delay="1h", on_cancel=threaded.prepare(name="cleanup")).enqueue(name="cancelled").cancel()

    app.set_schedule("yearly", threaded.prepare(name="schedule"), every="365d")
    app.trigger_schedule("yearly")
    with contextlib.suppress(muster.NotFound):
        threaded.using(queue="rejected", tenant="unknown").enqueue(name="rejected")

    # A new trace context does not turn a repeated enqueue into a conflict.
    assert [threaded.using(key="once").enqueue(name="keyed").existed for _ in range(2)] == [False, True]

    assert trace_keys(metadata=entries(14)) == ["traceparent", "tracestate"]
    assert trace_keys(metadata=entries(15)) == ["traceparent"]
    assert trace_keys(metadata=entries(15), tags=["a"]) == []
    assert trace_keys(metadata={"k": "x" * 957}) == ["traceparent"]
    assert trace_keys(metadata={"k": "é" * 479}) == []
    assert trace_keys(metadata={"k": "x" * 900, "tags": "a"}, tags=["t" * 52]) == []
    assert threaded.using(metadata={"traceparent": "invalid"}).enqueue(name="invalid").result(TIMEOUT) == {
        "traceparent": "invalid"
    }

eventually(lambda: batch.get().ended_at and all(job.finished for job in app.list_jobs()))
