from google.protobuf import timestamp_pb2 as _timestamp_pb2
from muster._proto import jobs_pb2 as _jobs_pb2
from muster._proto import rights_pb2 as _rights_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class UsageDimension(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    USAGE_DIMENSION_UNSPECIFIED: _ClassVar[UsageDimension]
    USAGE_DIMENSION_TENANT: _ClassVar[UsageDimension]
    USAGE_DIMENSION_KIND: _ClassVar[UsageDimension]
    USAGE_DIMENSION_DAY: _ClassVar[UsageDimension]

class WasteCause(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    WASTE_CAUSE_UNSPECIFIED: _ClassVar[WasteCause]
    WASTE_CAUSE_FAILED_ATTEMPTS: _ClassVar[WasteCause]
    WASTE_CAUSE_REPEATED_ATTEMPTS: _ClassVar[WasteCause]
    WASTE_CAUSE_OVERSIZED_PAYLOADS: _ClassVar[WasteCause]
    WASTE_CAUSE_IDLE_SLOTS: _ClassVar[WasteCause]
USAGE_DIMENSION_UNSPECIFIED: UsageDimension
USAGE_DIMENSION_TENANT: UsageDimension
USAGE_DIMENSION_KIND: UsageDimension
USAGE_DIMENSION_DAY: UsageDimension
WASTE_CAUSE_UNSPECIFIED: WasteCause
WASTE_CAUSE_FAILED_ATTEMPTS: WasteCause
WASTE_CAUSE_REPEATED_ATTEMPTS: WasteCause
WASTE_CAUSE_OVERSIZED_PAYLOADS: WasteCause
WASTE_CAUSE_IDLE_SLOTS: WasteCause

class Prices(_message.Message):
    __slots__ = ("currency", "million_jobs", "million_attempts", "slot_hour", "payload_gib", "stored_gib_day")
    CURRENCY_FIELD_NUMBER: _ClassVar[int]
    MILLION_JOBS_FIELD_NUMBER: _ClassVar[int]
    MILLION_ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    SLOT_HOUR_FIELD_NUMBER: _ClassVar[int]
    PAYLOAD_GIB_FIELD_NUMBER: _ClassVar[int]
    STORED_GIB_DAY_FIELD_NUMBER: _ClassVar[int]
    currency: str
    million_jobs: float
    million_attempts: float
    slot_hour: float
    payload_gib: float
    stored_gib_day: float
    def __init__(self, currency: _Optional[str] = ..., million_jobs: _Optional[float] = ..., million_attempts: _Optional[float] = ..., slot_hour: _Optional[float] = ..., payload_gib: _Optional[float] = ..., stored_gib_day: _Optional[float] = ...) -> None: ...

class GetUsageRequest(_message.Message):
    __slots__ = ("to", "all_tenants", "kind", "group_by", "page_size", "offset", "consistency")
    FROM_FIELD_NUMBER: _ClassVar[int]
    TO_FIELD_NUMBER: _ClassVar[int]
    ALL_TENANTS_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    GROUP_BY_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    OFFSET_FIELD_NUMBER: _ClassVar[int]
    CONSISTENCY_FIELD_NUMBER: _ClassVar[int]
    to: str
    all_tenants: bool
    kind: str
    group_by: _containers.RepeatedScalarFieldContainer[UsageDimension]
    page_size: int
    offset: int
    consistency: _jobs_pb2.Consistency
    def __init__(self, to: _Optional[str] = ..., all_tenants: bool = ..., kind: _Optional[str] = ..., group_by: _Optional[_Iterable[_Union[UsageDimension, str]]] = ..., page_size: _Optional[int] = ..., offset: _Optional[int] = ..., consistency: _Optional[_Union[_jobs_pb2.Consistency, str]] = ..., **kwargs) -> None: ...

class GetUsageResponse(_message.Message):
    __slots__ = ("to", "prices", "rows", "more_rows", "total", "waste", "as_of", "freshness")
    FROM_FIELD_NUMBER: _ClassVar[int]
    TO_FIELD_NUMBER: _ClassVar[int]
    PRICES_FIELD_NUMBER: _ClassVar[int]
    ROWS_FIELD_NUMBER: _ClassVar[int]
    MORE_ROWS_FIELD_NUMBER: _ClassVar[int]
    TOTAL_FIELD_NUMBER: _ClassVar[int]
    WASTE_FIELD_NUMBER: _ClassVar[int]
    AS_OF_FIELD_NUMBER: _ClassVar[int]
    FRESHNESS_FIELD_NUMBER: _ClassVar[int]
    to: str
    prices: Prices
    rows: _containers.RepeatedCompositeFieldContainer[UsageRow]
    more_rows: int
    total: UsageRow
    waste: _containers.RepeatedCompositeFieldContainer[Waste]
    as_of: _timestamp_pb2.Timestamp
    freshness: _jobs_pb2.Freshness
    def __init__(self, to: _Optional[str] = ..., prices: _Optional[_Union[Prices, _Mapping]] = ..., rows: _Optional[_Iterable[_Union[UsageRow, _Mapping]]] = ..., more_rows: _Optional[int] = ..., total: _Optional[_Union[UsageRow, _Mapping]] = ..., waste: _Optional[_Iterable[_Union[Waste, _Mapping]]] = ..., as_of: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., freshness: _Optional[_Union[_jobs_pb2.Freshness, _Mapping]] = ..., **kwargs) -> None: ...

class UsageRow(_message.Message):
    __slots__ = ("tenant", "kind", "day", "jobs", "attempts", "slot_seconds", "payload_bytes", "stored_byte_days", "cost", "cost_per_job", "projected_cost")
    TENANT_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    DAY_FIELD_NUMBER: _ClassVar[int]
    JOBS_FIELD_NUMBER: _ClassVar[int]
    ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    SLOT_SECONDS_FIELD_NUMBER: _ClassVar[int]
    PAYLOAD_BYTES_FIELD_NUMBER: _ClassVar[int]
    STORED_BYTE_DAYS_FIELD_NUMBER: _ClassVar[int]
    COST_FIELD_NUMBER: _ClassVar[int]
    COST_PER_JOB_FIELD_NUMBER: _ClassVar[int]
    PROJECTED_COST_FIELD_NUMBER: _ClassVar[int]
    tenant: str
    kind: str
    day: str
    jobs: int
    attempts: int
    slot_seconds: float
    payload_bytes: int
    stored_byte_days: float
    cost: float
    cost_per_job: float
    projected_cost: float
    def __init__(self, tenant: _Optional[str] = ..., kind: _Optional[str] = ..., day: _Optional[str] = ..., jobs: _Optional[int] = ..., attempts: _Optional[int] = ..., slot_seconds: _Optional[float] = ..., payload_bytes: _Optional[int] = ..., stored_byte_days: _Optional[float] = ..., cost: _Optional[float] = ..., cost_per_job: _Optional[float] = ..., projected_cost: _Optional[float] = ...) -> None: ...

class Waste(_message.Message):
    __slots__ = ("cause", "tenant", "kind", "count", "slot_seconds", "bytes", "cost")
    CAUSE_FIELD_NUMBER: _ClassVar[int]
    TENANT_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    COUNT_FIELD_NUMBER: _ClassVar[int]
    SLOT_SECONDS_FIELD_NUMBER: _ClassVar[int]
    BYTES_FIELD_NUMBER: _ClassVar[int]
    COST_FIELD_NUMBER: _ClassVar[int]
    cause: WasteCause
    tenant: str
    kind: str
    count: int
    slot_seconds: float
    bytes: int
    cost: float
    def __init__(self, cause: _Optional[_Union[WasteCause, str]] = ..., tenant: _Optional[str] = ..., kind: _Optional[str] = ..., count: _Optional[int] = ..., slot_seconds: _Optional[float] = ..., bytes: _Optional[int] = ..., cost: _Optional[float] = ...) -> None: ...

class GetPricesRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class GetPricesResponse(_message.Message):
    __slots__ = ("prices",)
    PRICES_FIELD_NUMBER: _ClassVar[int]
    prices: Prices
    def __init__(self, prices: _Optional[_Union[Prices, _Mapping]] = ...) -> None: ...

class SetPricesRequest(_message.Message):
    __slots__ = ("prices",)
    PRICES_FIELD_NUMBER: _ClassVar[int]
    prices: Prices
    def __init__(self, prices: _Optional[_Union[Prices, _Mapping]] = ...) -> None: ...

class SetPricesResponse(_message.Message):
    __slots__ = ("prices",)
    PRICES_FIELD_NUMBER: _ClassVar[int]
    prices: Prices
    def __init__(self, prices: _Optional[_Union[Prices, _Mapping]] = ...) -> None: ...

class GetHistoryQuotaRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class GetHistoryQuotaResponse(_message.Message):
    __slots__ = ("bytes_max",)
    BYTES_MAX_FIELD_NUMBER: _ClassVar[int]
    bytes_max: int
    def __init__(self, bytes_max: _Optional[int] = ...) -> None: ...

class SetHistoryQuotaRequest(_message.Message):
    __slots__ = ("name", "bytes_max")
    NAME_FIELD_NUMBER: _ClassVar[int]
    BYTES_MAX_FIELD_NUMBER: _ClassVar[int]
    name: str
    bytes_max: int
    def __init__(self, name: _Optional[str] = ..., bytes_max: _Optional[int] = ...) -> None: ...

class SetHistoryQuotaResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...
