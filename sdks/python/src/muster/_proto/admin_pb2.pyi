from google.protobuf import duration_pb2 as _duration_pb2
from google.protobuf import timestamp_pb2 as _timestamp_pb2
from muster._proto import audit_pb2 as _audit_pb2
from muster._proto import history_pb2 as _history_pb2
from muster._proto import jobs_pb2 as _jobs_pb2
from muster._proto import limits_pb2 as _limits_pb2
from muster._proto import rights_pb2 as _rights_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class PriorityOrder(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    PRIORITY_ORDER_UNSPECIFIED: _ClassVar[PriorityOrder]
    PRIORITY_ORDER_AGING: _ClassVar[PriorityOrder]
    PRIORITY_ORDER_STRICT: _ClassVar[PriorityOrder]
    PRIORITY_ORDER_FIFO: _ClassVar[PriorityOrder]

class TenantOrder(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    TENANT_ORDER_UNSPECIFIED: _ClassVar[TenantOrder]
    TENANT_ORDER_BUSIEST: _ClassVar[TenantOrder]
    TENANT_ORDER_TROUBLED: _ClassVar[TenantOrder]
    TENANT_ORDER_MEMORY: _ClassVar[TenantOrder]
PRIORITY_ORDER_UNSPECIFIED: PriorityOrder
PRIORITY_ORDER_AGING: PriorityOrder
PRIORITY_ORDER_STRICT: PriorityOrder
PRIORITY_ORDER_FIFO: PriorityOrder
TENANT_ORDER_UNSPECIFIED: TenantOrder
TENANT_ORDER_BUSIEST: TenantOrder
TENANT_ORDER_TROUBLED: TenantOrder
TENANT_ORDER_MEMORY: TenantOrder

class ListQueuesRequest(_message.Message):
    __slots__ = ("consistency",)
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    consistency: _jobs_pb2.Consistency
    def __init__(self, consistency: _Optional[_Union[_jobs_pb2.Consistency, str]] = ...) -> None: ...

class ListQueuesResponse(_message.Message):
    __slots__ = ("queues", "freshness")
    QUEUES_FIELD_NUMBER: _ClassVar[int]
    FRESHNESS_FIELD_NUMBER: _ClassVar[int]
    queues: _containers.RepeatedCompositeFieldContainer[Queue]
    freshness: _jobs_pb2.Freshness
    def __init__(self, queues: _Optional[_Iterable[_Union[Queue, _Mapping]]] = ..., freshness: _Optional[_Union[_jobs_pb2.Freshness, _Mapping]] = ...) -> None: ...

class Queue(_message.Message):
    __slots__ = ("name", "paused", "note", "scheduled", "available", "running", "retrying", "oldest_wait", "unroutable", "blocked", "weight", "defaults")
    NAME_FIELD_NUMBER: _ClassVar[int]
    PAUSED_FIELD_NUMBER: _ClassVar[int]
    NOTE_FIELD_NUMBER: _ClassVar[int]
    SCHEDULED_FIELD_NUMBER: _ClassVar[int]
    AVAILABLE_FIELD_NUMBER: _ClassVar[int]
    RUNNING_FIELD_NUMBER: _ClassVar[int]
    RETRYING_FIELD_NUMBER: _ClassVar[int]
    OLDEST_WAIT_FIELD_NUMBER: _ClassVar[int]
    UNROUTABLE_FIELD_NUMBER: _ClassVar[int]
    BLOCKED_FIELD_NUMBER: _ClassVar[int]
    WEIGHT_FIELD_NUMBER: _ClassVar[int]
    DEFAULTS_FIELD_NUMBER: _ClassVar[int]
    name: str
    paused: bool
    note: str
    scheduled: int
    available: int
    running: int
    retrying: int
    oldest_wait: _duration_pb2.Duration
    unroutable: int
    blocked: int
    weight: int
    defaults: JobDefaults
    def __init__(self, name: _Optional[str] = ..., paused: bool = ..., note: _Optional[str] = ..., scheduled: _Optional[int] = ..., available: _Optional[int] = ..., running: _Optional[int] = ..., retrying: _Optional[int] = ..., oldest_wait: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., unroutable: _Optional[int] = ..., blocked: _Optional[int] = ..., weight: _Optional[int] = ..., defaults: _Optional[_Union[JobDefaults, _Mapping]] = ...) -> None: ...

class PauseQueueRequest(_message.Message):
    __slots__ = ("queue", "note")
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    NOTE_FIELD_NUMBER: _ClassVar[int]
    queue: str
    note: str
    def __init__(self, queue: _Optional[str] = ..., note: _Optional[str] = ...) -> None: ...

class PauseQueueResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ResumeQueueRequest(_message.Message):
    __slots__ = ("queue",)
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    queue: str
    def __init__(self, queue: _Optional[str] = ...) -> None: ...

class ResumeQueueResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class SetQueueWeightRequest(_message.Message):
    __slots__ = ("queue", "weight")
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    WEIGHT_FIELD_NUMBER: _ClassVar[int]
    queue: str
    weight: int
    def __init__(self, queue: _Optional[str] = ..., weight: _Optional[int] = ...) -> None: ...

class SetQueueWeightResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListKindsRequest(_message.Message):
    __slots__ = ("page_size", "after", "consistency")
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    page_size: int
    after: str
    consistency: _jobs_pb2.Consistency
    def __init__(self, page_size: _Optional[int] = ..., after: _Optional[str] = ..., consistency: _Optional[_Union[_jobs_pb2.Consistency, str]] = ...) -> None: ...

class ListKindsResponse(_message.Message):
    __slots__ = ("kinds", "more", "freshness")
    KINDS_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    FRESHNESS_FIELD_NUMBER: _ClassVar[int]
    kinds: _containers.RepeatedCompositeFieldContainer[Kind]
    more: bool
    freshness: _jobs_pb2.Freshness
    def __init__(self, kinds: _Optional[_Iterable[_Union[Kind, _Mapping]]] = ..., more: bool = ..., freshness: _Optional[_Union[_jobs_pb2.Freshness, _Mapping]] = ...) -> None: ...

class Kind(_message.Message):
    __slots__ = ("name", "paused", "note", "available", "running", "mean_run", "workers", "defaults")
    NAME_FIELD_NUMBER: _ClassVar[int]
    PAUSED_FIELD_NUMBER: _ClassVar[int]
    NOTE_FIELD_NUMBER: _ClassVar[int]
    AVAILABLE_FIELD_NUMBER: _ClassVar[int]
    RUNNING_FIELD_NUMBER: _ClassVar[int]
    MEAN_RUN_FIELD_NUMBER: _ClassVar[int]
    WORKERS_FIELD_NUMBER: _ClassVar[int]
    DEFAULTS_FIELD_NUMBER: _ClassVar[int]
    name: str
    paused: bool
    note: str
    available: int
    running: int
    mean_run: _duration_pb2.Duration
    workers: int
    defaults: JobDefaults
    def __init__(self, name: _Optional[str] = ..., paused: bool = ..., note: _Optional[str] = ..., available: _Optional[int] = ..., running: _Optional[int] = ..., mean_run: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., workers: _Optional[int] = ..., defaults: _Optional[_Union[JobDefaults, _Mapping]] = ...) -> None: ...

class PauseKindRequest(_message.Message):
    __slots__ = ("kind", "note")
    KIND_FIELD_NUMBER: _ClassVar[int]
    NOTE_FIELD_NUMBER: _ClassVar[int]
    kind: str
    note: str
    def __init__(self, kind: _Optional[str] = ..., note: _Optional[str] = ...) -> None: ...

class PauseKindResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ResumeKindRequest(_message.Message):
    __slots__ = ("kind",)
    KIND_FIELD_NUMBER: _ClassVar[int]
    kind: str
    def __init__(self, kind: _Optional[str] = ...) -> None: ...

class ResumeKindResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class JobDefaults(_message.Message):
    __slots__ = ("max_attempts", "max_crashes", "backoff", "attempt_timeout", "expires_in", "priority", "slots", "required_labels", "preferred_labels", "unique_until", "unique_hold_for", "on_conflict", "heartbeat_timeout", "deadline", "retain_steps", "fail_on_timeout")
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
    MAX_ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    MAX_CRASHES_FIELD_NUMBER: _ClassVar[int]
    BACKOFF_FIELD_NUMBER: _ClassVar[int]
    ATTEMPT_TIMEOUT_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_IN_FIELD_NUMBER: _ClassVar[int]
    PRIORITY_FIELD_NUMBER: _ClassVar[int]
    SLOTS_FIELD_NUMBER: _ClassVar[int]
    REQUIRED_LABELS_FIELD_NUMBER: _ClassVar[int]
    PREFERRED_LABELS_FIELD_NUMBER: _ClassVar[int]
    UNIQUE_UNTIL_FIELD_NUMBER: _ClassVar[int]
    UNIQUE_HOLD_FOR_FIELD_NUMBER: _ClassVar[int]
    ON_CONFLICT_FIELD_NUMBER: _ClassVar[int]
    HEARTBEAT_TIMEOUT_FIELD_NUMBER: _ClassVar[int]
    DEADLINE_FIELD_NUMBER: _ClassVar[int]
    RETAIN_STEPS_FIELD_NUMBER: _ClassVar[int]
    FAIL_ON_TIMEOUT_FIELD_NUMBER: _ClassVar[int]
    max_attempts: int
    max_crashes: int
    backoff: _jobs_pb2.Backoff
    attempt_timeout: _duration_pb2.Duration
    expires_in: _duration_pb2.Duration
    priority: _jobs_pb2.Priority
    slots: int
    required_labels: _containers.ScalarMap[str, str]
    preferred_labels: _containers.ScalarMap[str, str]
    unique_until: _jobs_pb2.UniqueUntil
    unique_hold_for: _duration_pb2.Duration
    on_conflict: _jobs_pb2.OnConflict
    heartbeat_timeout: _duration_pb2.Duration
    deadline: _duration_pb2.Duration
    retain_steps: bool
    fail_on_timeout: bool
    def __init__(self, max_attempts: _Optional[int] = ..., max_crashes: _Optional[int] = ..., backoff: _Optional[_Union[_jobs_pb2.Backoff, _Mapping]] = ..., attempt_timeout: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., expires_in: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., priority: _Optional[_Union[_jobs_pb2.Priority, str]] = ..., slots: _Optional[int] = ..., required_labels: _Optional[_Mapping[str, str]] = ..., preferred_labels: _Optional[_Mapping[str, str]] = ..., unique_until: _Optional[_Union[_jobs_pb2.UniqueUntil, str]] = ..., unique_hold_for: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., on_conflict: _Optional[_Union[_jobs_pb2.OnConflict, str]] = ..., heartbeat_timeout: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., deadline: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., retain_steps: bool = ..., fail_on_timeout: bool = ...) -> None: ...

class GetQueueRequest(_message.Message):
    __slots__ = ("queue",)
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    queue: str
    def __init__(self, queue: _Optional[str] = ...) -> None: ...

class GetQueueResponse(_message.Message):
    __slots__ = ("queue",)
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    queue: Queue
    def __init__(self, queue: _Optional[_Union[Queue, _Mapping]] = ...) -> None: ...

class SetQueueDefaultsRequest(_message.Message):
    __slots__ = ("queue", "set", "clear")
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    SET_FIELD_NUMBER: _ClassVar[int]
    CLEAR_FIELD_NUMBER: _ClassVar[int]
    queue: str
    set: JobDefaults
    clear: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, queue: _Optional[str] = ..., set: _Optional[_Union[JobDefaults, _Mapping]] = ..., clear: _Optional[_Iterable[str]] = ...) -> None: ...

class SetQueueDefaultsResponse(_message.Message):
    __slots__ = ("defaults",)
    DEFAULTS_FIELD_NUMBER: _ClassVar[int]
    defaults: JobDefaults
    def __init__(self, defaults: _Optional[_Union[JobDefaults, _Mapping]] = ...) -> None: ...

class GetKindRequest(_message.Message):
    __slots__ = ("kind",)
    KIND_FIELD_NUMBER: _ClassVar[int]
    kind: str
    def __init__(self, kind: _Optional[str] = ...) -> None: ...

class GetKindResponse(_message.Message):
    __slots__ = ("kind",)
    KIND_FIELD_NUMBER: _ClassVar[int]
    kind: Kind
    def __init__(self, kind: _Optional[_Union[Kind, _Mapping]] = ...) -> None: ...

class SetKindDefaultsRequest(_message.Message):
    __slots__ = ("kind", "set", "clear")
    KIND_FIELD_NUMBER: _ClassVar[int]
    SET_FIELD_NUMBER: _ClassVar[int]
    CLEAR_FIELD_NUMBER: _ClassVar[int]
    kind: str
    set: JobDefaults
    clear: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, kind: _Optional[str] = ..., set: _Optional[_Union[JobDefaults, _Mapping]] = ..., clear: _Optional[_Iterable[str]] = ...) -> None: ...

