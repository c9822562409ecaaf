"""Traces jobs if the application has configured OpenTelemetry. Otherwise OpenTelemetry is never imported."""

from __future__ import annotations

import contextlib
import functools
import sys
from collections.abc import Sequence
from typing import TYPE_CHECKING

from ._proto import events_pb2, jobs_pb2, workers_pb2

if TYPE_CHECKING:
    from ._spans import Spans

_UNTRACED = contextlib.nullcontext()


@functools.cache
def _load() -> Spans:
    from ._spans import Spans

    return Spans()


def _active() -> Spans | None:
    if "opentelemetry.trace" not in sys.modules:
        return None
    spans = _load()
    return spans if spans.has_provider() else None


def send(specs: Sequence[jobs_pb2.JobSpec]) -> contextlib.AbstractContextManager[object]:
    """Covers a call that creates jobs with one producer span per queue, and adds its context to their metadata."""
    spans = _active()
    return spans.send(specs) if spans else _UNTRACED


def publish(event: events_pb2.PublishEventRequest) -> contextlib.AbstractContextManager[object]:
    """Like `send`, for an event. The jobs of matching rules inherit the event's metadata."""
    spans = _active()
    return spans.publish(event) if spans else _UNTRACED


def process(job: workers_pb2.LeasedJob, encrypted: bool) -> contextlib.AbstractContextManager[object]:
    """Covers an attempt with a consumer span, which is a child of the context in the job's metadata."""
    spans = _active()
    return spans.process(job, encrypted) if spans else _UNTRACED


def wait(record: jobs_pb2.StepRecord) -> None:
    """Emits a span for a wait that has completed, as a child of the current span."""
    if spans := _active():
        spans.wait(record)


def flush() -> None:
    """Exports buffered spans, for a process that exits without running `atexit` functions."""
    if spans := _active():
        spans.flush()
