"""Handles that refer to a job, workflow or batch in the cluster."""

from __future__ import annotations

import logging
import time
from collections.abc import AsyncIterator, Callable, Iterator
from datetime import timezone
from typing import Any, Generic, TypeVar

import grpc

from . import _results, _status
from . import _values as check
from ._connection import Connection
from ._errors import NEEDS_DURABLE_FUNCTIONS, ClusterError, JobFailed, NotDone, NotFound, WaitTimeout, lacks_feature
from ._fork import gate
from ._info import (
    BatchInfo,
    JobInfo,
    JobState,
    Signalled,
    WatchToken,
    WorkflowInfo,
    batch_info,
    job_info,
    job_state,
    workflow_info,
)
from ._nodes import backoff
from ._ops import Op, Read, arun, awaitable, blocking, run
from ._options import R, build_payload
from ._proto import batches_pb2, replay_pb2, watch_pb2, workflows_pb2
from ._proto import jobs_pb2 as pb
from ._status import Failure, Verdict
from ._values import DAY, MONTH, Duration

Info = TypeVar("Info", WorkflowInfo, BatchInfo)

# Long waits are split into calls of this length, so that the client notices an unresponsive node.
_SLICE_SECONDS = 20


def describe(connection: Connection, job: pb.Job) -> JobInfo:
    return job_info(job, connection.codec(job.tenant, job.kind))


def _create_watch_token(
    connection: Connection, tenant: str | None, ttl: Duration | None, allow_cancel: bool, **target: str
) -> Op[WatchToken]:
    request = watch_pb2.CreateWatchTokenRequest(
        ttl=check.optional_duration("ttl", ttl, 1, DAY), allow_cancel=check.flag("allow_cancel", allow_cancel), **target
    )
    response = yield from connection.call(request, watch_pb2.CreateWatchTokenResponse, tenant)
    return WatchToken(response.token, response.expires_at.ToDatetime(timezone.utc))


