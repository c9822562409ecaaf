"""The steps that follow a task run once, even if that task runs twice or the cluster rejects them for a time."""

import os
import signal
import uuid

import pytest
from celery import chord, group

from celery_site import OLD_QUOTAS, PATIENT, WAIT, Site, outcomes, runs
from muster_harness import TIMEOUT, eventually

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


def test_lost_run_does_not_repeat_a_step_that_was_sent_at_a_full_quota(cluster, site, tmp_path):
    (head(site) | step(site, "next")).delay()
    chord([head(site) | step(site, "header")], step(site, "body")).delay()
    with site.worker("--pool=threads", lease=5) as frozen:
        eventually(lambda: len(runs(tmp_path / "runs")) == 2)
        frozen.process.send_signal(signal.SIGSTOP)
        cluster.cli("tenant", "set", site.options["tenant"], "--jobs-max", "1")
        with site.worker():
            wait_until_idle(site)
            cluster.cli("tenant", "set", site.options["tenant"], "--jobs-max", "none")
            (tmp_path / "release").touch()
            frozen.process.send_signal(signal.SIGCONT)
            frozen.stop()
            wait_until_idle(site)
    assert sorted(runs(tmp_path / "steps")) == ["body", "header", "next"]


def test_time_limit_after_a_lost_lease_is_not_a_failure(site, tmp_path):
    errback = step(site, "error callback")
    result = site.freeze_worker.apply_async((str(tmp_path / "steps"),), time_limit=5, link_error=errback)
    with site.worker(lease=5) as frozen:
        eventually(lambda: runs(tmp_path / "steps"))
        with site.worker():
            wait_until_idle(site)
            frozen.process.send_signal(signal.SIGCONT)
            frozen.wait_for_log("time limit")
            frozen.terminate()
            frozen.wait()
            wait_until_idle(site)
    assert (result.state, runs(tmp_path / "steps")) == ("SUCCESS", ["frozen"])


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


def test_error_callbacks_are_sent_once_per_failed_job(cluster, site, tmp_path):
    callbacks = [site.note_failure.s(), site.note_failure.s(), site.note_failure.si("chain") | step(site, "next")]
    failing = site.decline.s(crash=True).set(link_error=callbacks)
    repeated = failing.delay()
    # This job dies of its first crash, so an outcome job reports its failure again.
    cluster.cli("kind", "set", site.decline.name, "--max-crashes", "1", "--tenant", site.options["tenant"])
    dead = failing.delay()
    handles = [site.handle(repeated), site.handle(dead)]
    with site.worker(lease=5):
        eventually(lambda: site.client.list_jobs(kind="celery.outcome.celery"))
        wait_until_idle(site)
        assert [outcomes(handle) for handle in handles] == [["crashed", "failed"], ["crashed"]]
        assert sorted(runs(tmp_path / "errors")) == sorted([repeated.id, dead.id, "chain"] * 2)
        assert runs(tmp_path / "steps") == ["next"] * 2
        handles[0].redrive()
        eventually(lambda: runs(tmp_path / "errors").count(repeated.id) == 4)


def test_chain_can_be_sent_twice_with_the_same_task_ids(site, tmp_path):
    chain = step(site, "first").set(task_id="first") | step(site, "second").set(task_id="second")
    chain.delay()
    chain.delay()
    with site.worker():
        wait_until_idle(site)
    assert sorted(runs(tmp_path / "steps")) == ["first", "first", "second", "second"]


def test_task_that_resets_its_retry_count_keeps_retrying(site, tmp_path):
    (site.poll.si(str(tmp_path / "steps"), 3) | step(site, "next")).delay()
    with site.worker():
        wait_until_idle(site)
    assert runs(tmp_path / "steps") == ["3", "2", "1", "0", "next"]


def test_task_can_continue_after_sending_a_retry(site, tmp_path):
    (site.split.s(["a", "b", "c"]) | site.note_result.s(str(tmp_path / "steps"))).delay()
    with site.worker():
        wait_until_idle(site)
    assert sorted(runs(tmp_path / "steps")) == ["a", "b", "c"]


@pytest.mark.parametrize("action", ["retry", "replace"])
def test_replay_of_a_successor_sends_its_next_step(site, tmp_path, action):
    (tmp_path / "release").touch()
    result = (head(site, action) | step(site, "next")).delay()
    with site.worker():
        wait_until_idle(site)
        site.handle(result.parent).replay()
        wait_until_idle(site)
    assert runs(tmp_path / "steps").count("next") == 2


def test_members_of_a_group_can_share_a_task_id(site, tmp_path):
    members = group([step(site, line).set(task_id="shared") for line in ("left", "right")])
    (step(site, "first") | members).delay()
    with site.worker():
        wait_until_idle(site)
    assert sorted(runs(tmp_path / "steps")) == ["first", "left", "right"]


def test_callbacks_can_share_a_task_id(site, tmp_path):
    def callback(line):
        return step(site, line).set(task_id="shared")

    (step(site, "first").set(link=[callback("callback")]) | callback("next")).delay()
    with site.worker():
        wait_until_idle(site)
    assert sorted(runs(tmp_path / "steps")) == ["callback", "first", "next"]


def test_next_step_runs_once_if_only_the_lost_run_replaces_itself(site, tmp_path):
    (tmp_path / "release").touch()
    first = head(site, "replace once", crash=True).set(ignore_result=True)
    (first | step(site, "next")).apply_async()
    with site.worker():
        wait_until_idle(site)
    assert runs(tmp_path / "runs") == ["replace once"] * 2
    assert sorted(runs(tmp_path / "steps")) == ["next", "replacement"]


