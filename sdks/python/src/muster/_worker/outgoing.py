"""Queues reports and notes, and divides them into frames."""

from __future__ import annotations

import functools
import itertools
import math
from collections import OrderedDict

from .._proto import workers_pb2 as pb
from .attempt import Attempt
from .calls import Calls
from .states import UNACKNOWLEDGED

# A node accepts frames of up to 20 MiB. A larger frame would end the session, and then be resent on the next one.
_REPORT_BYTES_MAX = 8 << 20
# A proxy may end a stream after 1 MiB, so some resent reports must be acknowledged before a stream sends more.
_FIRST_BYTES_MAX = 512 << 10
# Notes are never acknowledged, so those of running attempts beyond this size are resent in `Heartbeat` calls.
_RESENT_NOTE_BYTES_MAX = 256 << 10
_CALLS_MAX = 64
_NOTE_BYTES_MAX = 3 << 20
_REPORTS_MAX = 10_000
_NOTE_INTERVAL = 1


class Outgoing:
    def __init__(self, calls: Calls) -> None:
        self._calls = calls
        # The attempts that wait for a call, and the fences of the calls in flight. The stream carries only plain
        # heartbeats for these attempts, so that newer updates cannot overtake a call.
        self._diverted: dict[int, Attempt] = {}
        self._calling: set[int] = set()
        self._reports: OrderedDict[int, Attempt] = OrderedDict()
        self._notes: OrderedDict[int, Attempt] = OrderedDict()
        self._notes_at = 0.0
        # The bytes that the stream may send until its first acknowledgement. They count from its first report.
        self._allowance: float | None = None

    def resend(self, attempts: list[Attempt]) -> None:
        note_allowance = _RESENT_NOTE_BYTES_MAX
        for attempt in attempts:
            if attempt.state in UNACKNOWLEDGED:
                self.queue_report(attempt)
            if attempt.notes and attempt.fence not in self._diverted:
                attempt.notes.rewind()
                self.queue_notes(attempt)
                size = attempt.notes.size if attempt.report is None else 0
                if size <= note_allowance:
                    note_allowance -= size
                else:
                    self._diverted[attempt.fence] = attempt
        self._start_calls()
        self._allowance = None if self._reports else math.inf

    def _start_calls(self) -> None:
        waiting = (attempt for fence, attempt in self._diverted.items() if fence not in self._calling)
        for attempt in itertools.islice(waiting, _CALLS_MAX - len(self._calling)):
            assert attempt.notes is not None
            self._calling.add(attempt.fence)
            note = attempt.notes.take(attempt.id, attempt.fence)
            self._calls.send_note(note, attempt.job.tenant, functools.partial(self._on_call_done, attempt))

    def _on_call_done(self, attempt: Attempt, is_stored: bool) -> None:
        self._calling.remove(attempt.fence)
        self._end_diversion(attempt, is_stored)
        self._start_calls()

    def _end_diversion(self, attempt: Attempt, is_stored: bool) -> None:
        if self._diverted.pop(attempt.fence, None) and attempt.notes:
            if not is_stored:
                attempt.notes.rewind()
            self.queue_notes(attempt)

    def on_acknowledged(self) -> None:
        self._allowance = math.inf

    @property
    def _is_blocked(self) -> bool:
        return self._allowance is not None and self._allowance <= 0

    @property
    def due_at(self) -> float:
        if self._is_blocked:
            return math.inf
        return 0 if self._reports else self._notes_at if self._notes else math.inf

    def queue_report(self, attempt: Attempt) -> None:
        if self._diverted:
            # The notes must be stored before the report, which may overtake their call.
            self._end_diversion(attempt, is_stored=False)
        if attempt.confirmation is None:
            self._reports[attempt.fence] = attempt

    def withhold_report(self, attempt: Attempt) -> None:
        del self._reports[attempt.fence]

    def queue_notes(self, attempt: Attempt) -> None:
        self._notes[attempt.fence] = attempt

    def discard(self, attempt: Attempt) -> None:
        self._reports.pop(attempt.fence, None)
        self._notes.pop(attempt.fence, None)
        self._diverted.pop(attempt.fence, None)

    def fill(self, frame: pb.WorkerFrame, now: float) -> None:
        """Adds the reports that fit, each with its last note, and a round of other notes if one is due."""
        size, count_max = 0, _REPORTS_MAX - len(frame.reports)
        reports: list[pb.AttemptReport] = []
        while self._reports and len(reports) < count_max:
            attempt = next(iter(self._reports.values()))
            assert attempt.report is not None
            report_bytes = attempt.report.ByteSize()
            size += report_bytes
            # A report with many children can exceed the limit on its own.
            if reports and size > _REPORT_BYTES_MAX:
                break
            if self._allowance is None:
                self._allowance = _FIRST_BYTES_MAX
            elif report_bytes > self._allowance:
                self._allowance = 0
                break
            self._allowance -= report_bytes
            del self._reports[attempt.fence]
            reports.append(attempt.report)
            if attempt.fence in self._notes:
                size += self._add_note(frame, self._notes.pop(attempt.fence))
        frame.reports.extend(reports)
        if self._notes and now >= self._notes_at:
            # The oldest notes go first, so attempts that log a lot cannot starve the others.
            size = 0
            while self._notes and size < _NOTE_BYTES_MAX and not self._is_blocked:
                size += self._add_note(frame, self._notes.popitem(last=False)[1])
            if not self._notes:
                self._notes_at = now + _NOTE_INTERVAL

    def _add_note(self, frame: pb.WorkerFrame, attempt: Attempt) -> int:
        assert attempt.notes is not None
        if attempt.fence in self._diverted:
            note = pb.JobNote(job_id=attempt.id, fence=attempt.fence, sequence=attempt.notes.sequence)
        else:
            note = attempt.notes.take(attempt.id, attempt.fence)
        frame.notes.append(note)
        size = note.ByteSize()
        if self._allowance is not None:
            self._allowance -= size
        return size
