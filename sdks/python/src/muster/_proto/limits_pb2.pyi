from google.protobuf import duration_pb2 as _duration_pb2
from google.protobuf import timestamp_pb2 as _timestamp_pb2
from muster._proto import rights_pb2 as _rights_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class LimitLevel(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    LIMIT_LEVEL_UNSPECIFIED: _ClassVar[LimitLevel]
    LIMIT_LEVEL_CLUSTER: _ClassVar[LimitLevel]
    LIMIT_LEVEL_TENANT: _ClassVar[LimitLevel]
    LIMIT_LEVEL_QUEUE: _ClassVar[LimitLevel]
    LIMIT_LEVEL_KIND: _ClassVar[LimitLevel]
    LIMIT_LEVEL_KEY: _ClassVar[LimitLevel]
LIMIT_LEVEL_UNSPECIFIED: LimitLevel
LIMIT_LEVEL_CLUSTER: LimitLevel
LIMIT_LEVEL_TENANT: LimitLevel
LIMIT_LEVEL_QUEUE: LimitLevel
LIMIT_LEVEL_KIND: LimitLevel
LIMIT_LEVEL_KEY: LimitLevel

class RateLimit(_message.Message):
    __slots__ = ("count", "period", "burst")
    COUNT_FIELD_NUMBER: _ClassVar[int]
    PERIOD_FIELD_NUMBER: _ClassVar[int]
    BURST_FIELD_NUMBER: _ClassVar[int]
    count: int
    period: _duration_pb2.Duration
    burst: int
    def __init__(self, count: _Optional[int] = ..., period: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., burst: _Optional[int] = ...) -> None: ...

class Limit(_message.Message):
    __slots__ = ("level", "tenants", "names", "rate", "concurrency", "unlimited", "note", "use", "shared")
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    TENANTS_FIELD_NUMBER: _ClassVar[int]
    NAMES_FIELD_NUMBER: _ClassVar[int]
    RATE_FIELD_NUMBER: _ClassVar[int]
    CONCURRENCY_FIELD_NUMBER: _ClassVar[int]
    UNLIMITED_FIELD_NUMBER: _ClassVar[int]
    NOTE_FIELD_NUMBER: _ClassVar[int]
    USE_FIELD_NUMBER: _ClassVar[int]
    SHARED_FIELD_NUMBER: _ClassVar[int]
    level: LimitLevel
    tenants: str
    names: str
    rate: RateLimit
    concurrency: int
    unlimited: bool
    note: str
    use: LimitUse
    shared: bool
    def __init__(self, level: _Optional[_Union[LimitLevel, str]] = ..., tenants: _Optional[str] = ..., names: _Optional[str] = ..., rate: _Optional[_Union[RateLimit, _Mapping]] = ..., concurrency: _Optional[int] = ..., unlimited: bool = ..., note: _Optional[str] = ..., use: _Optional[_Union[LimitUse, _Mapping]] = ..., shared: bool = ...) -> None: ...

class LimitUse(_message.Message):
    __slots__ = ("names", "running", "waiting", "closed")
    NAMES_FIELD_NUMBER: _ClassVar[int]
    RUNNING_FIELD_NUMBER: _ClassVar[int]
    WAITING_FIELD_NUMBER: _ClassVar[int]
    CLOSED_FIELD_NUMBER: _ClassVar[int]
    names: int
    running: int
    waiting: int
    closed: int
    def __init__(self, names: _Optional[int] = ..., running: _Optional[int] = ..., waiting: _Optional[int] = ..., closed: _Optional[int] = ...) -> None: ...

class SetLimitRequest(_message.Message):
    __slots__ = ("limit",)
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    limit: Limit
    def __init__(self, limit: _Optional[_Union[Limit, _Mapping]] = ...) -> None: ...

class SetLimitResponse(_message.Message):
    __slots__ = ("limit",)
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    limit: Limit
    def __init__(self, limit: _Optional[_Union[Limit, _Mapping]] = ...) -> None: ...

class DeleteLimitRequest(_message.Message):
    __slots__ = ("level", "tenants", "names", "shared")
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    TENANTS_FIELD_NUMBER: _ClassVar[int]
    NAMES_FIELD_NUMBER: _ClassVar[int]
    SHARED_FIELD_NUMBER: _ClassVar[int]
    level: LimitLevel
    tenants: str
    names: str
    shared: bool
    def __init__(self, level: _Optional[_Union[LimitLevel, str]] = ..., tenants: _Optional[str] = ..., names: _Optional[str] = ..., shared: bool = ...) -> None: ...

class DeleteLimitResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListLimitsRequest(_message.Message):
    __slots__ = ("all_tenants",)
    ALL_TENANTS_FIELD_NUMBER: _ClassVar[int]
    all_tenants: bool
    def __init__(self, all_tenants: bool = ...) -> None: ...

class ListLimitsResponse(_message.Message):
    __slots__ = ("limits", "shared_limits")
    LIMITS_FIELD_NUMBER: _ClassVar[int]
    SHARED_LIMITS_FIELD_NUMBER: _ClassVar[int]
    limits: _containers.RepeatedCompositeFieldContainer[Limit]
    shared_limits: _containers.RepeatedCompositeFieldContainer[Limit]
    def __init__(self, limits: _Optional[_Iterable[_Union[Limit, _Mapping]]] = ..., shared_limits: _Optional[_Iterable[_Union[Limit, _Mapping]]] = ...) -> None: ...

class ExplainLimitRequest(_message.Message):
    __slots__ = ("level", "name")
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    level: LimitLevel
    name: str
    def __init__(self, level: _Optional[_Union[LimitLevel, str]] = ..., name: _Optional[str] = ...) -> None: ...

class ExplainLimitResponse(_message.Message):
    __slots__ = ("rules", "tokens", "running", "waiting", "state", "opens_at", "holders", "waiters", "too_costly", "shared")
    class State(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        STATE_UNSPECIFIED: _ClassVar[ExplainLimitResponse.State]
        STATE_OPEN: _ClassVar[ExplainLimitResponse.State]
        STATE_FULL: _ClassVar[ExplainLimitResponse.State]
        STATE_SHUT: _ClassVar[ExplainLimitResponse.State]
        STATE_THROTTLED: _ClassVar[ExplainLimitResponse.State]
        STATE_PAUSED: _ClassVar[ExplainLimitResponse.State]
    STATE_UNSPECIFIED: ExplainLimitResponse.State
    STATE_OPEN: ExplainLimitResponse.State
    STATE_FULL: ExplainLimitResponse.State
    STATE_SHUT: ExplainLimitResponse.State
    STATE_THROTTLED: ExplainLimitResponse.State
    STATE_PAUSED: ExplainLimitResponse.State
    RULES_FIELD_NUMBER: _ClassVar[int]
    TOKENS_FIELD_NUMBER: _ClassVar[int]
    RUNNING_FIELD_NUMBER: _ClassVar[int]
    WAITING_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    OPENS_AT_FIELD_NUMBER: _ClassVar[int]
    HOLDERS_FIELD_NUMBER: _ClassVar[int]
    WAITERS_FIELD_NUMBER: _ClassVar[int]
    TOO_COSTLY_FIELD_NUMBER: _ClassVar[int]
    SHARED_FIELD_NUMBER: _ClassVar[int]
    rules: _containers.RepeatedCompositeFieldContainer[Limit]
    tokens: int
    running: int
    waiting: int
    state: ExplainLimitResponse.State
    opens_at: _timestamp_pb2.Timestamp
    holders: _containers.RepeatedScalarFieldContainer[str]
    waiters: _containers.RepeatedScalarFieldContainer[str]
    too_costly: _containers.RepeatedScalarFieldContainer[str]
    shared: _containers.RepeatedCompositeFieldContainer[ExplainLimitResponse]
    def __init__(self, rules: _Optional[_Iterable[_Union[Limit, _Mapping]]] = ..., tokens: _Optional[int] = ..., running: _Optional[int] = ..., waiting: _Optional[int] = ..., state: _Optional[_Union[ExplainLimitResponse.State, str]] = ..., opens_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., holders: _Optional[_Iterable[str]] = ..., waiters: _Optional[_Iterable[str]] = ..., too_costly: _Optional[_Iterable[str]] = ..., shared: _Optional[_Iterable[_Union[ExplainLimitResponse, _Mapping]]] = ...) -> None: ...

class OpenLimitKeyRequest(_message.Message):
    __slots__ = ("key",)
    KEY_FIELD_NUMBER: _ClassVar[int]
    key: str
    def __init__(self, key: _Optional[str] = ...) -> None: ...

class OpenLimitKeyResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...
