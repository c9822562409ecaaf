"""Starts, selects and stops handler processes on behalf of the supervisor."""

from __future__ import annotations

import abc
import contextlib
import logging
import multiprocessing
import os
import queue
import signal
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from multiprocessing.connection import wait
from typing import TypeAlias

from .._proto import workers_pb2 as pb
from . import child
from .board import Board
from .system import kill_group_on_exit, resident_bytes

log = logging.getLogger("muster")

#: Schedules `function(*arguments)` on the supervisor's main loop, from any thread.
Post: TypeAlias = Callable[..., None]

#: The time that a process has to close its resources.
EXIT_SECONDS = 2


@dataclass(frozen=True)
class Limits:
    """A process that reaches one of these limits is replaced."""

    jobs: int | None = None
    memory: int | None = None


class Process(abc.ABC):
    """A handler process, as the supervisor sees it. `muster.testing` substitutes threads for it."""

    def __init__(self, isolated: bool) -> None:
        self.pid = os.getpid()
        self.isolated = isolated
        self.ready = False
        #: The seconds that the process has spent loading the application, as the watchdog counts them.
        self.load_time = 0.0
        self.killed = False
        #: Why the supervisor killed the process, if its attempts count as crashed.
        self.cause: str | None = None
        #: Whether the process takes no more jobs, and exits when its attempts have finished.
        self.retired = False
        self.exit_by: float | None = None
        self.fences: set[int] = set()
        self.outgoing = pb.NodeFrame()
        self.board = Board()
        #: The number of attempts that count towards the process's limit, and the number that were sent to it.
        self.assigned = self.sent = 0
        # The watchdog's observations.
        self.beats = 0
        self.silence = 0.0
        self.blocked = False
        self.withdrawn: int | None = None

    def withdraw(self) -> None:
        """Prevents the jobs that were sent so far from starting."""
        self.withdrawn = self.sent
        self.board.withdraw(self.sent)

    def kill(self, cause: str | None = None) -> None:
        """Kills the process and the subprocesses that its handlers started."""
        self.killed, self.cause = True, self.cause or cause
        self._kill()

    def flush(self) -> None:
        if self.outgoing.jobs or self.outgoing.stops:
            self._send(self.outgoing)
            self.outgoing = pb.NodeFrame()

    @abc.abstractmethod
    def _send(self, frame: pb.NodeFrame) -> None: ...

    @abc.abstractmethod
    def status(self) -> int: ...

    @abc.abstractmethod
    def request_exit(self) -> None: ...

    @abc.abstractmethod
    def _kill(self) -> None: ...

    @abc.abstractmethod
    def join(self, timeout: float) -> None: ...


class ChildProcess(Process):
    """Threads do the I/O, so that an unresponsive process never blocks the supervisor."""

    def __init__(self, arguments: tuple[str, str, bool], post: Post, isolated: bool, owner: Processes) -> None:
        super().__init__(isolated)
        # gRPC's threads and the application's connections would not survive a fork, so processes are spawned.
        spawn = multiprocessing.get_context("spawn")
        self._pipe, remote = spawn.Pipe()
        self._process = spawn.Process(
            target=child.main, args=(remote, self.board, isolated, *arguments), name="muster-handlers"
        )
        self._process.start()
        remote.close()
        self.pid = self._process.pid or 0
        self._messages: queue.SimpleQueue[bytes] = queue.SimpleQueue()
        self._reader = threading.Thread(target=self._read, args=(post, owner), daemon=True)
        self._writer = threading.Thread(target=self._write, daemon=True)
        try:
            self._writer.start()
            self._reader.start()
        except RuntimeError:
            self._process.kill()
            raise

    def _read(self, post: Post, owner: Processes) -> None:
        with contextlib.ExitStack() as stack:
            with contextlib.suppress(EOFError, OSError):
                self._pipe.recv_bytes()
                # If the supervisor is killed, the handlers' subprocesses must not overlap with the retries.
                stack.enter_context(kill_group_on_exit(self.pid))
                post(setattr, self, "ready", True)
                while True:
                    # A handler's forked child can keep the pipe open after the process has died.
                    if wait([self._pipe], 1):
                        post(owner.on_frame, self, pb.WorkerFrame.FromString(self._pipe.recv_bytes()))
                    elif self._process.exitcode is not None:
                        break
            self._process.join(1)
        self._signal()
        self._process.join()
        self._messages.put(b"")
        self._writer.join()
        self._pipe.close()
        post(owner.exited, self)

    def _write(self) -> None:
        with contextlib.suppress(OSError):
            while data := self._messages.get():
                self._pipe.send_bytes(data)
            self._pipe.send_bytes(b"")

    def status(self) -> int:
        """Returns the exit status. Call it on the main loop, whose `start` calls can also reap this process."""
        return self._process.exitcode or 0

    def _send(self, frame: pb.NodeFrame) -> None:
        self._messages.put(frame.SerializeToString())

    def request_exit(self) -> None:
        self._messages.put(b"")

    def _kill(self) -> None:
        if self._reader.is_alive():
            self._signal()

    def _signal(self) -> None:
        try:
            os.killpg(self.pid, signal.SIGKILL)
        except (ProcessLookupError, PermissionError):
            # The process has exited, or has not created its group yet.
            self._process.kill()

    def join(self, timeout: float) -> None:
        self._reader.join(max(0, timeout))


