from google.protobuf import duration_pb2 as _duration_pb2
from google.protobuf import struct_pb2 as _struct_pb2
from google.protobuf import timestamp_pb2 as _timestamp_pb2
from muster._proto import jobs_pb2 as _jobs_pb2
from muster._proto import rights_pb2 as _rights_pb2
from muster._proto import workflows_pb2 as _workflows_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Isolation(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ISOLATION_UNSPECIFIED: _ClassVar[Isolation]
    ISOLATION_PROCESS: _ClassVar[Isolation]
    ISOLATION_WORKER: _ClassVar[Isolation]
ISOLATION_UNSPECIFIED: Isolation
ISOLATION_PROCESS: Isolation
ISOLATION_WORKER: Isolation

class WorkRequest(_message.Message):
    __slots__ = ("hello", "work")
    HELLO_FIELD_NUMBER: _ClassVar[int]
    WORK_FIELD_NUMBER: _ClassVar[int]
    hello: WorkerHello
    work: WorkerFrame
    def __init__(self, hello: _Optional[_Union[WorkerHello, _Mapping]] = ..., work: _Optional[_Union[WorkerFrame, _Mapping]] = ...) -> None: ...

class WorkerHello(_message.Message):
    __slots__ = ("name", "tenants", "queues", "kinds", "labels", "session_ttl", "slots", "message_bytes_max", "confirms_starts", "reconnect_grace", "resume", "reports_signals")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    TENANTS_FIELD_NUMBER: _ClassVar[int]
    QUEUES_FIELD_NUMBER: _ClassVar[int]
    KINDS_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    SESSION_TTL_FIELD_NUMBER: _ClassVar[int]
    SLOTS_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_BYTES_MAX_FIELD_NUMBER: _ClassVar[int]
    CONFIRMS_STARTS_FIELD_NUMBER: _ClassVar[int]
    RECONNECT_GRACE_FIELD_NUMBER: _ClassVar[int]
    RESUME_FIELD_NUMBER: _ClassVar[int]
    REPORTS_SIGNALS_FIELD_NUMBER: _ClassVar[int]
    name: str
    tenants: _containers.RepeatedScalarFieldContainer[str]
    queues: _containers.RepeatedScalarFieldContainer[str]
    kinds: _containers.RepeatedCompositeFieldContainer[WorkerKind]
    labels: _containers.ScalarMap[str, str]
    session_ttl: _duration_pb2.Duration
    slots: int
    message_bytes_max: int
    confirms_starts: bool
    reconnect_grace: _duration_pb2.Duration
    resume: WorkerResume
    reports_signals: bool
    def __init__(self, name: _Optional[str] = ..., tenants: _Optional[_Iterable[str]] = ..., queues: _Optional[_Iterable[str]] = ..., kinds: _Optional[_Iterable[_Union[WorkerKind, _Mapping]]] = ..., labels: _Optional[_Mapping[str, str]] = ..., session_ttl: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., slots: _Optional[int] = ..., message_bytes_max: _Optional[int] = ..., confirms_starts: bool = ..., reconnect_grace: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., resume: _Optional[_Union[WorkerResume, _Mapping]] = ..., reports_signals: bool = ...) -> None: ...

class WorkerResume(_message.Message):
    __slots__ = ("token", "sequence", "leases")
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    LEASES_FIELD_NUMBER: _ClassVar[int]
    token: bytes
    sequence: int
    leases: _containers.RepeatedCompositeFieldContainer[HeldLease]
    def __init__(self, token: _Optional[bytes] = ..., sequence: _Optional[int] = ..., leases: _Optional[_Iterable[_Union[HeldLease, _Mapping]]] = ...) -> None: ...

class HeldLease(_message.Message):
    __slots__ = ("job_id", "fence")
    JOB_ID_FIELD_NUMBER: _ClassVar[int]
    FENCE_FIELD_NUMBER: _ClassVar[int]
    job_id: str
    fence: int
    def __init__(self, job_id: _Optional[str] = ..., fence: _Optional[int] = ...) -> None: ...

class WorkerKind(_message.Message):
    __slots__ = ("kind", "min_version", "max_version")
    KIND_FIELD_NUMBER: _ClassVar[int]
    MIN_VERSION_FIELD_NUMBER: _ClassVar[int]
    MAX_VERSION_FIELD_NUMBER: _ClassVar[int]
    kind: str
    min_version: int
    max_version: int
    def __init__(self, kind: _Optional[str] = ..., min_version: _Optional[int] = ..., max_version: _Optional[int] = ...) -> None: ...

class WorkerFrame(_message.Message):
    __slots__ = ("reports", "credits", "quiet", "bye", "notes", "abandoned")
    REPORTS_FIELD_NUMBER: _ClassVar[int]
    CREDITS_FIELD_NUMBER: _ClassVar[int]
    QUIET_FIELD_NUMBER: _ClassVar[int]
    BYE_FIELD_NUMBER: _ClassVar[int]
    NOTES_FIELD_NUMBER: _ClassVar[int]
    ABANDONED_FIELD_NUMBER: _ClassVar[int]
    reports: _containers.RepeatedCompositeFieldContainer[AttemptReport]
    credits: int
    quiet: bool
    bye: bool
    notes: _containers.RepeatedCompositeFieldContainer[JobNote]
    abandoned: AbandonedAttempts
    def __init__(self, reports: _Optional[_Iterable[_Union[AttemptReport, _Mapping]]] = ..., credits: _Optional[int] = ..., quiet: bool = ..., bye: bool = ..., notes: _Optional[_Iterable[_Union[JobNote, _Mapping]]] = ..., abandoned: _Optional[_Union[AbandonedAttempts, _Mapping]] = ...) -> None: ...

class AbandonedAttempts(_message.Message):
    __slots__ = ("attempts",)
    ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    attempts: _containers.RepeatedCompositeFieldContainer[_jobs_pb2.AbandonedAttempt]
    def __init__(self, attempts: _Optional[_Iterable[_Union[_jobs_pb2.AbandonedAttempt, _Mapping]]] = ...) -> None: ...

class JobNote(_message.Message):
    __slots__ = ("job_id", "fence", "checkpoint", "progress", "checkpoint_json", "sequence", "log")
    JOB_ID_FIELD_NUMBER: _ClassVar[int]
    FENCE_FIELD_NUMBER: _ClassVar[int]
    CHECKPOINT_FIELD_NUMBER: _ClassVar[int]
    PROGRESS_FIELD_NUMBER: _ClassVar[int]
    CHECKPOINT_JSON_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    LOG_FIELD_NUMBER: _ClassVar[int]
    job_id: str
    fence: int
    checkpoint: bytes
    progress: _jobs_pb2.Progress
    checkpoint_json: _struct_pb2.Value
    sequence: int
    log: _jobs_pb2.JobLog
    def __init__(self, job_id: _Optional[str] = ..., fence: _Optional[int] = ..., checkpoint: _Optional[bytes] = ..., progress: _Optional[_Union[_jobs_pb2.Progress, _Mapping]] = ..., checkpoint_json: _Optional[_Union[_struct_pb2.Value, _Mapping]] = ..., sequence: _Optional[int] = ..., log: _Optional[_Union[_jobs_pb2.JobLog, _Mapping]] = ...) -> None: ...

class HeartbeatRequest(_message.Message):
    __slots__ = ("note",)
    NOTE_FIELD_NUMBER: _ClassVar[int]
    note: JobNote
    def __init__(self, note: _Optional[_Union[JobNote, _Mapping]] = ...) -> None: ...

class HeartbeatResponse(_message.Message):
    __slots__ = ("cancel_asked", "time_left")
    CANCEL_ASKED_FIELD_NUMBER: _ClassVar[int]
    TIME_LEFT_FIELD_NUMBER: _ClassVar[int]
    cancel_asked: bool
    time_left: _duration_pb2.Duration
    def __init__(self, cancel_asked: bool = ..., time_left: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ...) -> None: ...

class AttemptReport(_message.Message):
    __slots__ = ("job_id", "fence", "succeeded", "failed", "preempted", "snoozed", "cancelled", "throttled", "suspended", "continued")
    JOB_ID_FIELD_NUMBER: _ClassVar[int]
    FENCE_FIELD_NUMBER: _ClassVar[int]
    SUCCEEDED_FIELD_NUMBER: _ClassVar[int]
    FAILED_FIELD_NUMBER: _ClassVar[int]
    PREEMPTED_FIELD_NUMBER: _ClassVar[int]
    SNOOZED_FIELD_NUMBER: _ClassVar[int]
    CANCELLED_FIELD_NUMBER: _ClassVar[int]
    THROTTLED_FIELD_NUMBER: _ClassVar[int]
    SUSPENDED_FIELD_NUMBER: _ClassVar[int]
    CONTINUED_FIELD_NUMBER: _ClassVar[int]
    job_id: str
    fence: int
    succeeded: Succeeded
    failed: Failed
    preempted: Preempted
    snoozed: Snoozed
    cancelled: AttemptCancelled
    throttled: Throttled
    suspended: Suspended
    continued: Continued
    def __init__(self, job_id: _Optional[str] = ..., fence: _Optional[int] = ..., succeeded: _Optional[_Union[Succeeded, _Mapping]] = ..., failed: _Optional[_Union[Failed, _Mapping]] = ..., preempted: _Optional[_Union[Preempted, _Mapping]] = ..., snoozed: _Optional[_Union[Snoozed, _Mapping]] = ..., cancelled: _Optional[_Union[AttemptCancelled, _Mapping]] = ..., throttled: _Optional[_Union[Throttled, _Mapping]] = ..., suspended: _Optional[_Union[Suspended, _Mapping]] = ..., continued: _Optional[_Union[Continued, _Mapping]] = ...) -> None: ...

class Succeeded(_message.Message):
    __slots__ = ("result", "result_json", "children", "read_signals")
    RESULT_FIELD_NUMBER: _ClassVar[int]
    RESULT_JSON_FIELD_NUMBER: _ClassVar[int]
    CHILDREN_FIELD_NUMBER: _ClassVar[int]
    READ_SIGNALS_FIELD_NUMBER: _ClassVar[int]
    result: bytes
    result_json: _struct_pb2.Value
    children: _containers.RepeatedCompositeFieldContainer[_jobs_pb2.JobSpec]
    read_signals: ReadSignals
    def __init__(self, result: _Optional[bytes] = ..., result_json: _Optional[_Union[_struct_pb2.Value, _Mapping]] = ..., children: _Optional[_Iterable[_Union[_jobs_pb2.JobSpec, _Mapping]]] = ..., read_signals: _Optional[_Union[ReadSignals, _Mapping]] = ...) -> None: ...

class ReadSignals(_message.Message):
    __slots__ = ("signals",)
    SIGNALS_FIELD_NUMBER: _ClassVar[int]
    signals: _containers.RepeatedCompositeFieldContainer[_jobs_pb2.StepId]
    def __init__(self, signals: _Optional[_Iterable[_Union[_jobs_pb2.StepId, _Mapping]]] = ...) -> None: ...

class Continued(_message.Message):
    __slots__ = ("payload", "schema_version", "children", "read_signals", "metadata", "unread_events")
    class MetadataEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    PAYLOAD_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_VERSION_FIELD_NUMBER: _ClassVar[int]
    CHILDREN_FIELD_NUMBER: _ClassVar[int]
    READ_SIGNALS_FIELD_NUMBER: _ClassVar[int]
    METADATA_FIELD_NUMBER: _ClassVar[int]
    UNREAD_EVENTS_FIELD_NUMBER: _ClassVar[int]
    payload: _jobs_pb2.Payload
    schema_version: int
    children: _containers.RepeatedCompositeFieldContainer[_jobs_pb2.JobSpec]
    read_signals: ReadSignals
    metadata: _containers.ScalarMap[str, str]
    unread_events: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, payload: _Optional[_Union[_jobs_pb2.Payload, _Mapping]] = ..., schema_version: _Optional[int] = ..., children: _Optional[_Iterable[_Union[_jobs_pb2.JobSpec, _Mapping]]] = ..., read_signals: _Optional[_Union[ReadSignals, _Mapping]] = ..., metadata: _Optional[_Mapping[str, str]] = ..., unread_events: _Optional[_Iterable[str]] = ...) -> None: ...

