"""The worker's main loop: sessions, handler processes and the phases of a shutdown."""

from __future__ import annotations

import enum
import functools
import logging
import queue
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from .._app import App
from .._errors import ClusterError, WorkerError
from .._proto import workers_pb2 as pb
from .board import BEAT_SECONDS
from .calls import Calls
from .pool import Pool
from .processes import ChildProcess, Limits, Process, Processes
from .sessions import Sessions
from .states import CONNECTED
from .system import Reaper
from .watchdog import Watchdog

log = logging.getLogger("muster")

# With the default drain time of 25 s, a worker exits within the 30 s that Kubernetes allows.
_STOP_SECONDS = 0.5
_BYE_SECONDS = 2
_STALLED_SECONDS = 30


class Phase(enum.Enum):
    WORKING = enum.auto()
    DRAINING = enum.auto()  # No new jobs start. Running jobs continue.
    STOPPING = enum.auto()  # The remaining handlers were signalled.
    LEAVING = enum.auto()  # Every job has a report. The worker waits for acknowledgements.


@dataclass(frozen=True)
class Plan:
    target: str
    hello: pb.WorkerHello
    prefetch: int
    processes: int
    limits: Limits
    drain: float
    stop_grace: float
    exit_when_drained: bool
    log_level: str
    capture_logs: bool


