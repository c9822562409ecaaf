from muster._proto import history_pb2 as _history_pb2
from muster._proto import jobs_pb2 as _jobs_pb2
from muster._proto import limits_pb2 as _limits_pb2
from muster._proto import rights_pb2 as _rights_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class CopyJobRequest(_message.Message):
    __slots__ = ("id", "new_id", "kind", "queue", "priority", "payload")
    ID_FIELD_NUMBER: _ClassVar[int]
    NEW_ID_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    PRIORITY_FIELD_NUMBER: _ClassVar[int]
    PAYLOAD_FIELD_NUMBER: _ClassVar[int]
    id: str
    new_id: str
    kind: str
    queue: str
    priority: _jobs_pb2.Priority
    payload: _jobs_pb2.Payload
    def __init__(self, id: _Optional[str] = ..., new_id: _Optional[str] = ..., kind: _Optional[str] = ..., queue: _Optional[str] = ..., priority: _Optional[_Union[_jobs_pb2.Priority, str]] = ..., payload: _Optional[_Union[_jobs_pb2.Payload, _Mapping]] = ...) -> None: ...

class CopyJobResponse(_message.Message):
    __slots__ = ("job",)
    JOB_FIELD_NUMBER: _ClassVar[int]
    job: _jobs_pb2.Enqueued
    def __init__(self, job: _Optional[_Union[_jobs_pb2.Enqueued, _Mapping]] = ...) -> None: ...

class ReplayJobsRequest(_message.Message):
    __slots__ = ("ids",)
    IDS_FIELD_NUMBER: _ClassVar[int]
    ids: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, ids: _Optional[_Iterable[str]] = ...) -> None: ...

class ReplayJobsResponse(_message.Message):
    __slots__ = ("jobs",)
    JOBS_FIELD_NUMBER: _ClassVar[int]
    jobs: _containers.RepeatedCompositeFieldContainer[Replayed]
    def __init__(self, jobs: _Optional[_Iterable[_Union[Replayed, _Mapping]]] = ...) -> None: ...

class Replayed(_message.Message):
    __slots__ = ("original_id", "id", "reason", "message")
    ORIGINAL_ID_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    original_id: str
    id: str
    reason: str
    message: str
    def __init__(self, original_id: _Optional[str] = ..., id: _Optional[str] = ..., reason: _Optional[str] = ..., message: _Optional[str] = ...) -> None: ...

class StartReplayRequest(_message.Message):
    __slots__ = ("jobs", "rate", "limit", "include_older", "tenants")
    JOBS_FIELD_NUMBER: _ClassVar[int]
    RATE_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_OLDER_FIELD_NUMBER: _ClassVar[int]
    TENANTS_FIELD_NUMBER: _ClassVar[int]
    jobs: _history_pb2.EndedJobs
    rate: _limits_pb2.RateLimit
    limit: int
    include_older: bool
    tenants: str
    def __init__(self, jobs: _Optional[_Union[_history_pb2.EndedJobs, _Mapping]] = ..., rate: _Optional[_Union[_limits_pb2.RateLimit, _Mapping]] = ..., limit: _Optional[int] = ..., include_older: bool = ..., tenants: _Optional[str] = ...) -> None: ...

class StartReplayResponse(_message.Message):
    __slots__ = ("id",)
    ID_FIELD_NUMBER: _ClassVar[int]
    id: str
    def __init__(self, id: _Optional[str] = ...) -> None: ...
