"""Starts, replaces and kills the processes of the shop."""

import contextlib
import itertools
import os
import shutil
import signal
import sys
import time
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from audit import Interruption
from muster_harness import Process, environment

SHOP = Path(__file__).with_name("shop")
#: The processes that run jobs or relay them. The name of a replica ends with its letter.
WORKERS = ("orders-a", "orders-b", "accounts-a", "accounts-b", "reports", "clicks", "relay")


@dataclass(frozen=True)
class Release:
    """A server binary, and the directory with the SDKs of the same release."""

    binary: str
    sdks: Path


class Fleet:
    """As a context manager, it finally kills all processes."""

    def __init__(self, directory: Path, variables: Mapping[str, str]) -> None:
        self.ledger = directory / "ledger.jsonl"
        self.ledger.touch()
        self.interruptions: list[Interruption] = []
        self._directory, self._variables = directory, variables
        self._numbers = itertools.count(1)
        self._running: dict[str, tuple[str, Process]] = {}

    def __enter__(self) -> "Fleet":
        return self

    def __exit__(self, *_: object) -> None:
        for name in list(self._running):
            self.kill(name)

    def start(self, name: str, release: Release, build: str = "good") -> None:
        label = f"{name}.{next(self._numbers)}"
        directory = self._directory / label
        (directory / "node_modules").mkdir(parents=True)
        (directory / "node_modules" / "muster-jobs").symlink_to(release.sdks / "typescript")
        shutil.copy(SHOP / "accounts.mjs", directory)
        python = [sys.executable, "-m"]
        commands = {
            "orders": [*python, "muster", "work", "orders:app", "--tenant", "*"],
            "accounts": ["node", "node_modules/muster-jobs/dist/cli.js", "work", "accounts.mjs"],
            "reports": [*python, "celery", "--app", "reports", "worker", "--concurrency", "2", "--hostname", label],
            "clicks": [*python, "clicks"],
            "customers": [*python, "customers"],
            "relay": [release.binary, "outbox", "relay", "--no-discovery"],
        }
        variables = environment(
            **self._variables,
            PYTHONPATH=f"{SHOP}:{release.sdks / 'python' / 'src'}",
            XDG_CONFIG_HOME=str(directory),
            MUSTER_BUILD=build,
            SHOP_LEDGER=str(self.ledger),
            SHOP_PROCESS=label,
        )
        command = commands[name.partition("-")[0]]
        process = Process(
            command, self._directory / f"{label}.log", cwd=directory, env=variables, start_new_session=True
        )
        self._running[name] = label, process

    def stop(self, name: str) -> None:
        """Stops a process gracefully, which must not repeat any work."""
        label, process = self._running[name]
        status = process.stop()
        # A process that is still loading has no signal handler yet.
        assert status in (0, -signal.SIGTERM), f"{label} exited with {status}:\n{process.log()[-4000:]}"
        del self._running[name]

    def kill(self, name: str) -> None:
        label, process = self._running.pop(name)
        start = time.time()
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.process.pid, signal.SIGKILL)
        process.wait()
        # Handler processes have their own process groups, and exit when they notice that their supervisor is gone.
        self.interruptions.append(Interruption(start, time.time() + 1, label))

    def assert_running(self) -> None:
        for _, process in self._running.values():
            process.assert_running()
