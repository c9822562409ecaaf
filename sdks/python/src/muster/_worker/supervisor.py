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
from .._status import Failure, silent
from .board import BEAT_SECONDS
from .confirmer import Confirmer
from .pool import Pool
from .processes import ChildProcess, Limits, Process, Processes
from .session import Session, open_session
from .system import Reaper
from .watchdog import Watchdog

log = logging.getLogger("muster")

# With the default drain time of 25 s, a worker exits within the 30 s that Kubernetes allows.
_STOP_SECONDS = 0.5
_BYE_SECONDS = 2
_AVOID_DRAINED_NODE_SECONDS = 5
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
        self._confirmer = Confirmer(app._connection, self._post)
        self._pool = Pool(app, plan.hello.slots, plan.prefetch, self._processes, self._confirmer)
        self._watchdog = Watchdog(self._pool, self._processes, plan.stop_grace)
        self._reaper = Reaper()
        self._check_at = time.monotonic()
        # The session that receives jobs is one of the open sessions. The others are on drained nodes.
        self._current: Session | None = None
        self._sessions: list[Session] = []
        self._expiring: dict[Session, float] = {}
        self._started = False
        self._connecting = False
        self._drained = False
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
            isolation = {handler.isolate for handler in self._app._handlers.values()}
            self._processes.maintain(self._plan.processes if False in isolation else 0, True in isolation)
            while self._step(time.monotonic()):
                self._handle_events()
            if not self._pool.is_settled():
                log.warning("Exiting before the cluster has confirmed every report; those jobs may run again")
        finally:
            self._done.set()
            for session in self._sessions:
                session.close()
            self._confirmer.close()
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
            "an operator has drained the worker": self._drained,
            "the handlers' event loop or interpreter is blocked": self._processes.is_blocked,
            "the worker has no session with the cluster": self._current is None,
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
        timers = [self._check_at, self._phase_ends, *self._expiring.values()]
        for session in self._sessions:
            timers.append(session.leases_until)
            if session.writable and not session.said_bye:
                timers.append(_heartbeat_at(session))
                if session is self._carrier() and (due := self._pool.next_send()) is not None:
                    timers.append(due)
        return min(timers)

    def _step(self, now: float) -> bool:
        """Acts on the current state. Returns false when the worker has finished."""
        for session in list(self._sessions):
            if now >= session.leases_until:
                self._on_session_end(session, silent(session.node.address))
        for session, until in list(self._expiring.items()):
            if now >= until:
                del self._expiring[session]
                self._pool.expire(session)
        if now >= self._check_at:
            self._check_at = now + BEAT_SECONDS
            self._check_processes(now)
        self._advance_shutdown(now)
        if self._phase is Phase.LEAVING and (
            now >= self._phase_ends or (self._pool.is_settled() and not self._sessions)
        ):
            return False
        self._pool.start_waiting()
        self._processes.flush()
        if not self._started and all(process.ready for process in self._processes.all):
            self._started = True
            threading.Thread(target=self._apply_schedules, daemon=True).start()
        needs_session = self._phase is Phase.WORKING or not (self._carrier() or self._pool.is_settled())
        if self._started and needs_session and self._current is None and not self._connecting:
            self._connecting = True
            threading.Thread(target=self._connect, daemon=True).start()
        for session in self._sessions:
            if session.writable and not session.said_bye:
                self._send(session, now)
        return True

    def _check_processes(self, now: float) -> None:
        self._watchdog.check(now)
        self._reaper.reap([process.pid for process in self._processes.all])

    def _carrier(self) -> Session | None:
        """Returns the session for reports and notes. The cluster accepts them through any session."""
        return self._current or next((session for session in self._sessions if not session.said_bye), None)

    def _send(self, session: Session, now: float) -> None:
        current = session is self._current
        quiet = not current or self._drained or self._phase is not Phase.WORKING
        frame = pb.WorkerFrame(quiet=quiet, credits=0 if quiet else max(0, self._pool.wanted - session.credits))
        due = self._pool.next_send()
        if session is self._carrier() and due is not None and now >= due:
            self._pool.fill(frame, now)
        if current or session is self._carrier():
            frame.bye = self._pool.is_settled() and (not current or self._phase is Phase.LEAVING)
        else:
            frame.bye = not self._pool.owes(session)
        if current and (self._pool.abandoned or session.abandoned):
            session.abandoned = self._pool.fill_abandoned(frame, session.abandoned)
        news = frame.credits or frame.reports or frame.notes or frame.bye or quiet != session.quiet
        if news or frame.HasField("abandoned") or now >= _heartbeat_at(session):
            session.send(frame)

    def _connect(self) -> None:
        try:
            session = open_session(self._app._connection, self._plan.hello, self._post, self._done)
        except Exception as error:
            self._post(self._on_rejected, error)
            return
        if session:
            self._post(self._on_session_open, session)
            if self._done.is_set():
                session.close()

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

    def _on_session_open(self, session: Session) -> None:
        log.info("Connected to %s", session.node.address)
        self._connecting = False
        self._current = session
        self._sessions.append(session)
        self._pool.resend()
        session.start(self._on_node_frame, self._on_session_end)

    def _on_node_frame(self, session: Session, frame: pb.NodeFrame) -> None:
        if session not in self._sessions:
            return
        session.credits -= self._pool.on_node_frame(frame, session)
        if self._phase is not Phase.WORKING:
            self._pool.hand_back_waiting()
        if frame.drained and not self._drained:
            log.info("An operator drained this worker; it takes no more jobs")
            self._drained = True
        if frame.go_elsewhere and session is self._current and self._phase is Phase.WORKING:
            log.info("%s is being drained; moving to another node", session.node.address)
            self._app._connection.nodes.failed(session.node, avoid_for=_AVOID_DRAINED_NODE_SECONDS)
            self._current = None

    def _on_session_end(self, session: Session, failure: Failure | None) -> None:
        if session not in self._sessions:
            return
        session.close()
        self._sessions.remove(session)
        if session is self._current:
            self._current = None
        if not session.said_bye:
            log.warning("Lost the session: %s", failure.message if failure else f"{session.node.address} closed it")
            self._app._connection.nodes.failed(session.node, failure)
            self._pool.resend()
        # If the cluster closed the session, its leases are gone. Otherwise they are valid for one more TTL.
        self._expiring[session] = 0 if failure and failure.from_cluster else session.leases_until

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
        self._processes.maintain(0, False)

    def _advance_shutdown(self, now: float) -> None:
        if self._phase is Phase.WORKING and self._drained and self._plan.exit_when_drained and self._pool.is_idle():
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


def _heartbeat_at(session: Session) -> float:
    # The protocol requires a frame every third of the TTL. A quarter leaves a margin for scheduling delays.
    return session.sent_at + session.ttl / 4
