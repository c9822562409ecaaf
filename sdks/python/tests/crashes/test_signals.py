"""Signals and exits affect only what they should, and leave no process behind."""

import os
import signal

import jobs
import pytest
from harness import eventually, is_alive, started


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
