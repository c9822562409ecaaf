"""Signals and exits affect only what they should, and leave no process behind."""

import os
import signal

import pytest

import jobs
from harness import WorkerProcess, is_alive, outcomes, started
from muster_harness import TIMEOUT, eventually


@pytest.mark.parametrize("job", [jobs.run_subprocess, jobs.runaway], ids=["shared", "isolated-holding-the-gil"])
def test_subprocess_exits_with_a_killed_supervisor(start_worker, queue, tmp_path, job):
    worker = start_worker()
    job.using(queue=queue).enqueue(str(tmp_path))
    pids = [*started(tmp_path), int((tmp_path / "subprocess").read_text())]
    try:
        worker.process.kill()
        eventually(lambda: not any(map(is_alive, pids)))
    finally:
        for pid in filter(is_alive, pids):
            os.kill(pid, signal.SIGKILL)


@pytest.fixture
def set_sighup():
    """Sets the action for SIGHUP that workers inherit."""
    previous = signal.getsignal(signal.SIGHUP)
    yield lambda action: signal.signal(signal.SIGHUP, action)
    signal.signal(signal.SIGHUP, previous)


def test_sighup_drains_and_does_not_count_as_a_second_signal(start_worker, set_sighup, queue, tmp_path):
    set_sighup(signal.SIG_DFL)
    worker = start_worker("--drain=5m")
    running = jobs.block.using(queue=queue).enqueue(str(tmp_path))
    [handlers] = started(tmp_path)
    worker.process.send_signal(signal.SIGHUP)
    worker.wait_for_log("Shutting down")
    os.kill(handlers, signal.SIGHUP)
    worker.process.send_signal(signal.SIGHUP)
    worker.terminate()
    (tmp_path / "release").touch()
    assert worker.wait() == 0
    assert outcomes(running) == ["succeeded"]
    assert "Handing back" not in worker.log()


def test_sighup_is_ignored_under_nohup(start_worker, set_sighup, queue):
    set_sighup(signal.SIG_IGN)
    worker = start_worker()
    worker.wait_for_log("Connected")
    worker.process.send_signal(signal.SIGHUP)
    assert jobs.add.using(queue=queue).enqueue(a=1).result(TIMEOUT) == 2
    assert "Shutting down" not in worker.log()


def test_subprocess_that_uses_the_terminal_does_not_stop_the_handlers(app, cluster, queue, tmp_path, set_sighup):
    # Only the hangup of its terminal stops this worker.
    set_sighup(signal.SIG_DFL)
    in_terminal = ["-c", "import pty, sys; pty.spawn([sys.executable, *sys.argv[1:]])", "-m", "muster", "work"]
    with WorkerProcess(tmp_path, "jobs:app", "-q", queue, program=in_terminal, MUSTER_ADDRESS=cluster.address):
        assert jobs.configure_terminal.using(queue=queue).enqueue().result(TIMEOUT) == 0


def test_exit_in_a_subtask_fails_only_its_job(start_worker, queue, tmp_path):
    start_worker()
    neighbour = jobs.sleep.using(queue=queue).enqueue(str(tmp_path))
    [pid] = started(tmp_path)
    for job in (jobs.subtask_exit, jobs.isolated_subtask_exit):
        assert str(job.using(queue=queue).enqueue().wait(TIMEOUT).error) == "SystemExit: 3"
    assert jobs.ping.using(queue=queue).enqueue().result(TIMEOUT) == pid
    assert (neighbour.get().state, neighbour.get().attempts) == ("running", 1)