class SetKindDefaultsResponse(_message.Message):
    __slots__ = ("defaults",)
    DEFAULTS_FIELD_NUMBER: _ClassVar[int]
    defaults: JobDefaults
    def __init__(self, defaults: _Optional[_Union[JobDefaults, _Mapping]] = ...) -> None: ...

class ListHeldOrdersRequest(_message.Message):
    __slots__ = ("queue", "page_size", "after")
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    queue: str
    page_size: int
    after: str
    def __init__(self, queue: _Optional[str] = ..., page_size: _Optional[int] = ..., after: _Optional[str] = ...) -> None: ...

class ListHeldOrdersResponse(_message.Message):
    __slots__ = ("orders", "more")
    ORDERS_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    orders: _containers.RepeatedCompositeFieldContainer[HeldOrder]
    more: bool
    def __init__(self, orders: _Optional[_Iterable[_Union[HeldOrder, _Mapping]]] = ..., more: bool = ...) -> None: ...

class HeldOrder(_message.Message):
    __slots__ = ("ordering_key", "held_by", "next", "waiting")
    ORDERING_KEY_FIELD_NUMBER: _ClassVar[int]
    HELD_BY_FIELD_NUMBER: _ClassVar[int]
    NEXT_FIELD_NUMBER: _ClassVar[int]
    WAITING_FIELD_NUMBER: _ClassVar[int]
    ordering_key: str
    held_by: str
    next: str
    waiting: int
    def __init__(self, ordering_key: _Optional[str] = ..., held_by: _Optional[str] = ..., next: _Optional[str] = ..., waiting: _Optional[int] = ...) -> None: ...

