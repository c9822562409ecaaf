"""Starts processes and waits for conditions, always with a deadline."""

import signal
import subprocess
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import TypeVar

REPOSITORY = Path(__file__).resolve().parents[2]
DEADLINE = 120

Argument = str | Path
T = TypeVar("T")


def attempt(*command: Argument, stdin: str = "") -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=DEADLINE, check=False)


def run(*command: Argument, stdin: str = "") -> str:
    """Returns the standard output of a command that must succeed."""
    result = attempt(*command, stdin=stdin)
    assert result.returncode == 0, f"{command} exited with {result.returncode}:\n{result.stdout}{result.stderr}"
    return result.stdout


def wait_until(description: str, condition: Callable[[], T | None], seconds: int = DEADLINE) -> T:
    deadline = time.monotonic() + seconds
    while not (value := condition()):
        assert time.monotonic() < deadline, f"timed out waiting until {description}"
        time.sleep(0.1)
    return value


class Process:
    """A background process. Its output is printed when it is closed, so that pytest shows it after a failure."""

    def __init__(self, command: Sequence[Argument], log: Path) -> None:
        self.log = log
        with log.open("w") as output:
            self.child = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output)

    def output(self) -> str:
        return self.log.read_text()

    def assert_running(self) -> None:
        assert self.child.poll() is None, f"{self.log.name} exited with {self.child.returncode}:\n{self.output()}"

    def wait_for_output(self, text: str) -> None:
        def has_printed() -> bool:
            self.assert_running()
            return text in self.output()

        wait_until(f"{self.log.name} contains {text!r}", has_printed)

    def wait(self) -> int:
        return self.child.wait(DEADLINE)

    def stop(self, number: signal.Signals = signal.SIGTERM) -> int:
        self.child.send_signal(number)
        return self.wait()

    def close(self) -> None:
        self.stop(signal.SIGKILL)
        print(f"--- {self.log.name}\n{self.output()[-4000:]}")
