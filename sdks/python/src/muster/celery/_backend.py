"""The result backend.

A task's return value is the result of its job, so storing it and finishing the job are one atomic step. Celery also
stores states that have no place in a job, even for tasks that were never sent. Each of those becomes a record (see
`_records`). A task's jobs and records have the task id as their correlation id.
"""

from __future__ import annotations

import contextlib
import functools
import itertools
import time
from collections.abc import Callable, Iterator
from typing import Any, TypeVar

from celery import states
from celery.backends.base import BaseBackend
from celery.exceptions import BackendStoreError, Reject
from celery.result import result_from_tuple
from google.protobuf.message import Message
from kombu.utils.encoding import ensure_bytes

from .. import _values as check
from .._errors import ClusterError, MusterError, NotFound
from .._handles import describe
from .._info import JobInfo
from .._ops import run
from .._proto import jobs_pb2, workers_pb2
from . import _internals, _records
from ._attempts import attempt_of, current_request, has_lost_lease
from ._chord_polls import routed_like_first_task, storing_for_chord
from ._config import backend_config
from ._errors import TransientError, explain
from ._message import VERSION
from ._outages import is_backlog_full, is_handling_task, log, outlast_outage
from ._records import RECORD
from ._results import error_of, state_of

M = TypeVar("M", bound=Message)

