"""Worker processes under signals, crashes and handlers that do not cooperate."""

import pytest

import jobs
import muster
from harness import WorkerProcess, is_alive, outcomes, started
from muster_harness import TIMEOUT, Cluster, eventually


def test_sigterm_finishes_running_jobs_and_hands_back_unstarted_ones(start_worker, queue, tmp_path):
    worker = start_worker("--concurrency=1", "--prefetch=1", "--drain=5m")
    running = jobs.block.using(queue=queue).enqueue(str(tmp_path))
    started(tmp_path)
    unstarted = jobs.add.using(queue=queue).enqueue(a=1)
    eventually(lambda: unstarted.get().state == "running")
    worker.terminate()
    eventually(lambda: outcomes(unstarted)[0] == "handed_back")
    (tmp_path / "release").touch()
    assert worker.wait() == 0
    assert outcomes(running) == ["succeeded"]
    assert unstarted.get().attempts == 0
    assert "resource closed" in worker.log()


@pytest.mark.parametrize("second_signal", [False, True])
def test_jobs_that_outlast_the_drain_are_handed_back(start_worker, queue, tmp_path, second_signal):
    worker = start_worker("--drain=1h" if second_signal else "--drain=0s")
    handles = [job.using(queue=queue).enqueue(str(tmp_path)) for job in (jobs.block, jobs.sleep)]
    pids = started(tmp_path, 2)
    worker.terminate()
    if second_signal:
        worker.wait_for_log("Shutting down")
        worker.terminate()
    assert worker.wait() == 0
    eventually(lambda: [outcomes(handle) for handle in handles] == [["handed_back"]] * 2)
    assert not any(map(is_alive, pids))


def test_handler_that_holds_the_gil_keeps_the_session(start_worker, queue):
    start_worker("--session-ttl=4s")
    handle = jobs.hold_gil.using(queue=queue).enqueue(seconds=6)
    handle.wait(TIMEOUT)
    assert outcomes(handle) == ["succeeded"]


def test_isolated_handler_and_its_subprocess_are_killed_when_the_lease_ends(start_worker, queue, tmp_path):
    start_worker("--concurrency=1")
    handle = jobs.runaway.using(queue=queue).enqueue(str(tmp_path))
    pids = [*started(tmp_path), int((tmp_path / "subprocess").read_text())]
    handle.cancel(grace=0)
    eventually(lambda: not any(map(is_alive, pids)))
    timed_out = jobs.runaway.using(queue=queue, timeout="500ms").enqueue(str(tmp_path))
    timed_out.wait(TIMEOUT)
    # The job is handed back if it would time out while the replacement process is starting.
    assert [outcome for outcome in outcomes(timed_out) if outcome != "handed_back"] == ["timed_out"]
    # The only slot is free again.
    assert jobs.add.using(queue=queue).enqueue(a=1).result(TIMEOUT) == 2


def test_forked_child_exits_when_it_leaves_the_handler(start_worker, queue):
    worker = start_worker()
    for job in (jobs.fork, jobs.async_fork):
        for ending, status in [(0, 0), (3, 3), (None, 0), ("message", 1), ("raise", 1), ("return", 0)]:
            assert job.using(queue=queue).enqueue(ending).result(TIMEOUT) == status
    assert "ValueError: raised in the child" in worker.log()
    assert "failed on attempt" not in worker.log()


def test_failure_is_reported_if_it_cannot_be_logged(start_worker, queue):
    start_worker()
    for _ in range(2):
        assert jobs.close_stderr.using(queue=queue, timeout="20s").enqueue().wait(TIMEOUT).error.type == "KeyError"


def test_process_crash_fails_only_the_job_that_caused_it(start_worker, queue, tmp_path):
    start_worker()
    bystander = jobs.block.using(queue=queue, max_attempts=1).enqueue(str(tmp_path))
    started(tmp_path)
    crashed = jobs.crash.using(queue=queue).enqueue().wait(TIMEOUT)
    assert str(crashed.error) == "ProcessCrashed: the handler's process exited with status 7"
    (tmp_path / "release").touch()
    assert bystander.wait(TIMEOUT).state == "succeeded"
    assert outcomes(bystander) == ["crashed", "succeeded"]


def test_last_attempt_with_one_permitted_crash_does_not_run_again(start_worker, queue, tmp_path):
    start_worker()
    jobs.block.using(queue=queue).enqueue(str(tmp_path))
    started(tmp_path)
    once = jobs.crash.using(queue=queue, max_attempts=1, max_crashes=1).enqueue()
    assert once.wait(TIMEOUT).state == "dead"
    assert outcomes(once) == ["crashed"]


