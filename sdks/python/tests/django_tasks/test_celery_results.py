"""Celery with the result backend of django-celery-results."""

import json
import subprocess
import sys

import muster
from celery_site import PATIENT, runs
from harness import WorkerProcess, environment
from muster_harness import TIMEOUT, eventually

PRELUDE = """
import celery_results_app, celery_app as tasks, django.core.management
from celery import chord
django.core.management.call_command("migrate")
note = tasks.note_result.s(path="body")
"""


def send(cluster, directory, tenant, canvas):
    """Sends a canvas. Returns a client, and a function that starts a worker."""
    cluster.cli("tenant", "create", tenant)
    variables = {"TRANSPORT_OPTIONS": json.dumps({"address": cluster.address, "tenant": tenant, **PATIENT})}
    command = [sys.executable, "-c", f"{PRELUDE}{canvas}()"]
    subprocess.run(command, cwd=directory, env=environment(**variables), check=True, timeout=TIMEOUT)
    program = ["-m", "celery", "-A", "celery_results_app", "worker", "--concurrency=2"]
    client = muster.Client(address=cluster.address, tenant=tenant, timeout=TIMEOUT)
    return client, lambda: WorkerProcess(directory, program=program, **variables)


def test_chord_continues_if_a_header_task_finishes_twice(cluster, tmp_path):
    canvas = 'chord([tasks.add.s(1, 2), tasks.on_release.s(".", "slow")], note)'
    client, start_worker = send(cluster, tmp_path, "results", canvas)
    [job] = client.list_jobs(kind="celery_app.add")
    with start_worker():
        assert client.handle(job.id).wait(TIMEOUT).state == "succeeded"
        assert client.handle(job.id).replay().wait(TIMEOUT).state == "succeeded"
        (tmp_path / "release").touch()
        eventually(lambda: all(job.finished for job in client.list_jobs()))
    assert runs(tmp_path / "body") == ["[3, 'slow']"]


def test_body_that_is_a_chord_runs_if_its_sender_is_killed(cluster, tmp_path):
    canvas = "chord([tasks.add.s(1, 2), tasks.add.s(3, 4)], chord([tasks.add.si(5, 6), tasks.add.si(7, 8)], note))"
    client, start_worker = send(cluster, tmp_path, "nested-results", canvas)
    (tmp_path / "kill-sender").touch()
    with start_worker():
        eventually(lambda: all(job.finished for job in client.list_jobs()))
    assert not (tmp_path / "kill-sender").exists()
    assert runs(tmp_path / "body") == ["[11, 15]"]
