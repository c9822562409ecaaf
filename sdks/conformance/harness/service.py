"""Runs a worker as a process manager would, and injects faults into its processes."""

import contextlib
import os
import signal
import time
from collections.abc import Callable, Iterable

import psutil

from muster_harness import eventually

from .program import Event, Program

#: Seconds. The long pause exceeds the default session TTL of 10 seconds, and the short one does not.
_LONG_PAUSE, _SHORT_PAUSE = 13, 3


def _process_tree(root: int) -> list[int]:
    """Returns the id of a process and those of its descendants."""
    return [root, *(child.pid for child in psutil.Process(root).children(recursive=True))]


def _send(pids: Iterable[int], number: signal.Signals) -> None:
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


def _pause(pids: list[int], seconds: float) -> None:
    try:
        _send(pids, signal.SIGSTOP)
        time.sleep(seconds)
    finally:
        _send(pids, signal.SIGCONT)


class Service:
    def __init__(self, name: str, start: Callable[[], Program]) -> None:
        self.name = name
        self._start = start
        #: Every worker that has been started. The last one is running.
        self.programs = [start()]

    @property
    def _pid(self) -> int:
        return self.programs[-1].process.pid

    def printed(self, name: str) -> list[Event]:
        return [event for program in self.programs for event in program.printed(name)]

    def wait_for_next_job(self) -> None:
        """Waits until the worker starts another job. Fails if the worker has exited by itself."""
        program = self.programs[-1]
        count = len(program.printed("started"))

        def started() -> bool:
            assert program.process.poll() is None, f"{self.name} exited with status {program.process.returncode}"
            return len(program.printed("started")) > count

        eventually(started, f"{self.name} starts a job")

    def _handler_process(self) -> list[int]:
        """Returns the process of the latest job, unless it has exited."""
        latest = self.programs[-1].printed("started")[-1]["pid"]
        return [pid for pid in _process_tree(self._pid) if pid == latest]

    def _restart(self, expected_status: int) -> None:
        status = self.programs[-1].exit_status()
        assert status == expected_status, f"{self.name} exited with status {status}"
        self.programs.append(self._start())

    def kill(self) -> None:
        """Kills only the main process, which leaves any handler processes without a supervisor."""
        _send([self._pid], signal.SIGKILL)
        self._restart(-signal.SIGKILL)

    def kill_handler(self) -> None:
        pids = self._handler_process()
        _send(pids, signal.SIGKILL)
        if self._pid in pids:
            self._restart(-signal.SIGKILL)

    def terminate_all(self) -> None:
        """Sends SIGTERM to every process, as systemd does by default."""
        _send(_process_tree(self._pid), signal.SIGTERM)
        self._restart(0)

    def interrupt(self) -> None:
        _send([self._pid], signal.SIGINT)
        self._restart(0)

    def pause_all(self) -> None:
        _pause(_process_tree(self._pid), _LONG_PAUSE)

    def pause_handler(self) -> None:
        _pause(self._handler_process(), _SHORT_PAUSE)


FAULTS = (
    Service.kill,
    Service.kill_handler,
    Service.terminate_all,
    Service.interrupt,
    Service.pause_all,
    Service.pause_handler,
)
