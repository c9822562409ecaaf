"""Makes workers wait for an unavailable cluster.

Celery records any error of the broker or the result backend as the task's failure. A call that a worker makes on
behalf of a task is therefore repeated until the cluster responds. Other callers get an error after `timeout`.
"""

from __future__ import annotations

import contextlib
import contextvars
import logging
import time
from collections.abc import Callable, Iterator
from typing import TypeVar

from celery._state import _task_stack
from celery.exceptions import SoftTimeLimitExceeded
from celery.worker import state

from .._connection import Connection
from .._errors import ClusterError
from .._ops import run
from .._proto import jobs_pb2 as pb
from ._errors import explain, is_transient

T = TypeVar("T")

log = logging.getLogger("muster")

# Only finished tasks relieve these conditions, so workers that waited for them would deadlock.
_BACKLOG_FULL = ("QUOTA_EXCEEDED", "MEMORY_FULL")
_PAUSE_SECONDS = 0.5

_handling = contextvars.ContextVar("handling", default=False)


def _is_outage(error: ClusterError) -> bool:
    return is_transient(error) and error.reason not in _BACKLOG_FULL


@contextlib.contextmanager
def handling_task() -> Iterator[None]:
    """Marks code that acts for a task outside that task, such as the callbacks in the worker's main process."""
    token = _handling.set(True)
    try:
        yield
    finally:
        _handling.reset(token)


def _must_wait() -> bool:
    requests = (task.request for task in _task_stack.stack)
    in_worker = _handling.get() or any(not (request.called_directly or request.is_eager) for request in requests)
    return in_worker and state.should_terminate is None


def outlast_outage(connection: Connection, call: Callable[[], T]) -> T:
    """Makes an idempotent call. A worker repeats it until the outage ends or a cold shutdown starts."""
    started_at = time.monotonic()
    soft_limit: SoftTimeLimitExceeded | None = None
    while True:
        try:
            try:
                result = call()
                break
            except ClusterError as error:
                if not (_is_outage(error) and _must_wait()):
                    raise
                log.warning("The cluster is unavailable; retrying: %s", explain(error))
                time.sleep(_PAUSE_SECONDS)
        except SoftTimeLimitExceeded as error:
            soft_limit = error
    # The soft time limit applies only if the cluster was responsive.
    if soft_limit and time.monotonic() - started_at < connection.config.attempt_timeout:
        raise soft_limit
    return result


def is_unavailable(connection: Connection, job_id: str) -> bool:
    """Probes the cluster with a read that needs a quorum."""
    deadline = time.monotonic() + connection.config.attempt_timeout
    try:
        run(connection.call_until(deadline, pb.GetJobRequest(id=job_id), pb.GetJobResponse))
    except ClusterError as error:
        return _is_outage(error)
    return False
