"""A client that was used before a fork works in both processes, as under Gunicorn's preloading."""

import subprocess
import sys

import pytest
from harness import TIMEOUT, environment

PROGRAM = """
import asyncio, os, sys, threading
import jobs

job = jobs.add.using(queue=sys.argv[1])
jobs.app.configure(timeout=80)
job.enqueue(a=0)
asyncio.run(job.aenqueue(a=0))
if sys.argv[2] == "busy":
    threading.Thread(target=job.enqueue(a=0).wait, args=(600,), daemon=True).start()
else:
    job.enqueue(a=0)
children = []
for _ in range(3):
    pid = os.fork()
    if pid == 0:
        job.enqueue(a=1)
        asyncio.run(job.aenqueue(a=1))
        sys.exit(0)
    children.append(pid)
    job.enqueue(a=2)
assert [os.waitpid(pid, 0)[1] for pid in children] == [0, 0, 0]
job.enqueue(a=3)
"""


@pytest.mark.parametrize("parent", ["idle", "busy"])
def test_fork(app, cluster, queue, parent):
    command = [sys.executable, "-c", PROGRAM, queue, parent]
    subprocess.run(command, env=environment(MUSTER_ADDRESS=cluster.address), timeout=TIMEOUT, check=True)
    assert len(app.list_jobs(queue=queue)) == 13
