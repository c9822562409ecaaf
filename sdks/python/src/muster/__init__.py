"""The Python SDK for Muster, a background-job cluster."""

from ._app import App, Job
from ._client import Client
from ._context import Context, StopReason, current
from ._errors import (
    BulkEnqueueError,
    ClusterError,
    DecodeError,
    DecryptionError,
    InvalidArgument,
    JobFailed,
    MusterError,
    NotDone,
    NotFound,
    OutcomeUnknown,
    WaitTimeout,
    WorkerError,
)
from ._failed_job import FailedJob
from ._functions import StepOptions
from ._groups import GroupedJob
from ._handles import BatchHandle, JobHandle, SignalledHandle, WorkflowHandle
from ._info import (
    AttemptInfo,
    BatchInfo,
    ErrorInfo,
    Event,
    JobInfo,
    JobState,
    Parent,
    Progress,
    Published,
    ScheduleInfo,
    Signalled,
    StepInfo,
    WatchToken,
    WorkflowInfo,
    WorkflowMember,
)
from ._keyring import Keyring
from ._options import Backoff, NewJob, Options, Priority, Unique, WaitFor
from ._outbox import Outbox
from ._outcomes import (
    ChildFailed,
    Permanent,
    Retry,
    Snooze,
    StepFailed,
    StepMismatch,
    StepTimedOut,
    Stopped,
    Suspended,
    Throttled,
)
from ._resource import Resource
from ._schedule import ScheduleOptions
from ._settings import Settings
from ._values import Duration
from ._waits import ChildHandle, StepHandle
from ._worker.worker import Worker
from ._workflow import Workflow

__version__ = "0.5.0"

__all__ = [
    "App",
    "AttemptInfo",
    "Backoff",
    "BatchHandle",
    "BatchInfo",
    "BulkEnqueueError",
    "ChildFailed",
    "ChildHandle",
    "Client",
    "ClusterError",
    "Context",
    "DecodeError",
    "DecryptionError",
    "Duration",
    "ErrorInfo",
    "Event",
    "FailedJob",
    "GroupedJob",
    "InvalidArgument",
    "Job",
    "JobFailed",
    "JobHandle",
    "JobInfo",
    "JobState",
    "Keyring",
    "MusterError",
    "NewJob",
    "NotDone",
    "NotFound",
    "Options",
    "Outbox",
    "OutcomeUnknown",
    "Parent",
    "Permanent",
    "Priority",
    "Progress",
    "Published",
    "Resource",
    "Retry",
    "ScheduleInfo",
    "ScheduleOptions",
    "Settings",
    "Signalled",
    "SignalledHandle",
    "Snooze",
    "StepFailed",
    "StepHandle",
    "StepInfo",
    "StepMismatch",
    "StepOptions",
    "StepTimedOut",
    "StopReason",
    "Stopped",
    "Suspended",
    "Throttled",
    "Unique",
    "WaitFor",
    "WaitTimeout",
    "WatchToken",
    "Worker",
    "WorkerError",
    "Workflow",
    "WorkflowHandle",
    "WorkflowInfo",
    "WorkflowMember",
    "current",
]
