"""A task that kills its pool process or its worker does not harm other tasks."""

import os
import signal
import uuid

import pytest
from celery.exceptions import WorkerLostError

from celery_site import PATIENT, WAIT, Site, outcomes, runs, started
from muster_harness import TIMEOUT, eventually


@pytest.fixture
def site(cluster, tmp_path):
    tenant = f"crashes-{uuid.uuid4()}"
    cluster.cli("tenant", "create", tenant)
    return Site(tmp_path, address=cluster.address, tenant=tenant, **{**PATIENT, "lease": 5})


def supervise(site, arguments, until):
    """Restarts the worker whenever it exits, as a process manager does."""
    for _ in range(10):
        with site.worker(*arguments) as worker:
            eventually(lambda: until() or worker.process.poll() is not None)
        if until():
            return
    pytest.fail("the worker keeps exiting")


def test_tasks_that_never_started_keep_their_crash_budget(site, tmp_path):
    handles = [site.handle(site.on_release.delay(str(tmp_path), str(number))) for number in range(4)]

    def held(handle):
        return handle.get().state == "running"

    for kills in range(3):
        with site.worker("--concurrency=1"):
            eventually(lambda started=kills + 1: len(runs(tmp_path / "runs")) == started)
            eventually(lambda first=not kills: not first or all(map(held, handles)))
        eventually(lambda: not any(map(held, handles)))
    for number, handle in enumerate(handles):
        # The first loss of a worker is charged to every job that it holds.
        assert outcomes(handle).count("crashed") == 1 + runs(tmp_path / "runs")[1:].count(str(number))


@pytest.mark.parametrize("countdown", [None, 0.01])
def test_task_that_waits_for_its_rate_limit_keeps_its_crash_budget(site, tmp_path, countdown):
    tasks = [site.hourly] * 2 + [site.frequent] * 2
    handles = [site.handle(task.apply_async((str(tmp_path), task.name), countdown=countdown)) for task in tasks]
    for kills in (1, 2):
        with site.worker("--pool=threads", "--concurrency=5"):
            expected = sorted(["hourly", "frequent", "frequent"] * kills)
            eventually(lambda expected=expected: sorted(runs(tmp_path / "runs")) == expected)
            eventually(lambda: all(handle.get().state == "running" for handle in handles))
            # The waiting task does not delay tasks of other kinds.
            added = site.add.delay(1, 2)
            assert added.get(**WAIT) == 3
        eventually(lambda: all(handle.get().state != "running" for handle in handles))
    assert sorted(outcomes(handle).count("crashed") for handle in handles) == [1, 2, 2, 2]


@pytest.mark.parametrize(("pool", "victim"), [("prefork", "parent"), ("threads", "self")])
def test_only_the_task_that_kills_its_worker_dies(site, tmp_path, pool, victim):
    # The neighbours run until the culprit's last attempt is due, so they lose two workers as well.
    neighbours = [site.on_release.delay(str(tmp_path), "return") for _ in range(2)]
    errback = site.note.s(path=str(tmp_path / "errbacks"), line="called")
    culprit = site.kill.apply_async((victim, str(tmp_path / "kills")), link_error=errback)
    healthy = [site.add.delay(number, 0) for number in range(20)]
    arguments = ("--pool", pool, "--concurrency=3")
    supervise(site, arguments, lambda: len(runs(tmp_path / "kills")) == 2)
    (tmp_path / "release").touch()
    handles = [site.handle(result) for result in (*neighbours, *healthy)]
    supervise(site, arguments, lambda: runs(tmp_path / "errbacks") and all(each.get().finished for each in handles))
    assert {handle.get().state for handle in handles} == {"succeeded"}
    assert (site.handle(culprit).get().state, len(runs(tmp_path / "kills"))) == ("dead", 3)
    assert runs(tmp_path / "errbacks") == ["called"]
    assert isinstance(culprit.result, WorkerLostError)


def test_only_the_task_that_kills_its_pool_process_dies(site, tmp_path):
    errback = site.note.s(path=str(tmp_path / "errbacks"), line="called")
    culprit = site.kill.apply_async(("self", str(tmp_path / "kills")), link_error=errback)
    neighbour = site.on_release.delay(str(tmp_path), "return")
    healthy = [site.add.delay(number, 0) for number in range(20)]
    with site.worker(lease=30):
        job = site.handle(culprit).wait(TIMEOUT)
        (tmp_path / "release").touch()
        assert [result.get(**WAIT) for result in (neighbour, *healthy)] == ["return", *range(20)]
    assert (job.state, job.error.type, len(runs(tmp_path / "kills"))) == ("dead", "WorkerLostError", 3)
    assert "SIGKILL" in job.error.message
    assert (runs(tmp_path / "runs"), runs(tmp_path / "errbacks")) == (["return"], ["called"])


def test_cold_shutdown_is_not_a_crash(site, tmp_path):
    handle = site.handle(site.on_release.delay(str(tmp_path), "return"))
    with site.worker("--concurrency=1", lease=30) as worker:
        eventually(lambda: runs(tmp_path / "runs"))
        worker.stop(signal.SIGQUIT)
    assert set(outcomes(handle)) == {"handed_back"}


def test_stop_signal_to_every_process_is_not_a_crash(site, tmp_path):
    handle = site.handle(site.block.delay(str(tmp_path)))
    with site.worker("--concurrency=1", lease=30) as worker:
        [pid] = eventually(lambda: started(tmp_path))
        # By default, systemd signals the main process and then all others.
        worker.terminate()
        os.kill(pid, signal.SIGTERM)
        worker.wait()
    assert set(outcomes(handle)) == {"handed_back"}


def test_system_exit_in_a_thread_finishes_the_job(site):
    handle = site.handle(site.leave.delay())
    with site.worker("--pool=threads", lease=30):
        job = handle.wait(TIMEOUT)
    assert (job.state, job.error.type) == ("dead", "WorkerLostError")


@pytest.mark.parametrize("pool", ["prefork", "threads", "solo"])
def test_failing_result_backend_does_not_leave_jobs_running(site, pool):
    handles = [site.handle(site.add.apply_async((1, 2), countdown=countdown)) for countdown in (None, 0.1)]
    site.backend = "celery_app:UnreachableBackend"
    with site.worker(f"--pool={pool}", "--concurrency=1", "--prefetch-multiplier=1", lease=30):
        jobs = [handle.wait(TIMEOUT) for handle in handles]
    assert [(job.state, job.error.type) for job in jobs] == [("dead", "ConnectionRefusedError")] * 2
