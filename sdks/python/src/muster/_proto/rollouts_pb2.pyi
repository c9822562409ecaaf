from google.protobuf import duration_pb2 as _duration_pb2
from google.protobuf import timestamp_pb2 as _timestamp_pb2
from muster._proto import jobs_pb2 as _jobs_pb2
from muster._proto import monitoring_pb2 as _monitoring_pb2
from muster._proto import rights_pb2 as _rights_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class RolloutState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ROLLOUT_STATE_UNSPECIFIED: _ClassVar[RolloutState]
    ROLLOUT_STATE_ACTIVE: _ClassVar[RolloutState]
    ROLLOUT_STATE_PROMOTED: _ClassVar[RolloutState]
    ROLLOUT_STATE_ROLLED_BACK: _ClassVar[RolloutState]
ROLLOUT_STATE_UNSPECIFIED: RolloutState
ROLLOUT_STATE_ACTIVE: RolloutState
ROLLOUT_STATE_PROMOTED: RolloutState
ROLLOUT_STATE_ROLLED_BACK: RolloutState

class RolloutTarget(_message.Message):
    __slots__ = ("kind", "queue", "all_tenants")
    KIND_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    ALL_TENANTS_FIELD_NUMBER: _ClassVar[int]
    kind: str
    queue: str
    all_tenants: bool
    def __init__(self, kind: _Optional[str] = ..., queue: _Optional[str] = ..., all_tenants: bool = ...) -> None: ...

class SetRolloutRequest(_message.Message):
    __slots__ = ("target", "build", "percent", "tenants", "fallback_after", "max_failure_percent", "min_attempts", "stable_fallback")
    TARGET_FIELD_NUMBER: _ClassVar[int]
    BUILD_FIELD_NUMBER: _ClassVar[int]
    PERCENT_FIELD_NUMBER: _ClassVar[int]
    TENANTS_FIELD_NUMBER: _ClassVar[int]
    FALLBACK_AFTER_FIELD_NUMBER: _ClassVar[int]
    MAX_FAILURE_PERCENT_FIELD_NUMBER: _ClassVar[int]
    MIN_ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    STABLE_FALLBACK_FIELD_NUMBER: _ClassVar[int]
    target: RolloutTarget
    build: str
    percent: int
    tenants: TenantList
    fallback_after: _duration_pb2.Duration
    max_failure_percent: int
    min_attempts: int
    stable_fallback: bool
    def __init__(self, target: _Optional[_Union[RolloutTarget, _Mapping]] = ..., build: _Optional[str] = ..., percent: _Optional[int] = ..., tenants: _Optional[_Union[TenantList, _Mapping]] = ..., fallback_after: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., max_failure_percent: _Optional[int] = ..., min_attempts: _Optional[int] = ..., stable_fallback: bool = ...) -> None: ...

class TenantList(_message.Message):
    __slots__ = ("names",)
    NAMES_FIELD_NUMBER: _ClassVar[int]
    names: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, names: _Optional[_Iterable[str]] = ...) -> None: ...

class SetRolloutResponse(_message.Message):
    __slots__ = ("rollout",)
    ROLLOUT_FIELD_NUMBER: _ClassVar[int]
    rollout: Rollout
    def __init__(self, rollout: _Optional[_Union[Rollout, _Mapping]] = ...) -> None: ...

class PromoteRolloutRequest(_message.Message):
    __slots__ = ("target",)
    TARGET_FIELD_NUMBER: _ClassVar[int]
    target: RolloutTarget
    def __init__(self, target: _Optional[_Union[RolloutTarget, _Mapping]] = ...) -> None: ...

class PromoteRolloutResponse(_message.Message):
    __slots__ = ("rollout",)
    ROLLOUT_FIELD_NUMBER: _ClassVar[int]
    rollout: Rollout
    def __init__(self, rollout: _Optional[_Union[Rollout, _Mapping]] = ...) -> None: ...

class RollBackRolloutRequest(_message.Message):
    __slots__ = ("target",)
    TARGET_FIELD_NUMBER: _ClassVar[int]
    target: RolloutTarget
    def __init__(self, target: _Optional[_Union[RolloutTarget, _Mapping]] = ...) -> None: ...

class RollBackRolloutResponse(_message.Message):
    __slots__ = ("rollout",)
    ROLLOUT_FIELD_NUMBER: _ClassVar[int]
    rollout: Rollout
    def __init__(self, rollout: _Optional[_Union[Rollout, _Mapping]] = ...) -> None: ...

class DeleteRolloutRequest(_message.Message):
    __slots__ = ("target",)
    TARGET_FIELD_NUMBER: _ClassVar[int]
    target: RolloutTarget
    def __init__(self, target: _Optional[_Union[RolloutTarget, _Mapping]] = ...) -> None: ...

class DeleteRolloutResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListRolloutsRequest(_message.Message):
    __slots__ = ("consistency",)
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    consistency: _jobs_pb2.Consistency
    def __init__(self, consistency: _Optional[_Union[_jobs_pb2.Consistency, str]] = ...) -> None: ...

class ListRolloutsResponse(_message.Message):
    __slots__ = ("rollouts", "freshness")
    ROLLOUTS_FIELD_NUMBER: _ClassVar[int]
    FRESHNESS_FIELD_NUMBER: _ClassVar[int]
    rollouts: _containers.RepeatedCompositeFieldContainer[Rollout]
    freshness: _jobs_pb2.Freshness
    def __init__(self, rollouts: _Optional[_Iterable[_Union[Rollout, _Mapping]]] = ..., freshness: _Optional[_Union[_jobs_pb2.Freshness, _Mapping]] = ...) -> None: ...

class Rollout(_message.Message):
    __slots__ = ("target", "build", "state", "percent", "tenants", "fallback_after", "max_failure_percent", "min_attempts", "started_at", "ended_at", "automatic", "builds", "rejected_builds", "stable_fallback", "problems")
    TARGET_FIELD_NUMBER: _ClassVar[int]
    BUILD_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    PERCENT_FIELD_NUMBER: _ClassVar[int]
    TENANTS_FIELD_NUMBER: _ClassVar[int]
    FALLBACK_AFTER_FIELD_NUMBER: _ClassVar[int]
    MAX_FAILURE_PERCENT_FIELD_NUMBER: _ClassVar[int]
    MIN_ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    STARTED_AT_FIELD_NUMBER: _ClassVar[int]
    ENDED_AT_FIELD_NUMBER: _ClassVar[int]
    AUTOMATIC_FIELD_NUMBER: _ClassVar[int]
    BUILDS_FIELD_NUMBER: _ClassVar[int]
    REJECTED_BUILDS_FIELD_NUMBER: _ClassVar[int]
    STABLE_FALLBACK_FIELD_NUMBER: _ClassVar[int]
    PROBLEMS_FIELD_NUMBER: _ClassVar[int]
    target: RolloutTarget
    build: str
    state: RolloutState
    percent: int
    tenants: _containers.RepeatedScalarFieldContainer[str]
    fallback_after: _duration_pb2.Duration
    max_failure_percent: int
    min_attempts: int
    started_at: _timestamp_pb2.Timestamp
    ended_at: _timestamp_pb2.Timestamp
    automatic: bool
    builds: _containers.RepeatedCompositeFieldContainer[BuildResults]
    rejected_builds: _containers.RepeatedScalarFieldContainer[str]
    stable_fallback: bool
    problems: _containers.RepeatedCompositeFieldContainer[_jobs_pb2.RoutingProblem]
    def __init__(self, target: _Optional[_Union[RolloutTarget, _Mapping]] = ..., build: _Optional[str] = ..., state: _Optional[_Union[RolloutState, str]] = ..., percent: _Optional[int] = ..., tenants: _Optional[_Iterable[str]] = ..., fallback_after: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., max_failure_percent: _Optional[int] = ..., min_attempts: _Optional[int] = ..., started_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., ended_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., automatic: bool = ..., builds: _Optional[_Iterable[_Union[BuildResults, _Mapping]]] = ..., rejected_builds: _Optional[_Iterable[str]] = ..., stable_fallback: bool = ..., problems: _Optional[_Iterable[_Union[_jobs_pb2.RoutingProblem, _Mapping]]] = ...) -> None: ...

class BuildResults(_message.Message):
    __slots__ = ("build", "workers", "succeeded", "failed", "failure_rate", "run")
    BUILD_FIELD_NUMBER: _ClassVar[int]
    WORKERS_FIELD_NUMBER: _ClassVar[int]
    SUCCEEDED_FIELD_NUMBER: _ClassVar[int]
    FAILED_FIELD_NUMBER: _ClassVar[int]
    FAILURE_RATE_FIELD_NUMBER: _ClassVar[int]
    RUN_FIELD_NUMBER: _ClassVar[int]
    build: str
    workers: int
    succeeded: int
    failed: int
    failure_rate: float
    run: _monitoring_pb2.Percentiles
    def __init__(self, build: _Optional[str] = ..., workers: _Optional[int] = ..., succeeded: _Optional[int] = ..., failed: _Optional[int] = ..., failure_rate: _Optional[float] = ..., run: _Optional[_Union[_monitoring_pb2.Percentiles, _Mapping]] = ...) -> None: ...
