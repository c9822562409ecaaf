import os
from pathlib import Path

from django.db import connection
from django.dispatch import receiver
from django.tasks import task
from django.tasks.signals import task_finished, task_started

import muster
from muster_harness import eventually


class Declined(Exception):
    pass


@receiver([task_started, task_finished])
def log_signal(task_result, **_):
    muster.current().log(f"signal {task_result.status}")


@task
def add(a, b):
    with connection.cursor() as cursor:
        return cursor.execute("SELECT %s + %s", [a, b]).fetchone()[0]


@task(queue_name="mail", takes_context=True)
async def describe(context):
    return [context.task_result.id, context.attempt, muster.current().queue]


@task
def decline():
    raise Declined("card declined")


@task(backend="retrying", queue_name="retrying", takes_context=True)
def flaky(context):
    if context.attempt == 1:
        raise muster.Retry("try again", after=0)
    return [error.exception_class.__name__ for error in context.task_result.errors]


@task(backend="retrying", queue_name="retrying")
def block(directory):
    Path(directory, f"started-{os.getpid()}").touch()
    eventually(Path(directory, "release").exists)


@task
def approve():
    return muster.current().receive("approval").json()


@task
async def approve_async():
    return (await muster.current().areceive("approval")).json()


@task
def text(length):
    return "x" * length


@task(backend="brief", queue_name="brief")
def outlive_timeout(path, raises):
    """Finishes after its timeout, and creates the file `path` if that sends `task_finished`."""
    job = muster.current()
    task_finished.connect(lambda task_result, **_: task_result.id == job.id and Path(path).touch(), weak=False)
    eventually(lambda: job.stop_reason)
    if raises:
        raise Declined("too late")
