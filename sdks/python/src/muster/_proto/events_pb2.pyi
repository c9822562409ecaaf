from google.protobuf import duration_pb2 as _duration_pb2
from google.protobuf import timestamp_pb2 as _timestamp_pb2
from muster._proto import jobs_pb2 as _jobs_pb2
from muster._proto import rights_pb2 as _rights_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class PublishEventRequest(_message.Message):
    __slots__ = ("name", "id", "payload", "metadata", "key", "keep_for")
    class MetadataEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    PAYLOAD_FIELD_NUMBER: _ClassVar[int]
    METADATA_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    KEEP_FOR_FIELD_NUMBER: _ClassVar[int]
    name: str
    id: str
    payload: _jobs_pb2.Payload
    metadata: _containers.ScalarMap[str, str]
    key: str
    keep_for: _duration_pb2.Duration
    def __init__(self, name: _Optional[str] = ..., id: _Optional[str] = ..., payload: _Optional[_Union[_jobs_pb2.Payload, _Mapping]] = ..., metadata: _Optional[_Mapping[str, str]] = ..., key: _Optional[str] = ..., keep_for: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ...) -> None: ...

class PublishEventResponse(_message.Message):
    __slots__ = ("id", "existed", "jobs", "woken")
    ID_FIELD_NUMBER: _ClassVar[int]
    EXISTED_FIELD_NUMBER: _ClassVar[int]
    JOBS_FIELD_NUMBER: _ClassVar[int]
    WOKEN_FIELD_NUMBER: _ClassVar[int]
    id: str
    existed: bool
    jobs: _containers.RepeatedCompositeFieldContainer[EventJob]
    woken: int
    def __init__(self, id: _Optional[str] = ..., existed: bool = ..., jobs: _Optional[_Iterable[_Union[EventJob, _Mapping]]] = ..., woken: _Optional[int] = ...) -> None: ...

class EventJob(_message.Message):
    __slots__ = ("rule", "job")
    RULE_FIELD_NUMBER: _ClassVar[int]
    JOB_FIELD_NUMBER: _ClassVar[int]
    rule: str
    job: _jobs_pb2.Enqueued
    def __init__(self, rule: _Optional[str] = ..., job: _Optional[_Union[_jobs_pb2.Enqueued, _Mapping]] = ...) -> None: ...

class EventRule(_message.Message):
    __slots__ = ("name", "event", "filter", "job", "matched", "matched_at")
    class FilterEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    NAME_FIELD_NUMBER: _ClassVar[int]
    EVENT_FIELD_NUMBER: _ClassVar[int]
    FILTER_FIELD_NUMBER: _ClassVar[int]
    JOB_FIELD_NUMBER: _ClassVar[int]
    MATCHED_FIELD_NUMBER: _ClassVar[int]
    MATCHED_AT_FIELD_NUMBER: _ClassVar[int]
    name: str
    event: str
    filter: _containers.ScalarMap[str, str]
    job: _jobs_pb2.JobSpec
    matched: int
    matched_at: _timestamp_pb2.Timestamp
    def __init__(self, name: _Optional[str] = ..., event: _Optional[str] = ..., filter: _Optional[_Mapping[str, str]] = ..., job: _Optional[_Union[_jobs_pb2.JobSpec, _Mapping]] = ..., matched: _Optional[int] = ..., matched_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ...) -> None: ...

class SetEventRuleRequest(_message.Message):
    __slots__ = ("rule",)
    RULE_FIELD_NUMBER: _ClassVar[int]
    rule: EventRule
    def __init__(self, rule: _Optional[_Union[EventRule, _Mapping]] = ...) -> None: ...

class SetEventRuleResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class DeleteEventRuleRequest(_message.Message):
    __slots__ = ("name",)
    NAME_FIELD_NUMBER: _ClassVar[int]
    name: str
    def __init__(self, name: _Optional[str] = ...) -> None: ...

class DeleteEventRuleResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListEventRulesRequest(_message.Message):
    __slots__ = ("page_size", "after")
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    page_size: int
    after: str
    def __init__(self, page_size: _Optional[int] = ..., after: _Optional[str] = ...) -> None: ...

class ListEventRulesResponse(_message.Message):
    __slots__ = ("rules", "more")
    RULES_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    rules: _containers.RepeatedCompositeFieldContainer[EventRule]
    more: bool
    def __init__(self, rules: _Optional[_Iterable[_Union[EventRule, _Mapping]]] = ..., more: bool = ...) -> None: ...