class ReleaseOrderRequest(_message.Message):
    __slots__ = ("queue", "ordering_key")
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    ORDERING_KEY_FIELD_NUMBER: _ClassVar[int]
    queue: str
    ordering_key: str
    def __init__(self, queue: _Optional[str] = ..., ordering_key: _Optional[str] = ...) -> None: ...

class ReleaseOrderResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class Tenant(_message.Message):
    __slots__ = ("name", "weight", "totals", "scheduled", "available", "running", "retrying", "payload_bytes_max", "blocked", "quota", "bytes", "enqueue_tokens", "concurrency", "priority_order", "aging", "guaranteed_slots", "running_slots", "retention", "suspended", "backlog_bytes", "load")
    NAME_FIELD_NUMBER: _ClassVar[int]
    WEIGHT_FIELD_NUMBER: _ClassVar[int]
    TOTALS_FIELD_NUMBER: _ClassVar[int]
    SCHEDULED_FIELD_NUMBER: _ClassVar[int]
    AVAILABLE_FIELD_NUMBER: _ClassVar[int]
    RUNNING_FIELD_NUMBER: _ClassVar[int]
    RETRYING_FIELD_NUMBER: _ClassVar[int]
    PAYLOAD_BYTES_MAX_FIELD_NUMBER: _ClassVar[int]
    BLOCKED_FIELD_NUMBER: _ClassVar[int]
    QUOTA_FIELD_NUMBER: _ClassVar[int]
    BYTES_FIELD_NUMBER: _ClassVar[int]
    ENQUEUE_TOKENS_FIELD_NUMBER: _ClassVar[int]
    CONCURRENCY_FIELD_NUMBER: _ClassVar[int]
    PRIORITY_ORDER_FIELD_NUMBER: _ClassVar[int]
    AGING_FIELD_NUMBER: _ClassVar[int]
    GUARANTEED_SLOTS_FIELD_NUMBER: _ClassVar[int]
    RUNNING_SLOTS_FIELD_NUMBER: _ClassVar[int]
    RETENTION_FIELD_NUMBER: _ClassVar[int]
    SUSPENDED_FIELD_NUMBER: _ClassVar[int]
    BACKLOG_BYTES_FIELD_NUMBER: _ClassVar[int]
    LOAD_FIELD_NUMBER: _ClassVar[int]
    name: str
    weight: int
    totals: TenantTotals
    scheduled: int
    available: int
    running: int
    retrying: int
    payload_bytes_max: int
    blocked: int
    quota: Quota
    bytes: int
    enqueue_tokens: int
    concurrency: int
    priority_order: PriorityOrder
    aging: _duration_pb2.Duration
    guaranteed_slots: int
    running_slots: int
    retention: _history_pb2.Retention
    suspended: str
    backlog_bytes: int
    load: TenantLoad
    def __init__(self, name: _Optional[str] = ..., weight: _Optional[int] = ..., totals: _Optional[_Union[TenantTotals, _Mapping]] = ..., scheduled: _Optional[int] = ..., available: _Optional[int] = ..., running: _Optional[int] = ..., retrying: _Optional[int] = ..., payload_bytes_max: _Optional[int] = ..., blocked: _Optional[int] = ..., quota: _Optional[_Union[Quota, _Mapping]] = ..., bytes: _Optional[int] = ..., enqueue_tokens: _Optional[int] = ..., concurrency: _Optional[int] = ..., priority_order: _Optional[_Union[PriorityOrder, str]] = ..., aging: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., guaranteed_slots: _Optional[int] = ..., running_slots: _Optional[int] = ..., retention: _Optional[_Union[_history_pb2.Retention, _Mapping]] = ..., suspended: _Optional[str] = ..., backlog_bytes: _Optional[int] = ..., load: _Optional[_Union[TenantLoad, _Mapping]] = ...) -> None: ...

