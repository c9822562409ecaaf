"""A client that was used before a fork works in both processes, as under Gunicorn's preloading."""

import asyncio
import itertools
import subprocess
import sys
import threading

import pytest

from harness import environment
from muster import _fork, _ops
from muster_harness import TIMEOUT

PROGRAM = """
import asyncio, os, sys, threading
from concurrent.futures import Future
import jobs

def background(function):
    future = Future()
    threading.Thread(target=lambda: future.set_result(function()), daemon=True).start()
    return future

def poll():
    while not awaited.get().finished:
        pass
    return awaited.get()

job = jobs.add.using(queue=sys.argv[1])
jobs.app.configure(timeout=80)
awaited = job.enqueue(a=0)
asyncio.run(job.aenqueue(a=0))
readers = [poll, lambda: awaited.wait(80), lambda: asyncio.run(awaited.await_finished(80))]
readers.append(lambda: [*awaited.watch()][-1])
readers = [background(reader) for reader in readers if sys.argv[2] == "busy"]
for _ in range(5):
    pid = os.fork()
    if pid == 0:
        job.enqueue(a=1)
        asyncio.run(job.aenqueue(a=1))
        sys.exit(0)
    job.enqueue(a=2)
    assert os.waitpid(pid, 0)[1] == 0
awaited.cancel()
assert all(reader.result(80).state == "cancelled" for reader in readers)
"""


@pytest.mark.parametrize("other_threads", ["none", "busy"])
def test_fork(app, cluster, queue, other_threads):
    command = [sys.executable, "-c", PROGRAM, queue, other_threads]
    subprocess.run(command, env=environment(MUSTER_ADDRESS=cluster.address), timeout=TIMEOUT, check=True)
    assert len(app.list_jobs(queue=queue)) == 17


def test_slow_call_lets_a_series_of_forks_pass_but_not_indefinitely(monkeypatch):
    async def waits(timeout=TIMEOUT):
        task = asyncio.create_task(gate.let_forks_pass(timeout))
        await asyncio.sleep(0)
        return not task.done()

    gate = _fork._Gate()
    monkeypatch.setattr(_fork, "_SERIES_GAP_SECONDS", TIMEOUT)
    assert not asyncio.run(waits())
    gate._before_fork()
    assert asyncio.run(waits())
    gate._after_fork()
    assert asyncio.run(waits())
    assert not asyncio.run(waits(timeout=0))


def test_exception_from_a_signal_handler_does_not_block_other_calls():
    def call():
        yield _ops.Call(lambda *_, **__: None, None, 1, ())

    # Python runs signal handlers when it enters a function and when a built-in function returns. Each is tried in turn.
    for position in itertools.count():
        points = itertools.count()

        def interrupt(frame, event, argument, points=points, position=position):
            if event in ("call", "c_return") and next(points) == position:
                raise KeyboardInterrupt

        sys.setprofile(interrupt)
        try:
            _ops.run(call())
            sys.setprofile(None)
            break
        except KeyboardInterrupt:
            other = threading.Thread(target=_ops.run, args=(call(),), daemon=True)
            other.start()
            other.join(TIMEOUT)
            assert not other.is_alive()
            assert not _ops.gate._active
    assert position > 3
