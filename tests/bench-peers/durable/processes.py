"""Starts, measures and kills the processes of a system."""

import contextlib
import os
import re
import signal
import subprocess
from dataclasses import dataclass, field
from pathlib import Path

import psutil

HOST = "127.0.0.1"
STOP_TIMEOUT = 30


@dataclass
class Process:
    """A server or worker, including the processes that it starts. It inherits no settings from the environment."""

    command: list[str]
    log: Path
    environment: dict[str, str] = field(default_factory=dict)
    user: int | None = None
    stop_signal: signal.Signals = signal.SIGKILL
    _child: subprocess.Popen[bytes] = field(init=False)

    def __post_init__(self) -> None:
        self.start()

    def start(self) -> None:
        inherited = {name: os.environ[name] for name in ("PATH", "LD_LIBRARY_PATH") if name in os.environ}
        with self.log.open("ab") as output:
            self._child = subprocess.Popen(
                self.command,
                cwd=self.log.parent,
                env=inherited | self.environment,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                user=self.user,
                group=self.user,
            )

    def kill(self) -> None:
        """Sends SIGKILL to the process and its descendants."""
        self._end(signal.SIGKILL)

    def terminate(self) -> None:
        """Asks the process to shut down, and waits until it has exited."""
        self._child.terminate()
        self._child.wait(STOP_TIMEOUT)

    def stop(self) -> None:
        self._end(self.stop_signal)

    def memory_kib(self) -> int:
        """Returns the proportional set size, which counts shared memory once. It excludes mapped files."""
        total = 0
        for process in self._family():
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                rollup = Path(f"/proc/{process.pid}/smaps_rollup").read_text()
                total += sum(map(int, re.findall(r"Pss_(?:Anon|Shmem): +(\d+)", rollup)))
        return total

    def cpu_seconds(self) -> float:
        total = 0.0
        for process in self._family():
            with contextlib.suppress(psutil.NoSuchProcess):
                times = process.cpu_times()
                total += times.user + times.system + times.children_user + times.children_system
        return total

    def _end(self, number: signal.Signals) -> None:
        for process in self._family():
            with contextlib.suppress(psutil.NoSuchProcess):
                process.send_signal(number)
        self._child.wait(STOP_TIMEOUT)

    def _family(self) -> list[psutil.Process]:
        if self._child.poll() is not None:
            return []
        parent = psutil.Process(self._child.pid)
        return [parent, *parent.children(recursive=True)]
