from google.protobuf import duration_pb2 as _duration_pb2
from google.protobuf import struct_pb2 as _struct_pb2
from google.protobuf import timestamp_pb2 as _timestamp_pb2
from muster._proto import limits_pb2 as _limits_pb2
from muster._proto import rights_pb2 as _rights_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class JobState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    JOB_STATE_UNSPECIFIED: _ClassVar[JobState]
    JOB_STATE_SCHEDULED: _ClassVar[JobState]
    JOB_STATE_BLOCKED: _ClassVar[JobState]
    JOB_STATE_AVAILABLE: _ClassVar[JobState]
    JOB_STATE_RUNNING: _ClassVar[JobState]
    JOB_STATE_RETRYING: _ClassVar[JobState]
    JOB_STATE_SUCCEEDED: _ClassVar[JobState]
    JOB_STATE_DEAD: _ClassVar[JobState]
    JOB_STATE_CANCELLED: _ClassVar[JobState]
    JOB_STATE_EXPIRED: _ClassVar[JobState]

class Priority(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    PRIORITY_UNSPECIFIED: _ClassVar[Priority]
    PRIORITY_CRITICAL: _ClassVar[Priority]
    PRIORITY_HIGH: _ClassVar[Priority]
    PRIORITY_NORMAL: _ClassVar[Priority]
    PRIORITY_LOW: _ClassVar[Priority]
    PRIORITY_BULK: _ClassVar[Priority]

class Encoding(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ENCODING_UNSPECIFIED: _ClassVar[Encoding]
    ENCODING_ZSTD: _ClassVar[Encoding]

class OrderingPolicy(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ORDERING_POLICY_UNSPECIFIED: _ClassVar[OrderingPolicy]
    ORDERING_POLICY_SKIP_DEAD: _ClassVar[OrderingPolicy]
    ORDERING_POLICY_STRICT: _ClassVar[OrderingPolicy]

class UniqueUntil(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    UNIQUE_UNTIL_UNSPECIFIED: _ClassVar[UniqueUntil]
    UNIQUE_UNTIL_FINISHED: _ClassVar[UniqueUntil]
    UNIQUE_UNTIL_STARTED: _ClassVar[UniqueUntil]

class OnConflict(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ON_CONFLICT_UNSPECIFIED: _ClassVar[OnConflict]
    ON_CONFLICT_REJECT: _ClassVar[OnConflict]
    ON_CONFLICT_RETURN_EXISTING: _ClassVar[OnConflict]
    ON_CONFLICT_REPLACE: _ClassVar[OnConflict]
    ON_CONFLICT_DEBOUNCE: _ClassVar[OnConflict]
    ON_CONFLICT_SUPERSEDE: _ClassVar[OnConflict]

class JobOrigin(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    JOB_ORIGIN_UNSPECIFIED: _ClassVar[JobOrigin]
    JOB_ORIGIN_API: _ClassVar[JobOrigin]
    JOB_ORIGIN_REDRIVE: _ClassVar[JobOrigin]
    JOB_ORIGIN_CANCEL: _ClassVar[JobOrigin]
    JOB_ORIGIN_SCHEDULE: _ClassVar[JobOrigin]
    JOB_ORIGIN_PARENT: _ClassVar[JobOrigin]
    JOB_ORIGIN_CALLBACK: _ClassVar[JobOrigin]
    JOB_ORIGIN_EVENT: _ClassVar[JobOrigin]
    JOB_ORIGIN_REPLAY: _ClassVar[JobOrigin]
    JOB_ORIGIN_ALERT: _ClassVar[JobOrigin]

class StepType(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    STEP_TYPE_UNSPECIFIED: _ClassVar[StepType]
    STEP_TYPE_FUNCTION: _ClassVar[StepType]
    STEP_TYPE_TIMER: _ClassVar[StepType]
    STEP_TYPE_EVENT: _ClassVar[StepType]
    STEP_TYPE_CHILD: _ClassVar[StepType]
    STEP_TYPE_SIGNAL: _ClassVar[StepType]

class StepState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    STEP_STATE_UNSPECIFIED: _ClassVar[StepState]
    STEP_STATE_PENDING: _ClassVar[StepState]
    STEP_STATE_SUCCEEDED: _ClassVar[StepState]
    STEP_STATE_FAILED: _ClassVar[StepState]
    STEP_STATE_TIMED_OUT: _ClassVar[StepState]

class AttemptEnd(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ATTEMPT_END_UNSPECIFIED: _ClassVar[AttemptEnd]
    ATTEMPT_END_SUCCEEDED: _ClassVar[AttemptEnd]
    ATTEMPT_END_FAILED: _ClassVar[AttemptEnd]
    ATTEMPT_END_TIMED_OUT: _ClassVar[AttemptEnd]
    ATTEMPT_END_CRASHED: _ClassVar[AttemptEnd]
    ATTEMPT_END_HANDED_BACK: _ClassVar[AttemptEnd]
    ATTEMPT_END_SNOOZED: _ClassVar[AttemptEnd]
    ATTEMPT_END_THROTTLED: _ClassVar[AttemptEnd]
    ATTEMPT_END_CANCELLED: _ClassVar[AttemptEnd]
    ATTEMPT_END_GRACE_OVER: _ClassVar[AttemptEnd]
    ATTEMPT_END_WORKER_LEFT: _ClassVar[AttemptEnd]

class CancelOutcome(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    CANCEL_OUTCOME_UNSPECIFIED: _ClassVar[CancelOutcome]
    CANCEL_OUTCOME_CANCELLED: _ClassVar[CancelOutcome]
    CANCEL_OUTCOME_SUCCEEDED: _ClassVar[CancelOutcome]
    CANCEL_OUTCOME_UNKNOWN: _ClassVar[CancelOutcome]

class Consistency(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    CONSISTENCY_UNSPECIFIED: _ClassVar[Consistency]
    CONSISTENCY_STALE: _ClassVar[Consistency]
JOB_STATE_UNSPECIFIED: JobState
JOB_STATE_SCHEDULED: JobState
JOB_STATE_BLOCKED: JobState
JOB_STATE_AVAILABLE: JobState
JOB_STATE_RUNNING: JobState
JOB_STATE_RETRYING: JobState
JOB_STATE_SUCCEEDED: JobState
JOB_STATE_DEAD: JobState
JOB_STATE_CANCELLED: JobState
JOB_STATE_EXPIRED: JobState
PRIORITY_UNSPECIFIED: Priority
PRIORITY_CRITICAL: Priority
PRIORITY_HIGH: Priority
PRIORITY_NORMAL: Priority
PRIORITY_LOW: Priority
PRIORITY_BULK: Priority
ENCODING_UNSPECIFIED: Encoding
ENCODING_ZSTD: Encoding
ORDERING_POLICY_UNSPECIFIED: OrderingPolicy
ORDERING_POLICY_SKIP_DEAD: OrderingPolicy
ORDERING_POLICY_STRICT: OrderingPolicy
UNIQUE_UNTIL_UNSPECIFIED: UniqueUntil
UNIQUE_UNTIL_FINISHED: UniqueUntil
UNIQUE_UNTIL_STARTED: UniqueUntil
ON_CONFLICT_UNSPECIFIED: OnConflict
ON_CONFLICT_REJECT: OnConflict
ON_CONFLICT_RETURN_EXISTING: OnConflict
ON_CONFLICT_REPLACE: OnConflict
ON_CONFLICT_DEBOUNCE: OnConflict
ON_CONFLICT_SUPERSEDE: OnConflict
JOB_ORIGIN_UNSPECIFIED: JobOrigin
JOB_ORIGIN_API: JobOrigin
JOB_ORIGIN_REDRIVE: JobOrigin
JOB_ORIGIN_CANCEL: JobOrigin
JOB_ORIGIN_SCHEDULE: JobOrigin
JOB_ORIGIN_PARENT: JobOrigin
JOB_ORIGIN_CALLBACK: JobOrigin
JOB_ORIGIN_EVENT: JobOrigin
JOB_ORIGIN_REPLAY: JobOrigin
JOB_ORIGIN_ALERT: JobOrigin
STEP_TYPE_UNSPECIFIED: StepType
STEP_TYPE_FUNCTION: StepType
STEP_TYPE_TIMER: StepType
STEP_TYPE_EVENT: StepType
STEP_TYPE_CHILD: StepType
STEP_TYPE_SIGNAL: StepType
STEP_STATE_UNSPECIFIED: StepState
STEP_STATE_PENDING: StepState
STEP_STATE_SUCCEEDED: StepState
STEP_STATE_FAILED: StepState
STEP_STATE_TIMED_OUT: StepState
ATTEMPT_END_UNSPECIFIED: AttemptEnd
ATTEMPT_END_SUCCEEDED: AttemptEnd
ATTEMPT_END_FAILED: AttemptEnd
ATTEMPT_END_TIMED_OUT: AttemptEnd
ATTEMPT_END_CRASHED: AttemptEnd
ATTEMPT_END_HANDED_BACK: AttemptEnd
ATTEMPT_END_SNOOZED: AttemptEnd
ATTEMPT_END_THROTTLED: AttemptEnd
ATTEMPT_END_CANCELLED: AttemptEnd
ATTEMPT_END_GRACE_OVER: AttemptEnd
ATTEMPT_END_WORKER_LEFT: AttemptEnd
CANCEL_OUTCOME_UNSPECIFIED: CancelOutcome
CANCEL_OUTCOME_CANCELLED: CancelOutcome
CANCEL_OUTCOME_SUCCEEDED: CancelOutcome
CANCEL_OUTCOME_UNKNOWN: CancelOutcome
CONSISTENCY_UNSPECIFIED: Consistency
CONSISTENCY_STALE: Consistency

class LimitKey(_message.Message):
    __slots__ = ("key", "cost")
    KEY_FIELD_NUMBER: _ClassVar[int]
    COST_FIELD_NUMBER: _ClassVar[int]
    key: str
    cost: int
    def __init__(self, key: _Optional[str] = ..., cost: _Optional[int] = ...) -> None: ...

class Payload(_message.Message):
    __slots__ = ("data", "content_type", "encoding", "json", "digest", "stored_bytes")
    DATA_FIELD_NUMBER: _ClassVar[int]
    CONTENT_TYPE_FIELD_NUMBER: _ClassVar[int]
    ENCODING_FIELD_NUMBER: _ClassVar[int]
    JSON_FIELD_NUMBER: _ClassVar[int]
    DIGEST_FIELD_NUMBER: _ClassVar[int]
    STORED_BYTES_FIELD_NUMBER: _ClassVar[int]
    data: bytes
    content_type: str
    encoding: Encoding
    json: _struct_pb2.Value
    digest: int
    stored_bytes: int
    def __init__(self, data: _Optional[bytes] = ..., content_type: _Optional[str] = ..., encoding: _Optional[_Union[Encoding, str]] = ..., json: _Optional[_Union[_struct_pb2.Value, _Mapping]] = ..., digest: _Optional[int] = ..., stored_bytes: _Optional[int] = ...) -> None: ...

class Backoff(_message.Message):
    __slots__ = ("fixed", "linear", "exponential", "list")
    FIXED_FIELD_NUMBER: _ClassVar[int]
    LINEAR_FIELD_NUMBER: _ClassVar[int]
    EXPONENTIAL_FIELD_NUMBER: _ClassVar[int]
    LIST_FIELD_NUMBER: _ClassVar[int]
    fixed: FixedBackoff
    linear: LinearBackoff
    exponential: ExponentialBackoff
    list: ListBackoff
    def __init__(self, fixed: _Optional[_Union[FixedBackoff, _Mapping]] = ..., linear: _Optional[_Union[LinearBackoff, _Mapping]] = ..., exponential: _Optional[_Union[ExponentialBackoff, _Mapping]] = ..., list: _Optional[_Union[ListBackoff, _Mapping]] = ...) -> None: ...

class FixedBackoff(_message.Message):
    __slots__ = ("delay",)
    DELAY_FIELD_NUMBER: _ClassVar[int]
    delay: _duration_pb2.Duration
    def __init__(self, delay: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ...) -> None: ...

class LinearBackoff(_message.Message):
    __slots__ = ("base", "cap")
    BASE_FIELD_NUMBER: _ClassVar[int]
    CAP_FIELD_NUMBER: _ClassVar[int]
    base: _duration_pb2.Duration
    cap: _duration_pb2.Duration
    def __init__(self, base: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., cap: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ...) -> None: ...

class ExponentialBackoff(_message.Message):
    __slots__ = ("base", "cap", "jitter_percent")
    BASE_FIELD_NUMBER: _ClassVar[int]
    CAP_FIELD_NUMBER: _ClassVar[int]
    JITTER_PERCENT_FIELD_NUMBER: _ClassVar[int]
    base: _duration_pb2.Duration
    cap: _duration_pb2.Duration
    jitter_percent: int
    def __init__(self, base: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., cap: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., jitter_percent: _Optional[int] = ...) -> None: ...

class ListBackoff(_message.Message):
    __slots__ = ("delays",)
    DELAYS_FIELD_NUMBER: _ClassVar[int]
    delays: _containers.RepeatedCompositeFieldContainer[_duration_pb2.Duration]
    def __init__(self, delays: _Optional[_Iterable[_Union[_duration_pb2.Duration, _Mapping]]] = ...) -> None: ...

class Unique(_message.Message):
    __slots__ = ("key", "until", "hold_for", "on_conflict", "max_wait")
    KEY_FIELD_NUMBER: _ClassVar[int]
    UNTIL_FIELD_NUMBER: _ClassVar[int]
    HOLD_FOR_FIELD_NUMBER: _ClassVar[int]
    ON_CONFLICT_FIELD_NUMBER: _ClassVar[int]
    MAX_WAIT_FIELD_NUMBER: _ClassVar[int]
    key: str
    until: UniqueUntil
    hold_for: _duration_pb2.Duration
    on_conflict: OnConflict
    max_wait: _duration_pb2.Duration
    def __init__(self, key: _Optional[str] = ..., until: _Optional[_Union[UniqueUntil, str]] = ..., hold_for: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., on_conflict: _Optional[_Union[OnConflict, str]] = ..., max_wait: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ...) -> None: ...

class JobSpec(_message.Message):
    __slots__ = ("id", "queue", "kind", "schema_version", "payload", "priority", "run_at", "delay", "idempotency_key", "max_attempts", "max_crashes", "backoff", "attempt_timeout", "expires_in", "required_labels", "metadata", "limit_keys", "cost", "ordering_key", "ordering_policy", "preferred_labels", "slots", "tenant", "nonce", "on_cancel", "unique", "on_failure", "fail_on_timeout", "tags", "heartbeat_timeout", "deadline", "batch", "wait_for")
    class RequiredLabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class MetadataEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class PreferredLabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    ID_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_VERSION_FIELD_NUMBER: _ClassVar[int]
    PAYLOAD_FIELD_NUMBER: _ClassVar[int]
    PRIORITY_FIELD_NUMBER: _ClassVar[int]
    RUN_AT_FIELD_NUMBER: _ClassVar[int]
    DELAY_FIELD_NUMBER: _ClassVar[int]
    IDEMPOTENCY_KEY_FIELD_NUMBER: _ClassVar[int]
    MAX_ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    MAX_CRASHES_FIELD_NUMBER: _ClassVar[int]
    BACKOFF_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_TIMEOUT_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_IN_FIELD_NUMBER: _ClassVar[int]
    REQUIRED_LABELS_FIELD_NUMBER: _ClassVar[int]
    METADATA_FIELD_NUMBER: _ClassVar[int]
    LIMIT_KEYS_FIELD_NUMBER: _ClassVar[int]
    COST_FIELD_NUMBER: _ClassVar[int]
    ORDERING_KEY_FIELD_NUMBER: _ClassVar[int]
    ORDERING_POLICY_FIELD_NUMBER: _ClassVar[int]
    PREFERRED_LABELS_FIELD_NUMBER: _ClassVar[int]
    SLOTS_FIELD_NUMBER: _ClassVar[int]
    TENANT_FIELD_NUMBER: _ClassVar[int]
    NONCE_FIELD_NUMBER: _ClassVar[int]
    ON_CANCEL_FIELD_NUMBER: _ClassVar[int]
    UNIQUE_FIELD_NUMBER: _ClassVar[int]
    ON_FAILURE_FIELD_NUMBER: _ClassVar[int]
    FAIL_ON_TIMEOUT_FIELD_NUMBER: _ClassVar[int]
    TAGS_FIELD_NUMBER: _ClassVar[int]
    HEARTBEAT_TIMEOUT_FIELD_NUMBER: _ClassVar[int]
    DEADLINE_FIELD_NUMBER: _ClassVar[int]
    BATCH_FIELD_NUMBER: _ClassVar[int]
    WAIT_FOR_FIELD_NUMBER: _ClassVar[int]
    id: str
    queue: str
    kind: str
    schema_version: int
    payload: Payload
    priority: Priority
    run_at: _timestamp_pb2.Timestamp
    delay: _duration_pb2.Duration
    idempotency_key: str
    max_attempts: int
    max_crashes: int
    backoff: Backoff
    attempt_timeout: _duration_pb2.Duration
    expires_in: _duration_pb2.Duration
    required_labels: _containers.ScalarMap[str, str]
    metadata: _containers.ScalarMap[str, str]
    limit_keys: _containers.RepeatedCompositeFieldContainer[LimitKey]
    cost: int
    ordering_key: str
    ordering_policy: OrderingPolicy
    preferred_labels: _containers.ScalarMap[str, str]
    slots: int
    tenant: str
    nonce: int
    on_cancel: JobSpec
    unique: Unique
    on_failure: JobSpec
    fail_on_timeout: bool
    tags: _containers.RepeatedScalarFieldContainer[str]
    heartbeat_timeout: _duration_pb2.Duration
    deadline: _duration_pb2.Duration
    batch: str
    wait_for: EventWait
    def __init__(self, id: _Optional[str] = ..., queue: _Optional[str] = ..., kind: _Optional[str] = ..., schema_version: _Optional[int] = ..., payload: _Optional[_Union[Payload, _Mapping]] = ..., priority: _Optional[_Union[Priority, str]] = ..., run_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., delay: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., idempotency_key: _Optional[str] = ..., max_attempts: _Optional[int] = ..., max_crashes: _Optional[int] = ..., backoff: _Optional[_Union[Backoff, _Mapping]] = ..., attempt_timeout: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., expires_in: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., required_labels: _Optional[_Mapping[str, str]] = ..., metadata: _Optional[_Mapping[str, str]] = ..., limit_keys: _Optional[_Iterable[_Union[LimitKey, _Mapping]]] = ..., cost: _Optional[int] = ..., ordering_key: _Optional[str] = ..., ordering_policy: _Optional[_Union[OrderingPolicy, str]] = ..., preferred_labels: _Optional[_Mapping[str, str]] = ..., slots: _Optional[int] = ..., tenant: _Optional[str] = ..., nonce: _Optional[int] = ..., on_cancel: _Optional[_Union[JobSpec, _Mapping]] = ..., unique: _Optional[_Union[Unique, _Mapping]] = ..., on_failure: _Optional[_Union[JobSpec, _Mapping]] = ..., fail_on_timeout: bool = ..., tags: _Optional[_Iterable[str]] = ..., heartbeat_timeout: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., deadline: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., batch: _Optional[str] = ..., wait_for: _Optional[_Union[EventWait, _Mapping]] = ...) -> None: ...

class EventWait(_message.Message):
    __slots__ = ("name", "key", "timeout", "run_on_timeout", "only_new")
    NAME_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_FIELD_NUMBER: _ClassVar[int]
    RUN_ON_TIMEOUT_FIELD_NUMBER: _ClassVar[int]
    ONLY_NEW_FIELD_NUMBER: _ClassVar[int]
    name: str
    key: str
    timeout: _duration_pb2.Duration
    run_on_timeout: bool
    only_new: bool
    def __init__(self, name: _Optional[str] = ..., key: _Optional[str] = ..., timeout: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., run_on_timeout: bool = ..., only_new: bool = ...) -> None: ...

class ReceivedEvent(_message.Message):
    __slots__ = ("name", "id", "payload")
    NAME_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    PAYLOAD_FIELD_NUMBER: _ClassVar[int]
    name: str
    id: str
    payload: Payload
    def __init__(self, name: _Optional[str] = ..., id: _Optional[str] = ..., payload: _Optional[_Union[Payload, _Mapping]] = ...) -> None: ...

class EnqueueRequest(_message.Message):
    __slots__ = ("job",)
    JOB_FIELD_NUMBER: _ClassVar[int]
    job: JobSpec
    def __init__(self, job: _Optional[_Union[JobSpec, _Mapping]] = ...) -> None: ...

class EnqueueResponse(_message.Message):
    __slots__ = ("job",)
    JOB_FIELD_NUMBER: _ClassVar[int]
    job: Enqueued
    def __init__(self, job: _Optional[_Union[Enqueued, _Mapping]] = ...) -> None: ...

class Enqueued(_message.Message):
    __slots__ = ("id", "state", "existed")
    ID_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    EXISTED_FIELD_NUMBER: _ClassVar[int]
    id: str
    state: JobState
    existed: bool
    def __init__(self, id: _Optional[str] = ..., state: _Optional[_Union[JobState, str]] = ..., existed: bool = ...) -> None: ...

class EnqueueManyRequest(_message.Message):
    __slots__ = ("jobs", "all_or_nothing")
    JOBS_FIELD_NUMBER: _ClassVar[int]
    ALL_OR_NOTHING_FIELD_NUMBER: _ClassVar[int]
    jobs: _containers.RepeatedCompositeFieldContainer[JobSpec]
    all_or_nothing: bool
    def __init__(self, jobs: _Optional[_Iterable[_Union[JobSpec, _Mapping]]] = ..., all_or_nothing: bool = ...) -> None: ...

class EnqueueManyResponse(_message.Message):
    __slots__ = ("results",)
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    results: _containers.RepeatedCompositeFieldContainer[EnqueueResult]
    def __init__(self, results: _Optional[_Iterable[_Union[EnqueueResult, _Mapping]]] = ...) -> None: ...

class EnqueueResult(_message.Message):
    __slots__ = ("job", "error")
    JOB_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    job: Enqueued
    error: ItemError
    def __init__(self, job: _Optional[_Union[Enqueued, _Mapping]] = ..., error: _Optional[_Union[ItemError, _Mapping]] = ...) -> None: ...

class ItemError(_message.Message):
    __slots__ = ("code", "reason", "message", "field", "retry_after", "facts")
    class FactsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    CODE_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    FIELD_FIELD_NUMBER: _ClassVar[int]
    RETRY_AFTER_FIELD_NUMBER: _ClassVar[int]
    FACTS_FIELD_NUMBER: _ClassVar[int]
    code: int
    reason: str
    message: str
    field: str
    retry_after: _duration_pb2.Duration
    facts: _containers.ScalarMap[str, str]
    def __init__(self, code: _Optional[int] = ..., reason: _Optional[str] = ..., message: _Optional[str] = ..., field: _Optional[str] = ..., retry_after: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., facts: _Optional[_Mapping[str, str]] = ...) -> None: ...

class EnqueueStreamRequest(_message.Message):
    __slots__ = ("sequence", "jobs", "timeout")
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    JOBS_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_FIELD_NUMBER: _ClassVar[int]
    sequence: int
    jobs: _containers.RepeatedCompositeFieldContainer[JobSpec]
    timeout: _duration_pb2.Duration
    def __init__(self, sequence: _Optional[int] = ..., jobs: _Optional[_Iterable[_Union[JobSpec, _Mapping]]] = ..., timeout: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ...) -> None: ...

class EnqueueStreamResponse(_message.Message):
    __slots__ = ("sequence", "results", "leader")
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    LEADER_FIELD_NUMBER: _ClassVar[int]
    sequence: int
    results: _containers.RepeatedCompositeFieldContainer[EnqueueResult]
    leader: str
    def __init__(self, sequence: _Optional[int] = ..., results: _Optional[_Iterable[_Union[EnqueueResult, _Mapping]]] = ..., leader: _Optional[str] = ...) -> None: ...

class Job(_message.Message):
    __slots__ = ("id", "tenant", "queue", "kind", "schema_version", "payload", "priority", "state", "enqueued_at", "available_at", "started_at", "ended_at", "attempts", "max_attempts", "crashes", "error", "result", "redriven_from", "idempotency_key", "metadata", "changed_index", "max_crashes", "limit_keys", "cost", "ordering_key", "ordering_policy", "sequence", "first_sequence", "required_labels", "preferred_labels", "slots", "attempt_error", "returns", "data_withheld", "result_json", "redriven_as", "schedule", "scheduled_for", "group", "backoff", "attempt_timeout", "expires_in", "run_at", "unique", "progress", "expected_end", "attempt_history", "attempts_left_out", "cancel_asked", "cancel_until", "cancel_outcome", "on_cancel", "cancelled_parent", "steps", "tags", "heartbeat_timeout", "deadline", "suspected_stuck", "lease_until", "on_cancel_job", "workflow", "workflow_job", "batch", "wait_for", "event", "origin", "parent", "enqueued_by", "checkpoint", "timeline", "suspended", "suspensions", "parent_step", "generation", "unread_signals", "successor", "on_failure", "on_failure_job", "fail_on_timeout")
    class MetadataEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class RequiredLabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class PreferredLabelsEntry(_message.Message):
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
    PRIORITY_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    ENQUEUED_AT_FIELD_NUMBER: _ClassVar[int]
    AVAILABLE_AT_FIELD_NUMBER: _ClassVar[int]
    STARTED_AT_FIELD_NUMBER: _ClassVar[int]
    ENDED_AT_FIELD_NUMBER: _ClassVar[int]
    ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    MAX_ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    CRASHES_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    RESULT_FIELD_NUMBER: _ClassVar[int]
    REDRIVEN_FROM_FIELD_NUMBER: _ClassVar[int]
    IDEMPOTENCY_KEY_FIELD_NUMBER: _ClassVar[int]
    METADATA_FIELD_NUMBER: _ClassVar[int]
    CHANGED_INDEX_FIELD_NUMBER: _ClassVar[int]
    MAX_CRASHES_FIELD_NUMBER: _ClassVar[int]
    LIMIT_KEYS_FIELD_NUMBER: _ClassVar[int]
    COST_FIELD_NUMBER: _ClassVar[int]
    ORDERING_KEY_FIELD_NUMBER: _ClassVar[int]
    ORDERING_POLICY_FIELD_NUMBER: _ClassVar[int]
    SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    FIRST_SEQUENCE_FIELD_NUMBER: _ClassVar[int]
    REQUIRED_LABELS_FIELD_NUMBER: _ClassVar[int]
    PREFERRED_LABELS_FIELD_NUMBER: _ClassVar[int]
    SLOTS_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_ERROR_FIELD_NUMBER: _ClassVar[int]
    RETURNS_FIELD_NUMBER: _ClassVar[int]
    DATA_WITHHELD_FIELD_NUMBER: _ClassVar[int]
    RESULT_JSON_FIELD_NUMBER: _ClassVar[int]
    REDRIVEN_AS_FIELD_NUMBER: _ClassVar[int]
    SCHEDULE_FIELD_NUMBER: _ClassVar[int]
    SCHEDULED_FOR_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    BACKOFF_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_TIMEOUT_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_IN_FIELD_NUMBER: _ClassVar[int]
    RUN_AT_FIELD_NUMBER: _ClassVar[int]
    UNIQUE_FIELD_NUMBER: _ClassVar[int]
    PROGRESS_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_END_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_HISTORY_FIELD_NUMBER: _ClassVar[int]
    ATTEMPTS_LEFT_OUT_FIELD_NUMBER: _ClassVar[int]
    CANCEL_ASKED_FIELD_NUMBER: _ClassVar[int]
    CANCEL_UNTIL_FIELD_NUMBER: _ClassVar[int]
    CANCEL_OUTCOME_FIELD_NUMBER: _ClassVar[int]
    ON_CANCEL_FIELD_NUMBER: _ClassVar[int]
    CANCELLED_PARENT_FIELD_NUMBER: _ClassVar[int]
    STEPS_FIELD_NUMBER: _ClassVar[int]
    TAGS_FIELD_NUMBER: _ClassVar[int]
    HEARTBEAT_TIMEOUT_FIELD_NUMBER: _ClassVar[int]
    DEADLINE_FIELD_NUMBER: _ClassVar[int]
    SUSPECTED_STUCK_FIELD_NUMBER: _ClassVar[int]
    LEASE_UNTIL_FIELD_NUMBER: _ClassVar[int]
    ON_CANCEL_JOB_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    WORKFLOW_JOB_FIELD_NUMBER: _ClassVar[int]
    BATCH_FIELD_NUMBER: _ClassVar[int]
    WAIT_FOR_FIELD_NUMBER: _ClassVar[int]
    EVENT_FIELD_NUMBER: _ClassVar[int]
    ORIGIN_FIELD_NUMBER: _ClassVar[int]
    PARENT_FIELD_NUMBER: _ClassVar[int]
    ENQUEUED_BY_FIELD_NUMBER: _ClassVar[int]
    CHECKPOINT_FIELD_NUMBER: _ClassVar[int]
    TIMELINE_FIELD_NUMBER: _ClassVar[int]
    SUSPENDED_FIELD_NUMBER: _ClassVar[int]
    SUSPENSIONS_FIELD_NUMBER: _ClassVar[int]
    PARENT_STEP_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    UNREAD_SIGNALS_FIELD_NUMBER: _ClassVar[int]
    SUCCESSOR_FIELD_NUMBER: _ClassVar[int]
    ON_FAILURE_FIELD_NUMBER: _ClassVar[int]
    ON_FAILURE_JOB_FIELD_NUMBER: _ClassVar[int]
    FAIL_ON_TIMEOUT_FIELD_NUMBER: _ClassVar[int]
    id: str
    tenant: str
    queue: str
    kind: str
    schema_version: int
    payload: Payload
    priority: Priority
    state: JobState
    enqueued_at: _timestamp_pb2.Timestamp
    available_at: _timestamp_pb2.Timestamp
    started_at: _timestamp_pb2.Timestamp
    ended_at: _timestamp_pb2.Timestamp
    attempts: int
    max_attempts: int
    crashes: int
    error: JobError
    result: bytes
    redriven_from: str
    idempotency_key: str
    metadata: _containers.ScalarMap[str, str]
    changed_index: int
    max_crashes: int
    limit_keys: _containers.RepeatedCompositeFieldContainer[LimitKey]
    cost: int
    ordering_key: str
    ordering_policy: OrderingPolicy
    sequence: int
    first_sequence: int
    required_labels: _containers.ScalarMap[str, str]
    preferred_labels: _containers.ScalarMap[str, str]
    slots: int
    attempt_error: JobError
    returns: int
    data_withheld: bool
    result_json: _struct_pb2.Value
    redriven_as: str
    schedule: str
    scheduled_for: _timestamp_pb2.Timestamp
    group: str
    backoff: Backoff
    attempt_timeout: _duration_pb2.Duration
    expires_in: _duration_pb2.Duration
    run_at: _timestamp_pb2.Timestamp
    unique: Unique
    progress: Progress
    expected_end: _timestamp_pb2.Timestamp
    attempt_history: _containers.RepeatedCompositeFieldContainer[Attempt]
    attempts_left_out: int
    cancel_asked: bool
    cancel_until: _timestamp_pb2.Timestamp
    cancel_outcome: CancelOutcome
    on_cancel: str
    cancelled_parent: str
    steps: _containers.RepeatedCompositeFieldContainer[Step]
    tags: _containers.RepeatedScalarFieldContainer[str]
    heartbeat_timeout: _duration_pb2.Duration
    deadline: _timestamp_pb2.Timestamp
    suspected_stuck: bool
    lease_until: _timestamp_pb2.Timestamp
    on_cancel_job: JobSpec
    workflow: str
    workflow_job: str
    batch: str
    wait_for: EventWait
    event: ReceivedEvent
    origin: JobOrigin
    parent: str
    enqueued_by: str
    checkpoint: bytes
    timeline: _containers.RepeatedCompositeFieldContainer[StepRecord]
    suspended: bool
    suspensions: int
    parent_step: str
    generation: int
    unread_signals: int
    successor: str
    on_failure: str
    on_failure_job: JobSpec
    fail_on_timeout: bool
    def __init__(self, id: _Optional[str] = ..., tenant: _Optional[str] = ..., queue: _Optional[str] = ..., kind: _Optional[str] = ..., schema_version: _Optional[int] = ..., payload: _Optional[_Union[Payload, _Mapping]] = ..., priority: _Optional[_Union[Priority, str]] = ..., state: _Optional[_Union[JobState, str]] = ..., enqueued_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., available_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., started_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., ended_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., attempts: _Optional[int] = ..., max_attempts: _Optional[int] = ..., crashes: _Optional[int] = ..., error: _Optional[_Union[JobError, _Mapping]] = ..., result: _Optional[bytes] = ..., redriven_from: _Optional[str] = ..., idempotency_key: _Optional[str] = ..., metadata: _Optional[_Mapping[str, str]] = ..., changed_index: _Optional[int] = ..., max_crashes: _Optional[int] = ..., limit_keys: _Optional[_Iterable[_Union[LimitKey, _Mapping]]] = ..., cost: _Optional[int] = ..., ordering_key: _Optional[str] = ..., ordering_policy: _Optional[_Union[OrderingPolicy, str]] = ..., sequence: _Optional[int] = ..., first_sequence: _Optional[int] = ..., required_labels: _Optional[_Mapping[str, str]] = ..., preferred_labels: _Optional[_Mapping[str, str]] = ..., slots: _Optional[int] = ..., attempt_error: _Optional[_Union[JobError, _Mapping]] = ..., returns: _Optional[int] = ..., data_withheld: bool = ..., result_json: _Optional[_Union[_struct_pb2.Value, _Mapping]] = ..., redriven_as: _Optional[str] = ..., schedule: _Optional[str] = ..., scheduled_for: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., group: _Optional[str] = ..., backoff: _Optional[_Union[Backoff, _Mapping]] = ..., attempt_timeout: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., expires_in: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., run_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., unique: _Optional[_Union[Unique, _Mapping]] = ..., progress: _Optional[_Union[Progress, _Mapping]] = ..., expected_end: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., attempt_history: _Optional[_Iterable[_Union[Attempt, _Mapping]]] = ..., attempts_left_out: _Optional[int] = ..., cancel_asked: bool = ..., cancel_until: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., cancel_outcome: _Optional[_Union[CancelOutcome, str]] = ..., on_cancel: _Optional[str] = ..., cancelled_parent: _Optional[str] = ..., steps: _Optional[_Iterable[_Union[Step, _Mapping]]] = ..., tags: _Optional[_Iterable[str]] = ..., heartbeat_timeout: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., deadline: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., suspected_stuck: bool = ..., lease_until: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., on_cancel_job: _Optional[_Union[JobSpec, _Mapping]] = ..., workflow: _Optional[str] = ..., workflow_job: _Optional[str] = ..., batch: _Optional[str] = ..., wait_for: _Optional[_Union[EventWait, _Mapping]] = ..., event: _Optional[_Union[ReceivedEvent, _Mapping]] = ..., origin: _Optional[_Union[JobOrigin, str]] = ..., parent: _Optional[str] = ..., enqueued_by: _Optional[str] = ..., checkpoint: _Optional[bytes] = ..., timeline: _Optional[_Iterable[_Union[StepRecord, _Mapping]]] = ..., suspended: bool = ..., suspensions: _Optional[int] = ..., parent_step: _Optional[str] = ..., generation: _Optional[int] = ..., unread_signals: _Optional[int] = ..., successor: _Optional[str] = ..., on_failure: _Optional[str] = ..., on_failure_job: _Optional[_Union[JobSpec, _Mapping]] = ..., fail_on_timeout: bool = ...) -> None: ...

class Progress(_message.Message):
    __slots__ = ("done", "total", "unit", "message", "at")
    DONE_FIELD_NUMBER: _ClassVar[int]
    TOTAL_FIELD_NUMBER: _ClassVar[int]
    UNIT_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    AT_FIELD_NUMBER: _ClassVar[int]
    done: int
    total: int
    unit: str
    message: str
    at: _timestamp_pb2.Timestamp
    def __init__(self, done: _Optional[int] = ..., total: _Optional[int] = ..., unit: _Optional[str] = ..., message: _Optional[str] = ..., at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ...) -> None: ...

class Step(_message.Message):
    __slots__ = ("name", "result", "position", "ordered")
    NAME_FIELD_NUMBER: _ClassVar[int]
    RESULT_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    ORDERED_FIELD_NUMBER: _ClassVar[int]
    name: str
    result: bytes
    position: int
    ordered: bool
    def __init__(self, name: _Optional[str] = ..., result: _Optional[bytes] = ..., position: _Optional[int] = ..., ordered: bool = ...) -> None: ...

class StepId(_message.Message):
    __slots__ = ("name", "signal_number")
    NAME_FIELD_NUMBER: _ClassVar[int]
    SIGNAL_NUMBER_FIELD_NUMBER: _ClassVar[int]
    name: str
    signal_number: int
    def __init__(self, name: _Optional[str] = ..., signal_number: _Optional[int] = ...) -> None: ...

class StepRecord(_message.Message):
    __slots__ = ("name", "signal_number", "type", "state", "position", "opened_at", "completed_at", "until", "awaited", "result", "result_json", "payload", "error", "message_id", "event", "event_key", "child_id", "child_kind", "child_state", "detached", "opened_position", "ordered", "duration", "retried", "arguments_digest", "unread")
    NAME_FIELD_NUMBER: _ClassVar[int]
    SIGNAL_NUMBER_FIELD_NUMBER: _ClassVar[int]
    TYPE_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    OPENED_AT_FIELD_NUMBER: _ClassVar[int]
    COMPLETED_AT_FIELD_NUMBER: _ClassVar[int]
    UNTIL_FIELD_NUMBER: _ClassVar[int]
    AWAITED_FIELD_NUMBER: _ClassVar[int]
    RESULT_FIELD_NUMBER: _ClassVar[int]
    RESULT_JSON_FIELD_NUMBER: _ClassVar[int]
    PAYLOAD_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_ID_FIELD_NUMBER: _ClassVar[int]
    EVENT_FIELD_NUMBER: _ClassVar[int]
    EVENT_KEY_FIELD_NUMBER: _ClassVar[int]
    CHILD_ID_FIELD_NUMBER: _ClassVar[int]
    CHILD_KIND_FIELD_NUMBER: _ClassVar[int]
    CHILD_STATE_FIELD_NUMBER: _ClassVar[int]
    DETACHED_FIELD_NUMBER: _ClassVar[int]
    OPENED_POSITION_FIELD_NUMBER: _ClassVar[int]
    ORDERED_FIELD_NUMBER: _ClassVar[int]
    DURATION_FIELD_NUMBER: _ClassVar[int]
    RETRIED_FIELD_NUMBER: _ClassVar[int]
    ARGUMENTS_DIGEST_FIELD_NUMBER: _ClassVar[int]
    UNREAD_FIELD_NUMBER: _ClassVar[int]
    name: str
    signal_number: int
    type: StepType
    state: StepState
    position: int
    opened_at: _timestamp_pb2.Timestamp
    completed_at: _timestamp_pb2.Timestamp
    until: _timestamp_pb2.Timestamp
    awaited: bool
    result: bytes
    result_json: _struct_pb2.Value
    payload: Payload
    error: JobError
    message_id: str
    event: str
    event_key: str
    child_id: str
    child_kind: str
    child_state: JobState
    detached: bool
    opened_position: int
    ordered: bool
    duration: _duration_pb2.Duration
    retried: bool
    arguments_digest: int
    unread: bool
    def __init__(self, name: _Optional[str] = ..., signal_number: _Optional[int] = ..., type: _Optional[_Union[StepType, str]] = ..., state: _Optional[_Union[StepState, str]] = ..., position: _Optional[int] = ..., opened_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., completed_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., until: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., awaited: bool = ..., result: _Optional[bytes] = ..., result_json: _Optional[_Union[_struct_pb2.Value, _Mapping]] = ..., payload: _Optional[_Union[Payload, _Mapping]] = ..., error: _Optional[_Union[JobError, _Mapping]] = ..., message_id: _Optional[str] = ..., event: _Optional[str] = ..., event_key: _Optional[str] = ..., child_id: _Optional[str] = ..., child_kind: _Optional[str] = ..., child_state: _Optional[_Union[JobState, str]] = ..., detached: bool = ..., opened_position: _Optional[int] = ..., ordered: bool = ..., duration: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., retried: bool = ..., arguments_digest: _Optional[int] = ..., unread: bool = ...) -> None: ...

class Attempt(_message.Message):
    __slots__ = ("number", "fence", "worker", "node_id", "started_at", "ended_at", "end", "error", "log", "build", "suspended")
    NUMBER_FIELD_NUMBER: _ClassVar[int]
    FENCE_FIELD_NUMBER: _ClassVar[int]
    WORKER_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    STARTED_AT_FIELD_NUMBER: _ClassVar[int]
    ENDED_AT_FIELD_NUMBER: _ClassVar[int]
    END_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    LOG_FIELD_NUMBER: _ClassVar[int]
    BUILD_FIELD_NUMBER: _ClassVar[int]
    SUSPENDED_FIELD_NUMBER: _ClassVar[int]
    number: int
    fence: int
    worker: str
    node_id: int
    started_at: _timestamp_pb2.Timestamp
    ended_at: _timestamp_pb2.Timestamp
    end: AttemptEnd
    error: JobError
    log: JobLog
    build: str
    suspended: bool
    def __init__(self, number: _Optional[int] = ..., fence: _Optional[int] = ..., worker: _Optional[str] = ..., node_id: _Optional[int] = ..., started_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., ended_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., end: _Optional[_Union[AttemptEnd, str]] = ..., error: _Optional[_Union[JobError, _Mapping]] = ..., log: _Optional[_Union[JobLog, _Mapping]] = ..., build: _Optional[str] = ..., suspended: bool = ...) -> None: ...

class JobLog(_message.Message):
    __slots__ = ("before", "lines")
    BEFORE_FIELD_NUMBER: _ClassVar[int]
    LINES_FIELD_NUMBER: _ClassVar[int]
    before: int
    lines: _containers.RepeatedCompositeFieldContainer[LogLine]
    def __init__(self, before: _Optional[int] = ..., lines: _Optional[_Iterable[_Union[LogLine, _Mapping]]] = ...) -> None: ...

class LogLine(_message.Message):
    __slots__ = ("at", "text")
    AT_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    at: _timestamp_pb2.Timestamp
    text: str
    def __init__(self, at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., text: _Optional[str] = ...) -> None: ...

class JobError(_message.Message):
    __slots__ = ("message", "details")
    CLASS_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    DETAILS_FIELD_NUMBER: _ClassVar[int]
    message: str
    details: str
    def __init__(self, message: _Optional[str] = ..., details: _Optional[str] = ..., **kwargs) -> None: ...

class Freshness(_message.Message):
    __slots__ = ("applied_index", "age", "applied_at", "node_id")
    APPLIED_INDEX_FIELD_NUMBER: _ClassVar[int]
    AGE_FIELD_NUMBER: _ClassVar[int]
    APPLIED_AT_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    applied_index: int
    age: _duration_pb2.Duration
    applied_at: _timestamp_pb2.Timestamp
    node_id: int
    def __init__(self, applied_index: _Optional[int] = ..., age: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., applied_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., node_id: _Optional[int] = ...) -> None: ...

class GetJobRequest(_message.Message):
    __slots__ = ("id", "consistency")
    ID_FIELD_NUMBER: _ClassVar[int]
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    id: str
    consistency: Consistency
    def __init__(self, id: _Optional[str] = ..., consistency: _Optional[_Union[Consistency, str]] = ...) -> None: ...

class GetJobResponse(_message.Message):
    __slots__ = ("job", "freshness")
    JOB_FIELD_NUMBER: _ClassVar[int]
    FRESHNESS_FIELD_NUMBER: _ClassVar[int]
    job: Job
    freshness: Freshness
    def __init__(self, job: _Optional[_Union[Job, _Mapping]] = ..., freshness: _Optional[_Union[Freshness, _Mapping]] = ...) -> None: ...

class ExplainJobRequest(_message.Message):
    __slots__ = ("id", "consistency")
    ID_FIELD_NUMBER: _ClassVar[int]
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    id: str
    consistency: Consistency
    def __init__(self, id: _Optional[str] = ..., consistency: _Optional[_Union[Consistency, str]] = ...) -> None: ...

class ExplainJobResponse(_message.Message):
    __slots__ = ("job", "reasons", "holder", "position", "share", "workers", "expected_start", "freshness", "gatherer", "backlog", "routing", "abandoned")
    JOB_FIELD_NUMBER: _ClassVar[int]
    REASONS_FIELD_NUMBER: _ClassVar[int]
    HOLDER_FIELD_NUMBER: _ClassVar[int]
    POSITION_FIELD_NUMBER: _ClassVar[int]
    SHARE_FIELD_NUMBER: _ClassVar[int]
    WORKERS_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_START_FIELD_NUMBER: _ClassVar[int]
    FRESHNESS_FIELD_NUMBER: _ClassVar[int]
    GATHERER_FIELD_NUMBER: _ClassVar[int]
    BACKLOG_FIELD_NUMBER: _ClassVar[int]
    ROUTING_FIELD_NUMBER: _ClassVar[int]
    ABANDONED_FIELD_NUMBER: _ClassVar[int]
    job: Job
    reasons: _containers.RepeatedCompositeFieldContainer[WaitReason]
    holder: AttemptHolder
    position: LanePosition
    share: TenantShare
    workers: WorkerMatch
    expected_start: _timestamp_pb2.Timestamp
    freshness: Freshness
    gatherer: AttemptHolder
    backlog: Backlog
    routing: RoutingProblem
    abandoned: _containers.RepeatedCompositeFieldContainer[AbandonedAttempt]
    def __init__(self, job: _Optional[_Union[Job, _Mapping]] = ..., reasons: _Optional[_Iterable[_Union[WaitReason, _Mapping]]] = ..., holder: _Optional[_Union[AttemptHolder, _Mapping]] = ..., position: _Optional[_Union[LanePosition, _Mapping]] = ..., share: _Optional[_Union[TenantShare, _Mapping]] = ..., workers: _Optional[_Union[WorkerMatch, _Mapping]] = ..., expected_start: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., freshness: _Optional[_Union[Freshness, _Mapping]] = ..., gatherer: _Optional[_Union[AttemptHolder, _Mapping]] = ..., backlog: _Optional[_Union[Backlog, _Mapping]] = ..., routing: _Optional[_Union[RoutingProblem, _Mapping]] = ..., abandoned: _Optional[_Iterable[_Union[AbandonedAttempt, _Mapping]]] = ...) -> None: ...

class AbandonedAttempt(_message.Message):
    __slots__ = ("job_id", "fence", "tenant", "kind", "slots", "holder")
    JOB_ID_FIELD_NUMBER: _ClassVar[int]
    FENCE_FIELD_NUMBER: _ClassVar[int]
    TENANT_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    SLOTS_FIELD_NUMBER: _ClassVar[int]
    HOLDER_FIELD_NUMBER: _ClassVar[int]
    job_id: str
    fence: int
    tenant: str
    kind: str
    slots: int
    holder: AttemptHolder
    def __init__(self, job_id: _Optional[str] = ..., fence: _Optional[int] = ..., tenant: _Optional[str] = ..., kind: _Optional[str] = ..., slots: _Optional[int] = ..., holder: _Optional[_Union[AttemptHolder, _Mapping]] = ...) -> None: ...

class RoutingProblem(_message.Message):
    __slots__ = ("cause", "kind", "build", "fallback_at", "reason", "remedy")
    class Cause(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        CAUSE_UNSPECIFIED: _ClassVar[RoutingProblem.Cause]
        CAUSE_OTHER_QUEUES: _ClassVar[RoutingProblem.Cause]
        CAUSE_NO_STABLE_WORKER: _ClassVar[RoutingProblem.Cause]
        CAUSE_ROLLED_BACK: _ClassVar[RoutingProblem.Cause]
        CAUSE_AWAITING_FALLBACK: _ClassVar[RoutingProblem.Cause]
    CAUSE_UNSPECIFIED: RoutingProblem.Cause
    CAUSE_OTHER_QUEUES: RoutingProblem.Cause
    CAUSE_NO_STABLE_WORKER: RoutingProblem.Cause
    CAUSE_ROLLED_BACK: RoutingProblem.Cause
    CAUSE_AWAITING_FALLBACK: RoutingProblem.Cause
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    BUILD_FIELD_NUMBER: _ClassVar[int]
    FALLBACK_AT_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    REMEDY_FIELD_NUMBER: _ClassVar[int]
    cause: RoutingProblem.Cause
    kind: str
    build: str
    fallback_at: _timestamp_pb2.Timestamp
    reason: str
    remedy: str
    def __init__(self, cause: _Optional[_Union[RoutingProblem.Cause, str]] = ..., kind: _Optional[str] = ..., build: _Optional[str] = ..., fallback_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., reason: _Optional[str] = ..., remedy: _Optional[str] = ...) -> None: ...

class Backlog(_message.Message):
    __slots__ = ("before", "wait", "at_least")
    BEFORE_FIELD_NUMBER: _ClassVar[int]
    WAIT_FIELD_NUMBER: _ClassVar[int]
    AT_LEAST_FIELD_NUMBER: _ClassVar[int]
    before: int
    wait: _duration_pb2.Duration
    at_least: bool
    def __init__(self, before: _Optional[int] = ..., wait: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., at_least: bool = ...) -> None: ...

class WaitReason(_message.Message):
    __slots__ = ("not_due", "ordering", "no_worker", "paused", "limit", "no_slot", "unique_key", "parents", "event", "steps", "memory", "backlog", "rollout")
    NOT_DUE_FIELD_NUMBER: _ClassVar[int]
    ORDERING_FIELD_NUMBER: _ClassVar[int]
    NO_WORKER_FIELD_NUMBER: _ClassVar[int]
    PAUSED_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    NO_SLOT_FIELD_NUMBER: _ClassVar[int]
    UNIQUE_KEY_FIELD_NUMBER: _ClassVar[int]
    PARENTS_FIELD_NUMBER: _ClassVar[int]
    EVENT_FIELD_NUMBER: _ClassVar[int]
    STEPS_FIELD_NUMBER: _ClassVar[int]
    MEMORY_FIELD_NUMBER: _ClassVar[int]
    BACKLOG_FIELD_NUMBER: _ClassVar[int]
    ROLLOUT_FIELD_NUMBER: _ClassVar[int]
    not_due: NotDue
    ordering: OrderingWait
    no_worker: NoWorker
    paused: Paused
    limit: LimitWait
    no_slot: NoSlot
    unique_key: UniqueKeyWait
    parents: ParentsWait
    event: EventMissing
    steps: StepsWait
    memory: MemoryWait
    backlog: BacklogWait
    rollout: RolloutWait
    def __init__(self, not_due: _Optional[_Union[NotDue, _Mapping]] = ..., ordering: _Optional[_Union[OrderingWait, _Mapping]] = ..., no_worker: _Optional[_Union[NoWorker, _Mapping]] = ..., paused: _Optional[_Union[Paused, _Mapping]] = ..., limit: _Optional[_Union[LimitWait, _Mapping]] = ..., no_slot: _Optional[_Union[NoSlot, _Mapping]] = ..., unique_key: _Optional[_Union[UniqueKeyWait, _Mapping]] = ..., parents: _Optional[_Union[ParentsWait, _Mapping]] = ..., event: _Optional[_Union[EventMissing, _Mapping]] = ..., steps: _Optional[_Union[StepsWait, _Mapping]] = ..., memory: _Optional[_Union[MemoryWait, _Mapping]] = ..., backlog: _Optional[_Union[BacklogWait, _Mapping]] = ..., rollout: _Optional[_Union[RolloutWait, _Mapping]] = ...) -> None: ...

class MemoryWait(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class BacklogWait(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class RolloutWait(_message.Message):
    __slots__ = ("build",)
    BUILD_FIELD_NUMBER: _ClassVar[int]
    build: str
    def __init__(self, build: _Optional[str] = ...) -> None: ...

class NotDue(_message.Message):
    __slots__ = ("at", "backoff")
    AT_FIELD_NUMBER: _ClassVar[int]
    BACKOFF_FIELD_NUMBER: _ClassVar[int]
    at: _timestamp_pb2.Timestamp
    backoff: bool
    def __init__(self, at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., backoff: bool = ...) -> None: ...

class OrderingWait(_message.Message):
    __slots__ = ("ordering_key", "held_by", "first", "first_state", "before", "at_least")
    ORDERING_KEY_FIELD_NUMBER: _ClassVar[int]
    HELD_BY_FIELD_NUMBER: _ClassVar[int]
    FIRST_FIELD_NUMBER: _ClassVar[int]
    FIRST_STATE_FIELD_NUMBER: _ClassVar[int]
    BEFORE_FIELD_NUMBER: _ClassVar[int]
    AT_LEAST_FIELD_NUMBER: _ClassVar[int]
    ordering_key: str
    held_by: str
    first: str
    first_state: JobState
    before: int
    at_least: bool
    def __init__(self, ordering_key: _Optional[str] = ..., held_by: _Optional[str] = ..., first: _Optional[str] = ..., first_state: _Optional[_Union[JobState, str]] = ..., before: _Optional[int] = ..., at_least: bool = ...) -> None: ...

class UniqueKeyWait(_message.Message):
    __slots__ = ("key", "holder", "holder_state", "until")
    KEY_FIELD_NUMBER: _ClassVar[int]
    HOLDER_FIELD_NUMBER: _ClassVar[int]
    HOLDER_STATE_FIELD_NUMBER: _ClassVar[int]
    UNTIL_FIELD_NUMBER: _ClassVar[int]
    key: str
    holder: str
    holder_state: JobState
    until: _timestamp_pb2.Timestamp
    def __init__(self, key: _Optional[str] = ..., holder: _Optional[str] = ..., holder_state: _Optional[_Union[JobState, str]] = ..., until: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ...) -> None: ...

class ParentsWait(_message.Message):
    __slots__ = ("count", "first")
    COUNT_FIELD_NUMBER: _ClassVar[int]
    FIRST_FIELD_NUMBER: _ClassVar[int]
    count: int
    first: _containers.RepeatedCompositeFieldContainer[WaitedJob]
    def __init__(self, count: _Optional[int] = ..., first: _Optional[_Iterable[_Union[WaitedJob, _Mapping]]] = ...) -> None: ...

class EventMissing(_message.Message):
    __slots__ = ("wait", "until")
    WAIT_FIELD_NUMBER: _ClassVar[int]
    UNTIL_FIELD_NUMBER: _ClassVar[int]
    wait: EventWait
    until: _timestamp_pb2.Timestamp
    def __init__(self, wait: _Optional[_Union[EventWait, _Mapping]] = ..., until: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ...) -> None: ...

class StepsWait(_message.Message):
    __slots__ = ("remaining", "pending", "first", "recheck_at", "rechecks", "linger", "busy")
    REMAINING_FIELD_NUMBER: _ClassVar[int]
    PENDING_FIELD_NUMBER: _ClassVar[int]
    FIRST_FIELD_NUMBER: _ClassVar[int]
    RECHECK_AT_FIELD_NUMBER: _ClassVar[int]
    RECHECKS_FIELD_NUMBER: _ClassVar[int]
    LINGER_FIELD_NUMBER: _ClassVar[int]
    BUSY_FIELD_NUMBER: _ClassVar[int]
    remaining: int
    pending: int
    first: _containers.RepeatedCompositeFieldContainer[StepRecord]
    recheck_at: _timestamp_pb2.Timestamp
    rechecks: int
    linger: _duration_pb2.Duration
    busy: str
    def __init__(self, remaining: _Optional[int] = ..., pending: _Optional[int] = ..., first: _Optional[_Iterable[_Union[StepRecord, _Mapping]]] = ..., recheck_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., rechecks: _Optional[int] = ..., linger: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., busy: _Optional[str] = ...) -> None: ...

class WaitedJob(_message.Message):
    __slots__ = ("id", "state")
    ID_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    id: str
    state: JobState
    def __init__(self, id: _Optional[str] = ..., state: _Optional[_Union[JobState, str]] = ...) -> None: ...

class NoWorker(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class Paused(_message.Message):
    __slots__ = ("level", "name", "note")
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    NOTE_FIELD_NUMBER: _ClassVar[int]
    level: _limits_pb2.LimitLevel
    name: str
    note: str
    def __init__(self, level: _Optional[_Union[_limits_pb2.LimitLevel, str]] = ..., name: _Optional[str] = ..., note: _Optional[str] = ...) -> None: ...

class LimitWait(_message.Message):
    __slots__ = ("level", "name", "cause", "opens_at", "rule", "cost", "tokens", "running", "waiting", "parked", "holders")
    class Cause(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        CAUSE_UNSPECIFIED: _ClassVar[LimitWait.Cause]
        CAUSE_FULL: _ClassVar[LimitWait.Cause]
        CAUSE_RATE: _ClassVar[LimitWait.Cause]
        CAUSE_THROTTLED: _ClassVar[LimitWait.Cause]
        CAUSE_TOO_COSTLY: _ClassVar[LimitWait.Cause]
    CAUSE_UNSPECIFIED: LimitWait.Cause
    CAUSE_FULL: LimitWait.Cause
    CAUSE_RATE: LimitWait.Cause
    CAUSE_THROTTLED: LimitWait.Cause
    CAUSE_TOO_COSTLY: LimitWait.Cause
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    OPENS_AT_FIELD_NUMBER: _ClassVar[int]
    RULE_FIELD_NUMBER: _ClassVar[int]
    COST_FIELD_NUMBER: _ClassVar[int]
    TOKENS_FIELD_NUMBER: _ClassVar[int]
    RUNNING_FIELD_NUMBER: _ClassVar[int]
    WAITING_FIELD_NUMBER: _ClassVar[int]
    PARKED_FIELD_NUMBER: _ClassVar[int]
    HOLDERS_FIELD_NUMBER: _ClassVar[int]
    level: _limits_pb2.LimitLevel
    name: str
    cause: LimitWait.Cause
    opens_at: _timestamp_pb2.Timestamp
    rule: _limits_pb2.Limit
    cost: int
    tokens: int
    running: int
    waiting: int
    parked: bool
    holders: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, level: _Optional[_Union[_limits_pb2.LimitLevel, str]] = ..., name: _Optional[str] = ..., cause: _Optional[_Union[LimitWait.Cause, str]] = ..., opens_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., rule: _Optional[_Union[_limits_pb2.Limit, _Mapping]] = ..., cost: _Optional[int] = ..., tokens: _Optional[int] = ..., running: _Optional[int] = ..., waiting: _Optional[int] = ..., parked: bool = ..., holders: _Optional[_Iterable[str]] = ...) -> None: ...

class NoSlot(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class AttemptHolder(_message.Message):
    __slots__ = ("session_id", "worker", "node_id")
    SESSION_ID_FIELD_NUMBER: _ClassVar[int]
    WORKER_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    session_id: str
    worker: str
    node_id: int
    def __init__(self, session_id: _Optional[str] = ..., worker: _Optional[str] = ..., node_id: _Optional[int] = ...) -> None: ...

class LanePosition(_message.Message):
    __slots__ = ("before", "approximate", "available", "at_least")
    BEFORE_FIELD_NUMBER: _ClassVar[int]
    APPROXIMATE_FIELD_NUMBER: _ClassVar[int]
    AVAILABLE_FIELD_NUMBER: _ClassVar[int]
    AT_LEAST_FIELD_NUMBER: _ClassVar[int]
    before: int
    approximate: bool
    available: int
    at_least: bool
    def __init__(self, before: _Optional[int] = ..., approximate: bool = ..., available: _Optional[int] = ..., at_least: bool = ...) -> None: ...

class TenantShare(_message.Message):
    __slots__ = ("weight", "tenants", "weights", "before", "queue_weight", "queue_weights", "before_by_guarantee", "guaranteed_slots", "running_slots")
    WEIGHT_FIELD_NUMBER: _ClassVar[int]
    TENANTS_FIELD_NUMBER: _ClassVar[int]
    WEIGHTS_FIELD_NUMBER: _ClassVar[int]
    BEFORE_FIELD_NUMBER: _ClassVar[int]
    QUEUE_WEIGHT_FIELD_NUMBER: _ClassVar[int]
    QUEUE_WEIGHTS_FIELD_NUMBER: _ClassVar[int]
    BEFORE_BY_GUARANTEE_FIELD_NUMBER: _ClassVar[int]
    GUARANTEED_SLOTS_FIELD_NUMBER: _ClassVar[int]
    RUNNING_SLOTS_FIELD_NUMBER: _ClassVar[int]
    weight: int
    tenants: int
    weights: int
    before: int
    queue_weight: int
    queue_weights: int
    before_by_guarantee: int
    guaranteed_slots: int
    running_slots: int
    def __init__(self, weight: _Optional[int] = ..., tenants: _Optional[int] = ..., weights: _Optional[int] = ..., before: _Optional[int] = ..., queue_weight: _Optional[int] = ..., queue_weights: _Optional[int] = ..., before_by_guarantee: _Optional[int] = ..., guaranteed_slots: _Optional[int] = ..., running_slots: _Optional[int] = ...) -> None: ...

class WorkerMatch(_message.Message):
    __slots__ = ("open", "tenant", "queue", "kind", "version", "accept", "quiet", "running", "free", "labels", "most_free", "other_build")
    OPEN_FIELD_NUMBER: _ClassVar[int]
    TENANT_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    ACCEPT_FIELD_NUMBER: _ClassVar[int]
    QUIET_FIELD_NUMBER: _ClassVar[int]
    RUNNING_FIELD_NUMBER: _ClassVar[int]
    FREE_FIELD_NUMBER: _ClassVar[int]
    LABELS_FIELD_NUMBER: _ClassVar[int]
    MOST_FREE_FIELD_NUMBER: _ClassVar[int]
    OTHER_BUILD_FIELD_NUMBER: _ClassVar[int]
    open: int
    tenant: int
    queue: int
    kind: int
    version: int
    accept: int
    quiet: int
    running: int
    free: int
    labels: int
    most_free: int
    other_build: int
    def __init__(self, open: _Optional[int] = ..., tenant: _Optional[int] = ..., queue: _Optional[int] = ..., kind: _Optional[int] = ..., version: _Optional[int] = ..., accept: _Optional[int] = ..., quiet: _Optional[int] = ..., running: _Optional[int] = ..., free: _Optional[int] = ..., labels: _Optional[int] = ..., most_free: _Optional[int] = ..., other_build: _Optional[int] = ...) -> None: ...

class ListUnroutableRequest(_message.Message):
    __slots__ = ("consistency",)
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    consistency: Consistency
    def __init__(self, consistency: _Optional[_Union[Consistency, str]] = ...) -> None: ...

class ListUnroutableResponse(_message.Message):
    __slots__ = ("groups", "more", "freshness")
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    FRESHNESS_FIELD_NUMBER: _ClassVar[int]
    groups: _containers.RepeatedCompositeFieldContainer[UnroutableJobs]
    more: bool
    freshness: Freshness
    def __init__(self, groups: _Optional[_Iterable[_Union[UnroutableJobs, _Mapping]]] = ..., more: bool = ..., freshness: _Optional[_Union[Freshness, _Mapping]] = ...) -> None: ...

class UnroutableJobs(_message.Message):
    __slots__ = ("queue", "kind", "schema_version", "required_labels", "jobs", "oldest_wait", "workers", "slots", "routing")
    class RequiredLabelsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_VERSION_FIELD_NUMBER: _ClassVar[int]
    REQUIRED_LABELS_FIELD_NUMBER: _ClassVar[int]
    JOBS_FIELD_NUMBER: _ClassVar[int]
    OLDEST_WAIT_FIELD_NUMBER: _ClassVar[int]
    WORKERS_FIELD_NUMBER: _ClassVar[int]
    SLOTS_FIELD_NUMBER: _ClassVar[int]
    ROUTING_FIELD_NUMBER: _ClassVar[int]
    queue: str
    kind: str
    schema_version: int
    required_labels: _containers.ScalarMap[str, str]
    jobs: int
    oldest_wait: _duration_pb2.Duration
    workers: WorkerMatch
    slots: int
    routing: RoutingProblem
    def __init__(self, queue: _Optional[str] = ..., kind: _Optional[str] = ..., schema_version: _Optional[int] = ..., required_labels: _Optional[_Mapping[str, str]] = ..., jobs: _Optional[int] = ..., oldest_wait: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., workers: _Optional[_Union[WorkerMatch, _Mapping]] = ..., slots: _Optional[int] = ..., routing: _Optional[_Union[RoutingProblem, _Mapping]] = ...) -> None: ...

class ListJobsRequest(_message.Message):
    __slots__ = ("queue", "kind", "states", "page_size", "page_token", "consistency", "ended_from", "ended_before", "tag", "correlation_id", "group", "not_redriven", "suspected_stuck", "batch", "parent", "origin", "include_data", "unread_signals")
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    STATES_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    ENDED_FROM_FIELD_NUMBER: _ClassVar[int]
    ENDED_BEFORE_FIELD_NUMBER: _ClassVar[int]
    TAG_FIELD_NUMBER: _ClassVar[int]
    CORRELATION_ID_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    NOT_REDRIVEN_FIELD_NUMBER: _ClassVar[int]
    SUSPECTED_STUCK_FIELD_NUMBER: _ClassVar[int]
    BATCH_FIELD_NUMBER: _ClassVar[int]
    PARENT_FIELD_NUMBER: _ClassVar[int]
    ORIGIN_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_DATA_FIELD_NUMBER: _ClassVar[int]
    UNREAD_SIGNALS_FIELD_NUMBER: _ClassVar[int]
    queue: str
    kind: str
    states: _containers.RepeatedScalarFieldContainer[JobState]
    page_size: int
    page_token: str
    consistency: Consistency
    ended_from: _timestamp_pb2.Timestamp
    ended_before: _timestamp_pb2.Timestamp
    tag: str
    correlation_id: str
    group: str
    not_redriven: bool
    suspected_stuck: bool
    batch: str
    parent: str
    origin: JobOrigin
    include_data: bool
    unread_signals: bool
    def __init__(self, queue: _Optional[str] = ..., kind: _Optional[str] = ..., states: _Optional[_Iterable[_Union[JobState, str]]] = ..., page_size: _Optional[int] = ..., page_token: _Optional[str] = ..., consistency: _Optional[_Union[Consistency, str]] = ..., ended_from: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., ended_before: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., tag: _Optional[str] = ..., correlation_id: _Optional[str] = ..., group: _Optional[str] = ..., not_redriven: bool = ..., suspected_stuck: bool = ..., batch: _Optional[str] = ..., parent: _Optional[str] = ..., origin: _Optional[_Union[JobOrigin, str]] = ..., include_data: bool = ..., unread_signals: bool = ...) -> None: ...

class ListJobsResponse(_message.Message):
    __slots__ = ("jobs", "next_page_token", "freshness", "data_included")
    JOBS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    FRESHNESS_FIELD_NUMBER: _ClassVar[int]
    DATA_INCLUDED_FIELD_NUMBER: _ClassVar[int]
    jobs: _containers.RepeatedCompositeFieldContainer[Job]
    next_page_token: str
    freshness: Freshness
    data_included: _containers.RepeatedScalarFieldContainer[bool]
    def __init__(self, jobs: _Optional[_Iterable[_Union[Job, _Mapping]]] = ..., next_page_token: _Optional[str] = ..., freshness: _Optional[_Union[Freshness, _Mapping]] = ..., data_included: _Optional[_Iterable[bool]] = ...) -> None: ...

class SetPriorityRequest(_message.Message):
    __slots__ = ("ids", "filter", "priority", "page_token")
    IDS_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    PRIORITY_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    ids: _containers.RepeatedScalarFieldContainer[str]
    filter: JobFilter
    priority: Priority
    page_token: str
    def __init__(self, ids: _Optional[_Iterable[str]] = ..., filter: _Optional[_Union[JobFilter, _Mapping]] = ..., priority: _Optional[_Union[Priority, str]] = ..., page_token: _Optional[str] = ...) -> None: ...

class JobFilter(_message.Message):
    __slots__ = ("queue", "kind", "states", "tag", "correlation_id", "batch", "parent", "origin")
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    STATES_FIELD_NUMBER: _ClassVar[int]
    TAG_FIELD_NUMBER: _ClassVar[int]
    CORRELATION_ID_FIELD_NUMBER: _ClassVar[int]
    BATCH_FIELD_NUMBER: _ClassVar[int]
    PARENT_FIELD_NUMBER: _ClassVar[int]
    ORIGIN_FIELD_NUMBER: _ClassVar[int]
    queue: str
    kind: str
    states: _containers.RepeatedScalarFieldContainer[JobState]
    tag: str
    correlation_id: str
    batch: str
    parent: str
    origin: JobOrigin
    def __init__(self, queue: _Optional[str] = ..., kind: _Optional[str] = ..., states: _Optional[_Iterable[_Union[JobState, str]]] = ..., tag: _Optional[str] = ..., correlation_id: _Optional[str] = ..., batch: _Optional[str] = ..., parent: _Optional[str] = ..., origin: _Optional[_Union[JobOrigin, str]] = ...) -> None: ...

class SetPriorityResponse(_message.Message):
    __slots__ = ("changed", "not_live", "next_page_token")
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    NOT_LIVE_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    changed: int
    not_live: _containers.RepeatedScalarFieldContainer[str]
    next_page_token: str
    def __init__(self, changed: _Optional[int] = ..., not_live: _Optional[_Iterable[str]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class CancelJobRequest(_message.Message):
    __slots__ = ("id", "grace")
    ID_FIELD_NUMBER: _ClassVar[int]
    GRACE_FIELD_NUMBER: _ClassVar[int]
    id: str
    grace: _duration_pb2.Duration
    def __init__(self, id: _Optional[str] = ..., grace: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ...) -> None: ...

class CancelJobResponse(_message.Message):
    __slots__ = ("state",)
    STATE_FIELD_NUMBER: _ClassVar[int]
    state: JobState
    def __init__(self, state: _Optional[_Union[JobState, str]] = ...) -> None: ...

class CancelJobsRequest(_message.Message):
    __slots__ = ("ids", "filter", "grace", "dry_run", "page_token")
    IDS_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    GRACE_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    ids: _containers.RepeatedScalarFieldContainer[str]
    filter: JobFilter
    grace: _duration_pb2.Duration
    dry_run: bool
    page_token: str
    def __init__(self, ids: _Optional[_Iterable[str]] = ..., filter: _Optional[_Union[JobFilter, _Mapping]] = ..., grace: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., dry_run: bool = ..., page_token: _Optional[str] = ...) -> None: ...

class CancelJobsResponse(_message.Message):
    __slots__ = ("cancelled", "running", "states", "next_page_token", "started_at")
    CANCELLED_FIELD_NUMBER: _ClassVar[int]
    RUNNING_FIELD_NUMBER: _ClassVar[int]
    STATES_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    STARTED_AT_FIELD_NUMBER: _ClassVar[int]
    cancelled: int
    running: int
    states: _containers.RepeatedScalarFieldContainer[JobState]
    next_page_token: str
    started_at: _timestamp_pb2.Timestamp
    def __init__(self, cancelled: _Optional[int] = ..., running: _Optional[int] = ..., states: _Optional[_Iterable[_Union[JobState, str]]] = ..., next_page_token: _Optional[str] = ..., started_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ...) -> None: ...

class SetCancelGraceRequest(_message.Message):
    __slots__ = ("level", "name", "grace")
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    GRACE_FIELD_NUMBER: _ClassVar[int]
    level: _limits_pb2.LimitLevel
    name: str
    grace: _duration_pb2.Duration
    def __init__(self, level: _Optional[_Union[_limits_pb2.LimitLevel, str]] = ..., name: _Optional[str] = ..., grace: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ...) -> None: ...

class SetCancelGraceResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListCancelGracesRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListCancelGracesResponse(_message.Message):
    __slots__ = ("graces",)
    GRACES_FIELD_NUMBER: _ClassVar[int]
    graces: _containers.RepeatedCompositeFieldContainer[CancelGrace]
    def __init__(self, graces: _Optional[_Iterable[_Union[CancelGrace, _Mapping]]] = ...) -> None: ...

class CancelGrace(_message.Message):
    __slots__ = ("level", "name", "grace")
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    GRACE_FIELD_NUMBER: _ClassVar[int]
    level: _limits_pb2.LimitLevel
    name: str
    grace: _duration_pb2.Duration
    def __init__(self, level: _Optional[_Union[_limits_pb2.LimitLevel, str]] = ..., name: _Optional[str] = ..., grace: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ...) -> None: ...

class RedriveJobRequest(_message.Message):
    __slots__ = ("id", "new_id", "from_step", "keep_steps")
    ID_FIELD_NUMBER: _ClassVar[int]
    NEW_ID_FIELD_NUMBER: _ClassVar[int]
    FROM_STEP_FIELD_NUMBER: _ClassVar[int]
    KEEP_STEPS_FIELD_NUMBER: _ClassVar[int]
    id: str
    new_id: str
    from_step: str
    keep_steps: bool
    def __init__(self, id: _Optional[str] = ..., new_id: _Optional[str] = ..., from_step: _Optional[str] = ..., keep_steps: bool = ...) -> None: ...

class RedriveJobResponse(_message.Message):
    __slots__ = ("job", "warnings")
    JOB_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    job: Enqueued
    warnings: _containers.RepeatedCompositeFieldContainer[RedriveWarning]
    def __init__(self, job: _Optional[_Union[Enqueued, _Mapping]] = ..., warnings: _Optional[_Iterable[_Union[RedriveWarning, _Mapping]]] = ...) -> None: ...

class RedriveWarning(_message.Message):
    __slots__ = ("reason", "jobs", "job_id", "message")
    REASON_FIELD_NUMBER: _ClassVar[int]
    JOBS_FIELD_NUMBER: _ClassVar[int]
    JOB_ID_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    reason: str
    jobs: int
    job_id: str
    message: str
    def __init__(self, reason: _Optional[str] = ..., jobs: _Optional[int] = ..., job_id: _Optional[str] = ..., message: _Optional[str] = ...) -> None: ...

class SignalJobRequest(_message.Message):
    __slots__ = ("id", "name", "payload", "signal_id")
    ID_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    PAYLOAD_FIELD_NUMBER: _ClassVar[int]
    SIGNAL_ID_FIELD_NUMBER: _ClassVar[int]
    id: str
    name: str
    payload: Payload
    signal_id: str
    def __init__(self, id: _Optional[str] = ..., name: _Optional[str] = ..., payload: _Optional[_Union[Payload, _Mapping]] = ..., signal_id: _Optional[str] = ...) -> None: ...

class SignalJobResponse(_message.Message):
    __slots__ = ("job_id", "signal_number", "existed")
    JOB_ID_FIELD_NUMBER: _ClassVar[int]
    SIGNAL_NUMBER_FIELD_NUMBER: _ClassVar[int]
    EXISTED_FIELD_NUMBER: _ClassVar[int]
    job_id: str
    signal_number: int
    existed: bool
    def __init__(self, job_id: _Optional[str] = ..., signal_number: _Optional[int] = ..., existed: bool = ...) -> None: ...

class SignalWithStartRequest(_message.Message):
    __slots__ = ("job", "name", "payload", "signal_id")
    JOB_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    PAYLOAD_FIELD_NUMBER: _ClassVar[int]
    SIGNAL_ID_FIELD_NUMBER: _ClassVar[int]
    job: JobSpec
    name: str
    payload: Payload
    signal_id: str
    def __init__(self, job: _Optional[_Union[JobSpec, _Mapping]] = ..., name: _Optional[str] = ..., payload: _Optional[_Union[Payload, _Mapping]] = ..., signal_id: _Optional[str] = ...) -> None: ...

class SignalWithStartResponse(_message.Message):
    __slots__ = ("job_id", "started", "existed")
    JOB_ID_FIELD_NUMBER: _ClassVar[int]
    STARTED_FIELD_NUMBER: _ClassVar[int]
    EXISTED_FIELD_NUMBER: _ClassVar[int]
    job_id: str
    started: bool
    existed: bool
    def __init__(self, job_id: _Optional[str] = ..., started: bool = ..., existed: bool = ...) -> None: ...

class WaitJobRequest(_message.Message):
    __slots__ = ("id",)
    ID_FIELD_NUMBER: _ClassVar[int]
    id: str
    def __init__(self, id: _Optional[str] = ...) -> None: ...

class WaitJobResponse(_message.Message):
    __slots__ = ("job",)
    JOB_FIELD_NUMBER: _ClassVar[int]
    job: Job
    def __init__(self, job: _Optional[_Union[Job, _Mapping]] = ...) -> None: ...

class WatchJobRequest(_message.Message):
    __slots__ = ("id",)
    ID_FIELD_NUMBER: _ClassVar[int]
    id: str
    def __init__(self, id: _Optional[str] = ...) -> None: ...

class WatchJobResponse(_message.Message):
    __slots__ = ("job",)
    JOB_FIELD_NUMBER: _ClassVar[int]
    job: Job
    def __init__(self, job: _Optional[_Union[Job, _Mapping]] = ...) -> None: ...

class RunJobsNowRequest(_message.Message):
    __slots__ = ("ids", "filter", "dry_run", "page_token")
    IDS_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    ids: _containers.RepeatedScalarFieldContainer[str]
    filter: JobFilter
    dry_run: bool
    page_token: str
    def __init__(self, ids: _Optional[_Iterable[str]] = ..., filter: _Optional[_Union[JobFilter, _Mapping]] = ..., dry_run: bool = ..., page_token: _Optional[str] = ...) -> None: ...

class RunJobsNowResponse(_message.Message):
    __slots__ = ("changed", "refused", "next_page_token")
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    REFUSED_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    changed: int
    refused: _containers.RepeatedCompositeFieldContainer[RefusedJob]
    next_page_token: str
    def __init__(self, changed: _Optional[int] = ..., refused: _Optional[_Iterable[_Union[RefusedJob, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class RefusedJob(_message.Message):
    __slots__ = ("id", "error")
    ID_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    id: str
    error: ItemError
    def __init__(self, id: _Optional[str] = ..., error: _Optional[_Union[ItemError, _Mapping]] = ...) -> None: ...

class DeleteJobsRequest(_message.Message):
    __slots__ = ("ids",)
    IDS_FIELD_NUMBER: _ClassVar[int]
    ids: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, ids: _Optional[_Iterable[str]] = ...) -> None: ...

class DeleteJobsResponse(_message.Message):
    __slots__ = ("deleted", "refused")
    DELETED_FIELD_NUMBER: _ClassVar[int]
    REFUSED_FIELD_NUMBER: _ClassVar[int]
    deleted: int
    refused: _containers.RepeatedCompositeFieldContainer[RefusedJob]
    def __init__(self, deleted: _Optional[int] = ..., refused: _Optional[_Iterable[_Union[RefusedJob, _Mapping]]] = ...) -> None: ...

class WatchJobsRequest(_message.Message):
    __slots__ = ("filter",)
    FILTER_FIELD_NUMBER: _ClassVar[int]
    filter: JobFilter
    def __init__(self, filter: _Optional[_Union[JobFilter, _Mapping]] = ...) -> None: ...

class WatchJobsResponse(_message.Message):
    __slots__ = ("job", "missed")
    JOB_FIELD_NUMBER: _ClassVar[int]
    MISSED_FIELD_NUMBER: _ClassVar[int]
    job: Job
    missed: bool
    def __init__(self, job: _Optional[_Union[Job, _Mapping]] = ..., missed: bool = ...) -> None: ...
