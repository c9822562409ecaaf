"""Enqueues tasks as jobs, and reads jobs as task results."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import Any

from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.db import DEFAULT_DB_ALIAS, connections
from django.tasks import Task, TaskResult, TaskResultStatus
from django.tasks.backends.base import BaseTaskBackend
from django.tasks.base import TaskError
from django.tasks.exceptions import InvalidTask, TaskResultDoesNotExist
from django.tasks.signals import task_enqueued
from django.utils import timezone
from django.utils.json import normalize_json
from django.utils.module_loading import import_string

from .. import _json
from .. import _values as check
from .._errors import InvalidArgument, NotFound
from .._frameworks import kind_of, shared_client
from .._info import ErrorInfo, JobInfo
from .._options import NewJob, Priority, build_spec
from .._outbox import DEFAULT_TABLE, quote_table

#: The schema version of task payloads. Django workers accept only this version, so they never receive other jobs.
VERSION = 6_000

# Django's tasks are not retried and have no time limit.
_JOB_DEFAULTS = {"max_attempts": 1, "timeout": check.MONTH}
_PER_TASK = {"id", "key", "tenant", "queue", "version", "priority", "delay", "run_at"}
_STATUSES = {
    "running": TaskResultStatus.RUNNING,
    "succeeded": TaskResultStatus.SUCCESSFUL,
    "dead": TaskResultStatus.FAILED,
    "cancelled": TaskResultStatus.FAILED,
    "expired": TaskResultStatus.FAILED,
}


class Backend(BaseTaskBackend):
    """The backend for `TASKS`.

    `OPTIONS` can have `client`, with the settings of `muster.Client`, `job`, with options for every job, and
    `outbox`, with the `database` and `table` through which tasks are enqueued.
    """

    supports_defer = True
    supports_async_task = True
    supports_get_result = True
    supports_priority = True

    def __init__(self, alias: str, params: Mapping[str, Any]) -> None:
        super().__init__(alias, params)
        try:
            for name in self.options.keys() - {"client", "job", "outbox"}:
                raise InvalidArgument(name, "unknown option; the options are client, job and outbox")
            self.client = shared_client(self.options.get("client", {}))
            self._job_options: dict[str, Any] = {**_JOB_DEFAULTS, **self.options.get("job", {})}
            for name in self._job_options.keys() & _PER_TASK:
                raise InvalidArgument(name, "cannot be set for all jobs")
            build_spec("task", self._job_options)
            self._outbox = _outbox_options(self.options.get("outbox"))
        except InvalidArgument as error:
            raise ImproperlyConfigured(f"TASKS[{alias!r}]['OPTIONS']: {error}") from None

    def validate_task(self, task: Task) -> None:
        super().validate_task(task)
        try:
            check.name("queue_name", task.queue_name)
        except InvalidArgument as error:
            raise InvalidTask(str(error)) from None

    def enqueue(self, task: Task, args: Sequence[Any], kwargs: Mapping[str, Any]) -> TaskResult:
        self.validate_task(task)
        run_at = task.run_after
        if run_at and timezone.is_naive(run_at):
            run_at = timezone.make_aware(run_at)
        call = {
            "task": task.module_path,
            "args": normalize_json(args),
            "kwargs": normalize_json(kwargs),
            "priority": task.priority,
            "run_after": run_at and run_at.isoformat(),
            "enqueued_at": datetime.now().astimezone().isoformat(),
        }
        job: NewJob[Any] = NewJob(
            kind_of(task.module_path),
            call,
            version=VERSION,
            queue=task.queue_name,
            priority=_priority(task.priority),
            run_at=run_at,
            **self._job_options,
        )
        if self._outbox:
            database, table = self._outbox
            handle = self.client.outbox(connections[database], table=table).enqueue(job)
        else:
            handle = self.client.enqueue(job)
        result = self._new_result(task, handle.id, call)
        task_enqueued.send(type(self), task_result=result)
        return result

    def get_result(self, result_id: str) -> TaskResult:
        try:
            job = self.client.handle(check.identifier("result_id", result_id)).get()
        except (NotFound, InvalidArgument):
            raise TaskResultDoesNotExist(result_id) from None
        if job.version != VERSION:
            raise TaskResultDoesNotExist(result_id)
        # Reading the result first raises a clear error if the key may not read job data.
        value = job.result
        result = self.load(job.id, job.queue, job._codec.read_payload(job._message.payload)[0])
        started_at = _local(job.history[0].started_at if job.history else None)
        finished_at = _local(job.ended_at)
        return update(
            result,
            status=_STATUSES.get(job.state, TaskResultStatus.READY),
            # The producer's clock is more precise than the cluster's, and can be ahead of it.
            enqueued_at=min(filter(None, (result.enqueued_at, started_at, finished_at))),
            started_at=started_at,
            last_attempted_at=_local(job.started_at),
            finished_at=finished_at,
            worker_ids=[attempt.worker for attempt in job.history],
            errors=_errors(job),
            _return_value=value,
        )

    def load(self, job_id: str, queue: str, payload: bytes) -> TaskResult:
        """Returns the result of a job as it was when the job was enqueued."""
        call = _json.decode("payload", payload)
        task = import_string(call["task"])
        if not isinstance(task, Task):
            raise InvalidTask(f"{call['task']} is not a task")
        run_after = _local(call["run_after"] and datetime.fromisoformat(call["run_after"]))
        task = task.using(priority=call["priority"], queue_name=queue, run_after=run_after, backend=self.alias)
        return self._new_result(task, job_id, call)

    def _new_result(self, task: Task, job_id: str, call: Mapping[str, Any]) -> TaskResult:
        return TaskResult(
            task=task,
            id=job_id,
            status=TaskResultStatus.READY,
            enqueued_at=_local(datetime.fromisoformat(call["enqueued_at"])),
            started_at=None,
            last_attempted_at=None,
            finished_at=None,
            args=call["args"],
            kwargs=call["kwargs"],
            backend=self.alias,
            errors=[],
            worker_ids=[],
        )


def update(result: TaskResult, **fields: Any) -> TaskResult:
    """Changes a frozen result in place, as Django's own backends do."""
    for name, value in fields.items():
        object.__setattr__(result, name, value)
    return result


