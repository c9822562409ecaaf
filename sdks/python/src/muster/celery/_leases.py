"""Fetches jobs, renews their leases and reports their outcomes, on a background thread.

The pool forks the worker's main process at any time, which an open gRPC stream does not survive. This module
therefore makes only short unary calls, and a fork waits for those that are in flight.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import logging
import os
import socket
import threading
import time
from collections.abc import Callable
from typing import TypeVar

from google.protobuf.message import Message

from .. import _values as check
from .._codec import Codec
from .._errors import ClusterError
from .._execute import job_error
from .._ops import arun
from .._proto import jobs_pb2
from .._proto import workers_pb2 as pb
from ._config import Config
from ._message import VERSION

M = TypeVar("M", bound=Message)

log = logging.getLogger("muster")

_POLL_SECONDS = 1
_FETCH_MAX = 100
_LEASES_MAX = 10_000
_CLOSE_SECONDS = 10
_TRANSIENT = ("UNAVAILABLE", "DEADLINE_EXCEEDED", "RESOURCE_EXHAUSTED", "ABORTED", "CANCELLED", "INTERNAL", "UNKNOWN")


class Lease:
    """One attempt. Any thread can set its outcome, and the first outcome is reported."""

    def __init__(self, job: pb.LeasedJob, codec: Codec) -> None:
        self.job = job
        self.codec = codec
        self.report: concurrent.futures.Future[pb.AttemptReport] = concurrent.futures.Future()
        #: Whether the task was passed to the pool.
        self.started = False
        self.lost = False
        self.cancel_requested = False

    def succeed(self) -> None:
        self._finish(pb.AttemptReport(succeeded=pb.Succeeded()))

    def fail(self, error_class: str, message: str, details: str = "", *, retry: bool = False) -> None:
        error = job_error(error_class, self.codec.encrypt_text(message))
        error.details = self.codec.encrypt_details(details)
        self._finish(pb.AttemptReport(failed=pb.Failed(error=error, not_retryable=not retry)))

    def hand_back(self) -> None:
        self._finish(pb.AttemptReport(preempted=pb.Preempted()))

    def cancel(self) -> None:
        self._finish(pb.AttemptReport(cancelled=pb.AttemptCancelled()))

    def _finish(self, report: pb.AttemptReport) -> None:
        report.job_id, report.fence = self.job.id, self.job.fence
        with contextlib.suppress(concurrent.futures.InvalidStateError):
            self.report.set_result(report)


class Fetcher:
    """Holds up to `prefetch()` leases. Passes each new lease, or the error that stopped it, to `deliver`."""

    def __init__(
        self,
        config: Config,
        queues: list[str],
        prefetch: Callable[[], int],
        deliver: Callable[[Lease | Exception], None],
    ) -> None:
        self._connection = config.client._connection
        self._lease_seconds = config.lease
        self._labels = config.labels
        self._queues = queues
        self._prefetch = prefetch
        self._deliver = deliver
        self._held: dict[Lease, asyncio.Task[None]] = {}
        self._stopping = False
        self._thread = threading.Thread(target=lambda: asyncio.run(self._run()), name="muster-leases", daemon=True)
        self._thread.start()

    def stop(self) -> None:
        """Stops fetching, and hands back the tasks that have not started."""
        self._stopping = True
        for lease in list(self._held):
            if not lease.started:
                lease.hand_back()

    def close(self) -> None:
        """Hands back the remaining tasks, and waits until the reports are durable."""
        self._stopping = True
        for lease in list(self._held):
            lease.hand_back()
        self._thread.join(_CLOSE_SECONDS)
        if self._held:
            log.warning("%d jobs were not reported, and will run again when their leases expire", len(self._held))

    async def _run(self) -> None:
        try:
            while not self._stopping:
                free = min(self._prefetch() or _LEASES_MAX, _LEASES_MAX) - len(self._held)
                if free > 0:
                    await self._fetch(min(free, _FETCH_MAX))
                else:
                    await asyncio.wait(self._held.values(), timeout=_POLL_SECONDS, return_when=asyncio.FIRST_COMPLETED)
        except Exception as error:
            self._deliver(error)
        await asyncio.gather(*self._held.values())

    async def _call(self, request: Message, response: type[M]) -> M:
        # A node can hold a fetch or a heartbeat for a second before it responds.
        wait = _POLL_SECONDS + self._connection.config.attempt_timeout
        return await arun(self._connection.call(request, response, wait=wait))

    async def _fetch(self, slots: int) -> None:
        request = pb.FetchJobsRequest(
            kinds=[pb.WorkerKind(kind="*", min_version=VERSION, max_version=VERSION)],
            queues=list(self._queues),
            labels=self._labels,
            slots=slots,
            wait=check.duration("wait", _POLL_SECONDS),
            lease_for=check.duration("lease", self._lease_seconds),
            name=check.truncate(f"celery@{socket.gethostname()}:{os.getpid()}", 128),
        )
        if not request.queues:
            # An empty list would select every queue.
            return await asyncio.sleep(_POLL_SECONDS)
        try:
            response = await self._call(request, pb.FetchJobsResponse)
        except ClusterError as error:
            if error.code not in _TRANSIENT:
                raise
            log.warning("Cannot fetch jobs; retrying: %s", error)
            return await asyncio.sleep(_POLL_SECONDS)
        for job in response.jobs:
            lease = Lease(job, self._connection.codec(job.tenant, job.kind))
            self._held[lease] = asyncio.create_task(self._hold(lease))
            if self._stopping:
                lease.hand_back()
            else:
                self._deliver(lease)

    async def _hold(self, lease: Lease) -> None:
        renewal = asyncio.create_task(self._renew(lease))
        try:
            await self._report(await asyncio.wrap_future(lease.report), lease)
        finally:
            renewal.cancel()
            del self._held[lease]

    async def _renew(self, lease: Lease) -> None:
        request = pb.HeartbeatRequest(note=pb.JobNote(job_id=lease.job.id, fence=lease.job.fence))
        sent_at = time.monotonic()
        while not lease.lost:
            await asyncio.sleep(sent_at + self._lease_seconds / 4 - time.monotonic())
            sent_at = time.monotonic()
            try:
                lease.cancel_requested = (await self._call(request, pb.HeartbeatResponse)).cancel_asked
            except ClusterError as error:
                lease.lost = error.reason == "LEASE_LOST"
                if not lease.report.done():
                    log.warning("Cannot renew the lease of job %s: %s", lease.job.id, error)
            if lease.cancel_requested and not lease.started:
                lease.cancel()

    async def _report(self, report: pb.AttemptReport, lease: Lease) -> None:
        while True:
            try:
                if report.HasField("cancelled") and not lease.cancel_requested:
                    await self._call(jobs_pb2.CancelJobRequest(id=report.job_id), jobs_pb2.CancelJobResponse)
                await self._call(pb.ReportAttemptRequest(report=report), pb.ReportAttemptResponse)
                return
            except ClusterError as error:
                # The result backend has already reported the success of a task that stores its result.
                if error.reason == "LEASE_LOST" and report.HasField("succeeded"):
                    return
                log.warning("Cannot report job %s: %s", report.job_id, error)
                if error.code not in _TRANSIENT:
                    return
            await asyncio.sleep(_POLL_SECONDS)
