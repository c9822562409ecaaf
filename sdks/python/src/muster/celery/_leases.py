"""Fetches jobs, renews their leases and reports their outcomes, on a background thread.

The pool forks the worker's main process at any time, which an open gRPC stream does not survive. This module
therefore makes only short unary calls, and a fork waits for those that are in flight.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import os
import socket
import threading
import time
import traceback
from collections.abc import Awaitable, Callable, Collection
from typing import Protocol, TypeVar

from google.protobuf.message import Message

from .. import _values as check
from .._codec import Codec
from .._errors import ClusterError
from .._fork import gate
from .._ops import arun
from .._outcomes import job_error
from .._prefetch import SHARED_WAIT_SECONDS, Prefetch, must_start_soon
from .._proto import jobs_pb2
from .._proto import workers_pb2 as pb
from ._config import Config
from ._errors import is_transient
from ._kinds import Kinds
from ._message import VERSION
from ._outages import log

M = TypeVar("M", bound=Message)

_POLL_SECONDS = 1
_FETCH_MAX = 100
_LEASES_MAX = 10_000
_CLOSE_SECONDS = 10
_FORKS_SECONDS = 5
#: How long reports are sent on their own after a node of release 0.4 has ignored the reports of a fetch.
_OLD_NODE_SECONDS = 60
_REQUEUED = b'{"redelivered":true}'


class Poller(Protocol):
    """A periodic activity on the fetcher's thread."""

    @property
    def interval(self) -> float: ...

    @property
    def purpose(self) -> str: ...

    async def poll(self) -> None: ...


class Lease:
    """One attempt. Any thread can set its outcome, and the first outcome is reported."""

    def __init__(self, job: pb.LeasedJob, codec: Codec, exclusive: bool) -> None:
        self.job = job
        self.codec = codec
        #: Whether the job must run while no other job runs in this worker.
        self.exclusive = exclusive
        #: Whether the task class has its own `Strategy`, which decides when and how the task runs.
        self.custom_strategy = False
        self.report: concurrent.futures.Future[pb.AttemptReport] = concurrent.futures.Future()
        #: Whether the result backend has reported the task's success, together with its result.
        self.reported = False
        self.lost = False
        self.cancel_requested = False
        #: Whether the job was passed to Celery or waits for Celery's rate limit, instead of waiting for a slot.
        self.has_turn = False
        #: Whether the task was passed to the pool or to a custom strategy.
        self.started = False
        self._lock = threading.RLock()

    def start(self) -> bool:
        """Marks the task as started. Returns false if it must not run."""
        with self._lock:
            if self.lost:
                self.hand_back()
            if self.report.done():
                return False
            self.started = True
            return True

    def withdraw(self) -> None:
        """Hands the job back, unless its task has started."""
        with self._lock:
            if not self.started:
                self.hand_back()

    def withdraw_if_without_turn(self) -> None:
        if not self.has_turn:
            self.withdraw()

    def succeed(self) -> None:
        self._finish(pb.AttemptReport(succeeded=pb.Succeeded()))

    def fail(
        self, error_class: str, message: str, details: str = "", *, retry: bool = False, crashed: bool = False
    ) -> None:
        error = job_error(error_class, self.codec.encrypt_text(message))
        error.details = self.codec.encrypt_details(details)
        self._finish(pb.AttemptReport(failed=pb.Failed(error=error, not_retryable=not retry, crashed=crashed)))

    def fail_with(self, error: BaseException, *, retry: bool = False) -> None:
        self.fail(type(error).__name__, str(error), "".join(traceback.format_exception(error)), retry=retry)

    def hand_back(self) -> None:
        self._finish(pb.AttemptReport(preempted=pb.Preempted()))

    def snooze(self, error_class: str, message: str) -> None:
        """Hands the job back, to run again after its backoff."""
        error = job_error(error_class, self.codec.encrypt_text(message))
        self._finish(pb.AttemptReport(snoozed=pb.Snoozed(error=error)))

    def cancel(self) -> None:
        self._finish(pb.AttemptReport(cancelled=pb.AttemptCancelled()))

    def _finish(self, report: pb.AttemptReport) -> None:
        report.job_id, report.fence = self.job.id, self.job.fence
        with contextlib.suppress(concurrent.futures.InvalidStateError):
            self.report.set_result(report)


