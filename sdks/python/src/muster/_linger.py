"""Decides how long a waiting run keeps its slot, and when the cluster rechecks a provisional suspension."""

from __future__ import annotations

import functools
import logging
import math
import time
from typing import TYPE_CHECKING

from . import _values as check
from ._proto import workers_pb2 as pb
from ._tasks import Busy

if TYPE_CHECKING:
    from ._context import Context

#: The linger time after a step has failed, so that its error can reach the handler through `finally` blocks.
FAILURE_SECONDS = 2
#: The linger time of a run that has threads, or whose suspension the cluster cannot recheck.
BRIEF_SECONDS = 0.05
_GAP_SECONDS = 2
_CHILD_SECONDS = 0.1
# A run stays for its children only in this share of its timeout, because its later steps need the rest.
_CHILD_TIMEOUT_SHARE = 0.1
# Shorter quiet periods are scheduling delays.
_QUIET_SECONDS_MIN = 0.01
_LIMIT_WITHOUT_TIMEOUT = 600
_MARGIN_SECONDS_MAX = 5
_EXPONENT_MAX = 20


class Linger:
    """All times are those of `time.monotonic`."""

    def __init__(self, context: Context) -> None:
        self._context = context
        job = context._job
        timeout = check.to_seconds(job.time_left) if job.HasField("time_left") else math.inf
        self._limit = min(context._sink.linger_max, _LIMIT_WITHOUT_TIMEOUT if timeout == math.inf else timeout)
        self._deadline = context._received_at + timeout - min(timeout / 4, _MARGIN_SECONDS_MAX)
        self._child_deadline = context._received_at + timeout * _CHILD_TIMEOUT_SHARE
        self._rechecks = job.rechecks
        self._job_seconds = check.to_seconds(job.linger)
        self._run_seconds: float = 2 ** min(job.rechecks - 1, _EXPONENT_MAX) if job.rechecks else 0
        self._active_at = time.monotonic()
        self._had_free_slot = False
        if not context._has_level_6:
            self.raise_to(BRIEF_SECONDS)

    def raise_to(self, seconds: float) -> None:
        """Raises the linger time for the rest of this run."""
        self._run_seconds = max(self._run_seconds, seconds)

    def note_activity(self, ends_quiet_wait: bool = False) -> None:
        now = time.monotonic()
        if ends_quiet_wait and (quiet := now - self._active_at) > _QUIET_SECONDS_MIN:
            self._job_seconds = max(self._job_seconds, min(2 * quiet, check.MONTH))
        self._active_at = now

    def note_new_step(self) -> None:
        self._rechecks = 0
        # A child may already occupy the free slot when its parent starts to wait.
        self._had_free_slot = self._context._sink.has_free_slot

    @property
    def _seconds(self) -> float:
        return min(max(self._job_seconds, self._run_seconds), self._limit)

    def end(self) -> float:
        """Returns when a busy run suspends."""
        return 0 if self._context._sink.is_draining else min(self._active_at + self._seconds, self._deadline)

    def end_of_gap(self) -> float:
        return min(self._active_at + _GAP_SECONDS + self._seconds, self._deadline)

    def end_of_child_wait(self) -> float:
        """Returns until when even an idle run stays on its worker if it awaits a child."""
        sink = self._context._sink
        if self._context._has_level_6 and (self._had_free_slot or sink.has_free_slot) and not sink.is_draining:
            return min(self._active_at + _CHILD_SECONDS, self._child_deadline)
        return 0

    def fill(self, suspended: pb.Suspended, busy: Busy | None, awaits_message: bool) -> None:
        """Adds the linger time, and makes the suspension of a busy run provisional."""
        context = self._context
        if not context._has_level_6:
            return
        if self._job_seconds:
            suspended.linger.CopyFrom(check.duration("linger", self._job_seconds))
        if busy is None or not context._handler.recheck:
            return
        suspended.busy = check.truncate(busy.description, 256)
        _log_busy(context.kind, busy.description)
        is_exhausted = self._seconds >= self._limit or self._active_at + self._seconds >= self._deadline
        if not (self._rechecks and is_exhausted) or context._sink.is_draining:
            # A joined branch may be about to request the signal or event.
            delay = 1 if busy.joined and awaits_message else min(4 ** min(self._rechecks, _EXPONENT_MAX), check.MONTH)
            suspended.recheck_after.seconds = delay


@functools.lru_cache(maxsize=1024)
def _log_busy(kind: str, description: str) -> None:
    logging.getLogger("muster").warning(
        "Jobs of the kind %r are rechecked while they are suspended, because %s. Move that work into a step, or set "
        "recheck=False if it never leads to a step",
        kind,
        description,
    )
