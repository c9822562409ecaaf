from google.protobuf import duration_pb2 as _duration_pb2
from google.protobuf import timestamp_pb2 as _timestamp_pb2
from muster._proto import jobs_pb2 as _jobs_pb2
from muster._proto import rights_pb2 as _rights_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class StatsDimension(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    STATS_DIMENSION_UNSPECIFIED: _ClassVar[StatsDimension]
    STATS_DIMENSION_TENANT: _ClassVar[StatsDimension]
    STATS_DIMENSION_QUEUE: _ClassVar[StatsDimension]
    STATS_DIMENSION_KIND: _ClassVar[StatsDimension]
STATS_DIMENSION_UNSPECIFIED: StatsDimension
STATS_DIMENSION_TENANT: StatsDimension
STATS_DIMENSION_QUEUE: StatsDimension
STATS_DIMENSION_KIND: StatsDimension

class QueryStatsRequest(_message.Message):
    __slots__ = ("since", "to", "queue", "kind", "all_tenants", "group_by", "with_points", "limit", "consistency")
    SINCE_FIELD_NUMBER: _ClassVar[int]
    FROM_FIELD_NUMBER: _ClassVar[int]
    TO_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    ALL_TENANTS_FIELD_NUMBER: _ClassVar[int]
    GROUP_BY_FIELD_NUMBER: _ClassVar[int]
    WITH_POINTS_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    since: _duration_pb2.Duration
    to: _timestamp_pb2.Timestamp
    queue: str
    kind: str
    all_tenants: bool
    group_by: _containers.RepeatedScalarFieldContainer[StatsDimension]
    with_points: bool
    limit: int
    consistency: _jobs_pb2.Consistency
    def __init__(self, since: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., to: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., queue: _Optional[str] = ..., kind: _Optional[str] = ..., all_tenants: bool = ..., group_by: _Optional[_Iterable[_Union[StatsDimension, str]]] = ..., with_points: bool = ..., limit: _Optional[int] = ..., consistency: _Optional[_Union[_jobs_pb2.Consistency, str]] = ..., **kwargs) -> None: ...

class QueryStatsResponse(_message.Message):
    __slots__ = ("to", "step", "groups", "more_groups", "incomplete", "freshness")
    FROM_FIELD_NUMBER: _ClassVar[int]
    TO_FIELD_NUMBER: _ClassVar[int]
    STEP_FIELD_NUMBER: _ClassVar[int]
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    MORE_GROUPS_FIELD_NUMBER: _ClassVar[int]
    INCOMPLETE_FIELD_NUMBER: _ClassVar[int]
    FRESHNESS_FIELD_NUMBER: _ClassVar[int]
    to: _timestamp_pb2.Timestamp
    step: _duration_pb2.Duration
    groups: _containers.RepeatedCompositeFieldContainer[StatsGroup]
    more_groups: int
    incomplete: bool
    freshness: _jobs_pb2.Freshness
    def __init__(self, to: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., step: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., groups: _Optional[_Iterable[_Union[StatsGroup, _Mapping]]] = ..., more_groups: _Optional[int] = ..., incomplete: bool = ..., freshness: _Optional[_Union[_jobs_pb2.Freshness, _Mapping]] = ..., **kwargs) -> None: ...

class StatsGroup(_message.Message):
    __slots__ = ("tenant", "queue", "kind", "other", "depth", "total", "points", "last_failure", "failing_since")
    TENANT_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    OTHER_FIELD_NUMBER: _ClassVar[int]
    DEPTH_FIELD_NUMBER: _ClassVar[int]
    TOTAL_FIELD_NUMBER: _ClassVar[int]
    POINTS_FIELD_NUMBER: _ClassVar[int]
    LAST_FAILURE_FIELD_NUMBER: _ClassVar[int]
    FAILING_SINCE_FIELD_NUMBER: _ClassVar[int]
    tenant: str
    queue: str
    kind: str
    other: bool
    depth: Depth
    total: Activity
    points: _containers.RepeatedCompositeFieldContainer[Activity]
    last_failure: RecentFailure
    failing_since: _timestamp_pb2.Timestamp
    def __init__(self, tenant: _Optional[str] = ..., queue: _Optional[str] = ..., kind: _Optional[str] = ..., other: bool = ..., depth: _Optional[_Union[Depth, _Mapping]] = ..., total: _Optional[_Union[Activity, _Mapping]] = ..., points: _Optional[_Iterable[_Union[Activity, _Mapping]]] = ..., last_failure: _Optional[_Union[RecentFailure, _Mapping]] = ..., failing_since: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ...) -> None: ...

class Depth(_message.Message):
    __slots__ = ("available", "running", "delayed", "oldest_wait", "unroutable", "paused")
    AVAILABLE_FIELD_NUMBER: _ClassVar[int]
    RUNNING_FIELD_NUMBER: _ClassVar[int]
    DELAYED_FIELD_NUMBER: _ClassVar[int]
    OLDEST_WAIT_FIELD_NUMBER: _ClassVar[int]
    UNROUTABLE_FIELD_NUMBER: _ClassVar[int]
    PAUSED_FIELD_NUMBER: _ClassVar[int]
    available: int
    running: int
    delayed: int
    oldest_wait: _duration_pb2.Duration
    unroutable: int
    paused: int
    def __init__(self, available: _Optional[int] = ..., running: _Optional[int] = ..., delayed: _Optional[int] = ..., oldest_wait: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., unroutable: _Optional[int] = ..., paused: _Optional[int] = ...) -> None: ...

class Activity(_message.Message):
    __slots__ = ("enqueued", "started", "succeeded", "failed", "dead", "cancelled", "expired", "throughput", "failure_rate", "wait", "run")
    FROM_FIELD_NUMBER: _ClassVar[int]
    ENQUEUED_FIELD_NUMBER: _ClassVar[int]
    STARTED_FIELD_NUMBER: _ClassVar[int]
    SUCCEEDED_FIELD_NUMBER: _ClassVar[int]
    FAILED_FIELD_NUMBER: _ClassVar[int]
    DEAD_FIELD_NUMBER: _ClassVar[int]
    CANCELLED_FIELD_NUMBER: _ClassVar[int]
    EXPIRED_FIELD_NUMBER: _ClassVar[int]
    THROUGHPUT_FIELD_NUMBER: _ClassVar[int]
    FAILURE_RATE_FIELD_NUMBER: _ClassVar[int]
    WAIT_FIELD_NUMBER: _ClassVar[int]
    RUN_FIELD_NUMBER: _ClassVar[int]
    enqueued: int
    started: int
    succeeded: int
    failed: int
    dead: int
    cancelled: int
    expired: int
    throughput: float
    failure_rate: float
    wait: Percentiles
    run: Percentiles
    def __init__(self, enqueued: _Optional[int] = ..., started: _Optional[int] = ..., succeeded: _Optional[int] = ..., failed: _Optional[int] = ..., dead: _Optional[int] = ..., cancelled: _Optional[int] = ..., expired: _Optional[int] = ..., throughput: _Optional[float] = ..., failure_rate: _Optional[float] = ..., wait: _Optional[_Union[Percentiles, _Mapping]] = ..., run: _Optional[_Union[Percentiles, _Mapping]] = ..., **kwargs) -> None: ...

class Percentiles(_message.Message):
    __slots__ = ("mean", "p50", "p95", "p99", "max")
    MEAN_FIELD_NUMBER: _ClassVar[int]
    P50_FIELD_NUMBER: _ClassVar[int]
    P95_FIELD_NUMBER: _ClassVar[int]
    P99_FIELD_NUMBER: _ClassVar[int]
    MAX_FIELD_NUMBER: _ClassVar[int]
    mean: _duration_pb2.Duration
    p50: _duration_pb2.Duration
    p95: _duration_pb2.Duration
    p99: _duration_pb2.Duration
    max: _duration_pb2.Duration
    def __init__(self, mean: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., p50: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., p95: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., p99: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., max: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ...) -> None: ...

class RecentFailure(_message.Message):
    __slots__ = ("at", "job_id")
    AT_FIELD_NUMBER: _ClassVar[int]
    JOB_ID_FIELD_NUMBER: _ClassVar[int]
    CLASS_FIELD_NUMBER: _ClassVar[int]
    at: _timestamp_pb2.Timestamp
    job_id: str
    def __init__(self, at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., job_id: _Optional[str] = ..., **kwargs) -> None: ...

class GetScalingAdviceRequest(_message.Message):
    __slots__ = ("queue", "kind", "all_tenants", "target_wait", "slots_per_worker")
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    ALL_TENANTS_FIELD_NUMBER: _ClassVar[int]
    TARGET_WAIT_FIELD_NUMBER: _ClassVar[int]
    SLOTS_PER_WORKER_FIELD_NUMBER: _ClassVar[int]
    queue: str
    kind: str
    all_tenants: bool
    target_wait: _duration_pb2.Duration
    slots_per_worker: int
    def __init__(self, queue: _Optional[str] = ..., kind: _Optional[str] = ..., all_tenants: bool = ..., target_wait: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., slots_per_worker: _Optional[int] = ...) -> None: ...

class GetScalingAdviceResponse(_message.Message):
    __slots__ = ("workers", "slots", "slots_per_worker", "arrival_rate", "mean_run", "backlog", "running", "limited")
    WORKERS_FIELD_NUMBER: _ClassVar[int]
    SLOTS_FIELD_NUMBER: _ClassVar[int]
    SLOTS_PER_WORKER_FIELD_NUMBER: _ClassVar[int]
    ARRIVAL_RATE_FIELD_NUMBER: _ClassVar[int]
    MEAN_RUN_FIELD_NUMBER: _ClassVar[int]
    BACKLOG_FIELD_NUMBER: _ClassVar[int]
    RUNNING_FIELD_NUMBER: _ClassVar[int]
    LIMITED_FIELD_NUMBER: _ClassVar[int]
    workers: int
    slots: int
    slots_per_worker: int
    arrival_rate: float
    mean_run: _duration_pb2.Duration
    backlog: int
    running: int
    limited: bool
    def __init__(self, workers: _Optional[int] = ..., slots: _Optional[int] = ..., slots_per_worker: _Optional[int] = ..., arrival_rate: _Optional[float] = ..., mean_run: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., backlog: _Optional[int] = ..., running: _Optional[int] = ..., limited: bool = ...) -> None: ...

class FindJobsRequest(_message.Message):
    __slots__ = ("idempotency_key", "unique_key", "id_suffix", "list")
    IDEMPOTENCY_KEY_FIELD_NUMBER: _ClassVar[int]
    UNIQUE_KEY_FIELD_NUMBER: _ClassVar[int]
    ID_SUFFIX_FIELD_NUMBER: _ClassVar[int]
    LIST_FIELD_NUMBER: _ClassVar[int]
    idempotency_key: str
    unique_key: str
    id_suffix: str
    list: _jobs_pb2.ListJobsRequest
    def __init__(self, idempotency_key: _Optional[str] = ..., unique_key: _Optional[str] = ..., id_suffix: _Optional[str] = ..., list: _Optional[_Union[_jobs_pb2.ListJobsRequest, _Mapping]] = ...) -> None: ...

class FindJobsResponse(_message.Message):
    __slots__ = ("jobs", "next_page_token")
    JOBS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    jobs: _containers.RepeatedCompositeFieldContainer[_jobs_pb2.Job]
    next_page_token: str
    def __init__(self, jobs: _Optional[_Iterable[_Union[_jobs_pb2.Job, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class ListPausesRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListPausesResponse(_message.Message):
    __slots__ = ("pauses",)
    PAUSES_FIELD_NUMBER: _ClassVar[int]
    pauses: _containers.RepeatedCompositeFieldContainer[Pause]
    def __init__(self, pauses: _Optional[_Iterable[_Union[Pause, _Mapping]]] = ...) -> None: ...

class Pause(_message.Message):
    __slots__ = ("target", "name", "by", "at")
    TARGET_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    BY_FIELD_NUMBER: _ClassVar[int]
    AT_FIELD_NUMBER: _ClassVar[int]
    target: str
    name: str
    by: str
    at: _timestamp_pb2.Timestamp
    def __init__(self, target: _Optional[str] = ..., name: _Optional[str] = ..., by: _Optional[str] = ..., at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ...) -> None: ...

class SetDebugRequest(_message.Message):
    __slots__ = ("job_id", "kind", "duration")
    JOB_ID_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    DURATION_FIELD_NUMBER: _ClassVar[int]
    job_id: str
    kind: str
    duration: _duration_pb2.Duration
    def __init__(self, job_id: _Optional[str] = ..., kind: _Optional[str] = ..., duration: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ...) -> None: ...

class SetDebugResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListDebugKindsRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListDebugKindsResponse(_message.Message):
    __slots__ = ("kinds",)
    KINDS_FIELD_NUMBER: _ClassVar[int]
    kinds: _containers.RepeatedCompositeFieldContainer[DebugKind]
    def __init__(self, kinds: _Optional[_Iterable[_Union[DebugKind, _Mapping]]] = ...) -> None: ...

class DebugKind(_message.Message):
    __slots__ = ("kind", "until")
    KIND_FIELD_NUMBER: _ClassVar[int]
    UNTIL_FIELD_NUMBER: _ClassVar[int]
    kind: str
    until: _timestamp_pb2.Timestamp
    def __init__(self, kind: _Optional[str] = ..., until: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ...) -> None: ...