class Fetcher:
    """Holds up to `prefetch()` leases, or `pool_size()` while it must not prefetch.

    Passes each new lease, or the error that stopped it, to `deliver`.
    """

    def __init__(
        self,
        config: Config,
        queues: Collection[str],
        prefetch: Callable[[], int],
        pool_size: Callable[[], int],
        kinds: Kinds,
        deliver: Callable[[Lease | Exception], None],
        separate_processes: bool,
    ) -> None:
        self._connection = config.client._connection
        self._lease_seconds = config.lease
        self._labels = config.labels
        self._queues = queues
        self._prefetch_count = prefetch
        self._prefetch = Prefetch()
        self.pool_size = pool_size
        self.kinds = kinds
        self._deliver = deliver
        self._exclusive = [pb.ISOLATION_WORKER] if separate_processes else [pb.ISOLATION_WORKER, pb.ISOLATION_PROCESS]
        self._held: dict[Lease, asyncio.Task[None]] = {}
        self._stopping = False
        self._is_fetching = False
        #: Whether the last fetch filled all of its slots, so that the next one will probably find tasks too.
        self._has_backlog = False
        self._separate_reports_until = 0.0
        #: The reports for the next fetch, and a task that returns the indexes of the reports that it committed.
        self._exchange: tuple[list[pb.AttemptReport], asyncio.Task[set[int]]] | None = None

    def start(self, prepare: Callable[[], Awaitable[None]], pollers: list[Poller]) -> None:
        """Fetches no task until `prepare` has succeeded or has been rejected permanently."""
        self._thread = threading.Thread(
            target=lambda: asyncio.run(self._run(prepare, pollers)), name="muster-leases", daemon=True
        )
        self._thread.start()

    def withdraw_all(self) -> None:
        """Hands back the tasks that have not started."""
        for lease in list(self._held):
            lease.withdraw()

    def close(self) -> None:
        """Hands back the remaining tasks, and waits until the reports are durable."""
        self._stopping = True
        for lease in list(self._held):
            lease.hand_back()
        self._thread.join(_CLOSE_SECONDS)
        if self._held:
            log.warning("%d jobs were not reported, and will run again when their leases expire", len(self._held))

    def confirm_start(self, lease: Lease, done: Callable[[], None]) -> None:
        """Confirms the start of a suspect, or else hands it back. Then calls `done` on the fetcher's thread."""
        confirmation = self._confirm_start(lease)
        try:
            asyncio.run_coroutine_threadsafe(confirmation, self._loop).add_done_callback(lambda _: done())
        except RuntimeError:
            # The loop is closed, so the job has already been handed back.
            confirmation.close()

    async def _confirm_start(self, lease: Lease) -> None:
        request = pb.ConfirmStartRequest(job_id=lease.job.id, fence=lease.job.fence)
        while not lease.report.done():
            try:
                await self._call(request, pb.ConfirmStartResponse)
                return
            except ClusterError as error:
                log.warning("Cannot confirm the start of job %s: %s", lease.job.id, error)
                lease.lost |= error.reason == "LEASE_LOST"
                if not is_transient(error):
                    return lease.hand_back()
            await asyncio.sleep(_POLL_SECONDS)

    async def _run(self, prepare: Callable[[], Awaitable[None]], pollers: list[Poller]) -> None:
        self._loop = asyncio.get_running_loop()
        polls = []
        try:
            await self._prepare(prepare)
            polls = [asyncio.create_task(self._poll(poller)) for poller in pollers]
            self._is_fetching = True
            while not self._stopping:
                if (free := self._free_slots()) > 0 and not self._is_isolating():
                    await self._fetch_tasks(min(free, _FETCH_MAX))
                else:
                    await asyncio.wait(self._held.values(), timeout=_POLL_SECONDS, return_when=asyncio.FIRST_COMPLETED)
        except Exception as error:
            self._deliver(error)
        self._is_fetching = False
        for poll in polls:
            poll.cancel()
        while self._held:
            await asyncio.gather(*self._held.values())

    async def _prepare(self, prepare: Callable[[], Awaitable[None]]) -> None:
        while not self._stopping:
            try:
                return await prepare()
            except ClusterError as error:
                if not is_transient(error):
                    return
                log.warning("Cannot fetch jobs; retrying: %s", error)
            await asyncio.sleep(_POLL_SECONDS)

    async def _poll(self, poller: Poller) -> None:
        while True:
            try:
                await poller.poll()
            except Exception as error:
                if isinstance(error, ClusterError) and error.code == "PERMISSION_DENIED":
                    return log.warning("This worker's key does not allow it to %s: %s", poller.purpose, error)
                log.warning("Cannot %s; retrying: %r", poller.purpose, error)
            await asyncio.sleep(poller.interval)

    def _free_slots(self) -> int:
        free = min(self._prefetch_count() or _LEASES_MAX, _LEASES_MAX) - len(self._held)
        if self._prefetch.is_paused:
            return min(free, max(1, self.pool_size()) - sum(not lease.custom_strategy for lease in self._held))
        return free

    def _is_isolating(self) -> bool:
        return any(lease.exclusive for lease in self._held)

    async def _call(self, request: Message, response: type[M]) -> M:
        # A node can hold a fetch or a heartbeat for a second before it responds.
        if isinstance(request, pb.FetchJobsRequest | pb.HeartbeatRequest):
            await gate.let_forks_pass(min(self._lease_seconds / 4, _FORKS_SECONDS))
        wait = _POLL_SECONDS + self._connection.config.attempt_timeout
        return await arun(self._connection.call(request, response, wait=wait))

    def _request_for_tasks(self, slots: int) -> pb.FetchJobsRequest:
        kinds, slots = self.kinds.select(slots)
        return pb.FetchJobsRequest(
            kinds=[pb.WorkerKind(kind=kind, min_version=VERSION, max_version=VERSION) for kind in kinds],
            queues=list(self._queues),
            slots=slots,
            confirms_starts=True,
        )

    async def _fetch_tasks(self, slots: int) -> None:
        request = self._request_for_tasks(slots)
        request.wait.CopyFrom(check.duration("wait", _POLL_SECONDS))
        if not request.queues:
            # An empty list would select every queue.
            return await asyncio.sleep(_POLL_SECONDS)
        try:
            self._has_backlog = len(await self.fetch(request)) == request.slots
        except ClusterError as error:
            if not is_transient(error):
                raise
            log.warning("Cannot fetch jobs; retrying: %s", error)
            await asyncio.sleep(_POLL_SECONDS)

    async def fetch(self, request: pb.FetchJobsRequest) -> list[Lease]:
        """Leases jobs on behalf of this worker and delivers them."""
        if self._is_isolating() or not self._queues:
            return []
        return (await self._fetch(request))[0]

    async def _fetch(self, request: pb.FetchJobsRequest) -> tuple[list[Lease], pb.FetchJobsResponse]:
        request.labels.update(self._labels)
        request.lease_for.CopyFrom(check.duration("lease", self._lease_seconds))
        request.name = check.truncate(f"celery@{socket.gethostname()}:{os.getpid()}", 128)
        response = await self._call(request, pb.FetchJobsResponse)
        leases = [
            Lease(job, self._connection.codec(job.tenant, job.kind), job.isolation in self._exclusive)
            for job in response.jobs
        ]
        for lease in leases:
            self._held[lease] = asyncio.create_task(self._hold(lease))
            self._prefetch.on_arrival(lease.job, time.monotonic())
            lease.custom_strategy = lease.job.kind in self.kinds.with_custom_strategy
            if must_start_soon(lease.job) and lease.job.schema_version == VERSION:
                self._loop.call_later(SHARED_WAIT_SECONDS, lease.withdraw_if_without_turn)
        if self._is_isolating():
            for lease in self._held:
                if not lease.exclusive:
                    lease.withdraw()
        # The worker may have stopped consuming from a queue during the call.
        queues = set(self._queues)
        for lease in leases:
            if self._stopping or not queues or (lease.job.schema_version == VERSION and lease.job.queue not in queues):
                lease.withdraw()
            self._deliver(lease)
        return leases, response

    async def _report_with_fetch(self, report: pb.AttemptReport) -> bool:
        """Sends a report with the fetch that refills its slot. Returns false if it still has to be sent on its own."""
        if not self._has_backlog or report.WhichOneof("outcome") not in ("succeeded", "failed"):
            return False
        if gate.is_forking() or time.monotonic() < self._separate_reports_until:
            return False
        if self._exchange is None or len(self._exchange[0]) == _FETCH_MAX:
            reports: list[pb.AttemptReport] = []
            self._exchange = reports, asyncio.create_task(self._report_and_fetch(reports))
        reports, task = self._exchange
        index = len(reports)
        reports.append(report)
        return index in await task

    async def _report_and_fetch(self, reports: list[pb.AttemptReport]) -> set[int]:
        self._exchange = None
        # The finished leases are held until their replacements have arrived, so no other fetch counts their slots.
        slots = len(reports) + min(self._free_slots(), 0)
        if slots <= 0 or self._stopping or not self._is_fetching or not self._queues or self._is_isolating():
            return set()
        request = self._request_for_tasks(slots)
        request.wait.FromSeconds(0)
        request.reports.extend(reports)
        try:
            leases, response = await self._fetch(request)
        except ClusterError:
            self._has_backlog = False
            return set()
        self._has_backlog = len(leases) == request.slots
        if not response.reports:
            self._separate_reports_until = time.monotonic() + _OLD_NODE_SECONDS
        return {index for index, result in enumerate(response.reports) if not result.HasField("error")}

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
                lease.lost |= error.reason == "LEASE_LOST"
                if not lease.report.done():
                    log.warning("Cannot renew the lease of job %s: %s", lease.job.id, error)
            if lease.cancel_requested or lease.lost:
                # The cluster cancels a job that is handed back after a cancellation request.
                lease.withdraw()

    async def _report(self, report: pb.AttemptReport, lease: Lease) -> None:
        while not lease.reported and (lease.started or not lease.lost):
            try:
                if lease.started and report.WhichOneof("outcome") in ("preempted", "snoozed"):
                    note = pb.JobNote(job_id=report.job_id, fence=report.fence, checkpoint=_REQUEUED)
                    await self._call(pb.HeartbeatRequest(note=note), pb.HeartbeatResponse)
                if report.HasField("cancelled") and not lease.cancel_requested:
                    await self._call(jobs_pb2.CancelJobRequest(id=report.job_id), jobs_pb2.CancelJobResponse)
                if lease.job.schema_version != VERSION or not await self._report_with_fetch(report):
                    await self._call(pb.ReportAttemptRequest(report=report), pb.ReportAttemptResponse)
                return
            except ClusterError as error:
                # A custom strategy can report the success through the result backend without notice.
                if error.reason == "LEASE_LOST" and report.HasField("succeeded"):
                    return
                log.warning("Cannot report job %s: %s", report.job_id, error)
                if not is_transient(error):
                    return
            await asyncio.sleep(_POLL_SECONDS)
