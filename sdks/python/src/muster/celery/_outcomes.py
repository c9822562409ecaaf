"""Derives a job's outcome from its task.

Acknowledgements are of no use for this: by default Celery acknowledges a task before it runs, and never tells the
transport why it failed. The callbacks of each request are wrapped instead, which also works with custom request
classes and with any result backend. Only a custom strategy that bypasses those callbacks finishes its jobs by
acknowledging or rejecting their messages.
"""

from __future__ import annotations

import functools
from collections.abc import Callable
from typing import Any

from billiard.einfo import ExceptionInfo, ExceptionWithTraceback
from celery import signals
from celery.exceptions import Ignore, Reject, Retry, Terminated, TimeLimitExceeded, WorkerLostError
from celery.utils.serialization import get_pickled_exception
from celery.worker import state
from kombu.transport import virtual

from .._connection import Connection
from . import _internals, _revocations
from ._attempts import is_lost
from ._chords import has_unsent_body, may_have_sent_body
from ._continuations import failing_job
from ._errors import LeaseLost, TransientError
from ._leases import Lease
from ._message import ATTEMPT
from ._outages import handling_task, log
from ._records import is_unavailable

#: The errors with which the pool reports that a task lost its process.
PROCESS_ERRORS = (WorkerLostError, Terminated, SystemExit, KeyboardInterrupt)


class Message(virtual.Message):
    def __init__(self, payload: dict[str, Any], channel: Any, lease: Lease, connection: Connection) -> None:
        super().__init__(payload, channel)
        self.lease = lease
        self.connection = connection
        #: Whether the worker has created a request for this message.
        self.accepted = False
        #: Whether that request was passed to the pool, so that its callbacks decide the outcome.
        self.tracked = False


def settle_discarded(message: Message) -> None:
    """Finishes the job of a message that the worker discarded on arrival."""
    if message.accepted:
        return
    if message.headers.get("id") in state.revoked:
        message.lease.cancel()
    else:
        message.lease.fail("DecodeError", "the worker cannot decode the message; see its log")


def settle_acknowledged(message: Message) -> None:
    if message.tracked:
        return
    _revocations.prepare_check(message)
    if message.headers.get("id") in state.revoked:
        message.lease.cancel()
    else:
        message.lease.succeed()


def settle_rejected(message: Message, requeue: bool) -> None:
    if message.tracked:
        return
    if requeue:
        message.lease.hand_back()
    else:
        message.lease.fail("Reject", "the task's strategy rejected the message")


def wrap_tracer(pool: Any, separate_processes: bool) -> None:
    apply = pool.on_apply
    trace = _trace if separate_processes else _trace_in_worker_process

    def on_apply(target: Callable[..., Any], *arguments: Any, **options: Any) -> Any:
        return apply(functools.partial(trace, target), *arguments, **options)

    pool.on_apply = on_apply


class _Reported(tuple[bool, Any, float]):
    """The outcome of a task whose job the result backend has already finished."""


def _trace(target: Callable[..., Any], *arguments: Any, **options: Any) -> Any:
    """Runs in the pool. Celery's tracer takes the request as its third argument, but a custom strategy's may not."""
    outcome = target(*arguments, **options)
    request = arguments[2] if len(arguments) > 2 and isinstance(arguments[2], dict) else {}
    reported = (request.get("properties") or {}).get(ATTEMPT, {}).get("reported")
    return _Reported(outcome) if reported and isinstance(outcome, tuple) else outcome


def _trace_in_worker_process(target: Callable[..., Any], *arguments: Any, **options: Any) -> Any:
    """Reports an error that is raised after the task's function, as prefork does: a `Reject` or a backend's error."""
    try:
        return _trace(target, *arguments, **options)
    except Exception:
        return True, ExceptionInfo(internal=True), 0.0


