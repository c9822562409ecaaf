"""The attempts that a worker holds, from their arrival until the cluster acknowledges their reports."""

from __future__ import annotations

import functools
import itertools
import logging
import signal
import time
from collections import OrderedDict
from collections.abc import Iterable
from typing import get_args

from .._app import App
from .._errors import ClusterError
from .._execute import is_completion
from .._notes import Notes
from .._outcomes import job_error
from .._prefetch import SHARED_WAIT_SECONDS, Prefetch, must_start_soon
from .._proto import jobs_pb2
from .._proto import workers_pb2 as pb
from .attempt import Attempt
from .calls import Calls, Confirmation
from .outgoing import Outgoing
from .processes import Process, Processes
from .runner import SHUTDOWN
from .states import LEASED, UNACKNOWLEDGED, UNREPORTED, UNSTARTED, AttemptEvent, AttemptState, attempt_transition

log = logging.getLogger("muster")

_ABANDONED_MAX = 100
_SUSPECTS_MAX = 10_000
_SUSPECT_PROCESSES_MAX = 8
# A job is handed back once it has waited in the worker for this share of its timeout or heartbeat timeout.
_WAIT_SHARE_MAX = 0.5
# The smaller share that applies when the job's process has just loaded, because the next delivery need not wait.
_LOAD_SHARE_MAX = 0.1
_CANCEL, _LEASE_LOST = pb.StopAttempt.REASON_CANCEL, pb.StopAttempt.REASON_LEASE_LOST


