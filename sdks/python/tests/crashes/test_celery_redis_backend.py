"""Outcomes that the cluster decides reach a result backend other than Muster's."""

import uuid

import pytest
from celery import chord
from celery.exceptions import ChordError, WorkerLostError

from celery_site import OLD_QUOTAS, PATIENT, Site, runs
from muster_harness import TIMEOUT, Process, eventually, free_port


@pytest.fixture(scope="module")
def redis(tmp_path_factory):
    port = free_port()
    command = ["redis-server", "--bind", "127.0.0.1", "--port", str(port), "--save", ""]
    directory = tmp_path_factory.mktemp("redis")
    with Process(command, directory / "redis.log", cwd=directory) as server:
        server.wait_for_log("Ready to accept connections")
        yield f"redis://127.0.0.1:{port}"


@pytest.fixture
def site(cluster, redis, tmp_path):
    tenant = f"redis-{uuid.uuid4()}"
    cluster.cli("tenant", "create", tenant)
    site = Site(tmp_path, redis, address=cluster.address, tenant=tenant, **{**PATIENT, "lease": 10})
    yield site
    # Otherwise each result unsubscribes when it is garbage collected, possibly after Redis has stopped.
    site.app.backend.result_consumer.cancel_for = lambda task_id: None


def final_state(result):
    eventually(result.ready)
    return result.state


def outcome_jobs(site):
    return site.client.list_jobs(kind="celery.outcome.celery")


def test_cancelled_and_expired_tasks_fail_their_chords(cluster, site):
    cluster.cli("kind", "set", "celery_app.text", "--expires-in", "1ms", "--tenant", site.options["tenant"])
    later = site.add.s(1, 1).set(countdown=3_600)
    revoked = chord([site.add.s(1, 2), later.clone()], site.total.s())()
    revoked_in_chain = chord([later.clone() | site.add.s(1), site.add.s(1, 2)], site.total.s())()
    expired = chord([site.add.s(1, 2), site.text.s(1)], site.total.s())()
    # No worker is running when the first task is revoked.
    revoked.parent.results[1].revoke()
    with site.worker("--hostname=first"), site.worker("--hostname=second"):
        assert final_state(revoked.parent.results[1]) == final_state(expired.parent.results[1]) == "REVOKED"
        revoked_in_chain.parent.results[0].parent.revoke()
        for result in (revoked, revoked_in_chain, expired):
            assert (final_state(result), type(result.result)) == ("FAILURE", ChordError)
    assert len(outcome_jobs(site)) == 3


def test_outcome_outlasts_a_full_quota_and_the_deletion_of_its_job(cluster, site):
    tenant = site.options["tenant"]
    cancelled, _ = (site.add.apply_async((1, 1), countdown=3_600) for _ in range(2))
    site.handle(cancelled).cancel()
    cluster.cli("tenant", "set", tenant, "--jobs-max", "1")
    with site.worker() as worker:
        worker.wait_for_log("Cannot pass cancelled")
        cluster.cli("history", "purge", "--state", "cancelled", "--tenant", tenant)
        cluster.cli("tenant", "set", tenant, "--jobs-max", "none")
        assert final_state(cancelled) == "REVOKED"


def test_task_that_the_worker_discards_fails_the_chord_of_its_chain(site):
    joined = chord([site.add.s(1, 1).set(expires=0) | site.add.s(1), site.add.s(1, 2)], site.total.s())()
    with site.worker():
        assert (final_state(joined), type(joined.result)) == ("FAILURE", ChordError)


def test_body_is_sent_once_if_its_sender_is_terminated(cluster, site, tmp_path):
    body = site.note_result.s(path=str(tmp_path / "body"))
    joined = chord([site.retry_second_run.s(str(tmp_path / "runs")).set(time_limit=3)], body)()
    cluster.cli("tenant", "set", site.options["tenant"], "--jobs-max", "1")
    with site.worker(OLD_QUOTAS, timeout=2, attempt_timeout=1) as worker:
        worker.wait_for_log("time limit")
        cluster.cli("tenant", "set", site.options["tenant"], "--jobs-max", "none")
        assert final_state(joined) == "SUCCESS"
        eventually(lambda: all(job.finished for job in site.client.list_jobs()))
    assert runs(tmp_path / "body") == ["[3]"]
    assert not site.app.backend.client.keys("*chord-body*")


def test_time_limit_after_the_body_was_sent_is_not_a_failure(site, tmp_path):
    header = site.linger_once.s(str(tmp_path / "runs")).set(time_limit=3)
    joined = chord([header], site.note_result.s(path=str(tmp_path / "body")))()
    with site.worker():
        assert site.handle(joined.parent.results[0]).wait(TIMEOUT).state == "succeeded"
        eventually(lambda: all(job.finished for job in site.client.list_jobs()))
    assert runs(tmp_path / "body") == ["[3]"]


def test_busy_worker_records_revoked_tasks_and_replies_to_pings(site, tmp_path):
    running = site.on_release.delay(str(tmp_path), "return")
    reserved, waiting = (site.note.delay(path=str(tmp_path / "runs"), line="revoked") for _ in range(2))
    with site.worker("--concurrency=1", "--prefetch-multiplier=2") as worker:
        worker.wait_for_log(f"[{reserved.id}] received")
        waiting.revoke()
        assert final_state(waiting) == "REVOKED"
        assert len(site.app.control.ping(timeout=TIMEOUT, limit=1)) == 1
        reserved.revoke()
        assert final_state(reserved) == "REVOKED"
        (tmp_path / "release").touch()
        assert final_state(running) == final_state(site.add.delay(1, 2)) == "SUCCESS"
    assert runs(tmp_path / "runs") == ["return"]


def test_task_that_dies_with_its_worker_fails_once(cluster, site, tmp_path):
    cluster.cli("kind", "set", "celery_app.kill", "--max-crashes", "1", "--tenant", site.options["tenant"])
    errbacks = tmp_path / "errbacks"
    kill = site.kill.s("parent", str(tmp_path / "kills")).on_error(site.note.s(path=str(errbacks), line="killed"))
    joined = chord([kill], site.total.s())()
    with site.worker("--concurrency=1", lease=5) as worker:
        worker.wait()
    declined = site.decline.apply_async(link_error=site.note.s(path=str(errbacks), line="declined"))
    discarded = site.add.apply_async((1, 2), expires=0)
    with site.worker():
        assert (final_state(declined), final_state(discarded)) == ("FAILURE", "REVOKED")
        assert (final_state(joined), type(joined.result)) == ("FAILURE", ChordError)
        assert isinstance(joined.parent.results[0].result, WorkerLostError)
        eventually(lambda: len(runs(errbacks)) >= 2 and all(job.finished for job in outcome_jobs(site)))
    # A new worker finds the same jobs in the history, and one more.
    with site.worker():
        last = site.add.apply_async((1, 2), countdown=3_600)
        last.revoke()
        assert final_state(last) == "REVOKED"
    assert sorted(runs(errbacks)) == ["declined", "killed"]
    assert len(outcome_jobs(site)) == 2
