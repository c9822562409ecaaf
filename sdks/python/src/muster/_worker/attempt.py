"""The supervisor's record of one attempt."""

from __future__ import annotations

from concurrent.futures import Future

from .._notes import Notes
from .._proto import workers_pb2 as pb
from .._values import to_seconds
from .processes import Process
from .states import AttemptState


class Attempt:
    __slots__ = (
        "abandoned_at",
        "arrived_at",
        "confirmation",
        "fence",
        "id",
        "job",
        "notes",
        "number",
        "process",
        "report",
        "session",
        "slots",
        "state",
        "stop",
    )

    def __init__(self, job: pb.LeasedJob, session: object, now: float) -> None:
        self.state: AttemptState = "waiting"
        self.job = job
        self.id = job.id
        self.fence = job.fence
        self.slots = job.slots or 1
        self.session = session
        #: The time from which `job.time_left` counts.
        self.arrived_at = now
        #: The process that runs the attempt, or that is reserved for it until it can be sent.
        self.process: Process | None = None
        #: The attempt's number on its process's board, or 0 if it has not been sent there.
        self.number = 0
        #: The `ConfirmStart` call in flight. The attempt's report is not sent until it returns.
        self.confirmation: Future[None] | None = None
        self.stop: pb.StopAttempt.Reason | None = None
        self.abandoned_at = 0.0
        self.notes: Notes | None = None
        self.report: pb.AttemptReport | None = None

    @property
    def has_started(self) -> bool:
        return self.process is not None and self.number > 0 and self.process.board.has_started(self.number)

    def has_waited(self, share: float, now: float) -> bool:
        """Returns whether an unsent attempt has waited for this share of its timeout or heartbeat timeout."""
        job, waited = self.job, now - self.arrived_at
        return (job.HasField("time_left") and waited > share * to_seconds(job.time_left)) or (
            job.HasField("heartbeat_timeout") and waited > share * to_seconds(job.heartbeat_timeout)
        )

    def is_expiring(self, now: float) -> bool:
        """Returns whether the attempt must be reported now, for the report to arrive before its timeout."""
        if not self.job.HasField("time_left"):
            return False
        timeout = to_seconds(self.job.time_left)
        margin = min(max(0.15 * timeout, 0.6), 2, timeout / 2)
        return now >= self.arrived_at + timeout - margin

    def __str__(self) -> str:
        return f"{self.id} ({self.job.kind})"
