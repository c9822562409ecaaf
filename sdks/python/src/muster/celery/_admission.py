"""Decides when a leased job is passed to Celery, so that a lost worker is charged only to the jobs that it had started.

Celery receives a healthy job immediately. A *suspect*, whose earlier attempt was lost with its worker or process, waits
for a free slot in the pool and for its task's rate limit, and its start is confirmed to the cluster before Celery
decodes it. A job that holds a shared limit also waits for a free slot, so that it can still be handed back, and
is handed back instead of waiting for its task's rate limit.
"""

from __future__ import annotations

import collections
from collections.abc import Callable
from typing import Any

from .._prefetch import SHARED_WAIT_SECONDS
from ._leases import Fetcher, Lease

# Celery does not signal that a task has received its rate-limit token.
_TOKEN_POLL_SECONDS = 0.1


class Admission:
    """Runs in the main loop of `worker`, which is Celery's consumer. Other threads reach it through `post`."""

    def __init__(
        self,
        fetcher: Fetcher,
        worker: Any,
        post: Callable[[Callable[[], None]], None],
        deliver: Callable[[Lease], None],
    ) -> None:
        self._fetcher = fetcher
        self._worker = worker
        self._names = fetcher.kinds.names
        self._timer_is_set = False
        self._post = post
        self._deliver = deliver
        self._waiting: collections.deque[Lease] = collections.deque()
        self._confirming: set[Lease] = set()
        self._admitted: set[Lease] = set()

    def add(self, lease: Lease) -> None:
        self._waiting.append(lease)
        lease.report.add_done_callback(lambda _: self._finished(lease))
        self._advance()

    def _finished(self, lease: Lease) -> None:
        self._admitted.discard(lease)
        if self._waiting:
            self._post(self._advance)

    def _advance(self) -> None:
        """Admits jobs in order. A job that waits for its rate limit delays only the later jobs of its kind."""
        deferred: list[Lease] = []
        limited: set[str] = set()
        while self._waiting:
            lease = self._waiting[0]
            # The other jobs of a paced kind would otherwise take every token.
            is_paced = lease.job.holds_shared_limit or self._fetcher.kinds.is_paced(lease.job.kind)
            if is_paced and not (lease.has_turn or lease.report.done()):
                self._pace(lease, sum(other.job.kind == lease.job.kind for other in deferred))
            if lease.report.done():
                self._waiting.popleft()
            elif lease.job.kind in limited or self._must_wait_for_token(lease):
                lease.has_turn = True
                limited.add(lease.job.kind)
                deferred.append(self._waiting.popleft())
            elif self._has_room(lease):
                self._admit(self._waiting.popleft())
            else:
                break
        self._waiting.extendleft(reversed(deferred))
        if limited and not self._timer_is_set:
            self._timer_is_set = True
            delay = min(self._bucket(kind).expected_time() or _TOKEN_POLL_SECONDS for kind in limited)
            self._worker.hub.call_later(min(delay, _TOKEN_POLL_SECONDS), self._on_timer)

    def _on_timer(self) -> None:
        self._timer_is_set = False
        self._advance()

    def _admit(self, lease: Lease) -> None:
        lease.has_turn = True
        self._admitted.add(lease)
        if lease.report.done():
            self._admitted.discard(lease)
        elif lease.job.suspect:
            self._confirm(lease)
        else:
            self._deliver(lease)

    def _bucket(self, kind: str) -> Any:
        """Returns Celery's token bucket if the kind has a rate limit, which remote control can change."""
        return None if self._worker.disable_rate_limits else self._worker.task_buckets.get(self._names.get(kind))

    def _pace(self, lease: Lease, deferred: int) -> None:
        """Hands a job back if its token is not due soon, and tells the fetcher when the next token is."""
        bucket = self._bucket(lease.job.kind)
        if bucket is None:
            return self._fetcher.kinds.pace(lease.job.kind, 0)
        tokens = len(bucket.contents) + deferred + 1
        is_due = bucket.expected_time(tokens) <= SHARED_WAIT_SECONDS
        self._fetcher.kinds.pace(lease.job.kind, bucket.expected_time(tokens + is_due) - SHARED_WAIT_SECONDS)
        if not is_due:
            lease.hand_back()

    def _must_wait_for_token(self, lease: Lease) -> bool:
        """A suspect is admitted only when a token is available, and no other job may take that token from it."""
        bucket = self._bucket(lease.job.kind)
        if bucket is None:
            return False
        rivals = [other for other in list(self._admitted) if other.job.kind == lease.job.kind and not other.started]
        if lease.job.suspect:
            return bool(rivals or bucket.contents or bucket.expected_time())
        return any(other.job.suspect for other in rivals)

    def _has_room(self, lease: Lease) -> bool:
        if lease.exclusive:
            return not self._admitted
        # A healthy job may queue inside Celery, unless it could take the slot of a suspect that is being confirmed.
        if not (lease.job.suspect or lease.job.holds_shared_limit or self._confirming):
            return True
        return sum(not other.custom_strategy for other in list(self._admitted)) < self._fetcher.pool_size()

    def _confirm(self, lease: Lease) -> None:
        def confirmed() -> None:
            self._confirming.discard(lease)
            if not lease.report.done():
                self._deliver(lease)
            self._advance()

        self._confirming.add(lease)
        self._fetcher.confirm_start(lease, lambda: self._post(confirmed))
