"""Enqueues task messages, so that a retried publish never creates a second job."""

from __future__ import annotations

import collections
import warnings
from typing import Any

from celery import current_app
from celery.app import amqp

from .. import _values as check
from .._errors import ClusterError, InvalidArgument, OutcomeUnknown
from . import _message
from ._config import Config
from ._errors import broker_errors
from ._outages import log, outlast_outage
from ._results import record_failure

_TOO_LARGE = ("PAYLOAD_TOO_LARGE", "REQUEST_TOO_LARGE")
_UNCONFIRMED_MAX = 10_000

# The job ids of messages whose publish had an unknown outcome, oldest first. A retry by Celery, kombu or the
# application reuses them. Ids cannot be derived from the message, because a task id may be sent twice on purpose.
_unconfirmed: collections.OrderedDict[int, list[str]] = collections.OrderedDict()


def publish(channel: Any, config: Config, message: dict[str, Any], queues: list[str]) -> None:
    try:
        with broker_errors():
            _enqueue(config, message, queues)
    except InvalidArgument as error:
        if error.field != "payload" or not _is_sending_callback():
            raise
        # The previous task has done its work, so the failure belongs to the task that cannot be sent.
        log.error("Cannot send task %s[%s]: %s", message["headers"]["task"], message["headers"]["id"], error)
        unsent = channel.message_to_python({**message, "properties": {**message["properties"], "delivery_tag": 0}})
        record_failure(current_app, _message.context_of(unsent, [unsent.content_type]), error)


def _is_sending_callback() -> bool:
    """Whether Celery is sending the next step of a chain, a linked task or a chord's body."""
    flag = getattr(amqp, "_callback_publish_retry", None)
    return bool(flag and flag.get())


def _enqueue(config: Config, message: dict[str, Any], queues: list[str]) -> None:
    headers, number = message["headers"], message["properties"]["priority"]
    priority = config.priorities.get(number)
    if number and priority is None:
        warnings.warn(f"Muster ignores priority {number}; add it to the transport option priorities", stacklevel=1)
    key = hash((str(headers["id"]), headers["task"], headers.get("retries"), message["body"], *queues))
    earlier = _unconfirmed.pop(key, None)
    ids = earlier or [check.new_id() for _ in queues]
    jobs = [_message.to_job(message, id, queue, priority) for id, queue in zip(ids, queues, strict=True)]
    uncertain = earlier is not None

    def send() -> None:
        nonlocal uncertain
        try:
            config.client.enqueue_many(jobs, atomic=True)
        except ClusterError as error:
            uncertain |= isinstance(error, OutcomeUnknown)
            raise

    try:
        outlast_outage(config.client._connection, send)
    except ClusterError as error:
        if earlier and error.reason == "JOB_CONFLICT":
            # The earlier publish took effect. This message differs from it only in headers such as `eta`.
            return
        if error.reason in _TOO_LARGE:
            raise InvalidArgument("payload", f"task {headers['task']} is too large: {error.message}") from None
        if not uncertain:
            raise
        _unconfirmed[key] = ids
        if len(_unconfirmed) > _UNCONFIRMED_MAX:
            _unconfirmed.popitem(last=False)
        raise OutcomeUnknown(f"task {headers['id']} may have been enqueued", error.code, error.reason) from None
