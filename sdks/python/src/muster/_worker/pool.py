"""The attempts that a worker holds, from their arrival until the cluster acknowledges their reports."""

from __future__ import annotations

import functools
import itertools
import logging
import signal
import time
from collections import OrderedDict
from collections.abc import Iterable

from .._app import App
from .._errors import ClusterError
from .._notes import Notes
from .._outcomes import job_error
from .._proto import jobs_pb2
from .._proto import workers_pb2 as pb
from .attempt import Attempt
from .confirmer import Confirmation, Confirmer
from .processes import Process, Processes
from .runner import SHUTDOWN

log = logging.getLogger("muster")

# A node accepts frames of up to 20 MiB. A larger frame would end the session, and then be resent on the next one.
_REPORT_BYTES_MAX = 8 << 20
_NOTE_BYTES_MAX = 3 << 20
_REPORTS_MAX = 10_000
_ABANDONED_MAX = 100
_NOTE_INTERVAL = 1
_SUSPECTS_MAX = 10_000
_SUSPECT_PROCESSES_MAX = 8
# A job is handed back once it has waited in the worker for this share of its timeout or heartbeat timeout.
_WAIT_SHARE_MAX = 0.5
# The smaller share that applies when the job's process has just loaded, because the next delivery need not wait.
_LOAD_SHARE_MAX = 0.1
_CANCEL, _LEASE_LOST = pb.StopAttempt.REASON_CANCEL, pb.StopAttempt.REASON_LEASE_LOST