class JobHandle(Generic[R]):
    """An enqueued job. `existed` is true if the id, idempotency key or unique key matched an earlier job."""

    __slots__ = ("_connection", "_from_outbox", "_result_type", "_tenant", "existed", "id")

    def __init__(
        self,
        connection: Connection,
        id: str,
        existed: bool,
        tenant: str | None = None,
        result_type: Any = Any,
        from_outbox: bool = False,
    ) -> None:
        self._connection = connection
        self._from_outbox = from_outbox
        self._tenant = tenant
        self._result_type = result_type
        self.id = id
        self.existed = existed

    def __repr__(self) -> str:
        return f"<JobHandle {self.id}>"

    def _get(self) -> Op[JobInfo]:
        """Returns the job's current state."""
        response = yield from self._connection.call(pb.GetJobRequest(id=self.id), pb.GetJobResponse, self._tenant)
        return describe(self._connection, response.job)

    def _wait(self, timeout: Duration) -> Op[JobInfo]:
        """Waits until the job has finished in any state, or raises `WaitTimeout`."""
        until = time.monotonic() + check.seconds("timeout", timeout)
        if self._from_outbox:
            yield from self._wait_for_relay(until)
        while True:
            wait = min(until - time.monotonic(), _SLICE_SECONDS)
            if wait >= 1:
                request = pb.WaitJobRequest(id=self.id)
                response = yield from self._connection.call(request, pb.WaitJobResponse, self._tenant, wait)
                job = describe(self._connection, response.job)
            else:
                # A call with a deadline this short could time out on a healthy cluster.
                job = yield from self._get()
            if job.finished:
                return job
            if time.monotonic() >= until:
                raise WaitTimeout(f"job {self.id} is still {job.state}")
            if wait < 1:
                yield 0.05

    def _wait_for_relay(self, until: float) -> Op[None]:
        polls = 0
        while self._from_outbox:
            try:
                yield from self._get()
                self._from_outbox = False
            except NotFound as error:
                if error.reason != "JOB_NOT_FOUND":
                    raise
                left = until - time.monotonic()
                if left <= 0:
                    problem = "check that its transaction committed and that the outbox relay is running"
                    raise WaitTimeout(f"job {self.id} has not reached the cluster; {problem}") from None
                yield min(left, backoff(polls, 0.01, 0.5))
                polls += 1

    def _result(self, timeout: Duration) -> Op[R]:
        """Waits for the handler's result. Raises `JobFailed` if the job is dead, cancelled or expired."""
        job = yield from self._wait(timeout)
        if job.state != "succeeded":
            raise JobFailed(f"job {job.id} is {job.state}" + (f": {job.error}" if job.error else ""), job)
        result: R = _results.decode(job.result_bytes, self._result_type)
        return result

    def _cancel(self, grace: Duration | None = None) -> Op[JobState]:
        """Cancels the job and returns its state. A running job is signalled, and loses its lease after `grace`."""
        request = pb.CancelJobRequest(id=self.id, grace=check.optional_duration("grace", grace, 0, MONTH))
        return job_state((yield from self._connection.call(request, pb.CancelJobResponse, self._tenant)).state)

    def _signal(self, name: str, payload: object = None, *, signal_id: str | None = None) -> Op[Signalled]:
        """Sends a signal, which the job stores until its handler receives it. A repeated `signal_id` has no effect."""
        request = pb.SignalJobRequest(
            id=self.id,
            name=check.text("name", name, 128, 1),
            payload=build_payload(payload),
            signal_id=check.new_id() if signal_id is None else check.text("signal_id", signal_id, 256, 1),
        )
        self._connection.codec(self._tenant, "").for_signal(name).encrypt_payload(request.payload, request.signal_id)
        try:
            response = yield from self._connection.call(request, pb.SignalJobResponse, self._tenant)
        except ClusterError as error:
            if lacks_feature(error):
                raise NotDone(NEEDS_DURABLE_FUNCTIONS, error.code, error.reason) from None
            raise
        # A generated id can only have matched a retry of this call.
        return Signalled(response.job_id, response.signal_number, response.existed and signal_id is not None)

    def _redrive(self, *, from_step: str | None = None, keep_steps: bool = False) -> Op[JobHandle[R]]:
        """Creates a new job from this dead, cancelled or expired one. A second call returns the same job.

        The new job inherits the completed steps, except `from_step` and the steps that were recorded after it.
        Once the job's `on_failure` job has been enqueued, a job with steps needs `from_step` or `keep_steps`.
        With both, only the failed step `from_step` runs again, and all other steps are kept.
        """
        request = pb.RedriveJobRequest(id=self.id, keep_steps=check.flag("keep_steps", keep_steps))
        if from_step is not None:
            request.from_step = check.text("from_step", from_step, 128, 1)
            if keep_steps:
                # A node of release 0.4 would ignore `keep_steps`, and discard the later steps.
                yield from self._connection.require_level_6("from_step with keep_steps")
            # A node of release 0.3, which sends no timeline, would ignore the field and skip the step.
            if not (yield from self._get()).timeline:
                problem = f"job {self.id} has no steps, or the node does not list them: {NEEDS_DURABLE_FUNCTIONS}"
                raise NotDone(problem, "INVALID_ARGUMENT", "OUT_OF_RANGE", "from_step")
        response = yield from self._connection.call(request, pb.RedriveJobResponse, self._tenant)
        for warning in response.warnings:
            logging.getLogger("muster").warning("%s: %s", warning.reason, warning.message)
        return JobHandle(self._connection, response.job.id, response.job.existed, self._tenant, self._result_type)

    def _replay(self) -> Op[JobHandle[R]]:
        """Runs this finished job again as a new job, even if it succeeded. Each call creates another job."""
        request = replay_pb2.ReplayJobsRequest(ids=[self.id])
        [job] = (yield from self._connection.call(request, replay_pb2.ReplayJobsResponse, self._tenant)).jobs
        if not job.id:
            code = "ALREADY_EXISTS" if job.reason == "UNIQUE_CONFLICT" else "FAILED_PRECONDITION"
            raise NotDone(job.message, code, job.reason)
        return JobHandle(self._connection, job.id, False, self._tenant, self._result_type)

    def _watch_token(self, *, ttl: Duration | None = None, allow_cancel: bool = False) -> Op[WatchToken]:
        """Creates a token with which a browser can watch this job for `ttl` (default: 15 minutes)."""
        return _create_watch_token(self._connection, self._tenant, ttl, allow_cancel, job_id=self.id)

    get, aget = blocking(_get), awaitable(_get)
    wait, await_finished = blocking(_wait), awaitable(_wait)
    result, aresult = blocking(_result), awaitable(_result)
    cancel, acancel = blocking(_cancel), awaitable(_cancel)
    signal, asignal = blocking(_signal), awaitable(_signal)
    redrive, aredrive = blocking(_redrive), awaitable(_redrive)
    replay, areplay = blocking(_replay), awaitable(_replay)
    watch_token, awatch_token = blocking(_watch_token), awaitable(_watch_token)

    def watch(self) -> Iterator[JobInfo]:
        """Yields the job now and after each change until it finishes. Rapid changes are merged."""
        watch = _Watch(self._connection, self.id, self._tenant)
        try:
            while not watch.finished:
                yield run(watch.next())
        finally:
            watch.close()

    async def awatch(self) -> AsyncIterator[JobInfo]:
        watch = _Watch(self._connection, self.id, self._tenant)
        try:
            while not watch.finished:
                yield await arun(watch.next())
        finally:
            watch.close()


