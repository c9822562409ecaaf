from google.protobuf import duration_pb2 as _duration_pb2
from google.protobuf import timestamp_pb2 as _timestamp_pb2
from muster._proto import jobs_pb2 as _jobs_pb2
from muster._proto import rights_pb2 as _rights_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class Retention(_message.Message):
    __slots__ = ("rules",)
    RULES_FIELD_NUMBER: _ClassVar[int]
    rules: _containers.RepeatedCompositeFieldContainer[RetentionRule]
    def __init__(self, rules: _Optional[_Iterable[_Union[RetentionRule, _Mapping]]] = ...) -> None: ...

class RetentionRule(_message.Message):
    __slots__ = ("kind", "state", "time", "queue")
    KIND_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    TIME_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    kind: str
    state: _jobs_pb2.JobState
    time: _duration_pb2.Duration
    queue: str
    def __init__(self, kind: _Optional[str] = ..., state: _Optional[_Union[_jobs_pb2.JobState, str]] = ..., time: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., queue: _Optional[str] = ...) -> None: ...

class GetHistoryRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class GetHistoryResponse(_message.Message):
    __slots__ = ("history",)
    HISTORY_FIELD_NUMBER: _ClassVar[int]
    history: History
    def __init__(self, history: _Optional[_Union[History, _Mapping]] = ...) -> None: ...

class History(_message.Message):
    __slots__ = ("retention", "disk_percent", "bytes_max", "stopped_at", "bytes")
    RETENTION_FIELD_NUMBER: _ClassVar[int]
    DISK_PERCENT_FIELD_NUMBER: _ClassVar[int]
    BYTES_MAX_FIELD_NUMBER: _ClassVar[int]
    STOPPED_AT_FIELD_NUMBER: _ClassVar[int]
    BYTES_FIELD_NUMBER: _ClassVar[int]
    retention: Retention
    disk_percent: int
    bytes_max: int
    stopped_at: _timestamp_pb2.Timestamp
    bytes: int
    def __init__(self, retention: _Optional[_Union[Retention, _Mapping]] = ..., disk_percent: _Optional[int] = ..., bytes_max: _Optional[int] = ..., stopped_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., bytes: _Optional[int] = ...) -> None: ...

class SetHistoryRequest(_message.Message):
    __slots__ = ("retention", "disk_percent", "bytes_max")
    RETENTION_FIELD_NUMBER: _ClassVar[int]
    DISK_PERCENT_FIELD_NUMBER: _ClassVar[int]
    BYTES_MAX_FIELD_NUMBER: _ClassVar[int]
    retention: Retention
    disk_percent: int
    bytes_max: int
    def __init__(self, retention: _Optional[_Union[Retention, _Mapping]] = ..., disk_percent: _Optional[int] = ..., bytes_max: _Optional[int] = ...) -> None: ...

class SetHistoryResponse(_message.Message):
    __slots__ = ("history",)
    HISTORY_FIELD_NUMBER: _ClassVar[int]
    history: History
    def __init__(self, history: _Optional[_Union[History, _Mapping]] = ...) -> None: ...

class EndedJobs(_message.Message):
    __slots__ = ("queue", "kind", "states", "ended_from", "ended_before", "tag", "correlation_id", "group", "not_redriven", "as_of", "batch", "parent", "origin")
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    STATES_FIELD_NUMBER: _ClassVar[int]
    ENDED_FROM_FIELD_NUMBER: _ClassVar[int]
    ENDED_BEFORE_FIELD_NUMBER: _ClassVar[int]
    TAG_FIELD_NUMBER: _ClassVar[int]
    CORRELATION_ID_FIELD_NUMBER: _ClassVar[int]
    GROUP_FIELD_NUMBER: _ClassVar[int]
    NOT_REDRIVEN_FIELD_NUMBER: _ClassVar[int]
    AS_OF_FIELD_NUMBER: _ClassVar[int]
    BATCH_FIELD_NUMBER: _ClassVar[int]
    PARENT_FIELD_NUMBER: _ClassVar[int]
    ORIGIN_FIELD_NUMBER: _ClassVar[int]
    queue: str
    kind: str
    states: _containers.RepeatedScalarFieldContainer[_jobs_pb2.JobState]
    ended_from: _timestamp_pb2.Timestamp
    ended_before: _timestamp_pb2.Timestamp
    tag: str
    correlation_id: str
    group: str
    not_redriven: bool
    as_of: int
    batch: str
    parent: str
    origin: _jobs_pb2.JobOrigin
    def __init__(self, queue: _Optional[str] = ..., kind: _Optional[str] = ..., states: _Optional[_Iterable[_Union[_jobs_pb2.JobState, str]]] = ..., ended_from: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., ended_before: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., tag: _Optional[str] = ..., correlation_id: _Optional[str] = ..., group: _Optional[str] = ..., not_redriven: bool = ..., as_of: _Optional[int] = ..., batch: _Optional[str] = ..., parent: _Optional[str] = ..., origin: _Optional[_Union[_jobs_pb2.JobOrigin, str]] = ...) -> None: ...