def test_tasks_wait_while_their_tenant_is_suspended(cluster, site, tmp_path):
    results = [(head(site, action) | step(site, action)).delay() for action in ("return", "retry", "progress")]
    with site.worker("--concurrency=3") as worker:
        eventually(lambda: len(runs(tmp_path / "runs")) == 3)
        cluster.cli("tenant", "suspend", site.options["tenant"])
        (tmp_path / "release").touch()
        # Each line of the log names its pool process.
        for process in (1, 2, 3):
            eventually(
                lambda name=f"Worker-{process}]": any(
                    name in line and "TENANT_SUSPENDED" in line for line in worker.log().splitlines()
                )
            )
        cluster.cli("tenant", "resume", site.options["tenant"])
        wait_until_idle(site)
    assert [result.state for result in results] == ["SUCCESS"] * 3
    assert sorted(runs(tmp_path / "runs")) == ["progress", "retry", "retry", "return"]


def test_time_limit_during_a_suspension_is_not_a_failure(cluster, site, tmp_path):
    # The task suspends its own tenant, so that the suspension precedes the time limit.
    command = ["tenant", "suspend", site.options["tenant"]]
    first = site.administer.si(os.environ["MUSTER_BIN"], cluster.address, command).set(time_limit=5)
    result = (first | step(site, "second")).delay()
    with site.worker("--concurrency=1") as worker:
        eventually(lambda: "time limit" in worker.log() or site.handle(result.parent).get().finished)
        cluster.cli("tenant", "resume", site.options["tenant"])
        wait_until_idle(site)
    assert runs(tmp_path / "steps") == ["second"]


def test_task_waits_for_the_enqueue_rate(cluster, site, tmp_path):
    tenant = site.options["tenant"]
    (tmp_path / "release").touch()
    result = (head(site) | step(site, "second")).delay()
    cluster.cli("tenant", "set", tenant, "--enqueue-rate", "1/h", "--enqueue-burst", "1")
    site.add.delay(1, 2)
    with site.worker(**IMPATIENT) as worker:
        eventually(lambda: worker.log().count("QUOTA_EXCEEDED") > CELERY_TRIES)
        cluster.cli("tenant", "set", tenant, "--enqueue-rate", "none")
        result.get(**WAIT)
    assert runs(tmp_path / "runs") == ["return"]


def test_workflows_finish_while_the_quota_is_full(cluster, site, tmp_path):
    chained = (step(site, "first") | step(site, "second")).delay()
    summed, large = chord([site.add.s(1, 2)], site.total.s())(), site.text.delay(300_000)
    retried, fanned = site.flaky.delay(1), site.fan_out.delay(str(tmp_path / "fanned"), 2)
    # This job keeps the quota full.
    site.add.apply_async((1, 2), queue="unserved")
    cluster.cli("tenant", "set", site.options["tenant"], "--jobs-max", "1")
    with site.worker("--concurrency=1", **IMPATIENT):
        chained.get(**WAIT)
        assert (summed.get(**WAIT), len(large.get(**WAIT)), retried.get(**WAIT)) == (3, 300_000, 1)
        fanned.get(**WAIT)
        eventually(lambda: runs(tmp_path / "fanned") == ["0", "1"])
    assert runs(tmp_path / "steps") == ["first", "second"]


@pytest.mark.parametrize("pool", ["prefork", "threads"])
def test_full_quota_neither_fails_tasks_nor_blocks_the_only_slot(cluster, site, tmp_path, pool):
    (tmp_path / "release").touch()
    chained = (head(site) | step(site, "second")).delay()
    large, progress = site.text.delay(300_000), head(site, "progress").delay()
    fanned = site.fan_out.delay(str(tmp_path / "fanned"), 2)
    # This job keeps the quota full.
    site.add.apply_async((1, 2), queue="unserved")
    cluster.cli("tenant", "set", site.options["tenant"], "--jobs-max", "1")
    with site.worker("--concurrency=1", "--pool", pool, OLD_QUOTAS, **IMPATIENT):
        assert site.handle(progress).wait(TIMEOUT).state == "succeeded"
        for handle in (site.handle(chained.parent), site.handle(large)):
            errors = eventually(lambda handle=handle: [each.error for each in handle.get().history if each.error])
            assert (errors[0].type, "QUOTA_EXCEEDED" in errors[0].message) == ("NotSent", True)
        # Without children, `delay()` raises an error that the task can handle.
        assert "QUOTA_EXCEEDED" in site.handle(fanned).wait(TIMEOUT).error.message
        cluster.cli("tenant", "set", site.options["tenant"], "--jobs-max", "none")
        chained.get(**WAIT)
        assert len(large.get(**WAIT)) == 300_000
    assert runs(tmp_path / "steps") == ["second"]


def test_chord_waits_for_a_full_quota(cluster, site):
    result = chord([site.add.s(1, 2)], site.total.s())()
    cluster.cli("tenant", "set", site.options["tenant"], "--jobs-max", "1")
    with site.worker(OLD_QUOTAS, **IMPATIENT) as worker:
        eventually(lambda: worker.log().count("slot is blocked") > CELERY_TRIES)
        cluster.cli("tenant", "set", site.options["tenant"], "--jobs-max", "none")
        assert result.get(**WAIT) == 3


def test_error_callback_waits_for_a_full_quota(cluster, site, tmp_path):
    result = site.decline.apply_async(link_error=site.note_failure.s())
    handle = site.handle(result)
    cluster.cli("tenant", "set", site.options["tenant"], "--jobs-max", "1")
    with site.worker(OLD_QUOTAS, **IMPATIENT) as worker:
        eventually(lambda: "slot is blocked" in worker.log() or handle.get().finished)
        cluster.cli("tenant", "set", site.options["tenant"], "--jobs-max", "none")
        wait_until_idle(site)
    assert (handle.get().error.type, runs(tmp_path / "errors")) == ("Declined", [result.id])
