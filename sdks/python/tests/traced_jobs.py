"""An application that uses OpenTelemetry. Each process appends its spans to a file in SPAN_DIRECTORY."""

import asyncio
import os
from pathlib import Path

from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor, ConsoleSpanExporter

import muster

_file = Path(os.environ["SPAN_DIRECTORY"], f"spans-{os.getpid()}").open("a")  # noqa: SIM115
_exporter = ConsoleSpanExporter(out=_file, formatter=lambda span: span.to_json(indent=None) + "\n")
provider = TracerProvider()
# Spans stay in the buffer until the process exits.
provider.add_span_processor(BatchSpanProcessor(_exporter, schedule_delay_millis=3_600_000))
trace.set_tracer_provider(provider)
tracer = trace.get_tracer("shop")

app = muster.App(timeout=90, attempt_timeout=90)


def work(name):
    with tracer.start_as_current_span(name):
        return muster.current().metadata


@app.job("threaded")
def threaded(name: str):
    return work(name)


@app.job("coroutine")
async def coroutine(name: str):
    await asyncio.sleep(0)
    return work(name)


@app.job("isolated", isolate=True)
def isolated(name: str):
    return work(name)


@app.job("parent")
def parent():
    coroutine.on_success(name="child")
    threaded.enqueue(name="direct")
    muster.current().extend_batch([threaded.prepare(name="extension")])


@app.job("durable")
def durable():
    job = muster.current()
    job.call("first", threaded.prepare(name="called"))
    job.sleep_for("second", "1h")


@app.job("flaky", backoff=muster.Backoff.fixed(0))
def flaky():
    job = muster.current()
    if job.attempt == 1:
        raise KeyError("card 4711")
