"""Jobs do not depend on the streams that a process manager gives to the worker."""

import contextlib
import os
import socket
import subprocess
import sys

import pytest

import jobs
from harness import environment, started
from muster_harness import TIMEOUT


@pytest.fixture
def start(app, cluster, queue):
    with contextlib.ExitStack() as stack:

        def start(variables=(), *arguments, **streams):
            command = [sys.executable, "-m", "muster", "work", "jobs:app", "-q", queue, "--session-ttl=2m", *arguments]
            variables = environment(MUSTER_ADDRESS=cluster.address, **dict(variables))
            stack.callback(stack.enter_context(subprocess.Popen(command, env=variables, **streams)).kill)

        yield start


def shell(queue, script):
    return jobs.shell.using(queue=queue).enqueue(script).result(TIMEOUT)


def socket_pair():
    return [end.detach() for end in socket.socketpair()]


@pytest.mark.parametrize(("connect", "unbuffered"), [(os.pipe, ""), (socket_pair, "1")], ids=["supervisor", "pm2"])
def test_jobs_print_after_the_reader_of_the_output_has_exited(start, queue, tmp_path, connect, unbuffered):
    reader, writer = connect()
    start({"PYTHONUNBUFFERED": unbuffered}, "--max-jobs-per-process=2", stdout=writer, stderr=writer)
    os.close(writer)
    printing = jobs.print_until_released.using(queue=queue).enqueue(str(tmp_path))
    started(tmp_path)
    assert os.read(reader, 1)
    os.close(reader)
    (tmp_path / "release").touch()
    assert printing.wait(TIMEOUT).state == "succeeded"
    # The second job runs in a new process.
    for _ in range(2):
        assert shell(queue, "echo output && echo error >&2") == 0


def test_output_to_a_named_pipe_reaches_its_next_reader(start, queue, tmp_path):
    os.mkfifo(tmp_path / "log")
    reader = os.open(tmp_path / "log", os.O_RDONLY | os.O_NONBLOCK)
    with (tmp_path / "log").open("wb") as writer:
        start(stdout=writer)
    os.close(reader)
    assert shell(queue, "true") == 0
    with (tmp_path / "log").open("rb", buffering=0) as log:
        os.set_blocking(log.fileno(), False)
        assert shell(queue, "echo again") == 0
        assert log.read(100) == b"again\n"


def test_subprocess_inherits_no_channel_of_the_process_manager(start, queue):
    start({"NODE_CHANNEL_FD": "3"}, stdin=subprocess.PIPE)
    assert shell(queue, 'test -z "$NODE_CHANNEL_FD"') == 0
    assert shell(queue, "cat") == 0
