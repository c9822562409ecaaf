"""The result backend.

A task's return value is the result of its job, so storing it and finishing the job are one atomic step. Celery also
stores states that have no place in a job, even for tasks that were never sent. Each of those becomes a record (see
`_records`). A task's jobs and records have the task id as their correlation id.
"""

from __future__ import annotations

import contextlib
import functools
import time
from collections.abc import Callable
from typing import Any

from celery import states
from celery.app.task import Context
from celery.backends.base import BaseBackend
from celery.exceptions import BackendStoreError, Reject
from celery.result import result_from_tuple
from kombu.utils.encoding import ensure_bytes

from .. import _values as check
from .._errors import ClusterError, MusterError
from .._ops import run
from .._proto import workers_pb2
from . import _deleted_results, _groups, _internals, _records  # noqa: F401 (the first connects to Celery's signals)
from ._attempts import attempt_of, current_request, has_lost_lease
from ._chord_headers import poll_after_header
from ._chord_polls import routed_like_first_task, storing_for_chord
from ._config import backend_config
from ._errors import TransientError, backend_errors, explain
from ._outages import is_backlog_full, is_handling_task, log, outlast_outage
from ._task_states import FORGOTTEN, TaskStates, outlasting_outages
from ._waiting import Waiter, make_get_patient

# A larger value is stored as a record instead.
_RESULT_BYTES_MAX = 256 << 10
# The pause after a check of a task's parents, as a multiple of the duration of that check.
_PARENT_CHECK_PAUSE = 9


