"""Opens, serves and ends the sessions of a worker."""

from __future__ import annotations

import logging
import math
import random
import time
from collections.abc import Callable

from .._connection import Connection
from .._proto import workers_pb2 as pb
from .._status import Failure, Verdict, silent
from .pool import Pool
from .processes import Post
from .resumption import Resumption
from .session import Session
from .states import CONNECTED, LEASED, SENDING, SessionEvent, SessionState, session_transition

log = logging.getLogger("muster")

_AVOID_NODE_SECONDS = 5
# The range of times between two hellos of a worker that has a resume token. It replaces the backoff of the nodes.
_RESUME_SECONDS = (0.2, 0.3)
# An election is shorter than this, and is not worth a warning.
_OUTAGE_SECONDS = 2
_OUTAGE_LOG_SECONDS = 60


class Sessions:
    """Runs on the supervisor's main loop. Only `_handle` changes the state of a session."""

    def __init__(
        self,
        connection: Connection,
        hello: pb.WorkerHello,
        pool: Pool,
        post: Post,
        on_open: Callable[[], None],
        on_rejected: Callable[[Exception], None],
    ) -> None:
        self._connection = connection
        self._resumption = Resumption(hello)
        self._pool = pool
        self._post = post
        self._on_open = on_open
        self.on_rejected = on_rejected
        self._all: tuple[Session, ...] = ()
        self._open_at = 0.0
        self._warn_at: float | None = None
        self.shutting_down = False
        #: Whether an operator has drained the worker.
        self.drained = False

    def find(self, *states: SessionState) -> Session | None:
        """Returns the oldest session in one of these states. Any thread may call this."""
        for session in self._all:
            if session.state in states:
                return session
        return None

    def next_timer(self) -> float:
        timers = [self._open_at if self._open_at > time.monotonic() else math.inf]
        for session in self._all:
            timers += (session.deadline, session.retire_at)
            if session.state != "active" and self._can_move(session):
                timers.append(session.survey_at)
            if session.writable and session.state in SENDING:
                timers.append(session.heartbeat_at)
                if session is self._carrier():
                    timers.append(self._pool.outgoing.due_at)
        return min(timers)

    def check_deadlines(self, now: float) -> None:
        for session in self._all:
            if now >= session.deadline:
                if session.state in SENDING:
                    self._on_lost(session, silent(session.node.address))
                self._handle(session, "expire")
            elif now >= session.retire_at:
                log.warning("%s does not respond; opening another session", session.node.address)
                self._handle(session, "retire")
            elif now >= session.survey_at and self._can_move(session):
                session.survey()

    def open_if_needed(self, now: float) -> None:
        if self.find("opening", "active") or now < self._open_at:
            return
        if self.shutting_down and (self._pool.is_settled() or (self._carrier() and not self._resumption.token)):
            return
        if self._resumption.token:
            self._open_at = now + random.uniform(*_RESUME_SECONDS)
        self._warn_at = self._warn_at or now + _OUTAGE_SECONDS
        hello = self._resumption.next_hello(self._pool.attempts(*LEASED))
        session = Session(self._connection, self._post, self, self._resumption.timeout)
        self._all += (session,)
        session.open(hello)

    def send(self, now: float, leaving: bool) -> None:
        """Sends the frames that are due. With `leaving`, the active session closes once it is no longer needed."""
        for session in self._all:
            if session.writable and session.state in SENDING:
                self._send(session, now, leaving)

    def close(self) -> None:
        for session in self._all:
            session.close()

    def on_welcome(self, session: Session) -> None:
        log.info("Connected to %s", session.node.address)
        self._warn_at = None
        self._handle(session, "welcome")
        session.handed_back = self._resumption.on_welcome(session.welcome)
        if session.welcome.resumed:
            for earlier in self._all[:-1]:
                self._handle(earlier, "supersede")
        self._on_open()

    def on_open_failed(self, session: Session, failure: Failure) -> None:
        self._handle(session, "disconnect")
        self._resumption.on_failure(time.monotonic() - session.sent_at)
        # A session that took long to open can expire first. That is not a rejection of the worker.
        if failure.verdict is Verdict.REJECTED and failure.reason != "SESSION_CLOSED":
            self.on_rejected(failure.error(False))
        elif self._warn_at and time.monotonic() >= self._warn_at:
            self._warn_at = time.monotonic() + _OUTAGE_LOG_SECONDS
            log.warning("Cannot open a session; retrying: %s", failure.message)

    def on_frame(self, session: Session, frame: pb.NodeFrame) -> None:
        if session.state not in CONNECTED:
            return
        # The next hello may have been sent already, in which case the cluster reassigns the jobs of this frame.
        takes_jobs = session.state == "active" or not session.is_resumable
        session.credits -= self._pool.on_node_frame(frame, session, takes_jobs)
        if self.shutting_down:
            self._pool.hand_back_waiting()
        if frame.drained and not self.drained:
            log.info("An operator drained this worker; it takes no more jobs")
            self.drained = True
        if frame.go_elsewhere and session.state == "active" and (not self.shutting_down or self._can_move(session)):
            log.info("%s is being drained; moving to another node", session.node.address)
            self._handle(session, "retire")

    def on_end(self, session: Session, failure: Failure | None) -> None:
        # Resuming closes the retiring session, possibly before the welcome arrives.
        is_expected = session.state == "retiring" and session.is_resumable and self.find("opening")
        if session.state in SENDING and not is_expected:
            self._on_lost(session, failure)
        if session.is_resumable:
            self._handle(session, "interrupt")
        else:
            self._handle(session, "expire" if failure and failure.from_cluster else "disconnect")

    def _can_move(self, session: Session) -> bool:
        """Returns whether there are leases that another session could take over."""
        return session.is_resumable and not self._pool.is_settled()

    def _on_lost(self, session: Session, failure: Failure | None) -> None:
        log.warning("Lost the session: %s", failure.message if failure else f"{session.node.address} closed it")
        self._connection.nodes.failed(session.node, failure)
        # A retiring session may take over the reports.
        self._pool.resend()

    def _handle(self, session: Session, event: SessionEvent) -> None:
        session.state, effects = session_transition(session.state, event)
        if session.state == "closed":
            self._all = tuple(other for other in self._all if other is not session)
        for effect in effects:
            match effect:
                case "resend":
                    self._pool.resend()
                case "avoid_node":
                    self._connection.nodes.failed(session.node, avoid_for=_AVOID_NODE_SECONDS)
                    if session.is_resumable:
                        session.release_channel()
                case "close_stream":
                    session.close()
                case "lose_leases":
                    self._pool.expire(session)
                case "start_grace":
                    session.start_grace(self._resumption.grace)
                case "move_leases":
                    self._pool.move_leases(session, self.find("active"))

    def _carrier(self) -> Session | None:
        """Returns the session for reports and notes. The cluster accepts them through any session."""
        return self.find("active") or self.find("retiring")

    def _send(self, session: Session, now: float, leaving: bool) -> None:
        pool, active = self._pool, session.state == "active"
        quiet = not active or self.drained or self.shutting_down
        frame = pb.WorkerFrame(quiet=quiet, credits=0 if quiet else max(0, pool.wanted - session.credits))
        if session.handed_back:
            frame.reports.extend(session.handed_back)
            session.handed_back = []
        if session is self._carrier():
            if now >= pool.outgoing.due_at:
                pool.outgoing.fill(frame, now)
            frame.bye = (leaving or not active) and pool.is_settled()
        else:
            frame.bye = not pool.owes(session)
        if active:
            session.abandoned = pool.fill_abandoned(frame, session.abandoned)
        news = frame.credits or frame.reports or frame.notes or frame.bye or quiet != session.quiet
        if news or frame.HasField("abandoned") or now >= session.heartbeat_at:
            session.send(frame)
        if frame.bye:
            self._handle(session, "bye")