class TenantLoad(_message.Message):
    __slots__ = ("memory_bytes", "memory_by_cause", "paced_jobs", "held_ordering_keys")
    MEMORY_BYTES_FIELD_NUMBER: _ClassVar[int]
    MEMORY_BY_CAUSE_FIELD_NUMBER: _ClassVar[int]
    PACED_JOBS_FIELD_NUMBER: _ClassVar[int]
    HELD_ORDERING_KEYS_FIELD_NUMBER: _ClassVar[int]
    memory_bytes: int
    memory_by_cause: _containers.RepeatedCompositeFieldContainer[MemoryUse]
    paced_jobs: int
    held_ordering_keys: int
    def __init__(self, memory_bytes: _Optional[int] = ..., memory_by_cause: _Optional[_Iterable[_Union[MemoryUse, _Mapping]]] = ..., paced_jobs: _Optional[int] = ..., held_ordering_keys: _Optional[int] = ...) -> None: ...

class MemoryUse(_message.Message):
    __slots__ = ("cause", "bytes")
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    BYTES_FIELD_NUMBER: _ClassVar[int]
    cause: str
    bytes: int
    def __init__(self, cause: _Optional[str] = ..., bytes: _Optional[int] = ...) -> None: ...

class Quota(_message.Message):
    __slots__ = ("jobs_max", "bytes_max", "enqueue_rate", "schedules_max")
    JOBS_MAX_FIELD_NUMBER: _ClassVar[int]
    BYTES_MAX_FIELD_NUMBER: _ClassVar[int]
    ENQUEUE_RATE_FIELD_NUMBER: _ClassVar[int]
    SCHEDULES_MAX_FIELD_NUMBER: _ClassVar[int]
    jobs_max: int
    bytes_max: int
    enqueue_rate: _limits_pb2.RateLimit
    schedules_max: int
    def __init__(self, jobs_max: _Optional[int] = ..., bytes_max: _Optional[int] = ..., enqueue_rate: _Optional[_Union[_limits_pb2.RateLimit, _Mapping]] = ..., schedules_max: _Optional[int] = ...) -> None: ...

class TenantTotals(_message.Message):
    __slots__ = ("enqueued", "started", "succeeded", "dead", "cancelled", "expired", "failures", "crashes", "run_time")
    ENQUEUED_FIELD_NUMBER: _ClassVar[int]
    STARTED_FIELD_NUMBER: _ClassVar[int]
    SUCCEEDED_FIELD_NUMBER: _ClassVar[int]
    DEAD_FIELD_NUMBER: _ClassVar[int]
    CANCELLED_FIELD_NUMBER: _ClassVar[int]
    EXPIRED_FIELD_NUMBER: _ClassVar[int]
    FAILURES_FIELD_NUMBER: _ClassVar[int]
    CRASHES_FIELD_NUMBER: _ClassVar[int]
    RUN_TIME_FIELD_NUMBER: _ClassVar[int]
    enqueued: int
    started: int
    succeeded: int
    dead: int
    cancelled: int
    expired: int
    failures: int
    crashes: int
    run_time: _duration_pb2.Duration
    def __init__(self, enqueued: _Optional[int] = ..., started: _Optional[int] = ..., succeeded: _Optional[int] = ..., dead: _Optional[int] = ..., cancelled: _Optional[int] = ..., expired: _Optional[int] = ..., failures: _Optional[int] = ..., crashes: _Optional[int] = ..., run_time: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ...) -> None: ...

class CreateTenantRequest(_message.Message):
    __slots__ = ("tenant",)
    TENANT_FIELD_NUMBER: _ClassVar[int]
    tenant: Tenant
    def __init__(self, tenant: _Optional[_Union[Tenant, _Mapping]] = ...) -> None: ...

class CreateTenantResponse(_message.Message):
    __slots__ = ("tenant",)
    TENANT_FIELD_NUMBER: _ClassVar[int]
    tenant: Tenant
    def __init__(self, tenant: _Optional[_Union[Tenant, _Mapping]] = ...) -> None: ...

class SuspendTenantRequest(_message.Message):
    __slots__ = ("name", "note", "cancel_running")
    NAME_FIELD_NUMBER: _ClassVar[int]
    NOTE_FIELD_NUMBER: _ClassVar[int]
    CANCEL_RUNNING_FIELD_NUMBER: _ClassVar[int]
    name: str
    note: str
    cancel_running: bool
    def __init__(self, name: _Optional[str] = ..., note: _Optional[str] = ..., cancel_running: bool = ...) -> None: ...

class SuspendTenantResponse(_message.Message):
    __slots__ = ("tenant",)
    TENANT_FIELD_NUMBER: _ClassVar[int]
    tenant: Tenant
    def __init__(self, tenant: _Optional[_Union[Tenant, _Mapping]] = ...) -> None: ...

class ResumeTenantRequest(_message.Message):
    __slots__ = ("name",)
    NAME_FIELD_NUMBER: _ClassVar[int]
    name: str
    def __init__(self, name: _Optional[str] = ...) -> None: ...

class ResumeTenantResponse(_message.Message):
    __slots__ = ("tenant",)
    TENANT_FIELD_NUMBER: _ClassVar[int]
    tenant: Tenant
    def __init__(self, tenant: _Optional[_Union[Tenant, _Mapping]] = ...) -> None: ...

class PurgeTenantRequest(_message.Message):
    __slots__ = ("name",)
    NAME_FIELD_NUMBER: _ClassVar[int]
    name: str
    def __init__(self, name: _Optional[str] = ...) -> None: ...

