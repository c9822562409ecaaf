"""The steps that follow a task run once, even if that task runs twice or the cluster rejects them for a time."""

import signal
import uuid

import pytest
from celery import group
from celery_site import PATIENT, Site, outcomes, runs
from harness import eventually

IMPATIENT = {"timeout": 1, "attempt_timeout": 1}
# Celery itself tries this often to send a callback.
CELERY_TRIES = 4


@pytest.fixture
def site(cluster, tmp_path):
    tenant = f"continuations-{uuid.uuid4()}"
    cluster.cli("tenant", "create", tenant)
    return Site(tmp_path, address=cluster.address, tenant=tenant, **PATIENT)


def step(site, line):
    return site.note.si(path=str(site.directory / "steps"), line=line)


def head(site, action="return", **options):
    return site.head.si(str(site.directory), action, **options)


def wait_until_idle(site):
    """Waits until two consecutive lists show the same jobs, all of them finished."""

    def jobs():
        return {job.id: job.finished for job in site.client.list_jobs(limit=10_000)}

    eventually(lambda: all((first := jobs()).values()) and first == jobs())


def send_canvases(site, first):
    """Sends six workflows that start with `first(action)`. Returns the lines that their later steps write."""
    lines = []

    def then(line):
        lines.append(line)
        return step(site, line)

    (first("return") | then("second") | then("third")).delay()
    (first("return") | group(then("left"), then("right")) | then("body")).delay()
    callbacks = [
        then("callback"),
        then("linked first") | then("linked second"),
        group(then("linked left"), then("linked right")),
    ]
    first("return").apply_async(link=callbacks)
    (first("retry") | then("after retry")).delay()
    (first("retry once") | then("after retry once")).delay()
    (first("replace") | then("after replacement")).delay()
    return [*lines, "replacement"]


def test_worker_that_lost_its_leases_does_not_repeat_later_steps(site, tmp_path):
    expected = send_canvases(site, lambda action: head(site, action))
    (head(site, "replace with chord") | step(site, "after chord")).delay()
    expected += ["new header", "new body", "after chord"]
    raised = head(site, "raise").apply_async(link_error=step(site, "error callback"))
    with site.worker("--pool=threads", "--concurrency=8", lease=5) as frozen:
        eventually(lambda: len(runs(tmp_path / "runs")) == 8)
        frozen.process.send_signal(signal.SIGSTOP)
        with site.worker():
            wait_until_idle(site)
            (tmp_path / "release").touch()
            frozen.process.send_signal(signal.SIGCONT)
            frozen.terminate()
            frozen.wait()
            wait_until_idle(site)
    assert sorted(runs(tmp_path / "steps")) == sorted(expected)
    assert (runs(tmp_path / "runs").count("retry once"), raised.state) == (2, "SUCCESS")


def test_process_that_is_lost_after_sending_does_not_repeat_later_steps(site, tmp_path):
    (tmp_path / "release").touch()
    # Storing a result would finish the job before the crash.
    expected = send_canvases(site, lambda action: head(site, action, crash=True).set(ignore_result=True))
    handles = [site.client.handle(job.id) for job in site.client.list_jobs()]
    with site.worker("--concurrency=6"):
        wait_until_idle(site)
    assert [outcomes(handle) for handle in handles] == [["crashed", "succeeded"]] * 6
    assert sorted(runs(tmp_path / "steps")) == sorted(expected)
    assert runs(tmp_path / "runs").count("retry") == 3


def test_chain_can_be_sent_twice_with_the_same_task_ids(site, tmp_path):
    chain = step(site, "first").set(task_id="first") | step(site, "second").set(task_id="second")
    chain.delay()
    chain.delay()
    with site.worker():
        wait_until_idle(site)
    assert sorted(runs(tmp_path / "steps")) == ["first", "first", "second", "second"]
