"""Passes the outcomes that the cluster decides to Celery's result backend, chords and error callbacks.

No worker holds a job that is cancelled or expires while it waits, or that dies with its worker. Every worker therefore
watches the history for such jobs in its queues, and enqueues an *outcome job* for each. An idempotency key merges the
duplicates, so that one worker records the outcome, and the job is retried if that worker or the backend fails.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Collection, Iterator, Mapping
from typing import Any

from celery import states
from celery.app.task import Context
from celery.backends.base import DisabledBackend
from kombu.exceptions import KombuError

from .. import _values as check
from .._errors import ClusterError, DecodeError, DecryptionError, NotFound
from .._frameworks import kind_of
from .._handles import describe
from .._info import JobInfo
from .._ops import arun
from .._options import NewJob
from .._producer import enqueue_each
from .._proto import jobs_pb2 as pb
from .._proto import workers_pb2
from . import _message
from ._config import Config
from ._continuations import failing_job
from ._leases import Fetcher, Lease
from ._outages import LIMITS, log, outlast_outage
from ._outcomes import PROCESS_ERRORS
from ._records import AGE_SECONDS_MAX, AS_OF, PAGE_SIZE, RECORD, Feed
from ._results import backend_of, error_of, record_failure

_STATES = (pb.JOB_STATE_DEAD, pb.JOB_STATE_CANCELLED, pb.JOB_STATE_EXPIRED)
# The tolerated difference between the clocks of a starting worker and the cluster.
_SKEW_SECONDS = 120
_INTERVAL_SECONDS_MAX = 5
_SLOTS = 20
_ATTEMPTS = 100
_UNDECRYPTABLE = DecryptionError.__name__


class Reconciler:
    """Enqueues and fetches outcome jobs, on the fetcher's thread."""

    purpose = "pass cancelled, expired and dead jobs to the result backend"

    def __init__(self, config: Config, queues: Collection[str], fetcher: Fetcher) -> None:
        self.interval = min(config.lease / 6, _INTERVAL_SECONDS_MAX)
        self._connection = config.client._connection
        self._queues = queues
        self._fetcher = fetcher
        self._feeds = [Feed(self._connection, _SKEW_SECONDS, states=[state]) for state in _STATES]
        self._caught_up: set[str] = set()
        #: The outcome jobs that are not known to have finished, by the id of the task's job.
        self._pending: dict[str, pb.JobSpec] = {}
        #: Copies of the jobs whose outcome job was rejected, because retention can delete them in the meantime.
        self.copies: dict[str, JobInfo] = {}

    async def poll(self) -> None:
        for feed in self._feeds:
            await self._read(feed)
        for queue in set(self._queues) - self._caught_up:
            # This covers the time in which no worker was running.
            for state in _STATES:
                await self._read(Feed(self._connection, AGE_SECONDS_MAX, queue=queue, states=[state]))
            self._caught_up.add(queue)
        await self._run_pending()

    async def _read(self, feed: Feed) -> None:
        async for page in feed.read():
            # The main thread can change the queues during a search of the view.
            queues = set(self._queues)
            for job in page:
                if job.schema_version == _message.VERSION and job.queue in queues and _may_be_unrecorded(job):
                    self._pending[job.id] = self._connection.prepare(_outcome_job(job))
            while len(self._pending) >= PAGE_SIZE:
                if not await self._run_pending():
                    await asyncio.sleep(self.interval)

    async def _run_pending(self) -> bool:
        """Enqueues the pending outcome jobs and runs the available ones. Returns whether any ran."""
        enqueued = await arun(enqueue_each(self._connection, list(self._pending.values()), final=LIMITS))
        errors = []
        for id, job in zip(list(self._pending), enqueued, strict=True):
            if isinstance(job, ClusterError) and job.reason != "JOB_CONFLICT":
                errors.append(job)
                await self._copy(id)
            # A conflict means that a worker with another encryption key has enqueued the job.
            elif isinstance(job, ClusterError) or job.state in (pb.JOB_STATE_SUCCEEDED, *_STATES):
                del self._pending[id]
                self.copies.pop(id, None)
        kinds = [workers_pb2.WorkerKind(kind=kind) for kind in sorted({spec.kind for spec in self._pending.values()})]
        request = workers_pb2.FetchJobsRequest(
            kinds=kinds, queues=[RECORD], slots=_SLOTS, wait=check.duration("wait", 0)
        )
        ran = False
        while kinds and (leases := await self._fetcher.fetch(request)):
            await asyncio.wait([asyncio.wrap_future(lease.report) for lease in leases])
            ran = True
        if errors:
            raise errors[0]
        return ran

    async def _copy(self, id: str) -> None:
        if id not in self.copies:
            with contextlib.suppress(NotFound):
                response = await arun(self._connection.call(pb.GetJobRequest(id=id), pb.GetJobResponse))
                self.copies[id] = describe(self._connection, response.job)