class Pool:
    """Knows nothing about streams. Only `_handle` changes the state of an attempt."""

    def __init__(self, app: App, concurrency: int, prefetch: int, processes: Processes, calls: Calls) -> None:
        self._app = app
        self._processes = processes
        self._calls = calls
        self._concurrency = concurrency
        self._busy = 0
        # Slots that no waiting or running attempt occupies. Prefetched jobs make the number negative.
        self._free = concurrency
        self._prefetch_slots = prefetch
        self._prefetch = Prefetch()
        # The attempts that are not done, by fence, and an index of them by state.
        self._attempts: dict[int, Attempt] = {}
        self._by_state: dict[AttemptState, dict[int, Attempt]] = {
            state: OrderedDict() for state in get_args(AttemptState)
        }
        # By job id: the latest attempt that holds a lease, and the attempt that has a process.
        self._latest: dict[str, Attempt] = {}
        self._placed: dict[str, Attempt] = {}
        # Ids of jobs that were running in a shared process when it crashed.
        self._suspects: OrderedDict[str, None] = OrderedDict()
        self._running_suspects: set[int] = set()
        # The waiting attempts that have a process, and continue as soon as it is ready.
        self._reserved: dict[int, Attempt] = {}
        # Attempts that must run alone in this worker, from their arrival until their reports are acknowledged.
        self._exclusive: list[Attempt] = []
        self.outgoing = Outgoing(calls)

    @property
    def wanted(self) -> int:
        """The number of slots for which the worker wants jobs."""
        if self._exclusive or not self._processes.is_available:
            return 0
        return self._free + (0 if self._prefetch.is_paused else self._prefetch_slots)

    @property
    def has_free_slot(self) -> bool:
        return self._busy < self._concurrency and not self._exclusive

    def attempts(self, *states: AttemptState) -> list[Attempt]:
        return [attempt for state in states for attempt in self._by_state[state].values()]

    def attempts_in(self, process: Process) -> list[Attempt]:
        return [self._attempts[fence] for fence in process.fences]

    def has_isolated_handler(self, attempt: Attempt) -> bool:
        handler = self._app._find_handler(attempt.job.kind, attempt.job.schema_version)
        # Without a handler, the attempt only fails. There may be no shared process for that.
        return handler is None or handler.isolate

    def is_idle(self) -> bool:
        """Returns whether every lease has a report."""
        return not any(self._by_state[state] for state in UNREPORTED)

    def is_settled(self) -> bool:
        """Returns whether the worker holds no lease."""
        return not any(self._by_state[state] for state in LEASED)

    def owes(self, session: object) -> bool:
        return any(attempt.session is session and attempt.state in LEASED for attempt in self._attempts.values())

    def resend(self) -> None:
        """Marks unacknowledged reports and notes as unsent, because their session may not have delivered them."""
        self.outgoing.resend(self.attempts(*LEASED))

    def fill_abandoned(self, frame: pb.WorkerFrame, sent: list[int]) -> list[int]:
        """Adds the abandoned attempts unless their fences equal `sent`. Returns their fences."""
        abandoned = self._by_state["abandoned"].values()
        if not abandoned and not sent:
            return sent
        surviving = (attempt for attempt in abandoned if attempt.process and not attempt.process.killed)
        attempts = list(itertools.islice(surviving, _ABANDONED_MAX))
        fences = [attempt.fence for attempt in attempts]
        if fences != sent:
            frame.abandoned.SetInParent()
            for attempt in attempts:
                job = attempt.job
                frame.abandoned.attempts.add(
                    job_id=job.id, fence=job.fence, tenant=job.tenant, kind=job.kind, slots=attempt.slots
                )
        return fences

    def on_node_frame(self, frame: pb.NodeFrame, session: object, takes_jobs: bool = True) -> int:
        """Handles jobs, acknowledgements and stops. Returns the credits that the jobs used."""
        used, now = 0, time.monotonic()
        for job in frame.jobs:
            attempt = Attempt(job, session, now)
            used += attempt.slots
            earlier = self._latest.get(attempt.id)
            if attempt.fence in self._attempts or (earlier and earlier.fence >= attempt.fence):
                continue
            if earlier:
                self._lose(earlier)
            self._attempts[attempt.fence] = self._by_state["waiting"][attempt.fence] = attempt
            self._latest[attempt.id] = attempt
            self._free -= attempt.slots
            self._prefetch.on_arrival(job, now)
            if not takes_jobs:
                self._stop(attempt, SHUTDOWN)
            elif job.isolation == pb.ISOLATION_WORKER:
                self._exclusive.append(attempt)
        if frame.acks:
            self.outgoing.on_acknowledged()
        for ack in frame.acks:
            acknowledged = self._attempts.get(ack.fence)
            if acknowledged and acknowledged.state in UNACKNOWLEDGED:
                self._handle(acknowledged, "acknowledge")
                if ack.result == pb.ReportAck.RESULT_LEASE_LOST and acknowledged.number:
                    log.warning("Job %s lost its lease before its report arrived", acknowledged.id)
                elif ack.state == jobs_pb2.JOB_STATE_DEAD:
                    log.error("Job %s (%s) is dead", acknowledged.id, acknowledged.job.kind)
        for stop in frame.stops:
            stopped = self._attempts.get(stop.fence)
            if stopped is None:
                continue
            if stop.reason == _LEASE_LOST:
                self._lose(stopped)
            elif stop.reason == _CANCEL:
                self._stop(stopped, _CANCEL)
        return used

    def start_waiting(self) -> None:
        """Starts attempts in order while slots are free. A job never runs twice at the same time."""
        if self._exclusive:
            self._exclusive = [attempt for attempt in self._exclusive if attempt.state != "done"]
        if waiting := self._by_state["waiting"].values():
            unplaced = (attempt for attempt in waiting if attempt.process is None)
            if self._processes.is_blocked:
                self._hand_back(unplaced)
            else:
                self._start_in_order(self._next_exclusive(unplaced) if self._exclusive else unplaced)
        if self._reserved:
            self._start_reserved()

    def _next_exclusive(self, unplaced: Iterable[Attempt]) -> list[Attempt]:
        """Hands back the other unplaced attempts, and returns the exclusive attempt that may start now, if any."""
        self._hand_back(attempt for attempt in unplaced if attempt.job.isolation != pb.ISOLATION_WORKER)
        # If the attempt kills the worker, a job whose report has not been acknowledged would be blamed too.
        return [] if self._placed or self._by_state["reporting"] else self.attempts("waiting")[:1]

    def _start_in_order(self, attempts: Iterable[Attempt]) -> None:
        ready = []
        for attempt in attempts:
            if attempt.id in self._placed:
                continue
            if self._busy and self._busy + attempt.slots > self._concurrency:
                break
            if process := self._select_process(attempt):
                self._place(attempt, process)
                if attempt.job.suspect or not process.ready:
                    self._reserved[attempt.fence] = attempt
                else:
                    ready.append(attempt)
        for attempt in ready:
            self._handle(attempt, "start")

    def _select_process(self, attempt: Attempt) -> Process | None:
        if self.has_isolated_handler(attempt):
            return self._processes.select(isolated=True)
        must_isolate = attempt.job.isolation == pb.ISOLATION_PROCESS
        if (must_isolate or attempt.id in self._suspects) and len(self._running_suspects) < _SUSPECT_PROCESSES_MAX:
            self._running_suspects.add(attempt.fence)
            return self._processes.select(isolated=True)
        return None if must_isolate else self._processes.select(isolated=False)

    def _place(self, attempt: Attempt, process: Process) -> None:
        attempt.process = process
        process.fences.add(attempt.fence)
        if not process.isolated:
            self._processes.count_job(process)
        self._placed[attempt.id] = attempt
        self._busy += attempt.slots

    def _start_reserved(self) -> None:
        for attempt in list(self._reserved.values()):
            if attempt.process and attempt.process.ready:
                del self._reserved[attempt.fence]
                if attempt.job.suspect:
                    self._handle(attempt, "confirm")
                elif attempt.has_waited(_LOAD_SHARE_MAX, time.monotonic()):
                    self._stop(attempt, SHUTDOWN)
                else:
                    self._handle(attempt, "start")

    def _on_confirmation(self, attempt: Attempt, confirmation: Confirmation) -> None:
        if attempt.state != "confirming":
            return
        attempt.confirmation = None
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
            self._handle(attempt, "start")

    def on_process_frame(self, process: Process, frame: pb.WorkerFrame) -> None:
        for note in frame.notes:
            attempt = self._attempts.get(note.fence)
            if attempt and attempt.state == "running":
                attempt.notes = attempt.notes or Notes()
                attempt.notes.merge(note)
                self.outgoing.queue_notes(attempt)
        for report in frame.reports:
            # A withdrawn attempt may have been handed back already.
            if report.fence in process.fences:
                self._handle(self._attempts[report.fence], "finish", report)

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
            self._handle(attempt, "finish", report)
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
            attempt.confirmation = None
            if isinstance(confirmation, Exception):
                attempt.report.preempted.SetInParent()
            if attempt.state == "reporting":
                self.outgoing.queue_report(attempt)

        self.outgoing.withhold_report(attempt)
        attempt.confirmation = self._calls.confirm(attempt.job, release)

    def _stop(self, attempt: Attempt, reason: pb.StopAttempt.Reason) -> None:
        """Signals a running attempt. An attempt that has not started ends immediately."""
        if attempt.stop not in (reason, _CANCEL, _LEASE_LOST):
            attempt.stop = reason
            self._handle(attempt, "stop")

    def _lose(self, attempt: Attempt) -> None:
        if attempt.state in UNREPORTED:
            detail = "; stopping it" if attempt.has_started else " before its handler started"
            log.warning("Job %s timed out or lost its lease%s", attempt, detail)
            attempt.stop = _LEASE_LOST
        self._handle(attempt, "lose")

    def expire(self, session: object) -> None:
        """Stops the attempts of a session whose leases the cluster may have revoked."""
        for attempt in self.attempts(*UNREPORTED):
            if attempt.session is session:
                self._lose(attempt)

    def move_leases(self, old: object, new: object) -> None:
        for attempt in self._attempts.values():
            if attempt.session is old:
                attempt.session = new

    def _hand_back(self, attempts: Iterable[Attempt]) -> None:
        for attempt in list(attempts):
            self._stop(attempt, SHUTDOWN)

    def hand_back_waiting(self) -> None:
        """Hands back the attempts that have not been sent to a process."""
        self._hand_back(self.attempts(*UNSTARTED))

    def hand_back_overdue(self, now: float) -> None:
        """Hands back attempts that have waited too long. The timeout of an unconfirmed suspect costs it nothing."""

        def is_overdue(attempt: Attempt) -> bool:
            job, lacks_slot = attempt.job, attempt.process is None
            if lacks_slot and must_start_soon(job) and now - attempt.arrived_at > SHARED_WAIT_SECONDS:
                return True
            return not job.suspect and attempt.has_waited(_WAIT_SHARE_MAX, now)

        self._hand_back(filter(is_overdue, self.attempts("waiting")))

    def hand_back_withdrawn(self, attempt: Attempt) -> None:
        self._handle(attempt, "finish")

    def signal_shutdown(self) -> None:
        self._hand_back(self.attempts(*UNREPORTED))

    def hand_back_all(self) -> None:
        """Kills the processes that still run handlers first, so that no job runs here and elsewhere at once."""
        self.signal_shutdown()
        for attempt in self.attempts("running"):
            self._handle(attempt, "give_up")

    def _handle(self, attempt: Attempt, event: AttemptEvent, report: pb.AttemptReport | None = None) -> None:
        """Makes a transition and performs its effects. `report` is the outcome of the handler, if it has one."""
        state, effects = attempt_transition(attempt.state, event)
        if state != attempt.state:
            del self._by_state[attempt.state][attempt.fence]
            attempt.state = state
            if state == "done":
                del self._attempts[attempt.fence]
            else:
                self._by_state[state][attempt.fence] = attempt
        for effect in effects:
            match effect:
                case "run_handler":
                    self._run_handler(attempt)
                case "free_slots":
                    self._free_slots(attempt)
                case "report":
                    self._report(attempt, report)
                case "end_lease":
                    self._end_lease(attempt)
                case "confirm_start":
                    on_done = functools.partial(self._on_confirmation, attempt)
                    attempt.confirmation = self._calls.confirm(attempt.job, on_done)
                case "signal_handler":
                    self._signal_handler(attempt)
                case "abandon_handler":
                    self._abandon_handler(attempt)

    def _run_handler(self, attempt: Attempt) -> None:
        process, now = attempt.process, time.monotonic()
        assert process is not None
        # Counted only now, so that a process that loaded for a handed-back job remains available for its return.
        if process.isolated:
            self._processes.count_job(process)
        job, waited = attempt.job, now - attempt.arrived_at
        if waited > 0.01 and job.HasField("time_left"):
            job.time_left.FromNanoseconds(max(0, job.time_left.ToNanoseconds() - int(waited * 1e9)))
            attempt.arrived_at = now
        attempt.number = process.sent = process.sent + 1
        process.outgoing.jobs.append(job)

    def _free_slots(self, attempt: Attempt) -> None:
        self._free += attempt.slots
        if attempt.process:
            attempt.process.fences.discard(attempt.fence)
            del self._placed[attempt.id]
            self._running_suspects.discard(attempt.fence)
            self._reserved.pop(attempt.fence, None)
            self._busy -= attempt.slots
        if attempt.confirmation:
            attempt.confirmation.cancel()
            attempt.confirmation = None

    def _report(self, attempt: Attempt, report: pb.AttemptReport | None) -> None:
        if report is None or (attempt.stop is not None and not is_completion(report)):
            report = pb.AttemptReport(job_id=attempt.id, fence=attempt.fence)
            (report.cancelled if attempt.stop == _CANCEL else report.preempted).SetInParent()
        attempt.report = report
        self.outgoing.queue_report(attempt)

    def _end_lease(self, attempt: Attempt) -> None:
        self.outgoing.discard(attempt)
        if self._latest.get(attempt.id) is attempt:
            del self._latest[attempt.id]

    def _signal_handler(self, attempt: Attempt) -> None:
        assert attempt.process is not None
        attempt.process.outgoing.stops.add(job_id=attempt.id, fence=attempt.fence, reason=attempt.stop)

    def _abandon_handler(self, attempt: Attempt) -> None:
        assert attempt.process is not None
        attempt.abandoned_at = time.monotonic()
        # The worker gives up only when it exits, so the other jobs of a shared process need no protection then.
        if attempt.process.isolated or attempt.state == "abandoning":
            attempt.process.kill()
        else:
            self._signal_handler(attempt)
