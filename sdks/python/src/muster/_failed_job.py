"""The job for which an `on_failure` job was enqueued."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import Any, TypeVar, overload

from . import _json, _results
from ._codec import Codec
from ._info import ErrorInfo, JobState, StepInfo, error_info, job_state, step_info
from ._ledger import function_record
from ._proto import jobs_pb2, workers_pb2

T = TypeVar("T")


@dataclass(frozen=True)
class FailedJob:
    """A dead, cancelled or expired job. One of its functions may have had its effect without being stored."""

    id: str
    kind: str
    state: JobState
    error: ErrorInfo | None
    #: All steps and signals, in the order in which they were recorded.
    timeline: list[StepInfo] = field(repr=False)
    _message: workers_pb2.FailedJob = field(repr=False, compare=False)
    _codec: Codec = field(repr=False, compare=False)

    @property
    def steps(self) -> dict[str, StepInfo]:
        """The steps other than signals, by name."""
        return {step.name: step for step in self.timeline if not step.signal_number}

    @overload
    def result(self, name: str, type: type[T]) -> T | None: ...
    @overload
    def result(self, name: str, type: Any = Any) -> Any: ...
    def result(self, name: str, type: Any = Any) -> Any:
        """Returns the result of a function or child as `type`, or `None` if the step has not succeeded."""
        for step in self._message.steps:
            if step.name == name:
                return _json.decode(f"step {name!r}", self._codec.decrypt_result(step.result), type)
        for record in self._message.timeline:
            if record.name == name and record.child_id and record.state == jobs_pb2.STEP_STATE_SUCCEEDED:
                return _results.decode(replace(self._codec, kind=record.child_kind).decrypt_result(record.result), type)
        return None


def failed_job(job: workers_pb2.FailedJob, codec: Codec) -> FailedJob:
    records = [*job.timeline, *map(function_record, job.steps)]
    records.sort(key=lambda record: record.opened_position or record.position)
    timeline = [step_info(record, codec) for record in records]
    return FailedJob(job.id, job.kind, job_state(job.state), error_info(job, codec), timeline, job, codec)