# A larger value is stored as a record instead. Release 0.3 accepts no larger result.
_RESULT_BYTES_MAX = 64 << 10
_FORGOTTEN = "muster.forgotten"
# A task's final state is among its latest jobs and records, even if a retry overtakes the record of that retry.
_LATEST = 20
# A list of finished jobs uses an index, whereas a node may have to scan the tenant's live jobs.
_FINISHED = [
    jobs_pb2.JOB_STATE_SUCCEEDED,
    jobs_pb2.JOB_STATE_DEAD,
    jobs_pb2.JOB_STATE_CANCELLED,
    jobs_pb2.JOB_STATE_EXPIRED,
]
_LIVE = [state for state in jobs_pb2.JobState.values() if state and state not in _FINISHED]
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

    def mark_as_revoked(self, task_id: str, *arguments: Any, **options: Any) -> None:
        super().mark_as_revoked(task_id, *arguments, **storing_for_chord(options))

    def fallback_chord_unlock(self, header_result: Any, body: Any, *arguments: Any, **options: Any) -> None:
        super().fallback_chord_unlock(header_result, routed_like_first_task(self.app, body), *arguments, **options)

    def wait_for(
        self,
        task_id: str,
        timeout: float | None = None,
        interval: float = 0.5,
        no_ack: bool = True,
        on_interval: Callable[[], None] | None = None,
    ) -> Any:
        """Polls a task. `get()` passes an `on_interval` that reads each unfinished parent and raises its error."""
        next_check = time.monotonic()

        def check_parents() -> None:
            # A chord's header needs one call per task, which would otherwise keep the client and a node busy.
            nonlocal next_check
            started_at = time.monotonic()
            if on_interval and started_at >= next_check:
                on_interval()
                finished_at = time.monotonic()
                next_check = finished_at + _PARENT_CHECK_PAUSE * (finished_at - started_at)

        meta = super().wait_for(task_id, timeout, interval, no_ack, check_parents)
        if on_interval and meta["status"] in states.PROPAGATE_STATES:
            # A parent may have failed since the last check, and its exception takes precedence over a `ChordError`.
            on_interval()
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
                self._write(task_id, state, data)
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
        try:
            self._call(workers_pb2.ReportAttemptRequest(report=report), workers_pb2.ReportAttemptResponse)
        except ClusterError as error:
            if error.reason != "LEASE_LOST":
                raise
            log.warning("Job %s lost its lease, so the result of this attempt is discarded", attempt["id"])
        return True

    def _call(self, request: Message, response: type[M]) -> M:
        return outlast_outage(self._connection, lambda: run(self._connection.call(request, response)))

    def _get(self, job: JobInfo) -> JobInfo:
        return describe(self._connection, self._call(jobs_pb2.GetJobRequest(id=job.id), jobs_pb2.GetJobResponse).job)

    def _write(self, key: str, state: str, data: bytes = b"") -> None:
        content_type = None if _internals.compresses_results(self) else self.content_type
        record = _records.new_record(str(key), data, content_type, state=check.truncate(str(state), 128))
        _records.write(self._config, record, essential=state in states.READY_STATES)

    def _latest(self, key: str, in_states: list[Any] = _FINISHED) -> list[JobInfo]:
        """Returns the latest jobs and records with this correlation id, newest first."""
        request = jobs_pb2.ListJobsRequest(
            correlation_id=check.text("task_id", str(key), 1_000, 1), states=in_states, page_size=_LATEST
        )
        jobs: list[JobInfo] = []
        while True:
            response = self._call(request, jobs_pb2.ListJobsResponse)
            jobs += (
                describe(self._connection, job)
                for job in response.jobs
                if job.kind == RECORD or job.schema_version == VERSION
            )
            request.page_token = response.next_page_token
            if len(jobs) >= _LATEST or not request.page_token:
                return list(itertools.takewhile(lambda job: job.metadata.get("state") != _FORGOTTEN, jobs))

    def _read(self, job: JobInfo) -> Any:
        """Returns the decoded content of a record or the result of a task's job. Lists contain neither."""
        job = self._get(job)
        # Reading the result also raises an error if the key may not read job data.
        data = job.result_bytes
        if job.kind == RECORD:
            data = job._codec.read_payload(job._message.payload)[0]
        return self.decode(data) if data else None

    def _get_task_meta_for(self, task_id: str) -> dict[str, Any]:
        # An unsuccessful job does not decide the state while another job of the task, such as its redrive, is live.
        has_live_job = functools.cache(lambda: any(job.kind != RECORD for job in self._latest(task_id, _LIVE)))
        for job in _sources(self._latest(task_id), has_live_job):
            # Retention can delete the job between two calls.
            with contextlib.suppress(NotFound):
                if job.kind != RECORD and job.state != "succeeded":
                    return _unrecorded_failure(task_id, self._get(job))
                # The job of a task that was retried, replaced or ignored has no result.
                if meta := self._read(job):
                    return dict(self.meta_from_decoded(meta))
        return {"status": states.PENDING, "result": None}

    def _forget(self, task_id: str) -> None:
        self._write(task_id, _FORGOTTEN)

    def _save_group(self, group_id: str, result: Any) -> Any:
        self._write(f"group:{group_id}", states.SUCCESS, ensure_bytes(self.encode({"result": result.as_tuple()})))
        return result

    def _restore_group(self, group_id: str) -> dict[str, Any] | None:
        records = self._latest(f"group:{group_id}")
        return {"result": result_from_tuple(self._read(records[0])["result"], self.app)} if records else None

    def _delete_group(self, group_id: str) -> None:
        self._write(f"group:{group_id}", _FORGOTTEN)


def _sources(jobs: list[JobInfo], has_live_job: Callable[[], bool]) -> Iterator[JobInfo]:
    """Yields the possible sources of a task's state: final states from newest to oldest, then the latest record."""
    records = [job for job in jobs if job.kind == RECORD]
    final = [record for record in records if record.metadata.get("state") in states.READY_STATES]
    for job in jobs:
        if job in final or job.state == "succeeded":
            yield job
        elif job.kind != RECORD and not has_live_job():
            # A record of this job's failure has the original exception.
            yield final[0] if final and _enqueued(final[0]) >= _enqueued(job) else job
    yield from records[:1]


def _enqueued(job: JobInfo) -> int:
    return job._message.enqueued_at.ToNanoseconds()


def _unrecorded_failure(task_id: str, job: JobInfo) -> dict[str, Any]:
    """Describes a job that finished without Celery's involvement, for example because an operator cancelled it."""
    error = error_of(job)
    return {
        "task_id": task_id,
        "status": state_of(error),
        "result": error,
        "traceback": (job.error and job.error.details) or None,
        "children": [],
        "date_done": job.ended_at,
    }
