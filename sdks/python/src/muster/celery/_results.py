"""Records the failure of a task that no worker ran to completion, in whichever result backend the task uses."""

from __future__ import annotations

import re
from typing import Any

from celery import signals, states
from celery.exceptions import TaskRevokedError, WorkerLostError

from .._info import JobInfo
from . import _job_errors


def error_of(job: JobInfo) -> Exception:
    """Returns the exception that describes a dead, cancelled or expired job."""
    error: Exception = TaskRevokedError(job.state)
    if job.state == "dead" and job.error:
        crashed = job.error.type in ("crashed", "WorkerLostError")
        name = re.sub(r"\W", "_", job.error.type).lstrip("_") or "Error"
        error = (WorkerLostError if crashed else getattr(_job_errors, name))(job.error.message)
    return error


def state_of(error: Exception) -> str:
    return str(states.REVOKED if isinstance(error, TaskRevokedError) else states.FAILURE)


def backend_of(app: Any, name: str) -> Any:
    return app.tasks[name].backend if name in app.tasks else app.backend


def record_failure(app: Any, request: Any, error: Exception) -> None:
    """Stores the state, notifies the task's chord and the rest of its chain, and sends Celery's signal."""
    task, state = app.tasks.get(request.task), state_of(error)
    ignored = getattr(task, "ignore_result", False) if request.ignore_result is None else request.ignore_result
    # Unlike `mark_as_revoked`, this also reaches a chord that waits for a later step of the task's chain.
    backend_of(app, request.task).mark_as_failure(
        request.id,
        error,
        request=request,
        store_result=not ignored or getattr(task, "store_errors_even_if_ignored", False),
        call_errbacks=state == states.FAILURE,
        state=state,
    )
    if task is None:
        return
    if state == states.REVOKED:
        expired = error.args == ("expired",)
        signals.task_revoked.send(task, request=request, terminated=False, signum=None, expired=expired)
    else:
        details = {"args": request.args, "kwargs": request.kwargs, "traceback": None, "einfo": None}
        signals.task_failure.send(task, task_id=request.id, exception=error, **details)
