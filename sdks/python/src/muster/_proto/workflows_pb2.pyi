from google.protobuf import duration_pb2 as _duration_pb2
from google.protobuf import struct_pb2 as _struct_pb2
from google.protobuf import timestamp_pb2 as _timestamp_pb2
from muster._proto import jobs_pb2 as _jobs_pb2
from muster._proto import rights_pb2 as _rights_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class ParentNeed(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    PARENT_NEED_UNSPECIFIED: _ClassVar[ParentNeed]
    PARENT_NEED_SUCCEEDED: _ClassVar[ParentNeed]
    PARENT_NEED_ENDED: _ClassVar[ParentNeed]
    PARENT_NEED_FAILED: _ClassVar[ParentNeed]

class WorkflowCondition(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    WORKFLOW_CONDITION_UNSPECIFIED: _ClassVar[WorkflowCondition]
    WORKFLOW_CONDITION_ANY_FAILED: _ClassVar[WorkflowCondition]
    WORKFLOW_CONDITION_FINALLY: _ClassVar[WorkflowCondition]

class WorkflowState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    WORKFLOW_STATE_UNSPECIFIED: _ClassVar[WorkflowState]
    WORKFLOW_STATE_RUNNING: _ClassVar[WorkflowState]
    WORKFLOW_STATE_SUCCEEDED: _ClassVar[WorkflowState]
    WORKFLOW_STATE_FAILED: _ClassVar[WorkflowState]
    WORKFLOW_STATE_CANCELLED: _ClassVar[WorkflowState]
PARENT_NEED_UNSPECIFIED: ParentNeed
PARENT_NEED_SUCCEEDED: ParentNeed
PARENT_NEED_ENDED: ParentNeed
PARENT_NEED_FAILED: ParentNeed
WORKFLOW_CONDITION_UNSPECIFIED: WorkflowCondition
WORKFLOW_CONDITION_ANY_FAILED: WorkflowCondition
WORKFLOW_CONDITION_FINALLY: WorkflowCondition
WORKFLOW_STATE_UNSPECIFIED: WorkflowState
WORKFLOW_STATE_RUNNING: WorkflowState
WORKFLOW_STATE_SUCCEEDED: WorkflowState
WORKFLOW_STATE_FAILED: WorkflowState
WORKFLOW_STATE_CANCELLED: WorkflowState

class WorkflowParent(_message.Message):
    __slots__ = ("name", "need")
    NAME_FIELD_NUMBER: _ClassVar[int]
    NEED_FIELD_NUMBER: _ClassVar[int]
    name: str
    need: ParentNeed
    def __init__(self, name: _Optional[str] = ..., need: _Optional[_Union[ParentNeed, str]] = ...) -> None: ...

class WorkflowJob(_message.Message):
    __slots__ = ("name", "job", "after", "when")
    NAME_FIELD_NUMBER: _ClassVar[int]
    JOB_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    WHEN_FIELD_NUMBER: _ClassVar[int]
    name: str
    job: _jobs_pb2.JobSpec
    after: _containers.RepeatedCompositeFieldContainer[WorkflowParent]
    when: WorkflowCondition
    def __init__(self, name: _Optional[str] = ..., job: _Optional[_Union[_jobs_pb2.JobSpec, _Mapping]] = ..., after: _Optional[_Iterable[_Union[WorkflowParent, _Mapping]]] = ..., when: _Optional[_Union[WorkflowCondition, str]] = ...) -> None: ...

class RunWorkflowRequest(_message.Message):
    __slots__ = ("id", "name", "jobs")
    ID_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    JOBS_FIELD_NUMBER: _ClassVar[int]
    id: str
    name: str
    jobs: _containers.RepeatedCompositeFieldContainer[WorkflowJob]
    def __init__(self, id: _Optional[str] = ..., name: _Optional[str] = ..., jobs: _Optional[_Iterable[_Union[WorkflowJob, _Mapping]]] = ...) -> None: ...

class RunWorkflowResponse(_message.Message):
    __slots__ = ("id", "existed")
    ID_FIELD_NUMBER: _ClassVar[int]
    EXISTED_FIELD_NUMBER: _ClassVar[int]
    id: str
    existed: bool
    def __init__(self, id: _Optional[str] = ..., existed: bool = ...) -> None: ...

class GetWorkflowRequest(_message.Message):
    __slots__ = ("id",)
    ID_FIELD_NUMBER: _ClassVar[int]
    id: str
    def __init__(self, id: _Optional[str] = ...) -> None: ...

class GetWorkflowResponse(_message.Message):
    __slots__ = ("workflow", "retry_obstacle")
    WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    RETRY_OBSTACLE_FIELD_NUMBER: _ClassVar[int]
    workflow: Workflow
    retry_obstacle: str
    def __init__(self, workflow: _Optional[_Union[Workflow, _Mapping]] = ..., retry_obstacle: _Optional[str] = ...) -> None: ...

class ListWorkflowsRequest(_message.Message):
    __slots__ = ("page_size", "after")
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    page_size: int
    after: str
    def __init__(self, page_size: _Optional[int] = ..., after: _Optional[str] = ...) -> None: ...

class ListWorkflowsResponse(_message.Message):
    __slots__ = ("workflows", "more")
    WORKFLOWS_FIELD_NUMBER: _ClassVar[int]
    MORE_FIELD_NUMBER: _ClassVar[int]
    workflows: _containers.RepeatedCompositeFieldContainer[Workflow]
    more: bool
    def __init__(self, workflows: _Optional[_Iterable[_Union[Workflow, _Mapping]]] = ..., more: bool = ...) -> None: ...

class CancelWorkflowRequest(_message.Message):
    __slots__ = ("id", "grace")
    ID_FIELD_NUMBER: _ClassVar[int]
    GRACE_FIELD_NUMBER: _ClassVar[int]
    id: str
    grace: _duration_pb2.Duration
    def __init__(self, id: _Optional[str] = ..., grace: _Optional[_Union[_duration_pb2.Duration, _Mapping]] = ...) -> None: ...

class CancelWorkflowResponse(_message.Message):
    __slots__ = ("cancelled", "running")
    CANCELLED_FIELD_NUMBER: _ClassVar[int]
    RUNNING_FIELD_NUMBER: _ClassVar[int]
    cancelled: int
    running: int
    def __init__(self, cancelled: _Optional[int] = ..., running: _Optional[int] = ...) -> None: ...

class RetryWorkflowRequest(_message.Message):
    __slots__ = ("id",)
    ID_FIELD_NUMBER: _ClassVar[int]
    id: str
    def __init__(self, id: _Optional[str] = ...) -> None: ...

class RetryWorkflowResponse(_message.Message):
    __slots__ = ("jobs",)
    JOBS_FIELD_NUMBER: _ClassVar[int]
    jobs: int
    def __init__(self, jobs: _Optional[int] = ...) -> None: ...

class Workflow(_message.Message):
    __slots__ = ("id", "name", "state", "created_at", "ended_at", "jobs", "succeeded", "dead", "cancelled", "expired", "skipped", "retries", "members")
    ID_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_FIELD_NUMBER: _ClassVar[int]
    ENDED_AT_FIELD_NUMBER: _ClassVar[int]
    JOBS_FIELD_NUMBER: _ClassVar[int]
    SUCCEEDED_FIELD_NUMBER: _ClassVar[int]
    DEAD_FIELD_NUMBER: _ClassVar[int]
    CANCELLED_FIELD_NUMBER: _ClassVar[int]
    EXPIRED_FIELD_NUMBER: _ClassVar[int]
    SKIPPED_FIELD_NUMBER: _ClassVar[int]
    RETRIES_FIELD_NUMBER: _ClassVar[int]
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    id: str
    name: str
    state: WorkflowState
    created_at: _timestamp_pb2.Timestamp
    ended_at: _timestamp_pb2.Timestamp
    jobs: int
    succeeded: int
    dead: int
    cancelled: int
    expired: int
    skipped: int
    retries: int
    members: _containers.RepeatedCompositeFieldContainer[WorkflowMember]
    def __init__(self, id: _Optional[str] = ..., name: _Optional[str] = ..., state: _Optional[_Union[WorkflowState, str]] = ..., created_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., ended_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., jobs: _Optional[int] = ..., succeeded: _Optional[int] = ..., dead: _Optional[int] = ..., cancelled: _Optional[int] = ..., expired: _Optional[int] = ..., skipped: _Optional[int] = ..., retries: _Optional[int] = ..., members: _Optional[_Iterable[_Union[WorkflowMember, _Mapping]]] = ...) -> None: ...

class WorkflowMember(_message.Message):
    __slots__ = ("name", "state", "job_id", "kind", "after", "error", "started_at", "ended_at", "when")
    NAME_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    JOB_ID_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    STARTED_AT_FIELD_NUMBER: _ClassVar[int]
    ENDED_AT_FIELD_NUMBER: _ClassVar[int]
    WHEN_FIELD_NUMBER: _ClassVar[int]
    name: str
    state: _jobs_pb2.JobState
    job_id: str
    kind: str
    after: _containers.RepeatedCompositeFieldContainer[WorkflowParent]
    error: _jobs_pb2.JobError
    started_at: _timestamp_pb2.Timestamp
    ended_at: _timestamp_pb2.Timestamp
    when: WorkflowCondition
    def __init__(self, name: _Optional[str] = ..., state: _Optional[_Union[_jobs_pb2.JobState, str]] = ..., job_id: _Optional[str] = ..., kind: _Optional[str] = ..., after: _Optional[_Iterable[_Union[WorkflowParent, _Mapping]]] = ..., error: _Optional[_Union[_jobs_pb2.JobError, _Mapping]] = ..., started_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., ended_at: _Optional[_Union[_timestamp_pb2.Timestamp, _Mapping]] = ..., when: _Optional[_Union[WorkflowCondition, str]] = ...) -> None: ...

class ParentResult(_message.Message):
    __slots__ = ("name", "job_id", "kind", "state", "result", "left_out", "error", "result_json")
    NAME_FIELD_NUMBER: _ClassVar[int]
    JOB_ID_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    RESULT_FIELD_NUMBER: _ClassVar[int]
    LEFT_OUT_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    RESULT_JSON_FIELD_NUMBER: _ClassVar[int]
    name: str
    job_id: str
    kind: str
    state: _jobs_pb2.JobState
    result: bytes
    left_out: bool
    error: _jobs_pb2.JobError
    result_json: _struct_pb2.Value
    def __init__(self, name: _Optional[str] = ..., job_id: _Optional[str] = ..., kind: _Optional[str] = ..., state: _Optional[_Union[_jobs_pb2.JobState, str]] = ..., result: _Optional[bytes] = ..., left_out: bool = ..., error: _Optional[_Union[_jobs_pb2.JobError, _Mapping]] = ..., result_json: _Optional[_Union[_struct_pb2.Value, _Mapping]] = ...) -> None: ...