class PurgeTenantResponse(_message.Message):
    __slots__ = ("left", "receipt")
    LEFT_FIELD_NUMBER: _ClassVar[int]
    RECEIPT_FIELD_NUMBER: _ClassVar[int]
    left: int
    receipt: PurgeReceipt
    def __init__(self, left: _Optional[int] = ..., receipt: _Optional[_Union[PurgeReceipt, _Mapping]] = ...) -> None: ...

class PurgeReceipt(_message.Message):
    __slots__ = ("live_jobs", "ended_jobs", "keys", "limits", "at", "record")
    LIVE_JOBS_FIELD_NUMBER: _ClassVar[int]
    ENDED_JOBS_FIELD_NUMBER: _ClassVar[int]
    KEYS_FIELD_NUMBER: _ClassVar[int]
    LIMITS_FIELD_NUMBER: _ClassVar[int]
    AT_FIELD_NUMBER: _ClassVar[int]
    RECORD_FIELD_NUMBER: _ClassVar[int]
    live_jobs: int
    ended_jobs: int
    keys: int
    limits: int
    at: _timestamp_pb2.Timestamp
    record: _audit_pb2.AuditRecord
    def __init__(self, live_jobs: _Optional[int] = ..., ended_jobs: _Optional[int] = ..., keys: _Optional[int] = ..., limits: _Optional[int] = ..., at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., record: _Optional[_Union[_audit_pb2.AuditRecord, _Mapping]] = ...) -> None: ...

class UpdateTenantRequest(_message.Message):
    __slots__ = ("name", "weight", "payload_bytes_max", "jobs_max", "bytes_max", "enqueue_rate", "priority_order", "aging", "guaranteed_slots", "retention", "schedules_max")
    NAME_FIELD_NUMBER: _ClassVar[int]
    WEIGHT_FIELD_NUMBER: _ClassVar[int]
    PAYLOAD_BYTES_MAX_FIELD_NUMBER: _ClassVar[int]
    JOBS_MAX_FIELD_NUMBER: _ClassVar[int]
    BYTES_MAX_FIELD_NUMBER: _ClassVar[int]
    ENQUEUE_RATE_FIELD_NUMBER: _ClassVar[int]
    PRIORITY_ORDER_FIELD_NUMBER: _ClassVar[int]
    AGING_FIELD_NUMBER: _ClassVar[int]
    GUARANTEED_SLOTS_FIELD_NUMBER: _ClassVar[int]
    RETENTION_FIELD_NUMBER: _ClassVar[int]
    SCHEDULES_MAX_FIELD_NUMBER: _ClassVar[int]
    name: str
    weight: int
    payload_bytes_max: int
    jobs_max: int
    bytes_max: int
    enqueue_rate: _limits_pb2.RateLimit
    priority_order: PriorityOrder
    aging: _duration_pb2.Duration
    guaranteed_slots: int
    retention: _history_pb2.Retention
    schedules_max: int
    def __init__(self, name: _Optional[str] = ..., weight: _Optional[int] = ..., payload_bytes_max: _Optional[int] = ..., jobs_max: _Optional[int] = ..., bytes_max: _Optional[int] = ..., enqueue_rate: _Optional[_Union[_limits_pb2.RateLimit, _Mapping]] = ..., priority_order: _Optional[_Union[PriorityOrder, str]] = ..., aging: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., guaranteed_slots: _Optional[int] = ..., retention: _Optional[_Union[_history_pb2.Retention, _Mapping]] = ..., schedules_max: _Optional[int] = ...) -> None: ...

class UpdateTenantResponse(_message.Message):
    __slots__ = ("tenant",)
    TENANT_FIELD_NUMBER: _ClassVar[int]
    tenant: Tenant
    def __init__(self, tenant: _Optional[_Union[Tenant, _Mapping]] = ...) -> None: ...

class ListTenantsRequest(_message.Message):
    __slots__ = ("consistency", "page_size", "after", "name_contains", "order")
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    NAME_CONTAINS_FIELD_NUMBER: _ClassVar[int]
    ORDER_FIELD_NUMBER: _ClassVar[int]
    consistency: _jobs_pb2.Consistency
    page_size: int
    after: str
    name_contains: str
    order: TenantOrder
    def __init__(self, consistency: _Optional[_Union[_jobs_pb2.Consistency, str]] = ..., page_size: _Optional[int] = ..., after: _Optional[str] = ..., name_contains: _Optional[str] = ..., order: _Optional[_Union[TenantOrder, str]] = ...) -> None: ...

class TenantSums(_message.Message):
    __slots__ = ("tenants", "available", "running_slots")
    TENANTS_FIELD_NUMBER: _ClassVar[int]
    AVAILABLE_FIELD_NUMBER: _ClassVar[int]
    RUNNING_SLOTS_FIELD_NUMBER: _ClassVar[int]
    tenants: int
    available: int
    running_slots: int
    def __init__(self, tenants: _Optional[int] = ..., available: _Optional[int] = ..., running_slots: _Optional[int] = ...) -> None: ...

class ListTenantsResponse(_message.Message):
    __slots__ = ("tenants", "freshness", "more", "sums")
    TENANTS_FIELD_NUMBER: _ClassVar[int]
    FRESHNESS_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    SUMS_FIELD_NUMBER: _ClassVar[int]
    tenants: _containers.RepeatedCompositeFieldContainer[Tenant]
    freshness: _jobs_pb2.Freshness
    more: bool
    sums: TenantSums
    def __init__(self, tenants: _Optional[_Iterable[_Union[Tenant, _Mapping]]] = ..., freshness: _Optional[_Union[_jobs_pb2.Freshness, _Mapping]] = ..., more: bool = ..., sums: _Optional[_Union[TenantSums, _Mapping]] = ...) -> None: ...

class GetTenantRequest(_message.Message):
    __slots__ = ("name", "consistency")
    NAME_FIELD_NUMBER: _ClassVar[int]
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    name: str
    consistency: _jobs_pb2.Consistency
    def __init__(self, name: _Optional[str] = ..., consistency: _Optional[_Union[_jobs_pb2.Consistency, str]] = ...) -> None: ...