class Failed(_message.Message):
    __slots__ = ("error", "not_retryable", "retry_after", "crashed", "failed_steps")
    ERROR_FIELD_NUMBER: _ClassVar[int]
    NOT_RETRYABLE_FIELD_NUMBER: _ClassVar[int]
    RETRY_AFTER_FIELD_NUMBER: _ClassVar[int]
    CRASHED_FIELD_NUMBER: _ClassVar[int]
    FAILED_STEPS_FIELD_NUMBER: _ClassVar[int]
    error: _jobs_pb2.JobError
    not_retryable: bool
    retry_after: _duration_pb2.Duration
    crashed: bool
    failed_steps: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, error: _Optional[_Union[_jobs_pb2.JobError, _Mapping]] = ..., not_retryable: bool = ..., retry_after: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., crashed: bool = ..., failed_steps: _Optional[_Iterable[str]] = ...) -> None: ...

class Suspended(_message.Message):
    __slots__ = ("steps", "count", "linger", "recheck_after", "busy")
    STEPS_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    LINGER_FIELD_NUMBER: _ClassVar[int]
    RECHECK_AFTER_FIELD_NUMBER: _ClassVar[int]
    BUSY_FIELD_NUMBER: _ClassVar[int]
    steps: _containers.RepeatedCompositeFieldContainer[_jobs_pb2.StepId]
    count: int
    linger: _duration_pb2.Duration
    recheck_after: _duration_pb2.Duration
    busy: str
    def __init__(self, steps: _Optional[_Iterable[_Union[_jobs_pb2.StepId, _Mapping]]] = ..., count: _Optional[int] = ..., linger: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., recheck_after: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., busy: _Optional[str] = ...) -> None: ...

