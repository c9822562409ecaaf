"""Derives a task's state from its jobs and records, which have the task id as their correlation id."""

from __future__ import annotations

import contextlib
import contextvars
import itertools
import math
import time
from collections.abc import Callable, Iterator
from typing import Any, TypeVar

from celery import states
from google.protobuf.message import Message

from .. import _values as check
from .._connection import Connection
from .._errors import ClusterError, NotFound
from .._handles import describe
from .._info import JobInfo
from .._ops import run
from .._proto import jobs_pb2 as pb
from ._errors import BackendTimeout, backend_errors, explain
from ._message import COPY, VERSION
from ._outages import is_outage, log, outlast_outage
from ._records import AS_OF, RECORD
from ._results import error_of, state_of

M = TypeVar("M", bound=Message)

FORGOTTEN = "muster.forgotten"
# A list of finished jobs uses an index, whereas a node may have to scan the tenant's live jobs.
_FINISHED = [pb.JOB_STATE_SUCCEEDED, pb.JOB_STATE_DEAD, pb.JOB_STATE_CANCELLED, pb.JOB_STATE_EXPIRED]
LIVE: list[Any] = [state for state in pb.JobState.values() if state and state not in _FINISHED]
# A task's final state is among its latest jobs and records, even if a retry overtakes the record of that retry.
_LATEST = 20
_PAUSE_SECONDS = 0.5

_deadline = contextvars.ContextVar("deadline", default=math.inf)


@contextlib.contextmanager
def outlasting_outages(seconds: float) -> Iterator[None]:
    """Makes reads wait for the cluster for this long. Without a finite time, they fail like other calls."""
    token = _deadline.set(min(_deadline.get(), time.monotonic() + seconds))
    try:
        yield
    finally:
        _deadline.reset(token)


class TaskStates:
    def __init__(self, connection: Connection, decode: Callable[[bytes], Any]) -> None:
        self._connection = connection
        self._decode = decode

    def _call(self, request: Message, response: type[M]) -> M:
        while True:
            try:
                with backend_errors():
                    return outlast_outage(self._connection, lambda: run(self._connection.call(request, response)))
            except ClusterError as error:
                deadline = _deadline.get()
                if deadline == math.inf or not is_outage(error):
                    raise
                if (left := deadline - time.monotonic()) <= 0:
                    error.__class__ = BackendTimeout
                    raise
                log.warning("Cannot read a task's state; retrying: %s", explain(error))
                time.sleep(min(left, _PAUSE_SECONDS))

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
        """Returns the task's state. A task id can be sent again, which supersedes the earlier outcome."""
        metas: dict[str, dict[str, Any] | None] = {}

        def source_among(jobs: list[JobInfo]) -> JobInfo | None:
            for job in _sources(jobs):
                if job.id not in metas:
                    metas[job.id] = self._meta(task_id, job)
                if metas[job.id]:
                    return job
            return None

        finished = self.latest(task_id)
        source = source_among(finished)
        if source and _may_be_superseded(source, finished):
            # One list has both the live and the finished jobs, so a job cannot finish unnoticed in between.
            source = source_among(self.latest(task_id, []))
        return (source and metas[source.id]) or {"status": states.PENDING, "result": None}

    def last_job(self, task_id: str) -> JobInfo | None:
        """Returns the task's latest finished job that is not a record."""
        return next((job for job in self.latest(task_id) if job.kind != RECORD), None)

    def may_continue(self, task_id: str) -> bool:
        """Whether the task has a live job, or has been replaced or ignored, so that its last job has no result."""
        if self.latest(task_id, LIVE):
            return True
        with contextlib.suppress(NotFound):
            job = self.last_job(task_id)
            return job is not None and job.state == "succeeded" and self.read(job) is None
        return False

    def is_idle(self, tag: str) -> bool:
        """Whether no live job has this tag. A scan can miss the successor of a job that finishes meanwhile."""
        finished = self._newest(tag, _FINISHED)
        return not self._newest(tag, LIVE) and self._newest(tag, _FINISHED) == finished

    def _newest(self, tag: str, in_states: list[Any]) -> str | None:
        request = pb.ListJobsRequest(tag=tag, states=in_states, page_size=1)
        while not (response := self._call(request, pb.ListJobsResponse)).jobs and response.next_page_token:
            request.page_token = response.next_page_token
        return response.jobs[0].id if response.jobs else None

    def unseen(self, task_id: str, seen: set[str]) -> Iterator[dict[str, Any]]:
        """Yields the latest states that are not final and not in `seen`, oldest first, and adds them to it."""
        for job in reversed(self.latest(task_id)):
            if not _is_final(job) and job.id not in seen:
                seen.add(job.id)
                if meta := self._meta(task_id, job):
                    yield meta

    def _meta(self, task_id: str, job: JobInfo) -> dict[str, Any] | None:
        # Retention can delete the job between two calls.
        with contextlib.suppress(NotFound):
            if job.kind != RECORD and job.state != "succeeded":
                return _unrecorded_failure(task_id, self._get(job))
            # The job of a task that was retried, replaced or ignored has no result.
            return dict(self.read(job) or {})
        return None


def _sources(jobs: list[JobInfo]) -> Iterator[JobInfo]:
    """Yields the possible sources of a task's state: final states from newest to oldest, then the latest record."""
    live = [job for job in jobs if not job.finished and job.kind != RECORD]
    sent_at = max((_enqueued(job) for job in live if COPY not in job.metadata), default=-1)
    finished = [job for job in jobs if job.finished and not _is_outdated(job, jobs)]
    final = [job for job in finished if job.kind == RECORD and _is_final(job)]
    for job in finished:
        if job in final or job.state == "succeeded":
            if _ended(job) > sent_at:
                yield job
        # A record of this job's failure has the original exception.
        elif job.kind != RECORD and not live and not (final and _enqueued(final[0]) >= _enqueued(job)):
            yield job
    latest = next((job for job in finished if job.kind == RECORD), None)
    if latest and not _is_final(latest):
        yield latest


def _is_outdated(record: JobInfo, jobs: list[JobInfo]) -> bool:
    """A worker records the outcomes that the cluster decides with a delay, during which the task can be sent again."""
    as_of = record.metadata.get(AS_OF)
    return as_of is not None and any(job.kind != RECORD and _enqueued(job) > int(as_of) for job in jobs)


def _is_final(job: JobInfo) -> bool:
    return job.kind != RECORD or job.metadata.get("state") in states.READY_STATES


def _may_be_superseded(source: JobInfo, jobs: list[JobInfo]) -> bool:
    """A search for live jobs is too expensive for every success, so it needs a later state, such as `STARTED`."""
    if source.metadata.get("state") == states.SUCCESS if source.kind == RECORD else source.state == "succeeded":
        return not all(map(_is_final, jobs[: jobs.index(source)]))
    return _is_final(source)


def _ended(job: JobInfo) -> int:
    return job._message.ended_at.ToNanoseconds()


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