class Supervisor:
    """All state changes happen on the thread that calls `run`. Other threads post events to it."""

    def __init__(self, app: App, plan: Plan, events: queue.SimpleQueue[tuple[Any, ...]]) -> None:
        self._app = app
        self._plan = plan
        self._events = events
        self._processes = self._create_processes()
        self._calls = Calls(app._connection, self._post)
        self._pool = Pool(app, plan.hello.slots, plan.prefetch, self._processes, self._calls)
        self._watchdog = Watchdog(self._pool, self._processes, plan.stop_grace)
        self._reaper = Reaper()
        self._check_at = time.monotonic()
        self._sessions = Sessions(
            app._connection, plan.hello, self._pool, self._post, self._on_session_open, self._on_rejected
        )
        self._started = False
        self._was_stopped = False
        self._phase = Phase.WORKING
        self._phase_ends = float("inf")
        self._error: Exception | None = None
        self._done = threading.Event()

    def _create_processes(self) -> Processes:
        arguments = (self._plan.target, self._plan.log_level, self._plan.capture_logs)
        create = functools.partial(ChildProcess, arguments, self._post)
        return Processes(create, self._on_process_frame, self._on_process_exit, self._on_start_error, self._plan.limits)

    def _post(self, function: Callable[..., None], *arguments: Any) -> None:
        self._events.put((function, *arguments))

    def run(self) -> None:
        try:
            isolation = {handler.isolate for handlers in self._app._handlers.values() for handler in handlers}
            self._processes.maintain(self._plan.processes if False in isolation else 0, True in isolation)
            while self._step(time.monotonic()):
                self._handle_events()
            if not self._pool.is_settled():
                log.warning("Exiting before the cluster has confirmed every report; those jobs may run again")
        finally:
            self._done.set()
            self._sessions.close()
            self._calls.close()
            self._processes.close()
        if self._error:
            raise self._error

    def why_not_live(self) -> str | None:
        """Any thread may call this. A worker recovers from blocked handlers and cluster outages without a restart."""
        stalled = time.monotonic() - self._check_at
        return f"the supervisor has not run for {stalled:.0f} s" if stalled > _STALLED_SECONDS else None

    def why_not_ready(self) -> str | None:
        """Any thread may call this."""
        problems = {
            "the worker is shutting down": self._phase is not Phase.WORKING,
            "the handler processes are starting": not self._started,
            "an operator has drained the worker": self._sessions.drained,
            "the handlers' event loop or interpreter is blocked": self._processes.is_blocked,
            "the worker has no session with the cluster": not self._sessions.find("active"),
        }
        return self.why_not_live() or next((problem for problem, applies in problems.items() if applies), None)

    def _handle_events(self) -> None:
        """Waits for an event or timer, then handles all pending events, so that their effects share frames."""
        try:
            first = self._events.get(timeout=min(max(0, self._next_timer() - time.monotonic()), 60))
        except queue.Empty:
            return
        for event in [first, *(self._events.get() for _ in range(self._events.qsize()))]:
            # `Worker.stop` posts an empty event.
            function, *arguments = event or (self._on_stop,)
            function(*arguments)

    def _next_timer(self) -> float:
        return min(self._check_at, self._phase_ends, self._sessions.next_timer())

    def _step(self, now: float) -> bool:
        """Acts on the current state. Returns false when the worker has finished."""
        self._sessions.check_deadlines(now)
        if now >= self._check_at:
            self._check_at = now + BEAT_SECONDS
            self._check_processes(now)
        self._advance_shutdown(now)
        if self._phase is Phase.LEAVING and (
            now >= self._phase_ends or (self._pool.is_settled() and not self._sessions.find(*CONNECTED))
        ):
            return False
        self._pool.start_waiting()
        is_draining = self._phase is not Phase.WORKING or self._sessions.drained
        for process in self._processes.all:
            process.board.describe_worker(self._pool.has_free_slot, is_draining)
        self._processes.flush()
        if not self._started and all(process.ready for process in self._processes.all):
            self._started = True
            threading.Thread(target=self._apply_schedules, daemon=True).start()
        if self._started:
            self._sessions.open_if_needed(now)
        self._sessions.send(now, leaving=self._phase is Phase.LEAVING)
        return True

    def _check_processes(self, now: float) -> None:
        self._watchdog.check(now)
        self._reaper.reap([process.pid for process in self._processes.all])

    def _apply_schedules(self) -> None:
        while not self._done.is_set():
            try:
                self._app.apply_schedules()
            except ClusterError as error:
                log.error("Cannot apply the declared schedules: %s", error)
                if error.code in ("UNAVAILABLE", "DEADLINE_EXCEEDED", "RESOURCE_EXHAUSTED"):
                    self._done.wait(5)
                    continue
            return

    def _on_rejected(self, error: Exception) -> None:
        self._error = error
        self._pool.hand_back_all()
        self._enter(Phase.LEAVING, 0)

    def _on_session_open(self) -> None:
        """`muster.testing` overrides this to wait for the connection."""

    def _on_process_frame(self, process: Process, frame: pb.WorkerFrame) -> None:
        self._processes.check_memory(process)
        self._pool.on_process_frame(process, frame)

    def _on_process_exit(self, process: Process, status: int) -> None:
        self._pool.on_process_exit(process, status)
        if self._phase is not Phase.WORKING:
            return
        if process.ready or (process.killed and not process.cause):
            self._processes.replenish()
        else:
            problem = process.cause or f"exited with status {status} while loading"
            self._fail(f"a handler process {problem} {self._plan.target}")

    def _on_start_error(self, error: Exception) -> None:
        # The pool may be iterating over the attempts that a shutdown hands back.
        self._post(self._fail, f"cannot start a handler process: {error}")

    def _fail(self, message: str) -> None:
        """Drains the worker, which then exits with an error so that its process manager restarts it."""
        if self._phase is Phase.WORKING:
            self._error = WorkerError(message)
            self._drain()

    def _on_stop(self) -> None:
        if self._phase is Phase.WORKING:
            self._drain()
        elif self._phase is not Phase.LEAVING and self._was_stopped:
            log.info("Handing back running jobs immediately")
            self._pool.hand_back_all()
            self._enter(Phase.LEAVING, _BYE_SECONDS)
        self._was_stopped = True

    def _drain(self) -> None:
        log.info("Shutting down; waiting up to %g s for running jobs", self._plan.drain)
        self._pool.hand_back_waiting()
        self._enter(Phase.DRAINING, self._plan.drain)

    def _enter(self, phase: Phase, seconds: float) -> None:
        self._phase, self._phase_ends = phase, time.monotonic() + seconds
        self._sessions.shutting_down = True
        self._processes.maintain(0, False)

    def _advance_shutdown(self, now: float) -> None:
        if (
            self._phase is Phase.WORKING
            and self._sessions.drained
            and self._plan.exit_when_drained
            and self._pool.is_idle()
        ):
            self._enter(Phase.DRAINING, self._plan.drain)
        if self._phase in (Phase.DRAINING, Phase.STOPPING):
            # The rest of the drain period is available for delivering reports, for example through another node.
            is_done = self._pool.is_settled() if self._phase is Phase.DRAINING else self._pool.is_idle()
            if is_done or (self._phase is Phase.STOPPING and now >= self._phase_ends):
                self._pool.hand_back_all()
                self._enter(Phase.LEAVING, _BYE_SECONDS)
            elif now >= self._phase_ends:
                self._pool.signal_shutdown()
                self._enter(Phase.STOPPING, _STOP_SECONDS)
