from google.protobuf import timestamp_pb2 as _timestamp_pb2
from muster._proto import history_pb2 as _history_pb2
from muster._proto import jobs_pb2 as _jobs_pb2
from muster._proto import limits_pb2 as _limits_pb2
from muster._proto import rights_pb2 as _rights_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class DeadGroup(_message.Message):
    __slots__ = ("id", "jobs", "first_at", "last_at", "kind", "error", "last_job_id", "common_message", "children", "tenants", "tenant_count", "last_job_tenant")
    ID_FIELD_NUMBER: _ClassVar[int]
    JOBS_FIELD_NUMBER: _ClassVar[int]
    FIRST_AT_FIELD_NUMBER: _ClassVar[int]
    LAST_AT_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    LAST_JOB_ID_FIELD_NUMBER: _ClassVar[int]
    COMMON_MESSAGE_FIELD_NUMBER: _ClassVar[int]
    CHILDREN_FIELD_NUMBER: _ClassVar[int]
    TENANTS_FIELD_NUMBER: _ClassVar[int]
    TENANT_COUNT_FIELD_NUMBER: _ClassVar[int]
    LAST_JOB_TENANT_FIELD_NUMBER: _ClassVar[int]
    id: str
    jobs: int
    first_at: _timestamp_pb2.Timestamp
    last_at: _timestamp_pb2.Timestamp
    kind: str
    error: _jobs_pb2.JobError
    last_job_id: str
    common_message: str
    children: bool
    tenants: _containers.RepeatedCompositeFieldContainer[TenantJobs]
    tenant_count: int
    last_job_tenant: str
    def __init__(self, id: _Optional[str] = ..., jobs: _Optional[int] = ..., first_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., last_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., kind: _Optional[str] = ..., error: _Optional[_Union[_jobs_pb2.JobError, _Mapping]] = ..., last_job_id: _Optional[str] = ..., common_message: _Optional[str] = ..., children: bool = ..., tenants: _Optional[_Iterable[_Union[TenantJobs, _Mapping]]] = ..., tenant_count: _Optional[int] = ..., last_job_tenant: _Optional[str] = ...) -> None: ...

class TenantJobs(_message.Message):
    __slots__ = ("tenant", "jobs")
    TENANT_FIELD_NUMBER: _ClassVar[int]
    JOBS_FIELD_NUMBER: _ClassVar[int]
    tenant: str
    jobs: int
    def __init__(self, tenant: _Optional[str] = ..., jobs: _Optional[int] = ...) -> None: ...

class ListDeadGroupsRequest(_message.Message):
    __slots__ = ("consistency", "tenants")
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    TENANTS_FIELD_NUMBER: _ClassVar[int]
    consistency: _jobs_pb2.Consistency
    tenants: str
    def __init__(self, consistency: _Optional[_Union[_jobs_pb2.Consistency, str]] = ..., tenants: _Optional[str] = ...) -> None: ...

class ListDeadGroupsResponse(_message.Message):
    __slots__ = ("groups", "more_groups", "more_jobs", "incomplete", "freshness")
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    MORE_GROUPS_FIELD_NUMBER: _ClassVar[int]
    MORE_JOBS_FIELD_NUMBER: _ClassVar[int]
    INCOMPLETE_FIELD_NUMBER: _ClassVar[int]
    FRESHNESS_FIELD_NUMBER: _ClassVar[int]
    groups: _containers.RepeatedCompositeFieldContainer[DeadGroup]
    more_groups: int
    more_jobs: int
    incomplete: bool
    freshness: _jobs_pb2.Freshness
    def __init__(self, groups: _Optional[_Iterable[_Union[DeadGroup, _Mapping]]] = ..., more_groups: _Optional[int] = ..., more_jobs: _Optional[int] = ..., incomplete: bool = ..., freshness: _Optional[_Union[_jobs_pb2.Freshness, _Mapping]] = ...) -> None: ...