class SignalledHandle(JobHandle[R]):
    """The job that received the signal of `signal_with_start`."""

    __slots__ = ()

    @property
    def started(self) -> bool:
        """Whether the call enqueued the job. It is false if the cluster recognised the call as a duplicate."""
        return not self.existed


class _Watch:
    """A `WatchJob` stream that continues on another node after a failure."""

    def __init__(self, connection: Connection, job_id: str, tenant: str | None) -> None:
        self._connection = connection
        self._request = pb.WatchJobRequest(id=job_id)
        self._tenant = tenant
        self._stream: Any = None
        self._seen = -1
        self._responded = False
        self.finished = False

    def next(self) -> Op[JobInfo]:
        connection = self._connection
        deadline = time.monotonic() + connection.config.timeout
        while True:
            result = yield from self._read(deadline)
            if isinstance(result, pb.Job):
                job = describe(connection, result)
                self.finished = job.finished
                # A new stream starts with the state that was already yielded.
                if result.changed_index > self._seen or job.finished:
                    self._seen = result.changed_index
                    return job
                continue
            self.close()
            if self._responded:
                deadline = time.monotonic() + connection.config.timeout
            if result.verdict in (Verdict.REJECTED, Verdict.FOREIGN) or time.monotonic() >= deadline:
                raise result.error(False)
            yield backoff(0, 0.05, 0.05)

    def _read(self, deadline: float) -> Op[pb.Job | Failure]:
        connection = self._connection
        if connection.intercept:
            return (yield from connection.call(self._request, pb.WatchJobResponse, self._tenant)).job
        if self._stream is None:
            self._responded = False
            connected = yield from connection.nodes.connect(deadline)
            if isinstance(connected, Failure):
                return connected
            self._node, self._channel = connected
            method = self._channel.method(pb.WatchJobRequest, pb.WatchJobResponse)
            metadata = connection.config.metadata(self._tenant)
            self._stream = gate.start(lambda: method(self._request, timeout=_SLICE_SECONDS, metadata=metadata), True)
        try:
            response: pb.WatchJobResponse | None = yield Read(self._stream)
        except grpc.RpcError as error:
            failure = _status.of_rpc(error, self._node.address)
            slice_ended = failure.code == "DEADLINE_EXCEEDED" and self._responded
            if failure.verdict is not Verdict.REJECTED and not slice_ended:
                connection.nodes.failed(self._node, failure)
            return failure
        if response is None:
            return _status.unreachable(f"{self._node.address} closed the stream")
        self._responded = True
        return response.job

    def close(self) -> None:
        if self._stream is not None:
            self._stream.cancel()
            self._stream = None


def _poll(what: str, get: Callable[[], Op[Info]], timeout: Duration) -> Op[Info]:
    until, polls = time.monotonic() + check.seconds("timeout", timeout), 0
    while True:
        info = yield from get()
        if info.ended_at:
            return info
        left = until - time.monotonic()
        if left <= 0:
            raise WaitTimeout(f"{what} {info.id} is still {info.state}")
        yield min(left, backoff(polls, 0.02, 1))
        polls += 1