class Backend(BaseBackend):
    # Retention rules delete old results, so Celery's cleanup task is not needed.
    supports_autoexpire = True
    supports_result_compression = True

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self._config = backend_config(self.app, self.url)
        self._connection = self._config.client._connection
        self.task_states = TaskStates(self._connection, self.decode)
        _groups.install(self.app)
        make_get_patient(self.app)

    def as_uri(self, include_password: bool = False) -> str:
        return self._config.as_uri(include_password)

    def exception_safe_to_retry(self, exc: Exception) -> bool:
        cause = exc.__cause__ or exc
        return isinstance(cause, ClusterError) and cause.code in ("UNAVAILABLE", "DEADLINE_EXCEEDED")

    def mark_as_done(
        self, task_id: str, result: Any, request: Any = None, store_result: bool = True, state: str = states.SUCCESS
    ) -> None:
        # Unlike `update_state(state=SUCCESS)`, this call means that the task has returned.
        if (store_result and not getattr(request, "ignore_result", False)) or getattr(request, "chord", None):
            attempt = attempt_of(request)
            own = attempt if attempt and request.id == task_id else None
            self.store_result(task_id, result, state, request=request, attempt=own)

    def mark_as_failure(self, task_id: str, *arguments: Any, **options: Any) -> None:
        # Celery would also fail the rest of the chain and call the error callbacks.
        if has_lost_lease(self._connection):
            log.warning("The running task lost its lease, so the failure of task %s is discarded", task_id)
        else:
            super().mark_as_failure(task_id, *arguments, **storing_for_chord(options))

    def mark_as_revoked(
        self,
        task_id: str,
        reason: str = "",
        request: Any = None,
        store_result: bool = True,
        state: str = states.REVOKED,
    ) -> None:
        # Since Celery 5.6.3, every worker that receives a `revoke` calls this without a request.
        if request is None and self.get_state(task_id) in states.READY_STATES:
            return
        if request is None and is_handling_task():
            # Any job of the task supersedes this record, because the job may succeed or have been sent again meanwhile.
            request = Context({_records.AS_OF: 1})
        options = {"request": request, "store_result": store_result, "state": state}
        super().mark_as_revoked(task_id, reason, **storing_for_chord(options))

    def fallback_chord_unlock(self, header_result: Any, body: Any, *arguments: Any, **options: Any) -> None:
        send, routed = super().fallback_chord_unlock, routed_like_first_task(self.app, body)
        poll_after_header(header_result, functools.partial(send, header_result, routed, *arguments, **options))

    def wait_for_pending(
        self,
        result: Any,
        timeout: float | None = None,
        interval: float = 0.5,
        no_ack: bool = True,
        on_message: Callable[[Any], None] | None = None,
        on_interval: Callable[[], None] | None = None,
        callback: Callable[[str, Any], None] | None = None,
        propagate: bool = True,
    ) -> Any:
        if on_message is None:
            return super().wait_for_pending(result, timeout, interval, no_ack, None, on_interval, callback, propagate)
        seen: set[str] = set()

        def pass_states() -> None:
            for meta in self.task_states.unseen(result.id, seen):
                on_message(self.meta_from_decoded(meta))

        def on_pause() -> None:
            pass_states()
            if on_interval:
                on_interval()

        meta = self.wait_for(result.id, timeout, interval, no_ack, on_pause)
        pass_states()
        on_message(dict(meta))
        _internals.cache_if_ready(result, meta)
        return result.maybe_throw(propagate=propagate, callback=callback)

    def wait_for(
        self,
        task_id: str,
        timeout: float | None = None,
        interval: float = 0.5,
        no_ack: bool = True,
        on_interval: Callable[[], None] | None = None,
    ) -> Any:
        """Waits for a task. `get()` passes an `on_interval` that reads each unfinished parent and raises its error."""
        next_check = time.monotonic()

        def check_parents() -> None:
            # A chord's header needs one call per task, which would otherwise keep the client and a node busy.
            nonlocal next_check
            started_at = time.monotonic()
            if on_interval and started_at >= next_check:
                on_interval()
                finished_at = time.monotonic()
                next_check = finished_at + _PARENT_CHECK_PAUSE * (finished_at - started_at)

        meta = self._wait(str(task_id), _internals.wait_limit(timeout), interval, check_parents)
        if on_interval and meta["status"] in states.PROPAGATE_STATES:
            # A parent may have failed since the last check, and its exception takes precedence over a `ChordError`.
            on_interval()
        return meta

    def _wait(self, task_id: str, limit: float, interval: float, on_interval: Callable[[], None]) -> Any:
        """As with Celery's other backends, only the pauses count towards the limit."""
        with outlasting_outages(limit), contextlib.closing(Waiter(self._connection, task_id)) as waiter:
            meta = self.get_task_meta(task_id)
            while meta["status"] not in states.READY_STATES:
                on_interval()
                if waiter.waited >= limit:
                    raise self.TimeoutError("The operation timed out.")
                if waiter.pause(min(interval, limit - waiter.waited)) or waiter.waited >= limit:
                    meta = self.get_task_meta(task_id)
            return meta

    def _store_result(
        self,
        task_id: str,
        result: Any,
        state: str,
        traceback: str | None = None,
        request: Any = None,
        attempt: dict[str, Any] | None = None,
        **_: Any,
    ) -> None:
        meta = _internals.result_meta(self, result=result, state=state, traceback=traceback, request=request)
        data = ensure_bytes(self.encode({**meta, "task_id": str(task_id)}))
        try:
            if attempt and self._succeed(attempt, data):
                return
            if has_lost_lease(self._connection):
                log.warning("The running task lost its lease, so the state %s of task %s is discarded", state, task_id)
            else:
                self._write(task_id, state, data, getattr(request, _records.AS_OF, None))
                if attempt:
                    # Readers skip this empty result, but a chord can tell that the record has existed.
                    self._succeed(attempt, ensure_bytes(self.encode({})))
        except MusterError as error:
            in_worker = current_request() or (is_handling_task() and state != states.SUCCESS)
            if not (is_backlog_full(error) and in_worker):
                raise BackendStoreError(explain(error), state=state, task_id=task_id) from error
            if state == states.SUCCESS:
                raise Reject(TransientError(explain(error))) from error
            # The task can finish without this record, which reduces the backlog. A dead job still shows a failure.
            log.warning("The state %s of task %s is not stored: %s", state, task_id, explain(error))

    def _succeed(self, attempt: dict[str, Any], data: bytes) -> bool:
        """Finishes the job with this result. Returns false if the result is too large for that."""
        result = self._connection.codec(attempt["tenant"], attempt["kind"]).encrypt_result(attempt["id"], data)
        if len(result) > _RESULT_BYTES_MAX:
            return False
        report = workers_pb2.AttemptReport(job_id=attempt["id"], fence=attempt["fence"], succeeded={"result": result})
        request, response = workers_pb2.ReportAttemptRequest(report=report), workers_pb2.ReportAttemptResponse
        try:
            outlast_outage(self._connection, lambda: run(self._connection.call(request, response)))
        except ClusterError as error:
            if error.reason != "LEASE_LOST":
                raise
            log.warning("Job %s lost its lease, so the result of this attempt is discarded", attempt["id"])
        attempt["reported"] = True
        return True

    @backend_errors()
    def _write(self, key: str, state: str, data: bytes = b"", as_of: int | None = None) -> None:
        content_type = None if _internals.compresses_results(self) else self.content_type
        metadata = {"state": check.truncate(str(state), 128), **({_records.AS_OF: str(as_of)} if as_of else {})}
        record = _records.new_record(str(key), data, content_type, **metadata)
        if state in states.READY_STATES or state == FORGOTTEN:
            _records.write_final(self._config, record, is_deletion=state == FORGOTTEN)
        else:
            _records.write(self._config, record)

    def _get_task_meta_for(self, task_id: str) -> dict[str, Any]:
        return dict(self.meta_from_decoded(self.task_states.current(task_id)))

    def _forget(self, task_id: str) -> None:
        self._write(task_id, FORGOTTEN)

    def _save_group(self, group_id: str, result: Any) -> Any:
        self._write(f"group:{group_id}", states.SUCCESS, ensure_bytes(self.encode({"result": result.as_tuple()})))
        return result

    def _restore_group(self, group_id: str) -> dict[str, Any] | None:
        records = self.task_states.latest(f"group:{group_id}")
        return {"result": result_from_tuple(self.task_states.read(records[0])["result"], self.app)} if records else None

    def _delete_group(self, group_id: str) -> None:
        self._write(f"group:{group_id}", FORGOTTEN)
