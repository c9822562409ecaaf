"""Starts Celery workers for `celery_app`, and finds the jobs of its tasks."""

import json

from hatchling.metadata.core import ProjectMetadata

import celery_app
import muster
from harness import TESTS, WorkerProcess
from muster_harness import TIMEOUT

WAIT = {"timeout": TIMEOUT, "interval": 0.02}
PATIENT = {"timeout": TIMEOUT, "attempt_timeout": TIMEOUT, "lease": "10m"}
OLD_QUOTAS = "--include=celery_old_quotas"


class Site:
    """A producer and its workers, which share their transport options."""

    def __init__(self, directory, backend=celery_app.BACKEND, **options):
        self.directory, self.backend, self.options = directory, backend, options
        self.app = celery_app.create_app({**options, "priorities": {9: "high"}}, backend)
        self.client = muster.Client(**{name: value for name, value in options.items() if name != "lease"})

    def __getattr__(self, name):
        return self.app.tasks[getattr(celery_app, name).name]

    def worker(self, *arguments, **options):
        program = ["-m", "celery", "-A", "celery_app", "worker", "--loglevel=info", "--concurrency=2"]
        options = json.dumps({**self.options, **options})
        variables = {"TRANSPORT_OPTIONS": options, "RESULT_BACKEND": self.backend}
        return WorkerProcess(self.directory, *arguments, program=program, **variables)

    def jobs(self, result):
        """Returns the jobs of a task without its records, oldest first."""
        jobs = [job for job in self.client.list_jobs(limit=10_000) if job.metadata.get("correlation_id") == result.id]
        return sorted((job for job in jobs if job.kind != "celery.state"), key=lambda job: job.enqueued_at)

    def handle(self, result):
        return self.client.handle(self.jobs(result)[-1].id)


def install_entry_points(directory):
    """Gives the processes that run in this directory the entry points of the installed SDK."""
    metadata = directory / "muster_jobs-0.dist-info"
    metadata.mkdir()
    (metadata / "METADATA").write_text("Name: muster-jobs\nVersion: 0\n")
    with open(metadata / "entry_points.txt", "w") as file:
        for group, entries in ProjectMetadata(str(TESTS.parent), None).core.entry_points.items():
            print(f"[{group}]", *(f"{name} = {value}" for name, value in entries.items()), sep="\n", file=file)


def started(directory):
    return {int(path.name.removeprefix("started-")) for path in directory.glob("started-*")}


def runs(path):
    """Returns the lines that the tasks have appended to this file."""
    return path.read_text().splitlines() if path.exists() else []


def outcomes(handle):
    # If a job is assigned just as a poll ends, the node takes it back with the outcome `worker_left`.
    return [attempt.outcome for attempt in handle.get().history if attempt.outcome != "worker_left"]
