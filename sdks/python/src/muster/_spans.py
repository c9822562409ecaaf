"""OpenTelemetry spans. All attribute names are in this module, because the messaging conventions still change."""

from __future__ import annotations

import contextlib
import uuid
from collections.abc import Iterator, MutableMapping, Sequence

from opentelemetry import context, trace
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

from . import __version__
from ._info import step_state, step_type
from ._options import is_debug, with_hooks
from ._outcomes import Snooze, Throttled
from ._proto import events_pb2, jobs_pb2, workers_pb2
from ._values import PAIRS_BYTES_MAX, PAIRS_MAX

# Nodes and the other SDKs read W3C trace context, so the application's global propagator does not apply.
_PROPAGATOR = TraceContextTextMapPropagator()
_FLUSH_MILLISECONDS = 1_500


class Spans:
    def __init__(self) -> None:
        self._tracer = trace.get_tracer("muster", __version__)

    def has_provider(self) -> bool:
        """Returns false if OpenTelemetry was imported, for example by another library, but not configured."""
        return not isinstance(trace.get_tracer_provider(), trace.ProxyTracerProvider | trace.NoOpTracerProvider)

    @contextlib.contextmanager
    def send(self, specs: Sequence[jobs_pb2.JobSpec]) -> Iterator[None]:
        queues: dict[str, list[jobs_pb2.JobSpec]] = {}
        for spec in specs:
            queues.setdefault(spec.queue or "default", []).append(spec)
        with contextlib.ExitStack() as stack:
            for queue, jobs in queues.items():
                attributes = _attributes("send", "send", queue)
                if len(jobs) > 1:
                    attributes["messaging.batch.message_count"] = len(jobs)
                elif jobs[0].id:
                    attributes["messaging.message.id"] = jobs[0].id
                if all(job.kind == jobs[0].kind for job in jobs):
                    attributes["muster.job.kind"] = jobs[0].kind
                headers = stack.enter_context(self._produce(f"send {queue}", attributes))
                for job in jobs:
                    for part in with_hooks(job):
                        _inject(headers, part.metadata, part.tags)
            yield

    @contextlib.contextmanager
    def publish(self, event: events_pb2.PublishEventRequest) -> Iterator[None]:
        attributes = _attributes("publish", "send", event.name) | {"messaging.message.id": event.id}
        with self._produce(f"publish {event.name}", attributes) as headers:
            _inject(headers, event.metadata, ())
            yield

    @contextlib.contextmanager
    def _produce(self, name: str, attributes: dict[str, str | int]) -> Iterator[dict[str, str]]:
        # The span does not become current, because an abandoned operation is closed in an arbitrary context.
        span = self._tracer.start_span(name, kind=trace.SpanKind.PRODUCER, attributes=attributes)
        headers: dict[str, str] = {}
        _PROPAGATOR.inject(headers, trace.set_span_in_context(span))
        with _ending(span, hide_errors=False):
            yield headers

    @contextlib.contextmanager
    def process(self, job: workers_pb2.LeasedJob, encrypted: bool) -> Iterator[None]:
        attributes: dict[str, str | int] = {
            **_attributes("process", "process", job.queue),
            "messaging.message.id": job.id,
            "muster.tenant": job.tenant,
            "muster.job.kind": job.kind,
            "muster.job.attempt": job.attempt,
        }
        parent = _PROPAGATOR.extract(dict(job.metadata), context.get_current())
        if is_debug(job.metadata):
            parent = _sampled(parent, job.id)
        span = self._tracer.start_span(f"process {job.queue}", parent, trace.SpanKind.CONSUMER, attributes)
        token = context.attach(trace.set_span_in_context(span, parent))
        try:
            with _ending(span, hide_errors=encrypted):
                yield
        finally:
            context.detach(token)

    def wait(self, record: jobs_pb2.StepRecord) -> None:
        attributes = {
            "muster.step.name": record.name,
            "muster.step.type": step_type(record.type),
            "muster.step.state": step_state(record.state),
        }
        if record.child_id:
            attributes["muster.step.child_id"] = record.child_id
        end = record.completed_at.ToNanoseconds()
        # A signal that arrived before its wait has no opening time, or one that is later than its arrival.
        start = min(record.opened_at.ToNanoseconds() or end, end)
        span = self._tracer.start_span(
            f"{step_type(record.type)} {record.name}", attributes=attributes, start_time=start
        )
        if record.state == jobs_pb2.STEP_STATE_FAILED:
            span.set_attribute("error.type", getattr(record.error, "class"))
            span.set_status(trace.StatusCode.ERROR)
        span.end(end)

    def flush(self) -> None:
        if force_flush := getattr(trace.get_tracer_provider(), "force_flush", None):
            force_flush(_FLUSH_MILLISECONDS)


def _attributes(operation: str, operation_type: str, destination: str) -> dict[str, str | int]:
    return {
        "messaging.system": "muster",
        "messaging.operation.name": operation,
        "messaging.operation.type": operation_type,
        "messaging.destination.name": destination,
    }


def _sampled(parent: context.Context, job_id: str) -> context.Context:
    """The API cannot force sampling, but parent-based samplers, including the default, follow a sampled parent."""
    origin = trace.get_current_span(parent).get_span_context()
    if not origin.is_valid:
        # Ids derived from the job's id put all of its attempts in one trace.
        number = uuid.UUID(job_id).int
        origin = trace.SpanContext(number, number % 2**64, True)
    flags = trace.TraceFlags(origin.trace_flags | trace.TraceFlags.SAMPLED)
    sampled = trace.SpanContext(origin.trace_id, origin.span_id, True, flags, origin.trace_state)
    return trace.set_span_in_context(trace.NonRecordingSpan(sampled), parent)


@contextlib.contextmanager
def _ending(span: trace.Span, hide_errors: bool) -> Iterator[None]:
    """Ends the span. With `hide_errors`, an exception's message and stack trace are not exported."""
    try:
        yield
    except (Snooze, Throttled):
        raise
    except Exception as error:
        span.set_attribute("error.type", type(error).__name__)
        span.set_status(trace.StatusCode.ERROR)
        if not hide_errors:
            # Recording calls the exception's `__str__`, whose failure must not replace the exception.
            with contextlib.suppress(Exception):
                span.record_exception(error)
        raise
    finally:
        span.end()


def _inject(headers: dict[str, str], metadata: MutableMapping[str, str], tags: Sequence[str]) -> None:
    """Adds as much of the trace context as fits. A context that the caller supplied takes precedence."""
    if "traceparent" in metadata or "traceparent" not in headers:
        return
    used = dict(metadata)
    if tags:
        # The cluster stores tags in the metadata.
        used["tags"] = ",".join(filter(None, [used.get("tags"), *tags]))
    size = sum(len(name.encode()) + len(value.encode()) for name, value in used.items())
    for count, name in enumerate(("traceparent", "tracestate"), len(used) + 1):
        size += len(name) + len(headers.get(name, "").encode())
        if name not in headers or name in metadata or count > PAIRS_MAX or size > PAIRS_BYTES_MAX:
            return
        metadata[name] = headers[name]