class WorkflowHandle:
    """A submitted workflow. `existed` is true if its id matched an earlier workflow."""

    def __init__(self, connection: Connection, id: str, existed: bool) -> None:
        self._connection = connection
        self.id = id
        self.existed = existed

    def __repr__(self) -> str:
        return f"<WorkflowHandle {self.id}>"

    def _get(self) -> Op[WorkflowInfo]:
        """Returns the workflow with the id and state of each job."""
        request = workflows_pb2.GetWorkflowRequest(id=self.id)
        return workflow_info((yield from self._connection.call(request, workflows_pb2.GetWorkflowResponse)).workflow)

    def _wait(self, timeout: Duration) -> Op[WorkflowInfo]:
        """Waits until every job has finished, or raises `WaitTimeout`."""
        return _poll("workflow", self._get, timeout)

    def _cancel(self, grace: Duration | None = None) -> Op[None]:
        """Cancels every unfinished job."""
        period = check.optional_duration("grace", grace, 0, MONTH)
        request = workflows_pb2.CancelWorkflowRequest(id=self.id, grace=period)
        yield from self._connection.call(request, workflows_pb2.CancelWorkflowResponse)

    def _retry(self) -> Op[int]:
        """Reruns the unsuccessful jobs of a finished workflow and their dependents. Returns their number."""
        request = workflows_pb2.RetryWorkflowRequest(id=self.id)
        return (yield from self._connection.call(request, workflows_pb2.RetryWorkflowResponse)).jobs

    def _watch_token(self, *, ttl: Duration | None = None, allow_cancel: bool = False) -> Op[WatchToken]:
        """Creates a token with which a browser can watch this workflow for `ttl` (default: 15 minutes)."""
        return _create_watch_token(self._connection, None, ttl, allow_cancel, workflow_id=self.id)

    get, aget = blocking(_get), awaitable(_get)
    wait, await_finished = blocking(_wait), awaitable(_wait)
    cancel, acancel = blocking(_cancel), awaitable(_cancel)
    retry, aretry = blocking(_retry), awaitable(_retry)
    watch_token, awatch_token = blocking(_watch_token), awaitable(_watch_token)


class BatchHandle:
    """A batch. Add jobs to it with the option `batch=handle.id`, then seal it."""

    def __init__(self, connection: Connection, id: str) -> None:
        self._connection = connection
        self.id = id

    def __repr__(self) -> str:
        return f"<BatchHandle {self.id}>"

    def _seal(self) -> Op[None]:
        """Declares that all jobs were added. The batch finishes when they have finished."""
        yield from self._connection.call(batches_pb2.SealBatchRequest(id=self.id), batches_pb2.SealBatchResponse)

    def _get(self) -> Op[BatchInfo]:
        """Returns the batch's state and counts."""
        request = batches_pb2.GetBatchRequest(id=self.id)
        return batch_info((yield from self._connection.call(request, batches_pb2.GetBatchResponse)).batch)

    def _wait(self, timeout: Duration) -> Op[BatchInfo]:
        """Waits until the batch has finished, or raises `WaitTimeout`."""
        return _poll("batch", self._get, timeout)

    def _cancel(self, grace: Duration | None = None) -> Op[None]:
        """Closes the batch and cancels its unfinished jobs."""
        request = batches_pb2.CancelBatchRequest(id=self.id, grace=check.optional_duration("grace", grace, 0, MONTH))
        yield from self._connection.call(request, batches_pb2.CancelBatchResponse)

    def _retry(self) -> Op[int]:
        """Redrives the dead and expired jobs. Returns their number."""
        request = batches_pb2.RetryBatchRequest(id=self.id)
        return (yield from self._connection.call(request, batches_pb2.RetryBatchResponse)).jobs

    def _watch_token(self, *, ttl: Duration | None = None, allow_cancel: bool = False) -> Op[WatchToken]:
        """Creates a token with which a browser can watch this batch for `ttl` (default: 15 minutes)."""
        return _create_watch_token(self._connection, None, ttl, allow_cancel, batch_id=self.id)

    seal, aseal = blocking(_seal), awaitable(_seal)
    get, aget = blocking(_get), awaitable(_get)
    wait, await_finished = blocking(_wait), awaitable(_wait)
    cancel, acancel = blocking(_cancel), awaitable(_cancel)
    retry, aretry = blocking(_retry), awaitable(_retry)
    watch_token, awatch_token = blocking(_watch_token), awaitable(_watch_token)
