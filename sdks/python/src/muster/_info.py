"""Read-only snapshots of jobs, workflows, batches, schedules and events."""

from __future__ import annotations

import contextlib
from dataclasses import dataclass, field
from datetime import datetime, timezone
from typing import Any, Literal, TypeAlias, TypeVar, overload

from . import _json
from ._codec import Codec
from ._errors import DecodeError, DecryptionError
from ._proto import batches_pb2, schedules_pb2, workflows_pb2
from ._proto import jobs_pb2 as pb
from ._values import to_seconds

JobState: TypeAlias = Literal[
    "scheduled", "blocked", "available", "running", "retrying", "succeeded", "dead", "cancelled", "expired", "unknown"
]
StepType: TypeAlias = Literal["function", "timer", "event", "child", "signal", "unknown"]
StepState: TypeAlias = Literal["pending", "succeeded", "failed", "timed_out", "unknown"]

T = TypeVar("T")


def _name(values: Any, prefix: str, number: int, default: str = "unknown") -> Any:
    """Returns the lowercase name of an enum value. A newer cluster can send values that this SDK does not know."""
    value = values.DESCRIPTOR.values_by_number.get(number)
    return value.name.removeprefix(prefix).lower() if number and value else default


def job_state(number: int) -> JobState:
    state: JobState = _name(pb.JobState, "JOB_STATE_", number)
    return state


def step_type(number: int) -> StepType:
    type: StepType = _name(pb.StepType, "STEP_TYPE_", number)
    return type


def step_state(number: int) -> StepState:
    state: StepState = _name(pb.StepState, "STEP_STATE_", number)
    return state


def _time(message: Any, name: str) -> datetime | None:
    return getattr(message, name).ToDatetime(timezone.utc) if message.HasField(name) else None


@dataclass(frozen=True)
class ErrorInfo:
    """The error of an attempt. `details` is its stack trace."""

    type: str
    message: str
    details: str = ""

    def __str__(self) -> str:
        return f"{self.type}: {self.message}"


def error_info(owner: Any, codec: Codec) -> ErrorInfo | None:
    if not owner.HasField("error"):
        return None
    error = owner.error
    return ErrorInfo(getattr(error, "class"), codec.decrypt_text(error.message), codec.decrypt_text(error.details))


@dataclass(frozen=True)
class Progress:
    """`total` is 0 if it is unknown."""

    done: int
    total: int = 0
    unit: str = ""
    message: str = ""


@dataclass(frozen=True)
class AttemptInfo:
    """`outcome` is `running`, `succeeded`, `failed`, `timed_out`, `crashed`, `suspended` and so on."""

    number: int
    fence: int
    worker: str
    #: The worker's build id, or an empty string.
    build: str
    outcome: str
    started_at: datetime | None
    ended_at: datetime | None
    error: ErrorInfo | None
    log: list[str]


@dataclass(frozen=True)
class StepInfo:
    """A step or signal of a job. Fields that do not apply to its type are empty."""

    name: str
    #: The number of a signal among the job's signals of that name, starting at 1.
    signal_number: int
    type: StepType
    state: StepState
    #: Whether the job's most recent suspension waits or waited for this step.
    awaited: bool
    opened_at: datetime | None
    completed_at: datetime | None
    #: When the timer completes or the wait times out.
    until: datetime | None
    error: ErrorInfo | None
    event: str
    event_key: str
    child_id: str
    child_kind: str
    #: How many seconds the function ran, if the worker reported it.
    duration: float | None = None
    #: Whether this is a failed try of a function that the handler ran again.
    retried: bool = False
    #: Whether this is a signal that the handler had not received when the job finished.
    unread: bool = False


def step_info(record: pb.StepRecord, codec: Codec) -> StepInfo:
    return StepInfo(
        name=record.name,
        signal_number=record.signal_number,
        type=step_type(record.type),
        state=step_state(record.state),
        awaited=record.awaited,
        opened_at=_time(record, "opened_at"),
        completed_at=_time(record, "completed_at"),
        until=_time(record, "until"),
        error=error_info(record, Codec(codec.keyring, codec.tenant, record.child_kind or codec.kind)),
        event=record.event,
        event_key=record.event_key,
        child_id=record.child_id,
        child_kind=record.child_kind,
        duration=to_seconds(record.duration) if record.HasField("duration") else None,
        retried=record.retried,
        unread=record.unread,
    )


