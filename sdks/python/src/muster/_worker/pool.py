"""The attempts that a worker holds, from their arrival until the cluster acknowledges their reports."""

from __future__ import annotations

import logging
import signal
import time
from collections import OrderedDict

from .._app import App
from .._execute import job_error
from .._notes import Notes
from .._proto import jobs_pb2
from .._proto import workers_pb2 as pb
from .processes import Process, Processes
from .runner import SHUTDOWN

log = logging.getLogger("muster")

# A node accepts frames of up to 20 MiB. A larger frame would end the session, and then be resent on the next one.
_REPORT_BYTES_MAX = 8 << 20
_NOTE_BYTES_MAX = 3 << 20
_REPORTS_MAX = 10_000
_NOTE_INTERVAL = 1
_SUSPECTS_MAX = 10_000
_SUSPECT_PROCESSES_MAX = 8
_CANCEL, _LEASE_LOST = pb.StopAttempt.REASON_CANCEL, pb.StopAttempt.REASON_LEASE_LOST


class Attempt:
    __slots__ = ("arrived_at", "fence", "id", "job", "notes", "process", "report", "session", "slots", "stop")

    def __init__(self, job: pb.LeasedJob, session: object, now: float) -> None:
        self.job = job
        self.id = job.id
        self.fence = job.fence
        self.slots = job.slots or 1
        self.session = session
        self.arrived_at = now
        self.process: Process | None = None
        self.stop: pb.StopAttempt.Reason | None = None
        self.notes: Notes | None = None
        self.report: pb.AttemptReport | None = None


class Pool:
    """Knows nothing about streams. All tables are keyed by fence unless noted."""

    def __init__(self, app: App, concurrency: int, prefetch: int, processes: Processes) -> None:
        self._app = app
        self._processes = processes
        self._concurrency = concurrency
        self._busy = 0
        #: Slots that no waiting or running attempt occupies.
        self.free = concurrency + prefetch
        # Attempts whose end the cluster has not acknowledged, and the latest one of each job id.
        self._leases: dict[int, Attempt] = {}
        self._latest: dict[str, Attempt] = {}
        self._waiting: OrderedDict[int, Attempt] = OrderedDict()
        # Includes attempts that lost their lease, until their handler has really stopped.
        self._running: dict[int, Attempt] = {}
        self._running_jobs: set[str] = set()
        self._unsent: OrderedDict[int, Attempt] = OrderedDict()
        self._noted: OrderedDict[int, Attempt] = OrderedDict()
        self._notes_at = 0.0
        # Ids of jobs that were running in a shared process when it crashed.
        self._suspects: OrderedDict[str, None] = OrderedDict()
        self._running_suspects: set[int] = set()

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
            if attempt.report is not None:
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
            self.free -= attempt.slots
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
        started, now = [], time.monotonic()
        for attempt in self._waiting.values():
            if attempt.id in self._running_jobs:
                continue
            if self._busy and self._busy + attempt.slots > self._concurrency:
                break
            started.append(attempt.fence)
            self._start(attempt, now)
        for fence in started:
            del self._waiting[fence]

    def _start(self, attempt: Attempt, now: float) -> None:
        job = attempt.job
        handler = self._app._find_handler(job.kind, job.schema_version)
        isolated = handler is not None and handler.isolate
        if not isolated and attempt.id in self._suspects and len(self._running_suspects) < _SUSPECT_PROCESSES_MAX:
            isolated = True
            self._running_suspects.add(attempt.fence)
        waited = now - attempt.arrived_at
        if waited > 0.01 and job.HasField("time_left"):
            job.time_left.FromNanoseconds(max(0, job.time_left.ToNanoseconds() - int(waited * 1e9)))
        attempt.process = process = self._processes.select(isolated)
        process.fences.add(attempt.fence)
        process.outgoing.jobs.append(job)
        self._running[attempt.fence] = attempt
        self._running_jobs.add(attempt.id)
        self._busy += attempt.slots

    def on_process_frame(self, process: Process, frame: pb.WorkerFrame) -> None:
        for note in frame.notes:
            attempt = self._leases.get(note.fence)
            if attempt and attempt.report is None:
                attempt.notes = attempt.notes or Notes()
                attempt.notes.merge(note)
                self._noted[note.fence] = attempt
        for report in frame.reports:
            self._finish(self._running[report.fence], report)

    def on_process_exit(self, process: Process, status: int) -> None:
        """Fails the attempt that crashed the process. If several were running, it is not known which one did."""
        attempts = [self._running[fence] for fence in process.fences]
        cause = (
            f"was killed by signal {-status} ({signal.strsignal(-status)})"
            if status < 0
            else f"exited with status {status}"
        )
        if not process.killed:
            log.error("Handler process %d %s while running %d jobs", process.pid, cause, len(attempts))
        for attempt in attempts:
            report = pb.AttemptReport(job_id=attempt.id, fence=attempt.fence)
            if len(attempts) == 1 and process.ready:
                codec = self._app._connection.codec(attempt.job.tenant, attempt.job.kind)
                error = job_error("ProcessCrashed", codec.encrypt_text(f"the handler's process {cause}"))
                report.failed.error.CopyFrom(error)
            else:
                # Each job is handed back uncounted and then runs in isolation, where only the culprit fails.
                report.preempted.SetInParent()
            if not process.isolated:
                self._suspects[attempt.id] = None
                if len(self._suspects) > _SUSPECTS_MAX:
                    self._suspects.popitem(last=False)
            self._finish(attempt, report)

    def _finish(self, attempt: Attempt, report: pb.AttemptReport) -> None:
        """Frees the slots of an attempt whose handler has stopped."""
        assert attempt.process is not None
        attempt.process.fences.discard(attempt.fence)
        del self._running[attempt.fence]
        self._running_jobs.discard(attempt.id)
        self._running_suspects.discard(attempt.fence)
        self._busy -= attempt.slots
        self.free += attempt.slots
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
            self.free += attempt.slots
            if reason != _LEASE_LOST:
                self._report_stopped(attempt)
        elif reason == _LEASE_LOST and attempt.process.isolated:
            attempt.process.kill()
        else:
            attempt.process.outgoing.stops.add(job_id=attempt.id, fence=attempt.fence, reason=reason)

    def _lose(self, attempt: Attempt) -> None:
        log.warning("Job %s (%s) timed out or lost its lease; stopping it", attempt.id, attempt.job.kind)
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

    def hand_back_waiting(self) -> None:
        for attempt in list(self._waiting.values()):
            self._stop(attempt, SHUTDOWN)

    def signal_shutdown(self) -> None:
        for attempt in self._unreported():
            self._stop(attempt, SHUTDOWN)

    def hand_back_all(self) -> None:
        """Kills the processes that still run handlers first, so that no job runs here and elsewhere at once."""
        self.signal_shutdown()
        for attempt in self._unreported():
            assert attempt.process is not None
            attempt.process.kill()
            self._report_stopped(attempt)
