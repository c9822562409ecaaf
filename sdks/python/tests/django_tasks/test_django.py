"""The Django tasks backend, with real workers."""

import ast
import asyncio
import contextlib
import os
import re
import subprocess
import sys
import time
import uuid
from datetime import UTC, datetime, timedelta
from unittest import mock

import django
import pytest
from django.core.exceptions import ImproperlyConfigured
from django.core.management import CommandError, call_command
from django.db import connection, connections, transaction
from django.tasks import TaskResultStatus, default_task_backend
from django.tasks.exceptions import InvalidTask, TaskResultDoesNotExist
from django.test import override_settings

import muster
from harness import TESTS, WorkerProcess, environment, is_alive
from muster.django import Backend, worker_app
from muster_harness import TIMEOUT, eventually
from spans import paths, read_spans


@contextlib.contextmanager
def django_environment(**variables):
    """Keeps Django's variables from other tests. Celery loads Django if it finds the settings, and Django sets TZ."""
    with mock.patch.dict(os.environ, DJANGO_SETTINGS_MODULE="shop_settings", **variables):
        yield
    time.tzset()


with django_environment():
    django.setup()

import shop_tasks as shop  # noqa: E402

COMMAND = ["-m", "django", "muster_worker", "--session-ttl=2m", "--reconnect-grace=0s"]


def start_worker(cluster, *arguments, **variables):
    variables = {"MUSTER_ADDRESS": cluster.address, **variables}
    return WorkerProcess(cluster.directory, *arguments, program=COMMAND, **variables)


@pytest.fixture(scope="module", autouse=True)
def client(cluster):
    with django_environment(MUSTER_ADDRESS=cluster.address), start_worker(cluster):
        yield muster.Client(timeout=TIMEOUT, attempt_timeout=TIMEOUT)


def finished(result):
    eventually(lambda: result.refresh() or result.is_finished)
    return result


@pytest.mark.parametrize("task", [shop.approve, shop.approve_async], ids=["sync", "async"])
def test_task_can_suspend(client, task):
    result = task.enqueue()
    handle = client.handle(result.id)
    eventually(lambda: handle.get().suspended)
    handle.signal("approval", "yes")
    assert (finished(result).return_value, result.errors) == ("yes", [])
    signals = [line for attempt in handle.get().history for line in attempt.log if line.startswith("signal")]
    assert signals == ["signal RUNNING", "signal SUCCESSFUL"]


def test_task_does_not_start_before_it_was_enqueued(monkeypatch):
    class FastClock(datetime):
        @classmethod
        def now(cls, tz=None):
            return datetime.now(tz) + timedelta(minutes=5)

    monkeypatch.setattr("muster.django._backend.datetime", FastClock)
    result = finished(shop.add.enqueue(1, b=2))
    assert result.enqueued_at <= result.started_at <= result.finished_at


def test_result_and_signals(client):
    result = shop.add.enqueue(1, b=2)
    assert result.status == TaskResultStatus.READY
    assert (finished(result).return_value, result.attempts, result.errors) == (3, 1, [])
    assert result.enqueued_at <= result.started_at <= result.finished_at
    stored = shop.add.get_result(result.id)
    assert (stored.task, stored.args, stored.kwargs) == (shop.add, [1], {"b": 2})
    job = client.handle(result.id).get()
    assert job.kind == "shop_tasks.add"
    assert [line for line in job.history[0].log if line.startswith("signal")] == ["signal RUNNING", "signal SUCCESSFUL"]


def test_async_task_with_context():
    result = asyncio.run(shop.describe.aenqueue())
    assert finished(result).return_value == [result.id, 1, "mail"]


def test_failure_is_a_dead_job(client):
    result = finished(shop.decline.enqueue())
    [error] = result.errors
    assert (result.status, error.exception_class) == (TaskResultStatus.FAILED, shop.Declined)
    job = client.handle(result.id).get()
    assert (job.state, str(job.error)) == ("dead", "shop_tasks.Declined: card declined")
    assert 'raise Declined("card declined")' in error.traceback == job.error.details
    assert "signal FAILED" in job.history[0].log


def test_result_that_cannot_be_stored_is_signalled_as_a_failure(client):
    job = client.handle(finished(shop.text.enqueue(300_000)).id).get()
    assert (job.state, job.error.type) == ("dead", "ResultTooLarge")
    assert [line for line in job.history[0].log if line.startswith("signal")] == ["signal RUNNING", "signal FAILED"]


