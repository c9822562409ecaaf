"""A chord fails if a result of its header has been deleted, but not while its header is being sent or is slow.

A redrive does not resume a failed chord.
"""

import uuid

import pytest
from celery import chord, signals
from celery.exceptions import ChordError

from celery_site import PATIENT, WAIT, Site, runs
from muster_harness import TIMEOUT, eventually

# One poll in eight checks the header.
POLLS = 10


@pytest.fixture(scope="module")
def shared(cluster):
    cluster.cli("tenant", "create", "chords")
    site = Site(cluster.directory, address=cluster.address, tenant="chords", **PATIENT)
    with site.worker():
        yield site


@pytest.fixture
def site(shared):
    shared.app.set_current()
    return shared


def delete_jobs(cluster, site, result):
    eventually(lambda: site.jobs(result))
    site.handle(result).wait(TIMEOUT)
    cluster.cli("job", "delete", *(job.id for job in site.jobs(result)), "--tenant", "chords")


def wait_for_check(site, joined):
    def polls():
        # A nested chord's polls have a tag.
        return sum(
            "tags" not in job.metadata for job in site.client.list_jobs(kind="celery.chord_unlock", limit=10_000)
        )

    enough = polls() + POLLS
    eventually(lambda: polls() >= enough or joined.ready())


@pytest.mark.parametrize("chained", [False, True])
def test_chord_fails_if_a_result_is_deleted_before_any_poll(cluster, site, chained):
    last = site.add.s(1, 2) | site.add.s(3) if chained else site.add.s(1, 2)
    cluster.cli("kind", "pause", "celery.chord_unlock", "--tenant", "chords")
    try:
        joined = chord([site.add.s(1, 2), last], site.total.s())(interval=0.01)
        delete_jobs(cluster, site, joined.parent.results[1])
    finally:
        cluster.cli("kind", "resume", "celery.chord_unlock", "--tenant", "chords")
    with pytest.raises(ChordError, match="was deleted before its chord finished"):
        joined.get(**WAIT)


def test_first_poll_is_sent_after_the_header(site):
    sent = []

    def on_publish(sender, **_):
        sent.append(sender)

    signals.after_task_publish.connect(on_publish)
    try:
        joined = chord([site.add.s(1, 2), site.add.s(3, 4)], site.total.s())()
    finally:
        signals.after_task_publish.disconnect(on_publish)
    assert (sent, joined.get(**WAIT)) == ([site.add.name, site.add.name, "celery.chord_unlock"], 10)


@pytest.mark.parametrize("shape", ["chain", "chord"])
def test_chord_waits_for_a_slow_replacement_of_a_deleted_job(cluster, site, tmp_path, shape):
    slow, last = site.on_release.si(str(tmp_path), "slow"), site.add.si(1, 2)
    replacement = site.add.si(0, 0) | slow | last if shape == "chain" else chord([slow], last)
    replaced = site.app.AsyncResult(str(uuid.uuid4()))
    joined = chord([site.replace_with.s(replacement).set(task_id=replaced.id)], site.total.s())(interval=0.01)
    eventually(lambda: runs(tmp_path / "runs"))
    delete_jobs(cluster, site, replaced)
    wait_for_check(site, joined)
    (tmp_path / "release").touch()
    assert joined.get(**WAIT) == 3


@pytest.mark.parametrize("chained", [False, True])
def test_redrive_warns_only_if_its_chord_has_failed(cluster, tmp_path, chained):
    tenant = f"redrive-{uuid.uuid4()}"
    cluster.cli("tenant", "create", tenant)
    site = Site(tmp_path, address=cluster.address, tenant=tenant, **PATIENT)

    def send_and_cancel():
        first = site.add.s(1, 2)
        task = first.freeze()
        body = chord([first | site.add.s(0) if chained else first], site.total.s())(interval=0.01)
        site.handle(task).cancel()
        return task, body

    (early, running), (late, failed) = send_and_cancel(), send_and_cancel()
    site.handle(early).redrive()
    with site.worker("--pool=solo") as worker:
        assert running.get(**WAIT) == 3
        assert isinstance(failed.get(propagate=False, **WAIT), ChordError)
        site.handle(late).redrive().wait(TIMEOUT)
        # The solo pool starts this task after the signal handlers of the redriven task have returned.
        site.add.delay(0, 0).get(**WAIT)
        [warning] = (line for line in worker.log().splitlines() if "send the chord again" in line)
    assert late.id in warning and failed.id in warning
