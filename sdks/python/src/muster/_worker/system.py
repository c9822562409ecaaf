"""Functions that depend on the operating system."""

from __future__ import annotations

import contextlib
import ctypes
import functools
import os
import signal
import subprocess
import sys
import threading
import time
import traceback
from collections.abc import Container, Iterator
from typing import NoReturn

_PR_SET_PDEATHSIG = 1
_PARENT_POLL_SECONDS = 0.2
_PS_TIMEOUT_SECONDS = 1


def stop_signals() -> list[signal.Signals]:
    """Returns the signals that stop a worker. SIGHUP is omitted if `nohup` or the application has set its action."""
    hangup = [signal.SIGHUP] if signal.getsignal(signal.SIGHUP) == signal.SIG_DFL else []
    return [signal.SIGTERM, signal.SIGINT, *hangup]


def exit_on_sigterm_as_init() -> None:
    """Gives SIGTERM its usual effect in PID 1, for which the kernel discards signals that have no handler."""
    is_init = os.getpid() == 1 and threading.current_thread() is threading.main_thread()
    if is_init and signal.getsignal(signal.SIGTERM) == signal.SIG_DFL:
        signal.signal(signal.SIGTERM, lambda number, _: os._exit(128 + number))


def signal_on_parent_exit(number: int) -> None:
    """Sends this signal to the current process when its parent exits. On Linux, it works even while the GIL is held."""
    if sys.platform == "linux":
        ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, number)
    else:
        threading.Thread(target=_watch_parent, args=(os.getppid(), number), name="muster-parent", daemon=True).start()


def _watch_parent(parent: int, number: int) -> None:
    while os.getppid() == parent:
        time.sleep(_PARENT_POLL_SECONDS)
    os.kill(os.getpid(), number)


@contextlib.contextmanager
def kill_group_on_exit(group: int) -> Iterator[None]:
    """Kills a process group when the block ends or this process exits, even by SIGKILL.

    On Linux, closing one end of a pipe signals the owner of the other end, if that end uses signal-driven I/O. Both
    ends are configured, because the kernel may close them in either order. Elsewhere, a shell watches the pipe.
    """
    with contextlib.ExitStack() as stack:
        if sys.platform == "linux":
            import fcntl

            for end in os.pipe():
                stack.callback(os.close, end)
                # The group may have exited already, and a sandbox may not implement these commands.
                with contextlib.suppress(OSError):
                    fcntl.fcntl(end, fcntl.F_SETOWN, -group)
                    fcntl.fcntl(end, fcntl.F_SETSIG, signal.SIGKILL)
                    fcntl.fcntl(end, fcntl.F_SETFL, os.O_ASYNC)
        else:
            command = ["/bin/sh", "-c", f"read line; kill -s KILL -- -{group} 2> /dev/null"]
            shell = subprocess.Popen(command, stdin=subprocess.PIPE, start_new_session=True)
            # A fork of this process may hold the pipe open, so closing it would not be enough.
            stack.callback(shell.communicate, b"\n")
        yield


def exit_forked_child(error: BaseException | None) -> NoReturn:
    """Exits with the status and message that the interpreter uses for this uncaught exception, or with 0."""
    status = 0 if error is None else 1
    try:
        if not isinstance(error, SystemExit):
            if error is not None:
                traceback.print_exception(error)
        elif isinstance(error.code, int | None):
            status = (error.code or 0) & 0xFF
        else:
            print(error.code, file=sys.stderr)
        sys.stdout.flush()
        sys.stderr.flush()
    finally:
        os._exit(status)


def resident_bytes(pid: int) -> int:
    """Returns the resident memory of a process, or 0 if it has exited."""
    if sys.platform != "linux":
        return _resident_bytes_from_ps(pid, int(time.monotonic()))
    try:
        with open(f"/proc/{pid}/statm", "rb", buffering=0) as file:
            return int(file.read().split()[1]) * os.sysconf("SC_PAGE_SIZE")
    except OSError:
        return 0


@functools.lru_cache(maxsize=1024)
def _resident_bytes_from_ps(pid: int, _second: int) -> int:
    """Running `ps` after every job would be slow, so the result is cached for the current second."""
    command = ["/bin/ps", "-o", "rss=", "-p", str(pid)]
    try:
        # With an absolute path and without `close_fds`, Python uses `posix_spawn`, which avoids gRPC's fork handlers.
        return int(subprocess.check_output(command, close_fds=False, timeout=_PS_TIMEOUT_SECONDS)) * 1024
    except (OSError, ValueError, subprocess.SubprocessError):
        return 0


class Reaper:
    """As PID 1, as in a container, a process inherits all orphans. They remain as zombies unless it reaps them."""

    def __init__(self) -> None:
        self._spared = 0

    def reap(self, children: Container[int]) -> None:
        """Reaps exited processes other than `children`, whose exit status another caller needs."""
        if sys.platform != "linux" or os.getpid() != 1:
            return
        with contextlib.suppress(ChildProcessError, ProcessLookupError):
            while (exited := os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)) is not None:
                pid = exited.si_pid
                if pid in children:
                    return
                # The application may have started this process, and has until the next call to read its status.
                if pid != self._spared and os.getpgid(pid) == os.getpgrp():
                    self._spared = pid
                    return
                os.waitpid(pid, os.WNOHANG)