class GetTenantResponse(_message.Message):
    __slots__ = ("tenant", "freshness")
    TENANT_FIELD_NUMBER: _ClassVar[int]
    FRESHNESS_FIELD_NUMBER: _ClassVar[int]
    tenant: Tenant
    freshness: _jobs_pb2.Freshness
    def __init__(self, tenant: _Optional[_Union[Tenant, _Mapping]] = ..., freshness: _Optional[_Union[_jobs_pb2.Freshness, _Mapping]] = ...) -> None: ...

class GetStatusRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class GetStatusResponse(_message.Message):
    __slots__ = ("cluster_id", "node_id", "term", "leader_id", "last_log_index", "committed_index", "applied_index", "members", "version", "scheduled", "available", "running", "retrying", "state_hash", "durability", "blocked", "membership_index", "joint", "change", "last_change", "next_node_id", "storage", "memory", "time_ahead_ms", "backlog", "feature_level")
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    TERM_FIELD_NUMBER: _ClassVar[int]
    LEADER_ID_FIELD_NUMBER: _ClassVar[int]
    LAST_LOG_INDEX_FIELD_NUMBER: _ClassVar[int]
    COMMITTED_INDEX_FIELD_NUMBER: _ClassVar[int]
    APPLIED_INDEX_FIELD_NUMBER: _ClassVar[int]
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    SCHEDULED_FIELD_NUMBER: _ClassVar[int]
    AVAILABLE_FIELD_NUMBER: _ClassVar[int]
    RUNNING_FIELD_NUMBER: _ClassVar[int]
    RETRYING_FIELD_NUMBER: _ClassVar[int]
    STATE_HASH_FIELD_NUMBER: _ClassVar[int]
    DURABILITY_FIELD_NUMBER: _ClassVar[int]
    BLOCKED_FIELD_NUMBER: _ClassVar[int]
    MEMBERSHIP_INDEX_FIELD_NUMBER: _ClassVar[int]
    JOINT_FIELD_NUMBER: _ClassVar[int]
    CHANGE_FIELD_NUMBER: _ClassVar[int]
    LAST_CHANGE_FIELD_NUMBER: _ClassVar[int]
    NEXT_NODE_ID_FIELD_NUMBER: _ClassVar[int]
    STORAGE_FIELD_NUMBER: _ClassVar[int]
    MEMORY_FIELD_NUMBER: _ClassVar[int]
    TIME_AHEAD_MS_FIELD_NUMBER: _ClassVar[int]
    BACKLOG_FIELD_NUMBER: _ClassVar[int]
    FEATURE_LEVEL_FIELD_NUMBER: _ClassVar[int]
    cluster_id: str
    node_id: int
    term: int
    leader_id: int
    last_log_index: int
    committed_index: int
    applied_index: int
    members: _containers.RepeatedCompositeFieldContainer[Member]
    version: str
    scheduled: int
    available: int
    running: int
    retrying: int
    state_hash: int
    durability: str
    blocked: int
    membership_index: int
    joint: bool
    change: MembershipChange
    last_change: MembershipChange
    next_node_id: int
    storage: NodeStorage
    memory: JobsMemory
    time_ahead_ms: int
    backlog: BacklogUsage
    feature_level: int
    def __init__(self, cluster_id: _Optional[str] = ..., node_id: _Optional[int] = ..., term: _Optional[int] = ..., leader_id: _Optional[int] = ..., last_log_index: _Optional[int] = ..., committed_index: _Optional[int] = ..., applied_index: _Optional[int] = ..., members: _Optional[_Iterable[_Union[Member, _Mapping]]] = ..., version: _Optional[str] = ..., scheduled: _Optional[int] = ..., available: _Optional[int] = ..., running: _Optional[int] = ..., retrying: _Optional[int] = ..., state_hash: _Optional[int] = ..., durability: _Optional[str] = ..., blocked: _Optional[int] = ..., membership_index: _Optional[int] = ..., joint: bool = ..., change: _Optional[_Union[MembershipChange, _Mapping]] = ..., last_change: _Optional[_Union[MembershipChange, _Mapping]] = ..., next_node_id: _Optional[int] = ..., storage: _Optional[_Union[NodeStorage, _Mapping]] = ..., memory: _Optional[_Union[JobsMemory, _Mapping]] = ..., time_ahead_ms: _Optional[int] = ..., backlog: _Optional[_Union[BacklogUsage, _Mapping]] = ..., feature_level: _Optional[int] = ...) -> None: ...

class BacklogUsage(_message.Message):
    __slots__ = ("used_bytes", "limit_bytes", "resident_jobs", "cold_jobs", "cold_bytes")
    USED_BYTES_FIELD_NUMBER: _ClassVar[int]
    LIMIT_BYTES_FIELD_NUMBER: _ClassVar[int]
    RESIDENT_JOBS_FIELD_NUMBER: _ClassVar[int]
    COLD_JOBS_FIELD_NUMBER: _ClassVar[int]
    COLD_BYTES_FIELD_NUMBER: _ClassVar[int]
    used_bytes: int
    limit_bytes: int
    resident_jobs: int
    cold_jobs: int
    cold_bytes: int
    def __init__(self, used_bytes: _Optional[int] = ..., limit_bytes: _Optional[int] = ..., resident_jobs: _Optional[int] = ..., cold_jobs: _Optional[int] = ..., cold_bytes: _Optional[int] = ...) -> None: ...

class JobsMemory(_message.Message):
    __slots__ = ("used_bytes", "limit_bytes")
    USED_BYTES_FIELD_NUMBER: _ClassVar[int]
    LIMIT_BYTES_FIELD_NUMBER: _ClassVar[int]
    used_bytes: int
    limit_bytes: int
    def __init__(self, used_bytes: _Optional[int] = ..., limit_bytes: _Optional[int] = ...) -> None: ...

