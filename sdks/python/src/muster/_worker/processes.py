"""Starts, selects and stops handler processes on behalf of the supervisor."""

from __future__ import annotations

import abc
import contextlib
import multiprocessing
import os
import queue
import signal
import threading
import time
from collections.abc import Callable
from multiprocessing.connection import wait
from typing import TypeAlias

from .._proto import workers_pb2 as pb
from . import runner

#: Schedules `function(*arguments)` on the supervisor's main loop, from any thread.
Post: TypeAlias = Callable[..., None]

_EXIT_SECONDS = 2


class Process(abc.ABC):
    """A handler process, as the supervisor sees it. `muster.testing` substitutes threads for it."""

    def __init__(self, isolated: bool) -> None:
        self.pid = os.getpid()
        self.isolated = isolated
        self.ready = False
        self.killed = False
        self.fences: set[int] = set()
        self.outgoing = pb.NodeFrame()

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
    def kill(self) -> None: ...

    @abc.abstractmethod
    def join(self, timeout: float) -> None: ...


class ChildProcess(Process):
    """Threads do the I/O, so that an unresponsive process never blocks the supervisor."""

    def __init__(self, arguments: tuple[str, str, bool], post: Post, isolated: bool, owner: Processes) -> None:
        super().__init__(isolated)
        # gRPC's threads and the application's connections would not survive a fork, so processes are spawned.
        spawn = multiprocessing.get_context("spawn")
        self._pipe, remote = spawn.Pipe()
        self._process = spawn.Process(target=runner.main, args=(remote, *arguments), name="muster-handlers")
        self._process.start()
        remote.close()
        self.pid = self._process.pid or 0
        self._messages: queue.SimpleQueue[bytes] = queue.SimpleQueue()
        self._reader = threading.Thread(target=self._read, args=(post, owner), daemon=True)
        self._writer = threading.Thread(target=self._write, daemon=True)
        self._writer.start()
        self._reader.start()

    def _read(self, post: Post, owner: Processes) -> None:
        with contextlib.suppress(EOFError, OSError):
            self._pipe.recv_bytes()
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

    def kill(self) -> None:
        """Kills the process and the subprocesses that its handlers started."""
        self.killed = True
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
    ) -> None:
        self._create = create
        self.on_frame = on_frame
        self._on_exit = on_exit
        self.all: list[Process] = []

    def start(self, isolated: bool) -> Process:
        self.all.append(self._create(isolated, self))
        return self.all[-1]

    def select(self, isolated: bool) -> Process:
        """Returns the least busy shared process, or an idle isolated one. Starts a process if there is none."""
        best = None
        for process in self.all:
            usable = process.isolated == isolated and not process.killed and not (isolated and process.fences)
            if usable and (
                best is None or (not process.ready, len(process.fences)) < (not best.ready, len(best.fences))
            ):
                best = process
        return best or self.start(isolated)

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
        deadline = time.monotonic() + _EXIT_SECONDS
        for process in self.all:
            process.join(deadline - time.monotonic())
        for process in self.all:
            process.kill()
            process.join(_EXIT_SECONDS)
