"""Decides which kinds of jobs a worker fetches under a shared concurrency limit.

A task that waited for Celery's rate limit would hold the shared limit, so its kind is fetched only when a token is due.
"""

from __future__ import annotations

import time
from collections.abc import Mapping

from celery import Task

from .._frameworks import kind_of

# The most kinds that one fetch can name.
_KINDS_MAX = 1_000
# The longest time for which a kind is not fetched, because remote control can raise its rate limit.
_PAUSE_SECONDS_MAX = 30


def has_custom_strategy(task: Task) -> bool:
    return bool(task.Strategy != Task.Strategy)


class Kinds:
    """Celery's main loop calls `pace`, and the fetcher's thread calls `select`."""

    def __init__(self, tasks: Mapping[str, Task]) -> None:
        #: The name of each kind's task.
        self.names = {kind_of(name): name for name in tasks}
        self.with_custom_strategy = {kind for kind, name in self.names.items() if has_custom_strategy(tasks[name])}
        #: The kinds with a slow rate limit, and when each can be fetched again.
        self._due_at: dict[str, float] = {}

    def pace(self, kind: str, seconds: float) -> None:
        """Sets the time until the next job of a kind is fetched."""
        if seconds > 0:
            self._due_at[kind] = time.monotonic() + min(seconds, _PAUSE_SECONDS_MAX)
        else:
            self._due_at.pop(kind, None)

    def is_paced(self, kind: str) -> bool:
        """Returns false once a kind has had no job for a while, although one was due."""
        return kind in self._due_at and time.monotonic() < self._due_at[kind] + _PAUSE_SECONDS_MAX

    def select(self, slots: int) -> tuple[list[str], int]:
        """Returns the kinds and slots of the next fetch, which has one slot if a paced kind is due."""
        now = time.monotonic()
        due_at = {kind: at for kind, at in self._due_at.copy().items() if now < at + _PAUSE_SECONDS_MAX}
        paused = {kind for kind, at in due_at.items() if at > now}
        if paused and len(self.names) <= _KINDS_MAX:
            return sorted(self.names.keys() - paused), slots if len(paused) == len(due_at) else 1
        return ["*"], 1 if due_at else slots