def test_attempt_that_lost_its_lease_is_not_signalled(cluster, tmp_path):
    results = [shop.outlive_timeout.enqueue(str(tmp_path / "signalled"), raises) for raises in (False, True)]
    with start_worker(cluster, "--backend=brief", "--concurrency=1"):
        assert [finished(result).status for result in results] == [TaskResultStatus.FAILED] * 2
        # This task gets the only slot after the others have returned.
        finished(shop.add.using(backend="brief", queue_name="brief").enqueue(1, 2))
    assert not (tmp_path / "signalled").exists()


@pytest.mark.parametrize(
    ("number", "priority"), [(51, "critical"), (50, "high"), (0, "normal"), (-50, "low"), (-51, "bulk")]
)
def test_priority_run_after_and_cancellation(client, number, priority):
    later = shop.add.using(priority=number, run_after=datetime.now(UTC).replace(microsecond=0) + timedelta(days=1))
    result = later.enqueue(1, 2)
    job = client.handle(result.id).get()
    assert (job.state, job.priority, job.available_at) == ("scheduled", priority, later.run_after)
    assert later.get_result(result.id).task == later
    client.handle(result.id).cancel()
    assert [error.exception_class for error in finished(result).errors] == [muster.JobFailed]


def test_naive_times_without_time_zone_support(client):
    with override_settings(USE_TZ=False, TIME_ZONE="Asia/Tokyo"):
        result = shop.add.using(run_after=datetime(2031, 1, 1, 9)).enqueue(1, 2)
        assert shop.add.get_result(result.id).task.run_after == datetime(2031, 1, 1, 9)
    assert client.handle(result.id).get().available_at == datetime(2031, 1, 1, tzinfo=UTC)


def test_retries_and_killed_worker(cluster, client, tmp_path):
    blocked = shop.block.enqueue(str(tmp_path))
    with start_worker(cluster, "--backend=retrying"):
        [marker] = eventually(lambda: list(tmp_path.glob("started-*")))
        assert shop.block.get_result(blocked.id).status == TaskResultStatus.RUNNING
    eventually(lambda: not is_alive(marker.name.removeprefix("started-")))
    (tmp_path / "release").touch()
    with start_worker(cluster, "--backend=retrying", "--isolate", "--concurrency=1", "--build=v2") as worker:
        assert finished(shop.flaky.enqueue()).return_value == ["Retry"]
        assert (finished(blocked).status, blocked.attempts) == (TaskResultStatus.SUCCESSFUL, 2)
        assert [attempt.build for attempt in client.handle(blocked.id).get().history] == ["", "v2"]
        worker.terminate()
        assert worker.wait() == 0


def test_only_tasks_are_run(client):
    other = client.enqueue(muster.NewJob("shop_tasks.add", {"a": 1, "b": 2}))
    function = client.enqueue(muster.NewJob("os.getpid", {"task": "os.getpid"}, version=6_000, max_attempts=1))
    assert function.wait(TIMEOUT).error.message == "os.getpid is not a task"
    assert other.get().state == "available"
    for result_id in (other.id, str(uuid.uuid4()), "nonsense"):
        with pytest.raises(TaskResultDoesNotExist):
            default_task_backend.get_result(result_id)


def test_outbox_follows_the_transaction(client, postgres):
    connections["orders"].settings_dict["PORT"] = postgres.port
    add = shop.add.using(backend="outbox")
    with transaction.atomic("orders"):
        with pytest.raises(shop.Declined), transaction.atomic("orders"):
            rolled_back = add.enqueue(1, 1)
            raise shop.Declined
        committed = add.enqueue(1, 2)
        assert postgres.execute("SELECT id FROM muster_outbox") == []
    connections["orders"].close()
    eventually(lambda: committed.id in [job.id for job in client.list_jobs(kind="shop_tasks.add")])
    assert finished(committed).return_value == 3
    with pytest.raises(TaskResultDoesNotExist):
        rolled_back.refresh()
    assert isinstance(client.outbox(connection), muster.Outbox)