def _outcome_job(job: pb.Job) -> NewJob[Any]:
    # The kind selects the workers of the task's queue. A queue of its own protects the job from `celery purge`.
    return NewJob(
        kind_of(f"celery.outcome.{job.queue}"),
        b"",
        key=f"celery.outcome:{job.id}",
        queue=RECORD,
        metadata={"job": job.id},
        max_attempts=_ATTEMPTS,
    )


def _may_be_unrecorded(job: pb.Job) -> bool:
    """Excludes ordinary failures and tasks that Celery discarded. A list does not contain the job's attempts."""
    if job.redriven_as:
        return False
    if job.state == pb.JOB_STATE_DEAD:
        return job.crashes > 0 or getattr(job.error, "class") in ("timeout", _UNDECRYPTABLE)
    stopped_by_worker = job.cancel_asked and job.cancel_outcome == pb.CANCEL_OUTCOME_CANCELLED
    return not stopped_by_worker or job.returns > 0 or job.HasField("error")


def _is_recorded(job: JobInfo) -> bool:
    """Whether the worker of the last attempt has passed its outcome to Celery."""
    last = job.history[-1] if job.history else None
    if last and last.outcome == "failed" and last.error:
        lost_process = last.error.type in (error.__name__ for error in PROCESS_ERRORS)
        return last.error.type != _UNDECRYPTABLE and (job.state == "dead" or not lost_process)
    return bool(last and last.outcome == "cancelled")


def run_outcome_job(config: Config, worker: Any, channel: Any, lease: Lease, copies: Mapping[str, JobInfo]) -> None:
    """Runs in the worker's main loop, where Celery also records revoked tasks and lost processes."""
    with _reporting(lease), contextlib.suppress(NotFound):
        id = lease.job.metadata["job"]
        try:
            job = outlast_outage(config.client._connection, config.client.handle(id).get)
        except NotFound:
            if (copy := copies.get(id)) is None:
                return log.error("Job %s was deleted before its outcome reached the result backend", id)
            job = copy
        if job._message.redriven_as or _is_recorded(job):
            return
        request = _request_of(job, channel, worker.app.conf.accept_content)
        setattr(request, AS_OF, job._message.ended_at.ToNanoseconds())
        backend = backend_of(worker.app, request.task)
        # The worker may have been lost after it stored the task's result.
        if isinstance(backend, DisabledBackend) or backend.get_state(request.id) != states.SUCCESS:
            log.info("The job of task %s[%s] is %s", request.task, request.id, job.state)
            with failing_job(job.id):
                record_failure(worker.app, request, error_of(job))
            if job.state != "dead" and worker.event_dispatcher:
                details = {"terminated": False, "signum": None, "expired": job.state == "expired"}
                worker.event_dispatcher.send("task-revoked", uuid=request.id, **details)


@contextlib.contextmanager
def _reporting(lease: Lease) -> Iterator[None]:
    try:
        yield
    except Exception as error:
        log.warning("Cannot record the outcome of job %s; retrying: %r", lease.job.metadata.get("job"), error)
        lease.fail_with(error, retry=True)
    lease.succeed()


def _request_of(job: JobInfo, channel: Any, accept: list[str]) -> Any:
    try:
        message = _message.decode(job._message.payload, job._codec, delivery_tag=0)
        return _message.context_of(channel.message_to_python(message), accept)
    except (DecodeError, DecryptionError, KombuError, ValueError, TypeError) as error:
        log.warning("Cannot read the callbacks of job %s, so only its state is stored: %s", job.id, error)
        return Context(id=job.metadata.get("correlation_id", job.id), task=job.kind, ignore_result=None)
