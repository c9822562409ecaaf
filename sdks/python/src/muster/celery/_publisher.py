"""Enqueues task messages, so that a retried publish never creates a second job."""

from __future__ import annotations

import collections
import warnings
from typing import Any

from celery import current_app
from celery.exceptions import Reject

from .. import _values as check
from .._errors import ClusterError, InvalidArgument, OutcomeUnknown
from . import _chord_headers, _chord_polls, _continuations, _full_backlog, _internals, _message
from ._attempts import attempt_of, current_request, has_lost_lease
from ._config import Config
from ._errors import TOO_LARGE, LeaseLost, TransientError, broker_errors, explain
from ._outages import is_backlog_full, log, outlast_outage
from ._results import record_failure

_UNCONFIRMED_MAX = 10_000

# The job ids of messages whose publish had an unknown outcome, oldest first. A retry by Celery, kombu or the
# application reuses them. Ids cannot be derived from the message, because a task id may be sent twice on purpose.
_unconfirmed: collections.OrderedDict[int, list[str]] = collections.OrderedDict()


def publish(channel: Any, config: Config, message: dict[str, Any], queues: list[str]) -> None:
    try:
        with broker_errors():
            _enqueue(channel, config, message, queues)
    except InvalidArgument as error:
        if error.field != "payload" or not _internals.is_sending_callback():
            raise
        # The previous task has done its work, so the failure belongs to the task that cannot be sent.
        log.error("Cannot send task %s[%s]: %s", message["headers"]["task"], message["headers"]["id"], error)
        record_failure(current_app, _message.context_of_unsent(channel, message), error)


def _enqueue(channel: Any, config: Config, message: dict[str, Any], queues: list[str]) -> None:
    headers, number = message["headers"], message["properties"]["priority"]
    priority = config.priorities.get(number)
    if number and priority is None:
        warnings.warn(f"Muster ignores priority {number}; add it to the transport option priorities", stacklevel=1)
    _chord_polls.hasten(channel, message)
    connection, request = config.client._connection, current_request()
    callback = request is not None and _internals.is_sending_callback()
    successor = request is not None and not callback and _continuations.is_successor(request, headers)
    identity = _continuations.identify(channel, request, message) if callback or successor else None
    sender = _continuations.sender_of(request)
    keyed_as = _continuations.identify_error_callback(channel, sender, message) or identity
    keys = _continuations.keys_of(sender, keyed_as, queues) if keyed_as else [None] * len(queues)
    if identity:
        message["properties"][_message.SENT_AT] = request.properties[_message.ATTEMPT]["sent_at"]
    if successor:
        _continuations.pass_origin(request, message)
    _chord_headers.pass_tag(request, message, is_continuation=callback or successor)
    digest = hash((str(headers["id"]), headers["task"], headers.get("retries"), message["body"], *queues))
    earlier = _unconfirmed.pop(digest, None)
    ids = earlier or [check.new_id() for _ in queues]
    is_copy = request is not None and not successor and headers["id"] == request.id
    jobs = [_message.to_job(message, *each, priority, is_copy) for each in zip(ids, keys, queues, strict=True)]
    uncertain = earlier is not None
    must_not_fail = request is not None and _continuations.must_not_fail(request, callback)
    is_poll = request is not None and request.task == _continuations.CHORD_UNLOCK
    attempt = attempt_of(request)

    def send() -> None:
        nonlocal uncertain
        # Redis lets only one attempt send a chord's body, so that body is sent even after the lease has been lost.
        if has_lost_lease(connection) and not (callback and must_not_fail and not is_poll):
            log.warning("Task %s lost its lease, so it does not send task %s", request.id, headers["task"])
            if successor or is_poll:
                # An exception in `celery.chord_unlock` would fail the chord.
                return
            raise Reject(LeaseLost("the task lost its lease"))
        try:
            if identity or must_not_fail or (attempt and _full_backlog.has_spare_children(attempt)):
                _full_backlog.enqueue(connection, jobs, essential=True)
            else:
                config.client.enqueue_many(jobs, atomic=True)
        except ClusterError as error:
            uncertain |= isinstance(error, OutcomeUnknown)
            # In a conflict, an earlier publish took effect, and differs only in details such as `eta` or a result.
            if not ((earlier or keyed_as) and error.reason == "JOB_CONFLICT"):
                raise
        if keyed_as:
            _continuations.count_sent(sender, keyed_as)

    try:
        outlast_outage(connection, send, must_not_fail)
    except ClusterError as error:
        if error.reason in TOO_LARGE:
            raise InvalidArgument("payload", f"task {headers['task']} is too large: {error.message}") from None
        if identity and is_backlog_full(error):
            # The task frees its slot, so that other tasks can reduce the backlog, and runs again later.
            raise Reject(TransientError(explain(error))) from error
        if not uncertain:
            raise
        _unconfirmed[digest] = ids
        if len(_unconfirmed) > _UNCONFIRMED_MAX:
            _unconfirmed.popitem(last=False)
        raise OutcomeUnknown(f"task {headers['id']} may have been enqueued", error.code, error.reason) from None
