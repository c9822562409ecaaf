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

class AlertGrouping(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ALERT_GROUPING_UNSPECIFIED: _ClassVar[AlertGrouping]
    ALERT_GROUPING_KIND: _ClassVar[AlertGrouping]
    ALERT_GROUPING_QUEUE: _ClassVar[AlertGrouping]
    ALERT_GROUPING_TOTAL: _ClassVar[AlertGrouping]
ALERT_GROUPING_UNSPECIFIED: AlertGrouping
ALERT_GROUPING_KIND: AlertGrouping
ALERT_GROUPING_QUEUE: AlertGrouping
ALERT_GROUPING_TOTAL: AlertGrouping

class AlertRule(_message.Message):
    __slots__ = ("name", "failure_rate", "dead_jobs", "latency", "backlog", "no_workers", "schedule", "expired_jobs", "blocked_keys", "window", "queue", "kind", "grouping", "notify", "min_duration", "tenants")
    NAME_FIELD_NUMBER: _ClassVar[int]
    FAILURE_RATE_FIELD_NUMBER: _ClassVar[int]
    DEAD_JOBS_FIELD_NUMBER: _ClassVar[int]
    LATENCY_FIELD_NUMBER: _ClassVar[int]
    BACKLOG_FIELD_NUMBER: _ClassVar[int]
    NO_WORKERS_FIELD_NUMBER: _ClassVar[int]
    SCHEDULE_FIELD_NUMBER: _ClassVar[int]
    EXPIRED_JOBS_FIELD_NUMBER: _ClassVar[int]
    BLOCKED_KEYS_FIELD_NUMBER: _ClassVar[int]
    WINDOW_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    GROUPING_FIELD_NUMBER: _ClassVar[int]
    NOTIFY_FIELD_NUMBER: _ClassVar[int]
    MIN_DURATION_FIELD_NUMBER: _ClassVar[int]
    TENANTS_FIELD_NUMBER: _ClassVar[int]
    name: str
    failure_rate: FailureRateCondition
    dead_jobs: int
    latency: _duration_pb2.Duration
    backlog: int
    no_workers: _duration_pb2.Duration
    schedule: ScheduleCondition
    expired_jobs: int
    blocked_keys: int
    window: _duration_pb2.Duration
    queue: str
    kind: str
    grouping: AlertGrouping
    notify: _containers.RepeatedCompositeFieldContainer[AlertDestination]
    min_duration: _duration_pb2.Duration
    tenants: str
    def __init__(self, name: _Optional[str] = ..., failure_rate: _Optional[_Union[FailureRateCondition, _Mapping]] = ..., dead_jobs: _Optional[int] = ..., latency: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., backlog: _Optional[int] = ..., no_workers: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., schedule: _Optional[_Union[ScheduleCondition, _Mapping]] = ..., expired_jobs: _Optional[int] = ..., blocked_keys: _Optional[int] = ..., window: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., queue: _Optional[str] = ..., kind: _Optional[str] = ..., grouping: _Optional[_Union[AlertGrouping, str]] = ..., notify: _Optional[_Iterable[_Union[AlertDestination, _Mapping]]] = ..., min_duration: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., tenants: _Optional[str] = ...) -> None: ...

class FailureRateCondition(_message.Message):
    __slots__ = ("percent", "min_attempts")
    PERCENT_FIELD_NUMBER: _ClassVar[int]
    MIN_ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    percent: int
    min_attempts: int
    def __init__(self, percent: _Optional[int] = ..., min_attempts: _Optional[int] = ...) -> None: ...

class ScheduleCondition(_message.Message):
    __slots__ = ("name",)
    NAME_FIELD_NUMBER: _ClassVar[int]
    name: str
    def __init__(self, name: _Optional[str] = ...) -> None: ...

class AlertDestination(_message.Message):
    __slots__ = ("webhook", "kind", "queue")
    WEBHOOK_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    webhook: str
    kind: str
    queue: str
    def __init__(self, webhook: _Optional[str] = ..., kind: _Optional[str] = ..., queue: _Optional[str] = ...) -> None: ...

class AlertRuleStatus(_message.Message):
    __slots__ = ("tenant", "rule", "firing", "silenced_until", "silence_note")
    TENANT_FIELD_NUMBER: _ClassVar[int]
    RULE_FIELD_NUMBER: _ClassVar[int]
    FIRING_FIELD_NUMBER: _ClassVar[int]
    SILENCED_UNTIL_FIELD_NUMBER: _ClassVar[int]
    SILENCE_NOTE_FIELD_NUMBER: _ClassVar[int]
    tenant: str
    rule: AlertRule
    firing: _containers.RepeatedCompositeFieldContainer[FiringAlert]
    silenced_until: _timestamp_pb2.Timestamp
    silence_note: str
    def __init__(self, tenant: _Optional[str] = ..., rule: _Optional[_Union[AlertRule, _Mapping]] = ..., firing: _Optional[_Iterable[_Union[FiringAlert, _Mapping]]] = ..., silenced_until: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., silence_note: _Optional[str] = ...) -> None: ...

class FiringAlert(_message.Message):
    __slots__ = ("subject", "since", "summary")
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    SINCE_FIELD_NUMBER: _ClassVar[int]
    SUMMARY_FIELD_NUMBER: _ClassVar[int]
    subject: str
    since: _timestamp_pb2.Timestamp
    summary: str
    def __init__(self, subject: _Optional[str] = ..., since: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., summary: _Optional[str] = ...) -> None: ...

class SetAlertRuleRequest(_message.Message):
    __slots__ = ("rule",)
    RULE_FIELD_NUMBER: _ClassVar[int]
    rule: AlertRule
    def __init__(self, rule: _Optional[_Union[AlertRule, _Mapping]] = ...) -> None: ...

class SetAlertRuleResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class DeleteAlertRuleRequest(_message.Message):
    __slots__ = ("name",)
    NAME_FIELD_NUMBER: _ClassVar[int]
    name: str
    def __init__(self, name: _Optional[str] = ...) -> None: ...

class DeleteAlertRuleResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListAlertsRequest(_message.Message):
    __slots__ = ("all_tenants", "firing_only", "consistency")
    ALL_TENANTS_FIELD_NUMBER: _ClassVar[int]
    FIRING_ONLY_FIELD_NUMBER: _ClassVar[int]
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    all_tenants: bool
    firing_only: bool
    consistency: _jobs_pb2.Consistency
    def __init__(self, all_tenants: bool = ..., firing_only: bool = ..., consistency: _Optional[_Union[_jobs_pb2.Consistency, str]] = ...) -> None: ...

class ListAlertsResponse(_message.Message):
    __slots__ = ("rules", "more", "webhooks", "freshness")
    RULES_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    WEBHOOKS_FIELD_NUMBER: _ClassVar[int]
    FRESHNESS_FIELD_NUMBER: _ClassVar[int]
    rules: _containers.RepeatedCompositeFieldContainer[AlertRuleStatus]
    more: bool
    webhooks: _containers.RepeatedScalarFieldContainer[str]
    freshness: _jobs_pb2.Freshness
    def __init__(self, rules: _Optional[_Iterable[_Union[AlertRuleStatus, _Mapping]]] = ..., more: bool = ..., webhooks: _Optional[_Iterable[str]] = ..., freshness: _Optional[_Union[_jobs_pb2.Freshness, _Mapping]] = ...) -> None: ...

class SilenceAlertRuleRequest(_message.Message):
    __slots__ = ("name", "duration", "note")
    NAME_FIELD_NUMBER: _ClassVar[int]
    DURATION_FIELD_NUMBER: _ClassVar[int]
    NOTE_FIELD_NUMBER: _ClassVar[int]
    name: str
    duration: _duration_pb2.Duration
    note: str
    def __init__(self, name: _Optional[str] = ..., duration: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ..., note: _Optional[str] = ...) -> None: ...

class SilenceAlertRuleResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class TestAlertRuleRequest(_message.Message):
    __slots__ = ("name",)
    NAME_FIELD_NUMBER: _ClassVar[int]
    name: str
    def __init__(self, name: _Optional[str] = ...) -> None: ...

class TestAlertRuleResponse(_message.Message):
    __slots__ = ("job_ids",)
    JOB_IDS_FIELD_NUMBER: _ClassVar[int]
    job_ids: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, job_ids: _Optional[_Iterable[str]] = ...) -> None: ...