@dataclass(frozen=True)
class JobInfo:
    """A job at one point in time. Lists omit the payload, attempts and steps."""

    id: str
    tenant: str
    queue: str
    kind: str
    version: int
    state: JobState
    priority: str
    attempts: int
    max_attempts: int
    crashes: int
    enqueued_at: datetime | None
    available_at: datetime | None
    started_at: datetime | None
    ended_at: datetime | None
    error: ErrorInfo | None
    progress: Progress | None
    metadata: dict[str, str]
    tags: list[str]
    key: str
    ordering_key: str
    #: What created the job: `api`, `schedule`, `parent`, `callback`, `event`, `cancel`, `redrive`, `replay` or `alert`.
    origin: str
    #: The name of the API key or user that enqueued the job. Empty if the caller did not authenticate.
    enqueued_by: str
    parent: str
    #: If a step of the job `parent` started this job, the name of that step.
    parent_step: str
    batch: str
    workflow: str
    schedule: str
    #: Whether the job is blocked because its handler is waiting for steps.
    suspended: bool
    #: The names of the function steps whose results are stored.
    steps: list[str]
    #: All steps and signals, in the order in which they were recorded.
    timeline: list[StepInfo] = field(repr=False)
    history: list[AttemptInfo] = field(repr=False)
    payload: bytes = field(repr=False)
    content_type: str
    _message: pb.Job = field(repr=False, compare=False)
    _codec: Codec = field(repr=False, compare=False)
    #: The number of times that the job has continued with new arguments.
    generation: int = 0
    #: The number of signals that the job had not read when it finished.
    unread_signals: int = 0
    #: The id of the job that received these signals, if any.
    successor: str = ""
    #: The id of the job that is enqueued if this job does not succeed.
    on_failure: str = ""
    #: Whether the job becomes dead when an attempt times out.
    fail_on_timeout: bool = False

    @property
    def finished(self) -> bool:
        return self.state in ("succeeded", "dead", "cancelled", "expired")

    @property
    def result_bytes(self) -> bytes:
        """The handler's result, decrypted but not parsed."""
        if self._message.data_withheld:
            raise DecodeError("result: the cluster withheld it, because this key may not read job data")
        return self._codec.decrypt_result(self._message.result)

    @property
    def result(self) -> Any:
        """The handler's result, parsed as JSON."""
        return _json.decode("result", self.result_bytes)


def _outcome(attempt: pb.Attempt) -> str:
    outcome: str = _name(pb.AttemptEnd, "ATTEMPT_END_", attempt.end, "unknown" if attempt.end else "running")
    return "suspended" if attempt.suspended else outcome


def job_info(job: pb.Job, codec: Codec) -> JobInfo:
    payload, content_type = job.payload.data, job.payload.content_type
    with contextlib.suppress(DecryptionError, DecodeError):
        payload, content_type = codec.read_payload(job.payload, job.metadata)
    history = [
        AttemptInfo(
            number=attempt.number,
            fence=attempt.fence,
            worker=attempt.worker,
            build=attempt.build,
            outcome=_outcome(attempt),
            started_at=_time(attempt, "started_at"),
            ended_at=_time(attempt, "ended_at"),
            error=error_info(attempt, codec),
            log=[codec.decrypt_text(line.text) for line in attempt.log.lines],
        )
        for attempt in job.attempt_history
    ]
    return JobInfo(
        id=job.id,
        tenant=job.tenant,
        queue=job.queue,
        kind=job.kind,
        version=job.schema_version,
        state=job_state(job.state),
        priority=_name(pb.Priority, "PRIORITY_", job.priority, "normal"),
        attempts=job.attempts,
        max_attempts=job.max_attempts,
        crashes=job.crashes,
        enqueued_at=_time(job, "enqueued_at"),
        available_at=_time(job, "available_at"),
        started_at=_time(job, "started_at"),
        ended_at=_time(job, "ended_at"),
        error=error_info(job, codec),
        progress=progress_info(job.progress, codec) if job.HasField("progress") else None,
        metadata=dict(job.metadata),
        tags=list(job.tags),
        key=job.idempotency_key,
        ordering_key=job.ordering_key,
        origin=_name(pb.JobOrigin, "JOB_ORIGIN_", job.origin),
        enqueued_by=job.enqueued_by,
        parent=job.parent,
        parent_step=job.parent_step,
        batch=job.batch,
        workflow=job.workflow,
        schedule=job.schedule,
        suspended=job.suspended,
        steps=[step.name for step in job.steps],
        timeline=[step_info(record, codec) for record in job.timeline],
        history=history,
        payload=payload,
        content_type=content_type,
        _message=job,
        _codec=codec,
        generation=job.generation,
        unread_signals=job.unread_signals,
        successor=job.successor,
        on_failure=job.on_failure,
        fail_on_timeout=job.fail_on_timeout,
    )


