"""Retries the calls of a handler while the cluster is unavailable, or a quota, the backlog or the memory is full."""

from __future__ import annotations

import logging
import math
import time
from typing import TYPE_CHECKING, TypeVar

from google.protobuf.message import Message

from ._errors import ClusterError, OutcomeUnknown
from ._nodes import backoff
from ._ops import Op

if TYPE_CHECKING:
    from ._context import Context

M = TypeVar("M", bound=Message)

FULL = ("QUOTA_EXCEEDED", "MEMORY_FULL", "BACKLOG_FULL")
_OUTAGE_CODES = ("UNAVAILABLE", "DEADLINE_EXCEEDED")
# A quarter of the shortest heartbeat timeout.
_HEARTBEAT_SECONDS = 0.25
# The time that the worker needs to report an outcome before the attempt times out.
_REPORT_SECONDS = 1


def capacity_delay(error: ClusterError) -> float | None:
    """Returns the retry delay if the cluster temporarily lacks capacity for the call."""
    return error.retry_after if error.reason in FULL else None


def call_with_capacity(context: Context, request: Message, response: type[M]) -> Op[M]:
    """Retries until the call's deadline, or for the rest of the attempt after an outage or a `paced` rejection."""
    connection = context._connection
    deadline = time.monotonic() + connection.config.timeout
    paced, maybe_done = 0, False
    while True:
        try:
            call_deadline = time.monotonic() + connection.config.timeout
            return (yield from connection.call_until(call_deadline, request, response, context.tenant, final=FULL))[0]
        except ClusterError as error:
            # A later rejection does not prove that an unanswered request had no effect.
            maybe_done |= isinstance(error, OutcomeUnknown)
            delay, now = capacity_delay(error), time.monotonic()
            time_left = math.inf if context.time_left is None else context.time_left
            if delay is not None and "paced" in error.facts and time_left > 0:
                if not paced:
                    logging.getLogger("muster").warning("Job %s is waiting for capacity: %s", context.id, error)
                delay, paced = backoff(paced, 0.05, 0.8), paced + 1
                deadline = now + delay + connection.config.timeout
            elif error.code in _OUTAGE_CODES and time_left > 0:
                delay = _HEARTBEAT_SECONDS
                deadline = now + delay + connection.config.timeout
            elif delay is None or delay >= min(deadline - now, time_left - _REPORT_SECONDS):
                if maybe_done:
                    raise OutcomeUnknown(
                        error.message, error.code, error.reason, error.field, error.retry_after, error.facts
                    ) from None
                raise
        while (remaining := now + delay - time.monotonic()) > 0 and not context.stop_reason:
            if context._job.HasField("heartbeat_timeout"):
                context.heartbeat()
            yield min(remaining, _HEARTBEAT_SECONDS)
        context.raise_if_stopped()