class Preempted(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class Snoozed(_message.Message):
    __slots__ = ("delay", "error")
    DELAY_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    delay: _duration_pb2.Duration
    error: _jobs_pb2.JobError
    def __init__(self, delay: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., error: _Optional[_Union[_jobs_pb2.JobError, _Mapping]] = ...) -> None: ...

class AttemptCancelled(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class Throttled(_message.Message):
    __slots__ = ("key", "retry_after", "error")
    KEY_FIELD_NUMBER: _ClassVar[int]
    RETRY_AFTER_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    key: str
    retry_after: _duration_pb2.Duration
    error: _jobs_pb2.JobError
    def __init__(self, key: _Optional[str] = ..., retry_after: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., error: _Optional[_Union[_jobs_pb2.JobError, _Mapping]] = ...) -> None: ...

class WorkResponse(_message.Message):
    __slots__ = ("welcome", "work")
    WELCOME_FIELD_NUMBER: _ClassVar[int]
    WORK_FIELD_NUMBER: _ClassVar[int]
    welcome: WorkerWelcome
    work: NodeFrame
    def __init__(self, welcome: _Optional[_Union[WorkerWelcome, _Mapping]] = ..., work: _Optional[_Union[NodeFrame, _Mapping]] = ...) -> None: ...

class WorkerWelcome(_message.Message):
    __slots__ = ("session_id", "node_id", "session_ttl", "resume_token", "resumed")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    SESSION_TTL_FIELD_NUMBER: _ClassVar[int]
    RESUME_TOKEN_FIELD_NUMBER: _ClassVar[int]
    RESUMED_FIELD_NUMBER: _ClassVar[int]
    session_id: str
    node_id: int
    session_ttl: _duration_pb2.Duration
    resume_token: bytes
    resumed: bool
    def __init__(self, session_id: _Optional[str] = ..., node_id: _Optional[int] = ..., session_ttl: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., resume_token: _Optional[bytes] = ..., resumed: bool = ...) -> None: ...

class NodeFrame(_message.Message):
    __slots__ = ("jobs", "acks", "stops", "go_elsewhere", "drained")
    JOBS_FIELD_NUMBER: _ClassVar[int]
    ACKS_FIELD_NUMBER: _ClassVar[int]
    STOPS_FIELD_NUMBER: _ClassVar[int]
    GO_ELSEWHERE_FIELD_NUMBER: _ClassVar[int]
    DRAINED_FIELD_NUMBER: _ClassVar[int]
    jobs: _containers.RepeatedCompositeFieldContainer[LeasedJob]
    acks: _containers.RepeatedCompositeFieldContainer[ReportAck]
    stops: _containers.RepeatedCompositeFieldContainer[StopAttempt]
    go_elsewhere: bool
    drained: bool
    def __init__(self, jobs: _Optional[_Iterable[_Union[LeasedJob, _Mapping]]] = ..., acks: _Optional[_Iterable[_Union[ReportAck, _Mapping]]] = ..., stops: _Optional[_Iterable[_Union[StopAttempt, _Mapping]]] = ..., go_elsewhere: bool = ..., drained: bool = ...) -> None: ...

class LeasedJob(_message.Message):
    __slots__ = ("id", "tenant", "queue", "kind", "schema_version", "payload", "metadata", "fence", "attempt", "deadline", "available_at", "max_attempts", "limit_keys", "ordering_key", "sequence", "slots", "time_left", "checkpoint", "checkpoint_json", "steps", "heartbeat_timeout", "parents", "batch", "event", "suspect", "isolation", "timeline", "feature_level", "linger", "rechecks", "generation", "failed_job", "holds_shared_limit")
    class MetadataEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    ID_FIELD_NUMBER: _ClassVar[int]
    TENANT_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_VERSION_FIELD_NUMBER: _ClassVar[int]
    PAYLOAD_FIELD_NUMBER: _ClassVar[int]
    METADATA_FIELD_NUMBER: _ClassVar[int]
    FENCE_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    DEADLINE_FIELD_NUMBER: _ClassVar[int]
    AVAILABLE_AT_FIELD_NUMBER: _ClassVar[int]
    MAX_ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    LIMIT_KEYS_FIELD_NUMBER: _ClassVar[int]
    ORDERING_KEY_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    SLOTS_FIELD_NUMBER: _ClassVar[int]
    TIME_LEFT_FIELD_NUMBER: _ClassVar[int]
    CHECKPOINT_FIELD_NUMBER: _ClassVar[int]
    CHECKPOINT_JSON_FIELD_NUMBER: _ClassVar[int]
    STEPS_FIELD_NUMBER: _ClassVar[int]
    HEARTBEAT_TIMEOUT_FIELD_NUMBER: _ClassVar[int]
    PARENTS_FIELD_NUMBER: _ClassVar[int]
    BATCH_FIELD_NUMBER: _ClassVar[int]
    EVENT_FIELD_NUMBER: _ClassVar[int]
    SUSPECT_FIELD_NUMBER: _ClassVar[int]
    ISOLATION_FIELD_NUMBER: _ClassVar[int]
    TIMELINE_FIELD_NUMBER: _ClassVar[int]
    FEATURE_LEVEL_FIELD_NUMBER: _ClassVar[int]
    LINGER_FIELD_NUMBER: _ClassVar[int]
    RECHECKS_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    FAILED_JOB_FIELD_NUMBER: _ClassVar[int]
    HOLDS_SHARED_LIMIT_FIELD_NUMBER: _ClassVar[int]
    id: str
    tenant: str
    queue: str
    kind: str
    schema_version: int
    payload: _jobs_pb2.Payload
    metadata: _containers.ScalarMap[str, str]
    fence: int
    attempt: int
    deadline: _timestamp_pb2.Timestamp
    available_at: _timestamp_pb2.Timestamp
    max_attempts: int
    limit_keys: _containers.RepeatedScalarFieldContainer[str]
    ordering_key: str
    sequence: int
    slots: int
    time_left: _duration_pb2.Duration
    checkpoint: bytes
    checkpoint_json: _struct_pb2.Value
    steps: _containers.RepeatedCompositeFieldContainer[_jobs_pb2.Step]
    heartbeat_timeout: _duration_pb2.Duration
    parents: _containers.RepeatedCompositeFieldContainer[_workflows_pb2.ParentResult]
    batch: str
    event: _jobs_pb2.ReceivedEvent
    suspect: bool
    isolation: Isolation
    timeline: _containers.RepeatedCompositeFieldContainer[_jobs_pb2.StepRecord]
    feature_level: int
    linger: _duration_pb2.Duration
    rechecks: int
    generation: int
    failed_job: FailedJob
    holds_shared_limit: bool
    def __init__(self, id: _Optional[str] = ..., tenant: _Optional[str] = ..., queue: _Optional[str] = ..., kind: _Optional[str] = ..., schema_version: _Optional[int] = ..., payload: _Optional[_Union[_jobs_pb2.Payload, _Mapping]] = ..., metadata: _Optional[_Mapping[str, str]] = ..., fence: _Optional[int] = ..., attempt: _Optional[int] = ..., deadline: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., available_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., max_attempts: _Optional[int] = ..., limit_keys: _Optional[_Iterable[str]] = ..., ordering_key: _Optional[str] = ..., sequence: _Optional[int] = ..., slots: _Optional[int] = ..., time_left: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., checkpoint: _Optional[bytes] = ..., checkpoint_json: _Optional[_Union[_struct_pb2.Value, _Mapping]] = ..., steps: _Optional[_Iterable[_Union[_jobs_pb2.Step, _Mapping]]] = ..., heartbeat_timeout: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., parents: _Optional[_Iterable[_Union[_workflows_pb2.ParentResult, _Mapping]]] = ..., batch: _Optional[str] = ..., event: _Optional[_Union[_jobs_pb2.ReceivedEvent, _Mapping]] = ..., suspect: bool = ..., isolation: _Optional[_Union[Isolation, str]] = ..., timeline: _Optional[_Iterable[_Union[_jobs_pb2.StepRecord, _Mapping]]] = ..., feature_level: _Optional[int] = ..., linger: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., rechecks: _Optional[int] = ..., generation: _Optional[int] = ..., failed_job: _Optional[_Union[FailedJob, _Mapping]] = ..., holds_shared_limit: bool = ...) -> None: ...

class FailedJob(_message.Message):
    __slots__ = ("id", "kind", "state", "error", "steps", "timeline")
    ID_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    STEPS_FIELD_NUMBER: _ClassVar[int]
    TIMELINE_FIELD_NUMBER: _ClassVar[int]
    id: str
    kind: str
    state: _jobs_pb2.JobState
    error: _jobs_pb2.JobError
    steps: _containers.RepeatedCompositeFieldContainer[_jobs_pb2.Step]
    timeline: _containers.RepeatedCompositeFieldContainer[_jobs_pb2.StepRecord]
    def __init__(self, id: _Optional[str] = ..., kind: _Optional[str] = ..., state: _Optional[_Union[_jobs_pb2.JobState, str]] = ..., error: _Optional[_Union[_jobs_pb2.JobError, _Mapping]] = ..., steps: _Optional[_Iterable[_Union[_jobs_pb2.Step, _Mapping]]] = ..., timeline: _Optional[_Iterable[_Union[_jobs_pb2.StepRecord, _Mapping]]] = ...) -> None: ...

class ReportAck(_message.Message):
    __slots__ = ("job_id", "fence", "result", "state")
    class Result(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        RESULT_UNSPECIFIED: _ClassVar[ReportAck.Result]
        RESULT_ACCEPTED: _ClassVar[ReportAck.Result]
        RESULT_LEASE_LOST: _ClassVar[ReportAck.Result]
    RESULT_UNSPECIFIED: ReportAck.Result
    RESULT_ACCEPTED: ReportAck.Result
    RESULT_LEASE_LOST: ReportAck.Result
    JOB_ID_FIELD_NUMBER: _ClassVar[int]
    FENCE_FIELD_NUMBER: _ClassVar[int]
    RESULT_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    job_id: str
    fence: int
    result: ReportAck.Result
    state: _jobs_pb2.JobState
    def __init__(self, job_id: _Optional[str] = ..., fence: _Optional[int] = ..., result: _Optional[_Union[ReportAck.Result, str]] = ..., state: _Optional[_Union[_jobs_pb2.JobState, str]] = ...) -> None: ...

class StopAttempt(_message.Message):
    __slots__ = ("job_id", "fence", "reason")
    class Reason(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        REASON_UNSPECIFIED: _ClassVar[StopAttempt.Reason]
        REASON_CANCEL: _ClassVar[StopAttempt.Reason]
        REASON_LEASE_LOST: _ClassVar[StopAttempt.Reason]
    REASON_UNSPECIFIED: StopAttempt.Reason
    REASON_CANCEL: StopAttempt.Reason
    REASON_LEASE_LOST: StopAttempt.Reason
    JOB_ID_FIELD_NUMBER: _ClassVar[int]
    FENCE_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    job_id: str
    fence: int
    reason: StopAttempt.Reason
    def __init__(self, job_id: _Optional[str] = ..., fence: _Optional[int] = ..., reason: _Optional[_Union[StopAttempt.Reason, str]] = ...) -> None: ...

class FetchJobsRequest(_message.Message):
    __slots__ = ("kinds", "queues", "labels", "slots", "wait", "lease_for", "name", "confirms_starts", "reports_signals", "reports")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    KINDS_FIELD_NUMBER: _ClassVar[int]
    QUEUES_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    SLOTS_FIELD_NUMBER: _ClassVar[int]
    WAIT_FIELD_NUMBER: _ClassVar[int]
    LEASE_FOR_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    CONFIRMS_STARTS_FIELD_NUMBER: _ClassVar[int]
    REPORTS_SIGNALS_FIELD_NUMBER: _ClassVar[int]
    REPORTS_FIELD_NUMBER: _ClassVar[int]
    kinds: _containers.RepeatedCompositeFieldContainer[WorkerKind]
    queues: _containers.RepeatedScalarFieldContainer[str]
    labels: _containers.ScalarMap[str, str]
    slots: int
    wait: _duration_pb2.Duration
    lease_for: _duration_pb2.Duration
    name: str
    confirms_starts: bool
    reports_signals: bool
    reports: _containers.RepeatedCompositeFieldContainer[AttemptReport]
    def __init__(self, kinds: _Optional[_Iterable[_Union[WorkerKind, _Mapping]]] = ..., queues: _Optional[_Iterable[str]] = ..., labels: _Optional[_Mapping[str, str]] = ..., slots: _Optional[int] = ..., wait: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., lease_for: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., name: _Optional[str] = ..., confirms_starts: bool = ..., reports_signals: bool = ..., reports: _Optional[_Iterable[_Union[AttemptReport, _Mapping]]] = ...) -> None: ...

class FetchJobsResponse(_message.Message):
    __slots__ = ("jobs", "reports")
    JOBS_FIELD_NUMBER: _ClassVar[int]
    REPORTS_FIELD_NUMBER: _ClassVar[int]
    jobs: _containers.RepeatedCompositeFieldContainer[LeasedJob]
    reports: _containers.RepeatedCompositeFieldContainer[ReportResult]
    def __init__(self, jobs: _Optional[_Iterable[_Union[LeasedJob, _Mapping]]] = ..., reports: _Optional[_Iterable[_Union[ReportResult, _Mapping]]] = ...) -> None: ...

class ReportResult(_message.Message):
    __slots__ = ("state", "error")
    STATE_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    state: _jobs_pb2.JobState
    error: _jobs_pb2.ItemError
    def __init__(self, state: _Optional[_Union[_jobs_pb2.JobState, str]] = ..., error: _Optional[_Union[_jobs_pb2.ItemError, _Mapping]] = ...) -> None: ...

class ReportAttemptRequest(_message.Message):
    __slots__ = ("report",)
    REPORT_FIELD_NUMBER: _ClassVar[int]
    report: AttemptReport
    def __init__(self, report: _Optional[_Union[AttemptReport, _Mapping]] = ...) -> None: ...

class ReportAttemptResponse(_message.Message):
    __slots__ = ("state",)
    STATE_FIELD_NUMBER: _ClassVar[int]
    state: _jobs_pb2.JobState
    def __init__(self, state: _Optional[_Union[_jobs_pb2.JobState, str]] = ...) -> None: ...

class KeepStepRequest(_message.Message):
    __slots__ = ("job_id", "fence", "step", "error", "after_position", "duration", "retried")
    JOB_ID_FIELD_NUMBER: _ClassVar[int]
    FENCE_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    AFTER_POSITION_FIELD_NUMBER: _ClassVar[int]
    DURATION_FIELD_NUMBER: _ClassVar[int]
    RETRIED_FIELD_NUMBER: _ClassVar[int]
    job_id: str
    fence: int
    step: _jobs_pb2.Step
    error: _jobs_pb2.JobError
    after_position: int
    duration: _duration_pb2.Duration
    retried: bool
    def __init__(self, job_id: _Optional[str] = ..., fence: _Optional[int] = ..., step: _Optional[_Union[_jobs_pb2.Step, _Mapping]] = ..., error: _Optional[_Union[_jobs_pb2.JobError, _Mapping]] = ..., after_position: _Optional[int] = ..., duration: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., retried: bool = ...) -> None: ...

class KeepStepResponse(_message.Message):
    __slots__ = ("position", "steps")
    POSITION_FIELD_NUMBER: _ClassVar[int]
    STEPS_FIELD_NUMBER: _ClassVar[int]
    position: int
    steps: _containers.RepeatedCompositeFieldContainer[_jobs_pb2.StepRecord]
    def __init__(self, position: _Optional[int] = ..., steps: _Optional[_Iterable[_Union[_jobs_pb2.StepRecord, _Mapping]]] = ...) -> None: ...

class OpenStepsRequest(_message.Message):
    __slots__ = ("job_id", "fence", "steps", "after_position", "with_functions", "wait")
    JOB_ID_FIELD_NUMBER: _ClassVar[int]
    FENCE_FIELD_NUMBER: _ClassVar[int]
    STEPS_FIELD_NUMBER: _ClassVar[int]
    AFTER_POSITION_FIELD_NUMBER: _ClassVar[int]
    WITH_FUNCTIONS_FIELD_NUMBER: _ClassVar[int]
    WAIT_FIELD_NUMBER: _ClassVar[int]
    job_id: str
    fence: int
    steps: _containers.RepeatedCompositeFieldContainer[NewStep]
    after_position: int
    with_functions: bool
    wait: _duration_pb2.Duration
    def __init__(self, job_id: _Optional[str] = ..., fence: _Optional[int] = ..., steps: _Optional[_Iterable[_Union[NewStep, _Mapping]]] = ..., after_position: _Optional[int] = ..., with_functions: bool = ..., wait: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ...) -> None: ...

class NewStep(_message.Message):
    __slots__ = ("name", "timer", "event", "child", "signal", "ordered")
    NAME_FIELD_NUMBER: _ClassVar[int]
    TIMER_FIELD_NUMBER: _ClassVar[int]
    EVENT_FIELD_NUMBER: _ClassVar[int]
    CHILD_FIELD_NUMBER: _ClassVar[int]
    SIGNAL_FIELD_NUMBER: _ClassVar[int]
    ORDERED_FIELD_NUMBER: _ClassVar[int]
    name: str
    timer: TimerStep
    event: EventStep
    child: ChildStep
    signal: SignalStep
    ordered: bool
    def __init__(self, name: _Optional[str] = ..., timer: _Optional[_Union[TimerStep, _Mapping]] = ..., event: _Optional[_Union[EventStep, _Mapping]] = ..., child: _Optional[_Union[ChildStep, _Mapping]] = ..., signal: _Optional[_Union[SignalStep, _Mapping]] = ..., ordered: bool = ...) -> None: ...

class TimerStep(_message.Message):
    __slots__ = ("delay", "at")
    DELAY_FIELD_NUMBER: _ClassVar[int]
    AT_FIELD_NUMBER: _ClassVar[int]
    delay: _duration_pb2.Duration
    at: _timestamp_pb2.Timestamp
    def __init__(self, delay: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ...) -> None: ...

class EventStep(_message.Message):
    __slots__ = ("name", "key", "timeout", "only_new", "continues")
    NAME_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_FIELD_NUMBER: _ClassVar[int]
    ONLY_NEW_FIELD_NUMBER: _ClassVar[int]
    CONTINUES_FIELD_NUMBER: _ClassVar[int]
    name: str
    key: str
    timeout: _duration_pb2.Duration
    only_new: bool
    continues: str
    def __init__(self, name: _Optional[str] = ..., key: _Optional[str] = ..., timeout: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., only_new: bool = ..., continues: _Optional[str] = ...) -> None: ...

class ChildStep(_message.Message):
    __slots__ = ("job", "detach", "arguments_digest")
    JOB_FIELD_NUMBER: _ClassVar[int]
    DETACH_FIELD_NUMBER: _ClassVar[int]
    ARGUMENTS_DIGEST_FIELD_NUMBER: _ClassVar[int]
    job: _jobs_pb2.JobSpec
    detach: bool
    arguments_digest: int
    def __init__(self, job: _Optional[_Union[_jobs_pb2.JobSpec, _Mapping]] = ..., detach: bool = ..., arguments_digest: _Optional[int] = ...) -> None: ...

class SignalStep(_message.Message):
    __slots__ = ("number", "timeout")
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_FIELD_NUMBER: _ClassVar[int]
    number: int
    timeout: _duration_pb2.Duration
    def __init__(self, number: _Optional[int] = ..., timeout: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ...) -> None: ...

class OpenStepsResponse(_message.Message):
    __slots__ = ("steps",)
    STEPS_FIELD_NUMBER: _ClassVar[int]
    steps: _containers.RepeatedCompositeFieldContainer[_jobs_pb2.StepRecord]
    def __init__(self, steps: _Optional[_Iterable[_Union[_jobs_pb2.StepRecord, _Mapping]]] = ...) -> None: ...

class AmendSuspensionsRequest(_message.Message):
    __slots__ = ("amendments",)
    AMENDMENTS_FIELD_NUMBER: _ClassVar[int]
    amendments: _containers.RepeatedCompositeFieldContainer[SuspensionAmendment]
    def __init__(self, amendments: _Optional[_Iterable[_Union[SuspensionAmendment, _Mapping]]] = ...) -> None: ...

class SuspensionAmendment(_message.Message):
    __slots__ = ("job_id", "fence", "is_final", "linger", "busy")
    JOB_ID_FIELD_NUMBER: _ClassVar[int]
    FENCE_FIELD_NUMBER: _ClassVar[int]
    IS_FINAL_FIELD_NUMBER: _ClassVar[int]
    LINGER_FIELD_NUMBER: _ClassVar[int]
    BUSY_FIELD_NUMBER: _ClassVar[int]
    job_id: str
    fence: int
    is_final: bool
    linger: _duration_pb2.Duration
    busy: str
    def __init__(self, job_id: _Optional[str] = ..., fence: _Optional[int] = ..., is_final: bool = ..., linger: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., busy: _Optional[str] = ...) -> None: ...

class AmendSuspensionsResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ConfirmStartRequest(_message.Message):
    __slots__ = ("job_id", "fence")
    JOB_ID_FIELD_NUMBER: _ClassVar[int]
    FENCE_FIELD_NUMBER: _ClassVar[int]
    job_id: str
    fence: int
    def __init__(self, job_id: _Optional[str] = ..., fence: _Optional[int] = ...) -> None: ...

class ConfirmStartResponse(_message.Message):
    __slots__ = ("time_left",)
    TIME_LEFT_FIELD_NUMBER: _ClassVar[int]
    time_left: _duration_pb2.Duration
    def __init__(self, time_left: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ...) -> None: ...

class SetLeaseEndRequest(_message.Message):
    __slots__ = ("job_id", "fence", "time_left")
    JOB_ID_FIELD_NUMBER: _ClassVar[int]
    FENCE_FIELD_NUMBER: _ClassVar[int]
    TIME_LEFT_FIELD_NUMBER: _ClassVar[int]
    job_id: str
    fence: int
    time_left: _duration_pb2.Duration
    def __init__(self, job_id: _Optional[str] = ..., fence: _Optional[int] = ..., time_left: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ...) -> None: ...

class SetLeaseEndResponse(_message.Message):
    __slots__ = ("time_left",)
    TIME_LEFT_FIELD_NUMBER: _ClassVar[int]
    time_left: _duration_pb2.Duration
    def __init__(self, time_left: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ...) -> None: ...

class ListWorkersRequest(_message.Message):
    __slots__ = ("consistency",)
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    consistency: _jobs_pb2.Consistency
    def __init__(self, consistency: _Optional[_Union[_jobs_pb2.Consistency, str]] = ...) -> None: ...

class ListWorkersResponse(_message.Message):
    __slots__ = ("workers", "freshness")
    WORKERS_FIELD_NUMBER: _ClassVar[int]
    FRESHNESS_FIELD_NUMBER: _ClassVar[int]
    workers: _containers.RepeatedCompositeFieldContainer[WorkerInfo]
    freshness: _jobs_pb2.Freshness
    def __init__(self, workers: _Optional[_Iterable[_Union[WorkerInfo, _Mapping]]] = ..., freshness: _Optional[_Union[_jobs_pb2.Freshness, _Mapping]] = ...) -> None: ...

class WorkerInfo(_message.Message):
    __slots__ = ("session_id", "name", "node_id", "tenants", "queues", "kinds", "labels", "opened_at", "running", "credits", "quiet", "slots", "gathers", "drained", "abandoned")
    class LabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    TENANTS_FIELD_NUMBER: _ClassVar[int]
    QUEUES_FIELD_NUMBER: _ClassVar[int]
    KINDS_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    OPENED_AT_FIELD_NUMBER: _ClassVar[int]
    RUNNING_FIELD_NUMBER: _ClassVar[int]
    CREDITS_FIELD_NUMBER: _ClassVar[int]
    QUIET_FIELD_NUMBER: _ClassVar[int]
    SLOTS_FIELD_NUMBER: _ClassVar[int]
    GATHERS_FIELD_NUMBER: _ClassVar[int]
    DRAINED_FIELD_NUMBER: _ClassVar[int]
    ABANDONED_FIELD_NUMBER: _ClassVar[int]
    session_id: str
    name: str
    node_id: int
    tenants: _containers.RepeatedScalarFieldContainer[str]
    queues: _containers.RepeatedScalarFieldContainer[str]
    kinds: _containers.RepeatedCompositeFieldContainer[WorkerKind]
    labels: _containers.ScalarMap[str, str]
    opened_at: _timestamp_pb2.Timestamp
    running: int
    credits: int
    quiet: bool
    slots: int
    gathers: int
    drained: bool
    abandoned: _containers.RepeatedCompositeFieldContainer[_jobs_pb2.AbandonedAttempt]
    def __init__(self, session_id: _Optional[str] = ..., name: _Optional[str] = ..., node_id: _Optional[int] = ..., tenants: _Optional[_Iterable[str]] = ..., queues: _Optional[_Iterable[str]] = ..., kinds: _Optional[_Iterable[_Union[WorkerKind, _Mapping]]] = ..., labels: _Optional[_Mapping[str, str]] = ..., opened_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., running: _Optional[int] = ..., credits: _Optional[int] = ..., quiet: bool = ..., slots: _Optional[int] = ..., gathers: _Optional[int] = ..., drained: bool = ..., abandoned: _Optional[_Iterable[_Union[_jobs_pb2.AbandonedAttempt, _Mapping]]] = ...) -> None: ...

class GetWorkerRequest(_message.Message):
    __slots__ = ("session_id", "consistency")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    session_id: str
    consistency: _jobs_pb2.Consistency
    def __init__(self, session_id: _Optional[str] = ..., consistency: _Optional[_Union[_jobs_pb2.Consistency, str]] = ...) -> None: ...

class GetWorkerResponse(_message.Message):
    __slots__ = ("worker", "running", "recent", "incomplete", "freshness")
    WORKER_FIELD_NUMBER: _ClassVar[int]
    RUNNING_FIELD_NUMBER: _ClassVar[int]
    RECENT_FIELD_NUMBER: _ClassVar[int]
    INCOMPLETE_FIELD_NUMBER: _ClassVar[int]
    FRESHNESS_FIELD_NUMBER: _ClassVar[int]
    worker: WorkerInfo
    running: _containers.RepeatedCompositeFieldContainer[WorkerAttempt]
    recent: _containers.RepeatedCompositeFieldContainer[WorkerAttempt]
    incomplete: bool
    freshness: _jobs_pb2.Freshness
    def __init__(self, worker: _Optional[_Union[WorkerInfo, _Mapping]] = ..., running: _Optional[_Iterable[_Union[WorkerAttempt, _Mapping]]] = ..., recent: _Optional[_Iterable[_Union[WorkerAttempt, _Mapping]]] = ..., incomplete: bool = ..., freshness: _Optional[_Union[_jobs_pb2.Freshness, _Mapping]] = ...) -> None: ...

class WorkerAttempt(_message.Message):
    __slots__ = ("job_id", "kind", "attempt")
    JOB_ID_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_FIELD_NUMBER: _ClassVar[int]
    job_id: str
    kind: str
    attempt: _jobs_pb2.Attempt
    def __init__(self, job_id: _Optional[str] = ..., kind: _Optional[str] = ..., attempt: _Optional[_Union[_jobs_pb2.Attempt, _Mapping]] = ...) -> None: ...

class DrainWorkerRequest(_message.Message):
    __slots__ = ("session_id",)
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    session_id: str
    def __init__(self, session_id: _Optional[str] = ...) -> None: ...

class DrainWorkerResponse(_message.Message):
    __slots__ = ("running",)
    RUNNING_FIELD_NUMBER: _ClassVar[int]
    running: int
    def __init__(self, running: _Optional[int] = ...) -> None: ...
