"""Converts between kombu's messages and jobs."""

from __future__ import annotations

import base64
import re
import time
from typing import Any

from celery.app.task import Context
from celery.utils.time import maybe_iso8601, maybe_make_aware
from kombu.serialization import prepare_accept_content
from kombu.utils import json

from .. import _json
from .._codec import Codec
from .._errors import DecodeError
from .._frameworks import kind_of
from .._options import REPLAY_KEY, NewJob, Priority
from .._proto import jobs_pb2
from .._proto import workers_pb2 as pb
from .._values import MONTH

#: The schema version of task messages. Celery workers accept only this version, so they never receive other jobs.
VERSION = 5_000
#: The message property that identifies the attempt to the result backend, which runs in a pool process.
ATTEMPT = "muster_attempt"
#: The message property that passes the origin on to a retry or a replacement. See `_continuations`.
ORIGIN = "muster_origin"
#: The message property with the id of the replayed job, if `ORIGIN` was set during a replay.
REPLAY = "muster_replay_of"
#: When a command was sent, or the task that a message continues, in milliseconds. See `_revocations`.
SENT_AT = "muster_sent_at"
#: The message property with the tag of the job, and the argument of a chord's poll. See `_chord_headers`.
HEADER_TAG = "muster_header_tag"
#: The metadata entry of a job that its own task sent, for example to a dead-letter queue. The task's outcome stands.
COPY = "muster_copy"

# An exception is final. Only the loss of a pool process leads to another attempt.
_ATTEMPTS = 3


def envelope_of(message: dict[str, Any]) -> dict[str, Any]:
    """Returns a form of the message that can be encoded as JSON. A text body stays readable in the dashboard."""
    body = message["body"]
    return {
        **message,
        "body": body if isinstance(body, str) else base64.b64encode(body).decode(),
        "properties": {**message["properties"], "body_encoding": "utf-8" if isinstance(body, str) else "base64"},
    }


def to_job(
    message: dict[str, Any], id: str, key: str | None, queue: str, priority: Priority | None, is_copy: bool
) -> NewJob[Any]:
    headers, tag = message["headers"], message["properties"].get(HEADER_TAG)
    return NewJob(
        kind_of(headers["task"]),
        json.dumps(envelope_of(message)).encode(),
        content_type=_json.CONTENT_TYPE,
        id=id,
        key=key,
        version=VERSION,
        queue=queue,
        priority=priority,
        run_at=maybe_make_aware(maybe_iso8601(headers["eta"])) if headers.get("eta") else None,
        # Retries and replacements reuse the task id, so it cannot be the job id.
        metadata={"correlation_id": str(headers["id"]), **({COPY: "true"} if is_copy else {})},
        tags=[tag] if tag else None,
        max_attempts=_ATTEMPTS,
        # Celery enforces its own time limits, and has none by default.
        timeout=MONTH,
    )


def decode(payload: jobs_pb2.Payload, codec: Codec, redelivered: bool = False, **properties: Any) -> dict[str, Any]:
    data, _ = codec.read_payload(payload)
    try:
        message: dict[str, Any] = json.loads(data)
        message["properties"]["delivery_info"]["redelivered"] = redelivered
        message["properties"].update(properties)
    except (ValueError, LookupError, TypeError) as error:
        raise DecodeError(f"payload: not a Celery task message: {error!r}") from None
    return message


def from_job(job: pb.LeasedJob, codec: Codec) -> dict[str, Any]:
    attempt = {"id": job.id, "fence": job.fence, "tenant": job.tenant, "kind": job.kind}
    attempt.update(lost=False, checked_at=time.monotonic())
    attempt["children"] = {step.name: step.child_id for step in job.timeline if step.child_id}
    # A requeued attempt does not count, so it leaves a checkpoint instead.
    redelivered = job.attempt > 1 or bool(job.checkpoint)
    message = decode(job.payload, codec, redelivered, delivery_tag=job.fence, **{ATTEMPT: attempt})
    replay_of = job.metadata.get(REPLAY_KEY)
    # A replay's messages are not duplicates of the original job's messages. Its children inherit its metadata entry.
    if replay_of and message["properties"].get(REPLAY) != replay_of:
        message["properties"].pop(ORIGIN, None)
        message["properties"].pop(SENT_AT, None)
        message["properties"][REPLAY] = replay_of
    attempt["sent_at"] = _sent_at(job, message, redelivered)
    return message


def _sent_at(job: pb.LeasedJob, message: dict[str, Any], redelivered: bool) -> int:
    """Returns when the task or the first task of its chain was sent, or else when the job was redriven."""
    # Only the id of a job that a client has created contains a time.
    id = re.match(r"([0-9a-f]{8})-([0-9a-f]{4})-7", job.id)
    available_at = job.available_at.ToMilliseconds()
    if not id:
        return available_at
    # The producer's clock may be behind, and an undelayed job became available when the cluster received it.
    received_at = 0 if redelivered or message["headers"].get("eta") else available_at
    return int(message["properties"].get(SENT_AT) or max(int(id[1] + id[2], 16), received_at))


def context_of_unsent(channel: Any, message: dict[str, Any]) -> Any:
    unsent = channel.message_to_python({**message, "properties": {**message["properties"], "delivery_tag": 0}})
    return context_of(unsent, [unsent.content_type])


def context_of(message: Any, accept: list[str]) -> Any:
    """Returns the request that the task of this kombu message would see."""
    message.accept = prepare_accept_content(accept)
    args, kwargs, embedded = message.decode()
    context = Context(
        {**message.headers, **(embedded or {})},
        args=args,
        kwargs=kwargs,
        called_directly=False,
        delivery_info=message.delivery_info,
        reply_to=message.properties.get("reply_to"),
        correlation_id=message.properties.get("correlation_id"),
    )
    context.ignore_result = message.headers.get("ignore_result")
    return context
