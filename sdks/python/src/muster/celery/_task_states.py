"""Derives a task's state from its jobs and records, which have the task id as their correlation id."""

from __future__ import annotations

import contextlib
import functools
import itertools
from collections.abc import Callable, Iterator
from typing import Any, TypeVar

from celery import states
from google.protobuf.message import Message

from .. import _values as check
from .._connection import Connection
from .._errors import NotFound
from .._handles import describe
from .._info import JobInfo
from .._ops import run
from .._proto import jobs_pb2 as pb
from ._message import VERSION
from ._outages import outlast_outage
from ._records import RECORD
from ._results import error_of, state_of

M = TypeVar("M", bound=Message)

FORGOTTEN = "muster.forgotten"
# A list of finished jobs uses an index, whereas a node may have to scan the tenant's live jobs.
_FINISHED = [pb.JOB_STATE_SUCCEEDED, pb.JOB_STATE_DEAD, pb.JOB_STATE_CANCELLED, pb.JOB_STATE_EXPIRED]
LIVE: list[Any] = [state for state in pb.JobState.values() if state and state not in _FINISHED]
# A task's final state is among its latest jobs and records, even if a retry overtakes the record of that retry.
_LATEST = 20


class TaskStates:
    def __init__(self, connection: Connection, decode: Callable[[bytes], Any]) -> None:
        self._connection = connection
        self._decode = decode

    def _call(self, request: Message, response: type[M]) -> M:
        return outlast_outage(self._connection, lambda: run(self._connection.call(request, response)))

    def _get(self, job: JobInfo) -> JobInfo:
        return describe(self._connection, self._call(pb.GetJobRequest(id=job.id), pb.GetJobResponse).job)

    def latest(self, key: str, in_states: list[Any] = _FINISHED) -> list[JobInfo]:
        """Returns the latest jobs and records with this correlation id, newest first."""
        request = pb.ListJobsRequest(
            correlation_id=check.text("task_id", str(key), 1_000, 1), states=in_states, page_size=_LATEST
        )
        jobs: list[JobInfo] = []
        while True:
            response = self._call(request, pb.ListJobsResponse)
            jobs += (
                describe(self._connection, job)
                for job in response.jobs
                if job.kind == RECORD or job.schema_version == VERSION
            )
            request.page_token = response.next_page_token
            if len(jobs) >= _LATEST or not request.page_token:
                return list(itertools.takewhile(lambda job: job.metadata.get("state") != FORGOTTEN, jobs))

    def read(self, job: JobInfo) -> Any:
        """Returns the decoded content of a record or the result of a task's job. Lists contain neither."""
        job = self._get(job)
        # Reading the result also raises an error if the key may not read job data.
        data = job.result_bytes
        if job.kind == RECORD:
            data = job._codec.read_payload(job._message.payload)[0]
        return self._decode(data) if data else None

    def current(self, task_id: str) -> dict[str, Any]:
        # An unsuccessful job does not decide the state while another job of the task, such as its redrive, is live.
        has_live_job = functools.cache(lambda: any(job.kind != RECORD for job in self.latest(task_id, LIVE)))
        for job in _sources(self.latest(task_id), has_live_job):
            if meta := self._meta(task_id, job):
                return meta
        return {"status": states.PENDING, "result": None}

    def _meta(self, task_id: str, job: JobInfo) -> dict[str, Any] | None:
        # Retention can delete the job between two calls.
        with contextlib.suppress(NotFound):
            if job.kind != RECORD and job.state != "succeeded":
                return _unrecorded_failure(task_id, self._get(job))
            # The job of a task that was retried, replaced or ignored has no result.
            return dict(self.read(job) or {})
        return None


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
