"""Starts and observes processes that use the SDK from this checkout."""

import os
import sys
import time
from pathlib import Path

import psutil

import muster_harness
from muster_harness import Process, eventually

TESTS = Path(__file__).parent
SOURCE = TESTS.parent / "src"
IMPORT_PATH = [SOURCE, TESTS, TESTS / "crashes", TESTS / "django_tasks", Path(muster_harness.__file__).parents[1]]


def is_alive(pid):
    try:
        return psutil.Process(int(pid)).status() != psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return False


def started(directory, count=1):
    """Waits until this many handlers have started, and returns their process ids in that order."""
    eventually(lambda: len(list(directory.glob("started-*"))) >= count)
    return [int(file.read_text()) for file in sorted(directory.glob("started-*"), key=lambda file: int(file.name[8:]))]


def outcomes(handle):
    return [attempt.outcome for attempt in handle.get().history]


def environment(**variables):
    return muster_harness.environment(PYTHONPATH=os.pathsep.join(map(str, IMPORT_PATH))) | variables


class WorkerProcess(Process):
    def __init__(self, directory, *arguments, target="jobs:app", python=sys.executable, program=None, **variables):
        command = [python, *(program or ["-m", "muster", "work", target]), *arguments]
        log = directory / f"worker-{time.monotonic_ns()}.log"
        super().__init__(command, log, cwd=directory, env=environment(**variables))