def test_last_attempt_survives_a_neighbour_before_the_cluster_is_upgraded(app, start_worker, queue, tmp_path):
    with Cluster(tmp_path, 1, arguments=["--level-max=3"]) as cluster:
        app.configure(address=cluster.address)
        start_worker(MUSTER_ADDRESS=cluster.address)
        bystander = jobs.block.using(queue=queue, max_attempts=1).enqueue(str(tmp_path))
        started(tmp_path)
        crashed = jobs.crash.using(queue=queue, max_attempts=1).enqueue()
        assert crashed.wait(TIMEOUT).state == "dead"
        (tmp_path / "release").touch()
        bystander.wait(TIMEOUT)
        assert outcomes(bystander) == ["handed_back", "succeeded"]


def test_handler_processes_share_jobs_and_exit_with_a_killed_supervisor(start_worker, queue, tmp_path):
    worker = start_worker("--processes=2")
    for _ in range(2):
        jobs.block.using(queue=queue).enqueue(str(tmp_path))
    pids = set(started(tmp_path, 2))
    assert len(pids) == 2
    worker.process.kill()
    eventually(lambda: not any(map(is_alive, pids)))


def test_worker_exits_when_an_operator_drains_it(start_worker, cluster, queue):
    worker = start_worker(f"--name={queue}", "--exit-when-drained")
    jobs.add.using(queue=queue).enqueue(a=1).wait(TIMEOUT)
    cluster.cli("worker", "drain", queue)
    assert worker.wait() == 0


def test_drained_worker_exits_during_an_outage(app, start_worker, queue, tmp_path):
    with Cluster(tmp_path, 1) as cluster:
        app.configure(address=cluster.address)
        worker = start_worker(f"--name={queue}", "--exit-when-drained", "--drain=0s", MUSTER_ADDRESS=cluster.address)
        jobs.block.using(queue=queue).enqueue(str(tmp_path))
        started(tmp_path)
        cluster.cli("worker", "drain", queue)
        worker.wait_for_log("An operator drained")
    (tmp_path / "release").touch()
    assert worker.wait() == 0
    assert "Exiting before the cluster has confirmed every report" in worker.log()


def test_worker_exits_when_the_cluster_rejects_it(start_worker):
    worker = start_worker(MUSTER_TENANT="missing")
    assert worker.wait() == 1
    assert "error: TENANT_NOT_FOUND" in worker.log()


@pytest.mark.parametrize(
    ("target", "argument", "message"),
    [
        ("missing:app", "-c1", "error: cannot import missing"),
        ("jobs:log", "-c1", "error: jobs:log is not a muster.App"),
        ("jobs:app", "--health-address=8080", "error: health_address: expected HOST:PORT"),
        ("jobs:app", "--max-memory-per-process=512", "error: max_memory_per_process: expected a size of at least 1MiB"),
        ("jobs:app", "-c0", "error: concurrency: expected an integer between 1 and 10000, got 0"),
    ],
)
def test_invalid_command_line(cluster, tmp_path, target, argument, message):
    with WorkerProcess(tmp_path, argument, target=target, MUSTER_ADDRESS=cluster.address) as worker:
        assert worker.wait() == 1
        assert worker.log().startswith(message)


@pytest.mark.parametrize(("arguments", "build"), [((), "from-environment"), (("--build=1.2+a",), "1.2+a")])
def test_attempt_records_the_build(start_worker, queue, arguments, build):
    start_worker("--label=zone=a", *arguments, MUSTER_BUILD="from-environment")
    job = jobs.add.using(queue=queue, labels={"zone": "a"}).enqueue(a=1).wait(TIMEOUT)
    assert job.history[0].build == build


def test_invalid_build(monkeypatch):
    with pytest.raises(muster.InvalidArgument, match=r"^build: expected a string of 0 to 128 bytes"):
        muster.Worker("jobs:app", build=17)
    monkeypatch.setenv("MUSTER_BUILD", "x" * 129)
    with pytest.raises(muster.InvalidArgument, match=r"^MUSTER_BUILD: expected"):
        muster.Worker("jobs:app")


@pytest.mark.parametrize("grace", [-1, "11m"])
def test_reconnect_grace_is_validated(grace):
    with pytest.raises(muster.InvalidArgument, match="reconnect_grace"):
        muster.Worker("jobs:app", reconnect_grace=grace)
