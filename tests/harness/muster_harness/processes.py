"""Commands and background processes."""

import os
import signal
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from .waiting import TIMEOUT, eventually


class CommandError(RuntimeError):
    """A command exited with an error."""


def environment(**variables: str) -> dict[str, str]:
    """Returns the environment of a child process, without the caller's own Muster settings."""
    return {name: value for name, value in os.environ.items() if not name.startswith("MUSTER_")} | variables


def run(*command: object, timeout: float = 2 * TIMEOUT, **options: Any) -> str:
    """Returns the standard output of a command that must succeed. The options are those of `subprocess.run`."""
    result = subprocess.run(list(map(str, command)), capture_output=True, text=True, timeout=timeout, **options)
    if result.returncode:
        raise CommandError(f"{result.args} exited with {result.returncode}:\n{result.stdout}{result.stderr}")
    return str(result.stdout)


def run_cli(directory: Path, *arguments: object, binary: str | None = None, **variables: str) -> str:
    """Runs a `muster` command in a directory, without the user's configuration. The default binary is MUSTER_BIN."""
    variables = environment(XDG_CONFIG_HOME=str(directory), **variables)
    return run(binary or os.environ["MUSTER_BIN"], *arguments, cwd=directory, env=variables)


class Process:
    """A background process whose output goes to a file. The options are those of `subprocess.Popen`."""

    def __init__(self, command: Sequence[str | Path], log: Path, **options: Any) -> None:
        self._log = log
        with log.open("w") as output:
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, **options)

    def __enter__(self) -> "Process":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def log(self) -> str:
        return self._log.read_text(errors="replace")

    def assert_running(self) -> None:
        assert self.process.poll() is None, f"{self._log.name}: exited with {self.process.returncode}:\n{self.log()}"

    def wait_for_log(self, text: str, count: int = 1) -> None:
        def is_logged() -> bool:
            return self.log().count(text) >= count

        eventually(lambda: is_logged() or self.process.poll() is not None, f"{self._log.name} contains {text!r}")
        if not is_logged():
            self.assert_running()

    def terminate(self) -> None:
        self.process.terminate()

    def wait(self) -> int:
        return self.process.wait(TIMEOUT)

    def stop(self, number: signal.Signals = signal.SIGTERM) -> int:
        self.process.send_signal(number)
        return self.wait()

    def close(self) -> None:
        """Kills the process, and prints its last output for the report of a failed test."""
        self.stop(signal.SIGKILL)
        print(f"--- {self._log.name}\n{self.log()[-20_000:]}")