def progress_info(progress: pb.Progress, codec: Codec) -> Progress:
    return Progress(progress.done, progress.total, progress.unit, codec.decrypt_text(progress.message))


@dataclass(frozen=True)
class Parent:
    """A workflow job that the current job depends on. If `omitted` is true, fetch its result by `job_id`."""

    job_id: str
    kind: str
    state: JobState
    error: ErrorInfo | None
    omitted: bool
    result_bytes: bytes = field(repr=False)

    @property
    def result(self) -> Any:
        if self.omitted:
            raise DecodeError(f"result: omitted, because of a size or memory limit; fetch job {self.job_id}")
        return _json.decode("result", self.result_bytes)


@dataclass(frozen=True)
class Event:
    """An event or signal that the current job has received."""

    name: str
    id: str
    payload: bytes = field(repr=False)
    content_type: str

    @overload
    def json(self, type: type[T]) -> T: ...
    @overload
    def json(self, type: Any = Any) -> Any: ...
    def json(self, type: Any = Any) -> Any:
        """Parses the payload as `type`, such as a dataclass. Raises `DecodeError` if it does not fit."""
        return _json.decode("event payload", self.payload, type)


@dataclass(frozen=True)
class Signalled:
    """`job_id` is the job that received the signal, which is a new job after a redrive."""

    job_id: str
    #: The signal's number among the job's signals of that name, starting at 1.
    number: int
    #: Whether the job had already received a signal with the given `signal_id`.
    existed: bool


@dataclass(frozen=True)
class Published:
    """`jobs` maps each matching rule to the id of its job. `woken` counts the jobs that were waiting."""

    id: str
    existed: bool
    jobs: dict[str, str]
    woken: int


@dataclass(frozen=True)
class WatchToken:
    """A credential with which an end user's browser watches one job, batch or workflow."""

    token: str = field(repr=False)
    expires_at: datetime


@dataclass(frozen=True)
class WorkflowMember:
    job_id: str
    kind: str
    state: JobState


@dataclass(frozen=True)
class WorkflowInfo:
    id: str
    name: str
    state: Literal["running", "succeeded", "failed", "cancelled", "unknown"]
    created_at: datetime | None
    ended_at: datetime | None
    jobs: dict[str, WorkflowMember]


def workflow_info(workflow: workflows_pb2.Workflow) -> WorkflowInfo:
    return WorkflowInfo(
        id=workflow.id,
        name=workflow.name,
        state=_name(workflows_pb2.WorkflowState, "WORKFLOW_STATE_", workflow.state),
        created_at=_time(workflow, "created_at"),
        ended_at=_time(workflow, "ended_at"),
        jobs={job.name: WorkflowMember(job.job_id, job.kind, job_state(job.state)) for job in workflow.members},
    )


@dataclass(frozen=True)
class BatchInfo:
    id: str
    name: str
    state: Literal["open", "running", "succeeded", "failed", "cancelling", "cancelled", "unknown"]
    created_at: datetime | None
    ended_at: datetime | None
    jobs: int
    pending: int
    succeeded: int
    dead: int
    cancelled: int
    expired: int
    #: The job ids of the callbacks that were enqueued, under `on_success`, `on_complete` and `on_failure`.
    callbacks: dict[str, str]


def batch_info(batch: batches_pb2.Batch) -> BatchInfo:
    callbacks = {name: getattr(batch, name).job_id for name in ("on_success", "on_complete", "on_failure")}
    return BatchInfo(
        id=batch.id,
        name=batch.name,
        state=_name(batches_pb2.BatchState, "BATCH_STATE_", batch.state),
        created_at=_time(batch, "created_at"),
        ended_at=_time(batch, "ended_at"),
        jobs=batch.jobs,
        pending=batch.pending,
        succeeded=batch.succeeded,
        dead=batch.dead,
        cancelled=batch.cancelled,
        expired=batch.expired,
        callbacks={name: job_id for name, job_id in callbacks.items() if job_id},
    )


@dataclass(frozen=True)
class ScheduleInfo:
    """`every` is in seconds. `live` has the ids of the schedule's unfinished jobs."""

    name: str
    kind: str
    cron: str | None
    every: float | None
    zone: str
    paused: bool
    next_at: datetime | None
    live: list[str]


def schedule_info(schedule: schedules_pb2.Schedule) -> ScheduleInfo:
    return ScheduleInfo(
        name=schedule.name,
        kind=schedule.job.kind,
        cron=schedule.cron or None,
        every=schedule.every.ToTimedelta().total_seconds() or None,
        zone=schedule.zone,
        paused=schedule.paused,
        next_at=_time(schedule, "next"),
        live=list(schedule.live),
    )
