"""The application that `muster_worker` runs. Each handler process creates it."""

from __future__ import annotations

import os
import socket
import traceback
from typing import Any

import django
from django.apps import apps
from django.core.exceptions import ImproperlyConfigured
from django.db import close_old_connections
from django.tasks import DEFAULT_TASK_BACKEND_ALIAS, TaskContext, TaskResult, TaskResultStatus, task_backends
from django.tasks.base import TaskError
from django.tasks.signals import task_finished, task_started
from django.utils import timezone
from django.utils.json import normalize_json

from .._app import App
from .._context import Context
from .._execute import encode_result
from .._outcomes import ERROR_CLASS, Permanent, Stopped, Suspended, is_postponement
from ._backend import VERSION, Backend, update

#: The environment variables that pass the command's options to the handler processes.
ALIAS_VARIABLE = "MUSTER_DJANGO_BACKEND"
ISOLATE_VARIABLE = "MUSTER_DJANGO_ISOLATE"


def create_app() -> App:
    if not apps.ready:
        django.setup()
    return _build_app(task_backends[os.environ[ALIAS_VARIABLE]], isolate=bool(os.environ[ISOLATE_VARIABLE]))


def worker_app(alias: str = DEFAULT_TASK_BACKEND_ALIAS) -> App:
    """Returns the application that runs a backend's tasks, for `muster.testing.Server.work`."""
    backend = task_backends[alias]
    if not isinstance(backend, Backend):
        raise ImproperlyConfigured(f"TASKS[{alias!r}] does not use muster.django.Backend")
    return _build_app(backend, isolate=False)


def _build_app(backend: Backend, isolate: bool) -> App:
    app = App()
    app._connection = backend.client._connection

    @app.raw_handler("*", versions=(VERSION, VERSION), isolate=isolate)
    def handle(job: Context) -> Any:
        # Database connections have the same lifetime as in a request.
        close_old_connections()
        try:
            return _run(_start(backend, job), job)
        except BaseException as error:
            vars(error)[ERROR_CLASS] = _class_path(error)
            raise
        finally:
            close_old_connections()

    return app


def _start(backend: Backend, job: Context) -> TaskResult:
    if job.attempt > 1:
        # Only the cluster knows the earlier attempts.
        return backend.get_result(job.id)
    now = timezone.now()
    return update(
        backend.load(job.id, job.queue, job.payload),
        status=TaskResultStatus.RUNNING,
        started_at=now,
        last_attempted_at=now,
        worker_ids=[f"{socket.gethostname()}:{os.getppid()}"],
    )


def _run(result: TaskResult, job: Context) -> Any:
    task_started.send_robust(type(result.task.get_backend()), task_result=result)
    context = [TaskContext(task_result=result)] if result.task.takes_context else []
    try:
        try:
            value = normalize_json(result.task.call(*context, *result.args, **result.kwargs))
        finally:
            job._raise_if_suspended()
    except (Stopped, Suspended):
        raise
    except BaseException as error:
        if (job.attempt >= job.max_attempts and not is_postponement(error)) or isinstance(error, Permanent):
            _fail(result, job, error)
        raise
    try:
        encode_result(job, value, job.kind, Any)
    except Permanent as error:
        # The worker fails the job with the same error when it receives the value.
        _fail(result, job, error)
    else:
        _finish(result, job, status=TaskResultStatus.SUCCESSFUL, _return_value=value)
    return value


def _fail(result: TaskResult, job: Context, error: BaseException) -> None:
    trace = "".join(traceback.format_exception(error))
    result.errors.append(TaskError(exception_class_path=_class_path(error), traceback=trace))
    _finish(result, job, status=TaskResultStatus.FAILED)


def _finish(result: TaskResult, job: Context, **fields: Any) -> None:
    """Sends `task_finished`, unless the cluster will discard the attempt's outcome."""
    if job.stop_reason != "lease_lost":
        update(result, finished_at=timezone.now(), **fields)
        task_finished.send_robust(type(result.task.get_backend()), task_result=result)


def _class_path(error: BaseException) -> str:
    return f"{type(error).__module__}.{type(error).__qualname__}"
