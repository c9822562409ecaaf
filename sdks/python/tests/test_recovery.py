"""A worker replaces its handler processes, and behaves under a process manager."""

import resource
import signal
import socket
import sys

import pytest

import jobs
import muster
from harness import WorkerProcess, is_alive, outcomes, started
from muster_harness import TIMEOUT, CommandError, eventually, run


def test_process_with_an_abandoned_handler_is_replaced_after_its_other_jobs(start_worker, queue, tmp_path):
    worker = start_worker("--concurrency=3", "--stop-grace=0s")
    neighbour = jobs.block.using(queue=queue).enqueue(str(tmp_path))
    abandoned = jobs.hang.using(queue=queue).enqueue(str(tmp_path))
    [old] = set(started(tmp_path, 2))
    abandoned.cancel(grace=0)
    worker.wait_for_log(f"after they lost their leases: {abandoned.id} (hang)")
    assert jobs.ping.using(queue=queue).enqueue().result(TIMEOUT) != old
    assert is_alive(old)
    (tmp_path / "release").touch()
    neighbour.wait(TIMEOUT)
    assert outcomes(neighbour) == ["succeeded"]
    eventually(lambda: not is_alive(old))
    # The abandoned handler's slot is free again.
    assert jobs.add.using(queue=queue, slots=3).enqueue(a=1).result(TIMEOUT) == 2


@pytest.mark.skipif(not hasattr(resource, "prlimit"), reason="only Linux can change the limits of another process")
def test_worker_drains_if_it_cannot_start_a_process(start_worker, queue, tmp_path):
    worker = start_worker("--drain=5m")
    running = jobs.block.using(queue=queue).enqueue(str(tmp_path))
    started(tmp_path)
    resource.prlimit(worker.process.pid, resource.RLIMIT_NOFILE, (4, 4))
    # The first of these may find a spare process.
    isolated = [jobs.runaway.using(queue=queue).enqueue(str(tmp_path)) for _ in range(2)]
    worker.wait_for_log("Shutting down")
    # This is the first signal, so it does not end the drain.
    worker.terminate()
    eventually(lambda: outcomes(isolated[1])[0] == "handed_back")
    isolated[0].cancel(grace=0)
    (tmp_path / "release").touch()
    assert worker.wait() == 1
    assert outcomes(running) == ["succeeded"]
    assert "cannot start a handler process: [Errno 24]" in worker.log()


def test_worker_exits_if_a_replacement_process_hangs_while_loading(cluster, app, queue, tmp_path):
    source = "import os, threading\nfrom jobs import app\nif os.path.exists('hang'): threading.Event().wait()"
    (tmp_path / "hanging.py").write_text(source)
    program = "import muster.__main__ as m, muster._worker.watchdog as w; w._LOAD_SECONDS = 8; exit(m.main())"
    arguments = ["work", "hanging:app", "-q", queue, "--max-jobs-per-process=1"]
    with WorkerProcess(tmp_path, *arguments, program=["-c", program], MUSTER_ADDRESS=cluster.address) as worker:
        worker.wait_for_log("Connected")
        (tmp_path / "hang").touch()
        jobs.add.using(queue=queue).enqueue(a=1)
        assert worker.wait() == 1
        assert "did not finish loading" in worker.log()


def test_threads_that_hang_delay_neither_a_success_nor_other_jobs(start_worker, queue, tmp_path):
    start_worker()
    pid = jobs.hang_in_threads.using(queue=queue).enqueue(str(tmp_path), wait=False).result(TIMEOUT)
    jobs.hang_in_threads.using(queue=queue).enqueue(str(tmp_path), wait=True)
    started(tmp_path, 2)
    assert jobs.ping_in_thread.using(queue=queue).enqueue().result(TIMEOUT) == pid


def test_async_handler_whose_threads_outlive_its_lease_is_abandoned(start_worker, queue, tmp_path):
    worker = start_worker("--stop-grace=0s")
    abandoned = jobs.hang_in_threads.using(queue=queue).enqueue(str(tmp_path), wait=True)
    [old] = started(tmp_path)
    abandoned.cancel(grace=0)
    worker.wait_for_log(f"after they lost their leases: {abandoned.id} (hang-in-threads)")
    eventually(lambda: not is_alive(old))


def test_jobs_avoid_a_blocked_process_whose_handler_then_succeeds(start_worker, queue, tmp_path):
    worker = start_worker("--processes=2")
    blocking = jobs.block_loop.using(queue=queue).enqueue(str(tmp_path))
    [blocked] = started(tmp_path)
    pings = [jobs.ping.using(queue=queue, max_attempts=1).enqueue() for _ in range(10)]
    assert blocked not in {handle.result(TIMEOUT) for handle in pings}
    worker.wait_for_log(f"is blocked while running {blocking.id} (block-loop)")
    (tmp_path / "release").touch()
    blocking.wait(TIMEOUT)
    assert outcomes(blocking) == ["succeeded"]


