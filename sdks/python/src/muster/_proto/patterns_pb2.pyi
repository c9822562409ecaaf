from google.protobuf import timestamp_pb2 as _timestamp_pb2
from muster._proto import admin_pb2 as _admin_pb2
from muster._proto import limits_pb2 as _limits_pb2
from muster._proto import rights_pb2 as _rights_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class PatternTarget(_message.Message):
    __slots__ = ("level", "name", "tenants")
    LEVEL_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    TENANTS_FIELD_NUMBER: _ClassVar[int]
    level: _limits_pb2.LimitLevel
    name: str
    tenants: str
    def __init__(self, level: _Optional[_Union[_limits_pb2.LimitLevel, str]] = ..., name: _Optional[str] = ..., tenants: _Optional[str] = ...) -> None: ...

class PauseByPatternRequest(_message.Message):
    __slots__ = ("target", "note")
    TARGET_FIELD_NUMBER: _ClassVar[int]
    NOTE_FIELD_NUMBER: _ClassVar[int]
    target: PatternTarget
    note: str
    def __init__(self, target: _Optional[_Union[PatternTarget, _Mapping]] = ..., note: _Optional[str] = ...) -> None: ...

class PauseByPatternResponse(_message.Message):
    __slots__ = ("tenant_count",)
    TENANT_COUNT_FIELD_NUMBER: _ClassVar[int]
    tenant_count: int
    def __init__(self, tenant_count: _Optional[int] = ...) -> None: ...

class ResumeByPatternRequest(_message.Message):
    __slots__ = ("target",)
    TARGET_FIELD_NUMBER: _ClassVar[int]
    target: PatternTarget
    def __init__(self, target: _Optional[_Union[PatternTarget, _Mapping]] = ...) -> None: ...

class ResumeByPatternResponse(_message.Message):
    __slots__ = ("tenant_count",)
    TENANT_COUNT_FIELD_NUMBER: _ClassVar[int]
    tenant_count: int
    def __init__(self, tenant_count: _Optional[int] = ...) -> None: ...

class SetDefaultsByPatternRequest(_message.Message):
    __slots__ = ("target", "set", "clear")
    TARGET_FIELD_NUMBER: _ClassVar[int]
    SET_FIELD_NUMBER: _ClassVar[int]
    CLEAR_FIELD_NUMBER: _ClassVar[int]
    target: PatternTarget
    set: _admin_pb2.JobDefaults
    clear: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, target: _Optional[_Union[PatternTarget, _Mapping]] = ..., set: _Optional[_Union[_admin_pb2.JobDefaults, _Mapping]] = ..., clear: _Optional[_Iterable[str]] = ...) -> None: ...

class SetDefaultsByPatternResponse(_message.Message):
    __slots__ = ("defaults", "tenant_count")
    DEFAULTS_FIELD_NUMBER: _ClassVar[int]
    TENANT_COUNT_FIELD_NUMBER: _ClassVar[int]
    defaults: _admin_pb2.JobDefaults
    tenant_count: int
    def __init__(self, defaults: _Optional[_Union[_admin_pb2.JobDefaults, _Mapping]] = ..., tenant_count: _Optional[int] = ...) -> None: ...

class ListPatternSettingsRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListPatternSettingsResponse(_message.Message):
    __slots__ = ("settings",)
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    settings: _containers.RepeatedCompositeFieldContainer[PatternSettings]
    def __init__(self, settings: _Optional[_Iterable[_Union[PatternSettings, _Mapping]]] = ...) -> None: ...

class PatternSettings(_message.Message):
    __slots__ = ("target", "paused_at", "paused_by", "note", "defaults")
    TARGET_FIELD_NUMBER: _ClassVar[int]
    PAUSED_AT_FIELD_NUMBER: _ClassVar[int]
    PAUSED_BY_FIELD_NUMBER: _ClassVar[int]
    NOTE_FIELD_NUMBER: _ClassVar[int]
    DEFAULTS_FIELD_NUMBER: _ClassVar[int]
    target: PatternTarget
    paused_at: _timestamp_pb2.Timestamp
    paused_by: str
    note: str
    defaults: _admin_pb2.JobDefaults
    def __init__(self, target: _Optional[_Union[PatternTarget, _Mapping]] = ..., paused_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., paused_by: _Optional[str] = ..., note: _Optional[str] = ..., defaults: _Optional[_Union[_admin_pb2.JobDefaults, _Mapping]] = ...) -> None: ...
