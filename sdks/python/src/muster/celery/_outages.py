"""Makes workers wait for an unavailable or overloaded cluster, a suspended tenant and a tenant's enqueue rate.

Celery records any error of the broker or the result backend as the task's failure. A call that a worker makes on
behalf of a task is therefore repeated until the cluster accepts it. Other callers get an error after `timeout`.
"""

from __future__ import annotations

import contextlib
import contextvars
import logging
import time
from collections.abc import Callable, Iterator
from typing import TypeVar

from celery.exceptions import SoftTimeLimitExceeded
from celery.worker import state

from .._connection import Connection
from .._errors import ClusterError, MusterError
from ._errors import explain, is_transient
from ._internals import running_requests

T = TypeVar("T")

log = logging.getLogger("muster")

LIMITS = ("QUOTA_EXCEEDED", "MEMORY_FULL", "BACKLOG_FULL")
_PAUSE_SECONDS = 0.5

_handling = contextvars.ContextVar("handling", default=False)


def is_outage(error: ClusterError) -> bool:
    """Whether the error is temporary, and ends even if no task finishes."""
    if error.reason in LIMITS:
        return error.facts.get("quota") == "enqueue_rate" and error.retry_after is not None
    return is_transient(error) or error.reason == "TENANT_SUSPENDED"


def is_backlog_full(error: MusterError) -> bool:
    """Whether the error ends only when jobs finish. Workers that wait for that in every slot are deadlocked."""
    if not isinstance(error, ClusterError):
        return False
    return error.reason in LIMITS and error.retry_after is not None and not is_outage(error)


@contextlib.contextmanager
def handling_task() -> Iterator[None]:
    """Marks code that acts for a task outside that task, such as the callbacks in the worker's main process."""
    token = _handling.set(True)
    try:
        yield
    finally:
        _handling.reset(token)


def is_handling_task() -> bool:
    return _handling.get()


def _must_wait() -> bool:
    requests = running_requests()
    in_worker = _handling.get() or any(not (request.called_directly or request.is_eager) for request in requests)
    return in_worker and state.should_terminate is None


def outlast_outage(connection: Connection, call: Callable[[], T], wait_for_backlog: bool = False) -> T:
    """Makes an idempotent call. A worker repeats it until the outage ends or a cold shutdown starts."""
    started_at = time.monotonic()
    soft_limit: SoftTimeLimitExceeded | None = None
    waited = False
    while True:
        try:
            try:
                result = call()
                break
            except ClusterError as error:
                if is_outage(error) and _must_wait():
                    log.warning("The cluster did not accept a request; retrying: %s", explain(error))
                elif wait_for_backlog and is_backlog_full(error) and _must_wait():
                    log.error("This slot is blocked until other jobs finish or you raise the limit: %s", explain(error))
                else:
                    raise
                waited = True
                time.sleep(_PAUSE_SECONDS)
        except SoftTimeLimitExceeded as error:
            soft_limit = error
    # The soft time limit applies only if the cluster was responsive.
    if soft_limit and not waited and time.monotonic() - started_at < connection.config.attempt_timeout:
        raise soft_limit
    return result