class Processes:
    """Shared processes run many attempts at once. Isolated ones run one at a time, and are reused."""

    def __init__(
        self,
        create: Callable[[bool, Processes], Process],
        on_frame: Callable[[Process, pb.WorkerFrame], None],
        on_exit: Callable[[Process, int], None],
        on_start_error: Callable[[Exception], None],
        limits: Limits,
    ) -> None:
        self._create = create
        self.on_frame = on_frame
        self._on_exit = on_exit
        self._on_start_error = on_start_error
        self._can_start = True
        self._limits = limits
        self._shared = 0
        self._spare_isolated = False
        self.all: list[Process] = []

    def maintain(self, shared: int, isolated: bool) -> None:
        """Keeps this many shared processes running, and optionally at least one isolated process."""
        self._shared, self._spare_isolated = shared, isolated
        self.replenish()

    def replenish(self) -> None:
        active = [process.isolated for process in self.all if not process.retired and not process.killed]
        for _ in range(self._shared - active.count(False)):
            self.start(isolated=False)
        if self._spare_isolated and True not in active:
            self.start(isolated=True)

    @property
    def is_blocked(self) -> bool:
        """Whether there are shared processes, and all of them are blocked."""
        blocked = False
        for process in self.all:
            if not process.isolated and not process.retired:
                if not process.blocked:
                    return False
                blocked = True
        return blocked

    @property
    def is_available(self) -> bool:
        """Whether a job could start now. This is false while the only shared process is being replaced."""
        return not self._shared or self.select(isolated=False) is not None

    def start(self, isolated: bool) -> Process | None:
        """Returns `None` once the system has lacked the resources for a process or its threads."""
        if self._can_start:
            try:
                self.all.append(self._create(isolated, self))
                return self.all[-1]
            except (OSError, RuntimeError) as error:
                self._can_start = False
                self._on_start_error(error)
        return None

    def select(self, isolated: bool) -> Process | None:
        """Returns an idle isolated process, which is started if necessary, or the least busy shared one, if any."""
        best = None
        for process in self.all:
            if process.isolated != isolated or process.killed or process.retired:
                continue
            usable = not process.fences if isolated else process.ready and not process.blocked
            if usable and (
                best is None or (not process.ready, len(process.fences)) < (not best.ready, len(best.fences))
            ):
                best = process
        return best or (self.start(isolated) if isolated else None)

    def count_job(self, process: Process) -> None:
        process.assigned += 1
        if process.assigned == self._limits.jobs:
            self.retire(process, f"it has received {process.assigned} jobs")

    def check_memory(self, process: Process) -> None:
        # A process that has run no job would only be replaced with one of the same size.
        limit = self._limits.memory
        if limit and process.assigned and not process.retired and (size := resident_bytes(process.pid)) > limit:
            self.retire(process, f"it uses {size >> 20} MiB of memory")

    def retire(self, process: Process, reason: str) -> None:
        log.info("Replacing handler process %d, because %s", process.pid, reason)
        process.retired = True
        self.replenish()

    def exited(self, process: Process) -> None:
        self.all.remove(process)
        self._on_exit(process, process.status())

    def flush(self) -> None:
        for process in self.all:
            process.flush()

    def close(self) -> None:
        """Lets idle processes close their resources, and kills the others."""
        for process in self.all:
            if process.fences or not process.ready:
                process.kill()
            else:
                process.request_exit()
        deadline = time.monotonic() + EXIT_SECONDS
        for process in self.all:
            process.join(deadline - time.monotonic())
        for process in self.all:
            process.kill()
            process.join(EXIT_SECONDS)