class Pool:
    """Knows nothing about streams. All tables are keyed by fence unless noted."""

    def __init__(self, app: App, concurrency: int, prefetch: int, processes: Processes, confirmer: Confirmer) -> None:
        self._app = app
        self._processes = processes
        self._confirmer = confirmer
        self._concurrency = concurrency
        self._busy = 0
        # Slots that no waiting or running attempt occupies.
        self._free = concurrency + prefetch
        # Attempts whose end the cluster has not acknowledged, and the latest one of each job id.
        self._leases: dict[int, Attempt] = {}
        self._latest: dict[str, Attempt] = {}
        self._waiting: OrderedDict[int, Attempt] = OrderedDict()
        # Includes attempts that lost their lease, until their handler has really stopped.
        self._running: dict[int, Attempt] = {}
        self._running_jobs: set[str] = set()
        self._unsent: OrderedDict[int, Attempt] = OrderedDict()
        self._withheld: set[int] = set()
        self._noted: OrderedDict[int, Attempt] = OrderedDict()
        self._notes_at = 0.0
        # Ids of jobs that were running in a shared process when it crashed.
        self._suspects: OrderedDict[str, None] = OrderedDict()
        self._running_suspects: set[int] = set()
        # Attempts that have a slot, and continue as soon as their process is ready.
        self._reserved: dict[int, Attempt] = {}
        # Attempts that must run alone in this worker, from their arrival until their reports are acknowledged.
        self._exclusive: list[Attempt] = []
        #: Attempts whose handler is still running, each with the time at which it lost its lease.
        self.abandoned: dict[Attempt, float] = {}

    @property
    def wanted(self) -> int:
        """The number of slots for which the worker wants jobs."""
        return self._free if not self._exclusive and self._processes.is_available else 0

    def attempts_in(self, process: Process) -> list[Attempt]:
        return [self._running[fence] for fence in process.fences]

    def has_isolated_handler(self, attempt: Attempt) -> bool:
        handler = self._app._find_handler(attempt.job.kind, attempt.job.schema_version)
        # Without a handler, the attempt only fails. There may be no shared process for that.
        return handler is None or handler.isolate

    def is_idle(self) -> bool:
        """Returns whether every lease has a report."""
        return all(attempt.report is not None for attempt in self._leases.values())

    def is_settled(self) -> bool:
        return not self._leases

    def owes(self, session: object) -> bool:
        return any(attempt.session is session for attempt in self._leases.values())

    def next_send(self) -> float | None:
        """Returns when reports or notes are due, or `None` if there are none."""
        return 0 if self._unsent else self._notes_at if self._noted else None

    def resend(self) -> None:
        """Marks unacknowledged reports and notes as unsent, because their session may not have delivered them."""
        for fence, attempt in self._leases.items():
            if attempt.report is not None and fence not in self._withheld:
                self._unsent[fence] = attempt
            if attempt.notes:
                attempt.notes.rewind()
                self._noted[fence] = attempt

    def fill(self, frame: pb.WorkerFrame, now: float) -> None:
        """Adds the reports that fit, each with its last note, and a round of other notes if one is due."""
        size = 0
        reports: list[pb.AttemptReport] = []
        while self._unsent and len(reports) < _REPORTS_MAX:
            attempt = next(iter(self._unsent.values()))
            assert attempt.report is not None
            size += attempt.report.ByteSize()
            # A report with many children can exceed the limit on its own.
            if reports and size > _REPORT_BYTES_MAX:
                break
            del self._unsent[attempt.fence]
            reports.append(attempt.report)
            if attempt.fence in self._noted:
                size += self._add_note(frame, self._noted.pop(attempt.fence))
        frame.reports.extend(reports)
        if self._noted and now >= self._notes_at:
            # The oldest notes go first, so attempts that log a lot cannot starve the others.
            size = 0
            while self._noted and size < _NOTE_BYTES_MAX:
                size += self._add_note(frame, self._noted.popitem(last=False)[1])
            if not self._noted:
                self._notes_at = now + _NOTE_INTERVAL

    def fill_abandoned(self, frame: pb.WorkerFrame, sent: list[int]) -> list[int]:
        """Adds the abandoned attempts unless their fences equal `sent`. Returns their fences."""
        attempts = list(itertools.islice(self.abandoned, _ABANDONED_MAX))
        fences = [attempt.fence for attempt in attempts]
        if fences != sent:
            frame.abandoned.SetInParent()
            for attempt in attempts:
                job = attempt.job
                frame.abandoned.attempts.add(
                    job_id=job.id, fence=job.fence, tenant=job.tenant, kind=job.kind, slots=attempt.slots
                )
        return fences

    @staticmethod
    def _add_note(frame: pb.WorkerFrame, attempt: Attempt) -> int:
        assert attempt.notes is not None
        note = attempt.notes.take(attempt.id, attempt.fence)
        frame.notes.append(note)
        return note.ByteSize()

    def on_node_frame(self, frame: pb.NodeFrame, session: object) -> int:
        """Handles jobs, acknowledgements and stops. Returns the credits that the jobs used."""
        used, now = 0, time.monotonic()
        for job in frame.jobs:
            attempt = Attempt(job, session, now)
            used += attempt.slots
            earlier = self._latest.get(attempt.id)
            if attempt.fence in self._running or (earlier and earlier.fence >= attempt.fence):
                continue
            if earlier and earlier.report is None:
                self._lose(earlier)
            self._leases[attempt.fence] = self._waiting[attempt.fence] = self._latest[attempt.id] = attempt
            self._free -= attempt.slots
            if job.isolation == pb.ISOLATION_WORKER:
                self._exclusive.append(attempt)
        for ack in frame.acks:
            acknowledged = self._leases.get(ack.fence)
            if acknowledged and acknowledged.report is not None:
                self._forget(acknowledged)
                if ack.result == pb.ReportAck.RESULT_LEASE_LOST:
                    log.warning("Job %s lost its lease before its report arrived", acknowledged.id)
                elif ack.state == jobs_pb2.JOB_STATE_DEAD:
                    log.error("Job %s (%s) is dead", acknowledged.id, acknowledged.job.kind)
        for stop in frame.stops:
            stopped = self._leases.get(stop.fence)
            if stopped is None or stopped.report is not None:
                continue
            if stop.reason == _LEASE_LOST:
                self._lose(stopped)
            elif stop.reason == _CANCEL:
                self._stop(stopped, _CANCEL)
        return used

    def start_waiting(self) -> None:
        """Starts attempts in order while slots are free. A job never runs twice at the same time."""
        if self._exclusive:
            self._exclusive = [
                attempt
                for attempt in self._exclusive
                if attempt.fence in self._leases or attempt.fence in self._running
            ]
        if self._waiting:
            if self._processes.is_blocked:
                self._hand_back(self._waiting.values())
            else:
                self._start_in_order(self._next_exclusive() if self._exclusive else self._waiting.values())
        if self._reserved:
            self._send_reserved()

    def _next_exclusive(self) -> list[Attempt]:
        """Hands back the other waiting attempts, and returns the exclusive attempt that may start now, if any."""
        self._hand_back(attempt for attempt in self._waiting.values() if attempt.job.isolation != pb.ISOLATION_WORKER)
        # If the attempt kills the worker, a job whose report has not been acknowledged would be blamed too.
        alone = not self._running and len(self._leases) == len(self._waiting)
        return list(self._waiting.values())[:1] if alone else []

    def _start_in_order(self, attempts: Iterable[Attempt]) -> None:
        started, now = [], time.monotonic()
        for attempt in attempts:
            if attempt.id in self._running_jobs:
                continue
            if self._busy and self._busy + attempt.slots > self._concurrency:
                break
            if process := self._select_process(attempt):
                started.append(attempt.fence)
                self._start(attempt, process, now)
        for fence in started:
            del self._waiting[fence]

    def _select_process(self, attempt: Attempt) -> Process | None:
        if self.has_isolated_handler(attempt):
            return self._processes.select(isolated=True)
        must_isolate = attempt.job.isolation == pb.ISOLATION_PROCESS
        if (must_isolate or attempt.id in self._suspects) and len(self._running_suspects) < _SUSPECT_PROCESSES_MAX:
            self._running_suspects.add(attempt.fence)
            return self._processes.select(isolated=True)
        return None if must_isolate else self._processes.select(isolated=False)

    def _start(self, attempt: Attempt, process: Process, now: float) -> None:
        attempt.process = process
        process.fences.add(attempt.fence)
        if not process.isolated:
            self._processes.count_job(process)
        self._running[attempt.fence] = attempt
        self._running_jobs.add(attempt.id)
        self._busy += attempt.slots
        if attempt.job.suspect or not process.ready:
            self._reserved[attempt.fence] = attempt
        else:
            self._send(attempt, process, now)

    def _send(self, attempt: Attempt, process: Process, now: float) -> None:
        # Counted only now, so that a process that loaded for a handed-back job remains available for its return.
        if process.isolated:
            self._processes.count_job(process)
        job, waited = attempt.job, now - attempt.arrived_at
        if waited > 0.01 and job.HasField("time_left"):
            job.time_left.FromNanoseconds(max(0, job.time_left.ToNanoseconds() - int(waited * 1e9)))
            attempt.arrived_at = now
        attempt.number = process.sent = process.sent + 1
        process.outgoing.jobs.append(job)

    def _send_reserved(self) -> None:
        for attempt in list(self._reserved.values()):
            if attempt.process and attempt.process.ready:
                del self._reserved[attempt.fence]
                if attempt.job.suspect:
                    on_done = functools.partial(self._on_confirmation, attempt)
                    attempt.confirmation = self._confirmer.confirm(attempt.job, on_done)
                elif attempt.has_waited(_LOAD_SHARE_MAX, time.monotonic()):
                    self._stop(attempt, SHUTDOWN)
                else:
                    self._send(attempt, attempt.process, time.monotonic())

    def _on_confirmation(self, attempt: Attempt, confirmation: Confirmation) -> None:
        if self._running.get(attempt.fence) is not attempt:
            return
        assert attempt.process is not None
        if isinstance(confirmation, ClusterError) and confirmation.reason == "LEASE_LOST":
            self._lose(attempt)
        elif isinstance(confirmation, Exception):
            log.error("Cannot confirm the start of job %s; handing it back: %s", attempt, confirmation)
            self._stop(attempt, SHUTDOWN)
        else:
            attempt.arrived_at = time.monotonic()
            attempt.job.ClearField("time_left")
            if confirmation.HasField("time_left"):
                attempt.job.time_left.CopyFrom(confirmation.time_left)
            self._send(attempt, attempt.process, attempt.arrived_at)

    def on_process_frame(self, process: Process, frame: pb.WorkerFrame) -> None:
        for note in frame.notes:
            attempt = self._leases.get(note.fence)
            if attempt and attempt.report is None:
                attempt.notes = attempt.notes or Notes()
                attempt.notes.merge(note)
                self._noted[note.fence] = attempt
        for report in frame.reports:
            # A withdrawn attempt may have been handed back already.
            if report.fence in process.fences:
                self._finish(self._running[report.fence], report)

    def on_process_exit(self, process: Process, status: int) -> None:
        """Reports the attempts that had started as crashed, and hands back the others."""
        attempts = self.attempts_in(process)
        started = {attempt for attempt in attempts if attempt.has_started}
        cause = process.cause or (
            f"was killed by signal {-status} ({signal.strsignal(-status)})"
            if status < 0
            else f"exited with status {status}"
        )
        if process.cause or not (process.killed or process.exit_by):
            log.error("Handler process %d %s while running %d jobs", process.pid, cause, len(started))
        for attempt in attempts:
            job, report = attempt.job, pb.AttemptReport(job_id=attempt.id, fence=attempt.fence)
            if attempt in started:
                message = self._app._connection.codec(job.tenant, job.kind).encrypt_text(
                    f"the handler's process {cause}"
                )
                report.failed.CopyFrom(pb.Failed(error=job_error("ProcessCrashed", message), crashed=True))
            else:
                report.preempted.SetInParent()
            if attempt in started and not process.isolated:
                self._suspects[attempt.id] = None
                if len(self._suspects) > _SUSPECTS_MAX:
                    self._suspects.popitem(last=False)
            self._finish(attempt, report)
            may_be_bystander = len(started) > 1 and attempt.report is report and report.failed.crashed
            if may_be_bystander and not job.suspect and job.attempt >= job.max_attempts > 0:
                self._withhold_crash(attempt)

    def _withhold_crash(self, attempt: Attempt) -> None:
        """Delays the report of a last attempt until it is known whether the cluster counts crashes separately.

        A cluster that has not been upgraded counts a crash as a failure, which would make the job dead even if another
        job caused it. Only such a cluster rejects `ConfirmStart`, which otherwise has no effect on this job.
        """

        def release(confirmation: Confirmation) -> None:
            assert attempt.report is not None
            self._withheld.discard(attempt.fence)
            if isinstance(confirmation, Exception):
                attempt.report.preempted.SetInParent()
            if attempt.fence in self._leases:
                self._unsent[attempt.fence] = attempt

        del self._unsent[attempt.fence]
        self._withheld.add(attempt.fence)
        self._confirmer.confirm(attempt.job, release)

    def _finish(self, attempt: Attempt, report: pb.AttemptReport) -> None:
        """Frees the slots of an attempt whose handler has stopped, or will never start."""
        assert attempt.process is not None
        attempt.process.fences.discard(attempt.fence)
        del self._running[attempt.fence]
        self._running_jobs.discard(attempt.id)
        self._running_suspects.discard(attempt.fence)
        if self.abandoned:
            self.abandoned.pop(attempt, None)
        if not attempt.number:
            self._reserved.pop(attempt.fence, None)
            if attempt.confirmation:
                attempt.confirmation.cancel()
        self._busy -= attempt.slots
        self._free += attempt.slots
        if attempt.fence in self._leases and attempt.report is None:
            if attempt.stop is not None and not report.HasField("succeeded"):
                self._report_stopped(attempt)
            else:
                attempt.report = report
                self._unsent[attempt.fence] = attempt

    def _report_stopped(self, attempt: Attempt) -> None:
        attempt.report = report = pb.AttemptReport(job_id=attempt.id, fence=attempt.fence)
        (report.cancelled if attempt.stop == _CANCEL else report.preempted).SetInParent()
        self._unsent[attempt.fence] = attempt

    def _stop(self, attempt: Attempt, reason: pb.StopAttempt.Reason) -> None:
        """Signals a running attempt. An attempt that has not started ends immediately."""
        if attempt.stop == reason or (attempt.stop == _CANCEL and reason == SHUTDOWN):
            return
        attempt.stop = reason
        if attempt.process is None:
            del self._waiting[attempt.fence]
            self._free += attempt.slots
            if reason != _LEASE_LOST:
                self._report_stopped(attempt)
        elif not attempt.number:
            self._finish(attempt, pb.AttemptReport())
        elif reason == _LEASE_LOST and attempt.process.isolated:
            attempt.process.kill()
        else:
            if reason == _LEASE_LOST:
                self.abandoned[attempt] = time.monotonic()
            attempt.process.outgoing.stops.add(job_id=attempt.id, fence=attempt.fence, reason=reason)

    def _lose(self, attempt: Attempt) -> None:
        if attempt.has_started:
            log.warning("Job %s timed out or lost its lease; stopping it", attempt)
        else:
            log.warning("Job %s timed out or lost its lease before its handler started", attempt)
        self._forget(attempt)
        self._stop(attempt, _LEASE_LOST)

    def _forget(self, attempt: Attempt) -> None:
        del self._leases[attempt.fence]
        self._unsent.pop(attempt.fence, None)
        self._noted.pop(attempt.fence, None)
        if self._latest.get(attempt.id) is attempt:
            del self._latest[attempt.id]

    def _unreported(self) -> list[Attempt]:
        return [attempt for attempt in self._leases.values() if attempt.report is None]

    def expire(self, session: object) -> None:
        """Stops the attempts of a session whose leases the cluster may have revoked."""
        for attempt in self._unreported():
            if attempt.session is session:
                self._lose(attempt)

    def _hand_back(self, attempts: Iterable[Attempt]) -> None:
        for attempt in list(attempts):
            self._stop(attempt, SHUTDOWN)

    def hand_back_waiting(self) -> None:
        """Hands back the attempts that have not been sent to a process."""
        self._hand_back(attempt for attempt in self._unreported() if not attempt.number)

    def hand_back_overdue(self, now: float) -> None:
        """Hands back attempts that have waited too long. The timeout of an unconfirmed suspect costs it nothing."""
        unsent = (*self._waiting.values(), *self._reserved.values())
        self._hand_back(
            attempt for attempt in unsent if not attempt.job.suspect and attempt.has_waited(_WAIT_SHARE_MAX, now)
        )

    def hand_back_withdrawn(self, attempt: Attempt) -> None:
        self._finish(attempt, pb.AttemptReport(job_id=attempt.id, fence=attempt.fence, preempted={}))

    def signal_shutdown(self) -> None:
        self._hand_back(self._unreported())

    def hand_back_all(self) -> None:
        """Kills the processes that still run handlers first, so that no job runs here and elsewhere at once."""
        self.signal_shutdown()
        for attempt in self._unreported():
            assert attempt.process is not None
            attempt.process.kill()
            self._report_stopped(attempt)
