"""Derives a job's outcome from its task.

Acknowledgements are of no use for this: by default Celery acknowledges a task before it runs, and never tells the
transport why it failed. The callbacks of each request are wrapped instead, which also works with custom request
classes and with any result backend.
"""

from __future__ import annotations

import traceback
from typing import Any

from billiard.einfo import ExceptionWithTraceback
from celery import signals
from celery.exceptions import Ignore, Retry, Terminated, WorkerLostError
from celery.utils.serialization import get_pickled_exception
from celery.worker import state
from kombu.transport import virtual

from ._leases import Lease, log


class Message(virtual.Message):
    def __init__(self, payload: dict[str, Any], channel: Any, lease: Lease) -> None:
        super().__init__(payload, channel)
        self.lease = lease
        #: Whether the worker has created a request for this message.
        self.accepted = False


def fail(lease: Lease, error: BaseException) -> None:
    lease.fail(type(error).__name__, str(error), "".join(traceback.format_exception(error)))


def settle_discarded(message: Message) -> None:
    """Finishes the job of a message that the worker discarded on arrival."""
    if message.accepted:
        return
    if message.headers.get("id") in state.revoked:
        message.lease.cancel()
    else:
        message.lease.fail("DecodeError", "the worker cannot decode the message; see its log")


class _Tracker:
    def __init__(self, request: Any, lease: Lease) -> None:
        self._request = request
        self._lease = lease
        self._revoked, request.revoked = request.revoked, self.revoked
        self._on_success, request.on_success = request.on_success, self.on_success
        self._on_failure, request.on_failure = request.on_failure, self.on_failure
        self._reject, request.reject = request.reject, self.reject

    def revoked(self) -> bool:
        """Celery calls this just before it passes the task to the pool."""
        lease = self._lease
        lease.started = True
        if lease.lost or lease.report.done():
            lease.hand_back()
            state.task_ready(self._request)
            return True
        if self._revoked():
            lease.cancel()
            return True
        return False

    def reject(self, requeue: bool = False) -> None:
        self._reject(requeue=requeue)
        if requeue:
            self._lease.hand_back()

    def on_success(self, outcome: tuple[bool, Any, float], **options: Any) -> None:
        # The pool also reports a task's exception here, and Celery passes it on to `on_failure`.
        try:
            self._on_success(outcome, **options)
        finally:
            if outcome[0]:
                self._lease.hand_back()
            else:
                self._lease.succeed()

    def on_failure(self, info: Any, *arguments: Any, **options: Any) -> None:
        lease = self._lease
        error = info.exception
        if isinstance(error, ExceptionWithTraceback):
            error = error.exc
        error = get_pickled_exception(error)
        process_lost = isinstance(error, WorkerLostError | Terminated | SystemExit | KeyboardInterrupt)
        if process_lost and state.should_terminate is not None:
            state.task_ready(self._request)
            lease.hand_back()
        elif process_lost and lease.job.attempt < lease.job.max_attempts:
            # Celery would store a failure and call the error callbacks, although the task is about to run again.
            log.error("Task %s lost its process and will run again: %s", self._request.humaninfo(), error)
            state.task_ready(self._request)
            lease.fail(type(error).__name__, str(error), retry=True)
        else:
            try:
                self._on_failure(info, *arguments, **options)
            finally:
                if isinstance(error, Retry | Ignore):
                    lease.succeed()
                else:
                    lease.fail(type(error).__name__, _describe(error), info.traceback or "")


def _describe(error: BaseException) -> str:
    try:
        return str(error)
    except Exception:
        return "str() of the exception failed"


def _on_received(request: Any, **_: Any) -> None:
    if isinstance(request.message, Message):
        request.message.accepted = True
        _Tracker(request, request.message.lease)


def _on_unknown(message: Any, name: str, **_: Any) -> None:
    if isinstance(message, Message):
        message.lease.fail("NotRegistered", f"the worker has no task named {name!r}")


def _on_rejected(message: Any, exc: BaseException | None, **_: Any) -> None:
    if isinstance(message, Message) and exc is not None:
        fail(message.lease, exc)


signals.task_received.connect(_on_received)
signals.task_unknown.connect(_on_unknown)
signals.task_rejected.connect(_on_rejected)