class StartRedriveRequest(_message.Message):
    __slots__ = ("jobs", "rate", "limit", "payload", "merge_json", "keep_steps", "tenants", "skip_superseded")
    JOBS_FIELD_NUMBER: _ClassVar[int]
    RATE_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    PAYLOAD_FIELD_NUMBER: _ClassVar[int]
    MERGE_JSON_FIELD_NUMBER: _ClassVar[int]
    KEEP_STEPS_FIELD_NUMBER: _ClassVar[int]
    TENANTS_FIELD_NUMBER: _ClassVar[int]
    SKIP_SUPERSEDED_FIELD_NUMBER: _ClassVar[int]
    jobs: _history_pb2.EndedJobs
    rate: _limits_pb2.RateLimit
    limit: int
    payload: _jobs_pb2.Payload
    merge_json: str
    keep_steps: bool
    tenants: str
    skip_superseded: bool
    def __init__(self, jobs: _Optional[_Union[_history_pb2.EndedJobs, _Mapping]] = ..., rate: _Optional[_Union[_limits_pb2.RateLimit, _Mapping]] = ..., limit: _Optional[int] = ..., payload: _Optional[_Union[_jobs_pb2.Payload, _Mapping]] = ..., merge_json: _Optional[str] = ..., keep_steps: bool = ..., tenants: _Optional[str] = ..., skip_superseded: bool = ...) -> None: ...

class StartRedriveResponse(_message.Message):
    __slots__ = ("id",)
    ID_FIELD_NUMBER: _ClassVar[int]
    id: str
    def __init__(self, id: _Optional[str] = ...) -> None: ...

class Redrive(_message.Message):
    __slots__ = ("id", "jobs", "rate", "limit", "revived", "not_revived", "waits", "begun_at", "ended_at", "stopped", "skipped", "replay", "tenants", "remaining_tenants", "remaining_tenant_count", "warnings")
    ID_FIELD_NUMBER: _ClassVar[int]
    JOBS_FIELD_NUMBER: _ClassVar[int]
    RATE_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    REVIVED_FIELD_NUMBER: _ClassVar[int]
    NOT_REVIVED_FIELD_NUMBER: _ClassVar[int]
    WAITS_FIELD_NUMBER: _ClassVar[int]
    BEGUN_AT_FIELD_NUMBER: _ClassVar[int]
    ENDED_AT_FIELD_NUMBER: _ClassVar[int]
    STOPPED_FIELD_NUMBER: _ClassVar[int]
    SKIPPED_FIELD_NUMBER: _ClassVar[int]
    REPLAY_FIELD_NUMBER: _ClassVar[int]
    TENANTS_FIELD_NUMBER: _ClassVar[int]
    REMAINING_TENANTS_FIELD_NUMBER: _ClassVar[int]
    REMAINING_TENANT_COUNT_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    id: str
    jobs: _history_pb2.EndedJobs
    rate: _limits_pb2.RateLimit
    limit: int
    revived: int
    not_revived: int
    waits: str
    begun_at: _timestamp_pb2.Timestamp
    ended_at: _timestamp_pb2.Timestamp
    stopped: bool
    skipped: _containers.RepeatedCompositeFieldContainer[SkippedJobs]
    replay: bool
    tenants: str
    remaining_tenants: _containers.RepeatedScalarFieldContainer[str]
    remaining_tenant_count: int
    warnings: _containers.RepeatedCompositeFieldContainer[_jobs_pb2.RedriveWarning]
    def __init__(self, id: _Optional[str] = ..., jobs: _Optional[_Union[_history_pb2.EndedJobs, _Mapping]] = ..., rate: _Optional[_Union[_limits_pb2.RateLimit, _Mapping]] = ..., limit: _Optional[int] = ..., revived: _Optional[int] = ..., not_revived: _Optional[int] = ..., waits: _Optional[str] = ..., begun_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., ended_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., stopped: bool = ..., skipped: _Optional[_Iterable[_Union[SkippedJobs, _Mapping]]] = ..., replay: bool = ..., tenants: _Optional[str] = ..., remaining_tenants: _Optional[_Iterable[str]] = ..., remaining_tenant_count: _Optional[int] = ..., warnings: _Optional[_Iterable[_Union[_jobs_pb2.RedriveWarning, _Mapping]]] = ...) -> None: ...

class SkippedJobs(_message.Message):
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

class ListRedrivesRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListRedrivesResponse(_message.Message):
    __slots__ = ("redrives",)
    REDRIVES_FIELD_NUMBER: _ClassVar[int]
    redrives: _containers.RepeatedCompositeFieldContainer[Redrive]
    def __init__(self, redrives: _Optional[_Iterable[_Union[Redrive, _Mapping]]] = ...) -> None: ...

class StopRedriveRequest(_message.Message):
    __slots__ = ("id",)
    ID_FIELD_NUMBER: _ClassVar[int]
    id: str
    def __init__(self, id: _Optional[str] = ...) -> None: ...

class StopRedriveResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...
