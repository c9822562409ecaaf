"""Restarts the worker when a source file changes.

The worker runs in a new interpreter each time, because a change can also add kinds or alter connection settings.
"""

from __future__ import annotations

import contextlib
import os
import queue
import signal
import subprocess
import sys
from typing import Any

from .system import Reaper, signal_on_parent_exit

_VARIABLE = "MUSTER_RELOADED"
_POLL_SECONDS = 0.5
_IGNORED = ("__pycache__", "node_modules", "site-packages")


def is_reloaded() -> bool:
    """Returns whether `run_with_reload` started this process. If so, the process stops when its parent exits."""
    if os.environ.pop(_VARIABLE, None) is None:
        return False
    signal_on_parent_exit(signal.SIGTERM)
    return True


def _sources() -> dict[str, int]:
    """Returns the modification time of each Python file under the current directory."""
    times = {}
    for directory, subdirectories, files in os.walk("."):
        is_environment = "pyvenv.cfg" in files and directory != "."
        subdirectories[:] = [
            name for name in subdirectories if not (is_environment or name[0] == "." or name in _IGNORED)
        ]
        for name in files:
            if name.endswith(".py") and name[0] != ".":
                with contextlib.suppress(OSError):
                    path = os.path.join(directory, name)
                    times[path] = os.stat(path).st_mtime_ns
    return times


def run_with_reload(stops: queue.SimpleQueue[tuple[Any, ...]]) -> None:
    """Repeats this process's command line after each change. Each item of `stops` is forwarded as SIGTERM."""
    sources, reaper = _sources(), Reaper()
    worker: subprocess.Popen[bytes] | None = None
    outdated, stopping = True, False
    while worker or not stopping:
        if worker is None and outdated:
            # A session of its own keeps the worker from receiving Ctrl-C both directly and from this process.
            command, environment = [sys.executable, *sys.orig_argv[1:]], {**os.environ, _VARIABLE: "1"}
            worker, outdated = subprocess.Popen(command, env=environment, start_new_session=True), False
        with contextlib.suppress(queue.Empty):
            stops.get(timeout=_POLL_SECONDS)
            stopping = True
            if worker:
                worker.terminate()
        if worker and (status := worker.poll()) is not None:
            worker = None
            if not outdated and not stopping:
                print(f"The worker exited with status {status}; waiting for a change", file=sys.stderr, flush=True)
        reaper.reap([worker.pid] if worker else [])
        previous, sources = sources, _sources()
        if sources != previous and not outdated and not stopping:
            path = min(name for name, _ in sources.items() ^ previous.items())
            print(f"{os.path.normpath(path)} changed; restarting the worker", file=sys.stderr, flush=True)
            outdated = True
            if worker:
                worker.terminate()