class PurgeHistoryRequest(_message.Message):
    __slots__ = ("jobs",)
    JOBS_FIELD_NUMBER: _ClassVar[int]
    jobs: EndedJobs
    def __init__(self, jobs: _Optional[_Union[EndedJobs, _Mapping]] = ...) -> None: ...

class PurgeHistoryResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class CountHistoryRequest(_message.Message):
    __slots__ = ("jobs", "page_token", "purgeable")
    JOBS_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    PURGEABLE_FIELD_NUMBER: _ClassVar[int]
    jobs: EndedJobs
    page_token: str
    purgeable: bool
    def __init__(self, jobs: _Optional[_Union[EndedJobs, _Mapping]] = ..., page_token: _Optional[str] = ..., purgeable: bool = ...) -> None: ...

class CountHistoryResponse(_message.Message):
    __slots__ = ("jobs", "next_page_token", "as_of")
    JOBS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    AS_OF_FIELD_NUMBER: _ClassVar[int]
    jobs: int
    next_page_token: str
    as_of: int
    def __init__(self, jobs: _Optional[int] = ..., next_page_token: _Optional[str] = ..., as_of: _Optional[int] = ...) -> None: ...

class Record(_message.Message):
    __slots__ = ("kind", "key", "payload", "restricted", "nonce")
    KIND_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    PAYLOAD_FIELD_NUMBER: _ClassVar[int]
    RESTRICTED_FIELD_NUMBER: _ClassVar[int]
    NONCE_FIELD_NUMBER: _ClassVar[int]
    kind: str
    key: str
    payload: _jobs_pb2.Payload
    restricted: bool
    nonce: int
    def __init__(self, kind: _Optional[str] = ..., key: _Optional[str] = ..., payload: _Optional[_Union[_jobs_pb2.Payload, _Mapping]] = ..., restricted: bool = ..., nonce: _Optional[int] = ...) -> None: ...

class WriteRecordRequest(_message.Message):
    __slots__ = ("record",)
    RECORD_FIELD_NUMBER: _ClassVar[int]
    record: Record
    def __init__(self, record: _Optional[_Union[Record, _Mapping]] = ...) -> None: ...

class WriteRecordResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class StoreRecordsRequest(_message.Message):
    __slots__ = ("records", "min_retention", "outlive_correlated")
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    MIN_RETENTION_FIELD_NUMBER: _ClassVar[int]
    OUTLIVE_CORRELATED_FIELD_NUMBER: _ClassVar[int]
    records: _containers.RepeatedCompositeFieldContainer[_jobs_pb2.JobSpec]
    min_retention: _duration_pb2.Duration
    outlive_correlated: bool
    def __init__(self, records: _Optional[_Iterable[_Union[_jobs_pb2.JobSpec, _Mapping]]] = ..., min_retention: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., outlive_correlated: bool = ...) -> None: ...

class StoreRecordsResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ReadRecordsRequest(_message.Message):
    __slots__ = ("kind", "key", "cursor", "since", "wait")
    KIND_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    SINCE_FIELD_NUMBER: _ClassVar[int]
    WAIT_FIELD_NUMBER: _ClassVar[int]
    kind: str
    key: str
    cursor: str
    since: _duration_pb2.Duration
    wait: _duration_pb2.Duration
    def __init__(self, kind: _Optional[str] = ..., key: _Optional[str] = ..., cursor: _Optional[str] = ..., since: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., wait: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ...) -> None: ...

class ReadRecordsResponse(_message.Message):
    __slots__ = ("records", "cursor")
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    CURSOR_FIELD_NUMBER: _ClassVar[int]
    records: _containers.RepeatedCompositeFieldContainer[Record]
    cursor: str
    def __init__(self, records: _Optional[_Iterable[_Union[Record, _Mapping]]] = ..., cursor: _Optional[str] = ...) -> None: ...
