"""With default options, only the job that harms its worker ends dead."""

import contextlib
import random
import time

import pytest

from crash_jobs import app, block_loop, healthy, healthy_async, healthy_isolated, hold_gil, kill_worker, segfault
from harness import WorkerProcess
from muster_harness import TIMEOUT


def run_until_finished(cluster, queue, directory, handles):
    """Runs a worker and restarts it whenever it exits, as a process manager would."""
    deadline = time.monotonic() + 4 * TIMEOUT
    unfinished, finished = list(handles), []
    with contextlib.ExitStack() as stack:
        worker = None
        while unfinished:
            assert time.monotonic() < deadline, f"{len(unfinished)} jobs did not finish"
            if worker is None or worker.process.poll() is not None:
                arguments = ("-q", queue, "--reconnect-grace=0s")
                worker = WorkerProcess(directory, *arguments, target="crash_jobs:app", MUSTER_ADDRESS=cluster.address)
                stack.enter_context(worker)
            with contextlib.suppress(TimeoutError):
                finished.append(unfinished[0].wait(1))
                del unfinished[0]
    return finished


@pytest.mark.parametrize(
    ("culprit", "culprits", "error"),
    [
        (segfault, 1, "killed by signal 11"),
        (block_loop, 1, "was blocked"),
        (hold_gil, 1, "was blocked"),
        (kill_worker, 1, "worker was lost"),
        (segfault, 4, "killed by signal 11"),
        (kill_worker, 4, "worker was lost"),
    ],
    ids=lambda value: getattr(value, "kind", None),
)
def test_only_the_culprits_die(cluster, queue, tmp_path, culprit, culprits, error):
    app.configure(address=cluster.address, timeout=TIMEOUT, attempt_timeout=TIMEOUT)
    rng = random.Random(1)
    jobs = [
        rng.choice([healthy, healthy_async]).using(queue=queue).prepare(rng.uniform(0, 0.6))
        for _ in range(100 * culprits)
    ]
    for index in range(culprits):
        jobs.insert(100 * index + 20, culprit.using(queue=queue).prepare())
    finished = run_until_finished(cluster, queue, tmp_path, app.enqueue_many(jobs))
    unsuccessful = [job for job in finished if job.state != "succeeded"]
    assert [(job.kind, job.state) for job in unsuccessful] == [(culprit.kind, "dead")] * culprits
    assert all(error in job.error.message for job in unsuccessful), [job.error for job in unsuccessful]
    # The test is meaningful only if the culprit interrupted healthy jobs.
    assert any(job.history[0].outcome == "crashed" for job in finished if job.state == "succeeded")


@pytest.mark.parametrize(
    ("job", "arguments"),
    [(healthy, [3600]), (healthy_async, [3600]), (healthy_isolated, [3600]), (block_loop, []), (hold_gil, [])],
    ids=lambda value: getattr(value, "kind", ""),
)
def test_fail_on_timeout_prevents_a_second_attempt(cluster, queue, tmp_path, job, arguments):
    app.configure(address=cluster.address, timeout=TIMEOUT, attempt_timeout=TIMEOUT)
    handle = job.using(queue=queue, timeout="3s", fail_on_timeout=True).enqueue(*arguments)
    with WorkerProcess(tmp_path, "-q", queue, target="crash_jobs:app", MUSTER_ADDRESS=cluster.address):
        finished = handle.wait(TIMEOUT)
    assert (finished.state, finished.fail_on_timeout) == ("dead", True)
    # Leases can end before the handler starts, for example while its process loads.
    attempts = [attempt for attempt in finished.history if not attempt.error or attempt.error.type != "not_started"]
    outcomes = [attempt.outcome for attempt in attempts if attempt.outcome != "handed_back"]
    # A worker reports a blocked process shortly before the timeout, which counts as a failure.
    assert outcomes in (["timed_out"], ["failed"])
