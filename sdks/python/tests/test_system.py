"""Tests the functions that depend on the operating system. Their macOS variants use only POSIX, so Linux runs both."""

import os
import select
import signal
import subprocess
import sys
from collections.abc import Iterator
from types import SimpleNamespace

import pytest

from muster._worker import system

TIMEOUT = 30
Process = subprocess.Popen[bytes]


@pytest.fixture(params=sorted({sys.platform, "darwin"}), autouse=True)
def platform(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> str:
    monkeypatch.setattr(system, "sys", SimpleNamespace(platform=request.param))
    return str(request.param)


@pytest.fixture
def group() -> Iterator[Process]:
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE, start_new_session=True) as leader:
        yield leader


def start(platform: str, code: str) -> Process:
    prelude = f"import os, sys; from muster._worker import system; sys.platform = {platform!r}\n"
    command, environment = [sys.executable, "-c", prelude + code], {"PYTHONPATH": os.pathsep.join(sys.path)}
    return subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=os.environ | environment)


def read(process: Process) -> bytes:
    assert process.stdout
    assert select.select([process.stdout], [], [], TIMEOUT)[0]
    return os.read(process.stdout.fileno(), 100)


def test_group_is_killed_when_the_block_ends(group: Process) -> None:
    with system.kill_group_on_exit(group.pid):
        assert group.poll() is None
    assert group.wait(TIMEOUT) == -signal.SIGKILL


def test_group_is_killed_with_its_supervisor(platform: str, group: Process) -> None:
    with start(platform, f"with system.kill_group_on_exit({group.pid}): os.kill(os.getpid(), 9)"):
        assert group.wait(TIMEOUT) == -signal.SIGKILL


def test_child_is_signalled_when_its_parent_exits(platform: str) -> None:
    code = "if not os.fork(): system.signal_on_parent_exit(15); os.write(1, b'ready')\nsys.stdin.read()"
    with start(platform, code) as parent:
        assert read(parent) == b"ready"
        parent.kill()
        # The pipe closes when the child has exited too.
        assert read(parent) == b""


def test_resident_memory_is_measured_in_bytes(platform: str) -> None:
    with start(platform, "data = b'x' * (100 << 20); os.write(1, b'ready'); sys.stdin.read()") as process:
        assert read(process) == b"ready"
        assert 100 << 20 < system.resident_bytes(process.pid) < 400 << 20


def test_exited_process_has_no_resident_memory(group: Process) -> None:
    group.communicate(timeout=TIMEOUT)
    assert system.resident_bytes(group.pid) == 0
