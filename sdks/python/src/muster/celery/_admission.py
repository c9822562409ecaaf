"""Decides when a leased job is passed to Celery, so that a lost worker is charged only to the jobs that it had started.

Celery receives a healthy job immediately. A *suspect*, whose earlier attempt was lost with its worker or process, waits
for a free slot in the pool, and its start is confirmed to the cluster before Celery decodes it.
"""

from __future__ import annotations

import collections
from collections.abc import Callable

from ._leases import Fetcher, Lease


class Admission:
    """Runs in the worker's main loop. Other threads reach it through `post`."""

    def __init__(
        self,
        fetcher: Fetcher,
        slots: Callable[[], int],
        post: Callable[[Callable[[], None]], None],
        deliver: Callable[[Lease], None],
    ) -> None:
        self._fetcher = fetcher
        self._slots = slots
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
        while self._waiting and (self._waiting[0].report.done() or self._has_room(self._waiting[0])):
            lease = self._waiting.popleft()
            self._admitted.add(lease)
            if lease.report.done():
                self._admitted.discard(lease)
            elif lease.job.suspect:
                self._confirm(lease)
            else:
                self._deliver(lease)

    def _has_room(self, lease: Lease) -> bool:
        if lease.exclusive:
            return not self._admitted
        # A healthy job may queue inside Celery, unless it could take the slot of a suspect that is being confirmed.
        if not lease.job.suspect and not self._confirming:
            return True
        return sum(not other.custom_strategy for other in list(self._admitted)) < self._slots()

    def _confirm(self, lease: Lease) -> None:
        def confirmed() -> None:
            self._confirming.discard(lease)
            if not lease.report.done():
                self._deliver(lease)
            self._advance()

        self._confirming.add(lease)
        self._fetcher.confirm_start(lease, lambda: self._post(confirmed))