def test_process_that_is_blocked_without_a_job_is_replaced(start_worker, queue):
    start_worker("--stop-grace=0s")
    blocked = jobs.block_loop_later.using(queue=queue).enqueue().result(TIMEOUT)
    assert jobs.ping.using(queue=queue, max_attempts=1).enqueue().result(TIMEOUT) != blocked
    eventually(lambda: not is_alive(blocked))


def test_process_is_replaced_after_a_number_of_jobs(start_worker, queue, tmp_path):
    worker = start_worker("--max-jobs-per-process=3")
    running = jobs.block.using(queue=queue).enqueue(str(tmp_path))
    [first] = started(tmp_path)
    pids = [jobs.ping.using(queue=queue).enqueue().result(TIMEOUT) for _ in range(4)]
    assert pids[0] == pids[1] == first != pids[2] == pids[3]
    (tmp_path / "release").touch()
    running.wait(TIMEOUT)
    assert outcomes(running) == ["succeeded"]
    worker.wait_for_log("resource closed")
    eventually(lambda: not is_alive(first))


def test_process_is_replaced_when_it_uses_too_much_memory(start_worker, queue):
    start_worker("--max-memory-per-process=200MiB")
    pids = [jobs.leak.using(queue=queue).enqueue(size).result(TIMEOUT) for size in (1, 200, 1)]
    assert pids[0] == pids[1] != pids[2]
    eventually(lambda: not is_alive(pids[0]))


def test_isolated_handlers_can_handle_signals(start_worker, queue):
    worker = start_worker()
    sequence = (jobs.alarm, jobs.alarm, jobs.async_alarm, jobs.async_alarm, jobs.alarm)
    assert len({job.using(queue=queue).enqueue().result(TIMEOUT) for job in sequence}) == 1
    worker.terminate()
    assert worker.wait() == 0
    assert worker.log().count("resource closed") == 2


def test_isolated_job_does_not_inherit_an_alarm(start_worker, queue):
    start_worker()
    sequence = (jobs.leave_alarm, jobs.async_leave_alarm, jobs.leave_alarm)
    results = [job.using(queue=queue).enqueue().result(TIMEOUT) for job in sequence]
    assert results == [[results[0][0], 0]] * 3


@pytest.fixture
def as_pid_1():
    """The options of a `WorkerProcess` that runs in its own PID namespace."""
    namespace = ["--map-root-user", "--pid", "--kill-child"]
    try:
        run("unshare", *namespace, "true")
    except (FileNotFoundError, CommandError) as error:
        pytest.skip(f"needs Linux user and PID namespaces: {error}")
    return {"python": "unshare", "program": [*namespace, sys.executable, "-m", "muster", "work"]}


def test_worker_reaps_orphans_as_pid_1(app, cluster, queue, tmp_path, as_pid_1):
    with WorkerProcess(tmp_path, "jobs:app", "-q", queue, **as_pid_1, MUSTER_ADDRESS=cluster.address) as worker:
        worker.wait_for_log("Connected")
        assert jobs.orphan.using(queue=queue).enqueue().result(TIMEOUT) == 1


def test_worker_as_pid_1_exits_on_sigterm_while_it_loads_the_application(tmp_path, as_pid_1):
    (tmp_path / "slow.py").write_text("import os, signal\nos.kill(os.getpid(), signal.SIGTERM)\nsignal.pause()\n")
    with WorkerProcess(tmp_path, "slow:app", **as_pid_1) as worker:
        assert worker.wait() == 128 + signal.SIGTERM


def test_health_address_in_use(start_worker):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        address = f"127.0.0.1:{taken.getsockname()[1]}"
        worker = start_worker(f"--health-address={address}")
        assert worker.wait() == 1
    assert worker.log().startswith(f"error: health_address: cannot listen on {address}")


def test_reload_survives_a_syntax_error_and_adds_kinds(app, start_worker, queue, tmp_path):
    def define(kind, body="return os.getppid()"):
        temporary = tmp_path / "edited.tmp"
        temporary.write_text(f"import os, muster\napp = muster.App()\n@app.job({kind!r})\ndef job(): {body}\n")
        temporary.rename(tmp_path / "edited.py")

    define("first")
    worker = start_worker("--reload", target="edited:app", PYTHONDONTWRITEBYTECODE="1")
    first = app.enqueue(muster.NewJob("first", queue=queue)).result(TIMEOUT)
    define("second", "return (")
    worker.wait_for_log("waiting for a change")
    assert not is_alive(first)
    define("second")
    second = app.enqueue(muster.NewJob("second", queue=queue)).result(TIMEOUT)
    worker.terminate()
    assert worker.wait() == 0
    assert not is_alive(second)