def _outbox_options(options: Mapping[str, str] | None) -> tuple[str, str] | None:
    """Returns the database alias and the table, or `None` if tasks are enqueued directly."""
    if options is None:
        return None
    if not isinstance(options, Mapping) or options.keys() - {"database", "table"}:
        raise check.invalid("outbox", options, "a dictionary with the optional keys database and table")
    database, table = options.get("database", DEFAULT_DB_ALIAS), options.get("table", DEFAULT_TABLE)
    check.choice("outbox.database", database, settings.DATABASES)
    quote_table(table)
    return database, table


def _priority(number: int) -> Priority:
    if number > 0:
        return "critical" if number > 50 else "high"
    if number < 0:
        return "bulk" if number < -50 else "low"
    return "normal"


def _local(time: datetime | None) -> datetime | None:
    return timezone.make_naive(time) if time and not settings.USE_TZ else time


def _errors(job: JobInfo) -> list[TaskError]:
    errors = [attempt.error for attempt in job.history if attempt.error and attempt.outcome in ("failed", "timed_out")]
    explained = job.state == "dead" and errors and job.history[-1].outcome != "crashed"
    if job.finished and job.state != "succeeded" and not explained:
        errors.append(job.error or ErrorInfo(job.state, f"the job is {job.state}"))
    # Only an exception of the task has a class path. Errors of the cluster have classes such as `timeout`.
    return [
        TaskError(
            exception_class_path=error.type if "." in error.type else "muster.JobFailed",
            traceback=error.details or str(error),
        )
        for error in errors
    ]
