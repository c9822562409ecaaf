from google.protobuf import duration_pb2 as _duration_pb2
from google.protobuf import timestamp_pb2 as _timestamp_pb2
from muster._proto import jobs_pb2 as _jobs_pb2
from muster._proto import rights_pb2 as _rights_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class GetStatsRequest(_message.Message):
    __slots__ = ("since", "all_tenants", "consistency")
    SINCE_FIELD_NUMBER: _ClassVar[int]
    ALL_TENANTS_FIELD_NUMBER: _ClassVar[int]
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    since: _duration_pb2.Duration
    all_tenants: bool
    consistency: _jobs_pb2.Consistency
    def __init__(self, since: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., all_tenants: bool = ..., consistency: _Optional[_Union[_jobs_pb2.Consistency, str]] = ...) -> None: ...

class GetStatsResponse(_message.Message):
    __slots__ = ("step", "points", "freshness")
    STEP_FIELD_NUMBER: _ClassVar[int]
    POINTS_FIELD_NUMBER: _ClassVar[int]
    FRESHNESS_FIELD_NUMBER: _ClassVar[int]
    step: _duration_pb2.Duration
    points: _containers.RepeatedCompositeFieldContainer[StatsPoint]
    freshness: _jobs_pb2.Freshness
    def __init__(self, step: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., points: _Optional[_Iterable[_Union[StatsPoint, _Mapping]]] = ..., freshness: _Optional[_Union[_jobs_pb2.Freshness, _Mapping]] = ...) -> None: ...

class StatsPoint(_message.Message):
    __slots__ = ("enqueued", "started", "succeeded", "failed", "dead", "cancelled", "expired", "mean_wait", "longest_wait", "at_least")
    FROM_FIELD_NUMBER: _ClassVar[int]
    ENQUEUED_FIELD_NUMBER: _ClassVar[int]
    STARTED_FIELD_NUMBER: _ClassVar[int]
    SUCCEEDED_FIELD_NUMBER: _ClassVar[int]
    FAILED_FIELD_NUMBER: _ClassVar[int]
    DEAD_FIELD_NUMBER: _ClassVar[int]
    CANCELLED_FIELD_NUMBER: _ClassVar[int]
    EXPIRED_FIELD_NUMBER: _ClassVar[int]
    MEAN_WAIT_FIELD_NUMBER: _ClassVar[int]
    LONGEST_WAIT_FIELD_NUMBER: _ClassVar[int]
    AT_LEAST_FIELD_NUMBER: _ClassVar[int]
    enqueued: int
    started: int
    succeeded: int
    failed: int
    dead: int
    cancelled: int
    expired: int
    mean_wait: _duration_pb2.Duration
    longest_wait: _duration_pb2.Duration
    at_least: bool
    def __init__(self, enqueued: _Optional[int] = ..., started: _Optional[int] = ..., succeeded: _Optional[int] = ..., failed: _Optional[int] = ..., dead: _Optional[int] = ..., cancelled: _Optional[int] = ..., expired: _Optional[int] = ..., mean_wait: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., longest_wait: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., at_least: bool = ..., **kwargs) -> None: ...