class MembershipChange(_message.Message):
    __slots__ = ("id", "change", "node_id", "begun_at", "ended_at", "outcome", "reason", "stage")
    class Outcome(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        OUTCOME_UNSPECIFIED: _ClassVar[MembershipChange.Outcome]
        OUTCOME_UNDER_WAY: _ClassVar[MembershipChange.Outcome]
        OUTCOME_ABORTING: _ClassVar[MembershipChange.Outcome]
        OUTCOME_DONE: _ClassVar[MembershipChange.Outcome]
        OUTCOME_UNDONE: _ClassVar[MembershipChange.Outcome]
    OUTCOME_UNSPECIFIED: MembershipChange.Outcome
    OUTCOME_UNDER_WAY: MembershipChange.Outcome
    OUTCOME_ABORTING: MembershipChange.Outcome
    OUTCOME_DONE: MembershipChange.Outcome
    OUTCOME_UNDONE: MembershipChange.Outcome
    ID_FIELD_NUMBER: _ClassVar[int]
    CHANGE_FIELD_NUMBER: _ClassVar[int]
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    BEGUN_AT_FIELD_NUMBER: _ClassVar[int]
    ENDED_AT_FIELD_NUMBER: _ClassVar[int]
    OUTCOME_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    STAGE_FIELD_NUMBER: _ClassVar[int]
    id: int
    change: str
    node_id: int
    begun_at: _timestamp_pb2.Timestamp
    ended_at: _timestamp_pb2.Timestamp
    outcome: MembershipChange.Outcome
    reason: str
    stage: str
    def __init__(self, id: _Optional[int] = ..., change: _Optional[str] = ..., node_id: _Optional[int] = ..., begun_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., ended_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., outcome: _Optional[_Union[MembershipChange.Outcome, str]] = ..., reason: _Optional[str] = ..., stage: _Optional[str] = ...) -> None: ...

class NodeStorage(_message.Message):
    __slots__ = ("refilling", "room", "disk_free_bytes", "disk_reserve_bytes")
    class Room(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        ROOM_UNSPECIFIED: _ClassVar[NodeStorage.Room]
        ROOM_ENOUGH: _ClassVar[NodeStorage.Room]
        ROOM_LOW: _ClassVar[NodeStorage.Room]
        ROOM_OUT: _ClassVar[NodeStorage.Room]
    ROOM_UNSPECIFIED: NodeStorage.Room
    ROOM_ENOUGH: NodeStorage.Room
    ROOM_LOW: NodeStorage.Room
    ROOM_OUT: NodeStorage.Room
    REFILLING_FIELD_NUMBER: _ClassVar[int]
    ROOM_FIELD_NUMBER: _ClassVar[int]
    DISK_FREE_BYTES_FIELD_NUMBER: _ClassVar[int]
    DISK_RESERVE_BYTES_FIELD_NUMBER: _ClassVar[int]
    refilling: bool
    room: NodeStorage.Room
    disk_free_bytes: int
    disk_reserve_bytes: int
    def __init__(self, refilling: bool = ..., room: _Optional[_Union[NodeStorage.Room, str]] = ..., disk_free_bytes: _Optional[int] = ..., disk_reserve_bytes: _Optional[int] = ...) -> None: ...

class Member(_message.Message):
    __slots__ = ("node_id", "api_address", "peer_address", "role", "matched_index", "reachable", "drained", "drain_note", "worker_sessions", "clock_ahead_ms")
    class Role(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        ROLE_UNSPECIFIED: _ClassVar[Member.Role]
        ROLE_LEARNER: _ClassVar[Member.Role]
        ROLE_FOLLOWER: _ClassVar[Member.Role]
        ROLE_LEADER: _ClassVar[Member.Role]
    ROLE_UNSPECIFIED: Member.Role
    ROLE_LEARNER: Member.Role
    ROLE_FOLLOWER: Member.Role
    ROLE_LEADER: Member.Role
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    API_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    PEER_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    ROLE_FIELD_NUMBER: _ClassVar[int]
    MATCHED_INDEX_FIELD_NUMBER: _ClassVar[int]
    REACHABLE_FIELD_NUMBER: _ClassVar[int]
    DRAINED_FIELD_NUMBER: _ClassVar[int]
    DRAIN_NOTE_FIELD_NUMBER: _ClassVar[int]
    WORKER_SESSIONS_FIELD_NUMBER: _ClassVar[int]
    CLOCK_AHEAD_MS_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    api_address: str
    peer_address: str
    role: Member.Role
    matched_index: int
    reachable: bool
    drained: bool
    drain_note: str
    worker_sessions: int
    clock_ahead_ms: int
    def __init__(self, node_id: _Optional[int] = ..., api_address: _Optional[str] = ..., peer_address: _Optional[str] = ..., role: _Optional[_Union[Member.Role, str]] = ..., matched_index: _Optional[int] = ..., reachable: bool = ..., drained: bool = ..., drain_note: _Optional[str] = ..., worker_sessions: _Optional[int] = ..., clock_ahead_ms: _Optional[int] = ...) -> None: ...

class GetUpgradeRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class GetUpgradeResponse(_message.Message):
    __slots__ = ("level", "level_possible", "members")
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    LEVEL_POSSIBLE_FIELD_NUMBER: _ClassVar[int]
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    level: int
    level_possible: int
    members: _containers.RepeatedCompositeFieldContainer[MemberLevel]
    def __init__(self, level: _Optional[int] = ..., level_possible: _Optional[int] = ..., members: _Optional[_Iterable[_Union[MemberLevel, _Mapping]]] = ...) -> None: ...

class MemberLevel(_message.Message):
    __slots__ = ("node_id", "version", "level_max")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    LEVEL_MAX_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    version: str
    level_max: int
    def __init__(self, node_id: _Optional[int] = ..., version: _Optional[str] = ..., level_max: _Optional[int] = ...) -> None: ...

class UpgradeRequest(_message.Message):
    __slots__ = ("level",)
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    level: int
    def __init__(self, level: _Optional[int] = ...) -> None: ...

class UpgradeResponse(_message.Message):
    __slots__ = ("level", "level_before")
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    LEVEL_BEFORE_FIELD_NUMBER: _ClassVar[int]
    level: int
    level_before: int
    def __init__(self, level: _Optional[int] = ..., level_before: _Optional[int] = ...) -> None: ...

class ResetClockRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ResetClockResponse(_message.Message):
    __slots__ = ("ahead_ms",)
    AHEAD_MS_FIELD_NUMBER: _ClassVar[int]
    ahead_ms: int
    def __init__(self, ahead_ms: _Optional[int] = ...) -> None: ...

class GetLeaderRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class GetLeaderResponse(_message.Message):
    __slots__ = ("node_id", "api_address")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    API_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    api_address: str
    def __init__(self, node_id: _Optional[int] = ..., api_address: _Optional[str] = ...) -> None: ...

class CreateJoinTokenRequest(_message.Message):
    __slots__ = ("node_id", "ttl", "learner", "replaces_node_id", "peer_address", "api_address")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    TTL_FIELD_NUMBER: _ClassVar[int]
    LEARNER_FIELD_NUMBER: _ClassVar[int]
    REPLACES_NODE_ID_FIELD_NUMBER: _ClassVar[int]
    PEER_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    API_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    ttl: _duration_pb2.Duration
    learner: bool
    replaces_node_id: int
    peer_address: str
    api_address: str
    def __init__(self, node_id: _Optional[int] = ..., ttl: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., learner: bool = ..., replaces_node_id: _Optional[int] = ..., peer_address: _Optional[str] = ..., api_address: _Optional[str] = ...) -> None: ...

class CreateJoinTokenResponse(_message.Message):
    __slots__ = ("token", "expires_at")
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_AT_FIELD_NUMBER: _ClassVar[int]
    token: str
    expires_at: _timestamp_pb2.Timestamp
    def __init__(self, token: _Optional[str] = ..., expires_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ...) -> None: ...

class ListJoinTokensRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListJoinTokensResponse(_message.Message):
    __slots__ = ("tokens",)
    TOKENS_FIELD_NUMBER: _ClassVar[int]
    tokens: _containers.RepeatedCompositeFieldContainer[JoinToken]
    def __init__(self, tokens: _Optional[_Iterable[_Union[JoinToken, _Mapping]]] = ...) -> None: ...

class JoinToken(_message.Message):
    __slots__ = ("node_id", "created_at", "expires_at", "learner", "replaces_node_id", "peer_address", "api_address")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_AT_FIELD_NUMBER: _ClassVar[int]
    LEARNER_FIELD_NUMBER: _ClassVar[int]
    REPLACES_NODE_ID_FIELD_NUMBER: _ClassVar[int]
    PEER_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    API_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    created_at: _timestamp_pb2.Timestamp
    expires_at: _timestamp_pb2.Timestamp
    learner: bool
    replaces_node_id: int
    peer_address: str
    api_address: str
    def __init__(self, node_id: _Optional[int] = ..., created_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., expires_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., learner: bool = ..., replaces_node_id: _Optional[int] = ..., peer_address: _Optional[str] = ..., api_address: _Optional[str] = ...) -> None: ...

class RevokeJoinTokenRequest(_message.Message):
    __slots__ = ("node_id",)
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    def __init__(self, node_id: _Optional[int] = ...) -> None: ...

class RevokeJoinTokenResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class RemoveNodeRequest(_message.Message):
    __slots__ = ("node_id",)
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    def __init__(self, node_id: _Optional[int] = ...) -> None: ...

class RemoveNodeResponse(_message.Message):
    __slots__ = ("change_id",)
    CHANGE_ID_FIELD_NUMBER: _ClassVar[int]
    change_id: int
    def __init__(self, change_id: _Optional[int] = ...) -> None: ...

class PromoteNodeRequest(_message.Message):
    __slots__ = ("node_id",)
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    def __init__(self, node_id: _Optional[int] = ...) -> None: ...

class PromoteNodeResponse(_message.Message):
    __slots__ = ("change_id",)
    CHANGE_ID_FIELD_NUMBER: _ClassVar[int]
    change_id: int
    def __init__(self, change_id: _Optional[int] = ...) -> None: ...

class DemoteNodeRequest(_message.Message):
    __slots__ = ("node_id",)
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    def __init__(self, node_id: _Optional[int] = ...) -> None: ...

class DemoteNodeResponse(_message.Message):
    __slots__ = ("change_id",)
    CHANGE_ID_FIELD_NUMBER: _ClassVar[int]
    change_id: int
    def __init__(self, change_id: _Optional[int] = ...) -> None: ...

class SetNodeAddressRequest(_message.Message):
    __slots__ = ("node_id", "peer_address", "api_address")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    PEER_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    API_ADDRESS_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    peer_address: str
    api_address: str
    def __init__(self, node_id: _Optional[int] = ..., peer_address: _Optional[str] = ..., api_address: _Optional[str] = ...) -> None: ...

class SetNodeAddressResponse(_message.Message):
    __slots__ = ("change_id",)
    CHANGE_ID_FIELD_NUMBER: _ClassVar[int]
    change_id: int
    def __init__(self, change_id: _Optional[int] = ...) -> None: ...

class AbortChangeRequest(_message.Message):
    __slots__ = ("change_id", "reason")
    CHANGE_ID_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    change_id: int
    reason: str
    def __init__(self, change_id: _Optional[int] = ..., reason: _Optional[str] = ...) -> None: ...

class AbortChangeResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class DrainNodeRequest(_message.Message):
    __slots__ = ("node_id", "note")
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    NOTE_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    note: str
    def __init__(self, node_id: _Optional[int] = ..., note: _Optional[str] = ...) -> None: ...

class DrainNodeResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class UndrainNodeRequest(_message.Message):
    __slots__ = ("node_id",)
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    def __init__(self, node_id: _Optional[int] = ...) -> None: ...

class UndrainNodeResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class TransferLeaderRequest(_message.Message):
    __slots__ = ("node_id",)
    NODE_ID_FIELD_NUMBER: _ClassVar[int]
    node_id: int
    def __init__(self, node_id: _Optional[int] = ...) -> None: ...

class TransferLeaderResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...