class _Tracker:
    def __init__(self, request: Any) -> None:
        self._request = request
        self._lease: Lease = request.message.lease
        self._ignores_time_limit = False
        self._revoked, request.revoked = request.revoked, self.revoked
        self._on_success, request.on_success = request.on_success, self.on_success
        self._on_failure, request.on_failure = request.on_failure, self.on_failure
        self._on_timeout, request.on_timeout = request.on_timeout, self.on_timeout
        self._on_accepted, request.on_accepted = request.on_accepted, self.on_accepted
        self._reject, request.reject = request.reject, self.reject

    def revoked(self) -> bool:
        """Celery calls this just before it passes the task to the pool."""
        if not self._lease.start():
            state.task_ready(self._request)
            return True
        _revocations.prepare_check(self._request.message)
        with handling_task():
            revoked = self._revoked()
        if revoked:
            self._lease.cancel()
        return bool(revoked)

    def on_accepted(self, *arguments: Any, **options: Any) -> None:
        self._request.message.tracked = True
        self._on_accepted(*arguments, **options)

    def reject(self, requeue: bool = False) -> None:
        # Without `acks_late`, the message has been acknowledged and Celery ignores the rejection.
        effective = not self._request.acknowledged
        self._reject(requeue=requeue)
        if requeue and effective:
            self._lease.hand_back()

    def on_success(self, outcome: tuple[bool, Any, float] | ExceptionInfo, **options: Any) -> None:
        if isinstance(outcome, ExceptionInfo):
            # The threads and solo pools report `SystemExit` in this way.
            return self.on_failure(outcome)
        self._lease.reported = isinstance(outcome, _Reported)
        # The pool also reports a task's exception here, and Celery passes it on to `on_failure`.
        try:
            self._on_success(outcome, **options)
        finally:
            if outcome[0]:
                self._lease.hand_back()
            else:
                self._lease.succeed()

    def on_timeout(self, soft: bool, timeout: float) -> None:
        """For the hard time limit, the pool calls this after `on_failure`."""
        if not self._ignores_time_limit:
            with handling_task(), failing_job(self._lease.job.id):
                self._on_timeout(soft, timeout)

    def on_failure(self, info: Any, *arguments: Any, **options: Any) -> None:
        error = info.exception
        if isinstance(error, ExceptionWithTraceback):
            error = error.exc
        error = get_pickled_exception(error)
        if isinstance(error, PROCESS_ERRORS) and _internals.is_revoked(self._request):
            # Remote control has terminated the task, and Celery has already stored its state.
            return self._lease.cancel()
        # Celery would store a failure and call the error callbacks, although the task is about to run again.
        if self._run_again(error, raised_by_task=options.get("return_ok", False)):
            state.task_ready(self._request)
            return
        try:
            with handling_task(), failing_job(self._lease.job.id):
                self._on_failure(_internals.complete_failure(self._request, info, error), *arguments, **options)
        finally:
            if isinstance(error, Retry | Ignore):
                self._lease.succeed()
            else:
                self._lease.fail(type(error).__name__, _describe(error), info.traceback or "")

    def _run_again(self, error: BaseException, raised_by_task: bool) -> bool:
        """Finishes the attempt if the error is not the task's result."""
        lease, message, name = self._lease, self._request.message, self._request.humaninfo()
        process_lost = isinstance(error, PROCESS_ERRORS) and not raised_by_task
        time_limit = isinstance(error, TimeLimitExceeded) and not raised_by_task
        can_retry = lease.job.attempt < lease.job.max_attempts
        reason: object = error if isinstance(error, Reject) else None
        # `retry()` wraps the transport's `Reject` in another one.
        while isinstance(reason, Reject) and not reason.requeue:
            reason = reason.reason
        # A process manager can send its stop signal to the pool's processes too.
        stopping = state.should_stop is not None or state.should_terminate is not None
        if isinstance(reason, LeaseLost) or (process_lost and (stopping or _internals.is_cancelled(self._request))):
            lease.hand_back()
        elif process_lost and can_retry:
            log.error("Task %s lost its process and will run again: %s", name, error)
            lease.fail(type(error).__name__, str(error), retry=True, crashed=True)
        elif time_limit and is_unavailable(message.connection):
            log.warning("Task %s reached its time limit while the cluster was unavailable, and will run again", name)
            self._ignores_time_limit = True
            lease.hand_back()
        elif time_limit and is_lost(message.connection, message.properties[ATTEMPT]):
            log.warning("Task %s reached its time limit after it lost its lease, so the failure is discarded", name)
            self._ignores_time_limit = True
            lease.hand_back()
        elif time_limit and has_unsent_body(self._request.task, self._request):
            log.warning(
                "Task %s reached its time limit before it could send its chord's body, and will run again", name
            )
            self._ignores_time_limit = True
            lease.snooze("NotSent", "the cluster did not accept the chord's body")
        elif time_limit and can_retry and may_have_sent_body(self._request.task, self._request):
            # Celery would notify the chord from this process, which cannot recognise a duplicate of the body.
            log.warning("Task %s reached its time limit after it had returned, and will run again", name)
            self._ignores_time_limit = True
            lease.fail(type(error).__name__, str(error), retry=True)
        elif isinstance(reason, TransientError):
            log.warning("Task %s cannot send its retry, next step or result, and will run again: %s", name, reason)
            lease.snooze("NotSent", str(reason))
        else:
            return False
        return True


def _describe(error: BaseException) -> str:
    try:
        return str(error)
    except Exception:
        return "str() of the exception failed"


def _on_received(request: Any, **_: Any) -> None:
    if isinstance(request.message, Message):
        request.message.accepted = True
        _Tracker(request)


def _on_unknown(message: Any, name: str, **_: Any) -> None:
    if isinstance(message, Message):
        message.lease.fail("NotRegistered", f"the worker has no task named {name!r}")


def _on_rejected(message: Any, exc: BaseException | None, **_: Any) -> None:
    if isinstance(message, Message) and exc is not None:
        message.lease.fail_with(exc)


_internals.pass_late_rejections(lambda request: ATTEMPT in (request.get("properties") or {}))
signals.task_received.connect(_on_received)
signals.task_unknown.connect(_on_unknown)
signals.task_rejected.connect(_on_rejected)
