"""Detects handler processes that are blocked, too large or held by abandoned handlers, and replaces them."""

from __future__ import annotations

import logging

from .attempt import Attempt
from .board import BEAT_SECONDS
from .pool import Pool
from .processes import EXIT_SECONDS, Process, Processes

log = logging.getLogger("muster")

# A process is blocked after this long without a beat, or after the shorter time if a job cannot wait that long.
_BLOCKED_SECONDS = 2
_LATE_SECONDS = 0.8
# How much longer than the slowest of its predecessors a process may take to load the application.
_LOAD_SECONDS = 300


class Watchdog:
    def __init__(self, pool: Pool, processes: Processes, grace: float) -> None:
        self._pool = pool
        self._processes = processes
        self._grace = grace
        self._slowest_load: float | None = None

    def check(self, now: float) -> None:
        """Runs once per `BEAT_SECONDS`."""
        self._pool.hand_back_overdue(now)
        overdue: dict[Process | None, list[Attempt]] = {}
        for attempt in self._pool.attempts("abandoned"):
            if now >= attempt.abandoned_at + self._grace:
                overdue.setdefault(attempt.process, []).append(attempt)
        for process in list(self._processes.all):
            if process.killed:
                continue
            if process.ready:
                self._slowest_load = max(self._slowest_load or 0, process.load_time)
                self._check(process, overdue.get(process, []), now)
            else:
                self._check_loading(process)

    def _check_loading(self, process: Process) -> None:
        process.load_time += BEAT_SECONDS
        if self._slowest_load is not None and process.load_time > self._slowest_load + _LOAD_SECONDS:
            process.kill("did not finish loading")

    def _check(self, process: Process, overdue: list[Attempt], now: float) -> None:
        if process.exit_by is not None:
            if now >= process.exit_by:
                process.kill()
            return
        self._check_beats(process, bool(overdue), now)
        self._processes.check_memory(process)
        if overdue and not process.retired and not process.killed:
            jobs = ", ".join(map(str, overdue[:10]))
            log.error("Handlers are still running %g s after they lost their leases: %s", self._grace, jobs)
            self._processes.retire(process, "its handlers do not stop")
        if process.retired and not process.fences:
            process.exit_by = now + EXIT_SECONDS
            process.request_exit()
        elif overdue and len(overdue) == len(process.fences):
            process.kill()

    def _check_beats(self, process: Process, has_overdue: bool, now: float) -> None:
        if process.withdrawn is not None:
            # The previous check withdrew these jobs, so a job without a mark can no longer start.
            for attempt in self._pool.attempts_in(process):
                if attempt.number <= process.withdrawn and not attempt.has_started:
                    self._pool.hand_back_withdrawn(attempt)
            process.withdrawn = None
        if process.board.beats != process.beats:
            if process.blocked and not process.isolated:
                log.info("Handler process %d is responding again", process.pid)
            process.beats, process.silence, process.blocked = process.board.beats, 0, False
            return
        # Checks are counted instead of time, so that a pause of the whole machine does not look like a blocked process.
        process.silence += BEAT_SECONDS
        if process.silence >= _LATE_SECONDS:
            self._on_silence(process, has_overdue, now)

    def _on_silence(self, process: Process, has_overdue: bool, now: float) -> None:
        attempts = self._pool.attempts_in(process)
        started = [attempt for attempt in attempts if attempt.has_started]
        if any(map(self._pool.has_isolated_handler, started)):
            # Such a handler affects no other job, and is killed when it times out.
            return
        expiring = [attempt for attempt in attempts if attempt.report is None and attempt.is_expiring(now)]
        urgent = any(not attempt.has_started or attempt.job.time_left.seconds < 4 for attempt in expiring)
        if process.silence < _BLOCKED_SECONDS and not urgent:
            return
        if not process.blocked:
            process.blocked = True
            jobs = ", ".join(map(str, started[:10])) or "no jobs"
            log.warning("Handler process %d is blocked while running %s", process.pid, jobs)
        if len(started) < len(attempts):
            process.withdraw()
        reaching_timeout = any(attempt.has_started and attempt.state == "running" for attempt in expiring)
        if reaching_timeout or has_overdue or (not started and process.silence >= max(self._grace, _BLOCKED_SECONDS)):
            process.withdraw()
            process.kill(f"was killed because its event loop or interpreter was blocked for {process.silence:.0f} s")