def test_tasks_continue_the_trace(cluster, tmp_path):
    cluster.cli("tenant", "create", "django-traced")
    variables = {"MUSTER_TENANT": "django-traced", "SPAN_DIRECTORY": str(tmp_path)}
    program = f"""
import shop_tasks as shop, traced_jobs as j
with j.tracer.start_as_current_span("request"):
    results = [shop.describe.enqueue(), shop.decline.enqueue()]
for result in results:
    j.app.handle(result.id).wait({TIMEOUT})
"""
    with start_worker(cluster, **variables) as worker:
        shell = [sys.executable, "-m", "django", "shell", "--verbosity=0", "-c", program]
        options = {"env": environment(MUSTER_ADDRESS=cluster.address, **variables), "cwd": tmp_path}
        subprocess.check_call(shell, timeout=TIMEOUT, **options)
        worker.terminate()
        assert worker.wait() == 0
    spans = read_spans(tmp_path)
    for queue in ("default", "mail"):
        assert paths(spans, f"process {queue}") == [f"request > send {queue} > process {queue}"]
    attributes = [span["attributes"] for span in spans if span["kind"] == "SpanKind.CONSUMER"]
    errors = {entry["muster.job.kind"]: entry.get("error.type") for entry in attributes}
    assert errors == {"shop_tasks.describe": None, "shop_tasks.decline": "Declined"}


def test_tasks_on_a_test_server(muster_server, client):
    muster_server.work(worker_app())
    result = shop.describe.using(run_after=muster_server.now + timedelta(days=1)).enqueue()
    muster_server.advance("1d")
    result.refresh()
    assert result.return_value == [result.id, 1, "mail"]
    with pytest.raises(muster.NotFound):
        client.handle(result.id).get()


def test_bad_input():
    with pytest.raises(TypeError):
        shop.add.enqueue(object(), 1)
    with pytest.raises(InvalidTask, match="not valid"):
        shop.add.using(queue_name="other")
    for options, field in [
        ({"address": "x"}, "address"),
        ({"job": {"max_attempts": 0}}, "max_attempts"),
        ({"outbox": True}, "outbox: expected a dictionary"),
        ({"outbox": {"database": "x"}}, "outbox.database: expected one of default, orders"),
        ({"outbox": {"table": "a b"}}, "table: expected"),
    ]:
        with pytest.raises(ImproperlyConfigured, match=field):
            Backend("default", {"OPTIONS": options})
    for argument, problem in [
        ("--backend=immediate", "does not use"),
        ("--queue=other", "does not contain other"),
        ("--max-jobs-per-process=0", "max_jobs_per_process: expected an integer"),
    ]:
        with pytest.raises(CommandError, match=problem):
            call_command("muster_worker", argument)


def test_guide(cluster, tmp_path):
    cluster.cli("tenant", "create", "guide")
    variables = {
        "MUSTER_ADDRESS": cluster.address,
        "MUSTER_TENANT": "guide",
        "DJANGO_SETTINGS_MODULE": "site_.settings",
    }
    options = {"cwd": tmp_path, "env": environment(**variables), "timeout": TIMEOUT, "text": True}
    subprocess.check_call([sys.executable, "-m", "django", "startproject", "site_", "."], **options)
    page = (TESTS.parents[2] / "docs/guides/django.md").read_text()
    settings, tasks, enqueue, read, backend_options, test = re.findall(r"```python\n(.*?)```", page, re.DOTALL)
    with (tmp_path / "site_/settings.py").open("a") as file:
        file.write(settings)
    (tmp_path / "shop").mkdir()
    (tmp_path / "shop/tasks.py").write_text(tasks)
    wait = f"import muster\nmuster.Client().handle(result.id).wait({TIMEOUT})\n"
    with WorkerProcess(tmp_path, program=["manage.py", "muster_worker"], **variables):
        shell = [sys.executable, "manage.py", "shell", "--verbosity=0", "-c", enqueue + wait + read]
        assert subprocess.check_output(shell, **options) == "Sent the receipt for order 17\n"

    (tmp_path / "test_shop.py").write_text(f"import django\ndjango.setup()\n{test}")
    options["env"]["MUSTER_BIN"] = os.environ["MUSTER_BIN"]
    assert "1 passed" in subprocess.check_output([sys.executable, "-m", "pytest", "-p", "pytest_muster"], **options)
    # A backend validates its options when it is created.
    key_file = tmp_path / "key"
    key_file.write_text("mst_example")
    key_file.chmod(0o600)
    backend_options = backend_options.replace("/run/secrets/muster", str(key_file))
    Backend("example", ast.literal_eval(f"{{{backend_options}}}"))
