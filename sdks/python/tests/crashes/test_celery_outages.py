"""Celery's tasks and producers while the cluster is unavailable for longer than their timeout."""

import contextlib
import os
import signal

import pytest
from kombu.exceptions import OperationalError

import celery_app
from celery_site import OLD_QUOTAS, PATIENT, WAIT, Site, runs
from muster_harness import TIMEOUT, Cluster, eventually

IMPATIENT = {"timeout": 2, "attempt_timeout": 1, "lease": 30}


def pause(nodes):
    for node in nodes:
        node.send_signal(signal.SIGSTOP)
        # The threads of a process keep running until one of them has been scheduled to receive the signal.
        os.waitpid(node.pid, os.WUNTRACED)


@contextlib.contextmanager
def resuming(nodes):
    try:
        yield
    finally:
        for node in nodes:
            node.send_signal(signal.SIGCONT)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with Cluster(tmp_path_factory.mktemp("outages"), 3) as cluster:
        yield cluster


@pytest.fixture
def site(cluster, tmp_path):
    return Site(tmp_path, address=cluster.address, **PATIENT)


def followers(cluster):
    leader = cluster.leader()
    return [node for id, node in cluster.nodes.items() if id != leader]


def test_outage_neither_duplicates_nor_changes_a_result(cluster, site, tmp_path):
    chained = (site.on_release.s(str(tmp_path), "chain") | site.add.s("ed"))()
    returned, raised, retried = (
        site.on_release.delay(str(tmp_path), action) for action in ("return", "raise", "retry")
    )
    with site.worker("--concurrency=4", **IMPATIENT) as worker:
        eventually(lambda: len(runs(tmp_path / "runs")) == 4)
        with resuming(stopped := followers(cluster)):
            pause(stopped)
            (tmp_path / "release").touch()
            worker.wait_for_log("Cannot fetch jobs", worker.log().count("Cannot fetch jobs") + 2)
        assert [result.get(**WAIT) for result in (chained, returned, retried)] == ["chained", "return", "retry"]
        assert isinstance(raised.get(propagate=False, **WAIT), celery_app.Declined)
    assert len(site.jobs(chained)) == 1
    assert sorted(runs(tmp_path / "runs")) == ["chain", "raise", "retry", "retry", "return"]


def test_time_limit_during_an_outage_is_not_a_failure(cluster, site, queue):
    stopped = followers(cluster)
    limits = {"soft_time_limit": 4, "time_limit": 6}
    result = site.stop_processes.apply_async(([node.pid for node in stopped],), queue=queue, **limits)
    with site.worker("--queues", queue, "--concurrency=1", **IMPATIENT) as worker:
        with resuming(stopped):
            worker.wait_for_log("time limit while the cluster was unavailable")
        assert site.handle(result).wait(TIMEOUT).state == "succeeded"
    assert result.get(**WAIT) == "finished"


def test_publish_with_an_unknown_outcome_is_safe_to_repeat(cluster, site, queue):
    impatient = celery_app.create_app({"address": cluster.address, **IMPATIENT})
    stopped = followers(cluster)

    def connected():
        with contextlib.suppress(OperationalError):
            return impatient.send_task("warm-up", queue=queue)

    options = {"task_id": "order 17", "queue": queue, "countdown": 60}
    eventually(connected)
    with resuming(stopped), pytest.raises(OperationalError, match="may have taken effect") as raised:
        pause(stopped)
        impatient.send_task("add", **options)
    assert "not done" not in str(raised.value)
    assert len(site.jobs(site.app.send_task("add", **options))) == 1
    # A confirmed task id can be sent again on purpose, as with other brokers.
    assert len(site.jobs(site.app.send_task("add", **options))) == 2


def test_retry_that_exceeds_the_quota_is_not_dropped(cluster, tmp_path):
    cluster.cli("tenant", "create", "full", "--jobs-max", "1")
    site = Site(tmp_path, address=cluster.address, tenant="full", **PATIENT)
    (tmp_path / "release").touch()
    result = site.on_release.apply_async((str(tmp_path), "retry"), ignore_result=True)
    handle = site.handle(result)
    with site.worker("--concurrency=1", OLD_QUOTAS, **IMPATIENT) as worker:
        eventually(lambda: "cannot send its retry" in worker.log() or handle.get().finished)
        cluster.cli("tenant", "set", "full", "--jobs-max", "100")
        assert handle.wait(TIMEOUT).state == "succeeded"
        assert site.handle(result).wait(TIMEOUT).state == "succeeded"
    assert len(site.jobs(result)) == 2
